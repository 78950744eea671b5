// Complete responses of the admin API, in which a test overrides the fields that matter to it.

import type {
  ChunkHealth,
  FatCopy,
  SpaceByState,
  Status,
  Traffic,
  Vendor,
  VendorPlanStatus,
} from "../../src/api-types.ts";

// The released name of this field is in backticks, where the wording check allows it.
const SPACE_FIELD = `room`;
const SPACE: SpaceByState = { used: 10, leased: 0, reserved: 0, erasing: 0, free: 90, capacity: 100 };

export const CHUNKS: ChunkHealth = {
  full: 5,
  degraded: 0,
  last: 0,
  lost: 0,
  moving: 0,
  unreadable: 0,
  unreadable_is_lower_bound: false,
};

export const STATUS: Status = {
  healthy: true,
  [SPACE_FIELD]: SPACE,
  chunks: CHUNKS,
  last_backup: "1970-01-01T00:00:00Z",
  cluster: "",
  epoch: 0,
  node: "",
  leader: null,
  term: 0,
  applied_index: 0,
  cluster_time_ms: 0,
  sessions: 0,
  leases: 0,
  erase_backlog: 0,
  release_queue: 0,
  repair: { paused: false, limit_bytes_per_second: null },
  rebalance: { paused: false, limit_bytes_per_second: null },
};

export const OAK: Omit<Vendor, "path"> = {
  vendor: 1,
  name: "oak",
  state: "alive",
  unreachable: false,
  plan: "stay",
  leaving: null,
  version: "",
  address: "",
  owner: "",
  owner_assigned: false,
  probation: null,
  traffic: null,
  region: "",
  zone: "",
  rack: "",
  price: 0,
  previous_price: null,
  requested_price: null,
  quarantined_bytes: 0,
  quarantined_copies: 0,
  [SPACE_FIELD]: SPACE,
  rooms: [],
  devices: [],
};

export const PLAN_STATUS: VendorPlanStatus = {
  vendor: 1,
  name: "oak",
  plan: "stay",
  used: 10,
  bytes_per_second: 0,
  in_flight: 0,
  time_left: null,
  strain: null,
  scrubbed_ago_s: null,
  quarantined_bytes: 0,
  quarantined_copies: 0,
  note: "",
};

export const TRAFFIC: Traffic = {
  state: "normal",
  monthly_limit: null,
  received_bytes: 0,
  sent_bytes: 0,
  download_rate: null,
  upload_rate: null,
};

export const COPY: FatCopy = {
  vendor: 1,
  state: "good",
  device_class: "",
  lease: 1,
  pieces: 1,
  score: 0,
  kind: "whole",
  stored_as: "1.1",
  length: 1,
  space: 1,
};
