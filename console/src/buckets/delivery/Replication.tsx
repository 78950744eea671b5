// A bucket's replication rules. A rule in the legacy format has no filter, priority or delete marker setting.

import { useState } from "preact/hooks";
import { Badge, Checkbox, FormDialog, Name, TextField } from "../../ui";
import { XmlNode } from "../s3/document";
import { describeFilter, prefixOf, setPrefix } from "../settings/lifecycle-rule";
import { NumberField } from "../settings/NumberField";
import { type EditorProps, Lines, type RuleKind } from "../settings/Rules";
import { TargetField, targetNameOf } from "./TargetField";

const TARGET = "Destination/Bucket";
const MARKERS = "DeleteMarkerReplication/Status";
const KMS_KEY = "Destination/EncryptionConfiguration/ReplicaKmsKeyID";
const KMS_OBJECTS = "SourceSelectionCriteria/SseKmsEncryptedObjects/Status";

export const REPLICATION: RuleKind = {
  title: "Replication",
  description: "Copy new versions to a bucket in another S3 store. Both buckets need versioning.",
  noun: "replication rule",
  names: { parameter: "replication", root: "ReplicationConfiguration", rules: ["Rule"] },
  // S3 requires a role, but replicas are written with the target's keys.
  defaults: { Role: "arn:aws:iam::000000000000:role/unused" },
  columns: [
    { title: "Target", cell: (rule) => <Name value={targetNameOf(rule.get(TARGET))} /> },
    { title: "Applies to", cell: (rule) => <Lines lines={describeFilter(rule)} /> },
    {
      title: "Delete markers",
      cell: (rule) => (rule.get(MARKERS) === "Disabled" ? "Not replicated" : "Replicated"),
    },
    { title: "Priority", kind: "number", cell: (rule) => rule.get("Priority") || "–" },
    {
      title: "Status",
      cell: (rule) => (
        <Badge tone={rule.get("Status") === "Enabled" ? "good" : "neutral"}>{rule.get("Status")}</Badge>
      ),
    },
  ],
  Editor,
};

function Editor({ rules, rule = newRule(rules), save, onClose }: EditorProps) {
  const [edits, setEdits] = useState<Record<string, string>>({});
  const [prefix, setTypedPrefix] = useState(prefixOf(rule));
  const text = (path: string) => ({
    value: edits[path] ?? rule.get(path),
    onChange: (value: string) => setEdits({ ...edits, [path]: value }),
  });
  const toggle = (path: string) => ({
    value: text(path).value === "Enabled",
    onChange: (on: boolean) => text(path).onChange(on ? "Enabled" : "Disabled"),
  });
  const submit = () => {
    const edited = rule.clone();
    for (const [path, value] of Object.entries(edits)) edited.set(path, value.trim());
    if (KMS_KEY in edits) edited.set(KMS_OBJECTS, edited.get(KMS_KEY) && "Enabled");
    setPrefix(edited, prefix);
    return save(edited);
  };
  return (
    <FormDialog
      title="Replication rule"
      action="Save"
      disabled={!text(TARGET).value}
      onSubmit={submit}
      onClose={onClose}
    >
      <TargetField purpose="replication" {...text(TARGET)} />
      <div class="grid">
        <TextField label="Prefix" placeholder="All objects" value={prefix} onChange={setTypedPrefix} />
        {rule.find("Filter") && (
          <NumberField
            label="Priority"
            hint="The highest matching rule applies."
            min={0}
            {...text("Priority")}
          />
        )}
        <TextField
          label="Destination storage class"
          placeholder="Default"
          {...text("Destination/StorageClass")}
        />
        <TextField
          label="Destination KMS key"
          hint="Without it, SSE-KMS objects are not replicated."
          {...text(KMS_KEY)}
        />
      </div>
      {rule.find("Filter") && <Checkbox label="Replicate delete markers" {...toggle(MARKERS)} />}
      <Checkbox
        label="Enabled"
        hint="Existing objects are replicated only by a resync."
        {...toggle("Status")}
      />
    </FormDialog>
  );
}

/** All rules of a bucket must have the same format and different priorities. */
function newRule(rules: XmlNode[]): XmlNode {
  if (rules.some((it) => !it.find("Filter"))) return XmlNode.of("Rule", { Status: "Enabled" });
  const highest = Math.max(0, ...rules.map((it) => Number(it.get("Priority"))));
  const rule = XmlNode.of("Rule", {
    Status: "Enabled",
    Priority: String(highest + 1),
    [MARKERS]: "Disabled",
  });
  rule.children.push(new XmlNode("Filter"));
  return rule;
}
