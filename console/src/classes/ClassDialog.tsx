// Creates or edits a storage class. A change can move or delete stored copies, so the user reviews a forecast
// before saving.

import { useState } from "preact/hooks";
import { admin } from "../api/client";
import { requireUnchanged } from "../api/unchanged";
import type { Class } from "../api-types";
import { plural } from "../format";
import { useAction } from "../hooks";
import { PRICE_HINT } from "../price";
import { Button, Dialog, ErrorNotice, FormDialog, Notice, SelectField, TextField, toast } from "../ui";
import { type Forecast, forecast } from "./forecast";
import { defaultWriteQuorum, lossesSurvived, needsConversion, overheadOf, vendorsOf } from "./layout";
import { type Draft, draftOf, layoutOf, ruleOf } from "./rule";

/** These must match the limits in model/src/limits.rs. */
const COPIES_MAX = 16;
const PIECES_MAX = 16;

const LAYOUTS = [
  ["copies", "Replication"],
  ["shards", "Erasure coding"],
] as const;

export function ClassDialog({
  existing,
  reload,
  onClose,
}: {
  existing?: Class;
  reload: () => void;
  onClose: () => void;
}) {
  const [draft, setDraft] = useState(() => draftOf(existing));
  const [preview, setPreview] = useState<Forecast>();
  const { busy, error, run } = useAction();
  const name = draft.name.trim();
  // A write quorum that was chosen for one layout has a different meaning in another.
  const change = (next: Draft) =>
    setDraft(needsConversion(layoutOf(draft), layoutOf(next)) ? { ...next, least: "" } : next);
  const review = (event: Event) => {
    event.preventDefault();
    run(async () => {
      if (!existing) await requireNew(name);
      setPreview(await forecast(name, ruleOf(draft), existing));
    });
  };
  const save = async ({ rule }: Forecast) => {
    requireUnchanged("this class", draftOf(existing), draftOf(await storedClass(name)));
    await admin("PUT", `classes/${name}`, { body: rule });
    toast(`Class ${name} saved.`);
    onClose();
  };
  if (preview) {
    return (
      <FormDialog
        title={`Save ${name}?`}
        action="Save"
        danger={preview.warnings.length > 0}
        onSubmit={() => save(preview).finally(reload)}
        onClose={() => setPreview(undefined)}
      >
        {preview.summary.map((line) => (
          <p key={line}>{line}</p>
        ))}
        {preview.warnings.map((line) => (
          <Notice key={line} tone="warn">
            {line}
          </Notice>
        ))}
      </FormDialog>
    );
  }
  return (
    <Dialog wide title={existing ? `Edit ${name}` : "Create class"} onClose={onClose}>
      <form class="stack" onSubmit={review}>
        <RuleFields draft={draft} isNew={!existing} onChange={change} />
        <ErrorNotice error={error} />
        <footer>
          <Button onClick={onClose}>Cancel</Button>
          <Button type="submit" kind="primary" busy={busy}>
            Review
          </Button>
        </footer>
      </form>
    </Dialog>
  );
}

function RuleFields({
  draft,
  isNew,
  onChange,
}: {
  draft: Draft;
  isNew: boolean;
  onChange: (draft: Draft) => void;
}) {
  const text = (field: keyof Draft) => ({
    value: draft[field],
    onChange: (value: string) => onChange({ ...draft, [field]: value }),
  });
  const number = (field: keyof Draft, min: number, max?: number | string) =>
    ({ ...text(field), type: "number", min, max }) as const;
  const layout = layoutOf(draft);
  const isCoded = draft.layout === "shards";
  const vendors = vendorsOf(layout);
  const losses = plural(Math.max(0, lossesSurvived(layout)), "vendor");
  return (
    <>
      {isNew && (
        <TextField
          label="Name"
          hint="The AWS CLI accepts only Amazon's class names, such as STANDARD_IA or GLACIER. A class cannot be deleted."
          required
          {...text("name")}
        />
      )}
      <SelectField
        label="Redundancy"
        hint={`Stores ${overheadOf(layout)} the data on ${plural(vendors, "vendor")}, and survives the loss of ${losses}.`}
        options={LAYOUTS}
        value={draft.layout}
        onChange={(layout) => onChange({ ...draft, layout })}
      />
      {isCoded && (
        <div class="grid">
          <TextField
            label="Data shards"
            hint="Each chunk is split into this many shards, and a read needs this many."
            required
            {...number("data_shards", 2, COPIES_MAX - 1)}
          />
          <TextField
            label="Parity shards"
            hint="Additional shards that protect against losses. Each shard is on a different vendor."
            required
            {...number("parity_shards", 1, COPIES_MAX - Number(draft.data_shards))}
          />
        </div>
      )}
      <div class="grid">
        {!isCoded && (
          <TextField
            label="Copies"
            hint="The replication factor. Each copy is on a different vendor."
            required
            {...number("copies", 1, COPIES_MAX)}
          />
        )}
        <TextField
          label="Write quorum"
          hint={`The minimum ${draft.layout} that a write must store while vendors are offline.`}
          placeholder={isCoded ? String(defaultWriteQuorum(layout)) : "Majority"}
          {...number("least", (layout.data_shards ?? 0) + 1, vendors)}
        />
        <TextField
          label="Zones"
          hint={
            isCoded
              ? `A zone holds at most ${plural(lossesSurvived(layout), "shard")} of a chunk. Enter 1 to remove that limit.`
              : "The minimum number of zones to spread copies across."
          }
          placeholder="Any"
          {...number("zones", 0, vendors)}
        />
      </div>
      <h3>Placement constraints</h3>
      <div class="grid">
        <TextField label="Regions" hint="For example, eu-west, uk-*" placeholder="Any" {...text("regions")} />
        <TextField
          label="Device class"
          hint="For example, ssd or hdd"
          placeholder="Any"
          {...text("device_class")}
        />
        <TextField label="Maximum price" hint={PRICE_HINT} placeholder="Any" {...text("max_price")} />
        <TextField label="Maximum latency (ms)" placeholder="Any" {...number("max_latency_ms", 1)} />
        <TextField
          label="Minimum availability (%)"
          placeholder="Any"
          step="any"
          {...number("min_availability", 0, 100)}
        />
        <TextField
          label="Maximum copies per owner"
          hint="Vendors without an assigned owner count as one owner."
          placeholder="Any"
          {...number("max_copies_per_owner", 1, COPIES_MAX)}
        />
      </div>
      <h3>Chunk layout for new objects</h3>
      <div class="grid">
        <TextField label="Chunk size" hint="1 to 16 MiB." required {...text("chunk_bytes")} />
        <TextField
          label="Pieces"
          hint="A vendor splits each chunk into this many pieces across its devices."
          required
          {...number("pieces", 1, PIECES_MAX)}
        />
      </div>
    </>
  );
}

async function storedClass(name: string): Promise<Class | undefined> {
  return (await admin("GET", "classes")).find((existing) => existing.name === name);
}

/** Throws if the name is invalid or in use. The admin API would overwrite an existing class. */
async function requireNew(name: string): Promise<void> {
  if (!/^[\w-]+$/.test(name)) throw new Error("A class name can contain only letters, digits, _ and -.");
  if (await storedClass(name)) {
    throw new Error(`The class ${name} already exists. Edit it, or choose another name.`);
  }
}
