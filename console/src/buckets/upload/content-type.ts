// Determines the content type of an upload. Browsers derive it from the file name alone, and display text without a
// charset as Latin-1.

/** Larger files get no charset, because scanning them would delay the upload by seconds. */
const CHECKED_BYTES_MAX = 256 * 1024 * 1024;
const READ_BYTES = 2 * 1024 * 1024;

export async function contentTypeOf(file: Blob): Promise<string> {
  const isUtf8Text = file.type.startsWith("text/") && file.size <= CHECKED_BYTES_MAX && (await isUtf8(file));
  return isUtf8Text ? `${file.type}; charset=utf-8` : file.type || "application/octet-stream";
}

async function isUtf8(file: Blob): Promise<boolean> {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  try {
    for (let offset = 0; offset < file.size; offset += READ_BYTES) {
      const end = offset + READ_BYTES;
      const text = decoder.decode(await file.slice(offset, end).arrayBuffer(), { stream: end < file.size });
      // UTF-16 without a BOM can be valid UTF-8 that contains NUL characters.
      if (text.includes("\0")) return false;
    }
    return true;
  } catch {
    // The file has another encoding or is unreadable. The upload reports read errors.
    return false;
  }
}
