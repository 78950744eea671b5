// Converts a storage class rule between its admin API form and the values of form fields.

import type { Class, ClassRule } from "../api-types";
import { exactBytes, parseBytes } from "../format";
import { formatPrice, parsePrice } from "../price";
import { defaultWriteQuorum, type Layout } from "./layout";

export type Draft = Record<keyof ClassRule | "name", string> & { layout: "copies" | "shards" };

/** Returns the form values for an existing class, or the defaults for a new one. */
export function draftOf(existing?: Class): Draft {
  return {
    name: existing?.name ?? "",
    layout: existing?.data_shards ? "shards" : "copies",
    // The fields of the other layout are prefilled too, in case the user switches to it.
    copies: String(existing?.parity_shards ? existing.parity_shards + 1 : (existing?.copies ?? 2)),
    data_shards: String(existing?.data_shards ?? 4),
    parity_shards: String(existing?.parity_shards ?? 2),
    // An empty write quorum stands for the layout's default.
    least: existing && existing.least !== defaultWriteQuorum(existing) ? String(existing.least) : "",
    zones: String(existing?.zones || ""),
    pieces: String(existing?.pieces ?? 1),
    chunk_bytes: existing ? exactBytes(existing.chunk_bytes) : "4 MiB",
    device_class: existing?.device_class ?? "",
    max_price: existing?.max_price == null ? "" : formatPrice(existing.max_price),
    regions: existing?.regions.join(", ") ?? "",
    max_latency_ms: String(existing?.max_latency_ms ?? ""),
    min_availability:
      existing?.min_availability == null ? "" : String(Number((existing.min_availability * 100).toFixed(4))),
    max_copies_per_owner: String(existing?.max_copies_per_owner ?? ""),
  };
}

export function layoutOf({ layout, copies, data_shards, parity_shards }: Draft): Layout {
  return layout === "shards"
    ? { data_shards: Number(data_shards), parity_shards: Number(parity_shards) }
    : { copies: Number(copies) };
}

/** Throws if the chunk size or the price is invalid. The browser has already validated the numeric fields. */
export function ruleOf(draft: Draft): ClassRule {
  const optional = (text: string) => (text ? Number(text) : null);
  return {
    ...layoutOf(draft),
    least: optional(draft.least),
    zones: Number(draft.zones),
    pieces: Number(draft.pieces),
    chunk_bytes: parseBytes(draft.chunk_bytes),
    device_class: draft.device_class.trim() || null,
    max_price: parsePrice(draft.max_price) ?? null,
    regions: draft.regions
      .split(",")
      .map((region) => region.trim())
      .filter(Boolean),
    max_latency_ms: optional(draft.max_latency_ms),
    min_availability: draft.min_availability
      ? Number((Number(draft.min_availability) / 100).toFixed(6))
      : null,
    max_copies_per_owner: optional(draft.max_copies_per_owner),
  };
}

/** Describes the class's placement constraints for display. */
export function describeConstraints(existing: Class): string {
  const { device_class, regions, max_price, max_latency_ms, min_availability } = draftOf(existing);
  const constraints = [
    device_class && `${device_class} devices`,
    regions && `in ${regions}`,
    max_price && `price up to ${max_price}`,
    max_latency_ms && `within ${max_latency_ms} ms`,
    min_availability && `${min_availability}% available`,
    existing.max_copies_per_owner && `at most ${existing.max_copies_per_owner} per owner`,
  ];
  return constraints.filter(Boolean).join(" · ") || "None";
}
