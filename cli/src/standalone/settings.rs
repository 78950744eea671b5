//! Settings of `ullage standalone`: those of the store as a whole, which are declared here, and those that the services' own
//! declarations mark as `standalone`. All of them are keys at the top level of one file.

use crate::BadConfiguration;
use crate::service::layers::{deserialize, invalid_settings, merge, overrides_from};
use serde::{Deserialize, Deserializer};
use std::path::{Path, PathBuf};
use ullage_admin_api::redundancy::Redundancy;
use ullage_gateway::config::GatewayConfig;
use ullage_metad::config::{MetadFile, check_deletion_delay, check_lifecycle_day, check_memory};
use ullage_model::limits::{COPIES_MAX, SEGMENT_BYTES};
use ullage_settings::format::{Count, Directory, Size};
use ullage_settings::{Declared, Flags, Setting, settings};
use ullage_vendor_agent::{Config as AgentConfig, DeviceConfig};

/// The default number of vendors in a new store.
pub(super) const VENDORS: u32 = 3;
/// The default number of devices per vendor in a new store.
pub(super) const DEVICES_PER_VENDOR: u32 = 2;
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
        /// later.
        #[setting(Count)]
        pub copies: u32 = 2,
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
    pub(super) fn redundancy(&self) -> Result<Redundancy, BadConfiguration> {
        match Redundancy::from_settings(None, self.data_shards, self.parity_shards) {
            Ok(shards) => Ok(shards.unwrap_or(Redundancy::Copies(self.copies))),
            Err(error) => Err(BadConfiguration(format!(
                "--data-shards and --parity-shards: {}",
                error.0
            ))),
        }
    }
}

/// Options of `ullage standalone`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// TOML file with settings named like these flags (`device_capacity = "1GB"`). Environment variables and
    /// flags override it [default: none].
    #[arg(long, value_name = "FILE", env = "ULLAGE_CONFIG")]
    config: Option<PathBuf>,
    /// Recover damaged or rolled-back metadata from what is still readable, and exit. Later writes are lost, and their chunks are
    /// quarantined.
    #[arg(long)]
    pub(super) accept_loss: bool,
    #[command(flatten)]
    flags: Flags<Settings>,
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
    /// Applies flags and environment variables over the file, fills in defaults, and validates the result.
    ///
    /// # Errors
    /// The error names the file and the key, or the flag.
    pub fn resolve(options: &Options) -> anyhow::Result<Self> {
        let file = options.config.as_deref();
        let table = merge::<Self>(file, overrides_from(&options.flags)?)?;
        if !table.contains_key("data") {
            return Err(missing_data(file).into());
        }
        let settings: Self = deserialize(file, table)?;
        settings.check().map_err(|error| invalid_settings(file, &error))?;
        Ok(settings)
    }

    fn check(&self) -> Result<(), BadConfiguration> {
        let bad = |text: String| Err(BadConfiguration(text));
        let vendors = self.store.vendors.unwrap_or(VENDORS);
        let devices = self.store.devices_per_vendor.unwrap_or(DEVICES_PER_VENDOR);
        let copies = self.store.copies;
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
        if redundancy.vendors() > vendors {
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
        crate::service::addresses::check_gateway(&self.gateway, &[])
    }
}

/// Returns the settings of `C` that a standalone store has too.
fn shared<C: Declared>() -> Vec<Setting> {
    let mut settings = C::settings();
    settings.retain(|setting| setting.is_standalone);
    settings
}

fn missing_data(file: Option<&Path>) -> BadConfiguration {
    BadConfiguration(match file {
        Some(file) => format!(
            "the setting `data` is required: specify --data DIR, or set it in {}",
            file.display()
        ),
        None => "the setting `data` is required: specify --data DIR".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::{BadConfiguration, Options, Settings};
    use crate::text_file::testing::encodings;
    use clap::Parser;
    use ullage_gateway::proxies::TrustedProxies;
    use ullage_vendor_agent::KeepFree;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: Options,
    }

    fn resolve(flags: &[&str]) -> anyhow::Result<Settings> {
        Settings::resolve(&CommandLine::parse_from(["ullage"].iter().chain(flags)).options)
    }

    #[test]
    fn rejects_invalid_settings_and_names_the_flag() {
        assert!(resolve(&["--data", "d"]).is_ok());
        let bad = [
            (&["--vendors", "0"][..], "--vendors"),
            (&["--devices-per-vendor", "99"], "--devices-per-vendor"),
            (&["--copies", "4"], "--copies 4: each copy"),
            (&["--copies", "0"], "--copies 0: must be between"),
            (
                &["--copies", "17", "--vendors", "20"],
                "--copies 17: must be between",
            ),
            (&["--device-capacity", "1000"], "--device-capacity"),
            (&["--listen", "0.0.0.0:9000"], "--listen"),
            (&["--admin-listen", "10.0.0.1:9001"], "--admin-listen"),
        ];
        for (flags, expected) in bad {
            let rejection =
                resolve(&[&["--data", "d"], flags].concat()).expect_err("an invalid setting was accepted");
            assert!(rejection.is::<BadConfiguration>());
            assert!(rejection.to_string().starts_with(expected), "{rejection}");
        }
        for (flags, expected) in [
            (["--upload-memory", "1024"], "upload_memory"),
            (["--inline-bytes", "1000000"], "inline_bytes"),
            (["--lifecycle-day-ms", "1"], "lifecycle_day_ms"),
            (["--region", ""], "region"),
            (["--admin-listen", "127.0.0.1:9000"], "its own port"),
            (["--tls-cert-file", "c"], "tls_key_file"),
            (["--trusted-proxies", "proxy-1"], "proxy-1"),
        ] {
            let rejection = resolve(&[&["--data", "d"], &flags[..]].concat())
                .expect_err("an invalid setting was accepted");
            assert!(rejection.to_string().contains(expected), "{rejection}");
        }
        assert!(resolve(&["--data", "d", "--listen", "0.0.0.0:9000", "--insecure"]).is_ok());
        let with_tls = [
            "--data",
            "d",
            "--listen",
            ":9000",
            "--tls-cert-file",
            "c",
            "--tls-key-file",
            "k",
        ];
        assert!(resolve(&with_tls).is_ok());
        assert!(resolve(&[]).is_err_and(|error| error.to_string().contains("--data")));
    }

    #[test]
    fn flags_override_the_file_and_file_errors_name_the_key_and_path() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("store.toml");
        let path = file.to_string_lossy().into_owned();
        std::fs::write(&file, "data = \"there\"\nvendors = 5\ncopies = 3\n")?;
        let settings = resolve(&["--config", &path, "--copies", "1"])?;
        assert_eq!((settings.store.vendors, settings.store.copies), (Some(5), 1));
        assert_eq!(settings.store.data.to_str(), Some("there"));
        for (text, key) in [
            ("data = \"d\"\nbrightness = 11\n", "brightness"),
            ("data = [1]\n", "data"),
            ("vendors = 3\n", "data"),
            ("data = \"d\"\nvendors = 0\n", "--vendors"),
        ] {
            std::fs::write(&file, text)?;
            let refused = resolve(&["--config", &path])
                .expect_err("an invalid file was accepted")
                .to_string();
            assert!(refused.contains(key) && refused.contains(&path), "{refused}");
        }
        Ok(())
    }

    #[test]
    fn accepts_any_supported_encoding_and_human_readable_values() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("store.toml");
        let path = file.to_string_lossy().into_owned();
        let text = "data = \"d\"\ndevice_capacity = \"2 GiB\"\nlisten = \"http://localhost:9100\"\n\
                    domain = \"https://s3.example.com\"\nupload_memory = 1073741824\n";
        for (encoding, bytes) in encodings(text) {
            std::fs::write(&file, bytes)?;
            let settings = resolve(&["--config", &path])?;
            assert_eq!(settings.store.device_capacity, Some(2 << 30), "{encoding}");
            assert_eq!(settings.gateway.upload_memory, 1 << 30);
            assert_eq!(settings.gateway.listen.to_string(), "127.0.0.1:9100");
            assert_eq!(settings.gateway.domain, ["s3.example.com"]);
        }
        let text = "data = \"d\"\ntrusted_proxies = [\"10.0.0.0/8\"]\nshutdown_delay_s = \"5s\"\n";
        std::fs::write(&file, text)?;
        let settings = resolve(&["--config", &path, "--shutdown-grace-s", "2min"])?;
        assert_eq!(
            settings.gateway.trusted_proxies,
            TrustedProxies::parse(&["10.0.0.0/8"]).expect("a network")
        );
        let shutdown_timing = (
            settings.gateway.shutdown_delay_s,
            settings.gateway.shutdown_grace_s,
        );
        assert_eq!(shutdown_timing, (5, 120));
        let flags = [
            "--data",
            "d",
            "--device-capacity",
            "10GB",
            "--inline-bytes",
            "4 KiB",
        ];
        let settings = resolve(&[&flags[..], &["--domain", "*.example.com", "--insecure", "No"]].concat())?;
        assert_eq!(settings.store.device_capacity, Some(10_000_000_000));
        assert_eq!(settings.gateway.inline_bytes, 4096);
        assert_eq!(settings.gateway.domain, ["example.com"]);
        Ok(())
    }

    #[test]
    fn shared_settings_reach_their_services_and_others_are_rejected() -> anyhow::Result<()> {
        let flags = "--data d --keep-free 1GiB --website-domain web.test --lifecycle-day-ms 10s";
        let settings = resolve(&flags.split(' ').collect::<Vec<_>>())?;
        assert_eq!(settings.device.keep_free, KeepFree::Bytes(1 << 30));
        assert_eq!(settings.gateway.website_domain, ["web.test"]);
        assert_eq!(settings.metad.lifecycle_day_ms, Some(10_000));
        assert_eq!(settings.gateway.data, None);
        assert!(CommandLine::try_parse_from(["ullage", "--kek-file", "k"]).is_err());
        assert!(toml::from_str::<Settings>("data = 'd'\nkek_file = 'k'").is_err());
        Ok(())
    }
}
