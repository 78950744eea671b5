// Deleting objects, versions and folders: first what would go and whether it can come back, then the progress.

import { useEffect, useRef, useState } from "preact/hooks";
import { keepAlive } from "../api/session";
import { formatBytes, formatCount, plural } from "../format";
import { useLoad } from "../hooks";
import { Button, Checkbox, Confirm, Dialog, ErrorNotice, Loaded, Notice, toast, toastError } from "../ui";
import { KeyPart } from "./Navigation";
import { VersionId } from "./object/VersionId";
import { getVersioning, type Versioning } from "./s3/buckets";
import { batches, deleteBatch, type Refusal, type Selection, type Target } from "./s3/deletion";
import { unless } from "./s3/errors";

/** Counting stops about here, so that a huge folder does not keep the user waiting. */
const COUNTED_MAX = 5000;
const NAMES_MAX = 8;

interface Props {
  bucket: string;
  /** A folder with the key "" is the whole bucket. */
  targets: Target[];
  /** Called when the deleting has ended; `complete` unless something is left. */
  onChanged: (complete: boolean) => void;
  onClose: () => void;
}

interface Count {
  count: number;
  bytes: number;
  more: boolean;
}

export function DeleteDialog({ bucket, targets, onChanged, onClose }: Props) {
  const oneVersion = targets.some((it) => it.versionId);
  const [allVersions, setAllVersions] = useState(false);
  const [started, setStarted] = useState(false);
  // Deleting what is deleted already would only add another marker.
  const left = allVersions || oneVersion ? targets : targets.filter((it) => it.kind !== "marker");
  const selection = { bucket, targets: left, allVersions };
  const found = useLoad((signal) => count(selection, signal), [allVersions]);
  const versioning = useLoad(
    async (signal) => (await unless([403], getVersioning(bucket, signal))) ?? ("unknown" as const),
    [],
  );
  const unit = allVersions || oneVersion ? "version" : "object";
  const forGood = unit === "version" || versioning.data === "off" || versioning.data === "suspended";
  const risky = forGood || versioning.data === "unknown";
  const confirmed = useRef(false);
  if (started && found.data)
    return <Deleting {...{ selection, unit, onChanged, onClose }} expected={found.data} />;
  return (
    <Confirm
      title={`Delete from ${bucket}`}
      action={forGood ? "Delete for good" : "Delete"}
      typed={
        versioning.data && risky && (allVersions || targets.some((it) => it.kind === "folder"))
          ? "delete"
          : undefined
      }
      disabled={!found.data?.count || !versioning.data}
      onSubmit={() => {
        confirmed.current = true;
      }}
      onClose={() => (confirmed.current ? setStarted(true) : onClose())}
    >
      <ul class="bucket-names">
        {targets.slice(0, NAMES_MAX).map(({ key, versionId }) => (
          <li key={key}>
            {key ? <KeyPart value={key} /> : "Everything in this bucket"}
            {versionId && (
              <p class="hint">
                Version <VersionId id={versionId} />
              </p>
            )}
          </li>
        ))}
        {targets.length > NAMES_MAX && (
          <li class="muted">and {formatCount(targets.length - NAMES_MAX)} more</li>
        )}
      </ul>
      <ErrorNotice error={versioning.error} retry={versioning.reload} />
      <Loaded resource={found}>
        {({ count, bytes, more }) => (
          <Notice tone={risky ? "warn" : "info"}>
            <strong>
              {more && "More than "}
              {plural(count, unit)}, {formatBytes(bytes)}.
            </strong>{" "}
            {count ? versioning.data && consequence(selection, versioning.data) : "All is deleted already."}
          </Notice>
        )}
      </Loaded>
      {!oneVersion && versioning.data && versioning.data !== "off" && (
        <Checkbox
          label="Delete all versions too"
          hint="This frees their room."
          value={allVersions}
          onChange={setAllVersions}
        />
      )}
    </Confirm>
  );
}

function consequence({ targets, allVersions }: Selection, versioning: Versioning | "unknown"): string {
  if (targets.some((it) => it.versionId))
    return "This cannot be undone. If it is the newest version, the one before it takes its place.";
  return {
    off: "This cannot be undone.",
    enabled: "The bucket keeps versions: you can restore what you delete, under “Show deleted”.",
    suspended: "Versioning is suspended: only what was stored while it was enabled can be restored.",
    unknown: "It is not known whether this can be undone: you may not see if the bucket keeps versions.",
  }[allVersions ? "off" : versioning];
}

async function count(selection: Selection, signal: AbortSignal): Promise<Count> {
  const sum = { count: 0, bytes: 0, more: false };
  for await (const batch of batches(selection, signal)) {
    if (sum.count >= COUNTED_MAX) return { ...sum, more: true };
    sum.count += batch.length;
    for (const { bytes } of batch) sum.bytes += bytes;
  }
  return sum;
}

interface Tally {
  deleted: number;
  refused: number;
  /** The first few. */
  refusals: Refusal[];
  error?: unknown;
  end?: "finished" | "stopped";
}

function Deleting({
  selection,
  unit,
  expected,
  onChanged,
  onClose,
}: Pick<Props, "onChanged" | "onClose"> & { selection: Selection; unit: string; expected: Count }) {
  const [tally, setTally] = useState<Tally>({ deleted: 0, refused: 0, refusals: [] });
  const [stop] = useState(() => new AbortController());
  const [stopping, setStopping] = useState(false);
  // What was confirmed is deleted once, whatever is rendered later.
  useEffect(() => {
    let shown = true;
    deleteAll(selection, stop.signal, setTally).then((last) => {
      const complete = last.end === "finished" && !last.refused;
      if (complete) toast(`${plural(last.deleted, unit)} deleted.`);
      else if (!shown)
        toastError(`Deleting stopped after ${plural(last.deleted, unit)}, as its page was left.`);
      if (!shown) return;
      setTally(last);
      onChanged(complete);
      if (complete) onClose();
    });
    return () => {
      shown = false;
      stop.abort();
    };
  }, []);
  const halt = () => {
    setStopping(true);
    stop.abort();
  };
  return (
    <Dialog
      title={tally.end ? "Not everything was deleted" : "Deleting…"}
      locked={!tally.end}
      onClose={onClose}
    >
      {!tally.end && (
        <progress
          class="bucket-progress"
          aria-label="Deleted"
          {...(!expected.more && { value: tally.deleted + tally.refused, max: expected.count })}
        />
      )}
      <p role="status">
        {plural(tally.deleted, unit)} deleted{tally.refused > 0 && `, ${formatCount(tally.refused)} refused`}.
      </p>
      {tally.refused > 0 && (
        <ul class="bucket-names">
          {tally.refusals.map(({ key, message }, index) => (
            <li key={index}>
              <KeyPart value={key} />
              <p class="hint">{message}</p>
            </li>
          ))}
        </ul>
      )}
      <ErrorNotice error={tally.error} />
      <footer>
        {tally.end ? (
          <Button onClick={onClose}>Done</Button>
        ) : (
          <Button busy={stopping} onClick={halt}>
            Stop
          </Button>
        )}
      </footer>
    </Dialog>
  );
}

/** A batch that is on its way is waited for when `signal` aborts, so that the count is right. */
async function deleteAll(
  selection: Selection,
  signal: AbortSignal,
  report: (tally: Tally) => void,
): Promise<Tally> {
  let tally: Tally = { deleted: 0, refused: 0, refusals: [] };
  try {
    for await (const batch of batches(selection, signal)) {
      signal.throwIfAborted();
      keepAlive();
      const refusals = await deleteBatch(selection.bucket, batch);
      tally = {
        deleted: tally.deleted + batch.length - refusals.length,
        refused: tally.refused + refusals.length,
        refusals: [...tally.refusals, ...refusals].slice(0, NAMES_MAX),
      };
      report(tally);
    }
    return { ...tally, end: "finished" };
  } catch (error) {
    return { ...tally, end: "stopped", error: error === signal.reason ? undefined : error };
  }
}
