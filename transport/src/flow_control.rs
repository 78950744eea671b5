//! HTTP/2 frame and window sizes that clients and servers share.

/// The maximum HTTP/2 data frame size, in bytes. It fits the slightly more than 256 KiB that the services
/// send at a time.
pub(crate) const FRAME_BYTES: u32 = 260 * 1024;
/// The maximum number of concurrent streams per connection, for both servers and clients.
pub(crate) const STREAMS: u32 = 256;
/// The flow control window of a stream, in bytes.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 2 * 1024 * 1024;
/// The largest window that HTTP/2 allows (RFC 9113, 6.9.1).
const WINDOW_BYTES_MAX: u32 = (1 << 31) - 1;

/// Returns a connection window, in bytes, that is large enough for every stream to fill its own window.
pub(crate) fn connection_window(streams: u32, stream_window_bytes: u32) -> u32 {
    streams.saturating_mul(stream_window_bytes).min(WINDOW_BYTES_MAX)
}
