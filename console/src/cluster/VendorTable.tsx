// The vendor table, and cell components that other pages reuse.

import { spaceOf } from "../api/terms";
import { href } from "../router";
import { Badge, type Column, Empty, Name, Table, visibleName } from "../ui";
import { SpaceBar } from "./Space";
import type { Vendor } from "./types";
import { conditionOf, formatMicroseconds, formatUsage } from "./vendor";

const COLUMNS: Column<Vendor>[] = [
  { title: "Vendor", cell: (vendor) => <VendorLink vendor={vendor} /> },
  {
    title: "Status",
    cell: (vendor) => (
      <>
        <ConditionBadge vendor={vendor} />
        {vendor.state !== "revoked" && vendor.planStatus?.note && (
          <p class="hint">{visibleName(vendor.planStatus.note)}</p>
        )}
      </>
    ),
  },
  { title: "Region / zone", cell: (vendor) => <VendorLocation vendor={vendor} /> },
  {
    title: "Space used",
    cell: (vendor) => (
      <>
        <span class="small nowrap">{formatUsage(spaceOf(vendor))}</span>
        <SpaceBar space={spaceOf(vendor)} />
      </>
    ),
  },
];

const ROUND_TRIP: Column<Vendor> = {
  title: "Round trip",
  kind: "number",
  cell: ({ state, path }) => formatMicroseconds(state === "alive" ? path?.rtt_us : null),
};

export function VendorTable(props: { vendors: Vendor[]; more?: Column<Vendor>[]; pageSize?: number }) {
  // A standalone store does not probe paths, so it has no round-trip times.
  const measured = props.vendors.some((it) => it.path?.rtt_us) ? [ROUND_TRIP] : [];
  return (
    <Table
      label="Vendors"
      columns={[...COLUMNS, ...measured, ...(props.more ?? [])]}
      rows={props.vendors}
      rowKey={(it) => it.vendor}
      pageSize={props.pageSize}
      empty={<NoVendors />}
    />
  );
}

export function NoVendors() {
  return <Empty icon="server" title="No vendors to show" />;
}

export function VendorLink({ vendor }: { vendor: Pick<Vendor, "vendor" | "name"> }) {
  return (
    <a class="vendor-link" href={href(["vendors", vendor.vendor])}>
      <Name value={vendor.name} />
    </a>
  );
}

export function ConditionBadge({ vendor }: { vendor: Vendor }) {
  const { label, tone } = conditionOf(vendor);
  return <Badge tone={tone}>{label}</Badge>;
}

export function VendorLocation({ vendor: { region, zone } }: { vendor: Vendor }) {
  if (!region && !zone) return <span class="muted">No region or zone</span>;
  if (!region || !zone) return <Name value={region || zone} />;
  return (
    <>
      <Name value={region} /> / <Name value={zone} />
    </>
  );
}
