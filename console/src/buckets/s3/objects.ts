// Reads, downloads and restores a single object or version.

import { s3, s3Url, s3Xml } from "../../api/client";
import { queryString } from "../../api/http";
import { nameOf } from "../paths";

/** Refers to the current version if `versionId` is omitted. */
export type ObjectName = { bucket: string; key: string; versionId?: string };

/** Headers that CopyObject does not inherit from the source. */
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
    // With the real content type, browsers would append a file extension.
    "response-content-type": "application/octet-stream",
  });
}

/**
 * Restores a version by copying it over the current one. With the same storage class and encryption, the server
 * copies by reference, so no data moves and S3's 5 GiB copy limit does not apply.
 */
export async function restoreVersion(version: ObjectName): Promise<void> {
  const headers = copyHeaders(version, await headObject(version), version.bucket);
  await s3Xml("PUT", { bucket: version.bucket, key: version.key }, { headers });
}

/**
 * Returns the headers of a copy into the bucket `target` that keeps the class and encryption in the source's HEAD
 * response. In another bucket, a copy of a STANDARD object gets that bucket's default class.
 */
export function copyHeaders({ bucket, key, versionId }: ObjectName, head: Headers, target: string): Headers {
  const headers = new Headers([...head].filter(([name]) => RESTORED_HEADERS.test(name)));
  if (target === bucket && !headers.has("x-amz-storage-class"))
    headers.set("x-amz-storage-class", "STANDARD");
  headers.set("x-amz-copy-source", `${bucket}/${encodeURIComponent(key)}${queryString({ versionId })}`);
  return headers;
}
