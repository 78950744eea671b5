//! The file systems below vendors' devices, which their owners also use.

use serde::{Deserialize, Serialize};

/// What a vendor reports about its file systems with each heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {}

/// The space that vendors really have, as the leader knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceReport {}
