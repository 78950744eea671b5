// The admin API counts prices in millionths of the cluster's currency. The console shows and accepts decimal amounts.

const DECIMALS = 6;

export const PRICE_HINT = "Per GiB per month, such as 0.015.";

/** Returns an exact amount with at least two decimals, such as "0.012" or "5.00". */
export function formatPrice(millionths: number | string): string {
  const digits = String(millionths).padStart(DECIMALS + 1, "0");
  return `${digits.slice(0, -DECIMALS)}.${digits.slice(-DECIMALS).replace(/0{1,4}$/, "")}`;
}

/** Returns the amount in millionths, or undefined for an empty field. Throws instead of rounding. */
export function parsePrice(text: string): number | undefined {
  if (!text.trim()) return undefined;
  const match = /^(\d{0,9})(?:\.(\d{1,6}))?$/.exec(text.trim());
  if (!match)
    throw new Error(
      `“${text}” is not a valid price. Enter an amount such as 0.015, with at most nine digits before the point and six after it.`,
    );
  return Number(`${match[1]}${(match[2] ?? "").padEnd(DECIMALS, "0")}`);
}

/** Converts the prices in the server's placement explanations, which use millionths as the command line does. */
export function withDecimalPrices(sentence: string): string {
  return sentence.replace(/\bprice (?:of at most \d+|\d+, above the class limit(?: of \d+)?)/g, (phrase) =>
    phrase.replace(/\d+/g, formatPrice),
  );
}
