//! Every limit in the system that is not a setting. The relations between the limits are asserted at compile
//! time.

/// Bytes of plaintext in one frame, the unit of encryption, verification and range reads.
pub const FRAME_BYTES: u64 = 32 * 1024;
/// Bytes that AES-256-GCM adds to each frame (NIST SP 800-38D, 128-bit tag).
pub const FRAME_TAG_BYTES: u64 = 16;
/// The minimum plaintext chunk size that a class may set.
pub const CHUNK_BYTES_MIN: u64 = 1024 * 1024;
/// The default plaintext chunk size.
pub const CHUNK_BYTES_DEFAULT: u64 = 4 * 1024 * 1024;
/// The maximum plaintext chunk size that a class may set.
pub const CHUNK_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The maximum number of pieces that a vendor may split a chunk into.
pub const PIECES_MAX: u32 = 16;
/// The maximum number of copies that a class may require.
pub const COPIES_MAX: u32 = 16;
/// The minimum number of frames (128 KiB) in a shard other than the last, because each shard costs a request and a
/// seek. Only a chunk that would then have fewer than four data shards may have shorter ones.
pub const SHARD_FRAMES_MIN: u64 = 4;
/// A chunk is not converted while its row would then list more copies than this. Superseded copies stay in the
/// row for as long as their vendors are offline.
pub const COPIES_PER_CHUNK_MAX: usize = 4 * COPIES_MAX as usize;
/// The quarantined copies from conversions that the row of a lost chunk lists for one vendor. Failed attempts
/// may have left it every shard of two layouts.
pub const SALVAGE_SOURCES_PER_VENDOR: usize = 2 * COPIES_MAX as usize;
/// The same for all vendors together.
pub const SALVAGE_SOURCES_MAX: usize = 8 * SALVAGE_SOURCES_PER_VENDOR;
/// How long a gateway keeps the right to convert chunks after it last claimed it, in ms of cluster time.
pub const CONVERSION_CLAIM_MS: u64 = 60_000;
/// The maximum number of rows that one command may change. This keeps every Raft entry and every apply step
/// short.
pub const ROWS_PER_COMMAND: usize = 4096;
/// The further rows that a command may change for the deletion delay: two for each copy or blob that it retains or erases.
/// Only such a store can have an off-site copy, whose rows and queue entry count as four more copies.
pub const RETAINED_ROWS_PER_COMMAND: usize = 2 * CHUNKS_PER_GC_STEP * (COPIES_MAX as usize + 4);
/// Chunks in one slice or one finalize. A longer body is committed in several slices.
pub const CHUNKS_PER_SLICE: usize = 56;
/// Copies in one batch of deletion orders, deletion acknowledgements or lease close lists.
pub const COPIES_PER_BATCH: usize = 512;
/// Command outcomes in one heartbeat.
pub const OUTCOMES_PER_REPORT: usize = 1024;
/// Copies of each kind (deleted, damaged, found) in one heartbeat.
pub const COPIES_PER_REPORT: usize = OUTCOMES_PER_REPORT * COPIES_PER_BATCH / 4;
/// Moves that a chunk row retains.
pub const MOVES_KEPT: usize = 4;
/// Vendors that a chunk row lists for each vendor selection.
pub const EVALUATED_VENDORS_KEPT: usize = 16;
/// Copies that one what-if query examines.
pub const WHAT_IF_COPIES_MAX: usize = 4096;
/// Regions or region prefixes that a class may list.
pub const REGIONS_PER_CLASS: usize = 32;
/// Chunk rows evaluated in one step of a placement scan or a vendor scan.
pub const CHUNKS_PER_SCAN_STEP: usize = 96;
/// Copies in one offload request from a vendor.
pub const COPIES_PER_OFFLOAD_REQUEST: usize = 64;
/// Running moves, running rebuilds and results of rebuilds in one heartbeat, each.
pub const SENDS_PER_REPLY: usize = 64;
/// Moves in flight from one vendor on a fast link, and to it.
pub const BATCHED_MOVES_MAX: usize = 512;
/// The instance number of the session that the leader uses to move copies. Each new leader's session
/// therefore ends the previous one. No gateway picks this number.
pub const MOVER_INSTANCE: u64 = u64::MAX;
/// How long a vendor may be unresponsive by default before it is declared lost and its chunks are
/// re-replicated, in ms of cluster time. This is longer than any restart.
pub const LOST_AFTER_MS_DEFAULT: u64 = 600_000;
/// The longest maintenance window that can be set at once, in ms of cluster time: 30 days.
pub const MAINTENANCE_MS_MAX: u64 = 30 * 24 * 3_600_000;
/// How many days the settlements in vendors' ledgers are retained.
pub const SETTLEMENT_RETENTION_DAYS: u64 = 400;
/// How long the placement history is retained, in ms of cluster time: 14 days. It records changes to copies
/// other than by writes and garbage collection.
pub const HISTORY_RETENTION_MS: u64 = 14 * 24 * 3_600_000;
/// The maximum number of events in the placement history, at about 100 bytes each. Beyond this, the oldest
/// events are pruned early.
pub const HISTORY_EVENTS_MAX: u64 = 1 << 24;
/// Events pruned in one step.
pub const HISTORY_EVENTS_PER_STEP: usize = 1024;
/// Chunks and vendors whose history one query may request.
pub const HISTORY_SUBJECTS_PER_QUERY: usize = LOCATE_PAGE_CHUNKS;
/// Events for each chunk or vendor in one response.
pub const HISTORY_PAGE_EVENTS: usize = 32;
/// Rows that closing a vendor's ledger may change: its space rows, the ledger and the settlement.
pub const ROWS_PER_LEDGER_CLOSE: usize = 1024;
/// Pairs of vendor and device class in one report of a gateway's transfers.
pub const TRANSFERS_PER_REPORT: usize = 1024;
/// Chunk rows processed in one garbage collection step.
pub const CHUNKS_PER_GC_STEP: usize = 128;
/// Extents that one command adds to a manifest under construction. This is also the size of one manifest
/// page.
pub const EXTENTS_PER_PAGE: usize = 256;
/// Extents in one object version: one for each part of a multipart upload, plus three times as many for
/// copied parts that span several parts of their source.
pub const EXTENTS_PER_VERSION: usize = 40_000;
/// Extents in one part that was copied by reference. The worst case is a part of the maximum size that is
/// copied from parts of the minimum size, starting in the middle of one.
pub const EXTENTS_PER_PART: usize = 1025;
/// Part index rows, of up to [`EXTENTS_PER_PAGE`] parts each, removed in one garbage collection step.
pub const PARTS_ROWS_PER_GC_STEP: usize = 64;
/// Parts of a multipart upload (Amazon S3 user guide, "Multipart upload limits").
pub const PARTS_PER_UPLOAD: u32 = 10_000;
/// The minimum size of any part but the last (same source).
pub const PART_BYTES_MIN: u64 = 5 * 1024 * 1024;
/// The maximum size of one part or one PUT (same source).
pub const PART_BYTES_MAX: u64 = 5 * 1024 * 1024 * 1024;
/// The maximum object size (same source): the maximum number of parts of the maximum size, 48.8 TiB.
pub const OBJECT_BYTES_MAX: u64 = PARTS_PER_UPLOAD as u64 * PART_BYTES_MAX;
/// The maximum object size below format level 3: 5 TiB.
pub const OBJECT_BYTES_MAX_1: u64 = 5 * 1024 * 1024 * 1024 * 1024;
/// The maximum total plaintext size of a bucket's versions and parts (1 EiB). Copying by reference can
/// multiply the logical size cheaply, so this limit keeps per-bucket totals far from integer overflow.
pub const BUCKET_BYTES_MAX: u64 = 1 << 60;
/// The maximum number of references to a blob or a manifest.
pub const REFERENCES_MAX: u32 = u32::MAX;
/// The maximum length of an object key (S3 user guide, "Naming objects").
pub const KEY_BYTES_MAX: usize = 1024;
/// The maximum size of user metadata, counting names and values.
pub const USER_METADATA_BYTES_MAX: usize = 2048;
/// The maximum size of an object's system headers, such as content-type, counting names and values.
pub const SYSTEM_HEADERS_BYTES_MAX: usize = 8192;
/// The maximum number of tags on an object (S3 user guide, "Categorizing your objects using tags").
pub const TAGS_PER_OBJECT: usize = 10;
/// The maximum length of a tag key in Unicode characters (same source).
pub const TAG_KEY_CHARACTERS_MAX: usize = 128;
/// The maximum length of a tag value in Unicode characters (same source).
pub const TAG_VALUE_CHARACTERS_MAX: usize = 256;
/// The maximum length of a bucket name (S3 user guide, "Bucket naming rules").
pub const BUCKET_NAME_BYTES_MAX: usize = 63;
/// The maximum size of one bucket configuration document. S3 allows 64 KiB of CORS rules, a 20 KiB policy,
/// and 50 tags with keys of 128 and values of 256 characters, at up to four bytes per character.
pub const BUCKET_DOCUMENT_BYTES_MAX: usize = 128 * 1024;
/// The maximum size of a user's policy document. IAM allows 2 to 10 KiB, depending on the kind of identity.
pub const USER_POLICY_BYTES_MAX: usize = 10 * 1024;
/// The maximum size of a wrapped data key or a sealed secret.
pub const WRAPPED_KEY_BYTES_MAX: usize = 512;
/// The hard limit on the size of an inline payload. The replicated setting can only lower it.
pub const INLINE_BYTES_MAX: u64 = 64 * 1024;
/// An inline payload up to this encrypted size is stored in its version's row, which saves a row. Larger
/// payloads get their own row, so that scans over versions do not have to read them.
pub const IN_ROW_BYTES_MAX: usize = 512;
/// The default size limit for inline payloads.
pub const INLINE_BYTES_DEFAULT: u64 = 4 * 1024;
/// The maximum encoded size of one command. The log rejects larger ones.
pub const COMMAND_BYTES_MAX: usize = 1024 * 1024;
/// Session commands that are sent and proposed as one batch.
pub const COMMANDS_PER_BATCH: usize = 256;
/// The encoded size of one batch of commands. A larger command is sent on its own.
pub const COMMAND_BATCH_BYTES_MAX: usize = 256 * 1024;
/// Queries that are sent as one batch. Each response may contain an inline payload.
pub const QUERIES_PER_BATCH: usize = 128;
/// Vendors in one provisional FAT.
pub const VENDORS_PER_LEASE: usize = 64;
/// The longest TTL that may be requested for a provisional FAT, in ms of cluster time. The lease can be
/// renewed.
pub const LEASE_MS_MAX: u64 = 10 * LEASE_MS;
/// Vendors that hold space for one reservation. A lease on the reservation includes all of them.
pub const VENDORS_PER_RESERVATION: usize = VENDORS_PER_LEASE;
/// Open and closing leases that take their space from one reservation.
pub const LEASES_PER_RESERVATION: usize = 1024;
/// Active reservations of one user.
pub const RESERVATIONS_PER_USER: usize = 100;
/// Active reservations of all users together.
pub const RESERVATIONS_MAX: usize = 1000;
/// Stored reservations, including ended ones, which are retained for a while.
pub const RESERVATIONS_KEPT: usize = 2 * RESERVATIONS_MAX;
/// The longest time that an ended reservation is retained, in ms of cluster time: 7 days.
pub const ENDED_RESERVATION_KEPT_MS: u64 = 7 * 24 * 3_600_000;
/// The minimum duration of a new or extended reservation, in ms of cluster time from the request.
pub const RESERVATION_MS_MIN: u64 = 1000;
/// The maximum duration of a new or extended reservation: 366 days.
pub const RESERVATION_MS_MAX: u64 = 366 * 24 * 3_600_000;
/// Reservations that one tick may end, and also the number that it may remove.
pub const RESERVATIONS_PER_TICK: usize = 4;
/// Open and closing leases of one session.
pub const LEASES_PER_SESSION: usize = 1024;
/// Sessions that have rows, both live and ended. Ended sessions are retained for [`OUTCOME_KEPT_MS`].
pub const SESSIONS_MAX: usize = 4096;
/// Vendors that have ever registered. Their rows are never removed.
pub const VENDORS_MAX: u64 = 32_768;
/// [`VENDORS_MAX`] below format level 7.
pub(crate) const VENDORS_MAX_BEFORE_LEVEL_7: u64 = 4096;
/// Up to this many vendors, listings and metrics have the details of each by default.
pub const VENDORS_LISTED_IN_FULL: u64 = 4096;
/// The most vendors that one placement, heartbeat or step of a task normally considers. A cluster in which
/// more have registered is *large*: see docs/internals/decisions/many-vendors.md.
pub const SMALL_CLUSTER_VENDORS: usize = 128;
/// Metadata nodes that have rows, including those that left recently.
pub const MEMBERS_MAX: usize = 64;
/// Invitations that have been neither used nor removed.
pub const INVITES_MAX: usize = 1024;
pub const CLASSES_MAX: usize = 64;
/// The maximum length of a name or other short text in a command, such as a vendor, gateway, class, zone or
/// address.
pub const NAME_BYTES_MAX: usize = 255;
/// The maximum size of a KEK's check value.
pub const KEK_VALUE_BYTES_MAX: usize = 64;
/// The maximum capacity of one device (16 PiB), so that the total over a vendor's devices easily fits in 64
/// bits.
pub const DEVICE_BYTES_MAX: u64 = 1 << 54;
/// Rows of each kind that one tick may update, end or remove.
pub const ROWS_PER_TICK: usize = 512;
/// Outcomes that one session renewal deletes.
pub const OUTCOMES_PER_RENEWAL: usize = 4000;
/// The status reports backlogs only up to this size.
pub const BACKLOG_COUNTED_MAX: u64 = 10_000;
pub const DEVICES_PER_VENDOR: usize = 256;
/// Stored outcomes of one session. A session with more unacknowledged commands must wait.
pub const SESSION_WINDOW: u64 = 16_384;
/// Keys in one page of a listing.
pub const LIST_PAGE_KEYS_MAX: usize = 1000;
/// Rows that a listing may scan before it returns a partial page with a continuation point.
pub const LIST_SCAN_ROWS_MAX: usize = 10_000;
/// Chunks in one page of `locate`.
pub const LOCATE_PAGE_CHUNKS: usize = 64;
/// Buckets that one user may own.
pub const BUCKETS_PER_USER: u64 = 10_000;
/// The size of one segment file on a device.
pub const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;
/// Segments per device that are excluded from its capacity: the one being written and the one being
/// compacted.
pub const RESERVED_SEGMENTS: u64 = 2;
/// The maximum overhead of a segment record in addition to its payload and checksums: the header and the
/// leading alignment.
pub const RECORD_HEADER_BYTES: u64 = 128;
/// The size of the CRC32C that is stored with each frame in a record.
pub const FRAME_CRC_BYTES: u64 = 4;
/// Records of at least this size are aligned to [`BLOCK_BYTES`], and their space is reclaimed by hole
/// punching.
pub const ALIGNED_RECORD_BYTES: u64 = 64 * 1024;
/// The file system block size assumed for alignment and hole punching.
pub const BLOCK_BYTES: u64 = 4096;
/// How long a session lasts without a renewal, in ms of cluster time.
pub const SESSION_MS: u64 = 30_000;
/// How long outcomes and ended sessions are retained, in ms of cluster time.
pub const OUTCOME_KEPT_MS: u64 = 3_600_000;
/// The default TTL of a provisional FAT, in ms of cluster time.
pub const LEASE_MS: u64 = 60_000;
/// How long the record of a completed or aborted upload is retained, in ms of cluster time.
pub const COMPLETED_UPLOAD_KEPT_MS: u64 = 24 * 3_600_000;
/// The TTL of an access token, in ms of cluster time. Expiry only makes a vendor reject the token. Writes
/// under a closed lease are prevented by the close that the vendor has persisted, not by this TTL.
pub const ACCESS_TOKEN_TTL_MS: u64 = 3_600_000;
/// How long a checkout record and its receipts are retained, in ms of cluster time: 30 days.
pub const CHECKOUT_KEPT_MS: u64 = 30 * 24 * 3_600_000;
/// How long an offer to check out an object is valid, in ms of cluster time: one day.
pub const CHECKOUT_OFFER_MS: u64 = 24 * 3_600_000;
/// Copies listed in retained deletion receipts, at about 12 bytes each. Beyond this, the oldest receipts are
/// pruned early.
pub const CHECKOUT_RECEIPT_COPIES_MAX: u64 = 1 << 26;
/// Rows of checkouts and their receipts that are pruned in one step.
pub const CHECKOUT_ROWS_PER_STEP: usize = 256;
/// Copies of checked-out objects in one acknowledgement that carries a receipt. Each copy may belong to a
/// different object.
pub const CHECKOUT_COPIES_PER_BATCH: usize = 256;
/// Receipts in one response about a checkout.
pub const CHECKOUT_RECEIPTS_PER_PAGE: usize = 128;
/// How long a GET may delay a deletion, in ms of cluster time.
pub const READER_MS: u64 = 3_600_000;

const _: () = assert!(CHUNK_BYTES_MIN.is_multiple_of(FRAME_BYTES));
const _: () = assert!(CHUNK_BYTES_MAX.is_multiple_of(FRAME_BYTES));
const _: () = assert!(COMMAND_BATCH_BYTES_MAX <= COMMAND_BYTES_MAX);
const _: () = assert!(INLINE_BYTES_DEFAULT <= INLINE_BYTES_MAX);
const _: () = assert!(
    QUERIES_PER_BATCH as u64 * INLINE_BYTES_MAX <= 16 * 1024 * 1024
        && QUERIES_PER_BATCH * 2 * BUCKET_DOCUMENT_BYTES_MAX <= 32 * 1024 * 1024,
    "the responses of one batch are held in memory, including inline objects and bucket documents"
);
const _: () = assert!(
    CHUNK_BYTES_MAX * 2 <= SEGMENT_BYTES,
    "a whole chunk must fit in a segment"
);
const _: () = assert!(INLINE_BYTES_MAX * 2 < COMMAND_BYTES_MAX as u64);
const _: () = assert!(BUCKET_DOCUMENT_BYTES_MAX * 2 < COMMAND_BYTES_MAX);
const _: () = assert!(CHUNKS_PER_SLICE * (COPIES_MAX as usize * 2 + 4) <= ROWS_PER_COMMAND);
const _: () = assert!(EXTENTS_PER_PAGE * 4 + PARTS_ROWS_PER_GC_STEP <= ROWS_PER_COMMAND);
const _: () = assert!(PARTS_PER_UPLOAD as usize * 4 == EXTENTS_PER_VERSION);
const _: () = assert!(PART_BYTES_MAX.div_ceil(PART_BYTES_MIN) + 1 == EXTENTS_PER_PART as u64);
const _: () = assert!(
    EXTENTS_PER_PART * 3 + 16 <= ROWS_PER_COMMAND,
    "a copied part may replace a part of the same length, whose blobs become garbage"
);
const _: () = assert!(
    CHUNKS_PER_SLICE * (COPIES_MAX as usize * 2 + 4) + EXTENTS_PER_PART * 2 + 16 <= ROWS_PER_COMMAND,
    "an uploaded part may replace a copied part, whose blobs become garbage"
);
const _: () = assert!((EXTENTS_PER_PAGE + EXTENTS_PER_PART) * 2 + EXTENTS_PER_PAGE <= ROWS_PER_COMMAND);
const _: () = assert!(
    LIST_PAGE_KEYS_MAX < LIST_SCAN_ROWS_MAX,
    "a page must fit in the scan limit: each scanned row yields a key or a common prefix"
);
const _: () = assert!(CHUNKS_PER_GC_STEP * (COPIES_MAX as usize + 4) <= ROWS_PER_COMMAND);
const _: () = assert!(
    CHUNKS_PER_SCAN_STEP * (COPIES_MAX as usize * 2 + 6) + 16 <= ROWS_PER_COMMAND,
    "each chunk changes its row, event and queue entries, and each copy a deletion order, or an index row \
     and a space row"
);
const _: () = assert!(2 * (EXTENTS_PER_PAGE + EXTENTS_PER_PART) <= RETAINED_ROWS_PER_COMMAND);
const _: () = assert!(OUTCOMES_PER_RENEWAL < ROWS_PER_COMMAND);
const _: () = assert!(
    ROWS_PER_TICK * 6 + MEMBERS_MAX + RESERVATIONS_PER_TICK * (VENDORS_PER_RESERVATION + 2)
        <= ROWS_PER_COMMAND
);
const _: () = assert!((DEVICE_BYTES_MAX as u128) * (DEVICES_PER_VENDOR as u128) <= (u64::MAX as u128) / 2);
const _: () = assert!(COPIES_PER_BATCH * 5 <= ROWS_PER_COMMAND);
const _: () = assert!(
    CHECKOUT_COPIES_PER_BATCH * 9 + 16 <= ROWS_PER_COMMAND && COPIES_PER_BATCH * 7 + 16 <= ROWS_PER_COMMAND,
    "each copy may be the last one of an object that was checked out"
);
const _: () = assert!(EXTENTS_PER_PAGE * 6 + PARTS_ROWS_PER_GC_STEP + 16 <= ROWS_PER_COMMAND);
const _: () = assert!(COPIES_PER_BATCH <= u16::MAX as usize);
const _: () = assert!(
    LEASE_MS > SESSION_MS,
    "a live session can always renew its leases"
);

/// Lifecycle rules of one bucket, as in S3.
pub const RULES_MAX: usize = 1000;

/// The maximum encoded size of a bucket's lifecycle rules, which are kept in memory and read by every write
/// to the bucket.
pub const RULES_BYTES_MAX: usize = 256 * 1024;

/// The maximum number of noncurrent versions that a rule can retain, as in S3.
pub const NEWER_VERSIONS_MAX: u32 = 100;

/// Configurations of one bucket, counting all kinds together. S3 allows this many of each kind.
pub const CONFIGURATIONS_MAX: usize = 1000;

/// The maximum TTL of an invitation, in ms of cluster time.
pub const INVITE_MS_MAX: u64 = 30 * 24 * 3_600_000;
