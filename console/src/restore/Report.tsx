// The report of `ullage admin restore status`, with the consents that accepting the preview needs.

import { useState } from "preact/hooks";
import { admin } from "../api/client";
import type { Restore } from "../api-types";
import { formatCount, formatDate, messageOf } from "../format";
import { Button, Card, Checkbox, Confirm, KeyValueList, Name, Notice, visibleName } from "../ui";

const PARTS = [
  {
    title: "Who is absent",
    list: "absent",
    empty: "No disk, vendor or metadata node is absent.",
    consent: "without_absent",
    label: "Continue without those that are absent, and declare them lost",
  },
  {
    title: "What accepting discards",
    list: "later",
    empty: "No later state is known.",
    consent: "discard_later",
    label: "Discard the later state",
  },
  {
    title: "Access",
    list: "access",
    empty: "No change of access is known.",
    consent: "widen_access",
    label: "Allow access to become wider than in the later state",
  },
] as const;

interface Props {
  id: string;
  report: Restore;
  onAccepted: (id: string) => void;
}

export function Report({ id, report, onAccepted }: Props) {
  const [given, setGiven] = useState({ discard_later: false, without_absent: false, widen_access: false });
  const [isConfirming, setIsConfirming] = useState(false);
  const lacksConsent = PARTS.some(({ consent }) => report.needs[consent] && !given[consent]);
  const time = formatDate(report.time_ms ?? Number.NaN, { seconds: true });
  const accept = async () => {
    await admin("POST", "restore/accept", { body: { id, ...given } });
    onAccepted(id);
  };
  return (
    <>
      {report.message && (
        <Notice tone="bad">
          The last attempt to accept failed. {messageOf(visibleName(report.message))}
        </Notice>
      )}
      {report.lacks_disks && (
        <Notice tone="warn">
          This node has no disks, so use it only to download files. Accepting takes the store and its friends
          over, and needs disks. For that, stop the node, and start it again with <code>--disk</code>.
        </Notice>
      )}
      <Card title="Preview" description="The store is read-only, and nothing changes until you accept.">
        <KeyValueList
          items={{
            Time: time,
            Source: <Name value={report.source ?? ""} />,
            Objects: countText(report.objects),
            "Unreadable objects": countText(report.unreadable_objects),
            ID: <code>{id}</code>,
          }}
        />
      </Card>
      {PARTS.map(({ title, list, empty, consent, label }) => (
        <Card key={list} title={title}>
          {report[list].map((sentence) => (
            <p key={sentence}>{visibleName(sentence)}</p>
          ))}
          {!report[list].length && <p class="muted">{empty}</p>}
          {report.needs[consent] && (
            <Checkbox
              label={label}
              value={given[consent]}
              onChange={(value) => setGiven({ ...given, [consent]: value })}
            />
          )}
        </Card>
      ))}
      <div class="row">
        <Button kind="primary" disabled={lacksConsent} onClick={() => setIsConfirming(true)}>
          Accept the restore
        </Button>
        {lacksConsent && <p class="hint">To accept, select each checkbox above.</p>}
      </div>
      {isConfirming && (
        <Confirm
          title="Accept this restore?"
          action="Accept"
          onSubmit={accept}
          onClose={() => setIsConfirming(false)}
        >
          <p>The state of {time} becomes the store, and its disks and vendors follow it from now on.</p>
          <Notice tone="warn">If you are only rehearsing a restore, do not accept it.</Notice>
        </Confirm>
      )}
    </>
  );
}

function countText(count?: number | null): string {
  return typeof count === "number" ? formatCount(count) : "Counting…";
}
