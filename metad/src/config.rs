//! Settings of the metadata service: [`MetadConfig`] configures a node, and [`MetadFile`] holds the settings
//! from which every server builds that configuration.

use crate::backup::vendors::{LocalVendor, SecretKeys, WrappingKey};
use crate::error::Error;
use crate::raft::GroupConfig;
use crate::raft::config::{
    AUTO_PROMOTION_DEFAULT, ELECTION_MAX_MS_DEFAULT, ELECTION_MIN_MS_DEFAULT, KEEP_LOG_BYTES_DEFAULT,
    RAFT_HEARTBEAT_MS_DEFAULT, SNAPSHOT_AFTER_BYTES_DEFAULT,
};
use crate::recovery::MirrorSite;
use crate::store::{LogOverflow, Outside};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;
use ullage_files::vfs::Vfs;
use ullage_model::fat::lost_after::Timeouts;
use ullage_model::fat::retained::{DELAY_MS_DEFAULT, DELAY_MS_MAX};
use ullage_model::limits::{INLINE_BYTES_DEFAULT, LOST_AFTER_MS_DEFAULT};
use ullage_model::namespace::lifecycle::Day;
use ullage_protocol::machine::MachineReport;
use ullage_settings::format::{
    Bool, Count, Directory, File, HttpListener, Milliseconds, Place, Section, Size, Switch, Timestamp,
    TlsAddress, TlsAddresses, TlsListener,
};
use ullage_settings::settings;
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::metrics_token::MetricsToken;
use ullage_transport::node_metrics::NodeMetrics;

/// What a node or a standalone store keeps outside the metadata directory.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// The second copy of the high-water mark.
    pub high_water: Option<PathBuf>,
    /// A directory with data of an existing cluster. No new cluster may be founded beside it.
    pub cluster_data: Option<PathBuf>,
    /// The node's `--disk` paths, which hold the metadata mirror. Every value lists all of them.
    pub disks: Option<watch::Receiver<MachineReport>>,
    /// The file system of the mirrors, and of their records in the metadata directory.
    pub mirror_vfs: Vfs,
    /// The keys of the KEKs, newest first. They protect a standalone store's backups, which a node can therefore restore.
    pub kek_keys: Vec<WrappingKey>,
    /// The keys of the cluster secrets, which encrypt the metadata mirror.
    pub mirror_keys: SecretKeys,
    /// The data disks that a restore reads directly.
    pub local_vendors: Vec<Arc<dyn LocalVendor>>,
    /// Set in a node without `--disk` or `--device`, which would keep all copies in its data directory.
    pub lacks_disks: bool,
    pub key_shares: crate::key_shares::KeyShares,
    pub last_backup: LastBackup,
    pub log_overflow: LogOverflow,
    pub replica: crate::history::LocalReplica,
    /// Lets the gateway and the vendors of a node call its replica without the network.
    pub direct: DirectMetad,
    /// Set in a node, which serves the replica's metrics on its admin port.
    pub node_metrics: Option<NodeMetrics>,
    pub startup: ullage_transport::startup::Startup,
    /// Set in a process with other services. It is cancelled when a preview has ended, and the whole process must then start again.
    pub restart: Option<tokio_util::sync::CancellationToken>,
}

impl Surroundings {
    #[must_use]
    pub fn outside(&self) -> Outside {
        Outside {
            high_water: self.high_water.clone(),
            cluster_data: self.cluster_data.clone(),
            log_overflow: self.log_overflow,
        }
    }

    #[must_use]
    pub fn mirror_site(&self) -> MirrorSite {
        MirrorSite {
            high_water: self.high_water.clone(),
            disks: self.disks.clone(),
            mirror_vfs: self.mirror_vfs.clone(),
            mirror_keys: self.mirror_keys.clone(),
        }
    }
}

/// Lets a process that is about to stop its own vendors complete the backup on them first.
#[derive(Clone, Debug, Default)]
pub struct LastBackup(watch::Sender<()>);

impl LastBackup {
    /// Returns when the running replica, if there is one, has finished or has timed out.
    pub async fn request(&self) {
        self.0.send_replace(());
        self.0.closed().await;
    }

    /// Runs `finish` once it is requested.
    pub(crate) async fn on_request(&self, finish: impl Future<Output = ()>) {
        let mut requests = self.0.subscribe();
        if requests.changed().await.is_ok() {
            finish.await;
        }
    }
}

/// Settings of one metadata node.
#[derive(Clone, Debug)]
pub struct MetadConfig {
    /// The data directory. It holds the log, the state, snapshots and the key that signs this node's access
    /// tokens.
    pub data: PathBuf,
    /// What a node or a standalone store keeps outside `data`.
    pub surroundings: Surroundings,
    /// The `host:port` at which gateways, vendor agents and other nodes reach this node. Empty in a
    /// standalone store.
    pub advertise: String,
    /// The size of the block cache that the node's databases share.
    pub cache_bytes: usize,
    /// The limit on the memtables of the node's databases.
    pub write_buffer_bytes: usize,
    /// The size of the in-memory cache of recently written object rows.
    pub recent_bytes: usize,
    /// The replication factor of the `STANDARD` class if this node bootstraps a cluster.
    pub first_copies: u32,
    /// The maximum size of an inline object if this node bootstraps a cluster. 0 disables inlining.
    pub first_inline_bytes: u64,
    /// The limit on the total size of inline objects. The leader lowers it on small disks.
    pub inline_budget_bytes_max: u64,
    /// The deletion delay of a new cluster. It is 0 unless the configuration comes from a [`MetadFile`].
    pub first_deletion_delay_ms: u64,
    /// The most chunks that may be retained beyond one for each live chunk. The leader lowers it to suit its disk.
    pub retained_allowance_max: u64,
    /// The format level of a new cluster. Only tests of the previous release's level lower it.
    pub first_level: u32,
    /// Whether the only voter mirrors its metadata, if it has disks.
    pub mirror: bool,
    /// The heartbeat interval that vendor agents are instructed to use.
    pub heartbeat_ms: u64,
    /// The time without a heartbeat after which no new space is leased on a vendor.
    pub stale_ms: u64,
    /// The time without a heartbeat after which a vendor is dead. A new leader waits this long before it
    /// declares any vendor dead.
    pub dead_ms: u64,
    /// The time without a heartbeat after which a vendor is declared lost and its chunks are re-replicated.
    /// It should be longer than any restart.
    pub lost_after_ms: u64,
    /// The average number of audits per vendor and day. 0 disables audits.
    pub audits_per_day: u32,
    /// The maximum number of vendors that have their own metric series. `None` selects the default.
    pub metrics_vendors: Option<u32>,
    /// The time that a vendor has to respond to an audit.
    pub audit_timeout_ms: u64,
    /// For trials only: the length of a day in lifecycle rules, instead of 24 hours.
    pub lifecycle_day_ms: Option<u64>,
    /// The interval in which cluster time advances.
    pub tick_ms: u64,
    /// The space that must stay free on the file system of `data`, capped at an eighth of its size. Below
    /// this mark, writes are rejected but deletes continue. 0 disables the check.
    pub free_mark_bytes: u64,
    /// The size of the ballast file, which is deleted if the file system fills up anyway, so that deletes can
    /// continue. It is capped at 1/32 of the file system. 0 disables the ballast.
    pub ballast_bytes: u64,
    /// The replica is the throwaway one of a restore that has not been accepted.
    pub is_preview: bool,
}

const MIB: usize = 1024 * 1024;
/// The `metadata_memory` of a node that is not part of a standalone store.
const MEMORY_BYTES_DEFAULT: u64 = 1 << 30;
const MEMORY_BYTES_MIN: u64 = 512 << 20;
/// The memory that a node needs for requests, replication and compactions.
const WORKING_MEMORY_BYTES: usize = 256 * MIB;
/// The maximum size of the cache of recently written rows.
const RECENT_BYTES_MAX: usize = 128 * MIB;
/// The maximum size of all memtables.
const WRITE_BUFFER_BYTES_MAX: usize = 256 * MIB;

impl MetadConfig {
    /// Returns the timeouts for offline vendors.
    pub(crate) fn vendor_timeouts(&self) -> Timeouts {
        Timeouts {
            dead_ms: self.dead_ms,
            declare_lost_ms: self.lost_after_ms,
        }
    }

    /// Applies the default memory limit: half of the machine's memory, within fixed bounds.
    #[must_use]
    pub fn for_dedicated_process(self) -> Self {
        let half = ullage_transport::resources::memory_bytes() / 2;
        self.with_memory(half.clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_DEFAULT))
    }

    /// Sizes the caches and memtables so that the whole node uses at most `bytes`.
    fn with_memory(self, bytes: u64) -> Self {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let write_buffer_bytes = WRITE_BUFFER_BYTES_MAX.min(bytes / 8);
        let recent_bytes = RECENT_BYTES_MAX.min(bytes / 8);
        let fragmentation_bytes = bytes / 8;
        let other_bytes = WORKING_MEMORY_BYTES + fragmentation_bytes + write_buffer_bytes + recent_bytes;
        Self {
            cache_bytes: bytes.saturating_sub(other_bytes),
            write_buffer_bytes,
            recent_bytes,
            ..self
        }
    }

    /// Returns the default settings for a node with the data directory `data`.
    #[must_use]
    pub fn new(data: PathBuf) -> Self {
        Self {
            data,
            surroundings: Surroundings::default(),
            advertise: String::new(),
            cache_bytes: 64 * 1024 * 1024,
            write_buffer_bytes: 64 * 1024 * 1024,
            recent_bytes: 32 * 1024 * 1024,
            first_copies: 2,
            first_inline_bytes: INLINE_BYTES_DEFAULT,
            inline_budget_bytes_max: 16 * 1024 * 1024 * 1024,
            first_deletion_delay_ms: 0,
            retained_allowance_max: u64::MAX,
            first_level: ullage_model::codec::FORMAT_LEVEL,
            mirror: true,
            heartbeat_ms: VENDOR_HEARTBEAT_MS_DEFAULT,
            stale_ms: STALE_MS_DEFAULT,
            dead_ms: DEAD_MS_DEFAULT,
            lost_after_ms: LOST_AFTER_MS_DEFAULT,
            audits_per_day: AUDITS_PER_DAY_DEFAULT,
            metrics_vendors: None,
            audit_timeout_ms: 60_000,
            lifecycle_day_ms: None,
            tick_ms: 1_000,
            free_mark_bytes: 256 * 1024 * 1024,
            ballast_bytes: 64 * 1024 * 1024,
            is_preview: false,
        }
    }
}

settings! {
    /// Settings of `ullage metad`. Unknown keys are rejected.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MetadFile {
        /// Directory for the log, the tables, snapshots and this node's keys. It is created on the first start.
        #[setting(Directory, required)]
        pub data: PathBuf,
        /// Address at which gateways, vendor agents and other metadata nodes connect.
        #[setting(TlsListener)]
        pub listen: String = "0.0.0.0:9310".to_owned(),
        /// HOST:PORT at which the other services reach this node.
        #[setting(TlsAddress, shown_default = "`listen`")]
        pub advertise: Option<String>,
        /// Address for health checks and metrics.
        #[setting(HttpListener)]
        pub admin_listen: String = "0.0.0.0:9311".to_owned(),
        /// File with a bearer token that `/metrics` then requires. It is read at startup.
        #[setting(File, shown_default = "none")]
        pub metrics_token_file: Option<PathBuf>,
        /// Addresses of all metadata nodes, including this one, as HOST:PORT separated by commas. Every node needs the same list in
        /// the same order. If all nodes are empty, the first address bootstraps the cluster. A node that joins later at a listed
        /// address becomes a voter once it has caught up.
        ///
        /// Spell each address like that node's `advertise`. See [growing a cluster](../operating/scaling.md#add-capacity).
        #[setting(TlsAddresses, required)]
        pub peers: Vec<String>,
        /// File with the cluster secret, created by `ullage keygen`.
        #[setting(File, required)]
        pub cluster_secret_file: PathBuf,
        /// Restore a backup that was taken before the cluster secret was rotated. The backup's secret stays retired.
        ///
        /// See [restoring after a rotation](../operating/key-rotation.md#restore-after-a-rotation).
        #[setting(Switch)]
        pub restore_after_rotation: bool = false,
        /// File with the join key, created by `ullage keygen`. Vendor agents that have the same key need no join token.
        ///
        /// The file is read whenever a vendor joins, so a new [join key](../operating/scaling.md#add-capacity) takes effect at once.
        #[setting(File, shown_default = "none")]
        pub join_key_file: Option<PathBuf>,
        /// Shows a read-only preview of a metadata backup, until `ullage admin restore accept` makes it the store: `vendors` for the one on
        /// the store's own vendors, `off-site` for the copy at friends, or a file, a directory, or s3://BUCKET/PREFIX with the AWS variables.
        /// A node that has working metadata ignores it, unless `restore_until` is set too.
        ///
        /// See [restoring a backup](../operating/restore.md).
        #[setting(Place, standalone, shown_default = "none")]
        pub restore_from: Option<PathBuf>,
        /// Previews the state at this time, such as 2026-12-20T14:00:00+01:00. The zone may be omitted only on a machine in UTC.
        ///
        /// See [point-in-time recovery](../operating/restore.md#restore-to-an-earlier-time).
        #[setting(Timestamp, standalone, shown_default = "the latest state")]
        pub restore_until: Option<String>,
        /// File with the key of a backup that the store's current secrets do not open: the one from `--key-file`, or the secret
        /// file or KEK file from the time of the backup.
        #[setting(File, standalone, shown_default = "none")]
        pub restore_key_file: Option<PathBuf>,
        /// Creates an empty store although its secret may have had one, or its volume seems not to be mounted. Give the current time
        /// in UTC, as the error message shows it. The setting has no effect an hour later.
        ///
        /// See [creating a store](../operating/damaged-metadata.md#when-a-store-is-created).
        #[setting(Timestamp, standalone, shown_default = "none")]
        pub create_store_at: Option<String>,
        /// How long a new store keeps deleted data before it erases it. For an existing store, run `ullage admin deletion-delay set`.
        ///
        /// The maximum is 30 days. See [deleted data](../operating/deleted-data.md).
        #[setting(Milliseconds, standalone, shown_default = "14d")]
        pub initial_deletion_delay_ms: Option<u64>,
        /// For trials only: the length of a day in lifecycle rules. With 10s, objects that expire after 30 days are deleted after
        /// five minutes, in every bucket.
        ///
        /// The minimum is 100 ms. See [trying rules out](../using-s3/lifecycle.md#trying-rules-out).
        #[setting(Milliseconds, standalone, shown_default = "24h")]
        pub lifecycle_day_ms: Option<u64>,
        /// Memory for the metadata service, at least 512 MiB. Most of it is used as a cache.
        ///
        /// See [metadata at scale](../operating/metadata-at-scale.md#sizing).
        #[setting(Size, standalone, shown_default = "1 GiB, or less below 2 GiB of memory; a standalone store uses small caches")]
        pub metadata_memory: Option<u64>,
        /// Whether an `ullage node` that is the only voter mirrors the metadata to its disks, and rebuilds its data directory from them.
        ///
        /// See [the metadata mirror](../operating/metadata-mirror.md).
        #[setting(Bool, shown_default = true)]
        pub metadata_mirror: Option<bool>,
        /// Timeouts and log sizes for Raft replication.
        #[setting(Section)]
        pub raft: RaftSection,
        /// Timings of the vendors' heartbeats and audits.
        #[setting(Section)]
        pub vendors: VendorsSection,
    }
}

settings! {
    /// The `[raft]` section. `None` selects the default.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RaftSection {
        /// Interval of the leader's heartbeats.
        ///
        /// It must exceed a round trip plus the 99.9th percentile of a disk sync.
        #[setting(Milliseconds, shown_default = RAFT_HEARTBEAT_MS_DEFAULT)]
        pub heartbeat_ms: Option<u64>,
        /// Minimum time without a heartbeat after which a follower starts an election.
        #[setting(Milliseconds, shown_default = ELECTION_MIN_MS_DEFAULT)]
        pub election_min_ms: Option<u64>,
        /// Maximum time without a heartbeat after which a follower starts an election.
        #[setting(Milliseconds, shown_default = ELECTION_MAX_MS_DEFAULT)]
        pub election_max_ms: Option<u64>,
        /// Amount of log written since the last snapshot that triggers the next one.
        ///
        /// If 1/128 of the metadata's size is more, that amount applies.
        #[setting(Size, shown_default = SNAPSHOT_AFTER_BYTES_DEFAULT)]
        pub snapshot_after_bytes: Option<u64>,
        /// Amount of log that is kept after a snapshot, so that a node that was offline can catch up without one.
        ///
        /// A node keeps less if its disk is short of space. The leader keeps more [while a node is catching up](../operating/metadata-at-scale.md#adding-or-replacing-a-node).
        #[setting(Size, shown_default = KEEP_LOG_BYTES_DEFAULT)]
        pub keep_log_bytes: Option<u64>,
        /// Whether the leader automatically promotes nodes at the addresses in `peers` to voters, and replaces a voter that has lost
        /// its data with the new node at its address.
        ///
        /// With `false`, only `ullage admin metad` promotes and replaces nodes.
        #[setting(Bool, shown_default = AUTO_PROMOTION_DEFAULT)]
        pub auto_promotion: Option<bool>,
        /// Whether the first of the peers creates a new cluster when all of them are empty.
        ///
        /// With `false`, nodes whose disks are not mounted keep waiting instead. A restore needs `true`.
        #[setting(Bool, shown_default = true)]
        pub bootstrap: Option<bool>,
    }
}

const VENDOR_HEARTBEAT_MS_DEFAULT: u64 = 1_000;
const STALE_MS_DEFAULT: u64 = 5_000;
const DEAD_MS_DEFAULT: u64 = 60_000;
const AUDITS_PER_DAY_DEFAULT: u32 = 96;

settings! {
    /// The `[vendors]` section. `None` selects the default.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct VendorsSection {
        /// Interval of the vendors' heartbeats.
        #[setting(Milliseconds, shown_default = VENDOR_HEARTBEAT_MS_DEFAULT)]
        pub heartbeat_ms: Option<u64>,
        /// Time without a heartbeat after which a vendor is stale: no new space is leased on it.
        #[setting(Milliseconds, shown_default = STALE_MS_DEFAULT)]
        pub stale_ms: Option<u64>,
        /// Time without a heartbeat after which a vendor counts as dead.
        #[setting(Milliseconds, shown_default = DEAD_MS_DEFAULT)]
        pub dead_ms: Option<u64>,
        /// Time without a heartbeat after which a vendor is declared lost and its chunks are re-replicated.
        #[setting(Milliseconds, shown_default = LOST_AFTER_MS_DEFAULT)]
        pub lost_after_ms: Option<u64>,
        /// How often per day, on average, each vendor must prove that it stores a copy; 0 = never.
        #[setting(Count, value_name = "NUMBER", shown_default = AUDITS_PER_DAY_DEFAULT)]
        pub audits_per_day: Option<u32>,
        /// Maximum number of vendors with their own metric series. Vendors that need attention come first.
        #[setting(Count, value_name = "NUMBER", shown_default = "all of up to 4,096 vendors, otherwise 500")]
        pub metrics_limit: Option<u32>,
    }
}

/// The maximum number of initial members. More voters would slow down every write without adding safety.
const PEERS_MAX: usize = 7;

fn invalid_setting(key: &'static str, reason: impl Into<String>) -> Error {
    Error::Setting {
        key,
        reason: reason.into(),
    }
}

impl MetadFile {
    /// Reads `metrics_token_file`.
    ///
    /// # Errors
    /// Fails if the file is unreadable, accessible to other users or invalid.
    pub fn metrics_token(&self) -> Result<MetricsToken, Error> {
        MetricsToken::read(self.metrics_token_file.as_deref()).map_err(|reason| Error::Setting {
            key: "metrics_token_file",
            reason,
        })
    }

    /// Returns the address at which other services reach this node.
    #[must_use]
    pub fn advertised(&self) -> &str {
        self.advertise.as_deref().unwrap_or(&self.listen)
    }

    /// Validates the constraints that the types do not enforce.
    ///
    /// # Errors
    /// [`Error::Setting`] with the offending key.
    pub fn check(&self) -> Result<(), Error> {
        if self.data.as_os_str().is_empty() {
            return Err(invalid_setting("data", "must not be empty"));
        }
        host("listen", &self.listen)?;
        host("admin_listen", &self.admin_listen)?;
        let advertised = self.advertised();
        let key = if self.advertise.is_some() {
            "advertise"
        } else {
            "listen"
        };
        if host(key, advertised)?
            .parse::<IpAddr>()
            .is_ok_and(|ip| ip.is_unspecified())
        {
            return Err(invalid_setting(
                "advertise",
                format!(
                    "other services cannot connect to the wildcard address {advertised}; set advertise to a reachable address"
                ),
            ));
        }
        check_lifecycle_day(self.lifecycle_day_ms)?;
        check_memory(self.metadata_memory)?;
        check_deletion_delay(self.initial_deletion_delay_ms)?;
        self.check_peers()?;
        self.check_timings()
    }

    fn check_peers(&self) -> Result<(), Error> {
        if self.peers.is_empty() || self.peers.len() > PEERS_MAX {
            return Err(invalid_setting(
                "peers",
                format!("must list 1 to {PEERS_MAX} addresses"),
            ));
        }
        for (at, peer) in self.peers.iter().enumerate() {
            host("peers", peer)?;
            if self.peers[..at].contains(peer) {
                return Err(invalid_setting("peers", format!("{peer} is listed twice")));
            }
        }
        Ok(())
    }

    fn check_timings(&self) -> Result<(), Error> {
        let heartbeat = self.raft.heartbeat_ms.unwrap_or(RAFT_HEARTBEAT_MS_DEFAULT);
        let shortest = self.raft.election_min_ms.unwrap_or(ELECTION_MIN_MS_DEFAULT);
        let longest = self.raft.election_max_ms.unwrap_or(ELECTION_MAX_MS_DEFAULT);
        if heartbeat == 0 || heartbeat.saturating_mul(2) > shortest {
            return Err(invalid_setting(
                "raft.heartbeat_ms",
                format!(
                    "{heartbeat} ms must be positive and at most half of election_min_ms ({shortest} ms)"
                ),
            ));
        }
        if shortest >= longest {
            return Err(invalid_setting(
                "raft.election_max_ms",
                format!("{longest} ms must be greater than election_min_ms ({shortest} ms)"),
            ));
        }
        let heartbeat = self.vendors.heartbeat_ms.unwrap_or(VENDOR_HEARTBEAT_MS_DEFAULT);
        let stale = self.vendors.stale_ms.unwrap_or(STALE_MS_DEFAULT);
        let dead = self.vendors.dead_ms.unwrap_or(DEAD_MS_DEFAULT);
        if heartbeat == 0 || heartbeat.saturating_mul(2) > stale {
            return Err(invalid_setting(
                "vendors.heartbeat_ms",
                format!("{heartbeat} ms must be positive and at most half of stale_ms ({stale} ms)"),
            ));
        }
        if stale >= dead {
            return Err(invalid_setting(
                "vendors.dead_ms",
                format!("{dead} ms must be greater than stale_ms ({stale} ms)"),
            ));
        }
        let lost_after = self.vendors.lost_after_ms.unwrap_or(LOST_AFTER_MS_DEFAULT);
        if lost_after < dead {
            return Err(invalid_setting(
                "vendors.lost_after_ms",
                format!("{lost_after} ms must be at least dead_ms ({dead} ms)"),
            ));
        }
        Ok(())
    }
}

/// Validates the `lifecycle_day_ms` setting.
pub fn check_lifecycle_day(day_ms: Option<u64>) -> Result<(), Error> {
    match day_ms {
        Some(ms) if !Day::LENGTHS_MS.contains(&ms) => Err(invalid_setting(
            "lifecycle_day_ms",
            format!(
                "{ms} ms must be between {} ms and 24 hours",
                Day::LENGTHS_MS.start()
            ),
        )),
        _ => Ok(()),
    }
}

/// Validates the `initial_deletion_delay_ms` setting.
pub fn check_deletion_delay(delay_ms: Option<u64>) -> Result<(), Error> {
    match delay_ms {
        Some(ms) if ms > DELAY_MS_MAX => Err(invalid_setting(
            "initial_deletion_delay_ms",
            format!("{ms} ms is more than the maximum of 30 days"),
        )),
        _ => Ok(()),
    }
}

/// Validates the `metadata_memory` setting.
pub fn check_memory(bytes: Option<u64>) -> Result<(), Error> {
    match bytes {
        Some(bytes) if bytes < MEMORY_BYTES_MIN => Err(invalid_setting(
            "metadata_memory",
            format!(
                "{bytes} bytes is less than the minimum of {} MiB",
                MEMORY_BYTES_MIN >> 20
            ),
        )),
        _ => Ok(()),
    }
}

/// Returns the host part of a `host:port` address.
fn host<'a>(key: &'static str, address: &'a str) -> Result<&'a str, Error> {
    let parts = address.rsplit_once(':');
    let valid = parts.filter(|(host, port)| {
        !host.is_empty() && !host.contains([' ', ',', ';', '/']) && port.parse::<u16>().is_ok()
    });
    let (host, _) =
        valid.ok_or_else(|| invalid_setting(key, format!("{address:?} is not a valid host:port address")))?;
    Ok(host.trim_start_matches('[').trim_end_matches(']'))
}

impl MetadFile {
    /// Returns the configuration that these settings describe.
    pub(crate) fn node(&self) -> MetadConfig {
        let mut config = MetadConfig::new(self.data.clone()).for_dedicated_process();
        self.advertised().clone_into(&mut config.advertise);
        config.mirror = self.metadata_mirror.unwrap_or(config.mirror);
        config.first_deletion_delay_ms = self.initial_deletion_delay_ms.unwrap_or(DELAY_MS_DEFAULT);
        config.lifecycle_day_ms = self.lifecycle_day_ms;
        let vendors = &self.vendors;
        config.heartbeat_ms = vendors.heartbeat_ms.unwrap_or(config.heartbeat_ms);
        config.stale_ms = vendors.stale_ms.unwrap_or(config.stale_ms);
        config.dead_ms = vendors.dead_ms.unwrap_or(config.dead_ms);
        config.lost_after_ms = vendors.lost_after_ms.unwrap_or(config.lost_after_ms);
        config.metrics_vendors = vendors.metrics_limit;
        config.audits_per_day = vendors.audits_per_day.unwrap_or(config.audits_per_day);
        match self.metadata_memory {
            Some(bytes) => config.with_memory(bytes),
            None => config,
        }
    }
}

impl From<&MetadFile> for GroupConfig {
    fn from(file: &MetadFile) -> Self {
        let defaults = Self::default();
        let raft = &file.raft;
        Self {
            address: file.advertised().to_owned(),
            heartbeat_ms: raft.heartbeat_ms.unwrap_or(defaults.heartbeat_ms),
            election_min_ms: raft.election_min_ms.unwrap_or(defaults.election_min_ms),
            election_max_ms: raft.election_max_ms.unwrap_or(defaults.election_max_ms),
            snapshot_after_bytes: raft.snapshot_after_bytes.unwrap_or(defaults.snapshot_after_bytes),
            keep_log_bytes: raft.keep_log_bytes.unwrap_or(defaults.keep_log_bytes),
            auto_promotion: raft.auto_promotion.unwrap_or(defaults.auto_promotion),
            bootstrap: raft.bootstrap.unwrap_or(defaults.bootstrap),
            ..defaults
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{MetadFile, invalid_setting};
    use crate::error::Error;

    const MINIMAL: &str = r#"
        data = "/var/lib/ullage/metad"
        listen = "10.0.0.1:9310"
        peers = ["10.0.0.1:9310", "10.0.0.2:9310", "10.0.0.3:9310"]
        cluster_secret_file = "/etc/ullage/cluster-secret"
    "#;

    fn parse(text: &str) -> Result<MetadFile, Error> {
        let file =
            toml::from_str::<MetadFile>(text).map_err(|error| invalid_setting("file", error.message()))?;
        file.check()?;
        Ok(file)
    }

    #[track_caller]
    fn rejection_reason(text: &str, key: &str) -> String {
        match parse(text) {
            Err(Error::Setting {
                key: actual_key,
                reason,
            }) => {
                assert_eq!(actual_key, key, "{reason}");
                reason
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn missing_settings_use_defaults() {
        let file = parse(MINIMAL).unwrap();
        assert_eq!(file.advertised(), "10.0.0.1:9310");
        assert_eq!(file.admin_listen, "0.0.0.0:9311");
        let text = format!("{MINIMAL}\nadvertise = \"metad-1:9310\"\n[raft]\nheartbeat_ms = 100\n");
        let file = parse(&text).unwrap();
        assert_eq!(file.advertised(), "metad-1:9310");
        assert_eq!(file.raft.heartbeat_ms, Some(100));
    }

    #[test]
    fn accepts_urls_and_values_with_units() {
        let text = MINIMAL.replace("\"10.0.0", "\"https://10.0.0");
        let text = format!(
            "admin_listen = \"http://10.0.0.1:9311\"\n{text}\n[raft]\nheartbeat_ms = \"0.1s\"\nelection_min_ms = 400\n\
             keep_log_bytes = \"2 GiB\"\nsnapshot_after_bytes = 67108864\n[vendors]\ndead_ms = \"2 min\"\n"
        );
        let file = parse(&text).unwrap();
        assert_eq!(file.listen, "10.0.0.1:9310");
        assert_eq!(file.admin_listen, "10.0.0.1:9311");
        assert_eq!(file.peers, ["10.0.0.1:9310", "10.0.0.2:9310", "10.0.0.3:9310"]);
        assert_eq!(
            (file.raft.heartbeat_ms, file.raft.election_min_ms),
            (Some(100), Some(400))
        );
        assert_eq!(file.raft.keep_log_bytes, Some(2 << 30));
        assert_eq!(file.raft.snapshot_after_bytes, Some(64 << 20));
        assert_eq!(
            (file.vendors.dead_ms, file.vendors.stale_ms),
            (Some(120_000), None)
        );
        let plain = MINIMAL.replace("\"10.0.0", "\"http://10.0.0");
        assert!(rejection_reason(&plain, "file").contains("TLS"));
        let tls = format!("admin_listen = \"https://10.0.0.1:9311\"\n{MINIMAL}");
        assert!(rejection_reason(&tls, "file").contains("plain HTTP"));
        assert!(
            rejection_reason(&format!("{MINIMAL}\n[raft]\nkeep_log_bytes = \"much\""), "file")
                .contains("much")
        );
    }

    #[test]
    fn additional_memory_goes_to_the_block_cache() {
        let mib = |setting: &str| {
            let node = parse(&format!("{MINIMAL}\n{setting}")).unwrap().node();
            [node.cache_bytes, node.write_buffer_bytes, node.recent_bytes].map(|bytes| bytes >> 20)
        };
        assert_eq!(mib("metadata_memory = '512MiB'"), [64, 64, 64]);
        assert_eq!(mib(""), [384, 128, 128]);
        assert_eq!(mib("metadata_memory = '8 GiB'"), [6528, 256, 128]);
    }

    #[test]
    fn error_names_unknown_or_missing_key() {
        assert!(rejection_reason(&format!("{MINIMAL}\nlisten_at = \"x\""), "file").contains("listen_at"));
        assert!(rejection_reason(&format!("{MINIMAL}\n[raft]\nbeat = 1"), "file").contains("beat"));
        assert!(rejection_reason(&MINIMAL.replace("peers", "pears"), "file").contains("pears"));
        assert!(rejection_reason("data = \"/x\"", "file").contains("peers"));
    }

    #[test]
    fn error_names_key_of_invalid_value() {
        let with = |from: &str, to: &str| MINIMAL.replace(from, to);
        rejection_reason(&with("/var/lib/ullage/metad", ""), "data");
        rejection_reason(
            &with("listen = \"10.0.0.1:9310\"", "listen = \"10.0.0.1\""),
            "listen",
        );
        rejection_reason(
            &with("listen = \"10.0.0.1:9310\"", "listen = \"0.0.0.0:9310\""),
            "advertise",
        );
        rejection_reason(
            &with("listen = \"10.0.0.1:9310\"", "listen = \"[::]:9310\""),
            "advertise",
        );
        rejection_reason(&with("10.0.0.2", "10.0.0.3"), "peers");
        rejection_reason(&with("10.0.0.2:9310", "10.0.0.2:"), "peers");
        for (section, key) in [
            ("metadata_memory = \"100MiB\"", "metadata_memory"),
            ("[raft]\nheartbeat_ms = 400", "raft.heartbeat_ms"),
            ("[raft]\nelection_min_ms = 1000", "raft.election_max_ms"),
            ("[vendors]\nheartbeat_ms = 4000", "vendors.heartbeat_ms"),
            ("[vendors]\ndead_ms = 4000", "vendors.dead_ms"),
        ] {
            rejection_reason(&format!("{MINIMAL}\n{section}"), key);
        }
    }
}
