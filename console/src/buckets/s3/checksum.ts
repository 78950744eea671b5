// CRC32 as S3's headers carry it.

import { buf } from "crc-32";

/** Read at a time, so that memory does not grow with the size of a part and the page stays responsive. */
const READ_BYTES = 2 * 1024 * 1024;

/** The value of `x-amz-checksum-crc32` for these bytes. Rejects if a file has changed or is gone. */
export async function crc32(blob: Blob, signal?: AbortSignal): Promise<string> {
  let sum = 0;
  for (let offset = 0; offset < blob.size; offset += READ_BYTES) {
    signal?.throwIfAborted();
    sum = buf(new Uint8Array(await blob.slice(offset, offset + READ_BYTES).arrayBuffer()), sum);
  }
  return btoa(String.fromCharCode(...[24, 16, 8, 0].map((shift) => (sum >>> shift) & 0xff)));
}
