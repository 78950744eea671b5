// Why an object's copies are where they are, and what happened to them.

import { admin } from "../../api/client";
import type { Why } from "../../api-types";
import { formatCount, formatDate } from "../../format";
import { useLoad } from "../../hooks";
import { Card, Empty, Loaded, Name, Table, visibleName } from "../../ui";
import type { ObjectName } from "../types";
import { VendorLink } from "../VendorTable";
import type { Episode } from "./history";
import { type FollowedObject, useReloadOnChange } from "./useObject";

const ROWS_SHOWN = 10;
/** While the user slides over the chunks, none of them is asked about. */
const SETTLE_MS = 250;
/** The events of docs/using-s3/history.md; a vendor's name follows. */
const EVENTS: Record<string, string> = {
  copied: "Copied from",
  dropped: "No longer needed at",
  erased: "Erased at",
  damaged: "Found damaged at",
  lost: "Lost with a device of",
  found: "Found again at",
  leaving: "Drain began at",
  staying: "Drain was ended at",
  "given up": "Given up at",
  back: "Back at",
};

export function WhyCard({
  name,
  followed: { chunk, resource },
}: {
  name: ObjectName;
  followed: FollowedObject;
}) {
  const offset = chunk?.offset ?? 0;
  const why = useLoad(
    async (signal) => {
      if (chunk) await new Promise((resolve) => setTimeout(resolve, SETTLE_MS));
      return admin("GET", "fat/why", { query: { ...name, offset }, signal });
    },
    [name, offset],
  );
  useReloadOnChange(why, resource.data?.fingerprint);
  return (
    <Card
      title={chunk ? "Why this chunk is there" : "Why the copies are there"}
      description={why.data && visibleName(why.data.summary)}
    >
      <Loaded resource={why}>
        {(data) => (chunk ? <OfChunk why={data} offset={offset} /> : <OfObject why={data} />)}
      </Loaded>
    </Card>
  );
}

function OfObject({ why }: { why: Why }) {
  return (
    <>
      <Table
        label="Reasons"
        rows={why.vendors}
        rowKey={(it) => it.vendor}
        pageSize={ROWS_SHOWN}
        columns={[
          { title: "Vendor", cell: (it) => <VendorLink vendor={it} /> },
          { title: "Chunks", kind: "number", cell: (it) => formatCount(it.copies) },
          {
            title: "Why",
            cell: (it) => it.why.map((reason, line) => <p key={line}>{visibleName(reason)}</p>),
          },
        ]}
      />
      {why.others.length > 0 && <p class="muted">{visibleName(why.others.join("; "))}</p>}
    </>
  );
}

function OfChunk({ why, offset }: { why: Why; offset: number }) {
  const selections = why.chunks.find((it) => it.offset === offset)?.selections ?? [];
  return (
    <Table
      label="Reasons"
      rows={selections.flatMap(({ moved_to, weighed }, step) =>
        weighed.map((it) => ({ ...it, moved_to, step })),
      )}
      rowKey={(it) => `${it.step} ${it.vendor}`}
      empty={<Empty title="It was stored before reasons were remembered" />}
      columns={[
        { title: "Vendor", cell: (it) => <VendorLink vendor={it} /> },
        {
          title: "Weighed for",
          cell: (it) =>
            it.moved_to ? (
              <>
                The move to <Name value={it.moved_to} />
              </>
            ) : (
              "The write"
            ),
        },
        { title: "Why", cell: (it) => visibleName(it.why) },
      ]}
    />
  );
}

export function HistoryCard({ followed: { chunk, history, episodes } }: { followed: FollowedObject }) {
  return (
    <Card title={chunk ? "History of this chunk" : "History"}>
      <Loaded resource={history}>
        {() => (
          <Table
            label="History"
            rows={episodes}
            rowKey={(it) => JSON.stringify([it.at, it.event, it.from, it.to, it.reason])}
            pageSize={ROWS_SHOWN}
            empty={
              <p class="muted">
                No move or loss of a copy is remembered. The history goes back up to 14 days.
              </p>
            }
            columns={[
              { title: "When", cell: (it) => formatDate(it.at) },
              { title: "What", cell: (it) => <What episode={it} /> },
              { title: "Chunks", kind: "number", cell: (it) => formatCount(it.chunks) },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function What({ episode: { event, from, to, reason } }: { episode: Episode }) {
  return (
    <>
      {EVENTS[event] ?? event} <Name value={from || to} />
      {from && to && (
        <>
          {" "}
          to <Name value={to} />
        </>
      )}
      {reason && ` (${reason})`}
    </>
  );
}
