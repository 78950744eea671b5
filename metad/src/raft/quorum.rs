//! Whether a leader still leads: a majority says so, each voter in answer to a heartbeat that was sent after somebody
//! wanted to know.
//!
//! openraft keeps an account of its own of who has answered what was sent when, and reads can go by it. But there the
//! answer to an entry counts for everything sent since that ends at the same entry, such as the word that it is
//! committed: whoever was elected between the two would be overlooked, and an old value read.

use super::link::{Lane, Link};
use super::rounds::Refused;
use super::types::{LogId, StoredMembership, TypeConfig};
use super::wire::{AppendBytes, HEARTBEAT, encode_append};
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use openraft::{RaftState, ServerState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Pause before a voter is asked again that was not reached.
const AGAIN_AFTER: Duration = Duration::from_millis(20);

/// How long the voters of the last majority are asked alone: what one round loses when one of them fails.
const HEAD_START: Duration = Duration::from_millis(3);
/// Of so many rounds one asks all at once, so that the quickest get the head start.
const ASK_ALL_EVERY: u64 = 32;

/// Whom a round asks first. Asking no more than are needed halves its cost; it counts answers the same either way.
#[derive(Default)]
struct AskedFirst {
    last_majority: BTreeSet<u64>,
    rounds: u64,
}

impl AskedFirst {
    /// Those of the round that begins; none means all, as after a round that noted no majority.
    fn take(&mut self) -> BTreeSet<u64> {
        self.rounds += 1;
        if self.rounds.is_multiple_of(ASK_ALL_EVERY) {
            self.last_majority.clear();
        }
        std::mem::take(&mut self.last_majority)
    }
}

/// What a member knows of the leadership at an instant.
pub(super) enum Known {
    /// It leads.
    Leads(Leading),
    /// Another one does, at this address, or nobody that it knows of.
    Follows(Option<(u64, String)>),
}

/// A leader at an instant.
pub(super) struct Leading {
    /// What a read that began before must have applied: everything committed, but at least an entry of this term,
    /// behind which lies all that earlier leaders have acknowledged.
    pub(super) index: u64,
    heartbeat: AppendEntriesRequest<TypeConfig>,
    membership: Arc<StoredMembership>,
}

impl Known {
    /// What `state` says, which is the state of `me`.
    pub(super) fn of(state: &RaftState<TypeConfig>, me: u64) -> Self {
        let vote = *state.vote_ref();
        let leader = vote.leader_id;
        let membership = state.membership_state.effective();
        let of_term = |log_id: &&LogId| {
            (log_id.leader_id.term, log_id.leader_id.node_id) == (leader.term, leader.node_id)
        };
        let committed = state.local_committed().filter(of_term);
        let last = committed.or_else(|| state.log_ids.last().filter(of_term));
        if state.server_state == ServerState::Leader
            && leader.node_id == me
            && let Some(last) = last
        {
            return Self::Leads(Leading {
                index: last.index,
                heartbeat: AppendEntriesRequest {
                    vote,
                    // Fits behind any log: what the voter has is not the question.
                    prev_log_id: None,
                    leader_commit: state.cluster_committed().copied(),
                    entries: Vec::new(),
                },
                membership: Arc::clone(membership),
            });
        }
        let other = vote.committed && leader.node_id != me;
        let node = membership.get_node(&leader.node_id).filter(|_| other);
        Self::Follows(node.map(|node| (leader.node_id, node.addr.clone())))
    }
}

impl Leading {
    /// Whether those in `following` are a majority, of both sets of voters if they are being changed.
    fn has_quorum(&self, following: &BTreeSet<u64>) -> bool {
        let majority = |voters: &BTreeSet<u64>| 2 * voters.intersection(following).count() > voters.len();
        self.membership.get_joint_config().iter().all(majority)
    }
}

/// Asks the voters.
pub(super) struct Quorum {
    /// This node.
    pub(super) me: u64,
    /// The way to the others; `None` in a group of one.
    pub(super) link: Option<Link>,
    /// How long a majority is waited for: after that, others may lead.
    lease: Duration,
    /// Held while a voter is asked: one question at a time to each, however many are slow or lost.
    turns: Mutex<BTreeMap<u64, Arc<tokio::sync::Mutex<()>>>>,
    asked_first: Mutex<AskedFirst>,
}

impl Quorum {
    pub(super) fn new(me: u64, link: Option<Link>, lease: Duration) -> Self {
        Self {
            me,
            link,
            lease,
            turns: Mutex::default(),
            asked_first: Mutex::default(),
        }
    }

    /// Waits until a majority has said, after this call, that it still follows `leading`.
    ///
    /// # Errors
    /// [`Refused::NotLeader`] when a voter no longer does, [`Refused::Unconfirmed`] when too few answer.
    pub(super) async fn follows(&self, leading: &Leading, patience: Duration) -> Result<(), Refused> {
        let mut following = BTreeSet::from([self.me]);
        if leading.has_quorum(&following) {
            return Ok(());
        }
        let unconfirmed = |reason: &str| Refused::Unconfirmed(reason.to_owned());
        let link = self.link.as_ref();
        let link = link.ok_or_else(|| unconfirmed("the other members cannot be reached from here"))?;
        let heartbeat = encode_append(&leading.heartbeat).map_err(|error| unconfirmed(&error.to_string()))?;
        let deadline = Instant::now() + patience.min(self.lease);
        let others = leading.membership.voter_ids().filter(|voter| *voter != self.me);
        let address = |voter| leading.membership.get_node(&voter).map(|node| node.addr.as_str());
        let first = self.asked_first().take();
        let is_enough = leading.has_quorum(&first);
        let mut answers: FuturesUnordered<_> = others
            .filter_map(|voter| Some((voter, address(voter)?)))
            .map(|(voter, address)| {
                let waits = is_enough && !first.contains(&voter);
                let asking = self.ask(link, voter, address, heartbeat.clone(), deadline);
                async move {
                    if waits {
                        tokio::time::sleep(HEAD_START).await;
                    }
                    asking.await
                }
            })
            .collect();
        while !leading.has_quorum(&following) {
            match tokio::time::timeout_at(deadline, answers.next()).await {
                Ok(Some((voter, true))) => following.insert(voter),
                // Somebody stands for election, or has won one.
                Ok(Some((_, false))) => return Err(Refused::NotLeader(None)),
                Ok(None) | Err(_) => return Err(unconfirmed("no quorum answered in time")),
            };
        }
        self.asked_first().last_majority = following;
        Ok(())
    }

    fn asked_first(&self) -> MutexGuard<'_, AskedFirst> {
        self.asked_first.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks `voter` until it says whether it follows.
    async fn ask(
        &self,
        link: &Link,
        voter: u64,
        address: &str,
        heartbeat: Bytes,
        deadline: Instant,
    ) -> (u64, bool) {
        let turn = self.turn(voter);
        loop {
            let turn = Arc::clone(&turn).lock_owned().await;
            let (link, target) = (link.clone(), link.target(voter, address, Lane::Urgent));
            let (body, within) = (AppendBytes(heartbeat.clone()), deadline - Instant::now());
            // A task, which goes on when others were a majority without this voter: a call that is given up resets
            // its stream, and a connection with many of those is closed as an attack.
            let asked = tokio::spawn(async move {
                let answer = link.call(voter, &target, HEARTBEAT, body, within).await;
                drop(turn);
                answer
            });
            let answer: Option<StreamAppendResult<TypeConfig>> = asked.await.ok().and_then(Result::ok);
            match answer {
                Some(Err(StreamAppendError::HigherVote(_))) => return (voter, false),
                Some(_) => return (voter, true),
                None => tokio::time::sleep(AGAIN_AFTER).await,
            }
        }
    }

    fn turn(&self, voter: u64) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(turns.entry(voter).or_default())
    }
}
