// Shows copies that are moving between vendors, and estimates of the moves that removing vendors would cause.

import { displayTerm, spaceOf } from "../api/terms";
import type { Estimate, MoveTotals } from "../api-types";
import { capitalize, formatBytes, formatCount, formatDuration, plural } from "../format";
import { Card, KeyValueList, Notice, visibleName } from "../ui";
import type { Cluster } from "./load";
import { chunksLeft, movingSpeed, sum, timeLeftMs } from "./progress";
import { VendorLink } from "./VendorTable";
import { formatSpeed } from "./vendor";

const DRAINS_SHOWN = 5;

export function MovesCard({ cluster: { status, vendors } }: { cluster: Cluster }) {
  const inFlight = sum(status.moves, (it) => it.in_flight);
  const [remaining, ms, speed] = [chunksLeft(status), timeLeftMs(status), movingSpeed(status)];
  const done = status.moves?.filter((it) => it.copies + it.failed > 0) ?? [];
  const draining = vendors.filter((it) => it.plan === "drain" && spaceOf(it).used > 0);
  return (
    <Card title="Moves">
      {inFlight + remaining > 0 ? (
        <KeyValueList
          items={{
            "In progress": plural(inFlight, "copy", "copies"),
            Pending: remaining ? plural(remaining, "chunk") : undefined,
            Speed: speed ? formatSpeed(speed) : undefined,
            "Time left": ms ? `About ${formatDuration(ms)}` : "Not yet known",
          }}
        />
      ) : (
        <p class="muted">
          {status.moves ? "No moves in progress." : "The metadata leader is not currently reporting moves."}
        </p>
      )}
      {draining.slice(0, DRAINS_SHOWN).map((vendor) => (
        <p key={vendor.vendor}>
          Draining <VendorLink vendor={vendor} />: {formatBytes(spaceOf(vendor).used)} remaining
          {vendor.planStatus?.time_left && `, ${vendor.planStatus.time_left}`}
        </p>
      ))}
      {draining.length > DRAINS_SHOWN && <p>And {plural(draining.length - DRAINS_SHOWN, "more drain")}.</p>}
      {status.waiting?.map(({ reason, chunks }) => (
        <Notice key={reason} tone="warn">
          {plural(chunks, "chunk is waiting", "chunks are waiting")}: {visibleName(reason)}.
        </Notice>
      ))}
      {done.length > 0 && (
        <div>
          <h3>Completed since the last leader election</h3>
          <KeyValueList
            items={Object.fromEntries(
              done.map((it) => [capitalize(displayTerm(it.reason)), describeTotals(it)]),
            )}
          />
        </div>
      )}
    </Card>
  );
}

export function WhatIfSummary({ whatIf: { summary, moves } }: { whatIf: Estimate }) {
  // The summary's first sentence describes the class, and the others describe the moves.
  const isHarmful = moves.sole > 0 || Object.keys(moves.short).length > 0;
  return (
    <Notice tone={isHarmful ? "warn" : "info"}>
      {visibleName(summary.slice(1).join(" ")) || "No copies would need to move."}
    </Notice>
  );
}

function describeTotals({ copies, bytes, failed }: MoveTotals): string {
  return `${plural(copies, "copy", "copies")}, ${formatBytes(bytes)}${failed ? `; ${formatCount(failed)} failed` : ""}`;
}
