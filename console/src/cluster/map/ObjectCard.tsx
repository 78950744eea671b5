// Shows the object that is highlighted on the map, with a chunk selector.

import { PublicBadge } from "../../buckets/PublicBadge";
import { folderHref, objectHref } from "../../buckets/paths";
import { describeLayout } from "../../classes/layout";
import { formatBytes, formatCount, formatDate, plural } from "../../format";
import { Button, Card, Loaded, Name, Notice } from "../../ui";
import type { ObjectName } from "../types";
import { ChunkStrip } from "./ChunkStrip";
import { cellOf, type Placement } from "./placement";
import { ShardTable } from "./ShardTable";
import type { TrackedObject } from "./useObject";

/** Each status with its label for a replicated object and for an erasure-coded one. */
const LEGEND = [
  ["good", "fully replicated", "complete"],
  ["leaving", "moving", "moving"],
  ["degraded", "under-replicated", "degraded"],
  ["unreadable", "unreadable", "unreadable"],
] as const;

export function ObjectCard({
  name,
  tracked,
  onClose,
}: {
  name: ObjectName;
  tracked: TrackedObject;
  onClose: () => void;
}) {
  const { resource, placement } = tracked;
  const object = resource.data;
  const stripe = (tracked.chunk ?? object?.chunks[0])?.stripe;
  const details = object && [
    formatBytes(object.length),
    placement && `${plural(object.chunks.length, "chunk")} on ${plural(placement.byVendor.size, "vendor")}`,
    stripe && describeLayout(stripe),
    `class ${object.class}`,
    `stored ${formatDate(object.stored)}`,
    name.version && `version ${name.version}`,
  ];
  return (
    <Card
      title={<ObjectTitle name={name} />}
      description={details?.filter(Boolean).join(" · ")}
      actions={<Button kind="quiet" icon="close" label="Stop showing this object" onClick={onClose} />}
    >
      <Loaded resource={resource}>
        {({ chunks, length }) =>
          placement ? (
            <Chunks tracked={tracked} placement={placement} count={chunks.length} />
          ) : (
            <Notice>
              {length
                ? "This object is small enough to be stored inline on the metadata nodes."
                : "This object is empty."}{" "}
              It has no chunks on vendors.
            </Notice>
          )
        }
      </Loaded>
    </Card>
  );
}

/** Links to the bucket's page and the object's page. */
export function ObjectTitle({ name: { bucket, key, version } }: { name: ObjectName }) {
  return (
    <>
      <a href={folderHref(bucket)}>
        <Name value={bucket} />
      </a>{" "}
      /{" "}
      <a href={objectHref(bucket, key, version)}>
        <Name value={key} />
      </a>{" "}
      <PublicBadge bucket={bucket} label="Public bucket" />
    </>
  );
}

function Chunks({
  tracked,
  placement,
  count,
}: {
  tracked: TrackedObject;
  placement: Placement;
  count: number;
}) {
  const { index = 0, chunk, choose } = tracked;
  const isCoded = tracked.resource.data?.chunks.some(({ stripe }) => stripe);
  const selected =
    chunk &&
    `Chunk ${formatCount(index + 1)} of ${formatCount(count)}: ${formatBytes(chunk.length)} at offset ${formatBytes(chunk.offset)}`;
  const pick = (event: { currentTarget: HTMLInputElement }) => choose(event.currentTarget.valueAsNumber);
  return (
    <div>
      <div class="chunk-picker" style={{ "--chunks": String(count) }}>
        <ChunkStrip cells={placement.cells} selected={chunk && cellOf(index, count)} />
        <input
          type="range"
          aria-label="Chunk"
          aria-valuetext={selected ?? "All chunks"}
          min={0}
          max={count - 1}
          value={index}
          onInput={pick}
          onClick={pick}
        />
      </div>
      <div class="row spread chunk-caption">
        <ul class="legend">
          {LEGEND.filter(([status]) => placement.counts[status] > 0).map(([status, replicated, coded]) => (
            <li key={status}>
              <span class={`swatch chunk-${status}`} />
              <strong>{formatCount(placement.counts[status])}</strong> {isCoded ? coded : replicated}
            </li>
          ))}
          {count > placement.cells.length && <li>Each cell shows the worst status of its chunks.</li>}
        </ul>
        <div class="row hint">
          {selected ?? "Select a chunk in the bar to inspect it."}
          {chunk && (
            <Button small onClick={() => choose(undefined)}>
              All chunks
            </Button>
          )}
        </div>
      </div>
      {chunk && <ShardTable chunk={chunk} vendors={tracked.vendors} />}
    </div>
  );
}
