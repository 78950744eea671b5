//! The messages of storage audits. The leader specifies a copy and an offset in it, and the vendor returns
//! the part of the stored bytes that contains the offset, with a Merkle proof (`ullage_model::digest_tree`).
//! The leader needs only the chunk's digest to verify it. Orders travel in heartbeat responses, and results
//! in heartbeats.

use serde::{Deserialize, Serialize};
use ullage_model::digest_tree::Excerpt;
use ullage_model::ids::CopyId;

/// The maximum number of audits that a vendor is given at once, and of audit responses in one heartbeat.
pub const ORDERS_MAX: usize = 4;

/// An order to return the stored bytes around an offset in a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditOrder {
    /// Identifies the audit. It is random, so that a response to an earlier leader's audit cannot match one
    /// of this leader's.
    pub nonce: u64,
    pub copy: CopyId,
    /// The stored size of the copy.
    pub stored_bytes: u64,
    /// The offset in the stored bytes.
    pub at: u64,
}

/// A vendor's response to an audit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditResponse {
    /// See [`AuditOrder::nonce`].
    pub nonce: u64,
    /// The requested bytes, or the reason why the vendor cannot return them.
    pub result: Result<Excerpt, AuditReadError>,
}

/// Why a vendor cannot return the bytes that an audit requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AuditReadError {
    #[error("the vendor does not have the copy")]
    NotHere,
    #[error("the vendor found the copy damaged")]
    Damaged,
    /// The device is offline, or has not been scanned yet after a restart.
    #[error("the vendor cannot read the copy at the moment")]
    NotNow,
}
