// Recovers deleted and overwritten objects. The operator chooses a time, sees a dry run, and then confirms it.

import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import type { RecoveryOptions } from "../../api-types";
import { capitalize, formatBytes, formatCount, formatDuration, messageOf, plural } from "../../format";
import { useLoad } from "../../hooks";
import { Button, Checkbox, Dialog, ErrorNotice, Name, Notice, TextField } from "../../ui";
import { KeyPart } from "../Navigation";
import { folderHref } from "../paths";
import { useRecoverableMs } from "./delay";
import { recover, type Totals, withoutFlags } from "./steps";

const DEFAULT_AGE_MS = 10 * 60_000;
const LOCAL_TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" });

interface Props {
  /** If omitted, the operator enters the name, which may be that of a deleted bucket. */
  bucket?: string;
  folder?: string;
  /** Called when objects may have been recovered. */
  onChanged: () => void;
  onClose: () => void;
}

interface Run {
  bucket: string;
  options: RecoveryOptions;
}

export function RecoverDialog({ bucket, folder = "", onChanged, onClose }: Props) {
  const [form, setForm] = useState({
    bucket: bucket ?? "",
    time: localInput(Date.now() - DEFAULT_AGE_MS),
    to: "",
  });
  const [run, setRun] = useState<Run>();
  const delayMs = useRecoverableMs();
  const field = (name: keyof typeof form) => ({
    value: form[name],
    onChange: (value: string) => setForm({ ...form, [name]: value }),
  });
  const preview = (event: Event) => {
    event.preventDefault();
    const at = new Date(form.time).toISOString();
    const options = { at, prefix: folder, to: form.to.trim() || undefined, dry_run: true };
    setRun({ bucket: form.bucket.trim(), options });
  };
  if (run?.options.dry_run)
    return <Preview run={run} onConfirm={setRun} onBack={() => setRun(undefined)} onClose={onClose} />;
  if (run) return <Result {...{ run, onChanged, onClose }} />;
  return (
    <Dialog title="Recover objects" onClose={onClose}>
      <form class="stack" onSubmit={preview}>
        <p>
          Bring back the objects that{" "}
          {bucket ? <Name value={`${bucket}/${folder}`} /> : "a bucket, even a deleted one,"} had at an
          earlier time.{" "}
          {typeof delayMs === "number" &&
            delayMs > 0 &&
            `Deleted data is kept for ${formatDuration(delayMs)}, unless its space is needed sooner.`}
        </p>
        {delayMs === 0 && (
          <Notice tone="warn">
            Recovery needs a deletion delay and the metadata backup on the store's disks. At least one of them
            is turned off.
          </Notice>
        )}
        {!bucket && <TextField label="Bucket" required {...field("bucket")} />}
        <TextField
          label="Time"
          hint={`Choose a time shortly before the mistake, in your time zone (${LOCAL_TIME.resolvedOptions().timeZone}).`}
          type="datetime-local"
          step={1}
          max="9999-12-31T00:00"
          required
          {...field("time")}
        />
        <TextField
          label="Recover into a new bucket"
          hint="Optional. Only the root keys can use the new bucket until you remove its policy."
          {...field("to")}
        />
        <footer>
          <Button onClick={onClose}>Cancel</Button>
          <Button type="submit" kind="primary">
            Preview
          </Button>
        </footer>
      </form>
    </Dialog>
  );
}

function Preview(props: {
  run: Run;
  onConfirm: (run: Run) => void;
  onBack: () => void;
  onClose: () => void;
}) {
  const { run } = props;
  const { totals, error } = useRun(run);
  const [overwrite, setOverwrite] = useState(false);
  const [typed, setTyped] = useState("");
  const done = totals?.state === "done" ? totals : undefined;
  return (
    <Dialog title="Preview of the recovery" onClose={props.onClose}>
      <Report {...{ run, totals, error }} />
      {done && done.newer > 0 && (
        <Checkbox
          label="Replace them with their earlier contents"
          hint="Unless versioning is enabled, their current contents are deleted."
          value={overwrite}
          onChange={setOverwrite}
        />
      )}
      {overwrite && <TextField label="Type “replace” to confirm" value={typed} onChange={setTyped} />}
      <footer>
        <Button onClick={props.onBack}>Back</Button>
        <Button
          kind={overwrite ? "danger" : "primary"}
          disabled={overwrite ? typed.trim() !== "replace" : !done?.recovered}
          onClick={() => props.onConfirm({ ...run, options: { ...run.options, dry_run: false, overwrite } })}
        >
          Recover
        </Button>
      </footer>
    </Dialog>
  );
}

function Result({ run, onChanged, onClose }: { run: Run } & Pick<Props, "onChanged" | "onClose">) {
  const { totals, error, stop } = useRun(run);
  const { to, prefix } = run.options;
  const hasEnded = Boolean(error) || totals?.state === "done";
  useEffect(() => {
    if (hasEnded) onChanged();
  }, [hasEnded]);
  const title = error || totals?.skipped ? "Recovery incomplete" : "Recovery finished";
  return (
    <Dialog title={hasEnded ? title : "Recovering…"} locked={!hasEnded} onClose={onClose}>
      <Report {...{ run, totals, error }} />
      {totals?.createdBucket && (
        <Notice>
          The bucket <a href={folderHref(to ?? run.bucket, prefix)}>{to ?? run.bucket}</a> was created, with
          public access blocked.{" "}
          {to
            ? "Only the root keys can use it until you remove its policy."
            : "Its lifecycle, replication, notification, inventory and logging settings were not restored."}
        </Notice>
      )}
      <footer>
        <Button onClick={hasEnded ? onClose : stop}>{hasEnded ? "Done" : "Stop"}</Button>
      </footer>
    </Dialog>
  );
}

function Report({ run, totals, error }: { run: Run; totals?: Totals; error: unknown }) {
  const { dry_run, prefix = "", to } = run.options;
  const isDone = totals?.state === "done";
  return (
    <>
      {totals && (
        <p>
          <Name value={`${run.bucket}/${prefix}`} /> as it was on{" "}
          <strong>{LOCAL_TIME.format(new Date(totals.at))}</strong> ({totals.at})
          {to && `, into the new bucket ${to}`}.
        </p>
      )}
      {!isDone && !error && <progress class="bucket-progress" aria-label="Progress" />}
      <p role="status">{totals ? summaryOf(totals, dry_run) : !error && "Starting…"}</p>
      <Keys count={totals?.recovered} keys={totals?.listed.recovered} />
      {!!totals?.newer && (
        <p>
          Overwritten since that time{!dry_run && ", and not replaced"}: {plural(totals.newer, "object")}.
        </p>
      )}
      <Keys count={totals?.newer} keys={totals?.listed.newer.map(({ key }) => ({ key }))} />
      {!!totals?.skipped && <p>Cannot be recovered: {plural(totals.skipped, "object")}.</p>}
      <Keys count={totals?.skipped} keys={totals?.listed.skipped} />
      <ErrorNotice error={error && withoutFlags(messageOf(error))} />
    </>
  );
}

function summaryOf(
  { state, recovered, bytes, unchanged, newer, skipped }: Totals,
  isDryRun?: boolean,
): string {
  if (state === "waiting") return "Waiting for another recovery to finish…";
  if (state === "loading") return "Reading the metadata backup…";
  if (state === "done" && !(recovered + unchanged + newer + skipped))
    return "There were no objects at that time. Choose another time.";
  const verb = isDryRun ? "Can be recovered" : "Recovered";
  return `${verb}: ${plural(recovered, "object")} (${formatBytes(bytes)}). Unchanged: ${formatCount(unchanged)}.`;
}

function Keys({ count = 0, keys = [] }: { count?: number; keys?: { key: string; message?: string }[] }) {
  if (!keys.length) return null;
  return (
    <ul class="bucket-names">
      {keys.map(({ key, message }, index) => (
        <li key={index}>
          <KeyPart value={key} />
          {message && <p class="hint">{messageOf(capitalize(withoutFlags(message)))}</p>}
        </li>
      ))}
      {count > keys.length && <li class="muted">and {formatCount(count - keys.length)} more</li>}
    </ul>
  );
}

/** Starts `run` once, and stops it when the component is removed. */
function useRun({ bucket, options }: Run): { totals?: Totals; error: unknown; stop: () => void } {
  const [totals, setTotals] = useState<Totals>();
  const [stopper] = useState(() => new AbortController());
  const stop = () =>
    stopper.abort(new Error("The recovery was stopped. Repeat it with the same time to finish it."));
  // The clean-up of `useEffect` would run only after the next paint.
  useLayoutEffect(() => stop, []);
  const { error } = useLoad(() => recover(bucket, options, stopper.signal, setTotals), []);
  return { totals, error, stop };
}

/** Formats a time for a datetime-local field, in the browser's time zone. */
function localInput(time: number): string {
  return new Date(time - 60_000 * new Date(time).getTimezoneOffset()).toISOString().slice(0, 19);
}
