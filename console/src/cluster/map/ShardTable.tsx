// Lists the shards of one erasure-coded chunk, and the copies that remain from its layout before a conversion.

import type { FatChunk, FatCopy } from "../../api-types";
import { formatBytes } from "../../format";
import { Badge, Name, Table, type Tone } from "../../ui";
import type { Vendor } from "../types";

interface Row {
  shard?: number | null;
  kind: string;
  /** Undefined for a shard that no vendor stores. */
  copy?: FatCopy;
}

const KINDS: Record<string, string> = {
  whole: "Whole copy",
  data: "Data",
  parity: "Parity",
  superseded: "Superseded copy",
};
const STATES: Record<string, [string, Tone]> = {
  good: ["Good", "good"],
  leaving: ["Moving", "info"],
  erasing: ["Deleting", "info"],
  away: ["Offline", "warn"],
  bad: ["Damaged", "bad"],
  missing: ["Missing", "warn"],
};

/** Renders nothing for a chunk that has only whole copies, because the map already shows those. */
export function ShardTable({ chunk, vendors }: { chunk: FatChunk; vendors: Vendor[] }) {
  if (!chunk.stripe && chunk.copies.every(({ kind }) => kind !== "superseded")) return null;
  const vendorOf = (copy: FatCopy) => vendors.find(({ vendor }) => vendor === copy.vendor);
  const badge = ({ copy }: Row) => {
    const isOffline = copy?.state === "good" && vendorOf(copy)?.state !== "alive";
    const state = isOffline ? "away" : (copy?.state ?? "missing");
    const [label, tone] = STATES[state] ?? [state, "info"];
    return <Badge tone={tone}>{label}</Badge>;
  };
  return (
    <Table
      label="Shards"
      rows={rowsOf(chunk)}
      rowKey={({ shard, copy }) => [shard, copy?.vendor, copy?.lease, copy?.stored_as].join()}
      columns={[
        { title: "Shard", cell: ({ shard }) => (shard == null ? "–" : `Shard ${shard}`) },
        { title: "Kind", cell: ({ kind }) => KINDS[kind] ?? kind },
        {
          title: "Vendor",
          cell: ({ copy }) => (copy ? <Name value={vendorOf(copy)?.name ?? String(copy.vendor)} /> : "–"),
        },
        { title: "Size", kind: "number", cell: ({ copy }) => (copy ? formatBytes(copy.length) : "–") },
        { title: "Space", kind: "number", cell: ({ copy }) => (copy ? formatBytes(copy.space) : "–") },
        { title: "State", cell: badge },
      ]}
    />
  );
}

function rowsOf({ stripe, copies }: FatChunk): Row[] {
  const rows: Row[] = copies.map((copy) => ({ shard: copy.shard, kind: copy.kind, copy }));
  for (const shard of stripe?.missing_shards ?? []) {
    const kind = stripe && shard < stripe.data_shards ? "data" : "parity";
    if (copies.every((copy) => copy.shard !== shard)) rows.push({ shard, kind });
  }
  const position = ({ shard }: Row) => shard ?? Number.MAX_SAFE_INTEGER;
  return rows.sort((a, b) => position(a) - position(b));
}
