// The arithmetic of a class's layout: replication or erasure coding. It must match admin-api/src/redundancy.rs.

import type { ClassRule } from "../api-types";
import { plural } from "../format";

/** If there are shards, `copies` is ignored. */
export type Layout = Pick<ClassRule, "copies" | "data_shards" | "parity_shards">;

/** Returns the number of vendors that store a chunk. */
export function vendorsOf({ copies, data_shards, parity_shards }: Layout): number {
  return data_shards ? data_shards + (parity_shards ?? 0) : (copies ?? 0);
}

export function lossesSurvived(layout: Layout): number {
  return vendorsOf(layout) - (layout.data_shards || 1);
}

export function defaultWriteQuorum(layout: Layout): number {
  return (layout.data_shards || 1) + Math.ceil(lossesSurvived(layout) / 2);
}

/** Returns the bytes stored per byte of a full chunk, such as "1.5×". */
export function overheadOf(layout: Layout): string {
  return `${Number((vendorsOf(layout) / (layout.data_shards || 1)).toFixed(3))}×`;
}

/** Returns a text such as "3 copies" or "4+2 shards". */
export function describeLayout(layout: Layout): string {
  return layout.data_shards
    ? `${layout.data_shards}+${layout.parity_shards} shards`
    : plural(vendorsOf(layout), "copy", "copies");
}

/** A change of the replication factor only adds or deletes copies. Any other change rewrites existing chunks. */
export function needsConversion(from: Layout, to: Layout): boolean {
  return Boolean(from.data_shards || to.data_shards) && describeLayout(from) !== describeLayout(to);
}
