// The upload tray at the bottom of every page, which shows progress, conflicts and failures.

import { useState } from "preact/hooks";
import { formatBytes, formatCount, formatDuration, formatPercent, messageOf, plural } from "../../format";
import { useObservable } from "../../observable";
import { Button, Name, Notice, visibleName } from "../../ui";
import { objectHref } from "../paths";
import { cancel, clearEnded, type Progress, progress, resume, STATES, type Upload } from "./queue";

const ROWS_MAX = 50;

export function UploadTray() {
  const snapshot = useObservable(progress);
  const [open, setOpen] = useState(true);
  if (!snapshot) return null;
  const { conflict, failed, running, done, cancelled } = snapshot.by;
  const all = ([] as Upload[]).concat(...STATES.map((state) => snapshot.by[state]));
  const retryingError = running.find((it) => it.transfer.retryingError)?.transfer.retryingError;
  return (
    <section class="uploads" aria-label="Uploads">
      <div class="row">
        <h2 aria-live="polite">{headline(snapshot, all.length)}</h2>
        <Button
          kind="quiet"
          small
          icon={open ? "down" : "up"}
          label="List of files"
          aria-expanded={open}
          onClick={() => setOpen(!open)}
        />
        {done.length + cancelled.length < all.length ? (
          <Button small onClick={() => cancel(all)}>
            Cancel all
          </Button>
        ) : (
          <Button kind="quiet" small icon="close" label="Close uploads" onClick={clearEnded} />
        )}
      </div>
      {running.length > 0 && (
        <>
          <progress
            class="bucket-progress"
            aria-label="Uploaded"
            value={snapshot.sentBytes}
            max={snapshot.bytes || 1}
          />
          <p class="hint">
            {describeProgress(retryingError ? { ...snapshot, bytesPerSecond: 0 } : snapshot)}
          </p>
        </>
      )}
      {retryingError !== undefined && (
        <Notice tone="warn">
          {messageOf(retryingError)} The upload will resume automatically. Keep this tab open.
        </Notice>
      )}
      {conflict.length > (open ? 1 : 0) && (
        <div class="row">
          <p>{plural(conflict.length, "file already exists", "files already exist")}.</p>
          <Button small onClick={() => resume(conflict)}>
            Replace all
          </Button>
          <Button small onClick={() => cancel(conflict)}>
            Skip all
          </Button>
        </div>
      )}
      {failed.length > (open ? 1 : 0) && (
        <div class="row">
          <p>{plural(failed.length, "file")} failed.</p>
          <Button small onClick={() => resume(failed)}>
            Retry all
          </Button>
        </div>
      )}
      {open && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the list must be scrollable by keyboard
        <ul tabIndex={0} aria-label="Files">
          {all.slice(0, ROWS_MAX).map((it) => (
            <Row key={it.id} upload={it} />
          ))}
          {all.length > ROWS_MAX && <li class="hint">and {formatCount(all.length - ROWS_MAX)} more</li>}
        </ul>
      )}
    </section>
  );
}

function Row({ upload }: { upload: Upload }) {
  const { state, problem, transfer } = upload;
  const { bucket, key } = transfer.object;
  const size = formatBytes(transfer.file.size);
  const status = {
    conflict: `Already exists in ${bucket}`,
    failed: "Failed",
    running: `${formatPercent(transfer.sentBytes, transfer.file.size)} of ${size}`,
    cancelling: "Cancelling…",
    queued: `Queued · ${size}`,
    cancelled: "Not uploaded",
    done: `Uploaded · ${size}`,
  }[state];
  const button = (verb: string, handler: (uploads: Upload[]) => void) => (
    <Button small label={`${verb} ${visibleName(key)}`} onClick={() => handler([upload])}>
      {verb}
    </Button>
  );
  return (
    <li class="row">
      <div>
        {state === "done" || state === "conflict" ? (
          <a href={objectHref(bucket, key)}>
            <Name value={key} />
          </a>
        ) : (
          <Name value={key} />
        )}
        <p class={problem ? "hint uploads-problem" : "hint"}>{problem ?? status}</p>
      </div>
      {state === "conflict" && button("Replace", resume)}
      {state === "failed" && button("Retry", resume)}
      {(state === "conflict" || state === "failed") && button("Skip", cancel)}
      {(state === "running" || state === "queued") && button("Cancel", cancel)}
    </li>
  );
}

/** Screen readers announce every change of the headline, so it contains no running count. */
function headline({ by }: Progress, count: number): string {
  if (by.running.length) return `Uploading ${plural(count - by.cancelled.length, "file")}`;
  if (by.cancelling.length) return "Cancelling…";
  if (by.conflict.length) return `Replace ${plural(by.conflict.length, "file")}?`;
  if (by.failed.length) return `${plural(by.failed.length, "upload")} failed`;
  return `${by.cancelled.length ? `${formatCount(by.done.length)} of ` : ""}${plural(count, "file")} uploaded`;
}

function describeProgress({ by, bytes, sentBytes, bytesPerSecond }: Progress): string {
  const details = [`${formatBytes(sentBytes)} of ${formatBytes(bytes)}`];
  if (by.done.length) details.unshift(`${formatCount(by.done.length)} done`);
  if (bytesPerSecond > 0) {
    const seconds = Math.max(1, (bytes - sentBytes) / bytesPerSecond);
    details.push(`${formatBytes(bytesPerSecond)}/s`, `${formatDuration(1000 * seconds)} left`);
  }
  return details.join(" · ");
}
