// Finds out whether bytes are text, and in which encoding.

import { analyse } from "chardet";

/** Offered where the guess is wrong: labels of the WHATWG Encoding Standard, with what people know them by. */
export const ENCODINGS: Record<string, string> = {
  "utf-8": "UTF-8",
  "utf-16le": "UTF-16 LE",
  "utf-16be": "UTF-16 BE",
  "windows-1252": "Western (Windows-1252, Latin-1)",
  macintosh: "Western (Mac Roman)",
  "windows-1250": "Central European (Windows-1250)",
  "iso-8859-2": "Central European (ISO 8859-2)",
  "windows-1257": "Baltic (Windows-1257)",
  "windows-1251": "Cyrillic (Windows-1251)",
  "koi8-r": "Cyrillic (KOI8-R)",
  "windows-1253": "Greek (Windows-1253)",
  "windows-1254": "Turkish (Windows-1254)",
  "windows-1255": "Hebrew (Windows-1255)",
  "windows-1256": "Arabic (Windows-1256)",
  "windows-874": "Thai (Windows-874)",
  shift_jis: "Japanese (Shift JIS)",
  "euc-jp": "Japanese (EUC-JP)",
  gb18030: "Chinese (GB 18030, GBK)",
  big5: "Chinese (Big5)",
  "euc-kr": "Korean (EUC-KR)",
};

/** Statistics are taken of so many bytes. */
const SAMPLE_BYTES = 16 * 1024;
/** Of 100. The detector gives 10 to every multi-byte encoding that a short text merely does not contradict. */
const CONFIDENCE_MIN = 15;

/** The beginning of an object. */
export interface Excerpt {
  bytes: Uint8Array;
  /** More follows, so the last character may be incomplete. */
  cut: boolean;
}

export function decode({ bytes, cut }: Excerpt, encoding: string): string {
  return new TextDecoder(encoding).decode(bytes, { stream: cut });
}

/** The likeliest encoding, or undefined if the bytes are no text. */
export function guessEncoding(excerpt: Excerpt, contentType: string): string | undefined {
  const { bytes } = excerpt;
  const begins = (...mark: number[]) => mark.every((byte, index) => bytes[index] === byte);
  if (begins(0xef, 0xbb, 0xbf)) return "utf-8";
  if (begins(0xff, 0xfe)) return "utf-16le";
  if (begins(0xfe, 0xff)) return "utf-16be";
  const declared = /charset="?([\w-]+)/i.exec(contentType)?.[1];
  const plain = fitting(excerpt, declared) ?? fitting(excerpt, "utf-8");
  if (plain) return plain;
  if (bytes.includes(0)) return fitting(excerpt, byteOrder(bytes.subarray(0, SAMPLE_BYTES)));
  const start = Math.max(0, bytes.findIndex((byte) => byte >= 0x80) - 256);
  for (const { name, confidence } of analyse(bytes.subarray(start, start + SAMPLE_BYTES))) {
    const encoding = confidence >= CONFIDENCE_MIN && fitting(excerpt, name);
    if (encoding) return encoding;
  }
  return fitting(excerpt, "windows-1252");
}

/** UTF-16 without a mark shows by the zero halves of its spaces, digits and Latin letters, nearly all on one side. */
function byteOrder(bytes: Uint8Array): string | undefined {
  const zeros = (side: number) => bytes.filter((byte, index) => byte === 0 && index % 2 === side).length;
  const [even, odd] = [zeros(0), zeros(1)];
  if (odd > even * 4) return "utf-16le";
  return even > odd * 4 ? "utf-16be" : undefined;
}

/** The standard name of `label`, if the bytes are valid in it and hardly any are control characters. */
function fitting({ bytes, cut }: Excerpt, label: string | undefined): string | undefined {
  if (!label) return undefined;
  try {
    const decoder = new TextDecoder(label, { fatal: true });
    const text = decoder.decode(bytes, { stream: cut });
    // Escape colours logs.
    const controls = text.replaceAll("\x1b", "").match(/[^\P{Cc}\s]/gu)?.length ?? 0;
    return controls <= text.length / 50 ? decoder.encoding : undefined;
  } catch {
    // The browser does not know the label, or the bytes are not valid in it.
    return undefined;
  }
}
