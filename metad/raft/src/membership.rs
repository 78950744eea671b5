//! Raft membership changes. This module handles operators' requests and joining nodes. The changes that the
//! leader makes automatically are in [`super::auto_promotion`].
//!
//! The leader makes one change at a time, and each proposal is conditional on the membership that it was
//! based on. A new node is first added as a learner, and becomes a voter only once it has caught up. A change
//! of voters is rejected unless majorities of both the current and the resulting voters respond, because it
//! would otherwise hang in joint consensus.
//!
//! If the leader fails in the middle of a change, the caller gets an unknown outcome and the next leader
//! completes the change.

use super::core::{Core, stopped};
use super::types::{StoredMembership, TypeConfig};
use futures::future::join_all;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::impls::BasicNode;
use openraft::{ChangeMembers, Precondition};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;
use ullage_metad_store::Error;
use ullage_model::limits::MEMBERS_MAX;
use ullage_protocol::members::{MembersReply, MembersRequest};

/// The log target for membership changes.
pub const MEMBERS: &str = "ullage_members";

/// Maximum number of entries by which a node may lag and still count as caught up.
pub(super) const LAG_MAX: u64 = 1000;
/// How often the progress of a node that is catching up is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) type Change = ChangeMembers<u64, BasicNode>;

pub(super) fn change_rejected(reason: impl Into<String>) -> Error {
    Error::Members {
        reason: reason.into(),
    }
}

impl Core {
    /// See [`super::Group::change_members`].
    pub(super) async fn change_members(
        &self,
        request: MembersRequest,
        timeout: Duration,
    ) -> Result<MembersReply, Error> {
        match request {
            MembersRequest::List => (),
            MembersRequest::Add { address, replaces } => self.add(&address, replaces, timeout).await?,
            MembersRequest::Remove { node } => self.remove(node, timeout).await?,
            MembersRequest::Transfer { to } => self.hand_over(to, timeout).await.map(drop)?,
        }
        Ok(self.members())
    }

    /// Makes the node at `address` a voter. If `replaces` is given, that member is removed in the same
    /// change.
    async fn add(&self, address: &str, replaces: Option<u64>, timeout: Duration) -> Result<(), Error> {
        let deadline = Instant::now() + timeout;
        if !self.leads() {
            return Err(self.not_leader());
        }
        let link = self.link.as_ref();
        let link = link.ok_or_else(|| change_rejected("this node was not started as a member of a group"))?;
        let info = link.identify(address).await?;
        if info.group != self.me.group || (info.cluster != 0 && Some(info.cluster) != self.me.cluster()) {
            return Err(change_rejected(format!(
                "the node at {address} belongs to another cluster or group"
            )));
        }
        {
            let _guard = self.lock_membership(deadline).await?;
            let membership = self.membership();
            let is_absent = |old: &u64| membership.get_node(old).is_none();
            let is_voter = membership.voter_ids().any(|voter| voter == info.node);
            if is_voter && replaces.as_ref().is_none_or(is_absent) {
                return Ok(());
            }
            if let Some(old) = replaces.filter(|old| *old == info.node || is_absent(old)) {
                return Err(change_rejected(format!(
                    "cannot replace node {old:016x}: it is not a member, or it is the node being added"
                )));
            }
            self.ensure_learner(info.node, address, deadline).await?;
        }
        // The lock is not held here, so other changes can proceed while the node catches up.
        self.wait_until_caught_up(info.node, deadline).await?;
        let _guard = self.lock_membership(deadline).await?;
        let mut wanted: BTreeSet<u64> = self.membership().voter_ids().collect();
        wanted.insert(info.node);
        let mut change = vec![Change::AddVoterIds(BTreeSet::from([info.node]))];
        if let Some(old) = replaces {
            change.push(if wanted.remove(&old) {
                Change::RemoveVoters(BTreeSet::from([old]))
            } else {
                Change::RemoveNodes(BTreeSet::from([old]))
            });
        }
        self.require_live_majorities(&wanted).await?;
        let reason = match replaces {
            Some(old) => format!("an operator replaced node {old:016x} with the node at {address}"),
            None => format!("an operator added the node at {address}"),
        };
        self.propose(Change::Batch(change), &reason, deadline).await
    }

    async fn remove(&self, node: u64, timeout: Duration) -> Result<(), Error> {
        let deadline = Instant::now() + timeout;
        if !self.leads() {
            return Err(self.not_leader());
        }
        let _guard = self.lock_membership(deadline).await?;
        let membership = self.membership();
        if membership.get_node(&node).is_none() {
            return Err(change_rejected(format!("node {node:016x} is not a member")));
        }
        let mut voters: BTreeSet<u64> = membership.voter_ids().collect();
        let ids = BTreeSet::from([node]);
        let reason = format!("an operator removed node {node:016x}");
        if !voters.remove(&node) {
            return self.propose(Change::RemoveNodes(ids), &reason, deadline).await;
        }
        if voters.is_empty() {
            return Err(change_rejected("cannot remove the node: it is the only voter"));
        }
        self.require_live_majorities(&voters).await?;
        self.propose(Change::RemoveVoters(ids), &reason, deadline).await
    }

    /// Handles a node's announcement that it is at `address`. Updates a member's address, or adds an empty
    /// node as a learner.
    pub(super) async fn join(&self, node: u64, address: String) -> Result<(), Error> {
        if !self.leads() {
            return Err(self.not_leader());
        }
        let membership = self.membership();
        let recorded = membership.get_node(&node).map(|member| member.addr.clone());
        let in_use = self.link.as_ref().and_then(|link| link.book.address(node));
        let known: BTreeSet<String> = recorded.into_iter().chain(in_use).collect();
        for other in known {
            if self.is_running_elsewhere(node, &other, &address).await {
                return Err(change_rejected(format!(
                    "the node at {address} is a clone of the one that is running at {other}"
                )));
            }
        }
        if node != self.me.node && membership.get_node(&node).is_none() {
            self.check_may_join(node, &address).await?;
            // A change that cannot be committed would block every later change.
            let voters = membership.voter_ids().collect();
            self.require_live_majorities(&voters).await?;
        }
        let deadline = Instant::now() + Duration::from_millis(4 * self.config.election_max_ms);
        let _guard = self.lock_membership(deadline).await?;
        self.ensure_learner(node, &address, deadline).await
    }

    /// Rejects a node that does not respond at `address`. Also rejects a former member: a removed node can
    /// only be added back by an operator.
    async fn check_may_join(&self, node: u64, address: &str) -> Result<(), Error> {
        let link = self.link.as_ref();
        let link = link.ok_or_else(|| change_rejected("this node was not started as a member of a group"))?;
        let info = link.identify(address).await?;
        if info.node != node {
            let responding = info.node;
            return Err(change_rejected(format!(
                "node {node:016x} advertises {address}, but node {responding:016x} responds at that address; check its `advertise` setting"
            )));
        }
        if info.initialised {
            return Err(change_rejected(format!(
                "{node:016x} was removed from the cluster"
            )));
        }
        Ok(())
    }

    /// Ensures that `node` is a member at `address`, adding it as a learner if necessary. A new node replaces the
    /// learners at that address. A member that has moved does not, because they may have moved too.
    async fn ensure_learner(&self, node: u64, address: &str, deadline: Instant) -> Result<(), Error> {
        let membership = self.membership();
        let known = membership.get_node(&node).map(|known| known.addr.as_str());
        if known == Some(address) {
            return Ok(());
        }
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let displaced = |(id, known): (&u64, &BasicNode)| {
            (known.addr == address && !voters.contains(id) && *id != node).then_some(*id)
        };
        let displaced: BTreeSet<u64> = membership.nodes().filter_map(displaced).collect();
        let mut change = Vec::new();
        if known.is_none() && !displaced.is_empty() {
            change.push(Change::RemoveNodes(displaced));
        }
        let nodes = BTreeMap::from([(node, BasicNode::new(address))]);
        let reason = if known.is_some() {
            // The certificate presented at the new address proves that it is the same node.
            change.push(Change::SetNodes(nodes));
            format!("node {node:016x} moved to {address}")
        } else {
            change.push(Change::AddNodes(nodes));
            format!("node {node:016x} at {address} joined as a learner")
        };
        if known.is_none() && membership.nodes().count() >= MEMBERS_MAX {
            return Err(change_rejected(format!(
                "the cluster already has the maximum of {MEMBERS_MAX} members"
            )));
        }
        self.propose(Change::Batch(change), &reason, deadline).await
    }

    /// Waits until `node` has replicated nearly all of the log.
    async fn wait_until_caught_up(&self, node: u64, deadline: Instant) -> Result<(), Error> {
        loop {
            if !self.leads() {
                return Err(self.not_leader());
            }
            let metrics = self.raft_metrics();
            let matched = Self::matched(&metrics, node).map(|log_id| log_id.index);
            let lag = metrics
                .last_log_index
                .unwrap_or(0)
                .saturating_sub(matched.unwrap_or(0));
            if matched.is_some() && lag <= LAG_MAX {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(change_rejected(format!(
                    "node {node:016x} is a learner and is still {lag} entries behind; retry the request"
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Rejects a change to the `wanted` voters unless majorities of both the new and the current voters
    /// respond right now. Without them, the change would hang in joint consensus.
    pub(super) async fn require_live_majorities(&self, wanted: &BTreeSet<u64>) -> Result<(), Error> {
        let membership = self.membership();
        let current: BTreeSet<u64> = membership.voter_ids().collect();
        let probes = current.union(wanted).map(async |node| {
            let responds = self.is_responsive(*node, &membership).await;
            responds.then_some(*node)
        });
        let live: BTreeSet<u64> = join_all(probes).await.into_iter().flatten().collect();
        for (voters, which) in [(&current, "voters"), (wanted, "voters in the new membership")] {
            let (online, all) = (voters.intersection(&live).count(), voters.len());
            if online <= all / 2 {
                return Err(change_rejected(format!(
                    "only {online} of the {all} {which} are online"
                )));
            }
        }
        Ok(())
    }

    /// Whether `node` responds at its address with the expected id.
    pub(super) async fn is_responsive(&self, node: u64, membership: &StoredMembership) -> bool {
        if node == self.me.node {
            return true;
        }
        let (Some(link), Some(member)) = (&self.link, membership.get_node(&node)) else {
            return false;
        };
        let timeout = Duration::from_millis(2 * self.config.election_max_ms);
        let response = tokio::time::timeout(timeout, link.identify(&member.addr)).await;
        response.is_ok_and(|info| info.is_ok_and(|info| info.node == node))
    }

    /// Takes the lock that serializes membership changes, so that each change is based on the result of the
    /// previous one.
    pub(super) async fn lock_membership(
        &self,
        deadline: Instant,
    ) -> Result<tokio::sync::MutexGuard<'_, ()>, Error> {
        let lock_membership = tokio::time::timeout_at(deadline, self.membership_lock.lock()).await;
        lock_membership.map_err(|_| change_rejected("another membership change is in progress"))
    }

    /// Proposes a change to the current membership and logs it with `reason`. Removed members are not
    /// retained as learners.
    pub(super) async fn propose(&self, change: Change, reason: &str, deadline: Instant) -> Result<(), Error> {
        let before = self.membership();
        self.wait_for_first_commit(deadline).await?;
        let proposed = self.raft.change_membership_if(change, false, [guard(&before)]);
        match tokio::time::timeout_at(deadline, proposed).await {
            Ok(Ok(_)) => {
                let members = self.membership();
                let voters = members.voter_ids().count();
                let learners = members.nodes().count() - voters;
                tracing::info!(target: MEMBERS, reason, voters, learners, "Raft membership changed");
                Ok(())
            }
            Ok(Err(RaftError::Fatal(error))) => Err(stopped(error)),
            Ok(Err(RaftError::APIError(error))) => {
                let started = self.membership().log_id() != before.log_id();
                Err(incomplete_change_error(error, started, || self.not_leader()))
            }
            Err(_) => Err(Error::OutcomeUnknown {
                reason: "timed out waiting for the membership change to commit".to_owned(),
            }),
        }
    }

    /// Waits until this leader has committed an entry of its own. Raft rejects membership changes until then.
    async fn wait_for_first_commit(&self, deadline: Instant) -> Result<(), Error> {
        while self.leads() {
            let metrics = self.raft_metrics();
            if metrics
                .cluster_committed
                .is_some_and(|entry| entry.leader_id == metrics.vote.leader_id)
            {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(Error::LeaderNotReady);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(self.not_leader())
    }

    /// Completes a change that was left in joint consensus, unless this node is already working on a change.
    pub(super) async fn finish_change(&self) -> Result<(), Error> {
        let Ok(_guard) = self.membership_lock.try_lock() else {
            return Ok(());
        };
        let membership = self.membership();
        if membership.get_joint_config().len() < 2 || !self.leads() {
            return Ok(());
        }
        let reason = "completed a membership change that a previous leader left unfinished";
        let deadline = Instant::now() + Duration::from_millis(8 * self.config.election_max_ms);
        self.propose(Change::AddVoterIds(BTreeSet::new()), reason, deadline)
            .await
    }
}

/// Returns the error for a change that Raft did not complete. `started` means that the membership differs
/// from before. A change has two steps, and if leadership is lost between them, the caller must not assume
/// that nothing happened and repeat the change.
fn incomplete_change_error(
    error: ClientWriteError<TypeConfig>,
    started: bool,
    not_leader: impl FnOnce() -> Error,
) -> Error {
    match error {
        ClientWriteError::ForwardToLeader(_) if !started => not_leader(),
        ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_) => Error::OutcomeUnknown {
            reason: "leadership was lost during the membership change; if the change had started, the next leader will complete it. Check `ullage admin metad list`"
                .to_owned(),
        },
        error => change_rejected(error.to_string()),
    }
}

fn guard(membership: &StoredMembership) -> Precondition<TypeConfig> {
    Precondition::LastMembershipLogId {
        last_membership_log_id: *membership.log_id(),
    }
}

#[cfg(test)]
mod tests {
    use super::{ClientWriteError, Error, TypeConfig, incomplete_change_error};
    use openraft::errors::ForwardToLeader;

    #[test]
    fn interrupted_change_has_unknown_outcome_unless_it_never_started() {
        let not_leader = || Error::NotLeader { leader: None };
        let forward = || ForwardToLeader::<TypeConfig>::empty();
        let error_for = |started| {
            incomplete_change_error(ClientWriteError::ForwardToLeader(forward()), started, not_leader)
        };
        assert!(matches!(error_for(false), Error::NotLeader { .. }));
        assert!(matches!(error_for(true), Error::OutcomeUnknown { .. }));
        let discarded =
            incomplete_change_error(ClientWriteError::LogEntryDiscarded(forward()), false, not_leader);
        assert!(
            matches!(discarded, Error::OutcomeUnknown { .. }),
            "the next leader may still complete the change"
        );
    }
}
