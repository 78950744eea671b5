//! The state of a vendor's network link, which lets the leader distinguish a slow vendor from a broken one.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use ullage_model::ids::{CopyId, LeaseId, VendorId};

/// The maximum that the leader adds to a timeout because a vendor reports a slow link.
pub const ALLOWANCE_MAX: Duration = Duration::from_secs(30);
/// A vendor with at least this allowance is not on the local network.
pub const DISTANT_ALLOWANCE: Duration = Duration::from_millis(500);
/// A move is aborted when less than [`MOVE_STEP_BYTES`] of it arrive in this time.
pub const MOVE_STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The bytes that count as progress of a move. A vendor cannot hold a chunk forever by reporting a trickle.
pub const MOVE_STEP_BYTES: u64 = 128 * 1024;

/// The state of a vendor's network link. The default is an idle vendor on the local network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReport {
    /// How much longer a heartbeat may take than on a local network, in ms, based on the round-trip time that
    /// the vendor measures.
    pub allowance_ms: u64,
    /// The moves that it has started and not finished, at most `limits::SENDS_PER_REPLY`.
    pub sending: Vec<SendProgress>,
}

impl LinkReport {
    /// The reported allowance, limited to [`ALLOWANCE_MAX`].
    #[must_use]
    pub fn allowance(&self) -> Duration {
        Duration::from_millis(self.allowance_ms).min(ALLOWANCE_MAX)
    }
}

/// The progress of one move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendProgress {
    /// The copy that is read.
    pub copy: CopyId,
    /// The target.
    pub to: VendorId,
    /// The lease of the new copy.
    pub lease: LeaseId,
    /// The stored bytes that the target reports having received.
    pub received_bytes: u64,
}
