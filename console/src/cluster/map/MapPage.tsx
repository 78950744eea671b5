// #/map shows the FAT as a map. The query holds the object (`bucket`, `key`, `version`), the selected `vendor`, the
// vendors whose removal is simulated (`without`) and the `view`, so links can be shared.

import { useState } from "preact/hooks";
import type { Query } from "../../api/http";
import { useAdminRights } from "../../api/session";
import { spaceOf } from "../../api/terms";
import type { Estimate } from "../../api-types";
import { formatDuration } from "../../format";
import { href, navigate, useRoute } from "../../router";
import { Card, Loaded, PageHeader, SearchField, Tabs } from "../../ui";
import { type Cluster, useCluster, useWhatIf } from "../load";
import { MovesCard } from "../Moves";
import { PathTable } from "../Paths";
import { LEASED_HINT, SpaceLegend } from "../Space";
import type { ObjectName, Vendor } from "../types";
import { VendorTable } from "../VendorTable";
import { filterVendors } from "../vendor";
import { HistoryCard, PlacementCard } from "./Explanation";
import { type Arrow, RECENT_S, receivers, recentArrows, simulatedArrows } from "./history";
import { ObjectCard } from "./ObjectCard";
import { ObjectFinder } from "./ObjectFinder";
import { OwnObject } from "./OwnObject";
import { VendorPanel, WhatIfPanel } from "./Panels";
import { cellOf, liveCopies } from "./placement";
import { Regions } from "./Regions";
import { describeOverlay, type Overlay } from "./Tile";
import { type TrackedObject, useObject } from "./useObject";

const VIEWS = [
  { view: undefined, label: "Regions" },
  { view: "table", label: "Table" },
  { view: "paths", label: "Paths" },
];

export function MapPage() {
  const { canView } = useAdminRights();
  const { bucket, key, version } = useQuery().query;
  const name = bucket && key ? { bucket, key, version: version || undefined } : undefined;
  return (
    <>
      <PageHeader title="Map" description="See where objects are stored and how they were placed.">
        <ObjectFinder />
      </PageHeader>
      {canView ? <LiveMap name={name} /> : <OwnObject name={name} />}
    </>
  );
}

function LiveMap({ name }: { name?: ObjectName }) {
  return <Loaded resource={useCluster()}>{(cluster) => <ClusterMap cluster={cluster} name={name} />}</Loaded>;
}

function ClusterMap({ cluster, name }: { cluster: Cluster; name?: ObjectName }) {
  const { query, change, linkWith } = useQuery();
  const { vendors } = cluster;
  const selected = vendors.find((it) => String(it.vendor) === query.vendor);
  const without = new Set(query.without?.split(","));
  const leaving = vendors.filter((it) => without.has(String(it.vendor)));
  const whatIf = useWhatIf(leaving);
  const tracked = useObject(name, vendors);
  const overlay = overlayOf(tracked, leaving, whatIf.data);
  const historyAge = (Date.now() - (tracked.history.data?.readAt ?? 0)) / 1000;
  const arrows = whatIf.data
    ? simulatedArrows(leaving, whatIf.data)
    : recentArrows(tracked.eventGroups, historyAge, vendors);
  const simulateRemoval = (removed: Vendor[]) =>
    change({ without: removed.map((it) => it.vendor).join() || undefined });
  const closeObject = () => navigate(linkWith({ bucket: undefined, key: undefined, version: undefined }));
  return (
    <>
      {name && <ObjectCard name={name} tracked={tracked} onClose={closeObject} />}
      <div class="map-layout">
        <Views cluster={cluster} overlay={overlay} arrows={arrows} selected={selected} />
        <div class="stack map-side">
          {leaving.length > 0 && (
            <WhatIfPanel leaving={leaving} whatIf={whatIf} onClose={() => simulateRemoval([])} />
          )}
          {selected && (
            <VendorPanel
              key={selected.vendor}
              vendor={selected}
              vendors={vendors}
              overlay={overlay}
              onSimulate={simulateRemoval}
            />
          )}
          <MovesCard cluster={cluster} />
          {!selected && !query.view && (
            <p class="hint">Select a vendor to see its network path or to simulate its removal.</p>
          )}
        </div>
        {name && tracked.placement && (
          <div class="stack">
            <PlacementCard name={name} tracked={tracked} />
            <HistoryCard tracked={tracked} />
          </div>
        )}
      </div>
    </>
  );
}

function Views({
  cluster,
  ...map
}: {
  cluster: Cluster;
  overlay: Overlay;
  arrows: Arrow[];
  selected?: Vendor;
}) {
  const { query, change, linkWith } = useQuery();
  const [filter, setFilter] = useState("");
  const vendors = filterVendors(cluster.vendors, filter);
  const current = VIEWS.find((it) => it.view === query.view)?.view;
  const copies = (vendor: Vendor) => describeOverlay(vendor, map.overlay).join("; ") || "–";
  return (
    <Card>
      <div class="row spread">
        <Tabs
          label="Views"
          tabs={VIEWS.map(({ view, label }) => ({
            label,
            href: linkWith({ view }),
            current: view === current,
          }))}
        />
        <SearchField label="Filter vendors" value={filter} onChange={setFilter} />
      </div>
      {current === "table" && <VendorTable vendors={vendors} more={[{ title: "Copies", cell: copies }]} />}
      {current === "paths" && (
        <p class="muted">Mean latencies from this gateway. Writes prefer paths with a high score.</p>
      )}
      {current === "paths" && <PathTable vendors={vendors} />}
      {!current && (
        <>
          <Regions {...map} vendors={vendors} onSelect={(it) => change({ vendor: it?.vendor })} />
          <div>
            <SpaceLegend space={spaceOf(cluster.status)} />
            <p class="hint">{LEASED_HINT}</p>
            <p class="hint">
              {vendors.some((it) => it.path?.rtt_us) && "Latencies are round-trip times from this gateway."}
              {map.arrows.length > 0 &&
                (map.overlay.incomingBytes.size
                  ? " Arrows show where copies would move."
                  : ` Arrows show this object's moves in the last ${formatDuration(RECENT_S * 1000)}.`)}
            </p>
          </div>
        </>
      )}
    </Card>
  );
}

function overlayOf(
  { resource, placement, chunk, index = 0 }: TrackedObject,
  leaving: Vendor[],
  whatIf?: Estimate | null,
): Overlay {
  return {
    byVendor: placement?.byVendor,
    chunk: chunk && {
      cell: cellOf(index, resource.data?.chunks.length ?? 1),
      holders: liveCopies(chunk).map((it) => it.vendor),
      isCoded: Boolean(chunk.stripe),
    },
    leaving,
    incomingBytes: new Map(whatIf ? receivers(whatIf).map((it) => [it.vendor, it.moved]) : []),
  };
}

function useQuery() {
  const query = Object.fromEntries(useRoute().query);
  const linkWith = (changes: Query) => href(["map"], { ...query, ...changes });
  return { query, linkWith, change: (changes: Query) => navigate(linkWith(changes), { replace: true }) };
}
