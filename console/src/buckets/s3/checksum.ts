import { buf } from "crc-32";

/** Reading in blocks keeps memory use independent of the part size and keeps the page responsive. */
const READ_BYTES = 2 * 1024 * 1024;

/** Returns the value for `x-amz-checksum-crc32`. Rejects if the underlying file was changed or deleted. */
export async function crc32(blob: Blob, signal?: AbortSignal): Promise<string> {
  let sum = 0;
  for (let offset = 0; offset < blob.size; offset += READ_BYTES) {
    signal?.throwIfAborted();
    sum = buf(new Uint8Array(await blob.slice(offset, offset + READ_BYTES).arrayBuffer()), sum);
  }
  return btoa(String.fromCharCode(...[24, 16, 8, 0].map((shift) => (sum >>> shift) & 0xff)));
}
