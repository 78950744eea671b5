// Estimates the effect of a class rule on new writes and on existing objects.

import { admin } from "../api/client";
import type { Query } from "../api/http";
import type { QueryOf } from "../api/routes";
import type { ClassRule } from "../api-types";
import { withDecimalPrices } from "../price";
import { describeLayout, lossesSurvived, needsConversion, vendorsOf } from "./layout";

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
  const layout = {
    copies: rule.copies ?? undefined,
    data_shards: rule.data_shards ?? undefined,
    parity_shards: rule.parity_shards ?? undefined,
  };
  const estimate = (parameters: Pick<EstimateQuery, "class" | "bytes">) =>
    admin("GET", "fat/what-if", {
      query: { ...layout, zones: rule.zones, ...constraints, ...parameters },
    });
  const warnings = [];
  if ((await estimate({ class: HYPOTHETICAL_CLASS, bytes: rule.chunk_bytes })).short_bytes > 0) {
    warnings.push(
      "Too few vendors meet this rule and have free space. Writes to this class may be rejected.",
    );
  }
  if (before && needsConversion(before, rule)) {
    const weaker =
      lossesSurvived(rule) < lossesSurvived(before) ? " They will survive fewer lost vendors." : "";
    warnings.push(
      `Existing objects are converted from ${describeLayout(before)} to ${describeLayout(rule)} in the background.${weaker}`,
    );
  } else if (before && vendorsOf(rule) < vendorsOf(before)) {
    warnings.push(
      `Existing objects are reduced from ${before.copies} to ${describeLayout(rule)}. The surplus copies are deleted.`,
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
  return { rule, summary: summary.map(withDecimalPrices), warnings };
}

function constraintsOf(rule: ClassRule): Query {
  return Object.fromEntries(
    CONSTRAINTS.map((constraint) => [constraint, String(rule[constraint] ?? "") || undefined]),
  );
}
