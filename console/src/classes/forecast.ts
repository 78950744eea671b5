// Estimates the effect of a class rule on new writes and on existing objects.

import { admin } from "../api/client";
import type { Query } from "../api/http";
import type { QueryOf } from "../api/routes";
import type { ClassRule } from "../api-types";
import { plural } from "../format";

export interface Forecast {
  rule: ClassRule;
  summary: string[];
  warnings: string[];
}

type EstimateQuery = QueryOf<"GET /v1/fat/what-if">;

const CONSTRAINTS = [
  "device_class",
  "regions",
  "max_price",
  "max_latency_ms",
  "min_availability",
  "max_copies_per_owner",
] as const satisfies (keyof ClassRule & keyof EstimateQuery)[];
/** This is not a valid class name, so the estimate cannot inherit constraints from an existing class. */
const HYPOTHETICAL_CLASS = ".hypothetical";

/** `before` is the class's current rule. */
export async function forecast(name: string, rule: ClassRule, before?: ClassRule): Promise<Forecast> {
  const constraints = constraintsOf(rule);
  const estimate = (parameters: Pick<EstimateQuery, "class" | "bytes">) =>
    admin("GET", "fat/what-if", {
      query: { copies: rule.copies, zones: rule.zones, ...constraints, ...parameters },
    });
  const warnings = [];
  if ((await estimate({ class: HYPOTHETICAL_CLASS, bytes: rule.chunk_bytes })).short_bytes > 0) {
    warnings.push(
      "Too few vendors meet this rule and have free space. Writes to this class may be rejected.",
    );
  }
  if (before && rule.copies < before.copies) {
    warnings.push(
      `Existing objects are reduced from ${before.copies} to ${plural(rule.copies, "copy", "copies")}. The surplus copies are deleted.`,
    );
  }
  if (rule.copies === 1) warnings.push("With one copy, a single device failure causes data loss.");
  const { summary } = await estimate({ class: name });
  // The what-if API cannot simulate the removal of a constraint.
  if (
    before &&
    CONSTRAINTS.some((constraint) => constraintsOf(before)[constraint] && !constraints[constraint])
  ) {
    summary.push("This forecast still includes the constraints that you removed. Saving removes them.");
  }
  return { rule, summary, warnings };
}

function constraintsOf(rule: ClassRule): Query {
  return Object.fromEntries(
    CONSTRAINTS.map((constraint) => [constraint, String(rule[constraint] ?? "") || undefined]),
  );
}
