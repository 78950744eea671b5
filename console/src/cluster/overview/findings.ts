// What needs an operator, and what to do about it. The advice is that of docs/runbooks, in short.

import { formatBytes, formatDate, formatPercent, plural } from "../../format";
import type { MetadataNode, Status, Vendor } from "../types";

// The thresholds of the alerts RoomLow and BackupOld in docs/monitoring.
const FREE_SHARE_LOW = 0.15;
const FREE_SHARE_CRITICAL = 0.05;
const BACKUP_OLD_MS = 26 * 3_600_000;
/** Some thirty of the leader's heartbeats, at their default interval. */
const NODE_SILENT_MS = 5000;

export interface Finding {
  tone: "bad" | "warn" | "info";
  title: string;
  advice: string;
  command?: string;
  vendors?: Vendor[];
}

/** The worst first. `now` is in Unix milliseconds. */
export function findingsOf(status: Status, vendors: Vendor[], nodes: MetadataNode[], now: number): Finding[] {
  const all = [...ofData(status), ...ofVendors(status, vendors), ...ofNodes(nodes), ...ofChores(status, now)];
  return ["bad", "warn", "info"].flatMap((tone) => all.filter((it) => it.tone === tone));
}

export function isSilent({ leads, silent_ms }: MetadataNode): boolean {
  return !leads && (silent_ms === null || silent_ms > NODE_SILENT_MS);
}

/** The state of the store in a word or two. */
export function verdictOf(
  status: Status,
  findings: Finding[],
): { title: string; tone: Finding["tone"] | "good" } {
  if (status.healthy === undefined) return { title: "State unknown", tone: "warn" };
  if (status.chunks?.lost) return { title: "Data cannot be read", tone: "bad" };
  if (!status.healthy && !status.checking) return { title: "At risk", tone: "bad" };
  if (findings.some((it) => it.tone !== "info")) return { title: "Needs attention", tone: "warn" };
  return status.checking ? { title: "Checking copies", tone: "info" } : { title: "Healthy", tone: "good" };
}

function* ofData({ chunks, waiting, room }: Status): Generator<Finding> {
  if (chunks?.lost) {
    yield {
      tone: "bad",
      title: `${plural(chunks.lost, "chunk has", "chunks have")} no readable copy`,
      advice: "Bring back the vendors that are away, and remove none of them. This names the objects:",
      command: "ullage admin fat lost",
    };
  }
  for (const { reason, chunks } of waiting ?? []) {
    yield {
      tone: "warn",
      title: `${plural(chunks, "chunk waits", "chunks wait")}: ${reason}`,
      advice:
        "If this lasts, add or bring back a vendor that suits their class, or have the class ask for less.",
    };
  }
  if (room.free < room.capacity * FREE_SHARE_LOW) {
    yield {
      tone: room.free < room.capacity * FREE_SHARE_CRITICAL ? "bad" : "warn",
      title: `Only ${formatBytes(room.free)} (${formatPercent(room.free, room.capacity)}) of the room is free`,
      advice: "Invite a vendor, give one another disk, or delete objects and old versions.",
    };
  }
}

function ofVendors(status: Status, all: Vendor[]): Finding[] {
  if (!all.length) {
    return [
      {
        tone: "warn",
        title: "There are no vendors",
        advice: "Invite one on the Vendors page: objects need their room.",
      },
    ];
  }
  const isDrained = (it: Vendor) => it.plan === "drain" && it.room.used + it.room.leased === 0;
  const away = all.filter((it) => it.state !== "alive" && !isDrained(it));
  const findings: Finding[] = [
    {
      tone: "bad",
      title: "Not answering",
      vendors: away.filter((it) => it.plan !== "maintenance"),
      advice: `Start the agent or its server again: its copies count as soon as it is heard.${
        status.chunks?.lost ? "" : " If it is gone for good, remove it."
      }`,
    },
    {
      tone: "info",
      title: "Away for maintenance",
      vendors: away.filter((it) => it.plan === "maintenance"),
      advice: "Its copies are not made again elsewhere until the maintenance is over.",
    },
    {
      tone: "bad",
      title: "A device has failed",
      vendors: all.filter((it) => it.devices.some((device) => device.state !== "ready")),
      advice:
        "Check the disk and its mount. To replace it, name an empty folder at another path in the agent's settings and send SIGHUP.",
    },
    {
      tone: "bad",
      title: "Failed audits",
      vendors: all.filter((it) => status.distrusted?.includes(it.name)),
      advice: "Check its disks. Remove it when it is empty, or trust it again once it is mended.",
    },
    {
      tone: "info",
      title: "Drained",
      vendors: all.filter(isDrained),
      advice: "Switch it off and remove it.",
    },
  ];
  return findings.filter((it) => it.vendors?.length);
}

function* ofNodes(nodes: MetadataNode[]): Generator<Finding> {
  const voters = nodes.filter((it) => it.voter);
  const silent = voters.filter(isSilent);
  const canLoseAnother = voters.length - silent.length - 1 > voters.length / 2;
  for (const { address } of silent) {
    yield {
      tone: canLoseAnother ? "warn" : "bad",
      title: `The metadata node at ${address} is silent`,
      advice: `${canLoseAnother ? "" : "The store stops if one more fails. "}Start it again, with an empty data folder if its disk is lost.`,
    };
  }
}

function* ofChores(
  { outbox, inventories, last_backup, quarantined_bytes }: Status,
  now: number,
): Generator<Finding> {
  const targets = [...(outbox?.failing ?? []), ...(outbox?.full ?? [])];
  if (targets.length) {
    yield {
      tone: "warn",
      title: `Notifications or replication do not reach ${targets.join(", ")}`,
      advice: "This shows what waits, and why:",
      command: "ullage admin target list",
    };
  }
  for (const [name, reason] of Object.entries(inventories?.failures ?? {})) {
    yield {
      tone: "warn",
      title: `The inventory ${name} fails: ${reason}`,
      advice: "Check its destination bucket.",
    };
  }
  if (!last_backup || now - Date.parse(last_backup) > BACKUP_OLD_MS) {
    yield {
      tone: last_backup ? "warn" : "info",
      title: last_backup
        ? `The last backup of the metadata is from ${formatDate(last_backup)}`
        : "The metadata have no backup yet",
      advice: "Make one every night, to a place that does not fail with the metadata nodes:",
      command: "ullage admin backup /mnt/backups --keep 14",
    };
  }
  if (quarantined_bytes) {
    yield {
      tone: "info",
      title: `${formatBytes(quarantined_bytes)} of copies are quarantined since a restore`,
      advice: "Erase them when you are sure that no newer backup will turn up:",
      command: "ullage admin vendor erase-quarantined",
    };
  }
}
