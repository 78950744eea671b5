//! Urgent scrubs: those that found damage starts, and those that the operator requests.

use serde::{Deserialize, Serialize};

/// What a vendor reports about its urgent scrubs with each heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubReport {}

/// The scrubs that the leader requests from a vendor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubOrders {}
