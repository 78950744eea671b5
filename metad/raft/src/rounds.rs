//! ReadIndex rounds for linearizable reads. Concurrent reads share one round. The leader confirms a round
//! with a quorum. A follower sends its round to the leader, which shares its own round among all requesters.

use super::link::{ConnectionKind, Link};
use super::metrics::Metrics;
use super::quorum::{LeadershipView, Quorum};
use super::state_machine::StateMachine;
use super::types::TypeConfig;
use super::wire::{PeerError, READ_INDEX, ReadIndexRequest};
use openraft::Raft;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use ullage_metad_store::Error;
use ullage_transport::client::CallError;
use ullage_transport::supervisor::Supervisor;

/// Maximum number of reads that may wait for a round.
const PENDING_READS_MAX: usize = 65_536;

/// Timeout for a follower's request to the leader.
const LEADER_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

type ReadIndexResult = Result<u64, ReadIndexError>;

/// Why a round failed. It is cloned for every waiting read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReadIndexError {
    #[error("this node is not the leader")]
    NotLeader(Option<String>),
    #[error("the leader is not ready yet")]
    NotReady,
    #[error("{0}")]
    Unconfirmed(String),
}

impl From<ReadIndexError> for Error {
    fn from(refused: ReadIndexError) -> Self {
        match refused {
            ReadIndexError::NotLeader(leader) => Self::NotLeader { leader },
            ReadIndexError::NotReady => Self::LeaderNotReady,
            ReadIndexError::Unconfirmed(reason) => Self::ReadUnconfirmed { reason },
        }
    }
}

impl From<Error> for ReadIndexError {
    fn from(error: Error) -> Self {
        match error {
            Error::NotLeader { leader } => Self::NotLeader(leader),
            Error::LeaderNotReady => Self::NotReady,
            Error::ReadUnconfirmed { reason } => Self::Unconfirmed(reason),
            other => Self::Unconfirmed(other.to_string()),
        }
    }
}

#[derive(Default)]
struct PendingReads {
    reads: Vec<oneshot::Sender<ReadIndexResult>>,
    running: bool,
}

/// The ReadIndex rounds of one group.
pub(super) struct ReadIndexRounds {
    raft: Raft<TypeConfig, StateMachine>,
    quorum: Quorum,
    metrics: Metrics,
    supervisor: Supervisor,
    waiting: Mutex<PendingReads>,
}

impl ReadIndexRounds {
    pub(super) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        quorum: Quorum,
        metrics: Metrics,
        supervisor: Supervisor,
    ) -> Arc<Self> {
        Arc::new(Self {
            raft,
            quorum,
            metrics,
            supervisor,
            waiting: Mutex::default(),
        })
    }

    /// Returns the index that must be applied before a read that starts now is served. A quorum confirms it
    /// after this call began.
    pub(super) async fn confirm(self: &Arc<Self>, timeout: Duration) -> Result<u64, Error> {
        let (sender, receiver) = oneshot::channel();
        let start = {
            let mut waiting = self.waiting();
            if waiting.reads.len() >= PENDING_READS_MAX {
                return Err(Error::Overloaded);
            }
            waiting.reads.push(sender);
            !std::mem::replace(&mut waiting.running, true)
        };
        if start {
            let this = Arc::clone(self);
            let rounds = Box::pin(async move { this.run(timeout).await });
            self.supervisor.spawn_detached("ReadIndex rounds", rounds);
        }
        match tokio::time::timeout(timeout, receiver).await {
            Ok(Ok(confirmed)) => confirmed.map_err(Error::from),
            Ok(Err(_)) => Err(Error::Stopped {
                reason: "the ReadIndex round was cancelled".to_owned(),
            }),
            Err(_) => Err(Error::ReadUnconfirmed {
                reason: "timed out waiting for a quorum".to_owned(),
            }),
        }
    }

    async fn run(&self, timeout: Duration) {
        loop {
            let reads = {
                let mut waiting = self.waiting();
                if waiting.reads.is_empty() {
                    waiting.running = false;
                    return;
                }
                std::mem::take(&mut waiting.reads)
            };
            self.metrics.read_rounds.inc();
            let confirmed = self.round(timeout).await;
            for read in reads {
                // The reader may have stopped waiting.
                drop(read.send(confirmed.clone()));
            }
        }
    }

    async fn round(&self, timeout: Duration) -> ReadIndexResult {
        match self.leadership_view(timeout).await? {
            LeadershipView::Leader(leading) => {
                let confirmed = self.quorum.confirm_leadership(&leading, timeout).await;
                if let Err(ReadIndexError::NotLeader(_)) = confirmed {
                    // Trigger a heartbeat, so that openraft sees the higher vote and steps down.
                    drop(self.raft.trigger().heartbeat().await);
                }
                confirmed.map(|()| leading.index)
            }
            LeadershipView::Follower(Some((leader, address))) => match &self.quorum.link {
                // An unreachable leader must not use up the timeouts of all queued reads.
                Some(link) => {
                    request_read_index(link, leader, &address, timeout.min(LEADER_REQUEST_TIMEOUT)).await
                }
                None => Err(ReadIndexError::NotLeader(Some(address))),
            },
            LeadershipView::Follower(None) => Err(ReadIndexError::NotLeader(None)),
        }
    }

    /// Returns this node's view of the leadership, taken after this call began.
    async fn leadership_view(&self, timeout: Duration) -> Result<LeadershipView, ReadIndexError> {
        let (sender, receiver) = oneshot::channel();
        let me = self.quorum.me;
        let request = async {
            let request = self
                .raft
                .external_request(move |state| drop(sender.send(LeadershipView::of(state, me))));
            request.await.map_err(|error| error.to_string())?;
            receiver
                .await
                .map_err(|_| "the Raft group has stopped".to_owned())
        };
        let view = tokio::time::timeout(timeout, request).await;
        let view = view.unwrap_or_else(|_| Err("timed out waiting for the Raft task".to_owned()));
        view.map_err(ReadIndexError::Unconfirmed)
    }

    fn waiting(&self) -> MutexGuard<'_, PendingReads> {
        self.waiting.lock()
    }
}

async fn request_read_index(link: &Link, leader: u64, address: &str, timeout: Duration) -> ReadIndexResult {
    let target = link.target(leader, address, ConnectionKind::Other);
    let request = ReadIndexRequest {
        timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
    };
    let response = link.call::<_, u64>(leader, &target, READ_INDEX, request, timeout);
    response.await.map_err(|error| match error {
        CallError::Application(PeerError::Refused(refused)) => refused,
        error => ReadIndexError::Unconfirmed(error.to_string()),
    })
}
