//! The table of features by format level. Code that compares levels names a feature instead of a number.
//!
//! Each constant is the lowest level at which its feature may be used. Rows and commands follow the cluster's
//! level, and messages follow the peer's. A released value never changes, because replicas of different
//! releases must make the same decisions. The layouts that a level replaced are in the `legacy` modules.
//! [`crate::codec::FORMAT_LEVEL`] is the highest level in this table.

/// Every cluster starts here, because a different release may apply the same log. The node that creates the
/// cluster raises the level immediately.
pub const FIRST_FORMAT_LEVEL: u32 = 1;

/// Metadata nodes report their release, and heartbeat replies name the leader.
pub const MEMBERS_LEVEL: u32 = 2;

/// Chunks are counted by health, repaired and rebalanced. Classes have a write quorum.
pub const REPAIR_LEVEL: u32 = 3;
/// MD5, SHA-512 and xxHash checksums.
pub const MORE_CHECKSUMS_LEVEL: u32 = 3;
/// Deletes that are conditional on size and time.
pub const DELETE_CONDITIONS_LEVEL: u32 = 3;
/// Objects may be as large as `limits::OBJECT_BYTES_MAX`.
pub const LARGE_OBJECTS_LEVEL: u32 = 3;

/// The names of revoked vendors can be reused, and vendors' software releases are stored.
pub const NAMES_LEVEL: u32 = 4;
/// Backups are recorded. After a restore, vendors report their incarnation and quarantine unknown copies.
pub const BACKUP_LEVEL: u32 = 4;

/// Space can be reserved.
pub const RESERVATION_LEVEL: u32 = 5;
/// Copies are audited.
pub const AUDITS_LEVEL: u32 = 5;
/// Classes have constraints other than price and device class.
pub const BOUNDS_LEVEL: u32 = 5;
/// Objects can be checked out.
pub const CHECKOUT_LEVEL: u32 = 5;
/// Placement history is recorded.
pub const PLACEMENT_HISTORY_LEVEL: u32 = 5;
/// Vendor ledgers are kept.
pub const LEDGER_LEVEL: u32 = 5;
/// Chunks record how their vendors were selected.
pub const NOTES_LEVEL: u32 = 5;

/// Accounts, object lock, lifecycle rules and the other `namespace::features` of buckets and objects.
pub const FEATURES_LEVEL: u32 = 6;

/// The operator's commands in `admin`, and their rows.
pub const ADMIN_LEVEL: u32 = 7;
/// The classes in `fat::class::BUILT_IN` exist without a definition.
pub const BUILT_IN_LEVEL: u32 = 7;
/// The cluster's CA is recorded and can be rotated.
pub const CA_LEVEL: u32 = 7;
/// Owners can request a vendor's departure.
pub const DEPARTURE_LEVEL: u32 = 7;
/// Classes and chunks can be erasure-coded.
pub const ERASURE_LEVEL: u32 = 7;
/// Imports from other stores.
pub const IMPORT_LEVEL: u32 = 7;
/// Tenants' limits, the last use of access keys, and events for deletes of missing keys.
pub const LIMITS_LEVEL: u32 = 7;
/// A vendor can have its own timeout after which it is declared lost.
pub const LOST_AFTER_LEVEL: u32 = 7;
/// Repair and rebalancing can be paused and limited.
pub const MOVE_CONTROLS_LEVEL: u32 = 7;
/// `decide` returns and stores `Rejection::Reason` instead of text.
pub const REASONS_LEVEL: u32 = 7;
/// A restored cluster can add targets and queue events and replicas.
pub const RESTORED_INDEX_LEVEL: u32 = 7;
/// Assigned owners, probation and limits per owner.
pub const TRUST_LEVEL: u32 = 7;

/// Several settings of a user or group can change in one command, and a secret key can be replaced.
pub const ATOMIC_UPDATE_LEVEL: u32 = 8;
/// An import's final pass can apply confirmed deletions.
pub const CONFIRMED_DELETIONS_LEVEL: u32 = 8;
/// Deleted data can be retained before it is erased.
pub const DELETION_DELAY_LEVEL: u32 = 8;
/// A vendor can be one disk of a machine, and nodes report their disks.
pub const DISKS_LEVEL: u32 = 8;
/// Buckets whose replication has failed are marked until a resync.
pub const FAILED_REPLICAS_LEVEL: u32 = 8;
/// A rebuilder can decode several shards from one read, and forward them.
pub const FORWARDED_SHARDS_LEVEL: u32 = 8;
/// The lineage of the metadata is recorded. Vendors report their instance and signed history positions.
pub const LINEAGE_LEVEL: u32 = 8;
/// Users can have admin rights, and the creation dates of all new users are recorded.
pub const OPERATORS_LEVEL: u32 = 8;
/// Bucket and trust policies grant nothing to later holders of the names in them.
pub const NAME_STAMPS_LEVEL: u32 = 8;
/// Accounts can have limits on their requests and bytes per second.
pub const RATE_LIMITS_LEVEL: u32 = 8;
/// The objects that a bucket had at an earlier time can be recovered.
pub const RECOVERY_LEVEL: u32 = 8;
/// The end of the check after a restore is recorded, and the operator can delete lost objects.
pub const RESTORE_CHECK_LEVEL: u32 = 8;
/// Console sign-outs are stored, so that they apply to all gateways.
pub const SIGN_OUTS_LEVEL: u32 = 8;
/// The metadata can be backed up to the store's own vendors.
pub const VENDOR_BACKUP_LEVEL: u32 = 8;

/// Vendors' stamps decide whether a copy of the metadata continues the store's history.
pub const HISTORY_LEVEL: u32 = 9;
/// Backups on vendors expire by cluster time, and dates from a clock that was ahead are corrected.
pub const CLOCK_CORRECTION_LEVEL: u32 = 9;
/// The shards of a small chunk may be shorter than `limits::SHARD_FRAMES_MIN`.
pub const SHORT_SHARDS_LEVEL: u32 = 9;
/// A checkout records the inline blob that it erases.
pub const INLINE_CHECKOUT_LEVEL: u32 = 9;
/// Retained data is charged to accounts.
pub const RETAINED_ACCOUNTS_LEVEL: u32 = 9;
/// Classes can have an off-site copy.
pub const OFF_SITE_LEVEL: u32 = 9;
/// Buckets can have a default storage class, and policies can name its actions.
pub const DEFAULT_CLASS_LEVEL: u32 = 9;

/// The default deletion delay is 14 days, and retained chunks are counted.
pub const LONG_DELAY_LEVEL: u32 = 10;
/// The off-site copy covers every class that has not opted out, counts what stays at home, and outlasts a transition like a deletion.
pub const STORE_WIDE_OFF_SITE_LEVEL: u32 = 10;
/// Agents that support this level prove their key in backup polls, whatever the cluster's level.
pub const KEY_PROOF_LEVEL: u32 = 10;
/// Gateways that support this level restrict the preview of a restore, whatever the cluster's level.
pub const PREVIEW_LEVEL: u32 = 10;
/// Forgetting a disk dates its drain again, which distinguishes it from a disk that failed during a forced drain.
pub const FORGET_DATE_LEVEL: u32 = 10;
/// `DeleteLost` keeps an object whose holder has returned since the listing.
pub const RETURNED_HOLDER_LEVEL: u32 = 10;
/// Lifecycle rules measure ages in running time, and only the operator confirms a date.
pub const RUNNING_AGE_LEVEL: u32 = 10;
/// A vendor can name its host, which is then a failure domain.
pub const HOSTS_LEVEL: u32 = 10;
