// Sends one upload request. It uses XMLHttpRequest because fetch does not report upload progress over HTTP/1.1.

import { s3Url } from "../../api/client";
import { ApiError, errorOf, type Query } from "../../api/http";
import { activeToken, keepAlive, sessionEnded, TOKEN_HEADER } from "../../api/session";

/** A request with no progress and no response for this long is treated as a lost connection. */
export const STALL_TIMEOUT_MS = 120_000;

export interface UploadRequest {
  query: Query;
  headers: Record<string, string>;
  /** The browser streams a file from disk. */
  body: Blob;
  signal: AbortSignal;
  progress: (sentBytes: number) => void;
}

/** PUTs an object or a part and returns its ETag. */
export async function sendBytes({ query, headers, body, signal, progress }: UploadRequest): Promise<string> {
  const token = await activeToken(signal);
  const request = new XMLHttpRequest();
  request.open("PUT", s3Url(query));
  for (const [name, value] of Object.entries({ ...headers, [TOKEN_HEADER]: token }))
    request.setRequestHeader(name, value);
  const abort = () => request.abort();
  let stall = setTimeout(abort, STALL_TIMEOUT_MS);
  request.upload.onprogress = ({ loaded }) => {
    clearTimeout(stall);
    stall = setTimeout(abort, STALL_TIMEOUT_MS);
    keepAlive();
    progress(loaded);
  };
  signal.addEventListener("abort", abort);
  // A single-request upload cannot be cancelled once its body is sent. Wait for the response to learn whether the
  // object was stored.
  if (!query.uploadId) request.upload.onload = () => signal.removeEventListener("abort", abort);
  await new Promise((resolve) => {
    request.onloadend = resolve;
    request.send(body);
  });
  clearTimeout(stall);
  signal.removeEventListener("abort", abort);
  // A proxy's sign-in page also has status 200, so require an ETag and an empty body.
  const etag = request.status === 200 && !request.responseText && request.getResponseHeader("etag");
  if (etag) return etag;
  if (request.status === 0) throw new ApiError(0, "Unreachable", "The connection to the gateway was lost.");
  if (request.status === 401) sessionEnded(token);
  throw errorOf(request.status, request.responseText);
}
