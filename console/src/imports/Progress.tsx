// The state of an import and the figures of its passes.

import type { Import, ImportPass } from "../api-types";
import { capitalize, formatBytes, formatCount, formatDate, formatDuration, plural } from "../format";
import { Badge, Card, KeyValueList, Meter, type Tone } from "../ui";

export const REFRESH_MS = 1000;

const TONES: Record<string, Tone> = { paused: "warn", finished: "good", cancelled: "neutral" };

export function StateBadge({ job: { state, error } }: { job: Import }) {
  return (
    <Badge tone={error ? "bad" : (TONES[state] ?? "info")}>
      {capitalize(state)}
      {error && " (retrying)"}
    </Badge>
  );
}

/** Returns the complete pass that ended last. */
export function lastPass({ last_copy, last_check }: Import): ImportPass | null {
  return (last_check?.number ?? 0) > (last_copy?.number ?? 0) ? last_check : last_copy;
}

/** Returns the current pass, unless it is a catch-up pass that has not started yet. */
export function activePass({ pass, last_copy }: Import): ImportPass | null {
  return pass?.kind === "copy" && last_copy && !pass.bucket ? null : pass;
}

export function describeVersions({ checked_versions, total_versions, ended }: ImportPass): string {
  return ended || total_versions === null
    ? plural(checked_versions, "version")
    : `${formatCount(checked_versions)} of ${plural(total_versions, "version")}`;
}

export function timeLeft(pass: ImportPass | null): string | undefined {
  return pass?.remaining_s ? `About ${formatDuration(pass.remaining_s * 1000)}` : undefined;
}

export function PassCard({ title, pass }: { title: string; pass: ImportPass }) {
  const { ended, total_bytes, total_versions, checked_bytes } = pass;
  const copies = pass.kind !== "verify";
  const size =
    formatBytes(checked_bytes) + (ended || total_bytes === null ? "" : ` of ${formatBytes(total_bytes)}`);
  return (
    <Card title={title}>
      {!ended && total_versions !== null && (
        <Meter
          label={size}
          max={total_bytes || total_versions}
          parts={[{ value: total_bytes ? checked_bytes : pass.checked_versions }]}
        />
      )}
      <KeyValueList
        items={{
          Bucket: pass.bucket ?? undefined,
          Checked: `${describeVersions(pass)} (${size})`,
          Copied: copies
            ? `${plural(pass.copied_versions, "version")} (${formatBytes(pass.copied_bytes)})`
            : undefined,
          Deleted: pass.deleted_versions ? plural(pass.deleted_versions, "version") : undefined,
          [copies ? "Problems" : "Differences"]: pass.problems ? (
            <Badge tone="bad">{formatCount(pass.problems)}</Badge>
          ) : (
            "None"
          ),
          "Time spent": formatDuration(pass.elapsed_ms),
          "Time left": ended ? undefined : (timeLeft(pass) ?? "Unknown"),
          Ended: ended ? formatDate(ended, { seconds: true }) : undefined,
        }}
      />
    </Card>
  );
}
