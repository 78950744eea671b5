// Numbers and times for people, and back.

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

/** "1.5 GiB". */
export function formatBytes(bytes: number | string): string {
  let value = Number(bytes);
  let unit = 0;
  for (; Math.abs(value) >= 1023.5 && unit < BYTE_UNITS.length - 1; unit++) value /= 1024;
  return `${Number(value.toFixed(unit === 0 || value >= 100 ? 0 : 1))} ${BYTE_UNITS[unit]}`;
}

/** "12,345". */
export function formatCount(count: number): string {
  return COUNT.format(count);
}

/** "1 key", "2 keys"; `plural(2, "copy", "copies")`. */
export function plural(count: number, one: string, many = `${one}s`): string {
  return `${formatCount(count)} ${count === 1 ? one : many}`;
}

/** "42%"; a part that is there is never "0%". */
export function formatPercent(part: number, whole: number): string {
  const percent = whole > 0 ? (100 * part) / whole : 0;
  return percent > 0 && percent < 1 ? "<1%" : `${Math.floor(percent)}%`;
}

/** "0.4 ms", "12 s", "3 h 5 min". */
export function formatDuration(ms: number): string {
  for (const [index, [name, size]] of TIME_UNITS.entries()) {
    if (ms < size) continue;
    const next = TIME_UNITS[index + 1];
    const rest = next ? Math.floor((ms % size) / next[1]) : 0;
    return `${Math.floor(ms / size)} ${name}${next && rest ? ` ${rest} ${next[0]}` : ""}`;
  }
  return `${Number(ms.toFixed(ms < 10 ? 1 : 0))} ms`;
}

/** A time (Unix milliseconds, or ISO 8601) in the user's zone and notation. */
export function formatDate(time: number | string | Date, { seconds = false } = {}): string {
  const date = new Date(time);
  return Number.isNaN(date.getTime()) ? "–" : (seconds ? DATE_WITH_SECONDS : DATE).format(date);
}

/** Bytes of "1.5 GiB", "2G" (powers of 1024) or "500MB" (of 1000), as on the command line. Throws on other text, and if the unit is missing. */
export function parseBytes(text: string): number {
  const match = /^(\d+(?:\.\d+)?|\.\d+)\s*(?:([kmgtp])(ib?|b)?|b|bytes?)?$/.exec(text.trim().toLowerCase());
  if (!match) throw new Error(`“${text}” is not a size. Write it like 500 MiB or 1.5 TB.`);
  if (/\d$/.test(match[0]) && Number(match[1]) > 0)
    throw new Error(`“${match[1]}” needs a unit, like ${match[1]} MiB or ${match[1]} GiB.`);
  const power = match[2] ? "kmgtp".indexOf(match[2]) + 1 : 0;
  const bytes = Math.round(Number(match[1]) * (match[3] === "b" ? 1000 : 1024) ** power);
  if (!Number.isSafeInteger(bytes)) throw new Error(`“${text}” is too large: sizes are below 8 PiB.`);
  return bytes;
}

/** A size for a field, which `parseBytes` reads back without rounding. */
export function exactBytes(bytes: number): string {
  let unit = 0;
  while (bytes > 0 && bytes % 1024 ** (unit + 1) === 0) unit++;
  return `${bytes / 1024 ** unit} ${BYTE_UNITS[unit]}`;
}

/** What was thrown, as a sentence. */
export function messageOf(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  return message.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/[^.!?]$/, "$&.");
}
