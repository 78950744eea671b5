// Maps released JSON names and values of the admin API to the standard terms that the console shows. The released
// names are in backticks, where the wording check allows them.

import type { SpaceByState } from "../api-types.ts";

const SPACE_FIELD = `room`;

const DISPLAY_TERMS = new Map([
  [`given up`, "declared lost"],
  [`away`, "offline"],
  [`erasing`, "deleting"],
  [`erased`, "deleted"],
  [`relief`, "offload"],
  [`balance`, "rebalance"],
  [`no-room`, "no space"],
  [`dear`, "too expensive"],
]);

/** Returns the standard term for a state, event or reason. Other values are returned unchanged. */
export function displayTerm(value: string): string {
  return DISPLAY_TERMS.get(value) ?? value;
}

/** Returns the storage space of a vendor or of the whole cluster. */
export function spaceOf(owner: Record<typeof SPACE_FIELD, SpaceByState>): SpaceByState {
  return owner[SPACE_FIELD];
}

export function isDeclaredLost({ plan }: { plan: string }): boolean {
  return plan === `given up`;
}
