// This gateway's measurements of its network path to each vendor.

import type { VendorPath } from "../api-types";
import { formatPercent } from "../format";
import { type Column, KeyValueList, Meter, Table } from "../ui";
import type { Vendor } from "./types";
import { NoVendors, VendorLink, VendorLocation } from "./VendorTable";
import { formatMicroseconds, formatSpeed } from "./vendor";

type LatencyField = "rtt_us" | "latency_us" | "read_latency_us";

/** Each latency has a bar that is scaled to the maximum of its column. */
export function PathTable({ vendors }: { vendors: Vendor[] }) {
  const latencyColumn = (title: string, field: LatencyField): Column<Vendor> => {
    const longest = Math.max(...vendors.map(({ path }) => path?.[field] ?? 0));
    const cell = ({ path }: Vendor) => {
      const value = path?.[field] ?? 0;
      const label = `${formatPercent(value, longest)} of the maximum`;
      return (
        <>
          <span class="small">{formatMicroseconds(value)}</span>
          {value > 0 && <Meter label={label} max={longest} parts={[{ value, color: "var(--info)" }]} />}
        </>
      );
    };
    return { title, cell };
  };
  return (
    <Table
      label="Paths"
      rows={vendors}
      rowKey={(it) => it.vendor}
      empty={<NoVendors />}
      columns={[
        { title: "Vendor", cell: (vendor) => <VendorLink vendor={vendor} /> },
        { title: "Region / zone", cell: (vendor) => <VendorLocation vendor={vendor} /> },
        latencyColumn("Round trip", "rtt_us"),
        latencyColumn("Write", "latency_us"),
        latencyColumn("Read", "read_latency_us"),
        { title: "Score", kind: "number", cell: ({ path }) => path?.score ?? "–" },
        { title: "Route", cell: ({ path }) => (path ? describeRoute(path) : "Not measured yet") },
      ]}
    />
  );
}

export function PathDetails({ path }: { path?: VendorPath }) {
  if (!path) return <p class="muted">This gateway has not measured the path.</p>;
  const transfer = (us: number, speed: number) =>
    formatMicroseconds(us) + (speed ? `, ${formatSpeed(speed)}` : "");
  return (
    <KeyValueList
      items={{
        "Round trip": formatMicroseconds(path.rtt_us),
        Write: transfer(path.latency_us, path.bytes_per_second),
        Read: transfer(path.read_latency_us, path.read_bytes_per_second),
        Hops: path.hops ?? undefined,
        "Probe loss": path.loss ? formatPercent(path.loss, 1) : undefined,
        "Failed transfers": path.failure_rate ? formatPercent(path.failure_rate, 1) : undefined,
        Score: `${path.score} of 1000`,
        Route: describeRoute(path),
      }}
    />
  );
}

function describeRoute({ discarded, direct }: VendorPath): string {
  if (discarded) return `Avoided for writes: ${discarded}`;
  return direct ? "Direct only: relaying was slow or failed" : "Direct or relayed";
}
