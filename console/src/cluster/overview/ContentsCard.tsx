// The number of buckets and objects in all accounts.

import { admin } from "../../api/client";
import { formatBytes, formatCount } from "../../format";
import { useLoad } from "../../hooks";
import { Card, Loaded } from "../../ui";
import { sum } from "../progress";

/** Polled less often than the rest of the page, because it takes one request for every 1,000 buckets. */
const REFRESH_MS = 15_000;

export function ContentsCard() {
  const totals = useLoad(loadTotals, [], { intervalMs: REFRESH_MS });
  return (
    <Card title="Contents">
      <Loaded resource={totals}>
        {({ buckets, objects, versions, bytes }) => (
          <div class="charts">
            <Total title="Buckets" value={formatCount(buckets)} />
            <Total title="Objects" value={formatCount(objects)} />
            <Total title="Versions" value={formatCount(versions)} />
            <Total title="Size of all versions" value={formatBytes(bytes)} />
          </div>
        )}
      </Loaded>
    </Card>
  );
}

function Total({ title, value }: { title: string; value: string }) {
  return (
    <figure aria-label={title}>
      <figcaption class="muted">{title}</figcaption>
      <p class="figure">{value}</p>
    </figure>
  );
}

async function loadTotals(signal: AbortSignal) {
  const totals = { buckets: 0, objects: 0, versions: 0, bytes: 0 };
  const query: { after?: string } = {};
  for (;;) {
    const { buckets, next } = await admin("GET", "buckets", { query, signal });
    totals.buckets += buckets.length;
    for (const field of ["objects", "versions", "bytes"] as const)
      totals[field] += sum(buckets, (it) => Number(it[field]));
    if (!next) return totals;
    query.after = next;
  }
}
