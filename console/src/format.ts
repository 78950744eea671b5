// Formats and parses sizes, counts, durations and dates.

const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
const TIME_UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1000],
] as const;
const COUNT = new Intl.NumberFormat("en");
const DATE = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });
const DATE_WITH_SECONDS = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

/** Returns text such as "1.5 GiB". */
export function formatBytes(bytes: number | string): string {
  let value = Number(bytes);
  let unit = 0;
  for (; Math.abs(value) >= 1023.5 && unit < BYTE_UNITS.length - 1; unit++) value /= 1024;
  return `${Number(value.toFixed(unit === 0 || value >= 100 ? 0 : 1))} ${BYTE_UNITS[unit]}`;
}

/** Returns text such as "12,345". */
export function formatCount(count: number): string {
  return COUNT.format(count);
}

/** Returns text such as "1 key" or "2 keys". Pass `many` for an irregular plural. */
export function plural(count: number, one: string, many = `${one}s`): string {
  return `${formatCount(count)} ${count === 1 ? one : many}`;
}

/** Returns text such as "42%". A non-zero part is never shown as "0%". */
export function formatPercent(part: number, whole: number): string {
  const percent = whole > 0 ? (100 * part) / whole : 0;
  return percent > 0 && percent < 1 ? "<1%" : `${Math.floor(percent)}%`;
}

/** Returns text such as "0.4 ms", "12 s" or "3 h 5 min". */
export function formatDuration(ms: number): string {
  for (const [index, [name, size]] of TIME_UNITS.entries()) {
    if (ms < size) continue;
    const next = TIME_UNITS[index + 1];
    const rest = next ? Math.floor((ms % size) / next[1]) : 0;
    return `${Math.floor(ms / size)} ${name}${next && rest ? ` ${rest} ${next[0]}` : ""}`;
  }
  return `${Number(ms.toFixed(ms < 10 ? 1 : 0))} ms`;
}

/** Formats Unix milliseconds or an ISO 8601 string in the user's time zone and locale. */
export function formatDate(time: number | string | Date, { seconds = false } = {}): string {
  const date = new Date(time);
  return Number.isNaN(date.getTime()) ? "–" : (seconds ? DATE_WITH_SECONDS : DATE).format(date);
}

/**
 * Parses a size as the CLI does: "1.5 GiB" and "2G" use powers of 1024, and "500MB" uses powers of 1000. Throws if
 * the text is invalid or has no unit.
 */
export function parseBytes(text: string): number {
  const match = /^(\d+(?:\.\d+)?|\.\d+)\s*(?:([kmgtp])(ib?|b)?|b|bytes?)?$/.exec(text.trim().toLowerCase());
  if (!match) throw new Error(`“${text}” is not a valid size. Enter a size such as 500 MiB or 1.5 TB.`);
  if (/\d$/.test(match[0]) && Number(match[1]) > 0)
    throw new Error(`“${match[1]}” needs a unit, such as ${match[1]} MiB or ${match[1]} GiB.`);
  const power = match[2] ? "kmgtp".indexOf(match[2]) + 1 : 0;
  const bytes = Math.round(Number(match[1]) * (match[3] === "b" ? 1000 : 1024) ** power);
  if (!Number.isSafeInteger(bytes))
    throw new Error(`“${text}” is too large. The size must be less than 8 PiB.`);
  return bytes;
}

/** Formats a size for an input field, so that `parseBytes` returns exactly the same value. */
export function exactBytes(bytes: number): string {
  let unit = 0;
  while (bytes > 0 && bytes % 1024 ** (unit + 1) === 0) unit++;
  return `${bytes / 1024 ** unit} ${BYTE_UNITS[unit]}`;
}

export function capitalize(text: string): string {
  return text.replace(/^./, (first) => first.toUpperCase());
}

/** Formats a thrown value as a sentence. */
export function messageOf(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  return message.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/[^.!?]$/, "$&.");
}
