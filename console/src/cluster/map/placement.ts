// Aggregates an object's chunks for drawing. A strip has at most CELLS_MAX cells, regardless of the number of
// chunks.

import type { FatChunk, FatCopy, Id } from "../../api-types.ts";

export const CELLS_MAX = 64;

/** Ordered from best to worst. A cell that covers several chunks shows the worst status. */
export const CHUNK_STATUSES = ["none", "good", "leaving", "degraded", "unreadable"] as const;
export type ChunkStatus = (typeof CHUNK_STATUSES)[number];

/** The object's copies on one vendor. */
export interface VendorChunks {
  copies: number;
  /** How many of those copies are shards. */
  shards: number;
  unreadable: number;
  cells: ChunkStatus[];
}

export interface Placement {
  /** The status across all vendors. */
  cells: ChunkStatus[];
  /** The number of chunks with each status. */
  counts: Record<ChunkStatus, number>;
  byVendor: Map<Id, VendorChunks>;
}

/** `requiredCopies` applies to chunks that are stored as whole copies, and `alive` is the set of online vendors. */
export function placementOf(chunks: FatChunk[], requiredCopies: number, alive: Set<Id>): Placement {
  const blank = () => Array<ChunkStatus>(Math.min(chunks.length, CELLS_MAX)).fill("none");
  const placement: Placement = {
    cells: blank(),
    counts: { none: 0, good: 0, leaving: 0, degraded: 0, unreadable: 0 },
    byVendor: new Map(),
  };
  for (const [index, chunk] of chunks.entries()) {
    const cell = cellOf(index, chunks.length);
    // Two copies of the same shard count once.
    const readable = new Map<number, ChunkStatus>();
    let isOffSite = false;
    for (const [position, { vendor, state, shard, kind }] of liveCopies(chunk).entries()) {
      const status = alive.has(vendor) && (state === "good" || state === "leaving") ? state : "unreadable";
      const stored = placement.byVendor.get(vendor) ?? {
        copies: 0,
        shards: 0,
        unreadable: 0,
        cells: blank(),
      };
      placement.byVendor.set(vendor, stored);
      stored.copies++;
      if (shard != null) stored.shards++;
      keepWorst(stored.cells, cell, status);
      if (status === "unreadable") stored.unreadable++;
      else if (kind === "off_site") isOffSite = true;
      else if (readable.get(shard ?? position) !== "leaving") readable.set(shard ?? position, status);
    }
    const local = statusOfChunk(chunk, [...readable.values()], requiredCopies);
    // The off-site copy keeps a chunk readable, but replaces none of its copies.
    const status = local === "unreadable" && isOffSite ? "degraded" : local;
    placement.counts[status]++;
    keepWorst(placement.cells, cell, status);
  }
  return placement;
}

/** Returns the copies that are not being deleted. */
export function liveCopies(chunk: FatChunk): FatCopy[] {
  return chunk.copies.filter((copy) => copy.state !== "erasing");
}

/** Returns the cell for the chunk at `index` out of `count` chunks. */
export function cellOf(index: number, count: number): number {
  return Math.floor((index * Math.min(count, CELLS_MAX)) / count);
}

function statusOfChunk({ stripe }: FatChunk, readable: ChunkStatus[], requiredCopies: number): ChunkStatus {
  if (readable.length < (stripe?.data_shards ?? 1)) return "unreadable";
  if (readable.length < (stripe ? stripe.data_shards + stripe.parity_shards : requiredCopies))
    return "degraded";
  return readable.includes("leaving") ? "leaving" : "good";
}

function keepWorst(cells: ChunkStatus[], cell: number, status: ChunkStatus): void {
  if (CHUNK_STATUSES.indexOf(status) > CHUNK_STATUSES.indexOf(cells[cell] ?? "none")) cells[cell] = status;
}
