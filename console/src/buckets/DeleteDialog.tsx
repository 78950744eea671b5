// Deletes objects, versions and folders. The dialog first shows what will be deleted and whether it can be
// restored, then reports progress.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { keepAlive } from "../api/session";
import { formatBytes, formatCount, plural } from "../format";
import { useLoad } from "../hooks";
import { Button, Checkbox, Confirm, Dialog, ErrorNotice, Loaded, Notice, toast, toastError } from "../ui";
import { KeyPart } from "./Navigation";
import { VersionId } from "./object/VersionId";
import { describeRecovery, useRecoverableMs } from "./recover/delay";
import { getVersioning, type Versioning } from "./s3/buckets";
import { batches, type DeleteFailure, deleteBatch, type Selection, type Target } from "./s3/deletion";
import { ignoreStatus } from "./s3/errors";

/** Counting stops at roughly this number so that a huge folder does not delay the dialog. */
const COUNT_MAX = 5000;
const NAMES_MAX = 8;

interface Props {
  bucket: string;
  /** A folder with the key "" selects the whole bucket. */
  targets: Target[];
  /** Called when the deletion ends. `complete` is false if anything remains. */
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
  // Skip objects that are already deleted, because deleting them would only add another delete marker.
  const deletable = allVersions || oneVersion ? targets : targets.filter((it) => it.kind !== "marker");
  const selection = { bucket, targets: deletable, allVersions };
  const totals = useLoad((signal) => count(selection, signal), [allVersions]);
  const versioning = useLoad(
    async (signal) => (await ignoreStatus([403], getVersioning(bucket, signal))) ?? ("unknown" as const),
    [],
  );
  const unit = allVersions || oneVersion ? "version" : "object";
  const recoverableMs = useRecoverableMs();
  const removesData = unit === "version" || versioning.data === "off" || versioning.data === "suspended";
  const risky = removesData || versioning.data === "unknown";
  const isKnown = versioning.data && recoverableMs !== undefined;
  const confirmed = useRef(false);
  if (started && totals.data)
    return <ProgressDialog {...{ selection, unit, onChanged, onClose }} expected={totals.data} />;
  return (
    <Confirm
      title={`Delete from ${bucket}`}
      action={removesData && recoverableMs === 0 ? "Delete permanently" : "Delete"}
      confirmText={
        versioning.data && risky && (allVersions || targets.some((it) => it.kind === "folder"))
          ? "delete"
          : undefined
      }
      disabled={!totals.data?.count || !isKnown}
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
      <Loaded resource={totals}>
        {({ count, bytes, more }) => (
          <Notice tone={risky ? "warn" : "info"}>
            <strong>
              {more && "More than "}
              {plural(count, unit)}, {formatBytes(bytes)}.
            </strong>{" "}
            {count
              ? versioning.data && isKnown && consequence(selection, versioning.data, recoverableMs)
              : "There is nothing to delete."}
          </Notice>
        )}
      </Loaded>
      {!oneVersion && versioning.data && versioning.data !== "off" && (
        <Checkbox
          label="Delete all versions"
          hint="This frees the space that they use."
          value={allVersions}
          onChange={setAllVersions}
        />
      )}
    </Confirm>
  );
}

function consequence(
  { targets, allVersions }: Selection,
  versioning: Versioning | "unknown",
  recoverableMs: number | "unknown",
): string {
  const recovery = describeRecovery(recoverableMs);
  if (targets.some((it) => it.versionId))
    return `${recovery} If this is the current version, the previous version becomes current.`;
  return {
    off: recovery,
    enabled: "Versioning is enabled, so you can restore deleted objects under “Show deleted”.",
    suspended:
      "Versioning is suspended: only versions that were created while it was enabled can be restored under “Show deleted”.",
    unknown: "This may be permanent: you do not have permission to check whether versioning is enabled.",
  }[allVersions ? "off" : versioning];
}

async function count(selection: Selection, signal: AbortSignal): Promise<Count> {
  const sum = { count: 0, bytes: 0, more: false };
  for await (const batch of batches(selection, signal)) {
    if (sum.count >= COUNT_MAX) return { ...sum, more: true };
    sum.count += batch.length;
    for (const { bytes } of batch) sum.bytes += bytes;
  }
  return sum;
}

interface DeletionProgress {
  deleted: number;
  failed: number;
  /** The first NAMES_MAX failures. */
  failures: DeleteFailure[];
  error?: unknown;
  end?: "finished" | "stopped";
}

function ProgressDialog({
  selection,
  unit,
  expected,
  onChanged,
  onClose,
}: Pick<Props, "onChanged" | "onClose"> & { selection: Selection; unit: string; expected: Count }) {
  const [result, setResult] = useState<DeletionProgress>({ deleted: 0, failed: 0, failures: [] });
  const [stop] = useState(() => new AbortController());
  const [stopping, setStopping] = useState(false);
  // Run the confirmed deletion exactly once, regardless of later renders. It must stop as soon as the dialog is
  // removed, and Preact delays the clean-up of `useEffect` until after the next paint.
  useLayoutEffect(() => {
    let mounted = true;
    deleteAll(selection, stop.signal, setResult).then((last) => {
      const complete = last.end === "finished" && !last.failed;
      if (complete) toast(`${plural(last.deleted, unit)} deleted.`);
      else if (!mounted)
        toastError(`Deletion stopped after ${plural(last.deleted, unit)} because you left the page.`);
      if (!mounted) return;
      setResult(last);
      onChanged(complete);
      if (complete) onClose();
    });
    return () => {
      mounted = false;
      stop.abort();
    };
  }, []);
  const halt = () => {
    setStopping(true);
    stop.abort();
  };
  return (
    <Dialog title={result.end ? "Deletion incomplete" : "Deleting…"} locked={!result.end} onClose={onClose}>
      {!result.end && (
        <progress
          class="bucket-progress"
          aria-label="Deleted"
          {...(!expected.more && { value: result.deleted + result.failed, max: expected.count })}
        />
      )}
      <p role="status">
        {plural(result.deleted, unit)} deleted{result.failed > 0 && `, ${formatCount(result.failed)} failed`}.
      </p>
      {result.failed > 0 && (
        <ul class="bucket-names">
          {result.failures.map(({ key, message }, index) => (
            <li key={index}>
              <KeyPart value={key} />
              <p class="hint">{message}</p>
            </li>
          ))}
        </ul>
      )}
      <ErrorNotice error={result.error} />
      <footer>
        {result.end ? (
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

/** If `signal` aborts, the batch in flight still completes so that the count is accurate. */
async function deleteAll(
  selection: Selection,
  signal: AbortSignal,
  report: (result: DeletionProgress) => void,
): Promise<DeletionProgress> {
  let result: DeletionProgress = { deleted: 0, failed: 0, failures: [] };
  try {
    for await (const batch of batches(selection, signal)) {
      signal.throwIfAborted();
      keepAlive();
      const failures = await deleteBatch(selection.bucket, batch);
      result = {
        deleted: result.deleted + batch.length - failures.length,
        failed: result.failed + failures.length,
        failures: [...result.failures, ...failures].slice(0, NAMES_MAX),
      };
      report(result);
    }
    return { ...result, end: "finished" };
  } catch (error) {
    return { ...result, end: "stopped", error: error === signal.reason ? undefined : error };
  }
}
