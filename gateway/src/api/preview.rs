//! Restricts the preview of a restore to reads with the root keys.
//!
//! A preview's users and policies may be out of date, so they authorize nothing: `identity.rs` rejects all other keys before it looks them
//! up. Each API also rejects its writes and its unsigned requests, before it reads a body. Only IAM and STS read theirs first, because it
//! names the action.

use ullage_gateway_core::data::store::Store;
use ullage_protocol::restore::PREVIEW_REASON;
use ullage_s3_protocol::refusal::Refusal;
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

/// # Errors
/// ServiceUnavailable if `store` is a preview.
pub fn reject_in_preview(store: &Store) -> Result<()> {
    if store.is_preview() {
        return Err(S3Error::new(ErrorCode::ServiceUnavailable, PREVIEW_REASON).with_cause(Refusal::NotReady));
    }
    Ok(())
}
