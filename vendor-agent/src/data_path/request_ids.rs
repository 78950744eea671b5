//! Logs which S3 request a transfer serves. The ID is random, so it reveals nothing about the caller or the object.

use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::trace::REQUESTS;

/// Does nothing for background work, whose request ID is 0.
pub(super) fn log(id: u64, operation: &str, error: Option<&ChunkRejection>) {
    match error {
        _ if id == 0 => {}
        None => {
            tracing::debug!(target: REQUESTS, request_id = %format_args!("{id:016X}"), "chunk {operation} accepted")
        }
        Some(error) => {
            tracing::info!(target: REQUESTS, request_id = %format_args!("{id:016X}"), %error, "chunk {operation} failed");
        }
    }
}
