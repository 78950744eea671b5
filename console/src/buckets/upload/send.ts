// One request with bytes of a file. XMLHttpRequest, because fetch tells no progress over HTTP/1.1.

import { s3Url } from "../../api/client";
import { ApiError, errorOf, type Query } from "../../api/http";
import { activeToken, keepAlive, sessionEnded, TOKEN_HEADER } from "../../api/session";

/** A request that neither advances nor is answered for so long counts as a lost connection. */
export const STALL_MS = 120_000;

export interface Sending {
  query: Query;
  headers: Record<string, string>;
  /** The browser reads a file from disk as it sends. */
  body: Blob;
  signal: AbortSignal;
  progress: (sentBytes: number) => void;
}

/** PUTs an object or a part and returns its ETag. */
export async function sendBytes({ query, headers, body, signal, progress }: Sending): Promise<string> {
  const token = await activeToken(signal);
  const request = new XMLHttpRequest();
  request.open("PUT", s3Url(query));
  for (const [name, value] of Object.entries({ ...headers, [TOKEN_HEADER]: token }))
    request.setRequestHeader(name, value);
  const abort = () => request.abort();
  let stall = setTimeout(abort, STALL_MS);
  request.upload.onprogress = ({ loaded }) => {
    clearTimeout(stall);
    stall = setTimeout(abort, STALL_MS);
    keepAlive();
    progress(loaded);
  };
  signal.addEventListener("abort", abort);
  // A whole object that has left cannot be called back: only its answer tells whether it is stored.
  if (!query.uploadId) request.upload.onload = () => signal.removeEventListener("abort", abort);
  await new Promise((resolve) => {
    request.onloadend = resolve;
    request.send(body);
  });
  clearTimeout(stall);
  signal.removeEventListener("abort", abort);
  // The sign-in page of a proxy is a 200 too.
  const etag = request.status === 200 && !request.responseText && request.getResponseHeader("etag");
  if (etag) return etag;
  if (request.status === 0) throw new ApiError(0, "Unreachable", "The connection to the store broke off.");
  if (request.status === 401) sessionEnded(token);
  throw errorOf(request.status, request.responseText);
}
