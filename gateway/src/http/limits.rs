//! Limits of the listeners: header sizes and timeouts.

use std::time::Duration;
use ullage_s3_protocol::limits::{HEADER_BYTES_MAX, TARGET_BYTES_MAX};

/// The maximum size of a request line and its headers. This exceeds the S3 protocol layer's own limits on the
/// target and the headers, so that a slightly oversized request still gets an S3 error response.
pub const HEAD_BYTES_MAX: usize = 64 * 1024;
/// The maximum number of bytes that are read or buffered for one connection at a time.
pub const CONNECTION_BUFFER_BYTES: usize = 256 * 1024;
/// The bytes that all connections with large request bodies read at a time, together.
pub const BULK_READ_BYTES: usize = 64 * CONNECTION_BUFFER_BYTES;
/// The bytes that one connection may always read at a time. It is just below a power of two, because a read that
/// fills the HTTP server's buffer doubles it.
pub const READ_BYTES_MIN: usize = 31 * 1024;
/// The time allowed for receiving a request's headers, counted from the end of the previous request. This is
/// therefore also the idle timeout of a connection.
pub const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(60);
/// A handshake may share a slow link with the client's other transfers, as headers do.
pub const TLS_HANDSHAKE_TIMEOUT: Duration = HEADER_READ_TIMEOUT;
/// How often the S3 listener's certificate files are checked. A change is picked up within two checks.
pub const CERTIFICATE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The delay after `accept` fails, for example because file descriptors have run out.
pub const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);
const _: () = assert!(HEAD_BYTES_MAX > HEADER_BYTES_MAX + TARGET_BYTES_MAX);
const _: () = assert!(CONNECTION_BUFFER_BYTES >= HEAD_BYTES_MAX);
