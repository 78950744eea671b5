// Copies and renames an object on the server. A copy in the same class and with the same type of encryption shares
// the source's data, so it has no size limit. Every request is conditional: the source must still be the object
// that the user saw, and the destination must not exist unless the user has agreed to replace it.
// These conditions cover only current versions. While versioning is suspended, a copy or a delete also replaces an
// older null version, so the caller must warn the user.

import { s3, s3Xml } from "../../api/client";
import { ApiError } from "../../api/http";
import { messageOf } from "../../format";
import { hasStatus } from "./errors";
import { copyHeaders, headObject, type ObjectName } from "./objects";

export interface CopyRequest {
  source: ObjectName;
  /** The source's HEAD response. */
  head: Headers;
  destination: ObjectName;
  replace: boolean;
  /** Applies the destination bucket's default encryption instead of the source's encryption. */
  defaultEncryption?: boolean;
}

export class DestinationExists extends Error {
  constructor() {
    super(
      "An object with this key already exists. Choose another key, or confirm that you want to replace it.",
    );
  }
}

export async function copyObject(request: CopyRequest): Promise<void> {
  const headers = copyHeaders(request.source, request.head, request.destination.bucket);
  for (const name of [...headers.keys()])
    if (request.defaultEncryption && name.startsWith("x-amz-server-side-encryption")) headers.delete(name);
  headers.set("x-amz-copy-source-if-match", etagOf(request.head));
  if (!request.replace) headers.set("if-none-match", "*");
  await explainConflict(request, s3Xml("PUT", request.destination, { headers }));
}

/** Renames atomically where the store can. In a versioned bucket, it copies the object and deletes the old key. */
export async function renameObject(request: CopyRequest): Promise<void> {
  const { source, destination, head } = request;
  const headers = new Headers({
    "x-amz-rename-source": `${source.bucket}/${encodeURIComponent(source.key)}`,
    "x-amz-rename-source-if-match": etagOf(head),
  });
  if (!request.replace) headers.set("if-none-match", "*");
  try {
    return await explainConflict(request, s3("PUT", { ...destination, renameObject: "" }, { headers }));
  } catch (error) {
    if (!hasStatus(error, 501)) throw error;
  }
  await copyObject(request);
  await s3("DELETE", source, { headers: { "if-match": etagOf(head) } }).catch((error) => {
    throw new Error(
      `The object was copied to the new key, but deleting the old key failed: ${messageOf(error)}`,
    );
  });
}

/** The conditions on the source and on the destination fail with the same code. */
async function explainConflict({ source, head }: CopyRequest, response: Promise<unknown>): Promise<void> {
  try {
    await response;
  } catch (error) {
    if (!(error instanceof ApiError && error.code === "PreconditionFailed")) throw error;
    if (etagOf(await headObject(source)) === etagOf(head)) throw new DestinationExists();
    throw new Error("The object has changed since you opened this page. Reload the page and try again.");
  }
}

function etagOf(head: Headers): string {
  return head.get("etag") ?? "";
}
