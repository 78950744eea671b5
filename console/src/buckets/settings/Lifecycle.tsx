// Lifecycle rules. Tags, sizes and whatever else has no field here is shown in words and stays in the rule.

import { useState } from "preact/hooks";
import { Badge, Button, Checkbox, Confirm, Facts, Name, Notice, TextField } from "../../ui";
import { Tree } from "../s3/document";
import {
  deletes,
  describeActions,
  describeFilter,
  MARKERS,
  OLD_DAYS,
  OLD_KEPT,
  prefixOf,
  setPrefix,
} from "./lifecycle-rule";
import { NumberField } from "./NumberField";
import { type EditorProps, Lines, type RuleKind } from "./Rules";

export const LIFECYCLE: RuleKind = {
  title: "Lifecycle",
  description: "Deletes objects, or moves them to another class, when their time has come.",
  noun: "lifecycle rule",
  names: { parameter: "lifecycle", root: "LifecycleConfiguration", rule: "Rule" },
  header: "x-amz-transition-default-minimum-object-size",
  columns: [
    {
      title: "Name",
      cell: (rule) => (
        <>
          <Name value={rule.get("ID")} /> {rule.get("Status") !== "Enabled" && <Badge>Disabled</Badge>}
        </>
      ),
    },
    { title: "Applies to", cell: (rule) => <Lines lines={describeFilter(rule)} /> },
    { title: "Does", cell: (rule) => <Lines lines={describeActions(rule)} /> },
  ],
  Editor,
};

/** Lets `change` have a clone of the rule, which then takes its place. */
type Edit = (change: (rule: Tree) => void) => void;

function Editor({ bucket, rule: before, save, onClose }: EditorProps) {
  const [rule, setRule] = useState(
    before ?? new Tree("Rule", [new Tree("Filter"), new Tree("Status", [], "Enabled")]),
  );
  const edit: Edit = (change) => {
    const next = rule.clone();
    change(next);
    setRule(next);
  };
  const field = (path: string) => ({
    value: rule.get(path),
    onChange: (value: string) => edit((it) => it.set(path, value)),
  });
  const expires = Boolean(rule.get("Expiration/Days") || rule.get("Expiration/Date"));
  const markers = rule.get(MARKERS) === "true";
  const actions = describeActions(rule);
  return (
    <Confirm
      wide
      title="Lifecycle rule"
      action="Save"
      danger={deletes(rule)}
      typed={deletes(rule) ? bucket : undefined}
      onSubmit={() => save(rule)}
      onClose={onClose}
    >
      <div class="grid">
        <TextField label="Name" maxLength={255} {...field("ID")} />
        <TextField
          label="Keys that begin with"
          placeholder="All keys"
          value={prefixOf(rule)}
          onChange={(prefix) => edit((it) => setPrefix(it, prefix))}
        />
      </div>
      <div class="grid bucket-settings">
        {before?.get("Expiration/Date") ? (
          <DateField label="Delete from" {...field("Expiration/Date")} />
        ) : (
          <NumberField
            label="Delete after (days)"
            placeholder="Never"
            disabled={markers}
            {...field("Expiration/Days")}
          />
        )}
        <NumberField
          label="Abort unfinished uploads after (days)"
          placeholder="Never"
          {...field("AbortIncompleteMultipartUpload/DaysAfterInitiation")}
        />
        <NumberField
          label="Delete old versions after (days)"
          placeholder={rule.get(OLD_KEPT) ? "At once" : "Never"}
          {...field(OLD_DAYS)}
        />
        <NumberField label="Old versions to keep" max={100} {...field(OLD_KEPT)} />
      </div>
      <Transitions rule={rule} edit={edit} />
      <Checkbox
        label="Remove delete markers that hide nothing"
        disabled={expires}
        value={markers}
        onChange={(on) => edit((it) => it.set(MARKERS, on ? "true" : ""))}
      />
      <Checkbox
        label="Enabled"
        value={rule.get("Status") === "Enabled"}
        onChange={(on) => edit((it) => it.set("Status", on ? "Enabled" : "Disabled"))}
      />
      <div class="bucket-names">
        <Facts
          facts={{
            "Applies to": <Lines lines={describeFilter(rule)} />,
            Does: actions.length ? <Lines lines={actions} /> : "Nothing yet",
          }}
        />
      </div>
      {deletes(rule) && (
        <Notice tone="warn">
          This also applies to what is stored already: what is overdue is deleted within seconds.
        </Notice>
      )}
    </Confirm>
  );
}

function Transitions({ rule, edit }: { rule: Tree; edit: Edit }) {
  const add = (name: string) => edit((it) => it.children.push(new Tree(name)));
  return (
    <>
      {rule.children.map((move, index) => {
        if (!move.name.endsWith("Transition")) return null;
        const field = (path: string) => ({
          value: move.get(path),
          onChange: (value: string) => edit((it) => it.children[index]?.set(path, value.trim())),
        });
        const [what, days] =
          move.name === "Transition" ? ["Move", "Days"] : ["Move old versions", "NoncurrentDays"];
        return (
          <div key={index} class="bucket-move">
            {move.get("Date") ? (
              <DateField label="Move from" {...field("Date")} />
            ) : (
              <NumberField label={`${what} after (days)`} min={0} {...field(days)} />
            )}
            <TextField label="To class" required {...field("StorageClass")} />
            <Button
              kind="quiet"
              icon="trash"
              label="Remove this move"
              onClick={() => edit((it) => it.children.splice(index, 1))}
            />
          </div>
        );
      })}
      <div class="row">
        <Button small icon="plus" onClick={() => add("Transition")}>
          Move to another class
        </Button>
        <Button small icon="plus" onClick={() => add("NoncurrentVersionTransition")}>
          Move old versions
        </Button>
      </div>
    </>
  );
}

/** S3's dates are midnights in UTC. */
function DateField({
  label,
  value,
  onChange,
}: {
  label: string;
  value: string;
  onChange: (value: string) => void;
}) {
  return (
    <TextField
      type="date"
      label={`${label} (UTC)`}
      value={value.slice(0, 10)}
      onChange={(day) => onChange(day && `${day}T00:00:00.000Z`)}
    />
  );
}
