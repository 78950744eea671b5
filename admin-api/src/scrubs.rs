//! Scrubs that the operator starts.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::VendorId;
use ullage_protocol::scrub::{DeviceScrub, ScrubReport};

routes! {
    /// Returns the progress of the last scrub that an operator requested on a vendor.
    GetScrub = GET "/v1/vendors/{}/scrub", Read, path(vendor: VendorId) -> Scrub;

    /// Starts a scrub of all devices of a vendor.
    StartScrub = POST "/v1/vendors/{}/scrub", Root, path(vendor: VendorId) -> StartedScrub;
}

/// A scrub that was just requested.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StartedScrub {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// The scrub has ended when `GET` returns this or a greater `request` and `running` is false.
    pub request: u64,
}

/// The last scrub that an operator requested.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Scrub {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// The number of the request, or 0 if there never was one.
    pub request: u64,
    /// Whether a device is still being scrubbed.
    pub running: bool,
    /// False while the vendor is stale or dead. The figures are then those of its last heartbeat.
    pub online: bool,
    /// The devices that store copies.
    pub devices: Vec<ScrubbedDevice>,
}

/// The progress of a scrub on one device.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ScrubbedDevice {
    /// The device's number within its vendor.
    pub device: u32,
    /// `running`, `finished`, or `offline` if the device went offline before all copies were read.
    pub state: String,
    /// Copies that were read.
    pub copies: u64,
    /// Copies that were found damaged.
    pub damaged: u64,
    /// Bytes that were read.
    pub bytes: u64,
    /// Bytes to read in total.
    pub total_bytes: u64,
}

impl Scrub {
    #[must_use]
    pub fn new(row: VendorRow, report: &ScrubReport) -> Self {
        let running = report.running.iter().filter(|scrub| scrub.requested);
        let mut devices: Vec<_> = running
            .map(|scrub| ScrubbedDevice::new(scrub, "running"))
            .collect();
        let running = !devices.is_empty();
        for scrub in &report.completed {
            let state = if scrub.offline { "offline" } else { "finished" };
            devices.push(ScrubbedDevice::new(scrub, state));
        }
        devices.sort_by_key(|device| device.device);
        Self {
            vendor: row.vendor.0,
            name: row.name,
            request: report.request,
            running,
            online: row.state == VendorState::Healthy,
            devices,
        }
    }
}

impl ScrubbedDevice {
    fn new(scrub: &DeviceScrub, state: &str) -> Self {
        Self {
            device: scrub.device.0,
            state: state.to_owned(),
            copies: scrub.copies,
            damaged: scrub.damaged,
            bytes: scrub.bytes,
            total_bytes: scrub.total_bytes.max(scrub.bytes),
        }
    }
}
