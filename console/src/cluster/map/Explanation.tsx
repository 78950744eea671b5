// Shows an object's placement decisions and the history of its copies.

import { admin } from "../../api/client";
import { displayTerm } from "../../api/terms";
import type { PlacementExplanation } from "../../api-types";
import { formatCount, formatDate } from "../../format";
import { useLoad } from "../../hooks";
import { withDecimalPrices } from "../../price";
import { Card, Empty, Loaded, Name, Table, visibleName } from "../../ui";
import type { ObjectName } from "../types";
import { VendorLink } from "../VendorTable";
import type { EventGroup } from "./history";
import { type TrackedObject, useReloadOnChange } from "./useObject";

const ROWS_SHOWN = 10;
/** Avoids a request per chunk while the user drags the slider. */
const DEBOUNCE_MS = 250;
/** Labels for the events in docs/using-s3/history.md, keyed by display term. A vendor name follows each label. */
const EVENTS: Record<string, string> = {
  copied: "Copied from",
  dropped: "No longer needed on",
  deleted: "Deleted from",
  damaged: "Found damaged on",
  lost: "Lost with a device on",
  found: "Recovered on",
  leaving: "Drain started on",
  staying: "Drain cancelled on",
  "declared lost": "Vendor declared lost:",
  back: "Vendor back online:",
};

export function PlacementCard({
  name,
  tracked: { chunk, resource },
}: {
  name: ObjectName;
  tracked: TrackedObject;
}) {
  const offset = chunk?.offset ?? 0;
  const explanation = useLoad(
    async (signal) => {
      if (chunk) await new Promise((resolve) => setTimeout(resolve, DEBOUNCE_MS));
      return admin("GET", "fat/why", { query: { ...name, offset }, signal });
    },
    [name, offset],
  );
  useReloadOnChange(explanation, resource.data?.fingerprint);
  return (
    <Card
      title={chunk ? "Placement of this chunk" : "Placement decisions"}
      description={explanation.data && displayReason(explanation.data.summary)}
    >
      <Loaded resource={explanation}>
        {(data) =>
          chunk ? <ChunkReasons explanation={data} offset={offset} /> : <ObjectReasons explanation={data} />
        }
      </Loaded>
    </Card>
  );
}

function ObjectReasons({ explanation }: { explanation: PlacementExplanation }) {
  return (
    <>
      <Table
        label="Reasons"
        rows={explanation.vendors}
        rowKey={(it) => it.vendor}
        pageSize={ROWS_SHOWN}
        columns={[
          { title: "Vendor", cell: (it) => <VendorLink vendor={it} /> },
          { title: "Chunks", kind: "number", cell: (it) => formatCount(it.copies) },
          {
            title: "Reason",
            cell: (it) => it.why.map((reason, line) => <p key={line}>{displayReason(reason)}</p>),
          },
        ]}
      />
      {explanation.others.length > 0 && <p class="muted">{displayReason(explanation.others.join("; "))}</p>}
    </>
  );
}

function ChunkReasons({ explanation, offset }: { explanation: PlacementExplanation; offset: number }) {
  const selections = explanation.chunks.find((it) => it.offset === offset)?.selections ?? [];
  return (
    <Table
      label="Reasons"
      rows={selections.flatMap(({ moved_to, weighed }, step) =>
        weighed.map((it) => ({ ...it, moved_to, step })),
      )}
      rowKey={(it) => `${it.step} ${it.vendor}`}
      empty={<Empty title="This chunk was written before placement decisions were recorded" />}
      columns={[
        { title: "Vendor", cell: (it) => <VendorLink vendor={it} /> },
        {
          title: "Evaluated for",
          cell: (it) =>
            it.moved_to ? (
              <>
                Move to <Name value={it.moved_to} />
              </>
            ) : (
              "Initial write"
            ),
        },
        { title: "Reason", cell: (it) => displayReason(it.why) },
      ]}
    />
  );
}

export function HistoryCard({ tracked: { chunk, history, eventGroups } }: { tracked: TrackedObject }) {
  return (
    <Card title={chunk ? "History of this chunk" : "History"}>
      <Loaded resource={history}>
        {() => (
          <Table
            label="History"
            rows={eventGroups}
            rowKey={(it) => JSON.stringify([it.at, it.event, it.from, it.to, it.reason])}
            pageSize={ROWS_SHOWN}
            empty={
              <p class="muted">
                No moved or lost copies are recorded. History is retained for up to 14 days.
              </p>
            }
            columns={[
              { title: "Time", cell: (it) => formatDate(it.at) },
              { title: "Event", cell: (it) => <EventDescription group={it} /> },
              { title: "Chunks", kind: "number", cell: (it) => formatCount(it.chunks) },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function EventDescription({ group: { event, from, to, reason } }: { group: EventGroup }) {
  return (
    <>
      {EVENTS[displayTerm(event)] ?? event} <Name value={from || to} />
      {from && to && (
        <>
          {" "}
          to <Name value={to} />
        </>
      )}
      {reason && ` (${displayTerm(reason)})`}
    </>
  );
}

function displayReason(sentence: string): string {
  return visibleName(withDecimalPrices(sentence));
}
