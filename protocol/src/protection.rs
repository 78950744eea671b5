//! The leader's report on the capacity and fault tolerance of a store with disks.

use serde::{Deserialize, Serialize};
use ullage_model::fat::layout::Layout;
use ullage_model::fat::margin::Tolerated;

/// What can still be stored, and what may still fail. No figure overstates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtectionReport {
    /// The layout of `STANDARD`.
    pub layout: Layout,
    /// The layout that the online disks can hold. `None` if they are too few for a write.
    pub written_as: Option<Layout>,
    /// The bytes of large objects that still fit in that layout.
    pub usable_bytes: u64,
    pub disks: u64,
    pub disks_online: u64,
    pub machines: u64,
    pub machines_online: u64,
    pub data: Tolerated,
    pub metadata: Tolerated,
    /// Disks are starting or chunks are being counted, so the figures may be far too low.
    pub checking: bool,
}
