// Computes rates from the counters of /v1/rates. Behind a load balancer, each response can come from a different
// gateway, so the counters of each gateway are kept separately and converted to the page's clock.

import type { RequestSample, RequestTotals } from "../../api-types.ts";
import { sum } from "../progress.ts";

/** The time span of the charts. */
const WINDOW_MS = 3_600_000;
/** Each point is the mean over this time, which is also the interval of a gateway's history. */
const STEP_MS = 10_000;
/** A gateway that has not responded for this long is excluded from the current rates. */
const GATEWAY_EXPIRY_MS = 30_000;

export type Traffic = Omit<RequestSample, "uptime_ms">;
/** Rates per second at a time on the page's clock. */
export type Point = Traffic & { at: number };

export interface Gateway {
  id: string;
  /** When the process started and when it last responded, on the page's clock. */
  startedAt: number;
  seenAt: number;
  /** Oldest first. */
  samples: RequestSample[];
  /** Whether samples are missing that the gateway's history can supply. */
  hasGap: boolean;
}

/** Returns whether the next request should include the history. */
export function needsHistory(gateways: Gateway[], now: number): boolean {
  const live = liveGateways(gateways, now);
  return live.length === 0 || live.some((it) => it.hasGap);
}

export function liveGateways(gateways: Gateway[], now: number): Gateway[] {
  return gateways.filter((it) => now - it.seenAt < GATEWAY_EXPIRY_MS);
}

/** Returns `gateways` updated with a response that arrived at time `at`, in milliseconds. */
export function addResponse(gateways: Gateway[], response: RequestTotals, at: number): Gateway[] {
  const { gateway: id, history = [], ...latest } = response;
  const before = gateways.find((it) => it.id === id);
  const earlier = (history.length ? history : (before?.samples ?? [])).filter(
    (it) => it.uptime_ms < latest.uptime_ms && it.uptime_ms >= latest.uptime_ms - WINDOW_MS - 2 * STEP_MS,
  );
  const hasGap = !history.length && (!before || before.hasGap || at - before.seenAt >= GATEWAY_EXPIRY_MS);
  return [
    ...gateways.filter((it) => it !== before && at - it.seenAt < WINDOW_MS),
    { id, startedAt: at - latest.uptime_ms, seenAt: at, samples: [...earlier, latest], hasGap },
  ];
}

/** Returns the rates summed over all gateways, oldest first. The last point is the current rate. */
export function pointsOf(gateways: Gateway[], now: number): Point[] {
  const measured = gateways.filter((it) => it.samples.length > 1);
  if (measured.length === 0) return [];
  const live = liveGateways(measured, now);
  const start = Math.min(...measured.map((it) => it.startedAt + (it.samples[0]?.uptime_ms ?? 0)));
  const point = (at: number) => {
    // A live gateway is assumed to have kept its rate since its last response.
    const rates = measured.map((it) => meanRate(it, live.includes(it) ? Math.min(at, it.seenAt) : at));
    return { at, ...traffic((field) => sum(rates, (it) => it[field])) };
  };
  const points = [];
  // Fixed times keep the chart's shape the same from one refresh to the next.
  for (let at = Math.floor(Math.max(start, now - WINDOW_MS) / STEP_MS) * STEP_MS; at < now; at += STEP_MS)
    points.push(point(at));
  return [...points, point(now)];
}

function meanRate({ samples, startedAt }: Gateway, until: number): Traffic {
  const [from, to] = [
    countersAt(samples, until - STEP_MS - startedAt),
    countersAt(samples, until - startedAt),
  ];
  return traffic((field) => ((to[field] - from[field]) * 1000) / STEP_MS);
}

/** Interpolates between samples. The counters are constant before the first sample and after the last. */
function countersAt(samples: RequestSample[], uptime: number): Traffic {
  const index = samples.findLastIndex((it) => it.uptime_ms <= uptime);
  const [before, after] = [samples[index], samples[index + 1]];
  if (!before || !after) return before ?? after ?? traffic(() => 0);
  const fraction = (uptime - before.uptime_ms) / (after.uptime_ms - before.uptime_ms);
  return traffic((field) => Number(before[field]) + fraction * (after[field] - before[field]));
}

function traffic(value: (field: keyof Traffic) => number): Traffic {
  return {
    requests: value("requests"),
    errors: value("errors"),
    received_bytes: value("received_bytes"),
    sent_bytes: value("sent_bytes"),
  };
}
