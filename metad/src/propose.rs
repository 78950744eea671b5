//! Proposals, which are the only way to change the replicated state. This module limits the number and size
//! of the proposals in flight before they reach Raft, and distinguishes "not appended" from "outcome
//! unknown".
//!
//! Raft's core batches all proposals in its queue into one append, so another queue in front of it would only
//! add a hop. Proposals that arrive together ([`Proposer::propose_batch`]) are handed over as one message.
//!
//! Cluster time advances only in memory while the log is idle (`tasks/clock.rs`). Until that time is committed, every
//! proposal carries a tick in front of it, so that no command is decided at an earlier time than its caller has seen.

use crate::clock::{Clock, SystemClock};
use crate::error::Error;
use crate::raft::{Group, ProposalPermit, ProposalReplies, ReplyReceiver, proposal_error};
use crate::store::activity::Activity;
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::{decode, encode};
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::limits::COMMAND_BYTES_MAX;
use ullage_model::reply::Reply;
use ullage_model::store::Read as _;

/// Limits on proposals.
#[derive(Clone, Copy, Debug)]
pub struct ProposalLimits {
    /// The maximum number of proposals in flight.
    pub count: usize,
    /// Their maximum total size.
    pub bytes: usize,
    /// How long a caller waits for the reply. A proposal that takes longer stays in flight.
    pub timeout: Duration,
}

impl Default for ProposalLimits {
    fn default() -> Self {
        Self {
            count: 4096,
            bytes: 32 * 1024 * 1024,
            timeout: Duration::from_secs(10),
        }
    }
}

const _: () = assert!(
    COMMAND_BYTES_MAX <= 32 * 1024 * 1024,
    "the largest command must fit within the default limit"
);

/// Proposes commands to a Raft group.
#[derive(Clone, Debug)]
pub struct Proposer {
    group: Arc<Group>,
    count: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
    timeout: Duration,
    clock: Arc<dyn Clock>,
    pub(crate) activity: Arc<Activity>,
    /// A command has been submitted that no tick follows yet.
    has_undated: Arc<AtomicBool>,
    last_change: Arc<AtomicU64>,
}

impl Proposer {
    #[must_use]
    pub fn new(group: Arc<Group>, limits: ProposalLimits) -> Self {
        let bytes = limits.bytes.min(u32::MAX as usize).min(Semaphore::MAX_PERMITS);
        Self {
            group,
            count: Arc::new(Semaphore::new(limits.count.min(Semaphore::MAX_PERMITS))),
            bytes: Arc::new(Semaphore::new(bytes)),
            timeout: limits.timeout,
            clock: Arc::new(SystemClock::default()),
            activity: Arc::default(),
            has_undated: Arc::default(),
            last_change: Arc::default(),
        }
    }

    /// Sets the clock that dates ticks.
    pub(crate) fn with_clock(self, clock: Arc<dyn Clock>) -> Self {
        Self { clock, ..self }
    }

    /// Returns whether a command was submitted since the last call.
    pub(crate) fn take_undated(&self) -> bool {
        self.has_undated.swap(false, Ordering::SeqCst)
    }

    /// Returns the log index of the last command that was acknowledged here, other than a tick.
    pub(crate) fn last_change(&self) -> u64 {
        self.last_change.load(Ordering::Relaxed)
    }

    /// Commits a `DatedTick`, which does not count as activity.
    pub(crate) async fn propose_tick(&self, to: ClusterTime) -> Result<(), Error> {
        let tick = self.tick(to);
        let permit = self.admit(tick.len())?;
        let reply = self.group.submit(tick, permit).await?;
        self.wait_for_reply(reply).await.map(drop)
    }

    /// Returns the current cluster time if it is not committed yet.
    pub(crate) fn time_to_commit(&self) -> Option<ClusterTime> {
        let state = self.group.state();
        let now = state.uncommitted_time();
        // A superfluous tick is harmless, and the clock's task reports an unreadable row.
        let is_committed = now.0 == 0 || query::committed_time(&**state).is_ok_and(|time| time >= now);
        (!is_committed).then_some(now)
    }

    fn tick(&self, to: ClusterTime) -> Bytes {
        let date = self.clock.wall();
        encode(&Command::DatedTick { to, date })
    }

    /// Called once Raft has queued the commands, so that the tick that dates them cannot overtake them.
    fn record_submission(&self) {
        self.has_undated.store(true, Ordering::SeqCst);
        self.activity.record();
    }

    /// Proposes `command` and waits until it is applied.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`] if the command may have been appended. Any other error means that it was
    /// not.
    pub async fn propose(&self, command: &Command) -> Result<Reply, Error> {
        Ok(self.propose_indexed(command).await?.1)
    }

    /// Like [`Proposer::propose`], but also returns the command's log index.
    pub async fn propose_indexed(&self, command: &Command) -> Result<(u64, Reply), Error> {
        let (index, reply) = self.submit(encode(command)).await?;
        // The command was applied, so an undecodable reply must not be mistaken for a rejection.
        let reply = decode(&reply).map_err(|error| Error::OutcomeUnknown {
            reason: error.to_string(),
        })?;
        Ok((index, reply))
    }

    /// Proposes an encoded command, waits until it is applied, and returns the encoded reply. Tests use this with their own state
    /// machines. The bytes are not checked, and a replica stops at a command that it cannot decode.
    ///
    /// # Errors
    /// The errors of [`Proposer::propose`].
    pub async fn propose_bytes(&self, command: Bytes) -> Result<Bytes, Error> {
        Ok(self.submit(command).await?.1)
    }

    async fn submit(&self, command: Bytes) -> Result<(u64, Bytes), Error> {
        if self.time_to_commit().is_some() {
            let mut results = Box::pin(self.propose_batch(vec![command])).await;
            return results.pop().unwrap_or(Err(Error::Overloaded));
        }
        let permit = self.admit(command.len())?;
        let reply = self.group.submit(command, permit).await?;
        self.record_submission();
        let (index, reply) = self.wait_for_reply(reply).await?;
        self.last_change.fetch_max(index, Ordering::Relaxed);
        Ok((index, reply))
    }

    async fn wait_for_reply(&self, reply: ReplyReceiver) -> Result<(u64, Bytes), Error> {
        match tokio::time::timeout(self.timeout, reply).await {
            Ok(Ok(Ok(applied))) => Ok((applied.log_id.index, applied.data.0)),
            Ok(Ok(Err(error))) => Err(proposal_error(error)),
            Ok(Err(_)) => Err(self.unknown("the Raft group stopped before it replied")),
            Err(_) => Err(self.unknown("timed out waiting for the command to be applied")),
        }
    }

    /// Proposes commands that are known to be valid, as one message to Raft's core. Returns the log index and
    /// the encoded reply of each, in order. The commands are also admitted in order: once one exceeds the
    /// limits, none of the following ones is proposed.
    pub async fn propose_batch(&self, mut commands: Vec<Bytes>) -> Vec<Result<(u64, Bytes), Error>> {
        let time = self.time_to_commit().filter(|_| !commands.is_empty());
        if let Some(time) = time {
            commands.insert(0, self.tick(time));
        }
        let mut results = Vec::with_capacity(commands.len());
        let mut permits = Vec::with_capacity(commands.len());
        let mut admission_error = None;
        for command in &commands {
            match self.admit(command.len()) {
                Ok(permit) => permits.push(permit),
                Err(error) => {
                    admission_error = Some(error);
                    break;
                }
            }
        }
        let count = commands.len();
        let admitted: Vec<Bytes> = commands.into_iter().take(permits.len()).collect();
        if !admitted.is_empty() {
            self.submit_batch(admitted, permits, &mut results).await;
        }
        while results.len() < count {
            results.push(Err(admission_error.take().unwrap_or(Error::Overloaded)));
        }
        results.drain(..usize::from(time.is_some()));
        if let Some((index, _)) = results.iter().flatten().next_back() {
            self.last_change.fetch_max(*index, Ordering::Relaxed);
        }
        results
    }

    async fn submit_batch(
        &self,
        commands: Vec<Bytes>,
        permits: Vec<ProposalPermit>,
        results: &mut Vec<Result<(u64, Bytes), Error>>,
    ) {
        let count = commands.len();
        let applied = match self.group.submit_many(commands).await {
            Ok(applied) => applied,
            Err(error) => {
                let reason = error.to_string();
                let stopped = || Error::Stopped {
                    reason: reason.clone(),
                };
                results.extend((0..count).map(|_| Err(stopped())));
                return;
            }
        };
        self.record_submission();
        let mut in_flight = InFlight {
            applied,
            outstanding: count,
            permits,
        };
        let until = tokio::time::Instant::now() + self.timeout;
        while results.len() < count {
            match tokio::time::timeout_at(until, in_flight.next()).await {
                Ok(Some(result)) => results.push(result),
                Ok(None) => results.push(Err(self.unknown("the Raft group stopped before it replied"))),
                Err(_) => {
                    results.extend(
                        (results.len()..count)
                            .map(|_| Err(self.unknown("timed out waiting for the command to be applied"))),
                    );
                }
            }
        }
    }

    fn unknown(&self, reason: &str) -> Error {
        self.group.metrics().proposals_unknown.inc();
        Error::OutcomeUnknown {
            reason: reason.to_owned(),
        }
    }

    fn admit(&self, bytes: usize) -> Result<ProposalPermit, Error> {
        if bytes > COMMAND_BYTES_MAX {
            return Err(Error::CommandTooLong {
                bytes,
                limit: COMMAND_BYTES_MAX,
            });
        }
        let metrics = self.group.metrics();
        let count = Arc::clone(&self.count).try_acquire_owned();
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        let permit = count.and_then(|count| {
            let bytes = Arc::clone(&self.bytes).try_acquire_many_owned(permits)?;
            let (in_flight, in_flight_bytes) =
                (&metrics.proposals_in_flight, &metrics.proposal_bytes_in_flight);
            Ok(ProposalPermit::new(
                count,
                bytes,
                in_flight.clone(),
                in_flight_bytes.clone(),
            ))
        });
        permit.map_err(|_| {
            metrics.proposals_refused.inc();
            Error::Overloaded
        })
    }
}

/// A batch of proposals with their permits. The permits are held until all replies have arrived, even if the
/// caller has stopped waiting.
struct InFlight {
    applied: ProposalReplies,
    /// The number of outstanding replies.
    outstanding: usize,
    permits: Vec<ProposalPermit>,
}

impl InFlight {
    async fn next(&mut self) -> Option<Result<(u64, Bytes), Error>> {
        let result = self.applied.next().await;
        self.outstanding = match result {
            Some(_) => self.outstanding.saturating_sub(1),
            None => 0,
        };
        result
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        // Without a runtime, nothing can still be in flight.
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        if self.outstanding > 0 {
            let permits = std::mem::take(&mut self.permits);
            let mut applied = std::mem::replace(&mut self.applied, stream::empty().boxed());
            runtime.spawn(async move {
                while applied.next().await.is_some() {}
                drop(permits);
            });
        }
    }
}
