//! The information that a vendor reports about itself and its devices. The vendor's row stores these values
//! unchanged.

use super::Location;
use crate::ids::DeviceId;
use serde::{Deserialize, Serialize};

/// The placeholder that an outbound-only vendor registers instead of an address. It has no port, so nothing
/// can connect to it.
pub const OUTBOUND_ONLY_ADDRESS: &str = "outbound-only";

/// The attributes of a vendor's storage, as configured by its operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Characteristics {
    /// The owner who offers the storage.
    pub owner: String,
    /// Region, e.g. `eu-central`.
    pub region: String,
    /// The failure zone within the region. A class may require the copies of a chunk to be in distinct zones.
    /// A vendor with an empty zone does not count toward that requirement.
    pub zone: String,
    /// The rack within the zone, and the kind of vendor.
    #[serde(rename = "rack")]
    pub location: Location,
    /// The price in micro-units of the cluster's currency per GiB per month.
    pub price: u64,
    /// The `host:port` at which gateways and other vendors reach the agent. Empty if all services run in one
    /// process.
    pub address: String,
}

impl Characteristics {
    /// Whether the vendor accepts no connections and connects to the gateways instead.
    #[must_use]
    pub fn is_outbound_only(&self) -> bool {
        self.address == OUTBOUND_ONLY_ADDRESS
    }
}

/// Whether a device can be read and written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DeviceState {
    /// Serves reads and writes.
    #[default]
    Healthy,
    /// Serves only reads, because a write failed or its file system has less space than was offered.
    ReadOnly,
    /// Unreachable, so its copies cannot be read.
    Gone,
}

/// The current state of one device, as reported by its agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceReport {
    pub device: DeviceId,
    /// Device class, e.g. `hdd`, `ssd`.
    pub class: String,
    /// The total bytes offered for records, excluding the space that the agent reserves for itself.
    pub capacity: u64,
    /// The bytes still available for records, limited by the file system's free space. The agent divides that
    /// free space among devices that share a file system.
    pub free: u64,
    pub state: DeviceState,
}
