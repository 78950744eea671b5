//! The age of each device's last scrub, and urgent scrubs, which damage or the operator starts.
//!
//! The vendor stores the state of its scrubs, so they survive its restarts and leader changes. The leader
//! only repeats each order until the vendor's report confirms it.

use serde::{Deserialize, Serialize};
use ullage_model::ids::{CopyId, DeviceId, VendorId};

/// The maximum number of copies in [`ScrubOrders::damaged`]. One copy on each device is enough to start all
/// scrubs that are needed.
pub const DAMAGED_PER_ORDER: usize = 64;
/// A scrub that has run for longer than this is late.
pub const SCRUB_DAYS_MAX: u64 = 14;

/// The progress or the result of the scrub of one device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceScrub {
    pub device: DeviceId,
    /// The operator requested it.
    pub requested: bool,
    /// Damage was found on the device, by this scrub or just before it.
    pub damage_found: bool,
    /// The device is offline, so not all of its copies could be read.
    pub offline: bool,
    /// Copies that were read, including the damaged ones.
    pub copies: u64,
    /// Copies that are damaged or cannot be read.
    pub damaged: u64,
    /// Bytes that the copies which were read occupy on the device.
    pub bytes: u64,
    /// Bytes that all copies occupied on the device when the scrub started.
    pub total_bytes: u64,
}

/// What a vendor reports about its urgent scrubs with each heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubReport {
    /// Its `urgent_scrub_rate` in bytes per second; 0 disables urgent scrubs. Every heartbeat sets it.
    pub rate: Option<u64>,
    /// The greatest [`ScrubOrders::request`] that it has accepted.
    pub request: u64,
    /// The scrubs that have not ended, at most one for each device.
    pub running: Vec<DeviceScrub>,
    /// The scrubs of `request` that have ended.
    pub completed: Vec<DeviceScrub>,
    /// The last [`ScrubOrders::damaged`] that it has accepted.
    pub acknowledged: Vec<CopyId>,
}

/// The scrubs that the leader requests from a vendor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubOrders {
    /// If this is greater than [`ScrubReport::request`], the vendor scrubs all devices from the beginning.
    pub request: u64,
    /// Copies that a gateway or an audit found damaged. The vendor scrubs the devices that store them.
    pub damaged: Vec<CopyId>,
}

/// The operator's request to scrub all devices of a vendor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubRequest {
    pub vendor: VendorId,
}

/// The response to a [`ScrubRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScrubResponse {
    /// The vendor has started the scrub, and reports it with this or a greater [`ScrubReport::request`].
    Started(u64),
    /// The vendor did not confirm the request in time.
    Offline,
    /// No leader returns this. It keeps the positions of the variants.
    Unsupported,
    /// The vendor's `urgent_scrub_rate` is 0.
    Disabled,
}

ullage_model::codec::versioned!(ScrubRequest, ScrubResponse);

/// How long the devices of a vendor have gone without a complete scrub of any kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubAges {
    /// Omits devices without data, and those whose scrub waits for their return.
    pub devices: Vec<ScrubAge>,
}

impl ScrubAges {
    #[must_use]
    pub fn oldest_s(&self) -> Option<u64> {
        self.devices.iter().map(|age| age.age_s).max()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubAge {
    pub device: DeviceId,
    /// The time since its last complete scrub or, if there was none, since it was first seen with data.
    pub age_s: u64,
    pub was_scrubbed: bool,
    /// Its current scrub has run for more than [`SCRUB_DAYS_MAX`].
    pub is_late: bool,
}
