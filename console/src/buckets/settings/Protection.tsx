// Versioning and object lock, which depend on each other.

import { useState } from "preact/hooks";
import { s3 } from "../../api/client";
import { requireUnchanged } from "../../api/unchanged";
import { plural } from "../../format";
import { useLoad } from "../../hooks";
import { Badge, Button, Confirm, FormDialog, Loaded, Notice, SelectField } from "../../ui";
import { getVersioning, setVersioning, type Versioning } from "../s3/buckets";
import { getSetting, Tree, withChecksum } from "../s3/document";
import { NumberField } from "./NumberField";
import { SettingCard } from "./SettingCard";

const VERSIONING = {
  off: { tone: "neutral", label: "Off", effect: "What is replaced or deleted is gone for good." },
  enabled: {
    tone: "good",
    label: "Enabled",
    effect: "What is replaced or deleted can be restored, and still takes room.",
  },
  suspended: { tone: "warn", label: "Suspended", effect: "Old versions stay, but no new ones are kept." },
} as const;
const MODES = [
  ["", "None: only versions that ask for it are locked"],
  ["GOVERNANCE", "Governance: a special permission ends it early"],
  ["COMPLIANCE", "Compliance: nobody can end it early"],
] as const;
const RETENTION = "Rule/DefaultRetention";

export function VersioningBadge({ versioning }: { versioning: Versioning }) {
  return <Badge tone={VERSIONING[versioning].tone}>{VERSIONING[versioning].label}</Badge>;
}

export function Protection({ bucket }: { bucket: string }) {
  const versioning = useLoad((signal) => getVersioning(bucket, signal), []);
  const lock = useLoad((signal) => readLock(bucket, signal), []);
  const [dialog, setDialog] = useState<"versioning" | "lock">();
  const close = () => setDialog(undefined);
  const enabled = versioning.data === "enabled";
  const verb = enabled ? "Suspend" : "Enable";
  const mayLock = lock.data !== undefined && (enabled || Boolean(versioning.error));
  return (
    <>
      <SettingCard
        error={versioning.error}
        title="Versioning"
        actions={
          versioning.data &&
          !lock.data && (
            <Button small label={`${verb} versioning`} onClick={() => setDialog("versioning")}>
              {verb}
            </Button>
          )
        }
      >
        <Loaded resource={versioning}>
          {(now) => (
            <p>
              <VersioningBadge versioning={now} /> {VERSIONING[now].effect}{" "}
              {lock.data && "Object lock keeps it enabled."}
            </p>
          )}
        </Loaded>
      </SettingCard>
      <SettingCard
        error={lock.error}
        title="Object lock"
        actions={
          mayLock && (
            <Button small label="Edit object lock" onClick={() => setDialog("lock")}>
              Edit
            </Button>
          )
        }
      >
        <Loaded resource={lock}>
          {(now) =>
            now ? (
              <p>
                <Badge tone="good">Enabled</Badge> {describe(now)}
              </p>
            ) : (
              <p>
                <Badge>Off</Badge> Protects versions from deletion for a time. It needs versioning.
              </p>
            )
          }
        </Loaded>
      </SettingCard>
      {dialog === "versioning" && (
        <FormDialog
          title={`${verb} versioning`}
          action={verb}
          onClose={close}
          onSubmit={() => setVersioning(bucket, enabled ? "Suspended" : "Enabled").then(versioning.reload)}
        >
          <p>{VERSIONING[enabled ? "suspended" : "enabled"].effect}</p>
          {versioning.data === "off" && (
            <p>
              Versioning can be suspended later, but not switched off. Renaming and appending no longer work
              in this bucket.
            </p>
          )}
        </FormDialog>
      )}
      {dialog === "lock" && (
        <LockDialog bucket={bucket} lock={lock.data ?? undefined} reload={lock.reload} onClose={close} />
      )}
    </>
  );
}

async function readLock(bucket: string, signal?: AbortSignal): Promise<Tree | null> {
  const answer = await getSetting({ bucket, "object-lock": "" }, signal);
  return answer ? Tree.parse(await answer.text()) : null;
}

function retention(lock: Tree | undefined) {
  const get = (name: string) => lock?.get(`${RETENTION}/${name}`) ?? "";
  const unit = get("Years") ? "Years" : "Days";
  return { mode: get("Mode"), unit, period: get(unit) };
}

function describe(lock: Tree): string {
  const { mode, unit, period } = retention(lock);
  if (!mode) return "Only versions that ask for it are locked.";
  return `New versions are locked for ${plural(Number(period), unit === "Days" ? "day" : "year")}, in ${mode.toLowerCase()} mode.`;
}

function LockDialog({
  bucket,
  lock,
  reload,
  onClose,
}: {
  bucket: string;
  lock?: Tree;
  reload: () => void;
  onClose: () => void;
}) {
  const [began] = useState(lock);
  const [form, setForm] = useState(retention(lock));
  const final = !lock || form.mode === "COMPLIANCE";
  const save = async () => {
    requireUnchanged("object lock", began?.toString(), (await readLock(bucket))?.toString());
    const document = lock?.clone() ?? Tree.of("ObjectLockConfiguration", { ObjectLockEnabled: "Enabled" });
    document.set(`${RETENTION}/Mode`, form.mode);
    for (const unit of ["Days", "Years"])
      document.set(`${RETENTION}/${unit}`, form.mode && form.unit === unit ? form.period : "");
    await s3("PUT", { bucket, "object-lock": "" }, await withChecksum(document));
  };
  return (
    <Confirm
      title="Object lock"
      action={lock ? "Save" : "Enable"}
      danger={final}
      typed={final ? bucket : undefined}
      onSubmit={() => save().finally(reload)}
      onClose={onClose}
    >
      <SelectField<string>
        label="Retention of new versions"
        hint="Versions that are stored already stay as they are."
        options={MODES}
        value={form.mode}
        onChange={(mode) => setForm({ ...form, mode })}
      />
      {form.mode && (
        <div class="grid">
          <NumberField
            label="Period"
            required
            value={form.period}
            onChange={(period) => setForm({ ...form, period })}
          />
          <SelectField<string>
            label="Unit"
            options={[
              ["Days", "Days"],
              ["Years", "Years"],
            ]}
            value={form.unit}
            onChange={(unit) => setForm({ ...form, unit })}
          />
        </div>
      )}
      {!lock && (
        <Notice tone="warn">Neither object lock nor versioning can be switched off afterwards.</Notice>
      )}
      {form.mode === "COMPLIANCE" && (
        <Notice tone="warn">
          Not even root can delete such a version, or the bucket, before its time is over.
        </Notice>
      )}
    </Confirm>
  );
}
