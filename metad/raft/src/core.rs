//! The state that all parts of a group share: the Raft instance, the databases, and the link to the other
//! members.

use super::bootstrap::RestoredState;
use super::condition::Conditions;
use super::config::GroupConfig;
use super::digest::DigestPoints;
use super::health::Health;
use super::link::{Link, LocalNode};
use super::metrics::Metrics;
use super::recovery::LogMirror;
use super::rounds::ReadIndexRounds;
use super::snapshot_receiver::SnapshotReceiveSlot;
use super::state_machine::StateMachine;
use super::types::{LogId, StoredMembership, TypeConfig};
use super::wire::{PeerError, PeerInfo};
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::{Instant, WatchReceiver};
use openraft::metrics::RaftServerMetrics;
use openraft::{Raft, RaftMetrics, ServerState};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use ullage_metad_store::{DataDirectory, Error, KnownClones, States, run_blocking};
use ullage_model::fat::query;
use ullage_transport::identity::{Identity, Peer};

/// The shared state. Tasks and calls hold a reference while they run.
pub(super) struct Core {
    pub(super) config: GroupConfig,
    pub(super) me: Arc<LocalNode>,
    pub(super) raft: Raft<TypeConfig, StateMachine>,
    pub(super) server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    pub(super) all: WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
    pub(super) states: Arc<States>,
    pub(super) digests: Arc<DigestPoints>,
    pub(super) rounds: Arc<ReadIndexRounds>,
    pub(super) link: Option<Link>,
    pub(super) health: Health,
    pub(super) conditions: Conditions,
    pub(super) known_clones: Arc<KnownClones>,
    pub(super) metrics: Metrics,
    pub(super) mirrors: Option<Arc<dyn LogMirror>>,
    pub(super) receiving: SnapshotReceiveSlot,
    /// The restored state with which the group will start.
    pub(super) restored: Mutex<Option<RestoredState>>,
    /// This node was started to found a group alone, from a recovered or restored state. Other nodes must not count it as
    /// empty, even before the recovery has finished.
    pub(super) alone: bool,
    /// Held during a membership change.
    pub(super) membership_lock: tokio::sync::Mutex<()>,
    pub(super) idle: Duration,
    /// Cancelled when a stopping node needs no further entries.
    pub(super) appends_closed: CancellationToken,
    // Must be the last field, so that the directory is unlocked only after everything above is closed.
    pub(super) data: Arc<DataDirectory>,
}

impl Core {
    /// Whether Raft is running. Its last metrics remain visible after it has stopped.
    pub(super) fn is_running(&self) -> bool {
        self.all.borrow_watched().running_state.is_ok()
    }

    pub(super) fn leads(&self) -> bool {
        self.term_led().is_some()
    }

    /// Returns the current term if this node is the leader.
    pub(super) fn term_led(&self) -> Option<u64> {
        let server = self.server.borrow_watched();
        (server.state == ServerState::Leader && self.is_running()).then(|| server.vote.leader_id().term)
    }

    /// Returns the id and address of the leader that this node knows.
    pub(super) fn leader(&self) -> Option<(u64, String)> {
        if !self.is_running() {
            return None;
        }
        let server = self.server.borrow_watched();
        let leader = server.current_leader?;
        let node = server.membership_config.membership().get_node(&leader)?;
        Some((leader, node.addr.clone()))
    }

    /// Returns the current term and its leader, if the leader is known.
    pub(super) fn term_and_leader(&self) -> Option<(u64, u64)> {
        let server = self.server.borrow_watched();
        let leader = server.current_leader?;
        Some((server.vote.leader_id().term, leader))
    }

    pub(super) fn raft_metrics(&self) -> RaftMetrics<TypeConfig> {
        self.all.borrow_watched().clone()
    }

    pub(super) fn membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.server.borrow_watched().membership_config)
    }

    pub(super) fn is_only_member(&self) -> bool {
        self.membership()
            .nodes()
            .map(|(node, _)| *node)
            .eq([self.me.node])
    }

    /// Returns the latest membership and the latest committed membership.
    pub(super) fn memberships(&self) -> (Arc<StoredMembership>, Arc<StoredMembership>) {
        let server = self.server.borrow_watched();
        let committed = &server.committed_membership_config;
        (Arc::clone(&server.membership_config), Arc::clone(committed))
    }

    pub(super) fn not_leader(&self) -> Error {
        Error::NotLeader {
            leader: self.leader().map(|(_, address)| address),
        }
    }

    /// Whether this node has ever voted or received an entry.
    pub(super) async fn initialised(&self) -> Result<bool, Error> {
        // An interrupted restore may have written its vote and nothing else.
        if self.restored().is_some() {
            return Ok(false);
        }
        // Avoid `Raft::is_initialized`, which logs an error if the caller has been cancelled.
        self.inspect(move |state| state.log_ids.last().is_some() || state.vote_ref().leader_id.term != 0)
            .await
    }

    /// Durably records that this node belongs to `cluster`.
    pub(super) async fn adopt(&self, cluster: u128) -> Result<(), Error> {
        let data = Arc::clone(&self.data);
        run_blocking(self.states.blocks(), move || data.adopt(cluster)).await??;
        self.me.set_cluster(cluster);
        Ok(())
    }

    /// Rejects a message that is not addressed to this node, or that does not come from the sender that it
    /// names. An empty node joins the cluster of the first valid message, because the sender has proven that
    /// it holds the cluster secret, and knows this node's id.
    pub(super) async fn admit(&self, head: &super::wire::PeerHeader, peer: Peer) -> Result<(), PeerError> {
        if peer != Peer::Authenticated(Identity::Metad(head.from)) {
            return Err(PeerError::OtherSender);
        }
        if head.to != self.me.node || self.config.preview.is_some() {
            return Err(PeerError::OtherNode(self.me.node));
        }
        if head.group != self.me.group {
            return Err(PeerError::OtherGroup(self.me.group));
        }
        match self.me.cluster() {
            Some(cluster) if cluster == head.cluster => Ok(()),
            Some(cluster) => Err(PeerError::OtherCluster(cluster)),
            None if self.alone || head.cluster == ullage_metad_store::NO_CLUSTER => {
                Err(PeerError::OtherCluster(ullage_metad_store::NO_CLUSTER))
            }
            None => {
                let adopted = self.adopt(head.cluster).await;
                adopted.map_err(|error| PeerError::Failed(error.to_string()))?;
                tracing::info!(
                    cluster = format!("{:032x}", head.cluster),
                    "this node has joined a cluster"
                );
                Ok(())
            }
        }
    }

    /// Returns this node's identity and its view of the cluster.
    pub(super) async fn who(&self) -> Result<PeerInfo, Error> {
        let identity = self.me.identity();
        if let Some(start) = self.config.preview {
            return Ok(PeerInfo::of_preview(identity.node, identity.group, start));
        }
        let nodes = self.membership();
        let lost = self.data.cluster_data().map(|_| (super::wire::LOST_ORIGIN, 0));
        let (origin, founded) = self.origin().or(lost).unwrap_or_default();
        Ok(PeerInfo {
            node: identity.node,
            cluster: identity.cluster,
            group: identity.group,
            initialised: self.alone || self.initialised().await?,
            leader: self.leader(),
            members: nodes.nodes().map(|(id, node)| (*id, node.addr.clone())).collect(),
            origin,
            founded,
        })
    }

    /// Returns the permanent cluster id and the founding time of the current incarnation, according to this
    /// node's state.
    pub(super) fn origin(&self) -> Option<(u128, u64)> {
        let state = self.states.current();
        let row = query::cluster(&**state).ok()??;
        Some((row.cluster.0, query::incarnation(&**state).ok()?.founded))
    }

    /// Returns the last log id that is known to be replicated to `node`.
    pub(super) fn matched(metrics: &RaftMetrics<TypeConfig>, node: u64) -> Option<LogId> {
        metrics.replication.as_ref()?.get(&node).copied().flatten()
    }

    /// Returns the time since `node` last responded, or `None` if this node does not know it.
    pub(super) fn time_since_response(metrics: &RaftMetrics<TypeConfig>, node: u64) -> Option<Duration> {
        let last_response = metrics.heartbeat.as_ref()?.get(&node)?.as_ref()?;
        Some(Instant::elapsed(&**last_response))
    }
}

pub(super) fn stopped(error: impl std::fmt::Display) -> Error {
    Error::Stopped {
        reason: error.to_string(),
    }
}
