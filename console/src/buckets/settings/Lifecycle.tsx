// The lifecycle rule editor. Elements without a form field, such as tag and size filters, are described and
// preserved.

import { useState } from "preact/hooks";
import { Badge, Button, Checkbox, Confirm, KeyValueList, Name, Notice, TextField } from "../../ui";
import { XmlNode } from "../s3/document";
import {
  deletesData,
  describeActions,
  describeFilter,
  EXPIRED_MARKERS,
  NONCURRENT_DAYS,
  NONCURRENT_RETAINED,
  prefixOf,
  setPrefix,
} from "./lifecycle-rule";
import { NumberField } from "./NumberField";
import { type EditorProps, Lines, type RuleKind } from "./Rules";

export const LIFECYCLE: RuleKind = {
  title: "Lifecycle",
  description: "Automatically expire objects or transition them to another storage class.",
  noun: "lifecycle rule",
  names: { parameter: "lifecycle", root: "LifecycleConfiguration", rules: ["Rule"] },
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
    { title: "Effect", cell: (rule) => <Lines lines={describeActions(rule)} /> },
  ],
  Editor,
};

/** Applies `change` to a clone of the rule, which then replaces the rule. */
type Edit = (change: (rule: XmlNode) => void) => void;

function Editor({ bucket, rule: original, save, onClose }: EditorProps) {
  const [rule, setRule] = useState(
    original ?? new XmlNode("Rule", [new XmlNode("Filter"), new XmlNode("Status", [], "Enabled")]),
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
  const markers = rule.get(EXPIRED_MARKERS) === "true";
  const actions = describeActions(rule);
  return (
    <Confirm
      wide
      title="Lifecycle rule"
      action="Save"
      danger={deletesData(rule)}
      confirmText={deletesData(rule) ? bucket : undefined}
      onSubmit={() => save(rule)}
      onClose={onClose}
    >
      <div class="grid">
        <TextField label="Name" maxLength={255} {...field("ID")} />
        <TextField
          label="Prefix"
          placeholder="All keys"
          value={prefixOf(rule)}
          onChange={(prefix) => edit((it) => setPrefix(it, prefix))}
        />
      </div>
      <div class="grid bucket-settings">
        {original?.get("Expiration/Date") ? (
          <DateField label="Expire on" {...field("Expiration/Date")} />
        ) : (
          <NumberField
            label="Expire after (days)"
            placeholder="Never"
            disabled={markers}
            {...field("Expiration/Days")}
          />
        )}
        <NumberField
          label="Abort incomplete uploads after (days)"
          placeholder="Never"
          {...field("AbortIncompleteMultipartUpload/DaysAfterInitiation")}
        />
        <NumberField
          label="Delete noncurrent versions after (days)"
          placeholder={rule.get(NONCURRENT_RETAINED) ? "Immediately" : "Never"}
          {...field(NONCURRENT_DAYS)}
        />
        <NumberField label="Noncurrent versions to retain" max={100} {...field(NONCURRENT_RETAINED)} />
      </div>
      <Transitions rule={rule} edit={edit} />
      <Checkbox
        label="Remove expired delete markers"
        disabled={expires}
        value={markers}
        onChange={(on) => edit((it) => it.set(EXPIRED_MARKERS, on ? "true" : ""))}
      />
      <Checkbox
        label="Enabled"
        value={rule.get("Status") === "Enabled"}
        onChange={(on) => edit((it) => it.set("Status", on ? "Enabled" : "Disabled"))}
      />
      <div class="bucket-names">
        <KeyValueList
          items={{
            "Applies to": <Lines lines={describeFilter(rule)} />,
            Effect: actions.length ? <Lines lines={actions} /> : "No actions",
          }}
        />
      </div>
      {deletesData(rule) && (
        <Notice tone="warn">
          The rule also applies to existing objects. Any that have already expired are deleted within seconds.
        </Notice>
      )}
    </Confirm>
  );
}

function Transitions({ rule, edit }: { rule: XmlNode; edit: Edit }) {
  const add = (name: string) => edit((it) => it.children.push(new XmlNode(name)));
  return (
    <>
      {rule.children.map((transition, index) => {
        if (!transition.name.endsWith("Transition")) return null;
        const field = (path: string) => ({
          value: transition.get(path),
          onChange: (value: string) => edit((it) => it.children[index]?.set(path, value.trim())),
        });
        const [action, days] =
          transition.name === "Transition"
            ? ["Transition", "Days"]
            : ["Transition noncurrent versions", "NoncurrentDays"];
        return (
          <div key={index} class="bucket-transition">
            {transition.get("Date") ? (
              <DateField label="Transition on" {...field("Date")} />
            ) : (
              <NumberField label={`${action} after (days)`} min={0} {...field(days)} />
            )}
            <TextField label="Storage class" required {...field("StorageClass")} />
            <Button
              kind="quiet"
              icon="trash"
              label="Remove this transition"
              onClick={() => edit((it) => it.children.splice(index, 1))}
            />
          </div>
        );
      })}
      <div class="row">
        <Button small icon="plus" onClick={() => add("Transition")}>
          Add transition
        </Button>
        <Button small icon="plus" onClick={() => add("NoncurrentVersionTransition")}>
          Add noncurrent version transition
        </Button>
      </div>
    </>
  );
}

/** S3 lifecycle dates must be at midnight UTC. */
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
