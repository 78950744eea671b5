// Reads and describes a bucket's object lock configuration.

import { plural } from "../../format";
import { readDocument, type XmlNode } from "./document";

export const RETENTION = "Rule/DefaultRetention";

export function readLock(bucket: string, signal?: AbortSignal): Promise<XmlNode | null> {
  return readDocument({ bucket, "object-lock": "" }, signal);
}

export function retention(lock: XmlNode | undefined) {
  const get = (name: string) => lock?.get(`${RETENTION}/${name}`) ?? "";
  const unit = get("Years") ? "Years" : "Days";
  return { mode: get("Mode"), unit, period: get(unit) };
}

export function describeLock(lock: XmlNode): string {
  const { mode, unit, period } = retention(lock);
  if (!mode) return "There is no default retention. Retention is set per object.";
  return `New versions are locked for ${plural(Number(period), unit === "Days" ? "day" : "year")}, in ${mode.toLowerCase()} mode.`;
}
