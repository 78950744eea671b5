//! The file systems that vendors' devices are on, which their owners also use.

use serde::{Deserialize, Serialize};
use ullage_model::ids::{DeviceId, VendorId};

/// Identifies a mounted file system. Only processes that run on the same kernel know `boot`, so a vendor
/// cannot claim to share a file system of another machine. The leader therefore never passes it on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileSystemId {
    /// The random number that the kernel chose when it started.
    pub boot: u128,
    /// The file system's device number in that kernel: `st_dev`, or on Btrfs the number in the mount table.
    /// On ZFS it is a hash of the pool's name.
    pub device: u64,
}

/// The file system that one device is on. Sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceDisk {
    pub device: DeviceId,
    /// `None` if the vendor cannot identify it.
    pub file_system: Option<FileSystemId>,
    /// The free space that `df` shows.
    pub file_system_free: u64,
    /// The free space that the vendor leaves to the owner of the file system.
    pub keep_free: u64,
    /// What the device could still store if it had no `capacity` and no other device shared the file system.
    pub available: u64,
    /// The file system, and not the configured `capacity`, limits the device's free space.
    pub constrained: bool,
    /// Free space has fallen below `keep_free` and has not recovered: the device accepts no data, and its
    /// copies are offloaded.
    pub offloading: bool,
}

/// What a vendor reports about its file systems with each heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    /// One entry for each device that is online.
    pub devices: Vec<DeviceDisk>,
}

/// The space of one device at its vendor's last heartbeat, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceSpace {
    pub device: DeviceId,
    /// What it stores plus `free`.
    pub capacity: u64,
    /// What it can still store. Devices on one file system divide its free space among them.
    pub free: u64,
    /// See [`DeviceDisk::file_system_free`]. `None` if the vendor does not report it.
    pub file_system_free: Option<u64>,
    /// See [`DeviceDisk::keep_free`]. `None` if the vendor does not report it.
    pub keep_free: Option<u64>,
}

/// The actual space of vendors, as known to the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceReport {
    /// The devices of each vendor that has sent a heartbeat to this leader.
    pub vendors: Vec<(VendorId, Vec<DeviceSpace>)>,
}

impl SpaceReport {
    /// The devices of `vendor`; empty if it has not reported.
    #[must_use]
    pub fn of(&self, vendor: VendorId) -> &[DeviceSpace] {
        let found = self.vendors.binary_search_by_key(&vendor, |(id, _)| *id);
        found.map_or(&[], |at| self.vendors[at].1.as_slice())
    }
}
