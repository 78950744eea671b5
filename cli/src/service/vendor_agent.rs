//! `ullage vendor-agent`: the agent, and a look at its local FAT.

use super::layers::{check_address, load, refused};
use super::{Common, signals};
use crate::{BadConfiguration, process_metrics};
use anyhow::Context;
use rand::TryRngCore;
use rand::rngs::OsRng;
use serde::Serialize;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use ullage_model::units::{parse_bytes, parse_rate, parse_seconds};
use ullage_transport::network::TokioNetwork;
use ullage_vendor_agent::{AgentError, Config, DeviceConfig, KeepFree, Randomness, RunEnvironment};

/// Options of `ullage vendor-agent`: its settings, all of them optional here so that they can be laid over the
/// file's.
#[derive(Clone, Debug, Default, clap::Args, Serialize)]
pub struct Options {
    #[command(flatten)]
    #[serde(skip)]
    common: Common,
    /// List the local FAT, copy by copy, and start nothing. Asks the agent if it runs.
    #[arg(long)]
    #[serde(skip)]
    show: bool,
    /// Directory for identity, key and the index of the local FAT; made on first start.
    #[arg(long, value_name = "DIR", env = "ULLAGE_DATA")]
    data: Option<PathBuf>,
    /// Name for people, unique in the cluster.
    #[arg(long, value_name = "NAME", env = "ULLAGE_NAME")]
    name: Option<String>,
    /// Address for gateways and other vendors; the path probe listens on UDP on the same number
    /// [default: 0.0.0.0:9320].
    #[arg(long, value_name = "ADDRESS", env = "ULLAGE_LISTEN")]
    listen: Option<String>,
    /// HOST:PORT where gateways and other vendors reach this agent, if that is not what it listens on.
    #[arg(long, value_name = "ADDRESS", env = "ULLAGE_ADVERTISE")]
    advertise: Option<String>,
    /// Accept no connections, and connect to the gateways instead: for a machine behind NAT or a firewall. --listen and
    /// --advertise are then not used.
    #[arg(
        long,
        value_name = "BOOL",
        env = "ULLAGE_OUTBOUND_ONLY",
        num_args = 0..=1,
        default_missing_value = "true",
        value_parser = clap::builder::BoolishValueParser::new()
    )]
    outbound_only: Option<bool>,
    /// Address for health and metrics [default: 0.0.0.0:9321].
    #[arg(long, value_name = "ADDRESS", env = "ULLAGE_ADMIN_LISTEN")]
    admin_listen: Option<String>,
    /// Addresses of the metadata nodes, HOST:PORT separated by commas; those in the join token, if none are given.
    #[arg(long, value_name = "ADDRESSES", env = "ULLAGE_METAD", value_delimiter = ',')]
    metad: Option<Vec<String>>,
    /// File with the join token, needed until the vendor is registered. `ullage admin invite vendor` makes one.
    #[arg(long, value_name = "FILE", env = "ULLAGE_JOIN_TOKEN_FILE")]
    join_token_file: Option<PathBuf>,
    /// File with the join key, as `ullage keygen` makes it, if the metadata nodes have it too: in place of a token.
    #[arg(long, value_name = "FILE", env = "ULLAGE_JOIN_KEY_FILE")]
    join_key_file: Option<PathBuf>,
    /// Who offers the room.
    #[arg(long, value_name = "NAME", env = "ULLAGE_OWNER")]
    owner: Option<String>,
    /// Region it is in.
    #[arg(long, value_name = "NAME", env = "ULLAGE_REGION")]
    region: Option<String>,
    /// Failure zone it is in: what fails together has the same.
    #[arg(long, value_name = "NAME", env = "ULLAGE_ZONE")]
    zone: Option<String>,
    /// Rack it is in.
    #[arg(long, value_name = "NAME", env = "ULLAGE_RACK")]
    rack: Option<String>,
    /// Price, in millionths of a unit of money per GiB and month.
    #[arg(long, value_name = "PRICE", env = "ULLAGE_PRICE")]
    price: Option<u64>,
    /// Limit on the rate at which the agent sends data, such as 5Mbit/s or 2MiB/s [default: no limit].
    #[arg(long, value_name = "RATE", value_parser = parse_rate, env = "ULLAGE_UPLOAD_RATE")]
    upload_rate: Option<u64>,
    /// Limit on the rate at which the agent receives data, such as 50Mbit/s [default: no limit].
    #[arg(long, value_name = "RATE", value_parser = parse_rate, env = "ULLAGE_DOWNLOAD_RATE")]
    download_rate: Option<u64>,
    /// Limit on the bytes sent and received in a calendar month (UTC), such as 500GB [default: no limit].
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_MONTHLY_TRAFFIC")]
    monthly_traffic: Option<u64>,
    /// A device: PATH[,capacity=SIZE][,keep_free=SIZE|PERCENT][,class=NAME]. May be given several times (in the
    /// environment: separated by ;) and then replaces all devices of the file. By default a device may use its whole
    /// file system except 5% (at most 10GiB), and its class is ssd.
    #[arg(long, value_name = "DEVICE", env = "ULLAGE_DEVICE", value_delimiter = ';')]
    device: Option<Vec<DeviceFlag>>,
    /// Memory for chunks being received or written; beyond it, chunks are refused as too many.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_INTAKE_MEMORY")]
    intake_memory: Option<u64>,
    /// Memory for the index's cache and write buffers.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_INDEX_MEMORY")]
    index_memory: Option<u64>,
    /// Bytes per second that compaction moves when there is no hurry.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_COMPACT_RATE")]
    compact_rate: Option<u64>,
    /// Bytes per second that the scrubber reads; 0 turns it off.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_SCRUB_RATE")]
    scrub_rate: Option<u64>,
    /// Time between the end of one scrub and the next.
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, env = "ULLAGE_SCRUB_PAUSE_S")]
    scrub_pause_s: Option<u64>,
    /// Bytes per second that a scrub reads after damage was found, or for `ullage admin vendor scrub`; 0 disables such
    /// scrubs [default: 128MiB].
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_URGENT_SCRUB_RATE")]
    urgent_scrub_rate: Option<u64>,
    /// How long a device must be away before its copies are reported lost [default: 2min].
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, env = "ULLAGE_LOST_AFTER_S")]
    lost_after_s: Option<u64>,
    /// How full a device may be, in percent, before the vendor asks to be relieved of copies; 0 = never [default: 90].
    #[arg(long, value_name = "PERCENT", env = "ULLAGE_HIGH_WATER_PERCENT")]
    high_water_percent: Option<u64>,
    /// How long to go on serving after SIGTERM, if the leader says that vendors of another zone are away; 0 = end at once
    /// [default: 30s].
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, env = "ULLAGE_SHUTDOWN_PATIENCE_S")]
    shutdown_patience_s: Option<u64>,
}

/// A device as a flag gives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct DeviceFlag {
    path: PathBuf,
    capacity: Option<u64>,
    keep_free: Option<String>,
    class: Option<String>,
}

impl FromStr for DeviceFlag {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = text.split(',');
        let path = parts.next().filter(|path| !path.is_empty());
        let mut device = Self {
            path: path.ok_or("a device needs a path")?.into(),
            capacity: None,
            keep_free: None,
            class: None,
        };
        for part in parts {
            match part.trim().split_once('=') {
                Some(("capacity", bytes)) => device.capacity = Some(parse_bytes(bytes)?),
                Some(("keep_free", amount)) => {
                    amount.parse::<KeepFree>()?;
                    device.keep_free = Some(amount.to_owned());
                }
                Some(("class", name)) if !name.is_empty() => device.class = Some(name.to_owned()),
                _ => {
                    return Err(format!(
                        "{part:?} is none of capacity=SIZE, keep_free=SIZE|PERCENT and class=NAME"
                    ));
                }
            }
        }
        Ok(device)
    }
}

impl Options {
    /// The settings as they hold.
    fn settings(&self) -> anyhow::Result<Config> {
        let file = self.common.config.as_deref();
        let config: Config = load(file, self)?;
        config.check().map_err(|error| refused(file, &error))?;
        let addresses = [
            ("listen", &config.listen),
            ("admin_listen", &config.admin_listen),
            ("advertise", &config.advertise),
        ];
        let addresses = addresses.into_iter().filter(|(_, address)| !address.is_empty());
        for (name, address) in addresses.chain(config.metad.iter().map(|address| ("metad", address))) {
            check_address(name, address).map_err(|error| refused(file, &error))?;
        }
        Ok(config)
    }
}

/// Runs `ullage vendor-agent`.
pub fn run(options: Options) -> anyhow::Result<()> {
    let config = options.settings()?;
    if options.common.only_checks() {
        return Ok(());
    }
    if options.show {
        return super::show::show(config);
    }
    signals::serve(|stop| async move {
        let random: Randomness = Arc::new(random_bytes);
        let registry = process_metrics::registry("agent")?;
        let mut environment = RunEnvironment::real(Arc::new(TokioNetwork), random, registry);
        environment.new_devices = Some(devices_at_hang_up(options)?);
        ullage_vendor_agent::run(config, environment, stop)
            .await
            .map_err(|error| match error {
                AgentError::Config { .. } | AgentError::Trust(_) | AgentError::Listen { .. } => {
                    BadConfiguration(error.to_string()).into()
                }
                other => anyhow::Error::from(other).context("the vendor agent ended"),
            })
    })
}

/// Random bytes from the operating system.
pub fn random_bytes() -> [u8; 32] {
    let mut bytes = [0; 32];
    rand::RngCore::fill_bytes(&mut OsRng.unwrap_err(), &mut bytes);
    bytes
}

/// The devices as the settings have them, read anew at each SIGHUP.
fn devices_at_hang_up(options: Options) -> anyhow::Result<mpsc::Receiver<Vec<DeviceConfig>>> {
    let mut hang_up = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        while hang_up.recv().await.is_some() {
            match options.settings() {
                Ok(config) => {
                    if sender.send(config.device).await.is_err() {
                        return;
                    }
                }
                Err(error) => tracing::error!("SIGHUP: the devices stay as they are: {error:#}"),
            }
        }
    });
    Ok(receiver)
}

#[cfg(test)]
mod tests {
    use super::{DeviceFlag, Options};
    use crate::service::layers::testing::{flags_of, settings_of};
    use clap::Parser;
    use std::path::PathBuf;
    use ullage_vendor_agent::Config;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn every_setting_has_its_flag_and_its_variable() {
        assert_eq!(flags_of::<Line>(), settings_of::<Config>());
    }

    #[test]
    fn devices_are_given_by_flags_in_the_place_of_those_in_the_file() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("agent.toml");
        std::fs::write(
            &file,
            "data = \"d\"\nname = \"v\"\nmetad = [\"a:1\"]\n[[device]]\npath = \"/p\"\ncapacity = 1000000000\n",
        )?;
        let file = file.to_string_lossy().into_owned();
        let line = ["ullage", "--config", &file];
        let settings = Line::parse_from(line).options.settings()?;
        assert_eq!(settings.device[0].path, PathBuf::from("/p"));
        let flags = [
            "--device",
            "/q,capacity=2000000000,keep_free=10%,class=hdd",
            "--device",
            "/r",
        ];
        let settings = Line::parse_from([&line[..], &flags].concat())
            .options
            .settings()?;
        let [q, r] = &settings.device[..] else {
            panic!("{:?}", settings.device);
        };
        assert_eq!((q.capacity, q.class.as_str()), (2_000_000_000, "hdd"));
        assert_eq!((r.capacity, r.class.as_str()), (0, "ssd"));
        assert_eq!(
            (q.keep_free, r.keep_free),
            (super::KeepFree::Share(100_000), super::KeepFree::Default)
        );
        Ok(())
    }

    #[test]
    fn values_are_taken_as_people_write_them() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("agent.toml");
        let text = "data = \"d\"\nname = \"v\"\nmetad = [\"https://a:1\"]\nlost_after_s = \"2 min\"\nscrub_rate = \"16MiB\"\n\
                    [[device]]\npath = \"/p\"\ncapacity = \"1.5 TB\"\n";
        std::fs::write(&file, text)?;
        let file = file.to_string_lossy().into_owned();
        let settings = Line::parse_from(["ullage", "--config", &file])
            .options
            .settings()?;
        assert_eq!(settings.device[0].capacity, 1_500_000_000_000);
        assert_eq!((settings.lost_after_s, settings.scrub_rate), (120, 16 << 20));
        assert_eq!(settings.metad, ["a:1"]);
        let flags = [
            "--device",
            "/q, capacity=2 GiB, class=hdd",
            "--scrub-pause-s",
            "1h30m",
            "--index-memory",
            "0.1GB",
        ];
        let settings = Line::parse_from(["ullage", "--config", &file].iter().chain(&flags));
        let settings = settings.options.settings()?;
        assert_eq!(
            (settings.device[0].capacity, settings.device[0].class.as_str()),
            (2 << 30, "hdd")
        );
        assert_eq!(
            (settings.scrub_pause_s, settings.index_memory),
            (5400, 100_000_000)
        );
        Ok(())
    }

    #[test]
    fn what_is_no_device_is_refused() {
        assert!("/p,capacity=7".parse::<DeviceFlag>().is_ok());
        for text in ["", ",class=ssd", "/p,capacity=much", "/p,size=7", "/p,class="] {
            assert!(text.parse::<DeviceFlag>().is_err(), "{text}");
        }
    }
}
