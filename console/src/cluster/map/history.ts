// Condenses an object's history into table rows and map arrows.

import type { Estimate, EstimatedVendor, HistoryEntry, Id } from "../../api-types.ts";
import type { Vendor } from "../types.ts";

/** How long a move stays on the map. */
export const RECENT_S = 300;
/** More arrows would obscure the map. */
const ARROWS_MAX = 16;

export interface Arrow {
  from: Id;
  to: Id;
}

export type EventGroup = HistoryEntry & { chunks: number };

/**
 * Groups identical events within the same minute, using the time of the latest. The input is sorted oldest first
 * and the output newest first.
 */
export function groupEvents(events: HistoryEntry[]): EventGroup[] {
  const eventGroups = new Map<string, EventGroup>();
  for (const event of [...events].reverse()) {
    const minute = Math.floor(Date.parse(event.at) / 60_000);
    const key = JSON.stringify([minute, event.event, event.from, event.to, event.reason]);
    const group = eventGroups.get(key) ?? { ...event, chunks: 0 };
    group.chunks++;
    eventGroups.set(key, group);
  }
  return [...eventGroups.values()];
}

/** Returns arrows for recent moves. `ageSeconds` is the time since the history was fetched. */
export function recentArrows(eventGroups: EventGroup[], ageSeconds: number, vendors: Vendor[]): Arrow[] {
  const ids = new Map(vendors.map((it) => [it.name, it.vendor]));
  const arrows = new Map<string, Arrow>();
  for (const group of eventGroups) {
    const [from, to] = [ids.get(group.from), ids.get(group.to)];
    if (from === undefined || to === undefined || from === to) continue;
    if (group.ago_s + ageSeconds < RECENT_S) arrows.set(`${from} ${to}`, { from, to });
  }
  return [...arrows.values()].slice(0, ARROWS_MAX);
}

/**
 * Returns arrows to the vendors that would receive the most data. Returns none if several vendors are removed,
 * because the response does not attribute moves to their sources.
 */
export function simulatedArrows([source, ...others]: Vendor[], whatIf: Estimate): Arrow[] {
  if (!source || others.length) return [];
  return receivers(whatIf)
    .slice(0, ARROWS_MAX)
    .map((it) => ({ from: source.vendor, to: it.vendor }));
}

/** Returns the vendors that would receive data, largest amount first. */
export function receivers(whatIf: Estimate): EstimatedVendor[] {
  return whatIf.vendors.filter((it) => it.moved > 0).sort((a, b) => b.moved - a.moved);
}
