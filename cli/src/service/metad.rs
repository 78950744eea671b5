//! `ullage metad`.

use super::layers::{load, refused};
use super::{Common, recover, signals};
use crate::{BadConfiguration, process_metrics};
use clap::builder::BoolishValueParser;
use rand::TryRngCore;
use rand::rngs::OsRng;
use serde::Serialize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;
use ullage_metad::Error;
use ullage_metad::clock::SystemClock;
use ullage_metad::config::MetadFile;
use ullage_metad::server::{self, Environment};
use ullage_model::units::{parse_bytes, parse_milliseconds};
use ullage_transport::network::TokioNetwork;

/// Options of `ullage metad`: its settings, all of them optional here so that they can be laid over the file's.
#[derive(Debug, Default, clap::Args, Serialize)]
pub struct Options {
    #[command(flatten)]
    #[serde(skip)]
    common: Common,
    /// Most metadata nodes are lost for good: make this one, which does not run now, the only one, with all that it has.
    /// Says what that is and what may be missing; does it only with --accept-loss.
    #[arg(long)]
    #[serde(skip)]
    recover_alone: bool,
    /// Do it: what only the lost nodes had is gone.
    #[arg(long, requires = "recover_alone")]
    #[serde(skip)]
    accept_loss: bool,
    /// Directory for the log, the tables, snapshots and this node's keys; made on first start.
    #[arg(long, value_name = "DIR", env = "ULLAGE_DATA")]
    data: Option<PathBuf>,
    /// Address for gateways, vendor agents and other metadata nodes [default: 0.0.0.0:9310].
    #[arg(long, value_name = "ADDRESS", env = "ULLAGE_LISTEN")]
    listen: Option<String>,
    /// HOST:PORT where those reach this node, if that is not what it listens on.
    #[arg(long, value_name = "ADDRESS", env = "ULLAGE_ADVERTISE")]
    advertise: Option<String>,
    /// Address for health and metrics [default: 0.0.0.0:9311].
    #[arg(long, value_name = "ADDRESS", env = "ULLAGE_ADMIN_LISTEN")]
    admin_listen: Option<String>,
    /// Addresses of the metadata nodes, this one among them, HOST:PORT separated by commas: the same list, in the same
    /// order, at each. The first one, if all are empty, makes the cluster; whoever comes later to one of them votes.
    #[arg(long, value_name = "ADDRESSES", env = "ULLAGE_PEERS", value_delimiter = ',')]
    peers: Option<Vec<String>>,
    /// File with the cluster secret, as `ullage keygen` makes it.
    #[arg(long, value_name = "FILE", env = "ULLAGE_CLUSTER_SECRET_FILE")]
    cluster_secret_file: Option<PathBuf>,
    /// File with the join key, as `ullage keygen` makes it: vendor agents that have the same one need no join token. It may
    /// be replaced at any time.
    #[arg(long, value_name = "FILE", env = "ULLAGE_JOIN_KEY_FILE")]
    join_key_file: Option<PathBuf>,
    /// Backup that a new cluster begins with. Only the first of the peers reads it, and only while its data directory and
    /// those of all the others are empty.
    #[arg(long, value_name = "FILE", env = "ULLAGE_RESTORE_FROM")]
    restore_from: Option<PathBuf>,
    /// For trials only: how long a day of lifecycle rules is. With 10s, objects that are to expire after 30 days are deleted
    /// after five minutes, in every bucket [default: 24h].
    #[arg(long, value_name = "TIME", value_parser = parse_milliseconds, env = "ULLAGE_LIFECYCLE_DAY_MS")]
    lifecycle_day_ms: Option<u64>,
    #[command(flatten)]
    raft: Raft,
    #[command(flatten)]
    vendors: Vendors,
}

/// `[raft]`.
#[derive(Debug, Default, clap::Args, Serialize)]
struct Raft {
    /// Interval of the leader's heartbeats [default: 150ms].
    #[arg(
        long = "raft-heartbeat-ms",
        id = "raft.heartbeat_ms",
        value_name = "TIME",
        value_parser = parse_milliseconds,
        env = "ULLAGE_RAFT_HEARTBEAT_MS"
    )]
    heartbeat_ms: Option<u64>,
    /// Shortest silence after which a follower stands for election [default: 500ms].
    #[arg(
        long = "raft-election-min-ms",
        id = "raft.election_min_ms",
        value_name = "TIME",
        value_parser = parse_milliseconds,
        env = "ULLAGE_RAFT_ELECTION_MIN_MS"
    )]
    election_min_ms: Option<u64>,
    /// Longest such silence [default: 900ms].
    #[arg(
        long = "raft-election-max-ms",
        id = "raft.election_max_ms",
        value_name = "TIME",
        value_parser = parse_milliseconds,
        env = "ULLAGE_RAFT_ELECTION_MAX_MS"
    )]
    election_max_ms: Option<u64>,
    /// Log behind a snapshot that makes the next one due [default: 64MiB].
    #[arg(
        long = "raft-snapshot-after-bytes",
        id = "raft.snapshot_after_bytes",
        value_name = "SIZE",
        value_parser = parse_bytes,
        env = "ULLAGE_RAFT_SNAPSHOT_AFTER_BYTES"
    )]
    snapshot_after_bytes: Option<u64>,
    /// Log kept although it is in a snapshot, so that a node that was away needs none [default: 1GiB].
    #[arg(
        long = "raft-keep-log-bytes",
        id = "raft.keep_log_bytes",
        value_name = "SIZE",
        value_parser = parse_bytes,
        env = "ULLAGE_RAFT_KEEP_LOG_BYTES"
    )]
    keep_log_bytes: Option<u64>,
    /// Whether the leader makes nodes at the addresses of `peers` voters, and puts new ones in the place of those whose data
    /// is gone, by itself [default: true].
    #[arg(
        long = "raft-seats",
        id = "raft.seats",
        value_name = "BOOL",
        value_parser = BoolishValueParser::new(),
        env = "ULLAGE_RAFT_SEATS"
    )]
    seats: Option<bool>,
}

/// `[vendors]`.
#[derive(Debug, Default, clap::Args, Serialize)]
struct Vendors {
    /// How often vendors are asked to report [default: 1s].
    #[arg(
        long = "vendors-heartbeat-ms",
        id = "vendors.heartbeat_ms",
        value_name = "TIME",
        value_parser = parse_milliseconds,
        env = "ULLAGE_VENDORS_HEARTBEAT_MS"
    )]
    heartbeat_ms: Option<u64>,
    /// Silence after which a vendor gets no new room locked [default: 5s].
    #[arg(
        long = "vendors-stale-ms",
        id = "vendors.stale_ms",
        value_name = "TIME",
        value_parser = parse_milliseconds,
        env = "ULLAGE_VENDORS_STALE_MS"
    )]
    stale_ms: Option<u64>,
    /// Silence after which a vendor counts as dead [default: 1min].
    #[arg(
        long = "vendors-dead-ms",
        id = "vendors.dead_ms",
        value_name = "TIME",
        value_parser = parse_milliseconds,
        env = "ULLAGE_VENDORS_DEAD_MS"
    )]
    dead_ms: Option<u64>,
    /// Silence after which a vendor is given up and its copies are made again elsewhere [default: 10min].
    #[arg(
        long = "vendors-give-up-ms",
        id = "vendors.give_up_ms",
        value_name = "TIME",
        value_parser = parse_milliseconds,
        env = "ULLAGE_VENDORS_GIVE_UP_MS"
    )]
    give_up_ms: Option<u64>,
    /// How often each vendor is asked on a day, on average, to prove that it has a copy; 0 = never [default: 96].
    #[arg(
        long = "vendors-audits-per-day",
        id = "vendors.audits_per_day",
        value_name = "NUMBER",
        env = "ULLAGE_VENDORS_AUDITS_PER_DAY"
    )]
    audits_per_day: Option<u32>,
}

impl Options {
    /// The settings as they hold.
    fn settings(&self) -> anyhow::Result<MetadFile> {
        let file = self.common.config.as_deref();
        let settings: MetadFile = load(file, self)?;
        settings.check().map_err(|error| refused(file, &error))?;
        Ok(settings)
    }
}

/// Runs `ullage metad`.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let settings = options.settings()?;
    if options.common.only_checks() {
        return Ok(());
    }
    if options.recover_alone {
        return recover::run(&settings, options.accept_loss);
    }
    signals::serve(|stop| async move {
        let environment = Environment {
            network: Arc::new(TokioNetwork),
            clock: Arc::new(SystemClock::default()),
            wall: Arc::new(SystemTime::now),
            random: Box::new(OsRng.unwrap_err()),
            raft_seed: None,
            budget: None,
            data: None,
            registry: process_metrics::registry("metad")?,
        };
        let ended = server::run(&settings, environment, stop).await;
        ended.map_err(|error| match error {
            Error::Setting { .. } => BadConfiguration(error.to_string()).into(),
            other => anyhow::Error::from(other).context("the metadata node ended"),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::Options;
    use crate::service::layers::testing::{flags_of, settings_of};
    use clap::Parser;
    use std::collections::BTreeSet;
    use ullage_metad::config::{MetadFile, RaftSection, VendorsSection};

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn every_setting_has_its_flag_and_its_variable() {
        let mut settings = settings_of::<MetadFile>();
        for (section, of_section) in [
            ("raft", settings_of::<RaftSection>()),
            ("vendors", settings_of::<VendorsSection>()),
        ] {
            assert!(settings.remove(section));
            settings.extend(of_section.iter().map(|name| format!("{section}.{name}")));
        }
        let flags: BTreeSet<String> = flags_of::<Line>();
        assert_eq!(flags, settings);
    }

    #[test]
    fn timings_are_laid_over_the_files_one_by_one() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("metad.toml");
        let text = "data = \"d\"\nadvertise = \"m:9310\"\npeers = [\"m:9310\"]\ncluster_secret_file = \"s\"\n\
                    [raft]\nheartbeat_ms = 100\nelection_max_ms = 1000\n";
        std::fs::write(&file, text)?;
        let file = file.to_string_lossy().into_owned();
        let line = [
            "ullage",
            "--config",
            &file,
            "--raft-heartbeat-ms",
            "120",
            "--vendors-dead-ms",
            "9000",
        ];
        let settings = Line::parse_from(line).options.settings()?;
        let raft = settings.raft;
        assert_eq!((raft.heartbeat_ms, raft.election_max_ms), (Some(120), Some(1000)));
        assert_eq!(settings.vendors.dead_ms, Some(9000));
        let line = [
            "ullage",
            "--config",
            &file,
            "--raft-heartbeat-ms",
            "0.12 s",
            "--raft-keep-log-bytes",
            "2GiB",
        ];
        let settings = Line::parse_from(line).options.settings()?;
        assert_eq!(settings.raft.heartbeat_ms, Some(120));
        assert_eq!(settings.raft.keep_log_bytes, Some(2 << 30));
        let line = ["ullage", "--config", &file, "--raft-heartbeat-ms", "400"];
        let refused = Line::parse_from(line)
            .options
            .settings()
            .expect_err("too slow a heartbeat");
        assert!(refused.to_string().contains("raft.heartbeat_ms"), "{refused}");
        Ok(())
    }
}
