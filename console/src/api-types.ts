// Generated from the admin-api crate. Do not edit: see docs/reference/admin-api.md.

/** A numeric ID. The console parses it as a string if a number cannot hold it exactly. */
export type Id = number | string;

/** An access key. The API never returns secret keys. */
export interface AccessKey {
  /** The access key. */
  access_key: string;
  /** The ID of its user. */
  user: Id;
}

/** An account, which owns buckets and users. */
export interface Account {
  /** The access key of its root user. Present only if the request set it. */
  access_key?: string | null;
  /** The account's 12-digit ID. */
  account: string;
  /** Its canonical user ID for S3 ACLs. */
  canonical_id: string;
  /** Its email address. */
  email: string | null;
  /** The account's name. */
  name: string;
}

/** The new quota of an account. */
export interface AccountQuota {
  /** The account's name or ID. */
  account: string;
  /** The quota in bytes. Null removes it. */
  bytes: Quantity | null;
}

/** The new rate limits of an account. A limit that is null or absent is removed. */
export interface AccountRateLimit {
  /** The account's name or ID. */
  account: string;
  /** Uploaded plus downloaded bytes per second at each gateway, at least 64 KiB. */
  bytes_per_second?: Quantity | null;
  /** S3 requests per second at each gateway, at least 1. */
  requests_per_second?: number | null;
}

/** An account with its usage and quota. */
export interface AccountUsage {
  /** The access key of its root user. Present only if the request set it. */
  access_key?: string | null;
  /** The account's 12-digit ID. */
  account: string;
  /** The plaintext bytes of all versions and parts in its buckets. */
  bytes: number | null;
  /** The limit on uploaded plus downloaded bytes per second at each gateway, or null for no limit. */
  bytes_per_second: number | null;
  /** Its canonical user ID for S3 ACLs. */
  canonical_id: string;
  /** Its email address. */
  email: string | null;
  /** The account's name. */
  name: string;
  /** The limit on `bytes`, or null for no limit. */
  quota_bytes: number | null;
  /** The limit on S3 requests per second at each gateway, or null for no limit. */
  requests_per_second: number | null;
}

/** Rights to the admin API and the console. */
export type AdminAccess = "none" | "readonly" | "full";

/** What a request changed, or would change in a dry run. */
export interface AppliedChanges {
  /** Always true: all changes of a request take effect together. */
  atomic: boolean;
  /** Whether the entity did not exist before. */
  created: boolean;
  /** The settings that differed: `statements`, `policies`, `groups`, `boundary`, `tags` or `enabled`. `policy` and `secret_key` are listed whenever the request sets them. */
  settings: string[];
}

/** The price to approve. */
export interface Approval {
  /** The price that the vendor has requested. Required if the vendor has raised its requested price. */
  price?: number | null;
}

/** The result of approving a price. */
export interface ApprovedPrice {
  /** The approved price, in millionths of the cluster's currency per GiB-month. */
  price: number;
  /** The vendor's ID. */
  vendor: Id;
}

/** The data that has no off-site copy. */
export interface AtHome {
  /** The size of their data, or null if it has not been counted. */
  bytes: number | null;
  /** The defined storage classes that are not kept off-site. */
  classes: string[];
}

/** Storage audit counts by result. */
export interface AuditCounts {
  /** Audits that were inconclusive. */
  cannot_tell: number;
  /** Audits during which it was offline. */
  offline: number;
  /** Audits that the vendor passed. */
  passed: number;
  /** Audits with a late response. */
  slow: number;
  /** Audits with a wrong response. */
  wrong: number;
}

/** A vendor that stores a copy of the metadata's backup. */
export interface BackupHolder {
  /** The size of its backup files, including those from before a restore. */
  bytes: number;
  /** Whether it is online, and its copy is complete. */
  current: boolean;
  /** The vendor's name. */
  name: string;
  /** The vendor's ID. */
  vendor: Id;
}

/** The keys for one file of a backup. */
export interface BackupKeys {
  /** Maps the ID of each secret to the key that is derived from it. Both are hexadecimal. */
  keys: Record<string, string>;
}

/** The progress of a continuous backup. */
export interface BackupProgress {
  /** Whether the last attempt to take a full backup, or to delete expired files, failed. */
  failing: boolean;
  /** The backup can restore the writes up to this time, in milliseconds since 1970. It is 0 if no full backup has succeeded. */
  time_ms: number;
}

/** A bucket with its usage. */
export interface Bucket {
  /** The plaintext bytes of all versions. */
  bytes: number;
  /** When it was created, in milliseconds since 1970. */
  created_ms: number;
  /** The number of delete markers. */
  delete_markers: number;
  /** The bucket's name. */
  name: string;
  /** The number of keys whose current version is not a delete marker. */
  objects: number;
  /** The plaintext bytes of their parts, which `bytes` does not include. */
  part_bytes: number;
  /** The limit on the sum of `bytes` and `part_bytes`, or null for no limit. */
  quota_bytes: number | null;
  /** The limit on `versions`, or null for no limit. */
  quota_objects: number | null;
  /** Its region. */
  region: string;
  /** The number of open multipart uploads. */
  uploads: number;
  /** `off`, `enabled` or `suspended`. */
  versioning: string;
  /** The number of object versions, including noncurrent ones. */
  versions: number;
}

/** A bucket with its usage and policy. */
export interface BucketDetails {
  /** The plaintext bytes of all versions. */
  bytes: number;
  /** When it was created, in milliseconds since 1970. */
  created_ms: number;
  /** The number of delete markers. */
  delete_markers: number;
  /** The bucket's name. */
  name: string;
  /** The number of keys whose current version is not a delete marker. */
  objects: number;
  /** The plaintext bytes of their parts, which `bytes` does not include. */
  part_bytes: number;
  /** The bucket policy document, or null if there is none. */
  policy: unknown;
  /** The limit on the sum of `bytes` and `part_bytes`, or null for no limit. */
  quota_bytes: number | null;
  /** The limit on `versions`, or null for no limit. */
  quota_objects: number | null;
  /** The users and roles that got a name in the policy after it was saved. They lack its grants until it is saved again. */
  recreated_principals?: string[];
  /** Its region. */
  region: string;
  /** The storage class of new objects whose request specifies none. */
  storage_class: string;
  /** The number of open multipart uploads. */
  uploads: number;
  /** `off`, `enabled` or `suspended`. */
  versioning: string;
  /** The number of object versions, including noncurrent ones. */
  versions: number;
}

/** A page of buckets. */
export interface BucketPage {
  /** The buckets on this page. */
  buckets: Bucket[];
  /** The cursor of the next page, or null on the last page. */
  next: string | null;
}

/** The new quotas of a bucket. A quota that is omitted or null is removed. */
export interface BucketQuota {
  /** The limit on the plaintext bytes of all versions and parts. */
  bytes?: Quantity | null;
  /** The limit on the number of object versions. */
  objects?: number | null;
}

/** The settings to apply to a bucket. Settings that are omitted keep their values. */
export interface BucketSettingsUpdate {
  /** The new bucket policy document. */
  policy?: unknown;
  /** The new default storage class. Existing objects keep their class. */
  storage_class?: string | null;
  /** The new versioning state. */
  versioning?: VersioningUpdate | null;
}

/** A vendor that was evaluated in a selection. */
export interface CandidateExplanation {
  /** The value behind the verdict. Depending on the verdict, it is a time, a size, a price or a count. */
  figure: number;
  /** The vendor's name. */
  name: string;
  /** The vendor's score at that time. */
  score: number;
  /** The vendor's ID. */
  vendor: Id;
  /** The outcome, such as `selected`, `spare`, `slow` or `no-room`. */
  verdict: string;
  /** The verdict in human-readable form. */
  why: string;
}

/** The selections of vendors for one chunk. */
export interface ChunkExplanation {
  /** The chunk's ID, as `LEASE.COUNTER`. */
  chunk: string;
  /** The chunk's plaintext size in bytes. */
  length: number;
  /** The position of its first byte in the object. */
  offset: number;
  /** The selection for the write, then those for moves. Empty if none was recorded. */
  selections: SelectionExplanation[];
  /** The shards that vendors store now. Empty if the chunk is stored as whole copies. */
  shards: StoredShard[];
  /** The names of the vendors that store a copy now. */
  vendors: string[];
}

/** Chunk counts by redundancy. */
export interface ChunkHealth {
  /** Under-replicated chunks that have more than one copy left. */
  degraded: number;
  /** Fully replicated chunks, including `moving` ones. */
  full: number;
  /** Chunks with only one of several copies left. */
  last: number;
  /** Chunks without a readable copy. */
  lost: number;
  /** Chunks with a copy that must move to another vendor. */
  moving: number;
  /** Chunks whose copies are all offline but not declared lost. They are also included in the other counts. */
  unreadable: number;
  /** The leader is still counting `unreadable`, or its release does not count it. */
  unreadable_is_lower_bound: boolean;
}

/** A storage class. */
export interface Class {
  /** The plaintext size of a chunk in bytes. */
  chunk_bytes: number;
  /** The replication factor. For an erasure-coded class, the total number of shards. */
  copies: number;
  /** The number of data shards. Absent for a replicated class. */
  data_shards?: number | null;
  /** The required device class, or null for any. */
  device_class: string | null;
  /** The write quorum, in copies or shards. */
  least: number;
  /** The maximum number of copies of a chunk on vendors with the same owner. Gateways without this feature omit the field. */
  max_copies_per_owner: number | null;
  /** The maximum round-trip time from the writing gateway to a vendor, in milliseconds. */
  max_latency_ms: number | null;
  /** The maximum vendor price, in millionths of the cluster's currency per GiB-month. */
  max_price: number | null;
  /** The minimum recent availability of a vendor, from 0 to 1. */
  min_availability: number | null;
  /** The name that S3 clients specify as the storage class. */
  name: string;
  /** Its chunks get one more copy at a friend. Absent if false. */
  off_site?: boolean;
  /** The number of parity shards. Absent for a replicated class. */
  parity_shards?: number | null;
  /** The minimum number of pieces into which a vendor splits a chunk. */
  pieces: number;
  /** The allowed regions. An empty list allows all. */
  regions: string[];
  /** A number that increases with each change of the class. */
  settings_version: number;
  /** The narrower layout that large objects get because there are too few vendors or zones. Present only in the list of classes, and only for such an erasure-coded class. */
  written_as?: WrittenLayout | null;
  /** The minimum number of zones that the copies span. */
  zones: number;
}

/** The complete rule of a storage class. */
export interface ClassRule {
  /** The plaintext size of a chunk in bytes. */
  chunk_bytes: Quantity;
  /** The replication factor. A rule has either this field, or `data_shards` and `parity_shards`. */
  copies?: number | null;
  /** The number of data shards of an erasure-coded class, at least 2. Requires `parity_shards`. */
  data_shards?: number | null;
  /** The required device class. */
  device_class?: string | null;
  /** The write quorum. The default is more than half of `copies`, or the data shards plus half of the parity shards, rounded up. */
  least?: number | null;
  /** The maximum number of copies of a chunk on vendors with the same owner. Null removes the limit, and omitting the field keeps it. */
  max_copies_per_owner?: number | null;
  /** The maximum round-trip time from the writing gateway to a vendor, in milliseconds. */
  max_latency_ms?: Quantity | null;
  /** The maximum vendor price, in millionths of the cluster's currency per GiB-month. */
  max_price?: number | null;
  /** The minimum recent availability of a vendor, from 0 to 1. */
  min_availability?: Share | null;
  /** The number of parity shards of an erasure-coded class, at least 1. Requires `data_shards`. */
  parity_shards?: number | null;
  /** The minimum number of pieces into which a vendor splits a chunk. */
  pieces: number;
  /** The allowed regions. */
  regions?: string[] | null;
  /** The minimum number of zones that the copies span. */
  zones: number;
}

/** The settings of a storage class to change. The others keep their values. */
export interface ClassUpdate {
  /** The plaintext size of a chunk in bytes. */
  chunk_bytes?: Quantity | null;
  /** The names of fields to reset to their defaults. */
  clear?: string[];
  /** The replication factor. It makes an erasure-coded class replicated. */
  copies?: number | null;
  /** The number of data shards of an erasure-coded class, at least 2. Requires `parity_shards`. */
  data_shards?: number | null;
  /** The required device class. */
  device_class?: string | null;
  /** The write quorum. If it is omitted, a change to, from or between erasure-coded layouts resets it to its default. */
  least?: number | null;
  /** The maximum number of copies of a chunk on vendors with the same owner. */
  max_copies_per_owner?: number | null;
  /** The maximum round-trip time from the writing gateway to a vendor, in milliseconds. */
  max_latency_ms?: Quantity | null;
  /** The maximum vendor price, in millionths of the cluster's currency per GiB-month. */
  max_price?: number | null;
  /** The minimum recent availability of a vendor, from 0 to 1. */
  min_availability?: Share | null;
  /** Whether all old and new chunks get one more copy at a friend. `false` deletes those copies. */
  off_site?: boolean | null;
  /** The number of parity shards of an erasure-coded class, at least 1. Requires `data_shards`. */
  parity_shards?: number | null;
  /** The minimum number of pieces into which a vendor splits a chunk. */
  pieces?: number | null;
  /** The allowed regions. */
  regions?: string[] | null;
  /** The minimum number of zones that the copies span. */
  zones?: number | null;
}

/** A backup that the client has stored. */
export interface CompletedBackup {
  /** When the backup began, in milliseconds since 1970. */
  time_ms: number;
}

/** The result of confirming the date. */
export interface ConfirmedDate {
  /** The Unix time that lifecycle rules now trust, in milliseconds. */
  time_ms: number;
}

/** The settings and progress of converting chunks to the layout of their class. */
export interface ConversionState {
  /** The chunks that are not yet in the layout of their class. */
  chunks_remaining: number;
  /** Why the last conversion failed, or null if the last pass over the remaining chunks had no failure. */
  last_failure: string | null;
  /** The rate limit for the whole cluster, or null for no limit. */
  limit_bytes_per_second: number | null;
  /** Whether these moves are paused. */
  paused: boolean;
}

/** A user that was just created. */
export interface CreatedUser {
  /** Its access key. */
  access_key: string;
  /** The user's name. */
  name: string;
  /** The user's ID. */
  user: Id;
}

/** The operator's statement about the date. */
export interface DateConfirmation {
  /** Whether the time for which the store was stopped counts towards the age of its objects. Overdue objects then expire at once. */
  count_downtime?: boolean;
  /** Today's date in any time zone, such as 2027-01-31. The request fails if the gateway's clock shows another day. */
  today: string;
}

/** The result of a deletion. */
export interface Deleted {
  /** The user's name, the account's ID or the access key. */
  deleted: string;
}

/** The progress of a class's deletion. */
export interface DeletedClass {
  /** False while the scan for uses of the class continues. */
  deleted: boolean;
  /** The class's name. */
  name: string;
}

/** The deleted data that has not been erased yet. */
export interface DeletedData {
  /** All data that was deleted after this Unix time is still stored, except checked-out objects. It is 0 if nothing has been erased yet, and null without a delay. */
  complete_since_ms: number | null;
  /** How long deleted data is kept if its space is not needed. */
  delay_ms: number;
  /** The space that it occupies on all vendors. This is part of the free space. */
  retained_bytes: number;
}

/** The deletion delay, and the deleted data on each vendor. */
export interface DeletionDelay {
  /** All data that was deleted after this Unix time is still stored, except checked-out objects. It is 0 if nothing has been erased yet, and null without a delay. */
  complete_since_ms: number | null;
  /** How long deleted data is kept if its space is not needed. */
  delay_ms: number;
  /** The space that it occupies on all vendors. This is part of the free space. */
  retained_bytes: number;
  /** The vendors that keep deleted data. */
  vendors: RetainedOnVendor[];
}

/** The desired state of a group. */
export interface DesiredGroup {
  /** Whether to only report what would change. The policies do not have to exist yet. */
  dry_run?: boolean;
  /** The group's name. */
  name: string;
  /** The names of all its managed policies. If omitted, they are left unchanged. */
  policies?: string[] | null;
}

/** The desired state of a managed policy. */
export interface DesiredManagedPolicy {
  /** The policy document as an object. */
  document: unknown;
  /** Whether to only report what would change. */
  dry_run?: boolean;
  /** The policy's name. */
  name: string;
}

/** The desired IAM settings of an existing user. Omitted settings are left unchanged. */
export interface DesiredUserAccess {
  /** The name of the managed policy that is its permissions boundary, or `none`. */
  boundary?: string | null;
  /** Whether to only report what would change. The user, policies and groups do not have to exist yet. */
  dry_run?: boolean;
  /** The names of all its groups. */
  groups?: string[] | null;
  /** Whether each of these access keys is active. */
  keys?: Record<string, boolean>;
  /** The names of all its managed policies. */
  policies?: string[] | null;
  /** The user's own policy: `readwrite`, `readonly`, `none`, or a policy document. */
  policy?: unknown;
  /** A new secret key for each of these access keys. */
  secrets?: Record<string, string>;
  /** Tags to add or replace. */
  tags?: Record<string, string>;
  /** The user's name. */
  user: string;
}

/** A storage device of a vendor. */
export interface Device {
  /** The bytes that it stores plus `free`. */
  capacity: number;
  /** The device class, such as `hdd`. */
  class: string;
  /** The device's number within its vendor. */
  device: number;
  /** The free bytes of its file system, or null if the vendor has not reported them. */
  file_system_free: number | null;
  /** The bytes that it can still store. */
  free: number;
  /** The bytes that it leaves free on that file system, or null if the vendor has not reported them. */
  keep_free: number | null;
  /** Its directory on the vendor's machine, or empty if that is unknown. */
  path: string;
  /** `ready`, `read-only` or `gone` (offline). */
  state: string;
}

/** A vendor's space on the devices of one class. */
export interface DeviceClassSpace {
  /** The total in bytes. */
  capacity: number;
  /** The device class, such as `hdd`. */
  device_class: string;
  /** Bytes of copies that are awaiting deletion. */
  erasing: number;
  /** Bytes that are available. */
  free: number;
  /** Bytes that gateways have leased for writes. */
  leased: number;
  /** Bytes that users have reserved and not leased yet. */
  reserved: number;
  /** Bytes that copies occupy. */
  used: number;
}

/** A disk of a node, or a `--disk` path without one. */
export interface Disk {
  /** Its capacity in bytes. */
  capacity: number;
  /** Why it is not working or why its drain is blocked, or empty. */
  cause: string;
  /** Whether it is being drained, also if `state` shows a fault. */
  draining: boolean;
  /** I/O errors and damaged copies since its node started, or null if the node does not report it. */
  errors: number | null;
  /** The name of the node. */
  machine: string;
  /** Whether it holds a current mirror of the metadata. */
  metadata_mirror: boolean;
  /** The name of that vendor, or empty. */
  name: string;
  /** The path that was given to `--disk`. */
  path: string;
  /** Seconds since its last complete scrub, or null if none is known. */
  scrubbed_ago_s: number | null;
  /** `online`, `starting`, `draining`, `read-only`, `offline`, `missing`, `empty`, `hung`, `failed`, `replaced` or `removed`. */
  state: string;
  /** Bytes that copies and shards occupy. */
  used: number;
  /** The ID of its vendor, or null if the path has none. */
  vendor: Id | null;
}

/** The result of ending the quarantine. */
export interface EndedQuarantine {
  /** Always true: vendors may now delete the quarantined copies. */
  erased: boolean;
}

/** The body of every response whose status is not 200. */
export interface ErrorBody {
  /** A stable, machine-readable identifier, such as `NotFound`. */
  code: string;
  /** The finding `metadata_no_quorum` or `metadata_starting`. Present only if no metadata leader responds. */
  findings?: Finding[];
  /** Always false. Present only if no metadata leader responds. */
  healthy?: boolean | null;
  /** A human-readable explanation. Its wording may change. */
  message: string;
  /** The cluster's state in one sentence. Present only if no metadata leader responds. */
  summary?: string | null;
}

/** The estimated effect of a change. */
export interface Estimate {
  /** The size of the data to store, in bytes. */
  bytes: number;
  /** The storage class. */
  class: string;
  /** Usable space, fault tolerance, repair traffic and conversion. */
  layout: EstimatedLayout | null;
  /** Their cost for 30 days, in millionths of the cluster's currency. */
  month_micro: number;
  /** The moves of existing copies that the change would cause. */
  moves: EstimatedMoves;
  /** The disk space that all copies would occupy, in bytes. */
  room: number;
  /** The part of `bytes` for which there is no space. */
  short_bytes: number;
  /** The estimate as human-readable sentences. */
  summary: string[];
  /** All vendors, with what they would store or why they are not eligible. */
  vendors: EstimatedVendor[];
}

/** The conversion of stored chunks between copies and shards, or to another number of shards. */
export interface EstimatedConversion {
  /** The number of chunks to convert. */
  chunks: number;
  /** The disk space of the present layout, which would be freed. */
  freed_bytes: number;
  /** The bytes that gateways would read. */
  read_bytes: number;
  /** The bytes that gateways would write, which is also the disk space of the new layout. */
  written_bytes: number;
}

/** The costs and the protection of a class's copies or shards. */
export interface EstimatedLayout {
  /** The conversion of stored chunks that the change would cause. */
  conversion: EstimatedConversion;
  /** The bytes that repair would transfer if the removed vendors were lost instead of drained. */
  repair_bytes: number;
  /** The bytes that repair transfers for each byte of disk space that is lost. */
  repair_factor: number;
  /** The disk space that a large object occupies, as a percentage of its size. */
  space_percent: number;
  /** The bytes of large objects that fit into the space that is free now. */
  usable_bytes: number;
  /** The number of vendors that may be lost at the same time without losing data. */
  vendor_losses: number;
  /** The number of whole zones that may be lost at the same time, as far as the class guarantees it. */
  zone_losses: number;
}

/** The moves of existing copies that a change would cause. */
export interface EstimatedMoves {
  /** Whether all copies were examined. Otherwise the figures are extrapolated. */
  all: boolean;
  /** The bytes to move. */
  bytes: number;
  /** The rate that `seconds` assumes. */
  bytes_per_second: number | null;
  /** The number of copies to move. */
  copies: number;
  /** The number of copies that were examined. */
  looked_at: number;
  /** How long the moves would take, or null if no rate is known. */
  seconds: number | null;
  /** The number of chunks for which a required copy could not be placed, by reason. */
  short: Record<string, number>;
  /** Chunks that would be lost if the vendors disappeared without a drain. */
  sole: number;
}

/** The estimated effect of a change on one vendor. */
export interface EstimatedVendor {
  /** Their cost for 30 days, in millionths of the cluster's currency. */
  month_micro: number;
  /** The bytes of existing copies that would move to this vendor. */
  moved: number;
  /** The vendor's name. */
  name: string;
  /** Its price, in millionths of the cluster's currency per GiB-month. */
  price: number;
  /** Why the vendor is not eligible, or null if it is. */
  refused: string | null;
  /** Its region. */
  region: string;
  /** The disk space that copies of the new data would occupy on this vendor, in bytes. */
  room: number;
  /** The vendor's ID. */
  vendor: Id;
  /** Its zone. */
  zone: string;
}

/** The new duration of a reservation. */
export interface Extension {
  /** How long the reservation lasts from now, in seconds. */
  seconds: Quantity;
}

/** How many more disks, or else machines, may fail at the same time. Both are lower bounds. */
export interface FailuresTolerated {
  /** The number of disks. Paths on one drive count as one disk. */
  disks: number;
  /** Some drives cannot be identified, so more disks may be tolerated. The finding `drives_unknown` names the paths. */
  drives_unknown: boolean;
  /** The number of machines. */
  machines: number;
}

/** A chunk of an object. */
export interface FatChunk {
  /** The chunk's ID, as `LEASE.COUNTER`. */
  chunk: string;
  /** Its copies. For an erasure-coded chunk, each one is a shard. */
  copies: FatCopy[];
  /** The number of the object's bytes that it holds. */
  length: number;
  /** The position of its first byte in the object. */
  offset: number;
  /** How it is erasure-coded. Absent if it is stored as whole copies. */
  stripe?: FatStripe | null;
}

/** A copy of a chunk. */
export interface FatCopy {
  /** The class of the devices that store it. */
  device_class: string;
  /** `whole` (the entire chunk), `data` or `parity` (a shard), `off_site` (the entire chunk, at a friend), or `superseded` (left from the layout before a conversion, and being deleted). */
  kind: string;
  /** The ID of the lease under which it was written. */
  lease: Id;
  /** Its size in bytes, without encryption overhead. */
  length: number;
  /** The number of pieces into which the vendor split it. */
  pieces: number;
  /** The vendor's score when it was selected. */
  score: number;
  /** The shard's number, counted from 0 with the data shards first. Absent unless `kind` is `data` or `parity`. */
  shard?: number | null;
  /** The bytes that it occupies on the vendor's devices. */
  space: number;
  /** `good`, `bad` (damaged), `erasing` (being deleted), `leaving` (being moved) or `away` (its vendor was declared lost). */
  state: string;
  /** The chunk ID under which the vendor stores it. Each shard has its own. */
  stored_as: string;
  /** The ID of the vendor that stores it. */
  vendor: Id;
}

/** A page of the copies that the FAT records for a vendor. */
export interface FatCopyPage {
  /** The copies on this page. */
  copies: ListedCopy[];
  /** The cursor of the next page. Absent on the last page. */
  next?: string | null;
}

/** An object version and its chunks. */
export interface FatObject {
  /** The past time that the response describes (RFC 3339). Absent for the present. */
  at?: string | null;
  /** The object's bucket. */
  bucket: string;
  /** Its chunks in order. */
  chunks: FatChunk[];
  /** Its storage class. */
  class: string;
  /** Its entity tag. */
  etag: string;
  /** Whether the object is small enough to be stored inline in the metadata. */
  inline: boolean;
  /** The object's key. */
  key: string;
  /** The object's size in bytes. */
  length: number;
  /** When this version was stored (RFC 3339). */
  stored: string;
  /** The version ID. */
  version: string;
}

/** The layout of an erasure-coded chunk. It can differ from that of its class, for example if the chunk is short. */
export interface FatStripe {
  /** The number of data shards, which is also the number of distinct shards that a read needs. */
  data_shards: number;
  /** The numbers of the shards that have no `good` or `leaving` copy. */
  missing_shards: number[];
  /** The number of parity shards. */
  parity_shards: number;
}

/** The options for finalizing an upgrade. */
export interface FinalizeOptions {
  /** Proceeds although gateways or vendors have not been upgraded. */
  force?: boolean;
}

/** A problem or a piece of advice for the operator. */
export interface Finding {
  /** What is wrong, as a sentence without a final period. */
  cause: string;
  /** The code of the finding that causes this one, or null. That finding has no cause itself. */
  caused_by: string | null;
  /** The stable identifier of this kind of finding, as listed in docs/operating/health.md. */
  code: string;
  /** The arguments after `ullage admin` of the command that `next_step` advises, or null. It has no placeholders. */
  command: string[] | null;
  /** What the operator should do, with commands in backticks. */
  next_step: string;
  /** `info`, `warning` or `critical`. */
  severity: string;
  /** What the finding is about. */
  subject: FindingSubject;
  /** Whether the finding makes the cluster unhealthy. */
  unhealthy: boolean;
}

/** The part of the cluster that a finding is about. */
export interface FindingSubject {
  /** The device's number, for a device. */
  device?: number | null;
  /** `cluster`, `vendor`, `device`, `metadata_node`, `class`, `target` or `import`. */
  kind: string;
  /** The subject's name. It is the vendor's name for a device, and empty for the cluster. */
  name: string;
  /** The vendor's ID, for a vendor or a device. */
  vendor?: Id | null;
}

/** A vendor that holds part of the off-site copy. */
export interface Friend {
  /** The space that it offers. */
  capacity_bytes: number;
  /** Whether its part is being moved to other friends. */
  draining: boolean;
  /** The vendor's name. */
  name: string;
  /** Whether it is online. */
  online: boolean;
  /** When it last passed a storage audit, or null if it has not had one. */
  proved_ms: number | null;
  /** The space that its chunks occupy, including deleted ones that it still holds. */
  stored_bytes: number;
  /** The vendor's ID. */
  vendor: Id;
}

/** A gateway's readiness for a rotation. */
export interface GatewayKek {
  /** The gateway's name. */
  name: string;
  /** The ID of a key that it has loaded but does not use yet. */
  next_kek: string | null;
}

/** An event in the history of a chunk. */
export interface HistoryEntry {
  /** Seconds since it happened. */
  ago_s: number;
  /** When it happened (RFC 3339). */
  at: string;
  /** The chunk's ID, as `LEASE.COUNTER`. */
  chunk: string;
  /** The type of event, such as `copied`, `damaged` or `erased` (deleted). See docs/using-s3/history.md. */
  event: string;
  /** The name of the vendor whose copy was affected or read, or empty. */
  from: string;
  /** Why a copy was moved. Empty for other events. */
  reason: string;
  /** The name of the vendor that gained a copy, or empty. */
  to: string;
}

/** An import from another store. */
export interface Import {
  /** The access key at the source. */
  access_key: string;
  /** The selected buckets. Empty if all buckets are imported. */
  buckets: string[];
  /** Why it cannot proceed at the moment. It is retried automatically. */
  error: string | null;
  /** The gateway that is working on it. */
  gateway: string | null;
  /** The last complete `verify` or `final` pass. */
  last_check: ImportPass | null;
  /** The last complete `copy` or `final` pass. */
  last_copy: ImportPass | null;
  /** The rate limit, or null for no limit. */
  limit_bytes_per_second: number | null;
  /** The name that the operator chose. */
  name: string;
  /** The pass that is running or due. */
  pass: ImportPass | null;
  /** Whether its buckets reject writes, as they do until it is finished or cancelled. */
  read_only: boolean;
  /** Whether this store's metadata was restored after the import started. The source may have been emptied since. */
  restored: boolean;
  /** `copying` (the first pass), `following` (later passes), `paused`, `verifying`, `finishing`, `cancelling`, `finished` or `cancelled`. */
  state: string;
  /** The source's S3 endpoint. */
  url: string;
  /** The number of versions that were imported with a warning. */
  warnings: number;
}

/** Changes to an import. Omitted fields keep their values. */
export interface ImportChange {
  /** The access key at the source. */
  access_key?: string | null;
  /** The rate limit, such as `50MiB/s`, or `none`. */
  limit?: string | null;
  /** Whether data that does not match its ETag is imported with a warning, if two reads agree. */
  opaque_etags?: boolean | null;
  /** The secret key at the source. */
  secret?: string | null;
  /** The session token of temporary credentials. A new `secret` without it removes the token. */
  session_token?: string | null;
}

/** One pass over the source's buckets. Counts of versions include delete markers. */
export interface ImportPass {
  /** The bucket in progress. Null before the pass has started and after it has ended. */
  bucket: string | null;
  /** Their size, plus the bytes that were read from the versions in progress. */
  checked_bytes: number;
  /** The source's versions that are done, whether or not they had to be copied. */
  checked_versions: number;
  /** Their size. */
  copied_bytes: number;
  /** The versions that this pass has copied. */
  copied_versions: number;
  /** The versions that this pass has deleted, because the source no longer has them. */
  deleted_versions: number;
  /** The time spent on the pass. */
  elapsed_ms: number;
  /** When the pass ended, in RFC 3339 format. */
  ended: string | null;
  /** `copy`, `verify`, `final` or `cancel`. */
  kind: string;
  /** Passes are numbered from 1. */
  number: number;
  /** The versions and settings that could not be imported or, in a `verify` pass, that differ. */
  problems: number;
  /** The estimated time left, or null if it is unknown. */
  remaining_s: number | null;
  /** The estimated size of those versions. */
  total_bytes: number | null;
  /** The estimated number of versions at the source, or null while they are being counted. */
  total_versions: number | null;
}

/** A version or bucket that differs from the source. */
export interface ImportProblem {
  /** The bucket's name. */
  bucket: string;
  /** The object's key, or null if the entry concerns the bucket. */
  key: string | null;
  /** What differs, and why. */
  reason: string;
  /** The version ID, if the entry concerns one version. */
  version_id: string | null;
}

/** A page of an import's problems or warnings. */
export interface ImportProblems {
  /** The cursor of the next page, if there is one. */
  next: string | null;
  /** The entries of this page. */
  problems: ImportProblem[];
}

/** The progress of inventory reports. Each queue is counted up to 1,000. */
export interface InventoryStatus {
  /** Inventories whose last run failed. */
  failing: number;
  /** The causes of up to ten failures, by `BUCKET/ID`. */
  failures: Record<string, string>;
  /** Reports that are being generated. */
  running: number;
  /** Reports that are due and are waiting for a gateway. */
  waiting: number;
}

/** An invitation for one vendor. */
export interface Invitation {
  /** The TCP addresses that a vendor behind NAT must be able to reach. */
  addresses: string[];
  /** The token's TTL in milliseconds. */
  life_ms: number;
  /** The owner that is assigned to the vendor. */
  owner: string | null;
  /** The number of audits that the vendor must pass on probation. */
  probation_audits: number | null;
  /** The secret join token. It cannot be retrieved again. */
  token: string;
  /** What would keep some vendors from connecting, each with its remedy. */
  warnings: string[];
}

/** The key-encryption key and its last rotation. */
export interface Kek {
  /** The gateways that have a live session. */
  gateways: GatewayKek[];
  /** The key's ID. */
  kek: string;
  /** Data keys that could not be unwrapped. */
  keys_damaged: number;
  /** Data keys that were rewrapped. */
  keys_rewrapped: number;
  /** The number of the current pass over the metadata. */
  pass: number;
  /** `none`, `waiting` (for gateways to switch to the new key), `rewrapping` or `done`. */
  rotation: string;
  /** Metadata rows that were read. */
  rows_read: number;
}

/** A kind of change to a KMS key. */
export type KeyAction = "create" | "rotate" | "enable" | "disable";

/** A change to a KMS key. */
export interface KeyRequest {
  /** The name or ID of the key's account. The default is the first account. */
  account?: string | null;
  /** What to do with the key. */
  action: KeyAction;
  /** The key's alias, ID or ARN. A new key is named by its alias. */
  key: string;
}

/** A KMS key. */
export interface KmsKey {
  /** The 12-digit ID of the account that owns it. */
  account: string;
  /** The key's alias, including `alias/`. */
  alias: string;
  /** The key's ARN. */
  arn: string;
  /** When it was created (RFC 3339). */
  created: string;
  /** Whether it can be used. */
  enabled: boolean;
  /** The key's ID. */
  id: string;
  /** The version of its key material, which each rotation increases. */
  version: number;
}

/** A lease of space for writes. */
export interface Lease {
  /** The storage class that it is for. */
  class: string;
  /** The lease's ID. */
  lease: Id;
  /** Milliseconds until it expires. */
  left_ms: number;
  /** Whether the leader has recalled the lease. */
  recalled: boolean;
  /** Its space at each vendor. */
  rows: LeaseVendor[];
  /** The ID of the session that holds it. */
  session: Id;
  /** `open` or `closing`. */
  state: string;
}

/** A lease's space at one vendor. */
export interface LeaseVendor {
  /** Whether the vendor has confirmed the end of the lease. */
  confirmed: boolean;
  /** The device class. */
  device_class: string;
  /** Bytes that are locked for the lease. */
  locked: number;
  /** Bytes that are committed to stored copies. */
  settled: number;
  /** The vendor's ID. */
  vendor: Id;
}

/** The progress of lifecycle rules. */
export interface LifecycleStatus {
  /** Buckets that have rules. */
  buckets: number;
  /** How far the date that lifecycle rules trust lags behind the leader's clock, in milliseconds. */
  clock_behind_ms: number;
  /** The length of a lifecycle day in milliseconds. */
  day_ms: number;
  /** The work that rules have completed. */
  done: LifecycleTotals;
  /** Tasks that are due. */
  due: number;
  /** Versions whose class has changed while some of their chunks have not moved yet. */
  transitions_pending: number;
  /** Buckets that are being scanned because their rules changed. */
  walks: number;
}

/** The work that lifecycle rules have completed. */
export interface LifecycleTotals {
  /** Delete markers that were removed. */
  delete_markers_removed: number;
  /** Current versions that were removed or hidden by a delete marker. */
  expired: number;
  /** Noncurrent versions that were removed. */
  noncurrent_expired: number;
  /** Versions that changed their class. */
  transitioned: number;
  /** Multipart uploads that were aborted. */
  uploads_aborted: number;
}

/** A copy as the FAT lists it. */
export interface ListedCopy {
  /** The chunk's ID, as `LEASE.COUNTER`. */
  chunk: string;
  /** The ID of the lease under which the copy was written. */
  lease: Id;
}

/** An object version in a listing. */
export interface ListedObject {
  /** The object's bucket. */
  bucket: string;
  /** Its storage class. */
  class: string;
  /** The object's key. */
  key: string;
  /** The object's size in bytes. */
  length: number;
  /** A description of how it is stored, such as `inline` or `3 chunks`. */
  place: string;
  /** `lost` or `unreadable` in the listing of lost objects. `deleted`, `locked`, `importing` or `skipped` (not lost) after their deletion. Otherwise absent. */
  state?: string | null;
  /** The version ID. */
  version: string;
}

/** A copy as its vendor lists it. */
export interface LocalCopy {
  /** The chunk's ID, as `LEASE.COUNTER`. */
  chunk: string;
  /** Whether the vendor has every piece. */
  complete: boolean;
  /** The device of each piece. */
  devices: number[];
  /** The ID of the lease under which the copy was written. */
  lease: Id;
  /** The plaintext size of the chunk or shard in bytes. */
  length: number;
  /** The number of its pieces. */
  pieces: number;
}

/** A page of a vendor's own index. */
export interface LocalCopyPage {
  /** The copies on this page. */
  copies: LocalCopy[];
  /** The cursor of the next page. Absent on the last page. */
  next?: string | null;
}

/** A metadata node. */
export interface Member {
  /** The address that it advertises. */
  address: string;
  /** Whether it is the leader. */
  leads: boolean;
  /** The Raft match index: the last log entry that is known to be replicated to this node. */
  matched_index: number | null;
  /** The node's ID: 16 hexadecimal digits, as in its certificate. */
  node: string;
  /** Milliseconds since the leader last saw it, or null if that is unknown. */
  silent_ms: number | null;
  /** Whether it votes. Otherwise it is a learner. */
  voter: boolean;
}

/** The release that a metadata node runs. */
export interface MemberRelease {
  /** The address that it advertises. */
  address: string;
  /** The highest format level that it supports, or null if it has not reported one. */
  format_level: number | null;
  /** The node's ID: 16 hexadecimal digits, as in its certificate. */
  node: string;
  /** Its version, or empty if it has not reported one. */
  release: string;
}

/** The membership of the metadata service. */
export interface Members {
  /** Whether a membership change is in progress (Raft joint consensus). */
  joint: boolean;
  /** The nodes. */
  members: Member[];
}

/** A change to repair, rebalancing or conversion. Exactly one field must be set. */
export interface MoveChange {
  /** A rate such as `50MiB/s`, or `none`. */
  limit?: string | null;
  /** True pauses the moves, and false resumes them. */
  paused?: boolean | null;
}

/** The operator's settings for repair, rebalancing or conversion. */
export interface MoveControl {
  /** The rate limit for the whole cluster, or null for no limit. */
  limit_bytes_per_second: number | null;
  /** Whether these moves are paused. */
  paused: boolean;
}

/** The settings of repair or rebalancing, and its moves since the current leader was elected. */
export interface MoveState {
  /** Moves that failed. */
  failed: number;
  /** Moves in progress. */
  in_flight: number;
  /** The rate limit for the whole cluster, or null for no limit. */
  limit_bytes_per_second: number | null;
  /** Bytes that were moved. */
  moved_bytes: number;
  /** Copies that were moved. */
  moved_copies: number;
  /** Whether these moves are paused. */
  paused: boolean;
}

/** The moves for one reason since the current leader was elected. */
export interface MoveTotals {
  /** Bytes that were moved. */
  bytes: number;
  /** Copies that were moved. */
  copies: number;
  /** Moves that failed. */
  failed: number;
  /** Moves in progress. */
  in_flight: number;
  /** `repair`, `drain`, `placement`, `relief` (offloading) or `balance`. */
  reason: string;
}

/** An account to create. */
export interface NewAccount {
  /** The access key of its root user. */
  access_key: string;
  /** Its email address. */
  email?: string | null;
  /** The account's name. */
  name: string;
  /** The secret key of its root user. */
  secret_key: string;
}

/** A new deletion delay. */
export interface NewDeletionDelay {
  /** At most 30 days. With 0, deleted data is erased at once. */
  delay_ms: Quantity;
}

/** An import to start. */
export interface NewImport {
  /** The access key at the source. */
  access_key: string;
  /** The buckets to import. The default is all buckets, including those that are created later. */
  buckets?: string[];
  /** The CA certificates to trust instead of the system's, in PEM. */
  ca?: string | null;
  /** The rate limit, such as `50MiB/s`. */
  limit?: string | null;
  /** Whether data that does not match its ETag is imported with a warning, if two reads agree. The default is false. */
  opaque_etags?: boolean | null;
  /** The source's region. By default it is detected. */
  region?: string | null;
  /** The secret key at the source. */
  secret: string;
  /** The session token of temporary credentials. */
  session_token?: string | null;
  /** The source's S3 endpoint: `http://` or `https://`, without a path. */
  url: string;
}

/** The conditions of an invitation. */
export interface NewInvitation {
  /** The token's TTL in milliseconds. */
  life_ms?: Quantity | null;
  /** Makes the vendor a friend, which holds only the off-site copy. */
  off_site?: boolean;
  /** The owner to assign to the vendor. */
  owner?: string | null;
  /** Puts the vendor on probation until it has passed this many audits. */
  probation_audits?: number | null;
}

/** The target of a leadership transfer. */
export interface NewLeader {
  /** The ID of the new leader. By default the current leader chooses one. */
  to?: string | null;
}

/** A change to one reservation limit. Without `account` and `user` it changes the default. */
export interface NewLimit {
  /** The name or ID of an account. */
  account?: string | null;
  /** A size, a percentage of the free space, `none` or `inherit`. */
  limit: string;
  /** The name of a user. */
  user?: string | null;
}

/** A metadata node to add. */
export interface NewMember {
  /** The address that the node advertises, as `HOST:PORT`. */
  address: string;
  /** The ID of a node to remove in the same change. */
  replaces?: string | null;
}

/** The owner to assign to a vendor. */
export interface NewOwner {
  /** The owner's name. Null withdraws the assignment. */
  owner: string | null;
}

/** A user's new policy. */
export interface NewPolicy {
  /** `readwrite`, `readonly`, `none`, or a policy document as an object. */
  policy: unknown;
  /** The user's name. */
  user: string;
}

/** The new policy for price increases. */
export interface NewPriceApproval {
  /** Whether increases wait for the operator's approval. */
  required: boolean;
}

/** The probation to impose on a vendor. */
export interface NewProbation {
  /** The number of audits that it must pass. Null ends the probation. */
  audits: number | null;
}

/** The space to reserve. */
export interface NewReservation {
  /** The plaintext bytes to reserve. */
  bytes: Quantity;
  /** The storage class. The default is `STANDARD`. */
  class?: string | null;
  /** The maximum vendor price, in millionths of the cluster's currency per GiB-month. */
  max_price?: number | null;
  /** How long the reservation lasts, in seconds. */
  seconds: Quantity;
  /** The name of the reservation's owner. The default is the caller. */
  user?: string | null;
}

/** A user's new admin rights. */
export interface NewRights {
  /** Its new rights. */
  admin: AdminAccess;
  /** Rejects an increase of the rights if the user has any other access key than this one. */
  only_key?: string | null;
  /** The name of a user of the first account. */
  user: string;
}

/** A new key pair for an account's root user. */
export interface NewRootKey {
  /** The new access key. */
  access_key: string;
  /** The account's name or ID. */
  account: string;
  /** The new secret key. */
  secret_key: string;
}

/** A target to add. */
export interface NewTarget {
  /** For S3: the access key at the destination. */
  access_key?: string | null;
  /** The name or ID of the account whose buckets may use it. The default is the first account. */
  account?: string | null;
  /** For S3: the destination bucket. */
  bucket?: string | null;
  /** The CA certificates to trust instead of the system's, in PEM. */
  ca?: string | null;
  /** For NATS: an event counts as delivered only when a JetStream stream has stored it. */
  jetstream?: boolean;
  /** The target's protocol. */
  kind: TargetKind;
  /** The maximum number of queued entries. The default is 1,000,000. */
  queue_limit?: number | null;
  /** For S3: the destination's region. The default is `us-east-1`. */
  region?: string | null;
  /** Replaces the target with this name and keeps its queue. */
  replace?: boolean;
  /** A webhook's bearer token, the token or password for NATS, or the secret key for S3. */
  secret?: string | null;
  /** For NATS: the subject of the events. */
  subject?: string | null;
  /** Its URL: `http://` or `https://`, or `nats://` or `tls://` for NATS. */
  url: string;
  /** For NATS: the user whose password is `secret`. */
  user?: string | null;
}

/** A user to create. */
export interface NewUser {
  /** Its access key. */
  access_key: string;
  /** The name or ID of the user's account. The default is the first account. */
  account?: string | null;
  /** The user's name. */
  name: string;
  /** `readwrite`, `readonly`, `none`, or a policy document as an object. */
  policy: unknown;
  /** Its secret key. */
  secret_key: string;
}

/** A page of object versions. */
export interface ObjectPage {
  /** The cursor of the next page. Absent on the last page. */
  next?: string | null;
  /** The versions on this page. */
  objects: ListedObject[];
}

/** The status of the off-site copy. Times are in milliseconds since 1970. */
export interface OffSite {
  /** What the copy leaves out. */
  at_home: AtHome;
  /** For how long changes have been waiting, in milliseconds. */
  behind_ms: number;
  /** The storage classes that are kept off-site. */
  classes: string[];
  /** The vendors that hold the copy. */
  friends: Friend[];
  /** The rate limit for chunks, or null for no limit. */
  limit_bytes_per_second: number | null;
  /** The bytes of metadata that the current leader has sent to friends. They include objects that are stored inline. */
  metadata_sent_bytes: number;
  /** Why the copy does not advance, or null. */
  obstacle: string | null;
  /** The announced time: the friends can restore the state of this time. Null while there is no complete copy. */
  safe_until_ms: number | null;
  /** The status in one sentence. */
  summary: string;
  /** Their size. */
  waiting_bytes: number;
  /** The chunks that have yet to be sent. */
  waiting_chunks: number;
}

/** The progress or result of a check. Each version of an object counts. */
export interface OffSiteCheck {
  /** Their size. */
  bytes: number;
  /** Whether the check has ended. */
  done: boolean;
  /** The objects that a restore would not return, because their class is not kept off-site. */
  excluded_objects: number;
  /** The bytes of the full metadata backup that have been read. Present only while the metadata is being restored. */
  metadata_bytes?: number | null;
  /** The number of samples that have been read. */
  next: number;
  /** The objects that a restore would return. */
  objects: number;
  /** What this step has found to be wrong. The check has passed only if no step returned a problem. */
  problems: string[];
  /** The number of samples that the check reads. */
  samples: number;
  /** The time of the restored state, in milliseconds since 1970. */
  time_ms: number;
}

/** One step of a check. */
export interface OffSiteCheckStep {
  /** 0 at first, and then the value from the last response. */
  next: number;
  /** The most chunks to read, up to 10,000. */
  samples: number;
  /** A random number that identifies the check, and chooses its samples. */
  seed: number;
}

/** A new rate limit. */
export interface OffSiteLimit {
  /** A rate such as `8Mbit/s`, or `none`. */
  limit: string;
}

/** A vendor's role. */
export interface OffSiteRole {
  /** Whether the vendor holds only the off-site copy. */
  off_site: boolean;
}

/** A gateway or vendor that runs an older release, or whose release is unknown. */
export interface OlderService {
  /** Whether it prevents finalizing without `force`. */
  blocks: boolean;
  /** The highest format level that it supports, or null if it has not contacted the current leader. */
  format_level: number | null;
  /** `gateway` or `vendor`. */
  kind: string;
  /** Its name in the cluster. */
  name: string;
  /** Whether the gateway has a session, or the vendor's heartbeats are on time. */
  online: boolean;
  /** The vendor's assigned owner, or null. */
  owner: string | null;
}

/** Totals for the queues of all targets. */
export interface OutboxStatus {
  /** The number of entries that failed permanently. */
  failed: number;
  /** The names of the targets to which delivery is failing. */
  failing: string[];
  /** The names of the targets whose queues are full. */
  full: string[];
  /** The number of resyncs in progress. */
  resyncs: number;
  /** The number of targets. */
  targets: number;
  /** The number of queued entries. */
  waiting: number;
}

/** The reasons for the placement of an object. */
export interface PlacementExplanation {
  /** The object's bucket. */
  bucket: string;
  /** The selections for each chunk. */
  chunks: ChunkExplanation[];
  /** Its storage class. */
  class: string;
  /** The object's key. */
  key: string;
  /** The object's size in bytes. */
  length: number;
  /** Descriptions of the vendors that were recorded only as a count, for the chunk that has the most of them. */
  others: string[];
  /** The object and the rule of its class in one sentence. */
  summary: string;
  /** The vendors that were evaluated for any chunk, in descending order of copies stored. */
  vendors: VendorExplanation[];
  /** The version ID. */
  version: string;
}

/** The policy for price increases. */
export interface PriceApproval {
  /** Whether increases wait for the operator's approval. */
  required: boolean;
}

/** A vendor's progress on probation. */
export interface Probation {
  /** Audits passed since the probation began or since the last wrong response. */
  passed: number;
  /** The number of passed audits that ends the probation. */
  required: number;
}

/** A page of a storage proof. Its signatures cover the exact fields, so clients reject unknown fields in `object` and `proved`. */
export interface ProofPage {
  /** The data keys in hexadecimal by blob ID, if they were requested. */
  keys: Record<string, string>;
  /** The `offset` of the next page, or null on the last page. */
  next: number | null;
  /** The object and the nonce, in the form that `ullage verify` reads. */
  object: Record<string, unknown>;
  /** The page's chunks and the vendors' signed receipts, in the form that `ullage verify` reads. */
  proved: Record<string, unknown>;
}

/** What a store with disks can still store, and what may still fail. */
export interface Protection {
  /** Disks are starting or chunks are being counted, so the figures may be far too low. */
  checking: boolean;
  /** The further failures that every stored chunk survives, in any class. */
  data: FailuresTolerated;
  /** The number of disks. Any other vendor counts as one disk. */
  disks: number;
  /** The number of disks that are online. */
  disks_online: number;
  /** The layout of `STANDARD`, such as `4+2 shards`. */
  layout: string;
  /** The number of machines that have disks. */
  machines: number;
  /** The number of machines with an online disk. */
  machines_online: number;
  /** The further failures that the metadata survives. The disk of `--data` counts as a disk. */
  metadata: FailuresTolerated;
  /** The bytes of large objects that still fit in that layout. */
  usable_bytes: number;
  /** The layout that the online disks can hold, or null if they are too few for a write. */
  written_as: string | null;
}

/** A size or duration in a request: an integer, or a string with a unit such as `2TiB` or `1h30m`. */
export type Quantity = number | string;

/** The result of recording a backup. */
export interface RecordedBackup {
  /** Always true. */
  noted: boolean;
}

/** A version that a real run would recover. */
export interface RecoverableObject {
  /** The object's key. */
  key: string;
  /** Its version ID at that time. */
  version: string;
}

/** What to recover. */
export interface RecoveryOptions {
  /** The time at which the objects still existed, such as `2026-12-20T14:00:00Z` or `3h ago`. */
  at: string;
  /** The `next` of the previous step. It includes the time, so that a relative time does not move. */
  cursor?: string | null;
  /** Only reports what would happen. */
  dry_run?: boolean;
  /** Replaces objects that were written after that time. */
  overwrite?: boolean;
  /** Recovers only the keys that start with this. */
  prefix?: string;
  /** The name of a new bucket for the objects. By default they return to their own. */
  to?: string | null;
}

/** The result of one step. The counts and lists cover only this step. */
export interface RecoveryStep {
  /** The requested time in RFC 3339 format. */
  at: string;
  /** Once the backup is loaded, the number of object versions that the bucket had at that time, regardless of `prefix`. */
  bucket_versions: number | null;
  /** Whether this step created the destination bucket. */
  created_bucket: boolean;
  /** While loading, the bytes of the full backup that have been read. */
  loaded_bytes: number;
  /** While loading, the number of log segments that have been replayed. */
  loaded_segments: number;
  /** While loading, an estimate of the seconds until the backup is loaded, or null if there is none yet. */
  loading_left_s: number | null;
  /** The cursor of the next step, or null when the recovery is done. */
  next: string | null;
  /** In a dry run, the versions that would be recovered. */
  recoverable: RecoverableObject[];
  /** The number of versions that were recovered, or would be in a dry run. */
  recovered: number;
  /** Their plaintext bytes. */
  recovered_bytes: number;
  /** The versions that were not recovered. */
  skipped: SkippedObject[];
  /** `waiting` for another recovery, `loading` the backup, `recovering` or `done`. */
  state: string;
  /** The number of versions that the destination has already. */
  unchanged: number;
}

/** The health of the cluster and the progress of repair and rebalancing. */
export interface RepairOverview {
  /** No problem is known, but a placement scan is running, so the chunk counts are incomplete. */
  checking: boolean;
  /** Chunk counts by redundancy. */
  chunks: ChunkHealth | null;
  /** The names of vendors that failed repeated audits. Absent if there are none. */
  distrusted?: string[];
  /** The health findings, most severe first. */
  findings: Finding[];
  /** True if no finding makes the cluster unhealthy and `checking` is false. */
  healthy: boolean;
  /** When the last metadata backup began (RFC 3339). Absent if there never was one. */
  last_backup?: string | null;
  /** The names of vendors that are shutting down. Absent if there are none. */
  leaving?: string[];
  /** The moves since the current leader was elected, by reason. */
  moves: MoveTotals[];
  /** The off-site copy. Absent in a store that has neither a friend nor an off-site class. */
  off_site?: OffSite | null;
  /** The age of the oldest under-replicated chunk, in milliseconds. */
  oldest_ms: number | null;
  /** The usable space and the failures that the store survives. Absent in a cluster without `--disk`. */
  protection?: Protection | null;
  /** The bytes that those copies occupy. */
  quarantined_bytes?: number | null;
  /** Copies from earlier epochs that are not in the metadata. Absent if there are none. */
  quarantined_copies?: number | null;
  /** The estimated time until repair has finished, in milliseconds. Absent unless a repair is making progress. */
  repair_time_left_ms?: number | null;
  /** The cluster's state in one sentence. */
  summary: string;
  /** Whether a placement scan of all chunks is running. */
  surveying: boolean;
  /** The backup of the metadata on the store's own vendors. Absent while it is disabled. */
  vendor_backup?: VendorBackup | null;
  /** The plan and progress of each vendor. */
  vendors: VendorPlanStatus[];
  /** The chunks that cannot be moved now, by reason. */
  waiting: WaitingChunks[];
}

/** The state of a bucket's replication. */
export interface Replication {
  /** The bucket's name. */
  bucket: string;
  /** The resync in progress, or null if there is none. */
  resync: Resync | null;
  /** The bucket's targets by name. Their figures cover all buckets that use them. */
  targets: Record<string, Target>;
}

/** One request to the S3 port. */
export interface RequestRecord {
  /** The access key, if it exists. The signature may still be wrong. */
  access_key: string | null;
  /** The bucket's name. */
  bucket: string | null;
  /** An ARN, `root` or `anonymous`, or null if the request was not authenticated. */
  caller: string | null;
  /** The client's IP address. */
  client: string;
  /** The time until the end of the response, in microseconds. */
  duration_us: number;
  /** The error code, also if the request failed after status 200 was sent. `ConnectionClosed` means that the connection closed before the response was complete, and `ResponseAborted` that the gateway could not complete it. */
  error: string | null;
  /** The gateway's name, or empty while it is starting. */
  gateway: string;
  /** The object's key. */
  key: string | null;
  /** The part of that time in which the request waited for the metadata service. */
  metadata_us: number;
  /** The HTTP method. */
  method: string;
  /** The S3, IAM or STS operation, if it was recognized. */
  operation: string | null;
  /** Why the request was denied, or failed on the server's side. */
  reason: string | null;
  /** The bytes of the request body that the operation read. */
  received_bytes: number;
  /** The response's `x-amz-request-id`. */
  request_id: string;
  /** The bytes of the response body that were passed to the connection. */
  sent_bytes: number;
  /** The HTTP status, or null if the connection closed before the response. */
  status: number | null;
  /** When the request arrived, in ISO 8601 format. */
  time: string;
  /** The `User-Agent` header. */
  user_agent: string | null;
  /** The part of that time in which it sent chunks to vendors, or waited for chunks from them. */
  vendors_us: number;
}

/** The counters of a gateway's S3 listener at an earlier time. */
export interface RequestSample {
  /** Responses with a status of 500 or above, except 501. */
  errors: number;
  /** Bytes received from clients. */
  received_bytes: number;
  /** The number of requests. */
  requests: number;
  /** Bytes sent to clients. */
  sent_bytes: number;
  /** When the sample was taken, in milliseconds since the process started. */
  uptime_ms: number;
}

/** The counters of a gateway's S3 listener since the process started. */
export interface RequestTotals {
  /** Responses with a status of 500 or above, except 501. */
  errors: number;
  /** A random ID that distinguishes this process from other gateways and from earlier runs. */
  gateway: string;
  /** The counters at intervals of 10 seconds during the last hour, oldest first. Empty unless it was requested. */
  history: RequestSample[];
  /** Bytes received from clients. */
  received_bytes: number;
  /** The number of requests. */
  requests: number;
  /** Bytes sent to clients. */
  sent_bytes: number;
  /** The time since the process started, in milliseconds. */
  uptime_ms: number;
}

/** A reservation and its provisional FAT. */
export interface Reservation {
  /** The plaintext bytes that were requested. */
  bytes: number;
  /** The storage class. */
  class: string;
  /** When it was created (RFC 3339). */
  created: string;
  /** The bytes that can still be stored. */
  left: number;
  /** The maximum vendor price, in millionths of the cluster's currency per GiB-month. */
  max_price: number | null;
  /** The name of the user who owns it. */
  owner: string;
  /** Its name, such as `reservation-12`. */
  reservation: string;
  /** The shortfall: bytes for which no vendor currently has space. */
  short: number;
  /** `active`, `short` (of space), `used up`, `expired` or `returned`. */
  state: string;
  /** When it ends or ended (RFC 3339). */
  until: string;
  /** The bytes that were stored under it. */
  used: number;
  /** The ID of the user who owns it. */
  user: Id;
  /** The space that each vendor holds for it. */
  vendors: ReservedSpace[];
}

/** A limit on the space that users may reserve. */
export interface ReservationLimit {
  /** The limit in bytes, if it is a size. */
  bytes: number | null;
  /** The limit in human-readable form. */
  limit: string;
  /** The name of the account or user. */
  name: string | null;
  /** `default`, `account` or `user`. */
  scope: string;
  /** The limit from 0 to 1, if it is a fraction of the free space. */
  share: number | null;
}

/** The space that one vendor holds for a reservation. */
export interface ReservedSpace {
  /** The device class. */
  device_class: string;
  /** The part of `reserved` that gateways have leased for writes. */
  leased: number;
  /** The vendor's name. */
  name: string;
  /** The reserved bytes. */
  reserved: number;
  /** The vendor's ID. */
  vendor: Id;
}

/** The state of a restore. */
export interface Restore {
  /** Sentences about the disks, vendors and metadata nodes that are absent. */
  absent: string[];
  /** Sentences about access after accepting. */
  access: string[];
  /** The ID of the preview. In the state `none`, it is that of the last accepted one. */
  id: string | null;
  /** The preview runs on a single node without disks. It suits downloads, but an accepted store could keep no data there. */
  lacks_disks: boolean;
  /** Sentences about what accepting would discard. */
  later: string[];
  /** In the state `loading`, what the node is waiting for. In `preview`, why the last acceptance failed. */
  message: string | null;
  /** The consent that accepting needs. */
  needs: RestoreNeeds;
  /** The number of object versions. Null while they are being counted. */
  objects: number | null;
  /** Where the previewed metadata came from. */
  source: string | null;
  /** `none`, `loading`, `preview` or `accepting`. */
  state: string;
  /** The Unix time of the previewed metadata, in milliseconds. */
  time_ms: number | null;
  /** How many of them cannot be read from the disks and vendors that are present. Null while they are being counted. */
  unreadable_objects: number | null;
}

/** The operator's decision to accept a preview. */
export interface RestoreAcceptance {
  /** Accepts it although a later state exists. */
  discard_later?: boolean;
  /** The ID of the preview. */
  id: string;
  /** Accepts it although access may become wider than in the later state. */
  widen_access?: boolean;
  /** Accepts it although a disk, vendor or metadata node is absent. */
  without_absent?: boolean;
}

/** The fields that must be true in a request to accept the preview. */
export interface RestoreNeeds {
  /** A later state exists. */
  discard_later: boolean;
  /** Access may become wider than in the later state. */
  widen_access: boolean;
  /** A disk, vendor or metadata node is absent. */
  without_absent: boolean;
}

/** The progress of a resync. */
export interface Resync {
  /** Whether it sends every version again. */
  all: boolean;
  /** The number of versions that were queued. */
  queued: number;
  /** The number of versions that were examined. */
  seen: number;
}

/** The scope of a resync. */
export interface ResyncRequest {
  /** Sends every version again, for a destination that has lost them. */
  all?: boolean;
}

/** The deleted data on one vendor. */
export interface RetainedOnVendor {
  /** The vendor's name. */
  name: string;
  /** The space that deleted data occupies on it. */
  retained_bytes: number;
  /** The vendor's ID. */
  vendor: Id;
}

/** The result of revoking a vendor. */
export interface RevokedVendor {
  /** The vendor's ID. */
  revoked: Id;
}

/** The last scrub that an operator requested. */
export interface Scrub {
  /** The devices that store copies. */
  devices: ScrubbedDevice[];
  /** The vendor's name. */
  name: string;
  /** False while the vendor is stale or dead. The figures are then those of its last heartbeat. */
  online: boolean;
  /** The number of the request, or 0 if there never was one. */
  request: number;
  /** Whether a device is still being scrubbed. */
  running: boolean;
  /** The vendor's ID. */
  vendor: Id;
}

/** The progress of a scrub on one device. */
export interface ScrubbedDevice {
  /** Bytes that were read. */
  bytes: number;
  /** Copies that were read. */
  copies: number;
  /** Copies that were found damaged. */
  damaged: number;
  /** The device's number within its vendor. */
  device: number;
  /** `running`, `finished`, or `offline` if the device went offline before all copies were read. */
  state: string;
  /** Bytes to read in total. */
  total_bytes: number;
}

/** The cluster's CAs, and the services that use them. */
export interface SecretRotation {
  /** The SHA-256 fingerprint of the current CA. */
  ca: string;
  /** The new CA, from the start of a rotation until the current one is retired. */
  next_ca: string | null;
  /** The retired CAs, oldest first. */
  retired_cas: string[];
  /** All metadata nodes and gateways, and the vendors that have not completed the last step of a rotation. */
  services: ServiceCa[];
  /** The number of vendors that have not been removed. */
  vendors: number;
}

/** The options of a step of the rotation. */
export interface SecretRotationOptions {
  /** Proceeds although gateways or vendors have not reported the new CA. */
  force?: boolean;
}

/** One selection of vendors, for a write or a move. */
export interface SelectionExplanation {
  /** The name of the move's destination, or null for the write. */
  moved_to: string | null;
  /** The number of other vendors, by verdict. */
  others: Record<string, number>;
  /** The candidate vendors whose evaluation was recorded. */
  weighed: CandidateExplanation[];
}

/** The CAs that one service uses. */
export interface ServiceCa {
  /** `metad`, `gateway` or `vendor`. */
  kind: string;
  /** Its name or address. */
  name: string;
  /** Whether it has reported to the leader recently. */
  online: boolean;
  /** `old`, `both`, `latest`, `retired_in_file` if it was started with a secret that it no longer accepts, or `unknown`. */
  uses: string;
}

/** A vendor's usage of one device class on one day, or in the part of a day with one price and one owner. */
export interface SettlementLine {
  /** The amount owed, in millionths of the cluster's currency. */
  amount_micro: number;
  /** The results of the storage audits in the period. */
  audits: AuditCounts;
  /** The mean number of stored bytes. */
  average_bytes: number;
  /** Stored bytes multiplied by milliseconds. It is a string because floating point would round it. */
  byte_ms: string;
  /** The date in UTC. */
  day: string;
  /** The device class, or null if the vendor stored nothing. */
  device_class: string | null;
  /** When the period began (RFC 3339). */
  from: string;
  /** How long the vendor was online, in milliseconds. */
  heard_ms: number;
  /** Bytes that were moved to the vendor. */
  moved_in_bytes: number;
  /** Bytes that were moved from the vendor. */
  moved_out_bytes: number;
  /** The vendor's name. */
  name: string;
  /** The length of the period in milliseconds. */
  of_ms: number;
  /** The vendor's owner. */
  owner: string;
  /** The price, in millionths of the cluster's currency per GiB-month. */
  price_micro: number;
  /** Bytes that clients read from the vendor. */
  read_bytes: number;
  /** False while the period continues, so that the figures may still change. */
  settled: boolean;
  /** When the period ended (RFC 3339). */
  to: string;
  /** The vendor's ID. */
  vendor: Id;
  /** Bytes that clients wrote to the vendor. */
  written_bytes: number;
}

/** A page of vendor ledger entries. */
export interface SettlementPage {
  /** The ledger entries on this page. */
  accounts: SettlementLine[];
  /** The cursor of the next page, or null on the last page. */
  next: string | null;
}

/** A fraction in a request: a number from 0 to 1, or a percentage such as `99.9%`. */
export type Share = number | string;

/** A version that was not recovered. */
export interface SkippedObject {
  /** The object's key. */
  key: string;
  /** The reason in words, with the next step if there is one. */
  message: string;
  /** `newer`, `erased`, `lost`, `checked_out`, `expired`, `noncurrent`, `needs_lock`, `damaged` or `rejected`. */
  reason: string;
  /** Its version ID at that time. */
  version: string;
}

/** Storage space by state. */
export interface SpaceByState {
  /** The total in bytes. */
  capacity: number;
  /** Bytes of copies that are awaiting deletion. */
  erasing: number;
  /** Bytes that are available. */
  free: number;
  /** Bytes that gateways have leased for writes. */
  leased: number;
  /** Bytes that users have reserved and not leased yet. */
  reserved: number;
  /** Bytes that copies occupy. */
  used: number;
}

/** A scrub that was just requested. */
export interface StartedScrub {
  /** The vendor's name. */
  name: string;
  /** The scrub has ended when `GET` returns this or a greater `request` and `running` is false. */
  request: number;
  /** The vendor's ID. */
  vendor: Id;
}

/** The state of the cluster. */
export interface Status {
  /** The index of the last applied Raft log entry. */
  applied_index: number;
  /** No problem is known, but a placement scan is running, so the chunk counts are incomplete. */
  checking?: boolean;
  /** Chunk counts by redundancy. */
  chunks?: ChunkHealth | null;
  /** The cluster's ID. */
  cluster: string;
  /** The cluster's monotonic time in milliseconds. */
  cluster_time_ms: number;
  /** The progress of conversion between whole copies and shards. Absent if no chunk awaits it. */
  conversion?: ConversionState | null;
  /** The deleted data that is kept during the deletion delay. Absent if there is neither a delay nor such data. */
  deleted_data?: DeletedData | null;
  /** The names of vendors that failed repeated audits. Absent if there are none. */
  distrusted?: string[];
  /** The cluster's incarnation, which a restore from a backup increases. */
  epoch: number;
  /** Deletion orders that vendors have not acknowledged, counted up to 10,000. */
  erase_backlog: number;
  /** The health findings, most severe first. */
  findings?: Finding[];
  /** True if no finding makes the cluster unhealthy and `checking` is false. */
  healthy?: boolean;
  /** The inventory reports. */
  inventories?: InventoryStatus | null;
  /** When the last metadata backup began (RFC 3339). Absent if there never was one. */
  last_backup?: string | null;
  /** The ID of the Raft leader, if that node knows one. */
  leader: string | null;
  /** The number of open and closing leases. */
  leases: number;
  /** The names of vendors that are shutting down. Absent if there are none. */
  leaving?: string[];
  /** The lifecycle work. Absent if no bucket ever had lifecycle rules. */
  lifecycle?: LifecycleStatus | null;
  /** The moves since the current leader was elected, by reason. */
  moves?: MoveTotals[];
  /** The ID of the metadata node that responded. */
  node: string;
  /** The off-site copy. Absent in a store that has neither a friend nor an off-site class. */
  off_site?: OffSite | null;
  /** The age of the oldest under-replicated chunk, in milliseconds. */
  oldest_ms?: number | null;
  /** The notification and replication queues. Absent if there are no targets. */
  outbox?: OutboxStatus | null;
  /** The usable space and the failures that the store survives. Absent in a cluster without `--disk`. */
  protection?: Protection | null;
  /** The bytes that those copies occupy. */
  quarantined_bytes?: number | null;
  /** Copies from earlier epochs that are not in the metadata. Absent if there are none. */
  quarantined_copies?: number | null;
  /** The pause state and rate limit of rebalancing. */
  rebalance: MoveControl;
  /** Entries in the garbage collection queue, counted up to 10,000. */
  release_queue: number;
  /** The pause state and rate limit of repair. */
  repair: MoveControl;
  /** The estimated time until repair has finished, in milliseconds. Absent unless a repair is making progress. */
  repair_time_left_ms?: number | null;
  /** The space of all vendors that have not been removed. */
  room: SpaceByState;
  /** The URL at which the caller can reach this gateway's S3 API. Absent if it is unknown. */
  s3?: string | null;
  /** The number of live sessions. */
  sessions: number;
  /** The cluster's state in one sentence. */
  summary?: string;
  /** Whether a placement scan of all chunks is running. */
  surveying?: boolean;
  /** The Raft term. */
  term: number;
  /** How far back a deletion or an overwrite can be undone. Absent if the leader cannot report it. */
  undo?: Undo | null;
  /** The bytes of large objects that still fit in `STANDARD`. Absent in a store with disks, which has them in `protection`. */
  usable_bytes?: number | null;
  /** The backup of the metadata on the store's own vendors. Absent while it is disabled. */
  vendor_backup?: VendorBackup | null;
  /** The plan and progress of each vendor. */
  vendors?: VendorPlanStatus[];
  /** The chunks that cannot be moved now, by reason. */
  waiting?: WaitingChunks[];
}

/** A shard of an erasure-coded chunk on a vendor. */
export interface StoredShard {
  /** `data` or `parity`. */
  kind: string;
  /** The shard's number, counted from 0 with the data shards first. */
  shard: number;
  /** The vendor's ID. */
  vendor: Id;
}

/** A target of notifications or replication, and its queue. */
export interface Target {
  /** The 12-digit ID of the account whose buckets may use it. */
  account: string;
  /** The ARN by which bucket configurations refer to it. */
  arn: string;
  /** The number of entries that were delivered. */
  delivered: number;
  /** Its NATS subject or its S3 bucket. */
  destination: string | null;
  /** Why delivery is failing now. */
  error: string | null;
  /** The number of entries that failed permanently. */
  failed: number;
  /** The name of the gateway that delivers the queue. */
  gateway: string | null;
  /** `webhook`, `nats` or `s3`. */
  kind: string;
  /** The cause of the last permanent failure. */
  last_failure: string | null;
  /** The target's name. */
  name: string;
  /** The maximum number of queued entries. */
  queue_limit: number;
  /** `idle`, `delivering`, `failing`, `full` or `removed`. */
  state: string;
  /** Its URL without the query, which may contain a secret. */
  url: string;
  /** The number of queued entries. */
  waiting: number;
}

/** The protocol of a target. */
export type TargetKind = "webhook" | "nats" | "s3";

/** The result of a successful test. */
export interface TestedTarget {
  /** The target's name. */
  name: string;
  /** Always `passed`. A failed test returns status 502. */
  test: string;
}

/** The next records of a trace. */
export interface TracePage {
  /** The gateways that record for this trace. */
  covered: string[];
  /** The records. Those of one gateway are in the order in which their requests ended. */
  records: RequestRecord[];
  /** The number of selected requests so far. Those that the caller has not received were dropped. */
  total: number;
  /** The trace's ID. It changes if the trace had to start again, as after a change of the metadata leader. */
  trace: number;
  /** The gateways that do not: they have not learned of the trace yet, or are unreachable. */
  uncovered: string[];
}

/** The network limits that a vendor's owner has set, and their usage. */
export interface Traffic {
  /** The download limit in bytes per second, or null for no limit. */
  download_rate: number | null;
  /** The limit on bytes sent and received per calendar month, or null for no limit. */
  monthly_limit: number | null;
  /** Bytes received in this calendar month. */
  received_bytes: number;
  /** Bytes sent in this calendar month. */
  sent_bytes: number;
  /** `normal`, `near_limit`, `at_limit` or `exhausted`. */
  state: string;
  /** The upload limit in bytes per second, or null for no limit. */
  upload_rate: number | null;
}

/** How far back `bucket recover` finds every object. */
export interface Undo {
  /** The deletion delay, which is the longest possible reach. */
  delay_ms: number;
  /** What ends the reach: the `delay`, the `history` of the metadata backup, or the `erasure` of deleted data. */
  limited_by: string;
  /** How long ago that was, in milliseconds. */
  reach_ms: number;
  /** The earliest time that can be recovered completely, in milliseconds since 1970. Null if none can. */
  since_ms: number | null;
}

/** The progress of an upgrade. */
export interface Upgrade {
  /** The cluster's format level. */
  format_level: number;
  /** The highest level that every metadata node supports. It equals `format_level` if there is nothing to finalize. */
  known_by_all: number;
  /** The metadata nodes. */
  members: MemberRelease[];
  /** The gateways and vendors that are not known to support `known_by_all`. */
  older_services: OlderService[];
  /** The deletion delay that finalizing sets, or has just set, because the store had the earlier default of one day. Absent otherwise. */
  raised_deletion_delay_ms?: number | null;
}

/** A user. */
export interface User {
  /** Its rights to the admin API and the console: `full`, `readonly` or `none`. */
  admin: string;
  /** The user's name. Outside the first account it is `ACCOUNT/NAME`. */
  name: string;
  /** `readwrite`, `readonly`, `none` or `document`. */
  policy: string;
  /** The user's ID. */
  user: Id;
}

/** A user with its complete policy. */
export interface UserPolicy {
  /** The user's name. */
  name: string;
  /** `readwrite`, `readonly`, `none`, or the policy document as an object. */
  policy: unknown;
  /** The user's ID. */
  user: Id;
}

/** A user's admin rights. */
export interface UserRights {
  /** The access keys that have these rights. */
  access_keys: string[];
  /** `full`, `readonly` or `none`. */
  admin: string;
  /** The user's name. */
  name: string;
}

/** A vendor, which is a storage node. */
export interface Vendor {
  /** The address at which it accepts connections, or `outbound-only`. */
  address: string;
  /** Its devices. */
  devices: Device[];
  /** The leader's response to its shutdown request, or null if it is not shutting down. */
  leaving: string | null;
  /** Its own timeout before it is declared lost, in milliseconds. Absent if it uses the cluster's. */
  lost_after_ms?: number | null;
  /** The remainder of that timeout in milliseconds. Present only while the vendor is dead. */
  lost_in_ms?: number | null;
  /** The name of its node. Present only if the vendor is a disk. */
  machine?: string | null;
  /** The vendor's name. */
  name: string;
  /** It holds only the off-site copy. Absent if false. */
  off_site?: boolean;
  /** Its owner. */
  owner: string;
  /** Whether the operator assigned `owner`. Otherwise it is the vendor's own claim, which placement ignores. */
  owner_assigned: boolean;
  /** Its `--disk` path. Present only if the vendor is a disk. */
  path?: string | null;
  /** `stay`, `drain`, `maintenance`, `given up` (declared lost) or `removed`. */
  plan: string;
  /** The price before a recent increase that was accepted automatically. */
  previous_price: number | null;
  /** Its price, in millionths of the cluster's currency per GiB-month. */
  price: number;
  /** Its progress on probation, or null if it is not on probation. */
  probation: Probation | null;
  /** The bytes that those copies occupy. */
  quarantined_bytes: number;
  /** Copies from earlier epochs that it stores and that are not in the metadata. */
  quarantined_copies: number;
  /** Its rack. */
  rack: string;
  /** Its region. */
  region: string;
  /** A higher price that is awaiting the operator's approval. */
  requested_price: number | null;
  /** Its space on all devices. */
  room: SpaceByState;
  /** Its space by device class. */
  rooms: DeviceClassSpace[];
  /** `alive`, `stale`, `dead` or `revoked`. */
  state: string;
  /** Its traffic limits and usage, or null if it has not reported them. */
  traffic: Traffic | null;
  /** It sends heartbeats, but no gateway can connect to it. `state` is then `stale` or `dead`. */
  unreachable: boolean;
  /** The vendor's ID. */
  vendor: Id;
  /** The release of its agent, or empty if it has not reported one. */
  version: string;
  /** Its zone. */
  zone: string;
}

/** The results of a vendor's storage audits since it joined. */
export interface VendorAudits {
  /** Audits that were inconclusive. */
  cannot_tell: number;
  /** Whether it failed so many audits that its copies are moved to other vendors. */
  distrusted: boolean;
  /** Seconds since the last audit, or null if there was none. */
  last_ago_s: number | null;
  /** Seconds since the last wrong response, or null if there was none. */
  last_wrong_ago_s: number | null;
  /** The vendor's name. */
  name: string;
  /** Audits during which it was offline. */
  offline: number;
  /** Audits that it passed. */
  passed: number;
  /** Audits with a late response. */
  slow: number;
  /** Always true, because every agent takes part in audits. */
  takes_part: boolean;
  /** The vendor's ID. */
  vendor: Id;
  /** Audits with a wrong response. */
  wrong: number;
}

/** The backup of the metadata on the store's own vendors. Times are in milliseconds since 1970, and are null until the first backup is complete. */
export interface VendorBackup {
  /** The size of one complete copy. */
  bytes: number;
  /** A restore of any time since this one also finds all data. Null if deleted data is erased at once. */
  complete_since_ms: number | null;
  /** The number of machines with a current copy. In a store on one machine, it counts vendors. */
  domains: number;
  /** The number that should have one. */
  domains_wanted: number;
  /** The number of full backups that are kept. */
  full_backups: number;
  /** The vendors that store a copy. */
  holders: BackupHolder[];
  /** How long ago that was, in milliseconds. */
  lag_ms: number | null;
  /** The metadata of any time since this one can be restored. */
  oldest_ms: number | null;
  /** The backup includes every write that was acknowledged before this time. */
  time_ms: number | null;
  /** The bytes that the current leader has sent to all vendors. */
  written_bytes: number;
}

/** The setting of the backup on vendors. */
export interface VendorBackupSetting {
  /** Whether the store backs its metadata up to its own vendors. */
  enabled: boolean;
}

/** The result of enabling or disabling the backup on vendors. */
export interface VendorBackupState {
  /** Whether the backup is now enabled. */
  enabled: boolean;
}

/** How a vendor was evaluated across all chunks of an object. */
export interface VendorExplanation {
  /** The number of chunks of which it stores a copy or a shard now. */
  copies: number;
  /** The vendor's name. */
  name: string;
  /** The vendor's ID. */
  vendor: Id;
  /** Human-readable reasons, most frequent first. */
  why: string[];
}

/** A gateway's measurements of its network path to one vendor. */
export interface VendorPath {
  /** The write throughput in bytes per second. */
  bytes_per_second: number;
  /** Whether chunks are sent to the vendor directly instead of through other vendors. */
  direct: boolean;
  /** Why writes avoid the vendor while others are available, or null if they do not. */
  discarded: string | null;
  /** The recent fraction of transfers that failed, from 0 to 1. */
  failure_rate: number;
  /** The number of network hops, if the last probe reported it. */
  hops: number | null;
  /** The number of transfers in progress. */
  in_flight: number;
  /** The mean time from the first byte of a write to its receipt, in microseconds. */
  latency_us: number;
  /** The recent fraction of probes that were lost, from 0 to 1. */
  loss: number;
  /** The read throughput in bytes per second. */
  read_bytes_per_second: number;
  /** The mean duration of a read in microseconds. */
  read_latency_us: number;
  /** The mean round-trip time of probes in microseconds, if it was measured. */
  rtt_us: number | null;
  /** The score by which vendors are selected. Higher is better. */
  score: number;
  /** The vendor's ID. */
  vendor: Id;
}

/** The options of a change to a vendor's plan. */
export interface VendorPlanOptions {
  /** The length of the maintenance or the timeout, in milliseconds. */
  for_ms?: Quantity | null;
  /** Skips the safety checks of a drain or a removal. */
  forced?: boolean;
}

/** The plan for a vendor and its progress. */
export interface VendorPlanStatus {
  /** The recent rate at which copies moved off it. */
  bytes_per_second: number;
  /** Copies that are being moved off it. */
  in_flight: number;
  /** Its own timeout before it is declared lost, in milliseconds. Absent if it uses the cluster's. */
  lost_after_ms?: number | null;
  /** The remainder of that timeout in milliseconds. Present only while the vendor is dead. */
  lost_in_ms?: number | null;
  /** When its maintenance ends (RFC 3339). Absent outside maintenance. */
  maintenance_until?: string | null;
  /** The vendor's name. */
  name: string;
  /** Human-readable details, or empty. */
  note: string;
  /** `stay`, `drain`, `maintenance`, `given up` (declared lost) or `removed`. */
  plan: string;
  /** The bytes that those copies occupy. */
  quarantined_bytes: number;
  /** Copies from earlier epochs that it stores and that are not in the metadata. */
  quarantined_copies: number;
  /** Seconds since the oldest of its devices' last complete scrubs, or null if a device has had none. */
  scrubbed_ago_s: number | null;
  /** The kind of pressure for which the vendor requests offloading: `full`, `device` or `queue`. Null if there is none. */
  strain: string | null;
  /** The estimated time until a drain completes, in human-readable form, or null if there is no estimate. */
  time_left: string | null;
  /** Bytes of the copies that it still stores. */
  used: number;
  /** The vendor's ID. */
  vendor: Id;
}

/** A vendor's owner and probation. */
export interface VendorTrust {
  /** The vendor's name. */
  name: string;
  /** Its owner. */
  owner: string;
  /** Whether the operator assigned `owner`. */
  owner_assigned: boolean;
  /** Its progress on probation, or null if it is not on probation. */
  probation: Probation | null;
  /** The vendor's ID. */
  vendor: Id;
}

/** A versioning state that a bucket can be given. */
export type VersioningUpdate = "enabled" | "suspended";

/** Chunks that cannot be moved for the same reason. */
export interface WaitingChunks {
  /** The number of such chunks among those most recently examined. */
  chunks: number;
  /** What prevents the move. */
  reason: string;
}

/** The layout in which chunks are really stored. */
export interface WrittenLayout {
  /** The number of data shards. 1 means whole copies. */
  data_shards: number;
  /** The number of parity shards, or of further copies. */
  parity_shards: number;
}

/** The query, request body and response of each route. */
export interface Routes {
  /** Deletes an account that has no buckets, with its users, groups, roles and policies */
  "DELETE /v1/accounts": {
    query: {
      account: string;
    };
    response: Deleted;
  };
  /** Lists all accounts with their usage */
  "GET /v1/accounts": {
    response: AccountUsage[];
  };
  /** Creates an account and its root user */
  "POST /v1/accounts": {
    body: NewAccount;
    response: Account;
  };
  /** Replaces all access keys of an account's root user with a new one */
  "PUT /v1/accounts/key": {
    body: NewRootKey;
    response: Account;
  };
  /** Sets or removes the quota for all buckets of an account together */
  "PUT /v1/accounts/quota": {
    body: AccountQuota;
    response: AccountUsage;
  };
  /** Replaces the limits on an account's requests and bytes per second at each gateway */
  "PUT /v1/accounts/rate-limit": {
    body: AccountRateLimit;
    response: AccountUsage;
  };
  /** Sends a test message to this gateway's alert URL */
  "POST /v1/alerts/test": {
    response: TestedTarget;
  };
  /** Lists the storage audit results of all vendors that have not been removed */
  "GET /v1/audits": {
    response: VendorAudits[];
  };
  /** Streams a backup of the metadata */
  "GET /v1/backup": {
    response: unknown;
  };
  /** Records that a backup is complete, so that its age can be monitored */
  "POST /v1/backup": {
    body: CompletedBackup;
    response: RecordedBackup;
  };
  /** Returns the keys that encrypt one file of an external backup */
  "GET /v1/backup/keys": {
    query: {
      salt: string;
    };
    response: BackupKeys;
  };
  /** Returns one segment of the committed log, or an empty body if the log does not have the requested entries */
  "GET /v1/backup/log": {
    query: {
      after?: number;
    };
    response: unknown;
  };
  /** Stops monitoring the continuous backup until it reports progress again */
  "DELETE /v1/backup/progress": {
    response: RecordedBackup;
  };
  /** Records the progress of the continuous backup, so that its lag can be monitored */
  "PUT /v1/backup/progress": {
    query: {
      place?: string;
    };
    body: BackupProgress;
    response: RecordedBackup;
  };
  /** Enables or disables the backup of the metadata on the store's own vendors */
  "PUT /v1/backup/vendors": {
    body: VendorBackupSetting;
    response: VendorBackupState;
  };
  /** Lists all buckets with their usage */
  "GET /v1/buckets": {
    query: {
      after?: string;
    };
    response: BucketPage;
  };
  /** Returns a bucket with its usage and policy */
  "GET /v1/buckets/{bucket}": {
    response: BucketDetails;
  };
  /** Creates a bucket if it does not exist, and applies settings to it */
  "PUT /v1/buckets/{bucket}": {
    body: BucketSettingsUpdate;
    response: BucketDetails;
  };
  /** Replaces both quotas of a bucket */
  "PUT /v1/buckets/{bucket}/quota": {
    body: BucketQuota;
    response: BucketDetails;
  };
  /** Runs one step of recovering a bucket's deleted and overwritten objects */
  "POST /v1/buckets/{bucket}/recover": {
    body: RecoveryOptions;
    response: RecoveryStep;
  };
  /** Lists all storage classes */
  "GET /v1/classes": {
    response: Class[];
  };
  /** Deletes an unused storage class */
  "DELETE /v1/classes/{name}": {
    response: DeletedClass;
  };
  /** Changes some settings of a storage class */
  "POST /v1/classes/{name}": {
    body: ClassUpdate;
    response: Class;
  };
  /** Creates a storage class or replaces its rule */
  "PUT /v1/classes/{name}": {
    body: ClassRule;
    response: Class;
  };
  /** Returns the progress of converting chunks between whole copies and shards */
  "GET /v1/conversion": {
    response: ConversionState;
  };
  /** Pauses, resumes or limits conversion */
  "PUT /v1/conversion": {
    body: MoveChange;
    response: ConversionState;
  };
  /** Confirms that the store's clock shows the right date, so that lifecycle rules follow it */
  "PUT /v1/date": {
    body: DateConfirmation;
    response: ConfirmedDate;
  };
  /** Returns the deletion delay and the space that deleted data occupies */
  "GET /v1/deletion-delay": {
    response: DeletionDelay;
  };
  /** Sets the deletion delay, also for data that is already deleted */
  "PUT /v1/deletion-delay": {
    body: NewDeletionDelay;
    response: DeletionDelay;
  };
  /** Lists the disks of all nodes, and the `--disk` paths that have no working disk */
  "GET /v1/disks": {
    response: Disk[];
  };
  /** Starts moving all data off a disk, which is removed from the store when it is empty */
  "POST /v1/disks/{vendor}/drain": {
    response: Disk;
  };
  /** Rebuilds the data of a disk on the others, and then removes the disk */
  "POST /v1/disks/{vendor}/forget": {
    body?: VendorPlanOptions;
    response: VendorPlanStatus;
  };
  /** Lists the events that affected an object's copies since it was stored, oldest first */
  "GET /v1/fat/history": {
    query: {
      bucket: string;
      key: string;
      version?: string;
    };
    response: HistoryEntry[];
  };
  /** Deletes one page of the object versions whose data is lost, and returns the outcome for each */
  "DELETE /v1/fat/lost": {
    query: {
      after?: string;
      forced?: boolean;
    };
    response: ObjectPage;
  };
  /** Lists the object versions that have a chunk without a readable copy */
  "GET /v1/fat/lost": {
    query: {
      after?: string;
    };
    response: ObjectPage;
  };
  /** Returns the chunks of an object and the locations of their copies */
  "GET /v1/fat/object": {
    query: {
      bucket: string;
      key: string;
      version?: string;
      at?: string;
    };
    response: FatObject;
  };
  /** Returns one page of an object's storage proof, signed by its vendors */
  "GET /v1/fat/proof": {
    query: {
      offset?: number;
      nonce: string;
      bucket: string;
      key: string;
      version?: string;
      keys?: boolean;
    };
    response: ProofPage;
  };
  /** Lists the object versions that a user has stored */
  "GET /v1/fat/user": {
    query: {
      user?: string;
      after?: string;
    };
    response: ObjectPage;
  };
  /** Lists the copies that the FAT records for a vendor */
  "GET /v1/fat/vendor/{vendor}": {
    query: {
      after?: string;
    };
    response: FatCopyPage;
  };
  /** Estimates the placement, cost and moves that a change would cause */
  "GET /v1/fat/what-if": {
    query: {
      class?: string;
      bytes?: string;
      without?: string;
      rate?: string;
      copies?: number;
      data_shards?: number;
      parity_shards?: number;
      zones?: number;
      max_price?: number;
      device_class?: string;
      regions?: string;
      max_latency_ms?: number;
      min_availability?: number;
      max_copies_per_owner?: number;
    };
    response: Estimate;
  };
  /** Explains the placement of an object's copies */
  "GET /v1/fat/why": {
    query: {
      bucket: string;
      key: string;
      version?: string;
      offset?: number;
    };
    response: PlacementExplanation;
  };
  /** Creates a group if it does not exist, and sets its managed policies */
  "PUT /v1/iam/group": {
    body: DesiredGroup;
    response: AppliedChanges;
  };
  /** Creates a managed policy, or gives it a new default version */
  "PUT /v1/iam/policy": {
    body: DesiredManagedPolicy;
    response: AppliedChanges;
  };
  /** Sets a user's managed policies, groups, permissions boundary, tags and key status */
  "PUT /v1/iam/user": {
    body: DesiredUserAccess;
    response: AppliedChanges;
  };
  /** Lists all imports from other stores */
  "GET /v1/imports": {
    response: Import[];
  };
  /** Deletes the record, report and source keys of an import that has ended */
  "DELETE /v1/imports/{name}": {
    response: Import;
  };
  /** Returns the state of an import */
  "GET /v1/imports/{name}": {
    response: Import;
  };
  /** Checks that a source can be read, and starts importing it */
  "PUT /v1/imports/{name}": {
    body: NewImport;
    response: Import;
  };
  /** Ends an import without a final pass, and keeps what it has copied */
  "POST /v1/imports/{name}/cancel": {
    response: Import;
  };
  /** Starts the final pass of an import, after which its buckets accept writes */
  "POST /v1/imports/{name}/finish": {
    query: {
      accept_problems?: boolean;
      allow_deletions?: boolean;
    };
    response: Import;
  };
  /** Pauses an import */
  "POST /v1/imports/{name}/pause": {
    response: Import;
  };
  /** Lists what an import could not copy, the differences that it found, or its warnings */
  "GET /v1/imports/{name}/problems": {
    query: {
      pass?: number;
      warnings?: boolean;
      after?: string;
    };
    response: ImportProblems;
  };
  /** Resumes an import, optionally with another rate limit or other keys */
  "POST /v1/imports/{name}/resume": {
    body?: ImportChange;
    response: Import;
  };
  /** Starts a pass that compares an import's buckets with the source */
  "POST /v1/imports/{name}/verify": {
    response: Import;
  };
  /** Creates a token with which one vendor can join the cluster */
  "POST /v1/invitations": {
    body: NewInvitation;
    response: Invitation;
  };
  /** Returns the key-encryption key's ID and the progress of its last rotation */
  "GET /v1/kek": {
    response: Kek;
  };
  /** Starts or continues a rotation of the key-encryption key */
  "POST /v1/kek": {
    response: Kek;
  };
  /** Lists all access keys */
  "GET /v1/keys": {
    response: AccessKey[];
  };
  /** Deletes an access key */
  "DELETE /v1/keys/{access_key}": {
    response: Deleted;
  };
  /** Lists all KMS keys by account and alias */
  "GET /v1/kms": {
    response: KmsKey[];
  };
  /** Creates, rotates, enables or disables a KMS key */
  "POST /v1/kms": {
    body: KeyRequest;
    response: KmsKey;
  };
  /** Lists all leases */
  "GET /v1/leases": {
    response: Lease[];
  };
  /** Lists the metadata nodes */
  "GET /v1/metad": {
    response: Members;
  };
  /** Adds a metadata node, or replaces one */
  "POST /v1/metad": {
    body: NewMember;
    response: Members;
  };
  /** Transfers the Raft leadership to another node */
  "POST /v1/metad/transfer": {
    body: NewLeader;
    response: Members;
  };
  /** Removes a metadata node */
  "DELETE /v1/metad/{node}": {
    response: Members;
  };
  /** Returns up to what time everything is off-site, what is waiting, and the friends */
  "GET /v1/off-site": {
    response: OffSite;
  };
  /** Gives up the announced time, so that the friends can delete the data that only it needs */
  "POST /v1/off-site/abandon": {
    response: OffSite;
  };
  /** Runs one step of a check that the off-site copy restores */
  "POST /v1/off-site/check": {
    body: OffSiteCheckStep;
    response: OffSiteCheck;
  };
  /** Limits the rate at which chunks are sent to friends */
  "PUT /v1/off-site/limit": {
    body: OffSiteLimit;
    response: OffSite;
  };
  /** Returns the OpenAPI document of this gateway's release */
  "GET /v1/openapi.json": {
    response: unknown;
  };
  /** Lists this gateway's measurements of the network path to each vendor */
  "GET /v1/paths": {
    response: VendorPath[];
  };
  /** Returns whether price increases need approval */
  "GET /v1/price-approval": {
    response: PriceApproval;
  };
  /** Configures whether price increases need approval */
  "PUT /v1/price-approval": {
    body: NewPriceApproval;
    response: PriceApproval;
  };
  /** Lets vendors delete the copies from earlier epochs that are not in the metadata */
  "DELETE /v1/quarantine": {
    query: {
      forced?: boolean;
    };
    response: EndedQuarantine;
  };
  /** Returns this gateway's S3 request counters */
  "GET /v1/rates": {
    query: {
      history?: boolean;
    };
    response: RequestTotals;
  };
  /** Returns the state of rebalancing */
  "GET /v1/rebalance": {
    response: MoveState;
  };
  /** Pauses, resumes or limits rebalancing */
  "PUT /v1/rebalance": {
    body: MoveChange;
    response: MoveState;
  };
  /** Returns the state of repair */
  "GET /v1/repair": {
    response: MoveState;
  };
  /** Pauses, resumes or limits repair */
  "PUT /v1/repair": {
    body: MoveChange;
    response: MoveState;
  };
  /** Returns the state of a bucket's replication */
  "GET /v1/replication/{bucket}": {
    response: Replication;
  };
  /** Starts replicating the versions that predate a bucket's rules or have failed */
  "POST /v1/replication/{bucket}/resync": {
    body: ResyncRequest;
    response: Replication;
  };
  /** Lists the reservation limits, starting with the default */
  "GET /v1/reservation-limits": {
    response: ReservationLimit[];
  };
  /** Sets or removes one reservation limit */
  "PUT /v1/reservation-limits": {
    body: NewLimit;
    response: ReservationLimit[];
  };
  /** Lists reservations */
  "GET /v1/reservations": {
    response: Reservation[];
  };
  /** Reserves space for a user */
  "POST /v1/reservations": {
    body: NewReservation;
    response: Reservation;
  };
  /** Ends a reservation and frees its unused space */
  "DELETE /v1/reservations/{reservation}": {
    response: Reservation;
  };
  /** Returns a reservation */
  "GET /v1/reservations/{reservation}": {
    response: Reservation;
  };
  /** Changes when a reservation expires */
  "PUT /v1/reservations/{reservation}": {
    body: Extension;
    response: Reservation;
  };
  /** Describes the preview of a restore, and what accepting it would discard */
  "GET /v1/restore": {
    response: Restore;
  };
  /** Starts to make the preview of a restore the store */
  "POST /v1/restore/accept": {
    body: RestoreAcceptance;
    response: Restore;
  };
  /** Returns the cluster's CA and the progress of a rotation of the cluster secret */
  "GET /v1/secret": {
    response: SecretRotation;
  };
  /** Stops accepting the old cluster secret */
  "POST /v1/secret/retire": {
    body?: SecretRotationOptions;
    response: SecretRotation;
  };
  /** Starts issuing certificates under the new cluster secret to the vendors */
  "POST /v1/secret/rotate": {
    body?: SecretRotationOptions;
    response: SecretRotation;
  };
  /** Lists the vendors' daily ledger entries */
  "GET /v1/settlement": {
    query: {
      from?: string;
      to?: string;
      after?: string;
    };
    response: SettlementPage;
  };
  /** Returns the health, capacity and background work of the cluster */
  "GET /v1/status": {
    response: Status;
  };
  /** Lists the targets of notifications and replication */
  "GET /v1/targets": {
    response: Target[];
  };
  /** Removes a target */
  "DELETE /v1/targets/{name}": {
    query: {
      force?: boolean;
    };
    response: Target;
  };
  /** Adds or replaces a target */
  "PUT /v1/targets/{name}": {
    body: NewTarget;
    response: Target;
  };
  /** Sends a test event to a target, or checks that its bucket has versioning */
  "POST /v1/targets/{name}/test": {
    response: TestedTarget;
  };
  /** Returns the S3 requests that all gateways have finished since the previous call */
  "GET /v1/trace": {
    query: {
      trace?: number;
      errors?: boolean;
      bucket?: string;
      slower_than_ms?: number;
    };
    response: TracePage;
  };
  /** Returns the cluster's format level, the releases of its metadata nodes, and older gateways and vendors */
  "GET /v1/upgrade": {
    response: Upgrade;
  };
  /** Raises the format level to the highest that every metadata node supports */
  "POST /v1/upgrade": {
    body?: FinalizeOptions;
    response: Upgrade;
  };
  /** Returns the health of the cluster and the progress of repair and rebalancing */
  "GET /v1/upkeep": {
    response: RepairOverview;
  };
  /** Deletes a user with its access keys and policies */
  "DELETE /v1/users": {
    query: {
      user: string;
    };
    response: Deleted;
  };
  /** Lists all users */
  "GET /v1/users": {
    response: User[];
  };
  /** Creates a user with an access key */
  "POST /v1/users": {
    body: NewUser;
    response: CreatedUser;
  };
  /** Returns a user's policy */
  "GET /v1/users/policy": {
    query: {
      user: string;
    };
    response: UserPolicy;
  };
  /** Replaces a user's policy */
  "PUT /v1/users/policy": {
    body: NewPolicy;
    response: UserPolicy;
  };
  /** Sets a user's rights to the admin API and the console */
  "PUT /v1/users/rights": {
    body: NewRights;
    response: UserRights;
  };
  /** Lists all vendors with their devices */
  "GET /v1/vendors": {
    query: {
      device_paths?: boolean;
    };
    response: Vendor[];
  };
  /** Approves a vendor's price increase */
  "POST /v1/vendors/{vendor}/approve-price": {
    body?: Approval;
    response: ApprovedPrice;
  };
  /** Cancels a vendor's drain and ends its maintenance */
  "POST /v1/vendors/{vendor}/cancel": {
    body?: VendorPlanOptions;
    response: VendorPlanStatus;
  };
  /** Lists the copies in a vendor's own index */
  "GET /v1/vendors/{vendor}/copies": {
    query: {
      after?: string;
    };
    response: LocalCopyPage;
  };
  /** Starts moving all copies off a vendor */
  "POST /v1/vendors/{vendor}/drain": {
    body?: VendorPlanOptions;
    response: VendorPlanStatus;
  };
  /** Sets how long a vendor may be offline before it is declared lost */
  "POST /v1/vendors/{vendor}/lost-after": {
    body?: VendorPlanOptions;
    response: VendorPlanStatus;
  };
  /** Announces that a vendor will be offline for maintenance */
  "POST /v1/vendors/{vendor}/maintenance": {
    body?: VendorPlanOptions;
    response: VendorPlanStatus;
  };
  /** Makes a vendor a friend, or an ordinary vendor again */
  "PUT /v1/vendors/{vendor}/off-site": {
    body: OffSiteRole;
    response: OffSite;
  };
  /** Assigns a vendor's owner, or withdraws the assignment */
  "POST /v1/vendors/{vendor}/owner": {
    body: NewOwner;
    response: VendorTrust;
  };
  /** Starts or ends a vendor's probation */
  "POST /v1/vendors/{vendor}/probation": {
    body: NewProbation;
    response: VendorTrust;
  };
  /** Removes a vendor permanently */
  "POST /v1/vendors/{vendor}/remove": {
    body?: VendorPlanOptions;
    response: VendorPlanStatus;
  };
  /** Revokes a vendor immediately, without checking its copies */
  "POST /v1/vendors/{vendor}/revoke": {
    response: RevokedVendor;
  };
  /** Returns the progress of the last scrub that an operator requested on a vendor */
  "GET /v1/vendors/{vendor}/scrub": {
    response: Scrub;
  };
  /** Starts a scrub of all devices of a vendor */
  "POST /v1/vendors/{vendor}/scrub": {
    response: StartedScrub;
  };
}
