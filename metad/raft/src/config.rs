//! The settings and dependencies of a Raft group.

use super::machine::Machine;
use super::metrics::Metrics;
use super::recovery::Recovery;
use openraft::{Config, SnapshotPolicy};
use std::sync::Arc;
use tokio::sync::watch;
use ullage_metad_store::space::Available;
use ullage_metad_store::{Budget, DataDirectory, Error, Identity, Steps};
use ullage_transport::client::Client;

pub const RAFT_HEARTBEAT_MS_DEFAULT: u64 = 150;
pub const ELECTION_MIN_MS_DEFAULT: u64 = 500;
pub const ELECTION_MAX_MS_DEFAULT: u64 = 900;
pub const SNAPSHOT_AFTER_BYTES_DEFAULT: u64 = 64 * 1024 * 1024;
pub const KEEP_LOG_BYTES_DEFAULT: u64 = 1024 * 1024 * 1024;
pub const AUTO_PROMOTION_DEFAULT: bool = true;

/// The maximum number of entries per append request. The log reader limits its size in bytes.
const ENTRIES_PER_REQUEST_MAX: u64 = 2048;

/// The settings of a Raft group.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// The address at which the other members reach this node.
    pub address: String,
    /// The heartbeat interval. It must exceed a round trip plus the p99.9 of a disk sync.
    pub heartbeat_ms: u64,
    /// The minimum time without a heartbeat after which a follower starts an election.
    pub election_min_ms: u64,
    /// The maximum time without a heartbeat after which a follower starts an election.
    pub election_max_ms: u64,
    /// The amount of log written since the last snapshot that triggers the next one.
    pub snapshot_after_bytes: u64,
    /// The amount of log that is kept although a snapshot covers it, so that a node that was offline for a while needs no snapshot.
    pub keep_log_bytes: u64,
    /// The space on the replica's disk. When it is short, the two amounts above are reduced.
    pub space: watch::Receiver<Available>,
    /// How long startup waits for the existing log to be applied again.
    pub recovery_ms: u64,
    /// The number of entries between two digests that replicas compare. It should be the same on all members,
    /// or they have few digests in common.
    pub digest_every_entries: u64,
    /// How often the leader compares digests.
    pub compare_every_ms: u64,
    /// The idle timeout of a snapshot transfer, and of an append that waits for its response. An aborted
    /// transfer resumes where it stopped.
    pub idle_ms: u64,
    /// Whether the leader automatically promotes nodes at [`Peers::first`] to voters, and replaces members
    /// that have lost their data.
    pub auto_promotion: bool,
    /// Whether this node creates the group if it is the first peer and all peers are empty.
    pub bootstrap: bool,
    /// Set if the replica is the preview of a restore. It waits for [`crate::Group::found_preview`], and other nodes take it for empty.
    pub preview: Option<PreviewStart>,
}

/// What a node that was started for a preview reports to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreviewStart {
    /// It has a replica or a mirror that the preview does not use, and that may have later writes than the backup.
    pub hides_metadata: bool,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            address: String::new(),
            heartbeat_ms: RAFT_HEARTBEAT_MS_DEFAULT,
            election_min_ms: ELECTION_MIN_MS_DEFAULT,
            election_max_ms: ELECTION_MAX_MS_DEFAULT,
            snapshot_after_bytes: SNAPSHOT_AFTER_BYTES_DEFAULT,
            keep_log_bytes: KEEP_LOG_BYTES_DEFAULT,
            space: watch::channel(Available::UNLIMITED).1,
            recovery_ms: 60_000,
            digest_every_entries: super::digest::DIGEST_EVERY_ENTRIES,
            compare_every_ms: 10_000,
            idle_ms: 5_000,
            auto_promotion: AUTO_PROMOTION_DEFAULT,
            bootstrap: true,
            preview: None,
        }
    }
}

impl GroupConfig {
    pub(super) fn raft(&self, identity: Identity) -> Result<Config, Error> {
        let config = Config {
            cluster_name: format!("group {} of node {:016x}", identity.group, identity.node),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            max_payload_entries: ENTRIES_PER_REQUEST_MAX,
            enable_pre_vote: Some(true),
            // A restarted leader would otherwise campaign without a pre-vote, and could depose its successor.
            enable_leader_restore: Some(false),
            // A follower that returns from a snapshot of its machine has a shorter log, and cannot know it.
            // Resending the entries at once heals it before it can help to elect a leader that lacks them.
            allow_log_reversion: Some(true),
            // Snapshots and log purging are both triggered by size; see `retention`.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            // A lagging follower receives log entries as long as they exist, and a snapshot only if they were
            // purged.
            replication_lag_threshold: u64::MAX,
            // This timeout covers the whole snapshot. The transfer has its own idle timeout.
            install_snapshot_timeout: 24 * 3_600_000,
            ..Config::default()
        };
        config.validate().map_err(|error| Error::Setting {
            key: "raft",
            reason: error.to_string(),
        })
    }
}

/// The connection to the other members of a group.
#[derive(Clone, Debug)]
pub struct Peers {
    /// The client, with this node's credentials (`Identity::Metad` with the data directory's node id).
    pub client: Client,
    /// The addresses of the initial members, including this node's own. If all of them are empty, the first
    /// one bootstraps the cluster. A node that is not listed, or that starts later, contacts them to join.
    /// The leader promotes a node at one of these addresses to voter once it has caught up
    /// ([`GroupConfig::auto_promotion`]).
    pub first: Vec<String>,
}

/// The dependencies of a Raft group.
pub struct GroupParts {
    pub data: Arc<DataDirectory>,
    /// The memory budget that is shared with other databases.
    pub budget: Budget,
    /// The state machine that the log drives.
    pub machine: Arc<dyn Machine>,
    pub metrics: Metrics,
    /// The points at which tests can stop the group.
    pub steps: Steps,
    /// The other members. `None` creates a single-node group without a network.
    pub peers: Option<Peers>,
    /// Protects the replica, and may supply its first state.
    pub recovery: Option<Arc<dyn Recovery>>,
    /// The seed for Raft's randomness. `None` uses the operating system's.
    pub seed: Option<u64>,
}
