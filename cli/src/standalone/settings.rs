//! Settings of `ullage standalone`: a TOML file, then the environment, then flags; what cannot be is refused by
//! the name of its flag.

use crate::{BadConfiguration, text_file, toml_file};
use clap::builder::BoolishValueParser;
use serde::Deserialize;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use ullage_gateway::config::{GatewayConfig, deserialize_listener, listener};
use ullage_gateway::http::Ending;
use ullage_gateway::proxies::TrustedProxies;
use ullage_model::limits::{COPIES_MAX, SEGMENT_BYTES};
use ullage_model::units::{parse_bytes, parse_milliseconds, parse_seconds};
use ullage_model::{address, units};
use ullage_vendor_agent::KeepFree;

/// Vendors of one standalone store at most.
const VENDORS_MAX: u32 = 64;
/// Devices of one of its vendors at most.
const DEVICES_MAX: u32 = 16;
/// A device below this could not hold one segment beside those it keeps in hand.
pub const DEVICE_BYTES_MIN: u64 = 4 * SEGMENT_BYTES;

/// What the command line, the environment or the file may say. All of it is optional here, so that one can be
/// laid over the other.
#[derive(Clone, Debug, Default, clap::Args, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// TOML file with settings named like these flags (`device_capacity = "1GB"`). Environment and flags
    /// win over it.
    #[arg(long, value_name = "FILE", env = "ULLAGE_CONFIG")]
    #[serde(skip)]
    config: Option<PathBuf>,
    /// Directory for everything; made on first start.
    #[arg(long, value_name = "DIR", env = "ULLAGE_DATA")]
    data: Option<PathBuf>,
    /// Vendors: servers with a directory each, as far as the store is concerned [default: 3, or as many as the
    /// store has].
    #[arg(long, value_name = "N", env = "ULLAGE_VENDORS")]
    vendors: Option<u32>,
    /// Devices (directories) of each vendor [default: 2, or as many as the store has].
    #[arg(long, value_name = "N", env = "ULLAGE_DEVICES_PER_VENDOR")]
    devices_per_vendor: Option<u32>,
    /// Copies of each chunk, each at a vendor of its own, in the class STANDARD of a store made by this start
    /// [default: 2]. `ullage admin class set` changes it later.
    #[arg(long, value_name = "N", env = "ULLAGE_COPIES")]
    copies: Option<u32>,
    /// What each device may take. On first start an equal share of what the file system has free, if not given; later,
    /// what it was.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_DEVICE_CAPACITY")]
    #[serde(deserialize_with = "units::bytes")]
    device_capacity: Option<u64>,
    /// Space that the store leaves free on its file system for other files, as a size or a percentage; 0 lets the
    /// store fill it [default: 5%, at most 10GiB].
    #[arg(long, value_name = "SIZE|PERCENT", env = "ULLAGE_KEEP_FREE")]
    keep_free: Option<KeepFree>,
    /// Address of the S3 endpoint; `:9000` is every address of this machine [default: 127.0.0.1:9000].
    #[arg(long, value_name = "ADDRESS", value_parser = listener, env = "ULLAGE_LISTEN")]
    #[serde(deserialize_with = "deserialize_listener")]
    listen: Option<SocketAddr>,
    /// Address of the admin API, health and metrics [default: 127.0.0.1:9001].
    #[arg(long, value_name = "ADDRESS", value_parser = listener, env = "ULLAGE_ADMIN_LISTEN")]
    #[serde(deserialize_with = "deserialize_listener")]
    admin_listen: Option<SocketAddr>,
    /// Listen with plain HTTP on addresses that other machines reach.
    #[arg(
        long,
        env = "ULLAGE_INSECURE",
        num_args = 0..=1,
        default_missing_value = "true",
        value_parser = BoolishValueParser::new()
    )]
    insecure: Option<bool>,
    /// Region that clients sign for [default: us-east-1].
    #[arg(long, value_name = "NAME", env = "ULLAGE_REGION")]
    region: Option<String>,
    /// Domain for virtual-host style: BUCKET.DOMAIN.
    #[arg(long, value_name = "DOMAIN", value_parser = domain, env = "ULLAGE_DOMAIN")]
    #[serde(deserialize_with = "address::deserialize_domain")]
    domain: Option<String>,
    /// Domain under which buckets are served as websites: BUCKET.DOMAIN.
    #[arg(long, value_name = "DOMAIN", value_parser = domain, env = "ULLAGE_WEBSITE_DOMAIN")]
    #[serde(deserialize_with = "address::deserialize_domain")]
    website_domain: Option<String>,
    /// How long records of access logs are gathered before they are written to their buckets [default: 300s].
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, env = "ULLAGE_ACCESS_LOG_INTERVAL_S")]
    #[serde(deserialize_with = "units::seconds")]
    access_log_interval_s: Option<u64>,
    /// Longest object kept in the FAT itself; 0 = none. May only lower the store's setting.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_INLINE_BYTES")]
    #[serde(deserialize_with = "units::bytes")]
    inline_bytes: Option<u64>,
    /// Memory for bodies being uploaded; beyond it, uploads are told to slow down.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_UPLOAD_MEMORY")]
    #[serde(deserialize_with = "units::bytes")]
    upload_memory: Option<u64>,
    /// Backup of the metadata to begin with, if the store has none any more: DIR/metad is empty or not there.
    #[arg(long, value_name = "FILE", env = "ULLAGE_RESTORE_FROM")]
    restore_from: Option<PathBuf>,
    /// For trials only: how long a day of lifecycle rules is. With 10s, objects that are to expire after 30 days are deleted
    /// after five minutes, in every bucket [default: 24h].
    #[arg(long, value_name = "TIME", value_parser = parse_milliseconds, env = "ULLAGE_LIFECYCLE_DAY_MS")]
    #[serde(deserialize_with = "units::milliseconds")]
    lifecycle_day_ms: Option<u64>,
    /// Whether S3 takes Signature Version 2, which older clients and boto3's presigned URLs have, beside Version 4
    /// [default: true].
    #[arg(long, value_name = "BOOL", env = "ULLAGE_SIGNATURE_V2", value_parser = BoolishValueParser::new())]
    signature_v2: Option<bool>,
    /// URLs of the OpenID Connect issuers whose ID tokens STS takes, and whose keys it may fetch.
    #[arg(
        long,
        value_name = "URL,...",
        env = "ULLAGE_OIDC_ISSUERS",
        value_delimiter = ','
    )]
    oidc_issuers: Option<Vec<String>>,
    /// File with CA certificates (PEM) that are trusted for OpenID Connect issuers, in addition to the system's.
    #[arg(long, value_name = "FILE", env = "ULLAGE_OIDC_CA_FILE")]
    oidc_ca_file: Option<PathBuf>,
    /// File with a JWT that is sent as a bearer token when the keys of its own issuer are fetched, as Kubernetes requires.
    #[arg(long, value_name = "FILE", env = "ULLAGE_OIDC_TOKEN_FILE")]
    oidc_token_file: Option<PathBuf>,
    /// Whether /metrics/buckets on the admin port tells what each bucket holds, without keys, to whoever reaches it [default: false].
    #[arg(long, value_name = "BOOL", env = "ULLAGE_METRICS_BUCKETS", value_parser = BoolishValueParser::new())]
    metrics_buckets: Option<bool>,
    /// File with the certificate to serve S3 under, and those it hangs from, as PEM. Replace it whenever you like.
    #[arg(long, value_name = "FILE", env = "ULLAGE_TLS_CERT_FILE")]
    tls_cert_file: Option<PathBuf>,
    /// File with the certificate's private key, as PEM.
    #[arg(long, value_name = "FILE", env = "ULLAGE_TLS_KEY_FILE")]
    tls_key_file: Option<PathBuf>,
    /// Addresses and networks of proxies, separated by commas, whose X-Forwarded-For and X-Forwarded-Proto are believed.
    #[arg(
        long,
        value_name = "ADDRESSES",
        env = "ULLAGE_TRUSTED_PROXIES",
        value_delimiter = ','
    )]
    trusted_proxies: Option<Vec<String>>,
    /// How long new connections are still taken after SIGTERM, while /health/ready says no already [default: 0].
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, env = "ULLAGE_SHUTDOWN_DELAY_S")]
    #[serde(deserialize_with = "units::seconds")]
    shutdown_delay_s: Option<u64>,
    /// How long requests in progress may go on after that [default: 10s].
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, env = "ULLAGE_SHUTDOWN_GRACE_S")]
    #[serde(deserialize_with = "units::seconds")]
    shutdown_grace_s: Option<u64>,
}

/// Settings as they hold.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Directory for everything.
    pub data: PathBuf,
    /// Vendors, if said: a store that is there has its own.
    pub vendors: Option<u32>,
    /// Devices of each, if said.
    pub devices_per_vendor: Option<u32>,
    /// Copies in the class STANDARD of a new store.
    pub copies: u32,
    /// Bytes of each device, if said.
    pub device_capacity: Option<u64>,
    /// What the devices leave free on the file system.
    pub keep_free: KeepFree,
    /// S3.
    pub listen: SocketAddr,
    /// Admin API, health, metrics.
    pub admin_listen: SocketAddr,
    /// Region.
    pub region: String,
    /// Domain for virtual-host style.
    pub domain: Option<String>,
    /// Domain for websites.
    pub website_domain: Option<String>,
    /// Seconds for which records of access logs are gathered.
    pub access_log_interval_s: u64,
    /// Longest inlined object, if said.
    pub inline_bytes: Option<u64>,
    /// Memory for uploads, if said.
    pub upload_memory: Option<u64>,
    /// For trials only: how long a day of lifecycle rules is, in ms, in place of 24 hours.
    pub lifecycle_day_ms: Option<u64>,
    /// Backup to begin with.
    pub restore_from: Option<PathBuf>,
    /// Whether S3 takes Signature Version 2.
    pub signature_v2: bool,
    /// URLs of the OpenID Connect issuers whose ID tokens STS takes, and whose keys it may fetch.
    pub oidc_issuers: Vec<String>,
    /// Extra CA certificates for those issuers.
    pub oidc_ca_file: Option<PathBuf>,
    /// The bearer token for one of them.
    pub oidc_token_file: Option<PathBuf>,
    /// Whether the admin port tells everybody what buckets hold.
    pub metrics_buckets: bool,
    /// The certificate that S3 is served under, and its key; none = plain HTTP.
    pub tls: (Option<PathBuf>, Option<PathBuf>),
    /// Proxies whose word on clients is believed.
    pub trusted_proxies: TrustedProxies,
    /// How the listeners end.
    pub ending: Ending,
}

/// Vendors of a new store.
pub(super) const VENDORS: u32 = 3;
/// Devices of each vendor of a new store.
pub(super) const DEVICES_PER_VENDOR: u32 = 2;

impl Settings {
    /// Lays flags and environment over the file, fills in defaults, and checks.
    ///
    /// # Errors
    /// Names the file and the key, or the flag.
    pub fn resolve(given: Options) -> anyhow::Result<Self> {
        let file = given.config.as_deref().map(read).transpose()?.unwrap_or_default();
        let missing = || match &given.config {
            Some(file) => BadConfiguration(format!(
                "data is missing: give --data DIR, or set it in {}",
                file.display()
            )),
            None => BadConfiguration("data is missing: give --data DIR".to_owned()),
        };
        // Those of `ullage gateway`.
        let defaults = GatewayConfig::default();
        let proxies = given.trusted_proxies.as_ref().or(file.trusted_proxies.as_ref());
        let proxies = TrustedProxies::parse(proxies.map_or(&[][..], Vec::as_slice));
        let seconds = |given: Option<u64>, file: Option<u64>, default: u64| {
            Duration::from_secs(given.or(file).unwrap_or(default))
        };
        let settings = Self {
            data: given.data.clone().or(file.data).ok_or_else(missing)?,
            vendors: given.vendors.or(file.vendors),
            devices_per_vendor: given.devices_per_vendor.or(file.devices_per_vendor),
            copies: given.copies.or(file.copies).unwrap_or(2),
            device_capacity: given.device_capacity.or(file.device_capacity),
            keep_free: given.keep_free.or(file.keep_free).unwrap_or_default(),
            listen: given.listen.or(file.listen).unwrap_or(defaults.listen),
            admin_listen: given
                .admin_listen
                .or(file.admin_listen)
                .unwrap_or(defaults.admin_listen),
            region: given.region.or(file.region).unwrap_or(defaults.region),
            domain: given.domain.or(file.domain),
            website_domain: given.website_domain.or(file.website_domain),
            access_log_interval_s: given
                .access_log_interval_s
                .or(file.access_log_interval_s)
                .unwrap_or(defaults.access_log_interval_s),
            inline_bytes: given.inline_bytes.or(file.inline_bytes),
            upload_memory: given.upload_memory.or(file.upload_memory),
            lifecycle_day_ms: given.lifecycle_day_ms.or(file.lifecycle_day_ms),
            restore_from: given.restore_from.or(file.restore_from),
            signature_v2: given
                .signature_v2
                .or(file.signature_v2)
                .unwrap_or(defaults.signature_v2),
            oidc_issuers: given.oidc_issuers.or(file.oidc_issuers).unwrap_or_default(),
            oidc_ca_file: given.oidc_ca_file.or(file.oidc_ca_file),
            oidc_token_file: given.oidc_token_file.or(file.oidc_token_file),
            metrics_buckets: given
                .metrics_buckets
                .or(file.metrics_buckets)
                .unwrap_or(defaults.metrics_buckets),
            tls: (
                given.tls_cert_file.clone().or(file.tls_cert_file),
                given.tls_key_file.clone().or(file.tls_key_file),
            ),
            trusted_proxies: proxies
                .map_err(|refused| BadConfiguration(format!("--trusted-proxies: {refused}")))?,
            ending: Ending {
                delay: seconds(
                    given.shutdown_delay_s,
                    file.shutdown_delay_s,
                    defaults.shutdown_delay_s,
                ),
                grace: seconds(
                    given.shutdown_grace_s,
                    file.shutdown_grace_s,
                    defaults.shutdown_grace_s,
                ),
            },
        };
        let insecure = given.insecure.or(file.insecure).unwrap_or(defaults.insecure);
        settings.check(insecure).map_err(|bad| match &given.config {
            // What is wrong may be said there.
            Some(file) => BadConfiguration(format!("{bad} (settings are from {} too)", file.display())),
            None => bad,
        })?;
        Ok(settings)
    }

    fn check(&self, insecure: bool) -> Result<(), BadConfiguration> {
        let bad = |text: String| Err(BadConfiguration(text));
        let vendors = self.vendors.unwrap_or(VENDORS);
        let devices = self.devices_per_vendor.unwrap_or(DEVICES_PER_VENDOR);
        let copies = self.copies;
        if !(1..=VENDORS_MAX).contains(&vendors) {
            return bad(format!("--vendors {vendors}: give 1 to {VENDORS_MAX}"));
        }
        if !(1..=DEVICES_MAX).contains(&devices) {
            return bad(format!("--devices-per-vendor {devices}: give 1 to {DEVICES_MAX}"));
        }
        if !(1..=vendors.min(COPIES_MAX)).contains(&copies) {
            return bad(format!(
                "--copies {copies}: each copy of a chunk needs a vendor of its own, and --vendors is {vendors}"
            ));
        }
        if let Some(capacity) = self
            .device_capacity
            .filter(|capacity| *capacity < DEVICE_BYTES_MIN)
        {
            return bad(format!(
                "--device-capacity {capacity}: a device needs {DEVICE_BYTES_MIN} bytes at least"
            ));
        }
        if let Err(error) = ullage_metad::config::check_lifecycle_day(self.lifecycle_day_ms) {
            return bad(error.to_string());
        }
        if let Err(error) = self.gateway().check() {
            return bad(error.to_string());
        }
        let open = [
            ("--listen", self.listen, self.tls.0.is_some()),
            ("--admin-listen", self.admin_listen, false),
        ];
        for (flag, address, under_tls) in open {
            if !address.ip().is_loopback() && !under_tls && !insecure {
                return bad(format!(
                    "{flag} {address}: this is plain HTTP, and other machines reach that address; serve S3 under TLS \
                     (--tls-cert-file), put a TLS proxy in front of a loopback address, or give --insecure"
                ));
            }
        }
        Ok(())
    }

    /// Those of its gateway's settings that have rules of their own there; its addresses are checked here.
    pub fn gateway(&self) -> GatewayConfig {
        let defaults = GatewayConfig::default();
        GatewayConfig {
            region: self.region.clone(),
            domain: self.domain.clone(),
            website_domain: self.website_domain.clone(),
            oidc_issuers: self.oidc_issuers.clone(),
            oidc_ca_file: self.oidc_ca_file.clone(),
            oidc_token_file: self.oidc_token_file.clone(),
            access_log_interval_s: self.access_log_interval_s,
            inline_bytes: self.inline_bytes.unwrap_or(defaults.inline_bytes),
            upload_memory: self.upload_memory.unwrap_or(defaults.upload_memory),
            tls_cert_file: self.tls.0.clone(),
            tls_key_file: self.tls.1.clone(),
            ..defaults
        }
    }
}

/// [`address::domain`] for a flag.
fn domain(text: &str) -> Result<String, String> {
    address::domain(text).map(str::to_owned)
}

fn read(path: &Path) -> anyhow::Result<Options> {
    let bad = |error: String| BadConfiguration(format!("--config {}: {error}", path.display()));
    let text = text_file::read(path).map_err(|error| bad(error.to_string()))?;
    Ok(toml::from_str(&text).map_err(|error| bad(toml_file::describe(&error, &text)))?)
}

#[cfg(test)]
mod tests {
    use super::{BadConfiguration, Options, Settings};
    use crate::text_file::testing::saved;
    use clap::Parser;
    use ullage_gateway::proxies::TrustedProxies;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: Options,
    }

    fn resolve(flags: &[&str]) -> anyhow::Result<Settings> {
        Settings::resolve(Line::parse_from(["ullage"].iter().chain(flags)).options)
    }

    #[test]
    fn what_cannot_be_is_refused_by_the_name_of_its_flag() {
        assert!(resolve(&["--data", "d"]).is_ok());
        let bad = [
            (&["--vendors", "0"][..], "--vendors"),
            (&["--devices-per-vendor", "99"], "--devices-per-vendor"),
            (&["--copies", "4"], "--copies"),
            (&["--device-capacity", "1000"], "--device-capacity"),
            (&["--listen", "0.0.0.0:9000"], "--listen"),
            (&["--admin-listen", "10.0.0.1:9001"], "--admin-listen"),
        ];
        for (flags, named) in bad {
            let refused = resolve(&[&["--data", "d"], flags].concat()).expect_err("a bad setting was taken");
            assert!(refused.is::<BadConfiguration>());
            assert!(refused.to_string().starts_with(named), "{refused}");
        }
        for (flags, named) in [
            (["--upload-memory", "1024"], "upload_memory"),
            (["--inline-bytes", "1000000"], "inline_bytes"),
            (["--lifecycle-day-ms", "1"], "lifecycle_day_ms"),
            (["--region", ""], "region"),
            (["--tls-cert-file", "c"], "tls_key_file"),
            (["--trusted-proxies", "proxy-1"], "proxy-1"),
        ] {
            let refused =
                resolve(&[&["--data", "d"], &flags[..]].concat()).expect_err("a bad setting was taken");
            assert!(refused.to_string().contains(named), "{refused}");
        }
        assert!(resolve(&["--data", "d", "--listen", "0.0.0.0:9000", "--insecure"]).is_ok());
        let under_tls = [
            "--data",
            "d",
            "--listen",
            ":9000",
            "--tls-cert-file",
            "c",
            "--tls-key-file",
            "k",
        ];
        assert!(resolve(&under_tls).is_ok());
        assert!(resolve(&[]).is_err_and(|error| error.to_string().contains("--data")));
    }

    #[test]
    fn flags_win_over_the_file_and_bad_files_are_refused_by_key_and_name() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("store.toml");
        let path = file.to_string_lossy().into_owned();
        std::fs::write(&file, "data = \"there\"\nvendors = 5\ncopies = 3\n")?;
        let settings = resolve(&["--config", &path, "--copies", "1"])?;
        assert_eq!((settings.vendors, settings.copies), (Some(5), 1));
        assert_eq!(settings.data.to_str(), Some("there"));
        for (text, key) in [
            ("data = \"d\"\nbrightness = 11\n", "brightness"),
            ("data = [1]\n", "data"),
            ("vendors = 3\n", "data"),
            ("data = \"d\"\nvendors = 0\n", "--vendors"),
        ] {
            std::fs::write(&file, text)?;
            let refused = resolve(&["--config", &path])
                .expect_err("a bad file was taken")
                .to_string();
            assert!(refused.contains(key) && refused.contains(&path), "{refused}");
        }
        Ok(())
    }
    #[test]
    fn files_and_values_are_taken_as_people_save_and_write_them() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("store.toml");
        let path = file.to_string_lossy().into_owned();
        let text = "data = \"d\"\ndevice_capacity = \"2 GiB\"\nlisten = \"http://localhost:9100\"\n\
                    domain = \"https://s3.example.com\"\nupload_memory = 1073741824\n";
        for (how, bytes) in saved(text) {
            std::fs::write(&file, bytes)?;
            let settings = resolve(&["--config", &path])?;
            assert_eq!(settings.device_capacity, Some(2 << 30), "{how}");
            assert_eq!(settings.upload_memory, Some(1 << 30));
            assert_eq!(settings.listen.to_string(), "127.0.0.1:9100");
            assert_eq!(settings.domain.as_deref(), Some("s3.example.com"));
        }
        let text = "data = \"d\"\ntrusted_proxies = [\"10.0.0.0/8\"]\nshutdown_delay_s = \"5s\"\n";
        std::fs::write(&file, text)?;
        let settings = resolve(&["--config", &path, "--shutdown-grace-s", "2min"])?;
        assert_eq!(
            settings.trusted_proxies,
            TrustedProxies::parse(&["10.0.0.0/8"]).expect("a network")
        );
        let ending = (settings.ending.delay.as_secs(), settings.ending.grace.as_secs());
        assert_eq!(ending, (5, 120));
        let flags = [
            "--data",
            "d",
            "--device-capacity",
            "10GB",
            "--inline-bytes",
            "4 KiB",
        ];
        let settings = resolve(&[&flags[..], &["--domain", "*.example.com", "--insecure", "No"]].concat())?;
        assert_eq!(settings.device_capacity, Some(10_000_000_000));
        assert_eq!(settings.inline_bytes, Some(4096));
        assert_eq!(settings.domain.as_deref(), Some("example.com"));
        Ok(())
    }
}
