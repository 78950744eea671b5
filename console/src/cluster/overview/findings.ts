// Presents the health findings of the metadata leader. The console evaluates nothing itself.

import type { Finding, Status } from "../../api-types";

export type FindingTone = "bad" | "warn" | "info";

export function toneOf({ severity, unhealthy }: Finding): FindingTone {
  if (severity === "info") return "info";
  return severity === "critical" || unhealthy ? "bad" : "warn";
}

/** Returns the overall health as a short title. */
export function verdictOf({ healthy, checking, findings = [] }: Status): {
  title: string;
  tone: FindingTone | "good";
} {
  if (healthy === undefined) return { title: "Status unknown", tone: "warn" };
  if (findings.some((it) => it.code === "data_lost" || it.code === "data_unreadable"))
    return { title: "Data unavailable", tone: "bad" };
  if (!healthy && !checking) return { title: "At risk", tone: "bad" };
  if (findings.some((it) => it.severity !== "info")) return { title: "Needs attention", tone: "warn" };
  return checking ? { title: "Checking copies", tone: "info" } : { title: "Healthy", tone: "good" };
}

/**
 * Returns the `ullage admin` command in a finding's next step, if it is safe to offer for pasting into a shell.
 * Findings about a vendor do not qualify, because an older leader puts its name into the command unchecked. Deleting
 * quarantined copies is irreversible and requires `--yes`, which the operator must type. The commands that
 * change a disk need the operator to choose it, or must run on its machine.
 */
export function commandOf({ code, subject, next_step }: Finding): string | undefined {
  if (subject.kind !== "cluster" || code === "vendor_name_conflict") return undefined;
  const command = /`(ullage admin [\w ./-]+)`/.exec(next_step)?.[1];
  return command && /-quarantined|admin disk (?!list)/.test(command) ? undefined : command;
}
