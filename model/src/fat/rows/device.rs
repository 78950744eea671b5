//! The information that a vendor reports about itself and its devices. The vendor's row stores these values
//! unchanged.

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
    /// The rack within the zone, followed by a [`DiskLocation`] if the vendor is one disk of a node, or by its off-site role.
    /// Read it with [`Self::rack_name`], [`Self::disk`] and [`Self::is_off_site`].
    pub rack: String,
    /// The price in micro-units of the cluster's currency per GiB per month.
    pub price: u64,
    /// The `host:port` at which gateways and other vendors reach the agent. Empty if all services run in one
    /// process.
    pub address: String,
}

/// Separates the parts of [`Characteristics::rack`]. A rack could never contain a control character, so no earlier vendor is
/// mistaken for a disk, and the many messages that contain a vendor's row keep their layouts.
const SEPARATOR: char = '\u{1f}';
/// Follows the only separator in the rack of a friend. A vendor that registers with such a rack is rejected, so it cannot claim the role.
const OFF_SITE_ROLE: &str = "off-site";
/// Follows the only separator in a rack that names a host. The state machine adds it, and only from `HOSTS_LEVEL` on, so that
/// replicas of an earlier release never place chunks differently.
const HOST_ROLE: &str = "host";
/// Precedes the host's name in the last word of such a rack.
const HOST_PREFIX: &str = "host=";

/// Where the vendor of one disk last ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskLocation<'a> {
    /// The name of the node.
    pub machine: &'a str,
    /// The absolute path that was given to `--disk`.
    pub path: &'a str,
}

impl DiskLocation<'_> {
    /// Returns the value of [`Characteristics::rack`] for this disk in `rack`.
    #[must_use]
    pub fn in_rack(self, rack: &str) -> String {
        format!("{rack}{SEPARATOR}{}{SEPARATOR}{}", self.machine, self.path)
    }
}

impl std::fmt::Display for DiskLocation<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.machine, self.path)
    }
}

impl Characteristics {
    /// Returns the machine and the path if the vendor is one disk of a node.
    #[must_use]
    pub fn disk(&self) -> Option<DiskLocation<'_>> {
        let (machine, path) = self.rack.split_once(SEPARATOR)?.1.split_once(SEPARATOR)?;
        Some(DiskLocation { machine, path })
    }

    /// Returns the host that the vendor may share with others, as Pods do, once [`Self::adopt_host`] has accepted it.
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        let (rack, role) = self.rack.split_once(SEPARATOR)?;
        named_host(rack).filter(|_| role == HOST_ROLE)
    }

    /// Makes the host that the rack names the vendor's machine, unless the vendor is a disk or off-site.
    pub fn adopt_host(&mut self) {
        if !self.rack.contains(SEPARATOR) && named_host(&self.rack).is_some() {
            self.rack = format!("{}{SEPARATOR}{HOST_ROLE}", self.rack);
        }
    }

    /// Returns the rack as the operator configured it.
    #[must_use]
    pub fn rack_name(&self) -> &str {
        self.rack
            .split_once(SEPARATOR)
            .map_or(&self.rack, |(rack, _)| rack)
    }

    /// Whether the operator has reserved the vendor for off-site copies.
    #[must_use]
    pub fn is_off_site(&self) -> bool {
        self.rack
            .split_once(SEPARATOR)
            .is_some_and(|(_, role)| role == OFF_SITE_ROLE)
    }

    /// Assigns or removes that role. The vendor is no disk afterwards.
    pub fn set_off_site(&mut self, is_off_site: bool) {
        self.rack = match is_off_site {
            true => format!("{}{SEPARATOR}{OFF_SITE_ROLE}", self.rack_name()),
            false => self.rack_name().to_owned(),
        };
    }

    /// Whether the vendor accepts no connections and connects to the gateways instead.
    #[must_use]
    pub fn is_outbound_only(&self) -> bool {
        self.address == OUTBOUND_ONLY_ADDRESS
    }
}

fn named_host(rack: &str) -> Option<&str> {
    let word = rack.rsplit(' ').next()?;
    word.strip_prefix(HOST_PREFIX).filter(|name| !name.is_empty())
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
