//! Identifies an inventory and one run of it. [`crate::namespace::reports`] schedules the runs.

use crate::codec::versioned;
use crate::ids::{BucketId, SessionId};
use serde::{Deserialize, Serialize};

/// Identifies an inventory. It also serves as the inventory's row in a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryName {
    /// The bucket that is listed.
    pub bucket: BucketId,
    /// The id of the inventory configuration.
    pub id: String,
}

versioned!(InventoryName);

/// A gateway's exclusive claim to generate an inventory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The gateway's session.
    pub session: SessionId,
    /// Log index of the claim.
    pub index: u64,
}

/// One run that generates a report. The run loses its claim if the configuration changes or the inventory is
/// claimed again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub inventory: InventoryName,
    pub claim: Claim,
}
