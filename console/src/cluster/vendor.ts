// Labels, sorts and filters vendors.

import { isDeclaredLost, spaceOf } from "../api/terms.ts";
import type { Disk, SpaceByState } from "../api-types.ts";
import { capitalize, formatBytes, formatDuration } from "../format.ts";
import type { Tone } from "../ui/index.ts";
import type { Vendor } from "./types.ts";

/** Natural sort order: "store-2" comes before "store-10". */
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

export interface Condition {
  label: string;
  tone: Tone;
}

/** Returns the vendor's most important condition. */
export function conditionOf(vendor: Vendor): Condition {
  const { state, unreachable, plan, devices, planStatus, traffic, probation } = vendor;
  const space = spaceOf(vendor);
  if (state === "revoked") return { label: "Removed", tone: "neutral" };
  if (plan === "drain" && space.used + space.leased === 0) return { label: "Drained", tone: "info" };
  // The node knows why a disk does not work. Maintenance explains why it is offline.
  const isPlanned = plan === "maintenance" && vendor.disk?.state === "offline";
  if (vendor.disk && vendor.disk.state !== "online" && vendor.disk.state !== "draining" && !isPlanned)
    return diskConditionOf(vendor.disk);
  if (isDeclaredLost(vendor)) return { label: "Declared lost", tone: "bad" };
  if (plan === "maintenance") return { label: "Maintenance", tone: state === "alive" ? "info" : "warn" };
  // A friend may be switched off for days. Health reports it if that lasts too long.
  if (vendor.off_site && state !== "alive") return { label: "Offline", tone: "neutral" };
  if (unreachable) return { label: "Unreachable", tone: state === "dead" ? "bad" : "warn" };
  if (state === "dead") return { label: "Dead", tone: "bad" };
  if (state === "stale") return { label: "Stale", tone: "warn" };
  if (devices.some((device) => device.state !== "ready")) return { label: "Device failed", tone: "bad" };
  if (traffic?.state === "at_limit" || traffic?.state === "exhausted")
    return { label: "At traffic limit", tone: "warn" };
  if (plan === "drain") return { label: "Draining", tone: "info" };
  if (planStatus?.strain)
    return { label: PRESSURE_LABELS[planStatus.strain as keyof typeof PRESSURE_LABELS], tone: "warn" };
  if (traffic?.state === "near_limit") return { label: "Near traffic limit", tone: "warn" };
  if (probation) return { label: "On probation", tone: "info" };
  return { label: "Healthy", tone: "good" };
}

export function diskConditionOf({ state, vendor }: Disk): Condition {
  // A path that never had a vendor holds no data, so nothing is at risk.
  return { label: capitalize(state), tone: DISK_TONES[state] ?? (vendor === null ? "warn" : "bad") };
}

const DISK_TONES: Partial<Record<Disk["state"], Tone>> = {
  online: "good",
  starting: "info",
  draining: "info",
  replaced: "warn",
  removed: "neutral",
};
const PRESSURE_LABELS = { full: "Nearly full", device: "Device failing", queue: "Overloaded" };
const URGENCY: Tone[] = ["bad", "warn", "info", "good", "neutral"];

/** Sorts vendors that need attention first, and otherwise preserves the order. */
export function urgentFirst(vendors: Vendor[]): Vendor[] {
  const rank = (vendor: Vendor) => URGENCY.indexOf(conditionOf(vendor).tone);
  return [...vendors].sort((a, b) => rank(a) - rank(b));
}

/** Returns the vendors whose name, location, owner, address or condition contain every word of `filter`. */
export function filterVendors(vendors: Vendor[], filter: string): Vendor[] {
  return vendors.filter((it) =>
    matches(filter, [it.name, it.region, it.zone, it.rack, it.owner, it.address, conditionOf(it).label]),
  );
}

export function filterDisks(disks: Disk[], filter: string): Disk[] {
  return disks.filter((it) => matches(filter, [`${it.machine}:${it.path}`, it.state]));
}

function matches(filter: string, fields: string[]): boolean {
  const fold = (text: string) => text.normalize().toLowerCase();
  const text = fold(fields.join(" "));
  return fold(filter)
    .split(/\s+/)
    .every((word) => text.includes(word));
}

/** Returns [name, vendors] pairs sorted by name. Vendors without a region, zone or machine come last. */
export function groupedBy(field: "region" | "zone" | "machine", vendors: Vendor[]): [string, Vendor[]][] {
  const groups = new Map<string, Vendor[]>();
  for (const vendor of vendors) {
    const name = vendor[field] ?? "";
    const group = groups.get(name) ?? [];
    group.push(vendor);
    groups.set(name, group);
  }
  return [...groups].sort(([a], [b]) => Number(!a) - Number(!b) || compareNames(a, b));
}

/** Returns whether the vendor is sending copies to other vendors, or did so in the last few seconds. */
export function isSending({ planStatus }: Vendor): boolean {
  return planStatus !== undefined && (planStatus.in_flight > 0 || planStatus.bytes_per_second > 0);
}

/** Returns text such as "1.5 GiB of 4 TiB". */
export function formatUsage(space: Pick<SpaceByState, "used" | "capacity">): string {
  return `${formatBytes(space.used)} of ${formatBytes(space.capacity)}`;
}

export function formatLastScrub(agoS: number | null): string {
  return agoS === null ? "None completed yet" : `${formatDuration(Math.max(1, agoS) * 1000)} ago`;
}

/** Returns a dash if there is no measurement. */
export function formatMicroseconds(us: number | null | undefined): string {
  if (!us) return "–";
  return us < 100 ? "<0.1 ms" : formatDuration(us / 1000);
}

export function formatSpeed(bytesPerSecond: number): string {
  return `${formatBytes(bytesPerSecond)}/s`;
}
