// Computes rates from the counters of /v1/rates. Behind a load balancer, each response can come from a different
// gateway.

import type { RequestTotals } from "../../api-types";
import { sum } from "../progress";

/** The time span of the charts. */
export const WINDOW_MS = 120_000;
/** A gateway that has not responded for this long is excluded from the totals. */
const GATEWAY_EXPIRY_MS = 30_000;

export type Traffic = Pick<RequestTotals, "requests" | "errors" | "received_bytes" | "sent_bytes">;

export interface Rates {
  gateways: { at: number; counters: RequestTotals; perSecond?: Traffic }[];
  /** Per-second rates summed over all gateways, oldest first. */
  points: (Traffic & { at: number })[];
}

export const NO_RATES: Rates = { gateways: [], points: [] };

/** Returns `rates` updated with a response that arrived at time `at`, in milliseconds. */
export function addSample(rates: Rates, counters: RequestTotals, at: number): Rates {
  const recent = rates.gateways.filter((it) => at - it.at < GATEWAY_EXPIRY_MS);
  const before = recent.find((it) => it.counters.gateway === counters.gateway);
  const perSecond = before && ratesBetween(before.counters, counters);
  const gateways = [...recent.filter((it) => it !== before), { at, counters, perSecond }];
  // Restart the chart after a gap, because a line across it would show invented data.
  const points = recent.length ? rates.points.filter((it) => at - it.at <= WINDOW_MS) : [];
  if (perSecond)
    points.push({ at, ...traffic((field) => sum(gateways, (it) => it.perSecond?.[field] ?? 0)) });
  return { gateways, points };
}

/** Returns undefined if the gateway restarted between the two samples. */
function ratesBetween(before: RequestTotals, after: RequestTotals): Traffic | undefined {
  const seconds = (after.uptime_ms - before.uptime_ms) / 1000;
  if (seconds <= 0 || after.requests < before.requests) return undefined;
  return traffic((field) => (after[field] - before[field]) / seconds);
}

function traffic(value: (field: keyof Traffic) => number): Traffic {
  return {
    requests: value("requests"),
    errors: value("errors"),
    received_bytes: value("received_bytes"),
    sent_bytes: value("sent_bytes"),
  };
}
