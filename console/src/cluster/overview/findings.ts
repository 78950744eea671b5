// Presents the health findings of the metadata leader. The console evaluates nothing itself.

import type { Finding, Status } from "../../api-types.ts";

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
  if (findings.some((it) => it.code === "restore_preview"))
    return { title: "Restore not accepted", tone: "bad" };
  if (findings.some((it) => it.code === "data_lost" || it.code === "data_unreadable"))
    return { title: "Data unavailable", tone: "bad" };
  if (!healthy && !checking) return { title: "At risk", tone: "bad" };
  if (findings.some((it) => it.severity !== "info")) return { title: "Needs attention", tone: "warn" };
  return checking ? { title: "Checking copies", tone: "info" } : { title: "Healthy", tone: "good" };
}

export interface Group {
  cause: Finding;
  consequences: Finding[];
}

/**
 * Puts each finding under its cause, like `group` in admin-api/src/health.rs. The most severe group is first. Causes
 * with the same code are adjacent. The last unhealthy one has their consequences, or else the last.
 */
export function groupsOf(findings: Finding[]): Group[] {
  const groups: Group[] = findings
    .filter((it) => !it.caused_by)
    .map((cause) => ({ cause, consequences: [] }));
  for (const finding of findings.filter((it) => it.caused_by)) {
    const causes = groups.filter(({ cause }) => cause.code === finding.caused_by);
    const group = causes.findLast(({ cause }) => cause.unhealthy) ?? causes.at(-1);
    if (group) group.consequences.push(finding);
    else groups.push({ cause: finding, consequences: [] });
  }
  const rank = ({ cause }: Group) => findings.findIndex((it) => [it.code, it.caused_by].includes(cause.code));
  return groups.sort((a, b) => rank(a) - rank(b));
}

/**
 * Returns the arguments of the finding's command, if it is safe to offer for pasting into a shell. The operator must
 * type a flag that skips a confirmation. A terminal would interpret a control character, even inside quotes.
 */
export function commandOf({ command }: Finding): string[] | undefined {
  return command?.some((it) => /^--(yes|force)$|\p{Cc}/u.test(it)) ? undefined : (command ?? undefined);
}
