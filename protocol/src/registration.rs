//! Identifies the agent that acts as a vendor, because a clone of its data directory has the same key.

use serde::{Deserialize, Serialize};
use ullage_model::codec::versioned;
use ullage_model::fat::vendor::RegisterRequest;

/// One of the agents that may have a vendor's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentInstance {
    /// Identifies the lock on its data directory. Two running agents never have the same value.
    pub lock_id: u64,
    /// The address that it registers.
    pub address: String,
}

/// The request with which an enrolled agent starts to act as its vendor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    pub request: RegisterRequest,
    /// `None` in a standalone store.
    pub instance: Option<AgentInstance>,
}

versioned!(Registration = 2 as "RegisterRequest");
