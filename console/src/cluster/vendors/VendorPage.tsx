// Shows a vendor's capacity, devices, network path and audits.

import { admin } from "../../api/client";
import { spaceOf } from "../../api/terms";
import { formatBytes, formatCount } from "../../format";
import { useLoad } from "../../hooks";
import { formatPrice } from "../../price";
import { href } from "../../router";
import { Badge, Card, Empty, ErrorNotice, KeyValueList, Loaded, Name, PageHeader, Table } from "../../ui";
import { useCluster } from "../load";
import { PathDetails } from "../Paths";
import { LEASED_HINT, SpaceBar, SpaceLegend } from "../Space";
import type { Vendor } from "../types";
import { ConditionBadge, VendorLocation } from "../VendorTable";
import { formatLastScrub } from "../vendor";
import { PlanButtons, PlanNotice } from "./Plan";

const AUDITS_REFRESH_MS = 30_000;
const DEVICE_STATES: Record<string, string> = { ready: "Ready", "read-only": "Read-only", gone: "Missing" };

export function VendorPage({ id }: { id: string }) {
  const cluster = useCluster();
  const { vendors = [], removed = [] } = cluster.data ?? {};
  const vendor = [...vendors, ...removed].find((it) => String(it.vendor) === id);
  return (
    <>
      <PageHeader
        title={vendor?.name ?? "Vendor"}
        description={vendor && <ConditionBadge vendor={vendor} />}
        back={{ href: href(["vendors"]), label: "Vendors" }}
      >
        {vendor && vendor.state !== "revoked" && <PlanButtons vendor={vendor} onChange={cluster.reload} />}
      </PageHeader>
      <Loaded resource={cluster}>
        {({ status }) =>
          vendor ? (
            <>
              <PlanNotice
                vendor={vendor}
                isDistrusted={status.distrusted?.includes(vendor.name)}
                onChange={cluster.reload}
              />
              {vendor.state === "revoked" ? <About vendor={vendor} /> : <Details vendor={vendor} />}
            </>
          ) : (
            <Empty icon="search" title="No vendor has this ID" />
          )
        }
      </Loaded>
    </>
  );
}

function Details({ vendor }: { vendor: Vendor }) {
  return (
    <>
      <Card
        title="Capacity"
        actions={
          <a class="button small" href={href(["map"], { vendor: vendor.vendor })}>
            Show on the map
          </a>
        }
      >
        <SpaceBar space={spaceOf(vendor)} />
        <SpaceLegend space={spaceOf(vendor)} />
        <p class="hint">{LEASED_HINT}</p>
      </Card>
      <div class="halves">
        <About vendor={vendor} />
        <Card title="Network path from this gateway">
          <PathDetails path={vendor.path} />
        </Card>
        <IntegrityChecks vendor={vendor} />
      </div>
      <Devices vendor={vendor} />
    </>
  );
}

function About({ vendor }: { vendor: Vendor }) {
  const optional = (value?: string | null) => (value ? <Name value={value} /> : undefined);
  return (
    <Card title="About">
      <KeyValueList
        items={{
          ID: vendor.vendor,
          Machine: optional(vendor.machine),
          Path: optional(vendor.diskPath),
          Address: optional(vendor.address),
          "Region / zone": <VendorLocation vendor={vendor} />,
          Rack: optional(vendor.rack),
          Owner: optional(vendor.owner),
          Probation: vendor.probation
            ? `${formatCount(vendor.probation.passed)} of ${formatCount(vendor.probation.required)} audits passed`
            : undefined,
          Price: vendor.price ? `${formatPrice(vendor.price)} per GiB per month` : "None",
          Version: optional(vendor.version),
        }}
      />
    </Card>
  );
}

function IntegrityChecks({ vendor }: { vendor: Vendor }) {
  const audits = useLoad((signal) => admin("GET", "audits", { signal }), [], {
    intervalMs: AUDITS_REFRESH_MS,
  });
  const counts = audits.data?.find((it) => it.vendor === vendor.vendor);
  const scrubbed = vendor.planStatus?.scrubbed_ago_s ?? null;
  return (
    <Card title="Integrity checks">
      <Loaded resource={audits}>
        {() => (
          <KeyValueList
            items={{
              "Last scrub": formatLastScrub(scrubbed),
              "Audits passed": counts && formatCount(counts.passed),
              "Audits failed": counts && formatCount(counts.wrong),
              "Late responses": counts && formatCount(counts.slow),
              "Offline or inconclusive": counts && formatCount(counts.offline + counts.cannot_tell),
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Devices({ vendor }: { vendor: Vendor }) {
  // Device paths must be fetched from the vendor itself, so load them only when its devices change.
  const withPaths = useLoad(
    (signal) => admin("GET", "vendors", { signal }),
    [vendor.state === "alive", vendor.devices.map((it) => it.device)],
  );
  const paths = new Map(
    withPaths.data?.find((it) => it.vendor === vendor.vendor)?.devices.map((it) => [it.device, it.path]),
  );
  return (
    <Card title="Devices" description={vendor.state !== "alive" && "As last reported by the vendor."}>
      <ErrorNotice error={withPaths.error} retry={withPaths.reload} />
      <Table
        label="Devices"
        rows={vendor.devices}
        rowKey={(it) => it.device}
        empty={<Empty title="The vendor has not reported any devices" />}
        columns={[
          { title: "Device", cell: (it) => <Name value={paths.get(it.device) || `Device ${it.device}`} /> },
          {
            title: "Status",
            cell: (it) => (
              <Badge tone={it.state === "ready" ? "good" : "bad"}>{DEVICE_STATES[it.state]}</Badge>
            ),
          },
          { title: "Class", cell: (it) => <Name value={it.class} /> },
          { title: "Free", kind: "number", cell: (it) => formatBytes(it.free) },
          { title: "Capacity", kind: "number", cell: (it) => formatBytes(it.capacity) },
        ]}
      />
    </Card>
  );
}
