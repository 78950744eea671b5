// The object that is lit up on the map, and the choice of one of its chunks.

import { folderHref, objectHref } from "../../buckets/paths";
import { formatBytes, formatCount, formatDate, plural } from "../../format";
import { Button, Card, Loaded, Name, Notice } from "../../ui";
import type { ObjectName } from "../types";
import { cellOf, type Placement } from "./placement";
import { Strip } from "./Strip";
import type { FollowedObject } from "./useObject";

const MEANINGS = [
  ["good", "with all copies"],
  ["leaving", "moving"],
  ["short", "short of a copy"],
  ["unreadable", "unreadable"],
] as const;

export function ObjectCard({
  name,
  followed,
  onClose,
}: {
  name: ObjectName;
  followed: FollowedObject;
  onClose: () => void;
}) {
  const { resource, placement } = followed;
  const object = resource.data;
  const facts = object && [
    formatBytes(object.length),
    placement && `${plural(object.chunks.length, "chunk")} at ${plural(placement.holdings.size, "vendor")}`,
    `class ${object.class}`,
    `stored ${formatDate(object.stored)}`,
    name.version && `version ${name.version}`,
  ];
  return (
    <Card
      title={<ObjectTitle name={name} />}
      description={facts?.filter(Boolean).join(" · ")}
      actions={<Button kind="quiet" icon="close" label="Stop showing this object" onClick={onClose} />}
    >
      <Loaded resource={resource}>
        {({ chunks, length }) =>
          placement ? (
            <Chunks followed={followed} placement={placement} count={chunks.length} />
          ) : (
            <Notice>
              {length
                ? "This object is so small that the metadata nodes keep it themselves."
                : "This object is empty."}{" "}
              No vendor has a part of it.
            </Notice>
          )
        }
      </Loaded>
    </Card>
  );
}

/** With links to the bucket's page and the object's. */
export function ObjectTitle({ name: { bucket, key, version } }: { name: ObjectName }) {
  return (
    <>
      <a href={folderHref(bucket)}>
        <Name value={bucket} />
      </a>{" "}
      /{" "}
      <a href={objectHref(bucket, key, version)}>
        <Name value={key} />
      </a>
    </>
  );
}

function Chunks({
  followed,
  placement,
  count,
}: {
  followed: FollowedObject;
  placement: Placement;
  count: number;
}) {
  const { index = 0, chunk, choose } = followed;
  const chosen =
    chunk &&
    `Chunk ${formatCount(index + 1)} of ${formatCount(count)}: ${formatBytes(chunk.length)} at offset ${formatBytes(chunk.offset)}`;
  const pick = (event: { currentTarget: HTMLInputElement }) => choose(event.currentTarget.valueAsNumber);
  return (
    <div>
      <div class="chunk-picker" style={{ "--chunks": String(count) }}>
        <Strip cells={placement.cells} chosen={chunk && cellOf(index, count)} />
        <input
          type="range"
          aria-label="Chunk"
          aria-valuetext={chosen ?? "All chunks"}
          min={0}
          max={count - 1}
          value={index}
          onInput={pick}
          onClick={pick}
        />
      </div>
      <div class="row spread chunk-caption">
        <ul class="legend">
          {MEANINGS.filter(([mark]) => placement.counts[mark] > 0).map(([mark, meaning]) => (
            <li key={mark}>
              <span class={`swatch mark-${mark}`} />
              <strong>{formatCount(placement.counts[mark])}</strong> {meaning}
            </li>
          ))}
          {count > placement.cells.length && <li>Each cell shows the worst of its chunks.</li>}
        </ul>
        <div class="row hint">
          {chosen ?? "Pick a chunk in the strip to follow it alone."}
          {chunk && (
            <Button small onClick={() => choose(undefined)}>
              All chunks
            </Button>
          )}
        </div>
      </div>
    </div>
  );
}
