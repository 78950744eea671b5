// The admin API's documents (gateway/src/api/admin/), as far as these pages read them. Sizes are in bytes.

import type { Id } from "../api/http";

export type RoomState = "used" | "leased" | "reserved" | "erasing" | "free";
export type Room = Record<RoomState | "capacity", number>;

/** /v1/status. What is optional is absent while the leader cannot tell, or if there is none of it. */
export interface Status {
  summary?: string;
  healthy?: boolean;
  checking?: boolean;
  /** The most severe first. */
  findings?: Finding[];
  chunks?: Record<"full" | "degraded" | "last" | "lost" | "moving" | "unreadable", number> | null;
  distrusted?: string[];
  last_backup?: string;
  moves?: MoveTally[];
  waiting?: { reason: string; chunks: number }[];
  vendors?: VendorUpkeep[];
  room: Room;
}

/** See docs/health.md. */
export interface Finding {
  code: string;
  severity: "info" | "warning" | "critical";
  unhealthy: boolean;
  subject: { kind: string; name: string; vendor?: Id; device?: number };
  cause: string;
  /** Commands are in backticks. */
  next_step: string;
}

/** Counted since the present leader was elected. */
export interface MoveTally {
  reason: string;
  copies: number;
  bytes: number;
  failed: number;
  in_flight: number;
}

export interface VendorUpkeep {
  vendor: Id;
  plan: Vendor["plan"];
  /** Of copies that went from it lately. */
  bytes_per_second: number;
  in_flight: number;
  time_left: string | null;
  strain: "full" | "device" | "queue" | null;
  scrubbed_ago_s: number | null;
  maintenance_until?: string;
  note: string;
}

/** An entry of /v1/vendors, joined with what /v1/status and /v1/paths say of it. */
export interface Vendor {
  vendor: Id;
  name: string;
  state: "alive" | "stale" | "dead" | "revoked";
  /** It sends heartbeats, but no gateway can reach it. `state` is then "stale" or "dead". */
  unreachable: boolean;
  plan: "stay" | "drain" | "maintenance" | "given up" | "removed";
  version: string;
  /** "outbound-only" for a vendor that accepts no connections. */
  address: string;
  owner: string;
  /** Counts of audits; null if the vendor is not on probation. */
  probation: { passed: number; required: number } | null;
  /** The use of its monthly traffic limit; null if the vendor has not reported it. */
  traffic: { state: "normal" | "near_limit" | "at_limit" | "exhausted" } | null;
  region: string;
  zone: string;
  rack: string;
  /** In millionths of a unit of money per GiB and month. */
  price: number;
  room: Room;
  devices: Device[];
  upkeep?: VendorUpkeep;
  path?: Path;
}

export interface Device {
  device: number;
  class: string;
  capacity: number;
  free: number;
  state: "ready" | "read-only" | "gone";
  path: string;
}

/** An entry of /v1/paths. Times and speeds are 0 until they are measured; shares go from 0 to 1. */
export interface Path {
  vendor: Id;
  score: number;
  rtt_us: number | null;
  hops: number | null;
  loss: number;
  latency_us: number;
  read_latency_us: number;
  bytes_per_second: number;
  read_bytes_per_second: number;
  failure_rate: number;
  direct: boolean;
  discarded: string | null;
}

/** A member of /v1/metad. */
export interface MetadataNode {
  node: string;
  address: string;
  voter: boolean;
  leads: boolean;
  silent_ms: number | null;
}

/** An entry of /v1/audits. */
export type Audits = { vendor: Id } & Record<"passed" | "wrong" | "slow" | "offline" | "cannot_tell", number>;

export type ObjectName = { bucket: string; key: string; version?: string };

/** /v1/fat/object */
export interface FatObject {
  length: number;
  class: string;
  stored: string;
  chunks: Chunk[];
}

export interface Chunk {
  chunk: string;
  offset: number;
  length: number;
  copies: { vendor: Id; state: "good" | "leaving" | "away" | "bad" | "erasing" }[];
}

/** /v1/fat/why */
export interface Why {
  summary: string;
  vendors: { vendor: Id; name: string; copies: number; why: string[] }[];
  others: string[];
  chunks: {
    offset: number;
    selections: { moved_to: string | null; weighed: { vendor: Id; name: string; why: string }[] }[];
  }[];
}

/** An entry of /v1/fat/history; `from` and `to` are vendors' names, or empty. */
export interface CopyEvent {
  chunk: string;
  at: string;
  ago_s: number;
  event: string;
  from: string;
  to: string;
  reason: string;
}

/** /v1/fat/what-if */
export interface WhatIf {
  /** The first sentence is the rule of a class; the others are about moves. */
  summary: string[];
  vendors: { vendor: Id; name: string; moved: number }[];
  moves: { short: Record<string, number>; sole: number };
}

/** A page of /v1/fat/user. */
export interface OwnObjects {
  objects: (ObjectName & { length: number; class: string; place: string })[];
}
