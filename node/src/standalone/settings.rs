//! Settings of `ullage standalone`: those of the store as a whole, which are declared here, and those that the services' own
//! declarations mark as `standalone`. All of them are keys at the top level of one file.

use crate::BadConfiguration;
use serde::{Deserialize, Deserializer};
use std::path::PathBuf;
use ullage_admin_api::redundancy::Redundancy;
use ullage_gateway::config::GatewayConfig;
use ullage_metad::config::{MetadFile, check_deletion_delay, check_lifecycle_day, check_memory};
use ullage_model::limits::{COPIES_MAX, SEGMENT_BYTES};
use ullage_settings::format::{Count, Directory, Size};
use ullage_settings::{Declared, Setting, settings};
use ullage_vendor_agent::{Config as AgentConfig, DeviceConfig};

/// The default number of vendors in a new store.
pub(super) const VENDORS: u32 = 3;
/// The default number of devices per vendor in a new store.
pub(super) const DEVICES_PER_VENDOR: u32 = 2;
/// The default number of copies in a new store.
const COPIES: u32 = 2;
pub(super) const VENDORS_MAX: u32 = 64;
pub(super) const DEVICES_MAX: u32 = 16;
/// A smaller device could not hold one segment in addition to those that it keeps in reserve.
pub const DEVICE_BYTES_MIN: u64 = 4 * SEGMENT_BYTES;

settings! {
    /// The settings that only a standalone store has.
    #[derive(Debug)]
    pub struct StoreSettings {
        /// Directory for the whole store. It is created on the first start.
        #[setting(Directory, required)]
        pub data: PathBuf,
        /// Number of vendors. Each has its own directory, and the store treats it as a separate server.
        #[setting(Count, shown_default = format!("{VENDORS}, or as many as the store has"))]
        pub vendors: Option<u32>,
        /// Number of devices (directories) of each vendor.
        #[setting(Count, shown_default = format!("{DEVICES_PER_VENDOR}, or as many as the store has"))]
        pub devices_per_vendor: Option<u32>,
        /// Copies of each chunk in the class STANDARD of a new store, each on a different vendor. `ullage admin class set` changes it
        /// later. An existing store does not start with another number than its own.
        #[setting(Count, shown_default = format!("{COPIES}, or as many as the store has"))]
        pub copies: Option<u32>,
        /// Data shards of each chunk in the class STANDARD of a new store, which then uses erasure coding instead of `copies`. Requires
        /// `parity_shards`.
        #[setting(Count, shown_default = "none")]
        pub data_shards: Option<u32>,
        /// Parity shards of each chunk in the class STANDARD of a new store. Each data or parity shard needs a separate vendor.
        #[setting(Count, shown_default = "none")]
        pub parity_shards: Option<u32>,
        /// Space that each device may use, at least 256 MiB.
        #[setting(Size, shown_default = "an equal share of 90% of the free space, or the existing store's value")]
        pub device_capacity: Option<u64>,
    }
}

impl StoreSettings {
    /// Returns the layout of the class STANDARD in a new store.
    pub(crate) fn redundancy(&self) -> Result<Redundancy, BadConfiguration> {
        Ok(self.given_redundancy()?.unwrap_or(Redundancy::Copies(COPIES)))
    }

    /// Returns the layout that the operator has specified, if any.
    pub(crate) fn given_redundancy(&self) -> Result<Option<Redundancy>, BadConfiguration> {
        Redundancy::from_settings(self.copies, self.data_shards, self.parity_shards).map_err(|error| {
            BadConfiguration(format!(
                "--copies, --data-shards and --parity-shards: {}",
                error.0
            ))
        })
    }
}

/// All settings of a standalone store. In the services' structs, fields that are not marked `standalone` keep their defaults.
#[derive(Debug, Default)]
pub struct Settings {
    pub store: StoreSettings,
    /// The template for every device.
    pub device: DeviceConfig,
    /// The template for every vendor.
    pub agent: AgentConfig,
    pub gateway: GatewayConfig,
    pub metad: MetadFile,
}

impl Declared for Settings {
    fn settings() -> Vec<Setting> {
        let parts = [
            StoreSettings::settings(),
            shared::<DeviceConfig>(),
            shared::<AgentConfig>(),
            shared::<GatewayConfig>(),
            shared::<MetadFile>(),
        ];
        parts.concat()
    }

    fn set<'de, D: Deserializer<'de>>(&mut self, key: &str, value: D) -> Result<(), D::Error> {
        let is_in = |settings: Vec<Setting>| settings.iter().any(|setting| setting.key == key);
        if is_in(shared::<DeviceConfig>()) {
            self.device.set(key, value)
        } else if is_in(shared::<AgentConfig>()) {
            self.agent.set(key, value)
        } else if is_in(shared::<GatewayConfig>()) {
            self.gateway.set(key, value)
        } else if is_in(shared::<MetadFile>()) {
            self.metad.set(key, value)
        } else {
            self.store.set(key, value)
        }
    }
}

impl<'de> Deserialize<'de> for Settings {
    fn deserialize<D: Deserializer<'de>>(table: D) -> Result<Self, D::Error> {
        ullage_settings::deserialize(table)
    }
}

impl Settings {
    /// # Errors
    /// The error names the flag.
    pub fn check(&self) -> Result<(), BadConfiguration> {
        let bad = |text: String| Err(BadConfiguration(text));
        let vendors = self.store.vendors.unwrap_or(VENDORS);
        let devices = self.store.devices_per_vendor.unwrap_or(DEVICES_PER_VENDOR);
        let copies = self.store.copies.unwrap_or(COPIES);
        if !(1..=VENDORS_MAX).contains(&vendors) {
            return bad(format!(
                "--vendors {vendors}: must be between 1 and {VENDORS_MAX}"
            ));
        }
        if !(1..=DEVICES_MAX).contains(&devices) {
            return bad(format!(
                "--devices-per-vendor {devices}: must be between 1 and {DEVICES_MAX}"
            ));
        }
        if !(1..=COPIES_MAX).contains(&copies) {
            return bad(format!("--copies {copies}: must be between 1 and {COPIES_MAX}"));
        }
        let redundancy = self.store.redundancy()?;
        // An existing store has its own vendors and layout, and the start compares the settings with those.
        if redundancy.vendors() > vendors && !self.store.data.join("store.toml").exists() {
            let needs = match redundancy {
                Redundancy::Copies(_) => format!("--copies {copies}: each copy"),
                Redundancy::Shards { data, parity } => {
                    format!("--data-shards {data} --parity-shards {parity}: each shard")
                }
            };
            return bad(format!(
                "{needs} of a chunk needs a separate vendor, and --vendors is {vendors}"
            ));
        }
        if let Some(capacity) = self
            .store
            .device_capacity
            .filter(|capacity| *capacity < DEVICE_BYTES_MIN)
        {
            return bad(format!(
                "--device-capacity {capacity}: a device needs at least {DEVICE_BYTES_MIN} bytes"
            ));
        }
        crate::backups::source::from_settings(&self.metad)?;
        if let Err(error) = check_lifecycle_day(self.metad.lifecycle_day_ms)
            .and(check_memory(self.metad.metadata_memory))
            .and(check_deletion_delay(self.metad.initial_deletion_delay_ms))
        {
            return bad(error.to_string());
        }
        // An exposed listener is reported below, in terms of flags.
        let permissive = GatewayConfig {
            insecure: true,
            ..self.gateway.clone()
        };
        if let Err(error) = permissive.check() {
            return bad(error.to_string());
        }
        if let Some((prefix, address)) = self.gateway.exposed_listener() {
            let prefix = prefix.replace('_', "-");
            return bad(format!(
                "--{prefix}listen {address}: this would expose plain HTTP to other machines; serve it over TLS \
                 (--{prefix}tls-cert-file and --{prefix}tls-key-file), put a TLS proxy in front of a loopback address, or pass --insecure"
            ));
        }
        crate::services::addresses::check_gateway(&self.gateway, &[])
    }
}

/// Returns the settings of `C` that a standalone store has too.
fn shared<C: Declared>() -> Vec<Setting> {
    let mut settings = C::settings();
    settings.retain(|setting| setting.is_standalone);
    settings
}
