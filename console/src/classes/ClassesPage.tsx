import { useState } from "preact/hooks";
import { admin } from "../api/client";
import type { Class } from "../api-types";
import { formatBytes, plural } from "../format";
import { useLoad } from "../hooks";
import { AdminButton, Badge, Card, type Column, Loaded, Name, PageHeader, Table } from "../ui";
import { ClassDialog } from "./ClassDialog";
import { describeLayout, lossesSurvived, overheadOf } from "./layout";
import { describeConstraints } from "./rule";

const COLUMNS: Column<Class>[] = [
  {
    title: "Name",
    cell: ({ name, off_site }) => (
      <>
        <strong>
          <Name value={name} />
        </strong>{" "}
        {name === "STANDARD" && <Badge tone="info">Default</Badge>}{" "}
        {off_site && <Badge tone="good">Off-site</Badge>}
      </>
    ),
  },
  { title: "Layout", cell: (row) => describeLayout(row) + (row.zones > 1 ? ` in ${row.zones} zones` : "") },
  { title: "Overhead", cell: overheadOf },
  { title: "Survives", cell: (row) => plural(lossesSurvived(row), "lost vendor") },
  {
    title: "Write quorum",
    cell: ({ least, data_shards }) =>
      data_shards ? plural(least, "shard") : plural(least, "copy", "copies"),
  },
  { title: "Placement constraints", cell: (row) => <Name value={describeConstraints(row)} /> },
  {
    title: "Chunk size",
    cell: ({ chunk_bytes, pieces }) => formatBytes(chunk_bytes) + (pieces > 1 ? ` in ${pieces} pieces` : ""),
  },
];

export function ClassesPage() {
  const classes = useLoad(() => admin("GET", "classes"), []);
  const [editing, setEditing] = useState<{ existing?: Class }>();
  const actions = (existing: Class) => (
    <AdminButton small label={`Edit ${existing.name}`} onClick={() => setEditing({ existing })}>
      Edit
    </AdminButton>
  );
  return (
    <>
      <PageHeader
        title="Classes"
        description="Storage classes define the replication or erasure coding and the placement of objects. S3 clients select a class when they upload."
      >
        <AdminButton kind="primary" icon="plus" onClick={() => setEditing({})}>
          Create class
        </AdminButton>
      </PageHeader>
      <Card>
        <Loaded resource={classes}>
          {(rows) => (
            <Table
              label="Classes"
              rows={rows}
              rowKey={({ name }) => name}
              columns={[...COLUMNS, { title: "Actions", kind: "actions", cell: actions }]}
            />
          )}
        </Loaded>
      </Card>
      {editing && (
        <ClassDialog
          existing={editing.existing}
          reload={classes.reload}
          onClose={() => setEditing(undefined)}
        />
      )}
    </>
  );
}
