//! Whether gateways can connect to the addresses that vendors advertise.
//!
//! A heartbeat proves only that a vendor can connect to the metadata service. Network policies may forbid
//! metadata nodes to connect to vendors, so the gateways check, and the leader combines their reports.

use serde::{Deserialize, Serialize};
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::VendorId;

/// Whether gateways are expected to reach `vendor`: at its address or, if it is outbound-only, over its own
/// connections.
#[must_use]
pub fn expects_connections(vendor: &VendorRow) -> bool {
    vendor.state != VendorState::Revoked && !vendor.characteristics.address.is_empty()
}

/// Consecutive checks of one vendor that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedChecks {
    pub vendor: VendorId,
    /// The address that was checked.
    pub address: String,
    /// Milliseconds since the first of them started.
    pub first_ago_ms: u64,
    /// Milliseconds since the last of them ended.
    pub last_ago_ms: u64,
    /// Why the last one failed.
    pub error: String,
}

/// The results of one gateway's latest checks. A vendor that it has not checked yet is in neither list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachabilityReport {
    /// Vendors that responded.
    pub reached: Vec<VendorId>,
    /// Vendors that did not.
    pub failed: Vec<FailedChecks>,
    /// `host:port` where the gateway accepts connections from vendors, if it does.
    pub vendor_port: Option<String>,
}

ullage_model::codec::versioned!(ReachabilityReport);
