// The map, which groups vendors by region and zone, and disks also by machine.

import { spaceOf } from "../../api/terms";
import { formatBytes, formatCount, plural } from "../../format";
import { Name } from "../../ui";
import { sum } from "../progress";
import type { Vendor } from "../types";
import { NoVendors } from "../VendorTable";
import { groupedBy, urgentFirst } from "../vendor";
import { Arrows } from "./Arrows";
import type { Arrow } from "./history";
import { type Overlay, Tile } from "./Tile";

/** About one screen of labelled tiles. With more vendors, only the gauges are drawn. */
const LABELLED_MAX = 30;
/** More tiles would make the page slow. */
const DRAWN_MAX = 1000;
/** The preferred width of a zone, including the gap. */
const ZONE_PX = 232;

interface Props {
  vendors: Vendor[];
  overlay: Overlay;
  arrows: Arrow[];
  selected?: Vendor;
  onSelect: (vendor?: Vendor) => void;
}

export function Regions({ vendors, overlay, arrows, selected, onSelect }: Props) {
  if (!vendors.length) return <NoVendors />;
  const isCompact = vendors.length > LABELLED_MAX;
  const isInvolved = (it: Vendor) => it === selected || overlay.byVendor?.has(it.vendor);
  const drawn = new Set(
    [...new Set([...vendors.filter(isInvolved), ...urgentFirst(vendors)])].slice(0, DRAWN_MAX),
  );
  const tiles = (members: Vendor[]) => (
    <div class="map-tiles">
      {members.map((vendor, index) => (
        <Tile
          key={vendor.vendor}
          vendor={vendor}
          overlay={overlay}
          isCompact={isCompact}
          isSelected={vendor === selected}
          isTabStop={!isCompact || index === 0}
          onClick={() => onSelect(vendor === selected ? undefined : vendor)}
        />
      ))}
    </div>
  );
  const zone = ([name, members]: [string, Vendor[]]) => {
    // A node's zone is its own name by default, and then needs no second frame.
    const isMachine = members.every((it) => it.machine === name);
    return (
      <section key={name} class="map-zone">
        <h3>
          {name ? (
            <>
              {isMachine ? "Machine" : "Zone"} <Name value={name} />
            </>
          ) : (
            "No zone"
          )}
        </h3>
        {groupedBy("machine", members).map(([machine, disks]) => (
          <section key={machine} class="map-machine">
            {machine && !isMachine && (
              <h4>
                Machine <Name value={machine} />
              </h4>
            )}
            {tiles(disks)}
          </section>
        ))}
      </section>
    );
  };
  return (
    <>
      {isCompact && (
        <p class="hint">
          Each icon is a vendor. Use the arrow keys to move between them. Filter to at most {LABELLED_MAX}{" "}
          vendors to see their names.
        </p>
      )}
      {drawn.size < vendors.length && (
        <p class="hint">
          Showing {formatCount(drawn.size)} of {plural(vendors.length, "vendor")}, preferring those that hold
          the object or need attention.
        </p>
      )}
      <div class={isCompact ? "map compact" : "map"}>
        {groupedBy("region", vendors).map(([name, members]) => {
          const zones = groupedBy(
            "zone",
            members.filter((it) => drawn.has(it)),
          );
          if (!zones.length) return null;
          return (
            <section
              key={name}
              class="map-region"
              style={{ flex: `${zones.length} 1 ${zones.length * ZONE_PX}px` }}
            >
              <div class="row spread">
                <h2>{name ? <Name value={name} /> : "No region"}</h2>
                <span class="hint">
                  {plural(members.length, members.every((it) => it.machine) ? "disk" : "vendor")},{" "}
                  {formatBytes(sum(members, (it) => spaceOf(it).free))} free
                </span>
              </div>
              <div class="map-zones">{zones.map(zone)}</div>
            </section>
          );
        })}
        <Arrows arrows={arrows} />
      </div>
    </>
  );
}
