// How much more a store with disks can hold, and how many failures it survives. The metadata leader computes both.

import type { Protection } from "../../api-types";
import { formatBytes, formatCount, plural } from "../../format";
import { Card, KeyValueList } from "../../ui";

export function ProtectionCard({ protection }: { protection: Protection }) {
  const { layout, written_as, checking } = protection;
  const online = (count: number, total: number, noun: string) =>
    `${formatCount(count)} of ${plural(total, noun)}`;
  return (
    <Card
      title="Usable space and protection"
      description={
        checking && "Disks are starting or chunks are being counted, so these figures may be too low."
      }
    >
      <p class="muted">
        <span class="figure">{formatBytes(protection.usable_bytes)}</span> more can be stored
      </p>
      <KeyValueList
        items={{
          Layout: layout,
          "New objects":
            written_as === layout ? undefined : written_as ? `Written as ${written_as}` : "Cannot be written",
          Online: `${online(protection.disks_online, protection.disks, "disk")}, ${online(protection.machines_online, protection.machines, "machine")}`,
          Data: describeTolerance(protection.data),
          Metadata: describeTolerance(protection.metadata),
        }}
      />
    </Card>
  );
}

function describeTolerance({ disks, machines }: Protection["data"]): string {
  if (!disks && !machines) return "No disk or machine may fail";
  return machines
    ? `${plural(disks, "disk")} or ${plural(machines, "machine")} may fail`
    : `${plural(disks, "disk")} may fail, but no machine`;
}
