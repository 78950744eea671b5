// Lists targets with the state of their queues.

import type { Target } from "../api-types";
import { capitalize, formatCount } from "../format";
import { href } from "../router";
import { Badge, type Column, Empty, Name, Table, type Tone } from "../ui";

export const QUEUE_REFRESH_MS = 2000;
export const KINDS: Record<string, string> = { webhook: "Webhook", nats: "NATS", s3: "S3 replication" };

const TONES: Record<string, Tone> = { idle: "good", delivering: "info", failing: "bad", full: "bad" };
const COLUMNS: Column<Target>[] = [
  {
    title: "Name",
    cell: ({ name }) => (
      <a href={href(["targets", name])}>
        <Name value={name} />
      </a>
    ),
  },
  { title: "Type", cell: ({ kind }) => KINDS[kind] ?? kind },
  { title: "URL", cell: ({ url }) => <Name value={url} /> },
  { title: "State", cell: (target) => <QueueBadge target={target} /> },
  { title: "Queued", kind: "number", cell: ({ waiting }) => formatCount(waiting) },
  { title: "Delivered", kind: "number", cell: ({ delivered }) => formatCount(delivered) },
  { title: "Failed", kind: "number", cell: ({ failed }) => formatCount(failed) },
];

export function TargetTable({ targets }: { targets: Target[] }) {
  const empty = (
    <Empty icon="send" title="No targets">
      Add a target, and then a rule on a bucket's “Events and replication” tab.
    </Empty>
  );
  // A removed target is listed until its queue has been discarded, possibly next to a new one with its name.
  return (
    <Table
      label="Targets"
      columns={COLUMNS}
      rows={targets.filter((it) => it.state !== "removed")}
      rowKey={({ name }) => name}
      empty={empty}
    />
  );
}

export function QueueBadge({ target: { state } }: { target: Target }) {
  return <Badge tone={TONES[state]}>{capitalize(state)}</Badge>;
}
