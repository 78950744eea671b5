// A bucket's notification rules. S3 has three equivalent kinds of rule, which differ in their element names.

import { useState } from "preact/hooks";
import { Checkbox, FormDialog, Name, TextField } from "../../ui";
import { XmlNode } from "../s3/document";
import { type EditorProps, Lines, type RuleKind } from "../settings/Rules";
import { TargetField, targetNameOf } from "./TargetField";

const AFFIXES = ["Prefix", "Suffix"] as const;
const EVENTS: Record<string, string> = {
  "s3:ObjectCreated:*": "Object created",
  "s3:ObjectRemoved:*": "Object deleted",
  "s3:ObjectTagging:*": "Tags changed",
  "s3:ObjectAcl:Put": "ACL set",
  "s3:ObjectRetention:Put": "Retention set",
  "s3:ObjectLegalHold:Put": "Legal hold set",
  "s3:LifecycleExpiration:*": "Lifecycle expiration",
  "s3:LifecycleTransition": "Lifecycle transition",
  "s3:Replication:OperationFailedReplication": "Replication failed",
};

export const NOTIFICATIONS: RuleKind = {
  title: "Event notifications",
  description: "Send an event to a webhook or a NATS subject when objects change.",
  noun: "notification rule",
  names: {
    parameter: "notification",
    root: "NotificationConfiguration",
    rules: ["QueueConfiguration", "TopicConfiguration", "CloudFunctionConfiguration"],
  },
  putWhenEmpty: true,
  columns: [
    { title: "Target", cell: (rule) => <Name value={targetNameOf(rule.get(arnElement(rule)))} /> },
    { title: "Events", cell: (rule) => <Lines lines={eventsOf(rule).map((it) => EVENTS[it] ?? it)} /> },
    { title: "Applies to", cell: (rule) => <Lines lines={describeFilter(rule)} /> },
  ],
  Editor,
};

function Editor({
  rule = XmlNode.of("QueueConfiguration", { Event: "s3:ObjectCreated:*" }),
  save,
  onClose,
}: EditorProps) {
  const [arn, setArn] = useState(rule.get(arnElement(rule)));
  const [events, setEvents] = useState(eventsOf(rule));
  const [affixes, setAffixes] = useState({
    Prefix: affixOf(rule, "Prefix"),
    Suffix: affixOf(rule, "Suffix"),
  });
  const submit = () => {
    if (!events.length) throw new Error("Select at least one event.");
    const edited = rule.clone();
    edited.set(arnElement(rule), arn.trim());
    edited.replace(
      "Event",
      events.map((event) => new XmlNode("Event", [], event)),
    );
    const filters = AFFIXES.filter((name) => affixes[name]).map((name) =>
      XmlNode.of("FilterRule", {
        Name: name.toLowerCase(),
        Value: encodeURIComponent(affixes[name]).replaceAll("%2F", "/"),
      }),
    );
    edited.replace("Filter", filters.length ? [new XmlNode("Filter", [new XmlNode("S3Key", filters)])] : []);
    return save(edited);
  };
  return (
    <FormDialog title="Notification rule" action="Save" disabled={!arn} onSubmit={submit} onClose={onClose}>
      <TargetField purpose="notification" value={arn} onChange={setArn} />
      <fieldset class="bucket-fields">
        <legend>Events</legend>
        <div class="grid bucket-events">
          {[...new Set([...Object.keys(EVENTS), ...eventsOf(rule)])].map((event) => (
            <Checkbox
              key={event}
              label={EVENTS[event] ?? event}
              value={events.includes(event)}
              onChange={(on) => setEvents(on ? [...events, event] : events.filter((it) => it !== event))}
            />
          ))}
        </div>
      </fieldset>
      <div class="grid">
        {AFFIXES.map((name) => (
          <TextField
            key={name}
            label={name}
            placeholder="Any"
            value={affixes[name]}
            onChange={(value) => setAffixes({ ...affixes, [name]: value })}
          />
        ))}
      </div>
      <p class="muted">Saving sends a test event to each of the bucket's targets.</p>
    </FormDialog>
  );
}

function arnElement(rule: XmlNode): string {
  return rule.name.replace("Configuration", "");
}

function eventsOf(rule: XmlNode): string[] {
  return rule.all("Event").map((it) => it.text);
}

/** Filter values are form-encoded, so `+` is a space. */
function affixOf(rule: XmlNode, name: string): string {
  const filter = rule
    .find("Filter/S3Key")
    ?.children.find((it) => it.get("Name").toLowerCase() === name.toLowerCase());
  return new URLSearchParams(`value=${filter?.get("Value").replaceAll("&", "%26") ?? ""}`).get("value") ?? "";
}

function describeFilter(rule: XmlNode): string[] {
  const lines = AFFIXES.flatMap((name) => (affixOf(rule, name) ? `${name} “${affixOf(rule, name)}”` : []));
  return lines.length ? lines : ["All objects"];
}
