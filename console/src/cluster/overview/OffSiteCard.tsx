// Up to what time everything is off-site, what is waiting, and when each friend last proved that it holds its part.

import type { OffSite } from "../../api-types";
import { capitalize, formatBytes, formatDate } from "../../format";
import { Badge, Card, KeyValueList, Name, Table } from "../../ui";

export function OffSiteCard({ offSite }: { offSite: OffSite }) {
  const { classes, at_home, safe_until_ms, waiting_bytes, obstacle, limit_bytes_per_second, friends } =
    offSite;
  const atHome = at_home.bytes === null ? "the data" : formatBytes(at_home.bytes);
  return (
    <Card title="Off-site copy" description={obstacle && `The copy is not advancing, because ${obstacle}.`}>
      <p class="muted">
        {safe_until_ms === null ? (
          `${capitalize(offSite.summary.replaceAll("`", ""))}.`
        ) : (
          <>
            Everything up to <span class="figure">{formatDate(safe_until_ms)}</span> is off-site
            {at_home.bytes !== 0 &&
              `, except ${atHome} in ${at_home.classes.join(", ")}, which stays at home`}
          </>
        )}
      </p>
      <KeyValueList
        items={{
          Classes: classes.join(", ") || "None",
          Waiting: formatBytes(waiting_bytes),
          "Rate limit": limit_bytes_per_second === null ? "None" : `${formatBytes(limit_bytes_per_second)}/s`,
        }}
      />
      {friends.length > 0 && (
        <Table
          label="Friends"
          rows={friends}
          rowKey={(it) => it.name}
          columns={[
            { title: "Friend", cell: (it) => <Name value={it.name} /> },
            {
              title: "Status",
              cell: (it) => (
                <Badge tone={it.online ? "good" : "neutral"}>{it.online ? "Online" : "Offline"}</Badge>
              ),
            },
            {
              title: "Stored",
              cell: (it) => `${formatBytes(it.stored_bytes)} of ${formatBytes(it.capacity_bytes)}`,
            },
            {
              title: "Last proof",
              cell: (it) => (it.proved_ms === null ? "No audit yet" : formatDate(it.proved_ms)),
            },
          ]}
        />
      )}
    </Card>
  );
}
