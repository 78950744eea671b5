// One object or version: its headers, its download, and bringing it back.

import { s3, s3Url, s3Xml } from "../../api/client";
import { nameOf } from "../paths";

/** Without `versionId`, the current version. */
export type ObjectName = { bucket: string; key: string; versionId?: string };

/** What a copy does not take from its source unless it is told to. */
const RESTORED_HEADERS = /^x-amz-(storage-class|website-redirect-location|server-side-encryption.*)$/;

export async function headObject(object: ObjectName, signal?: AbortSignal): Promise<Headers> {
  return (await s3("HEAD", object, { headers: { "x-amz-checksum-mode": "ENABLED" }, signal })).headers;
}

export function downloadUrl(object: ObjectName): string {
  // RFC 8187 allows fewer characters than a URL does.
  const name = encodeURIComponent(nameOf(object.key)).replace(
    /['()*]/g,
    (it) => `%${it.charCodeAt(0).toString(16)}`,
  );
  return s3Url({
    ...object,
    "response-content-disposition": `attachment;filename*=UTF-8''${name}`,
    // Browsers would add an extension for the type.
    "response-content-type": "application/octet-stream",
  });
}

/**
 * Makes a copy of a version the current one. In the same class and with the same encryption the store copies by
 * reference: no byte moves, and S3's bound of 5 GiB does not apply.
 */
export async function restoreVersion({ bucket, key, versionId }: ObjectName): Promise<void> {
  const source = await headObject({ bucket, key, versionId });
  const headers = new Headers([...source].filter(([name]) => RESTORED_HEADERS.test(name)));
  headers.set("x-amz-copy-source", `${bucket}/${encodeURIComponent(key)}?versionId=${versionId}`);
  await s3Xml("PUT", { bucket, key }, { headers });
}
