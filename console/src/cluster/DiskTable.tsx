// The disks of all nodes, as `ullage admin disk list` shows them.

import type { Disk } from "../api-types";
import { formatCount } from "../format";
import { Badge, type Column, Empty, Meter, Name, Table, visibleName } from "../ui";
import { VendorLink } from "./VendorTable";
import { diskConditionOf, formatLastScrub, formatUsage } from "./vendor";

const COLUMNS: Column<Disk>[] = [
  { title: "Machine", cell: (disk) => <Name value={disk.machine} /> },
  {
    title: "Path",
    cell: ({ vendor, path, metadata_mirror }) => (
      <>
        {vendor === null ? <Name value={path} /> : <VendorLink vendor={{ vendor, name: path }} />}
        {metadata_mirror && <p class="hint">Mirrors the metadata</p>}
      </>
    ),
  },
  { title: "Status", cell: (disk) => <DiskStatus disk={disk} /> },
  {
    title: "Space used",
    cell: (disk) =>
      disk.capacity ? (
        <>
          <span class="small nowrap">{formatUsage(disk)}</span>
          <Meter
            label={formatUsage(disk)}
            max={disk.capacity}
            parts={[{ value: disk.used, color: "var(--used)" }]}
          />
        </>
      ) : (
        "–"
      ),
  },
  { title: "Errors", kind: "number", cell: ({ errors }) => (errors === null ? "–" : formatCount(errors)) },
  {
    title: "Last scrub",
    kind: "number",
    cell: (disk) => (disk.vendor === null ? "–" : formatLastScrub(disk.scrubbed_ago_s)),
  },
];

export function DiskTable({ disks, pageSize }: { disks: Disk[]; pageSize?: number }) {
  return (
    <Table
      label="Disks"
      columns={COLUMNS}
      rows={disks}
      // A replaced disk has the same path as its successor.
      rowKey={(it) => `${it.vendor} ${it.machine}:${it.path}`}
      pageSize={pageSize}
      empty={<Empty icon="server" title="No disks to show" />}
    />
  );
}

function DiskStatus({ disk }: { disk: Disk }) {
  const { label, tone } = diskConditionOf(disk);
  // The health findings show the next step, which follows the cause.
  const [cause] = disk.cause.split(". ");
  return (
    <>
      <Badge tone={tone}>{label}</Badge>
      {cause && <p class="hint disk-cause">{visibleName(cause)}</p>}
    </>
  );
}
