// Progress of repair and rebalancing.

import type { Status } from "../api-types.ts";

/**
 * Estimates the milliseconds until all chunks are fully replicated and correctly placed, from the current speed and
 * the mean size of the copies moved so far. Returns undefined if nothing is moving or if some chunks need operator
 * action.
 */
export function timeLeftMs(status: Status): number | undefined {
  // The leader's estimate is better, but covers only repair.
  if (status.repair_time_left_ms && !status.chunks?.moving && !status.waiting?.length) {
    return 1000 * Math.ceil(status.repair_time_left_ms / 1000);
  }
  const copies = sum(status.moves, (it) => it.copies);
  const [left, speed] = [chunksLeft(status), movingSpeed(status)];
  if (!copies || !left || !speed || status.waiting?.length) return undefined;
  return 1000 * Math.ceil((left * sum(status.moves, (it) => it.bytes)) / copies / speed);
}

/** Counts the chunks that need a new copy and have a source for it. */
export function chunksLeft({ chunks }: Status): number {
  return chunks ? chunks.degraded + chunks.last + chunks.moving : 0;
}

/**
 * Returns bytes per second. The API attributes a drain's bytes both to the draining vendor and to the sender, so
 * the two groups cannot be added. The larger of their sums is a lower bound.
 */
export function movingSpeed({ vendors }: Status): number {
  const drained = sum(vendors, (it) => (it.plan === "drain" ? it.bytes_per_second : 0));
  return Math.max(drained, sum(vendors, (it) => it.bytes_per_second) - drained);
}

export function sum<T>(items: T[] | undefined, value: (item: T) => number): number {
  return (items ?? []).reduce((total, item) => total + value(item), 0);
}
