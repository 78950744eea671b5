//! The headers of the calls between services, and the path of each row of [`crate::calls`].

pub use crate::calls::paths::*;

/// The header in which a metadata node passes on the identity URI of the caller whose call it forwards. It is
/// trusted only from metadata nodes. A forwarded call is never forwarded again.
pub const FORWARDED_FOR: &str = "x-ullage-forwarded-for";
/// Accompanies [`FORWARDED_FOR`] with the original caller's [`FORMAT_LEVEL`].
pub const FORWARDED_LEVEL: &str = "x-ullage-forwarded-level";
/// The header with the caller's timeout in ms. The server stops working on the call by that time.
pub const DEADLINE_MS: &str = "x-ullage-deadline-ms";
/// The header, in every request and response, with the highest format level (`codec::FORMAT_LEVEL`) that the
/// sender supports. Its peer never sends it a newer layout.
pub const FORMAT_LEVEL: &str = "x-ullage-format-level";
/// The header with the IDs of the S3 requests that a call serves, for logs only: 16 hexadecimal digits each, separated by
/// commas.
pub const REQUEST_ID: &str = "x-ullage-request-id";
/// The header with which a node's gateway names the metadata replica in its process, so that a clone's gateway can be rejected.
pub const LOCAL_REPLICA: &str = "x-ullage-local-replica";
/// The header with which a metadata node names its history to a gateway without a local replica, which repeats it in later calls.
pub const SEEN_HISTORY: &str = "x-ullage-seen-history";
/// The optional header of [`CHUNK_PUT`] with the chunk's [`crate::sequence::Sequence`].
pub const SEQUENCE: &str = "x-ullage-sequence";
