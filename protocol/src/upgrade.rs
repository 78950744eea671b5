//! The gateways and vendors that have not been upgraded. They are identified by the format level in their requests' headers,
//! because several releases report the same version, and gateways report none.

use crate::cluster_ca::ServiceKind;
use serde::{Deserialize, Serialize};

/// The services that are not known to support the highest format level that the leader supports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OlderServices {
    pub services: Vec<ServiceLevel>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceLevel {
    pub kind: ServiceKind,
    pub name: String,
    /// The highest level that it supports. `None` if it has not contacted this leader.
    pub format_level: Option<u32>,
    /// Whether the gateway has a session, or the vendor's heartbeats are on time.
    pub online: bool,
    /// The owner that the operator has assigned to the vendor.
    pub owner: Option<String>,
}

ullage_model::codec::versioned!(OlderServices);
