// Shows storage space by state as a bar, a gauge or a legend.

import { displayTerm } from "../api/terms";
import type { SpaceByState } from "../api-types";
import { formatBytes } from "../format";
import { Meter } from "../ui";

type SpaceState = Exclude<keyof SpaceByState, "capacity">;

const ALLOCATED: SpaceState[] = ["used", "leased", "reserved", "erasing"];
const STATES: SpaceState[] = [...ALLOCATED, "free"];
const DESCRIPTIONS: Record<SpaceState, string> = {
  used: "Occupied by stored copies",
  leased: "Leased to gateways for upcoming writes",
  reserved: "Reserved for a specific user",
  erasing: "Becomes free when the vendor has deleted the copies",
  free: "Available to all users",
};

export const LEASED_HINT =
  "Leased space is allocated to gateways in advance, so that uploads can start at once. What they do not use becomes free again.";

const colorOf = (state: SpaceState) => `var(--${displayTerm(state)})`;

export function describeSpace(space: SpaceByState): string {
  return STATES.filter((state) => space[state] > 0 || state === "free")
    .map((state) => `${formatBytes(space[state])} ${displayTerm(state)}`)
    .join(", ");
}

export function SpaceBar({ space }: { space: SpaceByState }) {
  const parts = ALLOCATED.map((state) => ({ value: space[state], color: colorOf(state) }));
  return <Meter label={describeSpace(space)} max={space.capacity} parts={parts} />;
}

/** Fills from the bottom. It is decorative, so its parent must provide the same information as text. */
export function SpaceGauge({ space }: { space: SpaceByState }) {
  return (
    <span class="gauge">
      {ALLOCATED.filter((state) => space[state] > 0).map((state) => (
        <span
          key={state}
          style={{
            height: `${(100 * space[state]) / Math.max(space.capacity, space[state])}%`,
            background: colorOf(state),
          }}
        />
      ))}
    </span>
  );
}

export function SpaceLegend({ space }: { space: SpaceByState }) {
  return (
    <ul class="legend">
      {STATES.map((state) => (
        <li key={state} title={DESCRIPTIONS[state]}>
          <span class="swatch" style={{ background: colorOf(state) }} />
          <strong>{formatBytes(space[state])}</strong> {displayTerm(state)}
        </li>
      ))}
    </ul>
  );
}
