//! The faults of a vendor's storage, which the leader turns into health findings.

use serde::{Deserialize, Serialize};
use ullage_model::ids::DeviceId;
use ullage_model::limits::DEVICES_PER_VENDOR;

/// The maximum number of characters that the leader keeps of each text.
const TEXT_CHARS_MAX: usize = 300;
/// The cause with which a healthy device reports that it withholds deletion receipts. The leader compares this text.
pub const WIPE_FAILURE: &str = "a bad sector may hide data that must be erased";

/// What a vendor reports about its faults with each heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceFaultReport {
    /// The configured devices that are offline or accept no writes. A healthy device is listed only for [`WIPE_FAILURE`].
    pub devices: Vec<DeviceFault>,
    /// The number of copies on offline or removed devices that have not been reported lost, so that the FAT
    /// still counts them as good. It is at least 1 while the vendor is counting or reporting them.
    pub offline_copies: u64,
    /// The error, if the vendor recently ran out of file descriptors or memory.
    pub shortage: Option<String>,
    /// The error, if the vendor has found its index to be damaged.
    pub index_damage: Option<String>,
}

/// The fault of one device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceFault {
    pub device: DeviceId,
    /// Its directory on the vendor's machine.
    pub path: String,
    pub cause: String,
}

impl DeviceFaultReport {
    /// Returns a copy of bounded size without control characters, because vendors are not trusted.
    #[must_use]
    pub fn sanitized(&self) -> Self {
        let device = |fault: &DeviceFault| DeviceFault {
            device: fault.device,
            path: sanitize(&fault.path),
            cause: sanitize(&fault.cause),
        };
        Self {
            devices: self.devices.iter().take(DEVICES_PER_VENDOR).map(device).collect(),
            offline_copies: self.offline_copies,
            shortage: self.shortage.as_deref().map(sanitize),
            index_damage: self.index_damage.as_deref().map(sanitize),
        }
    }
}

fn sanitize(text: &str) -> String {
    let characters = text.chars().take(TEXT_CHARS_MAX);
    characters
        .map(|it| if it.is_control() { ' ' } else { it })
        .collect()
}
