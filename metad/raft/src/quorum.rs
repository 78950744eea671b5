//! Confirms that this node is still the leader before a linearizable read is served. A majority of voters
//! must report, in response to a request that was sent after the read arrived, that they have granted no later vote.
//!
//! Each response belongs to one request, and waits for no sync. docs/internals/decisions/linearizable-reads.md explains why
//! that is safe.

use super::link::{ConnectionKind, Link};
use super::rounds::ReadIndexError;
use super::types::{LogId, StoredMembership, TypeConfig};
use super::wire::{AppendBytes, CONFIRM, encode_append};
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use openraft::{RaftState, ServerState};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Delay before an unreachable voter is retried.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// How long a round queries only the voters of the last majority. This is the latency that a round loses if
/// one of them fails.
const HEAD_START: Duration = Duration::from_millis(3);
/// Every Nth round queries all voters at once, so that the fastest ones get the head start.
const QUERY_ALL_EVERY_ROUNDS: u64 = 32;

/// The voters that a round queries first. Querying only as many as needed halves the cost of a round.
/// Responses are counted the same either way.
#[derive(Default)]
struct PreferredVoters {
    last_majority: BTreeSet<u64>,
    rounds: u64,
}

impl PreferredVoters {
    /// Returns the preferred voters for a new round. An empty set means all voters, as after a round that
    /// reached no majority.
    fn take(&mut self) -> BTreeSet<u64> {
        self.rounds += 1;
        if self.rounds.is_multiple_of(QUERY_ALL_EVERY_ROUNDS) {
            self.last_majority.clear();
        }
        std::mem::take(&mut self.last_majority)
    }
}

/// A member's view of the leadership at one instant.
pub(super) enum LeadershipView {
    /// This node is the leader.
    Leader(LeaderState),
    /// This node is not the leader. Holds the leader's id and address, if known.
    Follower(Option<(u64, String)>),
}

/// The leader's state at one instant.
pub(super) struct LeaderState {
    /// The index that a read which started earlier must wait for. It covers everything committed and at least
    /// one entry of this term, and therefore everything that earlier leaders acknowledged.
    pub(super) index: u64,
    heartbeat: AppendEntriesRequest<TypeConfig>,
    membership: Arc<StoredMembership>,
}

impl LeadershipView {
    /// Derives the view from `state`, the Raft state of node `me`.
    pub(super) fn of(state: &RaftState<TypeConfig>, me: u64) -> Self {
        let vote = *state.vote_ref();
        let leader = vote.leader_id;
        let membership = state.membership_state.effective();
        let in_current_term = |log_id: &&LogId| {
            (log_id.leader_id.term, log_id.leader_id.node_id) == (leader.term, leader.node_id)
        };
        let committed = state.local_committed().filter(in_current_term);
        let last = committed.or_else(|| state.log_ids.last().filter(in_current_term));
        if state.server_state == ServerState::Leader
            && leader.node_id == me
            && let Some(last) = last
        {
            return Self::Leader(LeaderState {
                index: last.index,
                heartbeat: AppendEntriesRequest {
                    vote,
                    // Matches any log, because the voter's log position is irrelevant here.
                    prev_log_id: None,
                    leader_commit: state.cluster_committed().copied(),
                    entries: Vec::new(),
                },
                membership: Arc::clone(membership),
            });
        }
        let other = vote.committed && leader.node_id != me;
        let node = membership.get_node(&leader.node_id).filter(|_| other);
        Self::Follower(node.map(|node| (leader.node_id, node.addr.clone())))
    }
}

impl LeaderState {
    /// Whether `following` is a majority of the voters. During joint consensus it must be a majority of both
    /// sets.
    fn has_quorum(&self, following: &BTreeSet<u64>) -> bool {
        let majority = |voters: &BTreeSet<u64>| 2 * voters.intersection(following).count() > voters.len();
        self.membership.get_joint_config().iter().all(majority)
    }
}

/// Confirms leadership with a quorum of voters.
pub(super) struct Quorum {
    /// This node's id.
    pub(super) me: u64,
    /// `None` in a single-node group.
    pub(super) link: Option<Link>,
    /// How long to wait for a majority. After this time another node may have been elected.
    lease: Duration,
    /// One lock per voter, held during a request. It limits each voter to one request at a time, however many
    /// are slow or lost.
    voter_locks: Mutex<BTreeMap<u64, Arc<tokio::sync::Mutex<()>>>>,
    preferred_voters: Mutex<PreferredVoters>,
}

impl Quorum {
    pub(super) fn new(me: u64, link: Option<Link>, lease: Duration) -> Self {
        Self {
            me,
            link,
            lease,
            voter_locks: Mutex::default(),
            preferred_voters: Mutex::default(),
        }
    }

    /// Waits until a majority confirms, after this call began, that it still follows `leading`.
    ///
    /// # Errors
    /// [`ReadIndexError::NotLeader`] if a voter does not follow this leader, [`ReadIndexError::Unconfirmed`]
    /// if too few respond.
    pub(super) async fn confirm_leadership(
        &self,
        leading: &LeaderState,
        timeout: Duration,
    ) -> Result<(), ReadIndexError> {
        let mut following = BTreeSet::from([self.me]);
        if leading.has_quorum(&following) {
            return Ok(());
        }
        let unconfirmed = |reason: &str| ReadIndexError::Unconfirmed(reason.to_owned());
        let link = self.link.as_ref();
        let link = link.ok_or_else(|| unconfirmed("the other members are unreachable from this node"))?;
        let heartbeat = encode_append(&leading.heartbeat).map_err(|error| unconfirmed(&error.to_string()))?;
        let deadline = Instant::now() + timeout.min(self.lease);
        let others = leading.membership.voter_ids().filter(|voter| *voter != self.me);
        let address = |voter| leading.membership.get_node(&voter).map(|node| node.addr.as_str());
        let first = self.preferred_voters().take();
        let is_enough = leading.has_quorum(&first);
        let mut responses: FuturesUnordered<_> = others
            .filter_map(|voter| Some((voter, address(voter)?)))
            .map(|(voter, address)| {
                let is_delayed = is_enough && !first.contains(&voter);
                let request = self.query_voter(link, voter, address, heartbeat.clone(), deadline);
                async move {
                    if is_delayed {
                        tokio::time::sleep(HEAD_START).await;
                    }
                    request.await
                }
            })
            .collect();
        while !leading.has_quorum(&following) {
            match tokio::time::timeout_at(deadline, responses.next()).await {
                Ok(Some((voter, true))) => following.insert(voter),
                // Another node is a candidate or has won an election.
                Ok(Some((_, false))) => return Err(ReadIndexError::NotLeader(None)),
                Ok(None) | Err(_) => return Err(unconfirmed("timed out waiting for a quorum")),
            };
        }
        self.preferred_voters().last_majority = following;
        Ok(())
    }

    fn preferred_voters(&self) -> MutexGuard<'_, PreferredVoters> {
        self.preferred_voters.lock()
    }

    /// Queries `voter` until it responds. Returns its id and whether it still follows this
    /// leader.
    async fn query_voter(
        &self,
        link: &Link,
        voter: u64,
        address: &str,
        heartbeat: Bytes,
        deadline: Instant,
    ) -> (u64, bool) {
        let lock = self.voter_lock(voter);
        loop {
            let turn = Arc::clone(&lock).lock_owned().await;
            let (link, target) = (link.clone(), link.target(voter, address, ConnectionKind::Urgent));
            let (body, timeout) = (AppendBytes(heartbeat.clone()), deadline - Instant::now());
            // Spawned, so that the request completes even if the other voters form a majority first.
            // Cancelling a request resets its stream, and a connection with many resets is treated as an
            // attack and closed.
            let request = tokio::spawn(async move {
                let _turn = turn;
                link.call(voter, &target, CONFIRM, body, timeout).await
            });
            let response: Option<StreamAppendResult<TypeConfig>> = request.await.ok().and_then(Result::ok);
            match response {
                Some(Err(StreamAppendError::HigherVote(_))) => return (voter, false),
                Some(_) => return (voter, true),
                None => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    fn voter_lock(&self, voter: u64) -> Arc<tokio::sync::Mutex<()>> {
        let mut voter_locks = self.voter_locks.lock();
        Arc::clone(voter_locks.entry(voter).or_default())
    }
}
