// Detects whether bytes are text, and which character encoding they use.

import { analyse } from "chardet";

/** Encodings that the user can select if detection is wrong. Maps WHATWG Encoding Standard labels to display names. */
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

/** The number of bytes that the detector analyses. */
const SAMPLE_BYTES = 16 * 1024;
/** On a scale of 0 to 100. The detector gives 10 to every multi-byte encoding that a short text does not rule out. */
const CONFIDENCE_MIN = 15;

/** The first bytes of an object. */
export interface Excerpt {
  bytes: Uint8Array;
  /** If true, the last character may be incomplete. */
  truncated: boolean;
}

export function decode({ bytes, truncated }: Excerpt, encoding: string): string {
  return new TextDecoder(encoding).decode(bytes, { stream: truncated });
}

/** Returns the most likely encoding, or undefined if the bytes are not text. */
export function guessEncoding(excerpt: Excerpt, contentType: string): string | undefined {
  const { bytes } = excerpt;
  const startsWith = (...bom: number[]) => bom.every((byte, index) => bytes[index] === byte);
  if (startsWith(0xef, 0xbb, 0xbf)) return "utf-8";
  if (startsWith(0xff, 0xfe)) return "utf-16le";
  if (startsWith(0xfe, 0xff)) return "utf-16be";
  const declared = /charset="?([\w-]+)/i.exec(contentType)?.[1];
  const plain = validEncoding(excerpt, declared) ?? validEncoding(excerpt, "utf-8");
  if (plain) return plain;
  if (bytes.includes(0)) return validEncoding(excerpt, byteOrder(bytes.subarray(0, SAMPLE_BYTES)));
  const start = Math.max(0, bytes.findIndex((byte) => byte >= 0x80) - 256);
  for (const { name, confidence } of analyse(bytes.subarray(start, start + SAMPLE_BYTES))) {
    const encoding = confidence >= CONFIDENCE_MIN && validEncoding(excerpt, name);
    if (encoding) return encoding;
  }
  return validEncoding(excerpt, "windows-1252");
}

/**
 * Detects UTF-16 without a BOM. Spaces, digits and Latin letters put zero bytes almost only at even or only at odd
 * offsets.
 */
function byteOrder(bytes: Uint8Array): string | undefined {
  const zeros = (side: number) => bytes.filter((byte, index) => byte === 0 && index % 2 === side).length;
  const [even, odd] = [zeros(0), zeros(1)];
  if (odd > even * 4) return "utf-16le";
  return even > odd * 4 ? "utf-16be" : undefined;
}

/** Returns the canonical name of `label` if the bytes are valid in that encoding and contain few control characters. */
function validEncoding({ bytes, truncated }: Excerpt, label: string | undefined): string | undefined {
  if (!label) return undefined;
  try {
    const decoder = new TextDecoder(label, { fatal: true });
    const text = decoder.decode(bytes, { stream: truncated });
    // Ignore ESC, which is common in coloured logs.
    const controls = text.replaceAll("\x1b", "").match(/[^\P{Cc}\s]/gu)?.length ?? 0;
    return controls <= text.length / 50 ? decoder.encoding : undefined;
  } catch {
    // The browser does not support the encoding, or the bytes are invalid in it.
    return undefined;
  }
}
