// Shows the progress and the reports of one import.

import { admin } from "../api/client";
import type { Import } from "../api-types";
import { BucketLink } from "../buckets/BucketLink";
import { formatBytes } from "../format";
import { useLoad } from "../hooks";
import { href } from "../router";
import { Card, KeyValueList, Loaded, Name, Notice, PageHeader } from "../ui";
import { Controls } from "./Controls";
import { activePass, lastPass, PassCard, REFRESH_MS, StateBadge } from "./Progress";
import { Reports } from "./Reports";

const STATES: Record<string, string> = {
  copying: "The first pass is copying the source. The imported buckets are read-only.",
  following: "Repeated passes copy new changes. To switch, stop all writes to the source and click Finish.",
  paused: "Nothing is being copied. The imported buckets are still read-only.",
  verifying: "The imported buckets are being compared with the source.",
  finishing: "The final pass is running. Do not write to the source.",
  finished: "The imported buckets accept writes. Later changes at the source are not copied.",
  cancelling: "The import is stopping.",
  cancelled: "The buckets keep what was copied and accept writes, but they may be incomplete.",
};

export function ImportPage({ name }: { name: string }) {
  const job = useLoad((signal) => admin("GET", `imports/${encodeURIComponent(name)}`, { signal }), [], {
    intervalMs: REFRESH_MS,
  });
  return (
    <>
      <PageHeader
        title={name}
        badge={job.data && <StateBadge job={job.data} />}
        description={job.data && STATES[job.data.state]}
        back={{ href: href(["imports"]), label: "Imports" }}
      >
        {job.data && <Controls job={job.data} reload={job.reload} />}
      </PageHeader>
      <Loaded resource={job}>{(data) => <Details job={data} />}</Loaded>
    </>
  );
}

function Details({ job }: { job: Import }) {
  const { last_copy, last_check, limit_bytes_per_second: rate } = job;
  const pass = activePass(job);
  const isFinal = last_check?.kind === "final";
  return (
    <>
      {job.error && (
        <Notice tone="bad">
          The import cannot proceed and will retry: <Name value={job.error} />
        </Notice>
      )}
      {job.restored && job.read_only && (
        <Notice tone="warn">
          This store was restored during the import. Unless the source is still intact, cancel the import,
          which keeps what was copied.
        </Notice>
      )}
      {isFinal && ["following", "paused"].includes(job.state) && (
        <Notice tone="warn">
          The import did not finish, because the final pass found problems. Fix them at the source or accept
          them, and finish again.
        </Notice>
      )}
      <div class="bucket-cards">
        {pass && <PassCard title="Current pass" pass={pass} />}
        {last_copy && last_copy.number !== last_check?.number && (
          <PassCard title="Last complete pass" pass={last_copy} />
        )}
        {last_check && <PassCard title={isFinal ? "Final pass" : "Last verification"} pass={last_check} />}
      </div>
      <Reports job={job} />
      <Card title="Source">
        <KeyValueList
          items={{
            URL: <Name value={job.url} />,
            "Access key": <Name value={job.access_key} />,
            // The key reloads the public status after the first pass, which creates the buckets.
            Buckets: job.buckets.length
              ? job.buckets.map((bucket) => (
                  <p key={`${bucket}/${Boolean(lastPass(job))}`}>
                    <BucketLink bucket={bucket} />
                  </p>
                ))
              : "All",
            "Rate limit": rate ? `${formatBytes(rate)}/s` : "None",
            Gateway: job.gateway ? <Name value={job.gateway} /> : undefined,
          }}
        />
      </Card>
    </>
  );
}
