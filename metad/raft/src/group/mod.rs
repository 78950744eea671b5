//! One replication group on this node: its databases, its Raft instance, its background tasks, and the
//! interface that the rest of the crate uses.

mod start;

use super::core::{Core, stopped};
use super::metrics::Metrics;
use super::respond::{PermitResponder, ProposalPermit};
use super::status::{Leadership, Status};
use super::types::{CommandBytes, TypeConfig};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use openraft::ServerState;
use openraft::alias::WriteResponderOf;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use openraft::raft::ClientWriteResult;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use ullage_metad_store::{Error, Identity, LogDatabase, OpenState, Stalls, run_blocking};
use ullage_model::fat::lineage::RollbackRow;
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_transport::supervisor::Supervisor;

/// How long a shutdown waits for openraft's tasks to drop their database handles.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The log index that must be applied before a linearizable read is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadIndex(pub u64);

/// A running replication group.
#[derive(derive_more::Debug)]
#[debug("Group {{ identity: {:?}, .. }}", self.identity())]
pub struct Group {
    core: Arc<Core>,
    leadership: watch::Receiver<Leadership>,
    stop: watch::Sender<bool>,
    pub tasks: Supervisor,
    log_trimmer: StoppableTask,
    closed: AllClosedReceiver,
    log: Weak<LogDatabase>,
}

/// A task that finishes its current work and exits when `stop` is signalled or dropped.
struct StoppableTask {
    stop: oneshot::Sender<()>,
    task: Supervisor,
}

/// Yields `None` once all [`super::types::OpenGuard`]s have been dropped.
type AllClosedReceiver = mpsc::Receiver<std::convert::Infallible>;

/// The replies to a batch of commands, each with its log index.
pub type ProposalReplies = BoxStream<'static, Result<(u64, Bytes), Error>>;

pub type ReplyReceiver = oneshot::Receiver<ClientWriteResult<TypeConfig>>;

impl Group {
    /// Returns the write stalls of the log database since it was opened.
    pub fn log_stalls(&self) -> Result<Stalls, Error> {
        let log = self.log.upgrade();
        log.map_or(Ok(Stalls::default()), |log| log.write_stalls())
    }

    /// Returns a function that reads the first entries of a range of applied indexes, or none if they are purged. It blocks.
    pub fn log_reader(&self) -> impl Fn(Range<u64>) -> Result<Vec<Bytes>, Error> + use<> {
        let log = Weak::clone(&self.log);
        move |range| {
            let log = log.upgrade().ok_or_else(|| stopped("the log is closed"))?;
            super::log_store::read_commands(&log, range)
        }
    }

    /// Makes the empty replica of a preview the only member of a group with `state`.
    pub async fn found_preview(&self, state: crate::RestoredState) -> Result<(), Error> {
        *self.core.restored() = Some(state);
        self.core.found_alone().await
    }

    /// Returns the state databases, in which scratch states are created.
    #[must_use]
    pub fn states(&self) -> &Arc<ullage_metad_store::States> {
        &self.core.states
    }

    /// Waits until the node can serve requests: it belongs to a cluster, has re-applied its own log, knows a
    /// leader, and has applied everything that the leader had committed when it was queried.
    ///
    /// # Errors
    /// Fails if the group stops or `timeout` expires. After a timeout, the error says what the node was
    /// waiting for.
    pub async fn ready(&self, timeout: Duration) -> Result<(), Error> {
        let deadline = tokio::time::Instant::now() + timeout;
        let mut last_error = Error::NotLeader { leader: None };
        loop {
            if let Some(failure) = self.status().failure {
                return Err(stopped(failure));
            }
            let remaining = deadline.saturating_duration_since(tokio::time::Instant::now());
            if remaining.is_zero() {
                return Err(last_error);
            }
            if self.leader().is_some() {
                // Limit each attempt, so that a leader that fails midway does not use up the whole timeout.
                let round = remaining.min(Duration::from_millis(4 * self.core.config.election_max_ms));
                match self.read_index(round).await {
                    Ok(index) => return self.wait_applied(index, remaining).await,
                    Err(error) => last_error = error,
                }
            }
            tokio::time::sleep(Duration::from_millis(20).min(remaining)).await;
        }
    }

    /// Submits a command to Raft and returns a receiver for the reply. `permit` is released when the reply is
    /// sent.
    ///
    /// # Errors
    /// Fails if Raft has stopped. The command was not appended in that case.
    pub async fn submit(&self, command: Bytes, permit: ProposalPermit) -> Result<ReplyReceiver, Error> {
        let (responder, receiver) = PermitResponder::new(Some(permit));
        let responder: WriteResponderOf<TypeConfig> = responder;
        self.core
            .raft
            .client_write_ff(CommandBytes(command), Some(responder))
            .await
            .map_err(stopped)?;
        Ok(receiver)
    }

    /// Submits commands to Raft in one message. The replies arrive in the same order, each with its log
    /// index.
    ///
    /// # Errors
    /// Fails if Raft has stopped. No command was appended in that case.
    pub async fn submit_many(&self, commands: Vec<Bytes>) -> Result<ProposalReplies, Error> {
        let commands = commands.into_iter().map(CommandBytes);
        let replies = self
            .core
            .raft
            .client_write_many(commands, openraft::raft::WriteOption::default())
            .await
            .map_err(stopped)?;
        let replies = replies.map(|reply| match reply {
            Ok(Ok(applied)) => Ok((applied.log_id.index, applied.response.0)),
            Ok(Err(error)) => Err(proposal_error(error)),
            Err(error) => Err(Error::OutcomeUnknown {
                reason: error.to_string(),
            }),
        });
        Ok(replies.boxed())
    }

    /// Returns the index that must be applied before a linearizable read that starts now is served.
    /// Concurrent reads share one ReadIndex round. A follower queries the leader.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if no leader is known, [`Error::LeaderNotReady`], [`Error::ReadUnconfirmed`] if
    /// no quorum responded within `timeout`, or [`Error::Overloaded`].
    pub async fn read_index(&self, timeout: Duration) -> Result<ReadIndex, Error> {
        self.core.rounds.confirm(timeout).await.map(ReadIndex)
    }

    /// Waits until this node has applied `index`.
    ///
    /// # Errors
    /// [`Error::ReadUnconfirmed`] if `timeout` expires.
    pub async fn wait_applied(&self, index: ReadIndex, timeout: Duration) -> Result<(), Error> {
        if self.applied_index() >= index.0 {
            return Ok(());
        }
        let waited = self
            .core
            .raft
            .wait(Some(timeout))
            .applied_index_at_least(Some(index.0), "waiting for the read index to be applied")
            .await;
        waited.map(drop).map_err(|error| Error::ReadUnconfirmed {
            reason: error.to_string(),
        })
    }

    /// Returns this node's identity. The cluster id is [`ullage_metad_store::NO_CLUSTER`] until a cluster has
    /// adopted the node.
    #[must_use]
    pub fn identity(&self) -> Identity {
        self.core.me.identity()
    }

    /// Whether this node believes that it is the leader.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.core.leads()
    }

    /// Returns the current term if this node believes that it is the leader.
    #[must_use]
    pub fn leader_term(&self) -> Option<u64> {
        self.core.term_led()
    }

    pub async fn current_term(&self) -> Result<u64, Error> {
        self.core.inspect(|state| state.vote_ref().leader_id.term).await
    }

    /// Returns the evidence if this node, as the leader, found that it lacks another member's committed entries.
    #[must_use]
    pub fn rollback(&self) -> Option<RollbackRow> {
        self.core.link.as_ref()?.divergence.rollback()
    }

    /// Whether this node is the leader and the only voter. If so, it has applied every acknowledged write.
    #[must_use]
    pub fn is_sole_voter_and_leader(&self) -> bool {
        let server = self.core.server.borrow_watched();
        let mut voters = server.membership_config.membership().voter_ids();
        server.state == ServerState::Leader
            && self.core.is_running()
            && voters.next() == Some(self.core.me.node)
            && voters.next().is_none()
    }

    /// Whether another node is the only voter.
    pub fn follows_sole_voter(&self) -> bool {
        let server = self.core.server.borrow_watched();
        let mut voters = server.membership_config.membership().voter_ids();
        voters.next().is_some_and(|voter| voter != self.core.me.node) && voters.next().is_none()
    }

    /// Returns the address under which the membership lists `node`.
    pub fn address_of(&self, node: u64) -> Option<String> {
        self.core
            .membership()
            .get_node(&node)
            .map(|member| member.addr.clone())
    }

    /// Returns the id and advertised address of the leader, if one is known.
    #[must_use]
    pub fn leader(&self) -> Option<(u64, String)> {
        self.core.leader()
    }

    /// Subscribes to leadership changes.
    #[must_use]
    pub fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Returns how many more voters can fail before quorum is lost, or `None` if this node is not the leader.
    #[must_use]
    pub fn spare_voters(&self) -> Option<u64> {
        self.core.spare_voters()
    }

    /// Returns the number of entries that `node` lacks, if this node is the leader and `node` is far behind.
    pub fn entries_behind(&self, node: u64) -> Option<u64> {
        self.core.entries_behind(node)
    }

    /// Lists the members. Only the leader knows each member's match index and when it last responded.
    #[must_use]
    pub fn members(&self) -> MembersReply {
        self.core.members()
    }

    /// Applies an operator's membership change and returns the resulting membership. A new voter first has up
    /// to `timeout` to catch up with the log. Repeating the request resumes the change.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Members`] if the change is rejected, [`Error::Peer`] if the new node is
    /// unreachable, or [`Error::OutcomeUnknown`].
    pub fn change_members(
        &self,
        request: MembersRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<MembersReply, Error>> {
        Box::pin(async move { self.core.change_members(request, timeout).await })
    }

    /// Transfers leadership to `to`, or by default to the most up-to-date voter. Waits for the transfer and
    /// returns the new leader's id.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if this node is not the leader. [`Error::Members`] if the target (or, without
    /// one, every other voter) is offline or lagging, or if no new leader appears within `timeout`.
    pub fn hand_over(&self, to: Option<u64>, timeout: Duration) -> BoxFuture<'_, Result<u64, Error>> {
        Box::pin(async move { self.core.hand_over(to, timeout).await })
    }

    /// Returns the state as applied so far.
    #[must_use]
    pub fn state(&self) -> Arc<OpenState> {
        self.core.states.current()
    }

    /// Returns the index of the last applied entry. Any state read after this call is at least that recent.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        u64::try_from(self.core.metrics.applied_index.get()).unwrap_or(0)
    }

    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.core.metrics
    }

    #[must_use]
    pub fn status(&self) -> Status {
        self.core.status()
    }

    /// Ends the streams on which this node receives entries, including those that are opened later.
    pub fn close_append_streams(&self) {
        self.core.appends_closed.cancel();
    }

    pub(super) fn core(&self) -> Arc<Core> {
        Arc::clone(&self.core)
    }

    /// Builds a snapshot now, regardless of the log's length. Used by tests and backups.
    ///
    /// # Errors
    /// Fails if the group has stopped.
    pub fn trigger_snapshot(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { self.core.raft.trigger().snapshot().await.map_err(stopped) })
    }

    /// Stops the group. In-flight proposals end with an unknown outcome. The log is closed, and so is the
    /// state database unless a handle to it is still held. Applied changes are flushed so that the next start
    /// is fast.
    ///
    /// The caller should first disconnect the peers, because a running server keeps the databases open. A
    /// leader should first transfer its leadership ([`Group::hand_over`]).
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Self {
                core,
                stop,
                tasks,
                log_trimmer,
                mut closed,
                ..
            } = self;
            stop.send_replace(true);
            // Stop the tasks first: a call to Raft after its shutdown logs an error.
            tasks.join().await;
            if let Err(error) = core.raft.shutdown().await {
                tracing::error!(%error, "the Raft task failed during shutdown");
            }
            let StoppableTask { stop, task } = log_trimmer;
            drop(stop);
            task.join().await;
            if let Some(reason) = core.health.reason() {
                // The task that quarantines the directory may have been stopped before it could do so.
                core.quarantine(&reason).await;
            }
            let (states, data) = (Arc::clone(&core.states), Arc::clone(&core.data));
            drop(core);
            let all_closed = async {
                closed.recv().await;
                // A snapshot may still be writing to disk, or a peer's request may still be in progress.
                while Arc::strong_count(&states) > 1 {
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
            };
            if tokio::time::timeout(CLOSE_TIMEOUT, all_closed).await.is_err() {
                tracing::error!("the databases are still in use after the Raft group has stopped");
            }
            // Closing flushes the memtables, which can take a while.
            let close = run_blocking(states.blocks(), move || drop((states, data))).await;
            if let Err(error) = close {
                tracing::error!(%error, "failed to close the databases");
            }
        })
    }
}

/// Converts the reason why Raft did not apply a command into an [`Error`].
pub fn proposal_error(error: ClientWriteError<TypeConfig>) -> Error {
    match error {
        ClientWriteError::ForwardToLeader(ForwardToLeader {
            leader_node, reason, ..
        }) => match reason {
            ForwardReason::NotLeader => Error::NotLeader {
                leader: leader_node.map(|node| node.addr),
            },
            ForwardReason::LeadershipTransfer | ForwardReason::LeaseExpired => Error::LeaderNotReady,
        },
        error => Error::OutcomeUnknown {
            reason: error.to_string(),
        },
    }
}
