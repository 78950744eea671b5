//! The agent's settings. The command line combines the file, the environment and the flags.

use crate::keep_free::KeepFree;
use crate::neighbours::Neighbours;
use serde::{Deserialize as _, Deserializer};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use ullage_model::fat::rows::OUTBOUND_ONLY_ADDRESS;
use ullage_model::fat::rows::{Characteristics, DiskLocation, Location};
use ullage_model::ids::ClusterId;
use ullage_model::units::parse_bytes;
use ullage_settings::format::{
    AdvertisedAddress, ByteRate, Directory, File, HttpListener, Number, Rate, Seconds, Size, Switch, Text,
    TlsAddresses, TlsListener,
};
use ullage_settings::{Declared as _, Format, Setting, Syntax, settings};

settings! {
    /// Settings of `ullage vendor-agent`. Unknown keys are rejected.
    #[derive(Clone, Debug)]
    pub struct Config {
        /// Directory for the identity, the key and the index of the local FAT. It is created on the first start.
        #[setting(Directory, required)]
        pub data: PathBuf,
        /// Display name of the vendor. It must be unique in the cluster.
        #[setting(Text, required)]
        pub name: String,
        /// Address at which gateways and other vendors connect. Path probes use the same port over UDP.
        #[setting(TlsListener)]
        pub listen: String = "0.0.0.0:9320".to_owned(),
        /// HOST:PORT at which gateways and other vendors reach this agent.
        #[setting(AdvertisedAddress, shown_default = "`listen`")]
        pub advertise: String,
        /// Accept no connections, and connect to the gateways instead: for a machine behind NAT or a firewall. `listen` and
        /// `advertise` are then ignored.
        ///
        /// See [vendors on the internet](../offering-a-disk/internet-vendors.md).
        #[setting(Switch)]
        pub outbound_only: bool = false,
        /// Address for health checks and metrics.
        #[setting(HttpListener)]
        pub admin_listen: String = "0.0.0.0:9321".to_owned(),
        /// File with a bearer token that `/metrics` then requires. It is read at startup.
        #[setting(File, shown_default = "none")]
        pub metrics_token_file: Option<PathBuf>,
        /// Addresses of the metadata nodes, as HOST:PORT separated by commas.
        #[setting(TlsAddresses, shown_default = "those in the join token")]
        pub metad: Vec<String>,
        /// File with the one-time join token, created by `ullage admin invite vendor`. A token or the join key is needed until the
        /// vendor is registered.
        #[setting(File, shown_default = "none")]
        pub join_token_file: Option<PathBuf>,
        /// File with the join key, created by `ullage keygen`. It replaces a token if the metadata nodes have the same key.
        ///
        /// It needs `metad`, and is read at startup. If both files are set, the token is used.
        #[setting(File, shown_default = "none")]
        pub join_key_file: Option<PathBuf>,
        /// Fingerprint of the cluster's CA, from `ullage admin secret status`. Needed only if the cluster secret was rotated while
        /// this vendor was offline.
        ///
        /// See [a vendor that missed the rotation](../operating/key-rotation.md#a-vendor-that-missed-the-rotation).
        #[setting(Text, shown_default = "none")]
        pub cluster_ca: String,
        /// Owner of the vendor.
        ///
        /// Placement ignores it: only an [assigned owner](../operating/placement.md#owners) counts.
        #[setting(Text, shown_default = "none")]
        pub owner: String,
        /// Region of the vendor.
        #[setting(Text, shown_default = "none")]
        pub region: String,
        /// Failure zone of the vendor. Vendors that fail together belong to the same zone.
        #[setting(Text, shown_default = "none")]
        pub zone: String,
        /// Rack of the vendor.
        #[setting(Text, shown_default = "none")]
        pub rack: String,
        /// Name of the machine that the vendor shares with other vendors. Chunks are spread over machines.
        #[setting(Text, shown_default = "none")]
        pub machine: String,
        /// Price, in millionths of a currency unit per GiB and month.
        #[setting(Number, value_name = "PRICE")]
        pub price: u64 = 0,
        /// Limit on the rate at which the agent sends chunks, such as 5Mbit/s, 500kbps or 2MiB/s; 0 = no limit.
        ///
        /// A plain number is bytes per second. The minimum is 256 kbit/s.
        #[setting(Rate, shown_default = "no limit")]
        pub upload_rate: u64,
        /// Limit on the rate at which the agent receives chunks, such as 50Mbit/s; 0 = no limit.
        ///
        /// It has the same forms and the same minimum as `upload_rate`.
        #[setting(Rate, shown_default = "no limit")]
        pub download_rate: u64,
        /// Limit on the bytes sent plus the bytes received in a calendar month (UTC), such as 500GB; 0 = no limit.
        ///
        /// The minimum is 10 GB.
        #[setting(Size, shown_default = "no limit")]
        pub monthly_traffic: u64,
        /// A device: `PATH[,capacity=SIZE][,keep_free=SIZE|PERCENT][,class=NAME]`. The flag may be repeated (in the variable, separate
        /// devices with `;`), and replaces all devices of the file. By default a device may use its whole file system except 5% (at
        /// most 10GiB), and its class is ssd.
        ///
        /// In a file, each device is a `[[device]]` table with the following keys.
        #[setting(Devices)]
        pub device: Vec<DeviceConfig>,
        /// Memory for chunks that are being received or written. When it is used up, further chunks are
        /// rejected.
        #[setting(Size, shown_default = "256MiB, scaled to the machine")]
        pub intake_memory: u64 = ullage_transport::resources::buffer_bytes(256 * 1024 * 1024),
        /// Memory for the cache and the write buffers of the index.
        #[setting(Size)]
        pub index_memory: usize = 64 * 1024 * 1024,
        /// Bytes per second that compaction moves when it is not urgent.
        #[setting(ByteRate)]
        pub compact_rate: u64 = 64 * 1024 * 1024,
        /// Bytes per second, for all devices together, that periodic scrubs read; 0 disables them.
        #[setting(ByteRate, shown_default = "daily bursts that cover each device in 13 days")]
        pub scrub_rate: Option<u64>,
        /// Time between the end of one scrub and the start of the next.
        #[setting(Seconds)]
        pub scrub_pause_s: u64 = 24 * 3600,
        /// Bytes per second, for all devices together, that a scrub reads after damage was found or for `ullage admin vendor scrub`;
        /// 0 disables both.
        #[setting(ByteRate, shown_default = "256MiB for each device")]
        pub urgent_scrub_rate: Option<u64>,
        /// How long a device must be missing before its copies are reported lost.
        ///
        /// Until then reads use other copies, and nothing is re-replicated, because the mount may return.
        #[setting(Seconds)]
        pub lost_after_s: u64 = 120,
        /// The vendor offloads copies when a device has used this percentage of the space available to it; 0 = never.
        #[setting(Number, value_name = "PERCENT")]
        pub high_water_percent: u64 = 90,
        /// How long the agent keeps serving after SIGTERM while the leader reports that vendors of another zone are offline; 0 = stop
        /// at once.
        ///
        /// See [restarts and maintenance](../operating/maintenance.md).
        #[setting(Seconds)]
        pub shutdown_timeout_s: u64 = 30,
    }
    internal {
        /// The expected cluster, if the caller knows it. A data directory of another cluster is rejected
        /// before anything is written.
        pub cluster: Option<ClusterId>,
        /// Set if the vendor is one disk of a node. It then has exactly one device.
        pub disk: Option<Disk>,
        /// Set if the vendor belonged to a standalone store that has become a node of a cluster.
        pub is_former_standalone: bool,
        /// The HOST:PORT at which the owner reaches a metadata node. It replaces the stored addresses and those in the token.
        pub cluster_address: Option<String>,
        /// Set for a node's own vendors during the preview of a restore. The agent then only delivers its backups and serves the
        /// preview's reads. It changes no file on its devices, but may create or update the identity and the index in `data`.
        pub is_read_only: bool,
    }
}

/// The location of a vendor that is one disk of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Disk {
    /// The name of the node.
    pub machine: String,
    /// The absolute path that was given to `--disk`.
    pub path: String,
}

settings! {
    /// Settings of one device.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct DeviceConfig {
        /// Directory of the device. It must be empty at first.
        ///
        /// It may be on a local or a network [file system](../operating/devices.md#file-systems).
        #[setting(Directory, required)]
        pub path: PathBuf,
        /// Space that the device may use; 0 = the whole file system.
        ///
        /// Required if the file system reports no size. Devices on one file system share its space.
        #[setting(Size, shown_default = "the whole file system")]
        pub capacity: u64,
        /// Space to leave free on the file system for other files, as a size or a percentage; 0 = none.
        ///
        /// See [shared disks](../operating/devices.md#shared-disks). As a flag of the agent: `--device PATH,keep_free=10%`.
        #[setting(FreeSpace, standalone, shown_default = "5%, at most 10GiB")]
        pub keep_free: KeepFree,
        /// Device class, such as `hdd` or `ssd`.
        #[setting(Text)]
        pub class: String = "ssd".to_owned(),
    }
    internal {
        /// Set for the disks of a node, and for the devices of a standalone store.
        pub neighbours: Neighbours,
    }
}

impl Config {
    /// Returns the default settings with the given data directory, name and devices.
    #[must_use]
    pub fn new(data: PathBuf, name: String, device: Vec<DeviceConfig>) -> Self {
        Self {
            data,
            name,
            device,
            ..Self::default()
        }
    }

    /// Returns the directories that store the vendor's key: the data directory and the devices.
    pub(crate) fn directories(&self) -> Vec<PathBuf> {
        let devices = self.device.iter().map(|device| device.path.clone());
        std::iter::once(self.data.clone()).chain(devices).collect()
    }

    /// Returns the directory of the only device, if the vendor is a disk.
    pub(crate) fn disk_device(&self) -> Option<&Path> {
        self.disk.as_ref()?;
        Some(&self.device.first()?.path)
    }

    /// Returns the vendor's owner, location, price and address.
    pub(crate) fn characteristics(&self) -> Characteristics {
        let address = if self.outbound_only {
            OUTBOUND_ONLY_ADDRESS
        } else if self.advertise.is_empty() {
            &self.listen
        } else {
            &self.advertise
        };
        Characteristics {
            owner: self.owner.clone(),
            region: self.region.clone(),
            zone: self.zone.clone(),
            location: match &self.disk {
                Some(Disk { machine, path }) => DiskLocation { machine, path }.in_rack(&self.rack),
                None if self.is_former_standalone => Location::former_standalone(),
                None => Location::new(&self.rack, &self.machine),
            },
            price: self.price,
            address: address.to_owned(),
        }
    }
}

/// The format of `device`.
struct Devices;

impl Format<Vec<DeviceConfig>> for Devices {
    const VALUE_NAME: &'static str = "DEVICE";
    const SYNTAX: Syntax = Syntax::Tables(parse_device);

    fn read<'de, D: Deserializer<'de>>(value: D) -> Result<Vec<DeviceConfig>, D::Error> {
        Vec::deserialize(value)
    }

    fn children() -> Vec<Setting> {
        DeviceConfig::settings()
    }
}

/// Converts one `--device` flag to the entries of a `[[device]]` table.
pub fn parse_device(text: &str) -> Result<BTreeMap<&'static str, String>, String> {
    let mut parts = text.split(',');
    let path = parts.next().filter(|path| !path.is_empty());
    let mut entries = BTreeMap::from([("path", path.ok_or("a device needs a path")?.to_owned())]);
    for part in parts {
        let (key, value) = match part.trim().split_once('=') {
            Some(("capacity", bytes)) => ("capacity", parse_bytes(bytes)?.to_string()),
            Some(("keep_free", amount)) => ("keep_free", check_keep_free(amount)?),
            Some(("class", name)) if !name.is_empty() => ("class", name.to_owned()),
            _ => {
                return Err(format!(
                    "invalid device option {part:?}: expected capacity=SIZE, keep_free=SIZE|PERCENT or class=NAME"
                ));
            }
        };
        entries.insert(key, value);
    }
    Ok(entries)
}

/// The format of `keep_free`.
struct FreeSpace;

impl Format<KeepFree> for FreeSpace {
    const VALUE_NAME: &'static str = "SIZE|PERCENT";
    const SYNTAX: Syntax = Syntax::Checked(check_keep_free);

    fn read<'de, D: Deserializer<'de>>(value: D) -> Result<KeepFree, D::Error> {
        KeepFree::deserialize(value)
    }
}

fn check_keep_free(text: &str) -> Result<String, String> {
    text.parse::<KeepFree>().map(|_| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::parse_device;

    #[test]
    fn rejects_malformed_device_flag() {
        assert!(parse_device("/p,capacity=7").is_ok());
        for text in ["", ",class=ssd", "/p,capacity=much", "/p,size=7", "/p,class="] {
            assert!(parse_device(text).is_err(), "{text}");
        }
    }
}
