// Charts of S3 traffic during the last hour.

import { useRef } from "preact/hooks";
import { admin } from "../../api/client";
import { formatCount, formatDuration } from "../../format";
import { useLoad } from "../../hooks";
import { Card, Loaded } from "../../ui";
import { formatSpeed } from "../vendor";
import {
  addResponse,
  type Gateway,
  liveGateways,
  needsHistory,
  type Point,
  pointsOf,
  type Traffic,
} from "./rates";

const SAMPLE_MS = 1000;

const formatRate = (rate: number) => `${formatCount(Number(rate.toFixed(rate < 10 ? 1 : 0)))}/s`;

export function TrafficCard() {
  const known = useRef<Gateway[]>([]);
  const rates = useLoad(
    async (signal) => {
      const query = { history: needsHistory(known.current, performance.now()) || undefined };
      const response = await admin("GET", "rates", { query, signal });
      const now = performance.now();
      known.current = addResponse(known.current, response, now);
      return { gateways: liveGateways(known.current, now), points: pointsOf(known.current, now) };
    },
    [],
    { intervalMs: SAMPLE_MS },
  );
  const { gateways, points } = rates.data ?? { gateways: [], points: [] };
  const source =
    gateways.length > 1 ? `the ${gateways.length} gateways that serve this page` : "this gateway";
  const period = points.length > 1 ? `, in the last ${formatDuration(spanMs(points))}` : "";
  return (
    <Card title="Traffic" description={`S3 traffic on ${source}${period}`}>
      <Loaded resource={rates}>
        {() => (
          <div class="charts">
            <Chart title="Requests" points={points} field="requests" format={formatRate} />
            <Chart title="Server errors" points={points} field="errors" format={formatRate} />
            <Chart title="Received" points={points} field="received_bytes" format={formatSpeed} />
            <Chart title="Sent" points={points} field="sent_bytes" format={formatSpeed} />
          </div>
        )}
      </Loaded>
    </Card>
  );
}

interface ChartProps {
  title: string;
  points: Point[];
  field: keyof Traffic;
  format: (perSecond: number) => string;
}

function Chart({ title, points, field, format }: ChartProps) {
  const last = points.at(-1);
  const peak = Math.max(0, ...points.map((it) => it[field]));
  const [start, span] = [points[0]?.at ?? 0, spanMs(points)];
  const line = points
    .map((it) => `${(100 * (it.at - start)) / span},${100 - (100 * it[field]) / (peak || 1)}`)
    .join(" ");
  return (
    <figure class={field === "errors" && peak > 0 ? "chart tone-bad" : "chart"} aria-label={title}>
      <figcaption class="muted">{title}</figcaption>
      <p class="figure">{last ? format(last[field]) : "–"}</p>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
        {span > 0 && <polygon points={`0,100 ${line} 100,100`} />}
        {span > 0 && <polyline points={line} />}
      </svg>
      <p class="hint">{last ? `Peak ${format(peak)}` : "Measuring…"}</p>
    </figure>
  );
}

function spanMs(points: Point[]): number {
  return (points.at(-1)?.at ?? 0) - (points[0]?.at ?? 0);
}
