// A vendor's tile on the map.

import { spaceOf } from "../../api/terms";
import type { Id } from "../../api-types";
import { formatBytes, plural } from "../../format";
import { Badge, Icon, Name, visibleName } from "../../ui";
import { describeSpace, SpaceGauge } from "../Space";
import type { Vendor } from "../types";
import { conditionOf, formatMicroseconds, formatSpeed, formatUsage, isSending } from "../vendor";
import { ChunkStrip } from "./ChunkStrip";
import type { VendorChunks } from "./placement";

/** The data drawn over the vendors: an object, one of its chunks, or a simulated removal. */
export interface Overlay {
  byVendor?: Map<Id, VendorChunks>;
  chunk?: { cell: number; holders: Id[]; isCoded?: boolean };
  leaving: Vendor[];
  /** The bytes that each vendor would receive from the removed vendors. */
  incomingBytes: Map<Id, number>;
}

interface Props {
  vendor: Vendor;
  overlay: Overlay;
  isCompact: boolean;
  isSelected: boolean;
  isTabStop: boolean;
  onClick: () => void;
}

export function Tile({ vendor, overlay, isCompact, isSelected, isTabStop, onClick }: Props) {
  const { label, tone } = conditionOf(vendor);
  const stored = storedChunksOf(vendor, overlay);
  const incoming = overlay.incomingBytes.get(vendor.vendor);
  const isRemoved = overlay.leaving.includes(vendor);
  const roundTrip =
    vendor.state === "alive" && vendor.path?.rtt_us ? formatMicroseconds(vendor.path.rtt_us) : "";
  const phrases = [
    label,
    describeSpace(spaceOf(vendor)),
    roundTrip && `round trip ${roundTrip}`,
    ...describeOverlay(vendor, overlay),
  ];
  const description = `${visibleName(vendor.name)}: ${phrases.filter(Boolean).join("; ")}`;
  const classes = [
    "tile",
    `tone-${tone}`,
    stored && "highlighted",
    isRemoved && "removed",
    incoming && "receiving",
    vendor.state !== "alive" && "offline",
  ];
  return (
    <button
      type="button"
      class={classes.filter(Boolean).join(" ")}
      data-vendor={vendor.vendor}
      title={description}
      aria-pressed={isSelected}
      tabIndex={isTabStop ? 0 : -1}
      onClick={onClick}
      onKeyDown={moveFocus}
    >
      <span class="sr-only">{description}</span>
      <SpaceGauge space={spaceOf(vendor)} />
      {isCompact ? (
        tone !== "good" ? (
          <Icon name={tone === "info" ? "info" : "warning"} />
        ) : (
          isSending(vendor) && <Icon name="upload" />
        )
      ) : (
        <span class="tile-text" aria-hidden="true">
          <strong class={vendor.diskPath ? "tile-path" : undefined}>
            <Name value={vendor.diskPath ?? vendor.name} />
          </strong>
          <span class="hint">{formatUsage(spaceOf(vendor))}</span>
          <span class="row spread hint">
            <span>{roundTrip}</span>
            {stored && <span class="tile-count">{describeStored(stored)}</span>}
          </span>
          {stored && <ChunkStrip cells={stored.cells} selected={overlay.chunk?.cell} />}
          <span class="row tile-badges">
            {tone !== "good" && <Badge tone={tone}>{label}</Badge>}
            {isSending(vendor) && <Badge tone="info">{describeTransfer(vendor)}</Badge>}
            {isRemoved && <Badge tone="warn">Simulated removal</Badge>}
            {incoming && <Badge tone="info">+{formatBytes(incoming)}</Badge>}
          </span>
        </span>
      )}
    </button>
  );
}

function describeStored({ copies, shards }: VendorChunks): string {
  const parts = [shards > 0 && plural(shards, "shard"), copies > shards && plural(copies - shards, "chunk")];
  return parts.filter(Boolean).join(", ");
}

/** Returns a text description of the overlay on a vendor's tile. */
export function describeOverlay(vendor: Vendor, overlay: Overlay): string[] {
  const stored = storedChunksOf(vendor, overlay);
  const incoming = overlay.incomingBytes.get(vendor.vendor);
  const phrases = [];
  if (stored && overlay.chunk)
    phrases.push(overlay.chunk.isCoded ? "Stores a shard of this chunk" : "Stores this chunk");
  else if (stored) phrases.push(`Stores ${describeStored(stored)}`);
  if (stored?.unreadable) phrases.push(`${plural(stored.unreadable, "copy", "copies")} unreadable here`);
  if (isSending(vendor)) phrases.push(describeTransfer(vendor));
  if (overlay.leaving.includes(vendor)) phrases.push("Removed in this simulation");
  if (incoming) phrases.push(`Would receive ${formatBytes(incoming)}`);
  return phrases;
}

function storedChunksOf({ vendor }: Vendor, { byVendor, chunk }: Overlay): VendorChunks | undefined {
  return !chunk || chunk.holders.includes(vendor) ? byVendor?.get(vendor) : undefined;
}

function describeTransfer({ planStatus, plan }: Vendor): string {
  // A draining vendor's rate includes copies that other vendors send on its behalf.
  const verb = plan === "drain" ? "Draining at" : "Sending";
  return planStatus?.bytes_per_second
    ? `${verb} ${formatSpeed(planStatus.bytes_per_second)}`
    : "Sending copies";
}

/** On a compact map, Tab stops once per zone or machine. The arrow keys, Home and End reach every vendor. */
function moveFocus(event: KeyboardEvent & { currentTarget: HTMLElement }): void {
  if (event.altKey || event.ctrlKey || event.metaKey) return;
  const tiles = [...(event.currentTarget.closest(".map")?.querySelectorAll<HTMLElement>(".tile") ?? [])];
  const at = tiles.indexOf(event.currentTarget);
  const to = {
    ArrowRight: at + 1,
    ArrowDown: at + 1,
    ArrowLeft: at - 1,
    ArrowUp: at - 1,
    Home: 0,
    End: tiles.length - 1,
  }[event.key];
  if (to === undefined) return;
  event.preventDefault();
  tiles[to]?.focus();
}
