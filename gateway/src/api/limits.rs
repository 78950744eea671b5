//! Limits of the listeners: connections, request heads and timeouts. Limits on S3 documents are in
//! [`ullage_s3_protocol::limits`], and those of the data path are in [`ullage_gateway_core::limits`].

use std::time::Duration;
use ullage_s3_protocol::limits::COMPLETE_BODY_MAX;

/// How many buckets of a listing are looked up concurrently to check whether their policies let the caller
/// list them.
pub const CONCURRENT_BUCKET_CHECKS: usize = 16;
/// Memory per listener for request documents while they are read and parsed, in bytes.
pub const DOCUMENT_MEMORY: u64 = 64 * 1024 * 1024;
/// A separate budget for unauthenticated clients, and for forms, whose credentials are in the body. They must
/// not be able to starve authenticated clients.
pub const ANONYMOUS_MEMORY: u64 = 16 * 1024 * 1024;
/// Memory for listings while they are built and sent to clients, in bytes.
pub const LISTING_MEMORY: u64 = 128 * 1024 * 1024;
/// Selects that any one account may run at once. Each takes a thread, and up to 48 MiB at the limits of
/// `s3/select/src/limits.rs`.
pub const SELECT_SLOTS: usize = 8;
/// Memory for the Parquet footers and pages of all selects, in bytes.
pub const SELECT_PAGE_MEMORY: u64 = 256 * 1024 * 1024;
/// Additional slots for accounts that would otherwise be kept out by another account's selects.
pub const SELECT_RESERVE_SLOTS: usize = 4;
/// Additional memory for the Parquet pages of those accounts, in bytes.
pub const SELECT_RESERVE_PAGE_MEMORY: u64 = 64 * 1024 * 1024;
/// An account may use a reserve until it holds, in total, the reserve divided by this number.
pub const SELECT_RESERVE_SHARES: usize = 2;
/// Maximum size in bytes of the XML for one listed object (with the longest key, percent-encoded), and for
/// one listed bucket.
pub const LISTED_BYTES: ListedSizes = ListedSizes {
    object: 4 * 1024,
    bucket: 256,
};
pub struct ListedSizes {
    pub object: u64,
    pub bucket: u64,
}
/// How long a slow operation may run before its response headers are sent, and the interval between
/// whitespace after that, for the operations where S3 does this (`api/io/keepalive_body.rs`). Clients time out after a
/// minute, and some after ten seconds.
pub const RESPONSE_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// If at most this many bytes of a rejected request's body remain, they are read before the response is sent,
/// so that the connection can be reused.
pub const DRAIN_BYTES_BEFORE: u64 = 64 * 1024;
/// Maximum number of bytes of a rejected request's body that are read after the response, before the
/// connection is closed. This lets a client that sends everything before it reads see the response instead of
/// a connection reset.
pub const DRAIN_BYTES_AFTER: u64 = 16 * 1024 * 1024;
/// How long the response may be delayed while the body is drained.
pub const DRAIN_WAIT_BEFORE: Duration = Duration::from_millis(250);
/// How long the body is drained after the response.
pub const DRAIN_WAIT_AFTER: Duration = Duration::from_secs(5);
/// Maximum size of an admin API request body.
pub const ADMIN_BODY_BYTES_MAX: usize = 64 * 1024;
/// The same for callers with full admin rights, who may send a whole CA bundle.
pub const ROOT_ADMIN_BODY_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of objects of one DeleteObjects request that are in flight at the metadata service.
pub const DELETES_IN_FLIGHT: usize = 64;
/// Maximum number of chunks of one object that the admin API returns. A JSON response needs a limit: 32 TiB
/// is 8 million chunks of the default size.
pub const FAT_CHUNKS_SHOWN_MAX: usize = 100_000;
/// Buckets per page in the admin API.
pub const ADMIN_PAGE_BUCKETS: usize = 1000;
/// Copies per page in the admin API.
pub const ADMIN_PAGE_COPIES: usize = 1000;
/// Maximum number of objects on one page of a user's FAT, and of rows that one query for it scans.
pub const ADMIN_PAGE_OBJECTS: usize = 1000;
/// A request for a user's own objects scans at least this many rows, and fewer than twice as many, unless its
/// page is full.
pub const ADMIN_SCAN_ROWS: usize = 10_000;

const _: () = assert!(ADMIN_PAGE_BUCKETS <= ullage_model::limits::LIST_PAGE_KEYS_MAX);
const _: () = assert!(DOCUMENT_MEMORY >= COMPLETE_BODY_MAX);
