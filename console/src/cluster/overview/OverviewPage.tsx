import { admin } from "../../api/client";
import { spaceOf } from "../../api/terms";
import type { ChunkHealth, Member, SpaceByState } from "../../api-types";
import { formatBytes, formatCount, formatDate, formatDuration } from "../../format";
import { useLoad } from "../../hooks";
import { href } from "../../router";
import { Badge, Card, Loaded, Meter, Name, PageHeader, Table } from "../../ui";
import { DiskTable } from "../DiskTable";
import { type Cluster, REFRESH_MS, useCluster } from "../load";
import { MovesCard } from "../Moves";
import { sum } from "../progress";
import { LEASED_HINT, SpaceBar, SpaceLegend } from "../Space";
import { VendorTable } from "../VendorTable";
import { compareNames, urgentFirst } from "../vendor";
import { ContentsCard } from "./ContentsCard";
import { Health } from "./Health";
import { OffSiteCard } from "./OffSiteCard";
import { ProtectionCard } from "./ProtectionCard";
import { TrafficCard } from "./TrafficCard";

const VENDORS_SHOWN = 8;
const DISKS_SHOWN = 12;
/** About thirty leader heartbeats at the default interval. */
const NODE_TIMEOUT_MS = 5000;

export function OverviewPage() {
  const resource = useCluster();
  const nodes = useLoad((signal) => admin("GET", "metad", { signal }), [], {
    intervalMs: REFRESH_MS,
  });
  return (
    <>
      <PageHeader title="Overview" />
      <Health status={resource.data?.status} error={resource.error} />
      <Loaded resource={resource}>
        {(cluster) => (
          <>
            {cluster.status.protection && <ProtectionCard protection={cluster.status.protection} />}
            {cluster.status.off_site && <OffSiteCard offSite={cluster.status.off_site} />}
            <ContentsCard />
            <div class="halves">
              <CapacityCard space={spaceOf(cluster.status)} />
              {cluster.status.chunks && <ChunksCard chunks={cluster.status.chunks} />}
            </div>
            <TrafficCard />
            <div class="halves">
              <MovesCard cluster={cluster} />
              <Card
                title="Metadata nodes"
                description={
                  cluster.status.last_backup && `Last backup: ${formatDate(cluster.status.last_backup)}`
                }
              >
                <Loaded resource={nodes}>{({ members }) => <NodeTable nodes={members} />}</Loaded>
              </Card>
            </div>
            <StorageCards cluster={cluster} />
          </>
        )}
      </Loaded>
    </>
  );
}

function StorageCards({ cluster: { vendors, disks } }: { cluster: Cluster }) {
  const others = vendors.filter((it) => !it.disk);
  const onlineLast = [...disks].sort((a, b) => Number(a.state === "online") - Number(b.state === "online"));
  const mapLink = (
    <a class="button small" href={href(["map"])}>
      Show on the map
    </a>
  );
  return (
    <>
      {disks.length > 0 && (
        <Card title="Disks" actions={mapLink}>
          <DiskTable disks={onlineLast} pageSize={DISKS_SHOWN} />
        </Card>
      )}
      {(others.length > 0 || !disks.length) && (
        <Card title="Vendors" actions={mapLink}>
          <VendorTable vendors={urgentFirst(others)} pageSize={VENDORS_SHOWN} />
        </Card>
      )}
    </>
  );
}

function CapacityCard({ space }: { space: SpaceByState }) {
  return (
    <Card title="Capacity">
      <p class="muted">
        <span class="figure">{formatBytes(space.free)}</span> free of {formatBytes(space.capacity)} raw
        capacity
      </p>
      <SpaceBar space={space} />
      <SpaceLegend space={space} />
      <p class="hint">{LEASED_HINT}</p>
    </Card>
  );
}

function ChunksCard({ chunks }: { chunks: ChunkHealth }) {
  const parts = [
    { value: chunks.full, label: "fully replicated", color: "var(--used)" },
    { value: chunks.degraded, label: "under-replicated", color: "var(--leased)" },
    { value: chunks.last, label: "with one copy left", color: "var(--deleting)" },
    { value: chunks.lost, label: "lost", color: "var(--text)" },
  ];
  const total = sum(parts, (it) => it.value);
  return (
    <Card title="Chunks">
      <p class="muted">
        <span class="figure">{formatCount(total)}</span> stored
        {chunks.unreadable > 0 && `; at least ${formatCount(chunks.unreadable)} currently unreadable`}
      </p>
      <Meter label={`${chunks.full} of ${total} fully replicated`} max={total} parts={parts} />
      <ul class="legend">
        {parts.map(({ value, label, color }) => (
          <li key={label}>
            <span class="swatch" style={{ background: color }} />
            <strong>{formatCount(value)}</strong> {label}
          </li>
        ))}
      </ul>
    </Card>
  );
}

function NodeTable({ nodes }: { nodes: Member[] }) {
  const state = (node: Member) =>
    !node.leads && (node.silent_ms === null || node.silent_ms > NODE_TIMEOUT_MS) ? (
      <Badge tone="bad">
        Unresponsive{node.silent_ms !== null && ` for ${formatDuration(node.silent_ms)}`}
      </Badge>
    ) : (
      <Badge tone="good">Online</Badge>
    );
  return (
    <Table
      label="Metadata nodes"
      rows={[...nodes].sort((a, b) => compareNames(a.address, b.address))}
      rowKey={(it) => it.node}
      columns={[
        { title: "Address", cell: (it) => <Name value={it.address || "Embedded"} /> },
        { title: "Role", cell: (it) => (it.leads ? "Leader" : it.voter ? "Voter" : "Learner") },
        { title: "Status", cell: state },
      ]}
    />
  );
}
