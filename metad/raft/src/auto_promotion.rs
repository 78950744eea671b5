//! Automatic voter promotion and replacement, which lets a cluster grow and recover from a lost disk without
//! an operator's command.
//!
//! The leader polls the membership and applies two rules. A learner that has caught up at one of the
//! addresses in the leader's `peers` becomes a voter, provided that the number of voters ends up odd. And if
//! a different node has been responding at an offline member's address for some time, that member's data must
//! be gone, so the new node replaces it. The delay gives a member that has only moved the time to announce
//! its new address.
//!
//! The leader makes one change at a time, and only while majorities of both the old and the new voters are
//! online. It also waits while a remaining member runs a release without this feature. A removed node cannot
//! return this way, because only empty nodes are admitted; see [`Core::join`]. If a majority of voters have
//! lost their data, no change can be committed, so the nodes periodically log how to recover instead.

mod next_change;

use super::core::Core;
use super::link::Link;
use super::membership::{Change, LAG_MAX, change_rejected};
use super::status::OFFLINE_AFTER;
use futures::future::join_all;
use next_change::{AutomaticChange, MemberView, MemberViews, next_change, promotion_delay_reason};
use openraft::async_runtime::WatchReceiver as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_metad_store::Error;
use ullage_model::address;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long another node must respond at a member's address before the member is replaced. A member that has
/// only moved announces its new address sooner.
const REPLACEMENT_DELAY: Duration = Duration::from_secs(5);
/// Timeout for a membership change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before the leader logs why a caught-up learner is not promoted. It is long enough for a few
/// restarts.
const BLOCKED_LOG_DELAY: Duration = Duration::from_secs(30);
/// How often a node checks, and logs, whether quorum is permanently lost.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// State that the leader keeps between polls.
#[derive(Debug, Default)]
struct PromotionState {
    /// When another node first responded at a member's address, keyed by (member, other node).
    displaced_since: BTreeMap<(u64, u64), Instant>,
    /// Why a change is blocked, and since when. The time is cleared once the reason has been logged.
    blocked: (String, Option<Instant>),
    /// The time of the last check for a lost quorum.
    last_quorum_check: Option<Instant>,
}

impl PromotionState {
    /// Logs `reason` once, if it persists for a while.
    fn log_if_persistent(&mut self, reason: String) {
        if self.blocked.0 != reason {
            self.blocked = (reason, Some(Instant::now()));
        }
        let (reason, since) = &mut self.blocked;
        if !reason.is_empty() && since.is_some_and(|since| since.elapsed() > BLOCKED_LOG_DELAY) {
            tracing::warn!(reason = reason, "automatic membership change is blocked");
            *since = None;
        }
    }
}

/// Promotes and replaces voters while this node is the leader.
pub(super) async fn run(core: Arc<Core>, peer_addresses: Vec<String>) {
    let Some(link) = core.link.clone() else { return };
    let mut tracker = PromotionState::default();
    let mut server = core.server.clone();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        drop(server.borrow_and_update());
        if core.leads() && core.is_only_member() {
            if server.changed().await.is_err() {
                return;
            }
            continue;
        }
        if !core.leads() {
            tracker = PromotionState {
                last_quorum_check: tracker.last_quorum_check,
                ..PromotionState::default()
            };
            core.warn_if_quorum_lost(&link, &mut tracker).await;
            continue;
        }
        let reason = match core
            .promote_or_replace(&link, &peer_addresses, &mut tracker)
            .await
        {
            Ok(reason) => reason,
            Err(Error::NotLeader { .. }) => String::new(),
            Err(error) => error.to_string(),
        };
        tracker.log_if_persistent(reason);
    }
}

impl Core {
    /// Makes the next membership change, if one is due. Returns a reason to log if a caught-up learner cannot
    /// be promoted.
    async fn promote_or_replace(
        &self,
        link: &Link,
        peer_addresses: &[String],
        tracker: &mut PromotionState,
    ) -> Result<String, Error> {
        let before = self.membership();
        let members = self.leader_view();
        let online = members
            .values()
            .filter(|seen| seen.is_voter && seen.online)
            .count();
        let voters = members.values().filter(|seen| seen.is_voter).count();
        if online <= voters / 2 {
            self.warn_if_quorum_lost(link, tracker).await;
            return Ok(String::new());
        }
        let is_changing = before.get_joint_config().len() > 1;
        if !self.config.auto_promotion
            || is_changing
            || members.values().all(|seen| seen.is_voter && seen.online)
        {
            return Ok(String::new());
        }
        let displaced = find_displaced_members(link, &members, &mut tracker.displaced_since).await;
        let promotable = promotable_learners(link, &members, peer_addresses).await;
        let Some(due) = next_change(&members, &displaced, &promotable) else {
            return Ok(promotion_delay_reason(&members, &promotable));
        };
        // If the lock is held, another membership change is in progress.
        let Ok(_guard) = self.membership_lock.try_lock() else {
            return Ok(String::new());
        };
        if self.membership().log_id() == before.log_id() {
            self.apply_automatic_change(due, &members).await?;
        }
        Ok(String::new())
    }

    async fn apply_automatic_change(&self, due: AutomaticChange, members: &MemberViews) -> Result<(), Error> {
        let mut wanted: BTreeSet<u64> = self.membership().voter_ids().collect();
        let address = |node: &u64| members.get(node).map_or("", |seen| seen.address.as_str());
        let (change, reason) = match due {
            AutomaticChange::Replace { old, new } => {
                wanted.insert(new);
                wanted.remove(&old);
                let change = vec![
                    Change::AddVoterIds(BTreeSet::from([new])),
                    Change::RemoveVoters(BTreeSet::from([old])),
                ];
                let old_address = address(&old);
                let reason = format!(
                    "node {new:016x} replaces node {old:016x}: it responds at {old_address}, so the old node's data is gone"
                );
                (Change::Batch(change), reason)
            }
            AutomaticChange::RemoveLearner(old) => {
                let old_address = address(&old);
                let reason = format!(
                    "removed learner {old:016x}: another member responds at its address {old_address}"
                );
                (Change::RemoveNodes(BTreeSet::from([old])), reason)
            }
            AutomaticChange::Promote(new) => {
                wanted.extend(&new);
                let labels = new.iter().map(|node| format!("{node:016x} at {}", address(node)));
                let labels: Vec<String> = labels.collect();
                let reason = format!(
                    "promoted learners that caught up at addresses in `peers`: {}",
                    labels.join(", ")
                );
                (Change::AddVoterIds(new), reason)
            }
        };
        let caught_up = |node: &&u64| members.get(node).is_some_and(|seen| seen.caught_up);
        if wanted.iter().filter(caught_up).count() <= wanted.len() / 2 {
            return Err(change_rejected("too few voters have caught up"));
        }
        self.require_live_majorities(&wanted).await?;
        self.propose(change, &reason, Instant::now() + CHANGE_TIMEOUT)
            .await
    }

    /// Returns the leader's view of the members.
    fn leader_view(&self) -> MemberViews {
        let metrics = self.raft_metrics();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let last = metrics.last_log_index.unwrap_or(0);
        let leader_view = |(node, known): (&u64, &openraft::impls::BasicNode)| {
            let me = *node == self.me.node;
            let online =
                me || Self::time_since_response(&metrics, *node).is_some_and(|silent| silent < OFFLINE_AFTER);
            let matched = Self::matched(&metrics, *node);
            let is_current = matched.is_some_and(|matched| last.saturating_sub(matched.index) <= LAG_MAX);
            let leader_view = MemberView {
                address: known.addr.clone(),
                is_voter: voters.contains(node),
                online,
                caught_up: me || (online && is_current),
            };
            (*node, leader_view)
        };
        membership.nodes().map(leader_view).collect()
    }

    /// If quorum is permanently lost, periodically logs that and how to recover.
    async fn warn_if_quorum_lost(&self, link: &Link, tracker: &mut PromotionState) {
        if tracker
            .last_quorum_check
            .is_some_and(|last| last.elapsed() < QUORUM_CHECK_INTERVAL)
        {
            return;
        }
        tracker.last_quorum_check = Some(Instant::now());
        // After a restart, a node reports its last leader until it learns of another, so check that the
        // leader responds.
        if let Some((leader, _)) = self.leader().filter(|(leader, _)| *leader != self.me.node)
            && self.is_responsive(leader, &self.membership()).await
        {
            return;
        }
        if let Some(reason) = self.diagnose_lost_quorum(link).await {
            tracing::warn!(
                reason = reason,
                "Raft quorum lost: a majority of voters have lost their data"
            );
        }
    }

    /// Returns an explanation and the remedy if other nodes respond at so many voters' addresses that no
    /// majority is possible.
    async fn diagnose_lost_quorum(&self, link: &Link) -> Option<String> {
        let membership = self.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        if voters.is_empty() {
            return None;
        }
        let probes = voters.iter().map(async |voter| {
            let known = membership.get_node(voter).filter(|_| *voter != self.me.node)?;
            let info = link.identify(&known.addr).await.ok()?;
            // Voters that have swapped addresses have lost nothing.
            (!voters.contains(&info.node)).then(|| format!("{voter:016x} at {}", known.addr))
        });
        let lost: Vec<String> = join_all(probes).await.into_iter().flatten().collect();
        let (all, majority) = (voters.len(), voters.len() / 2 + 1);
        let needed = majority.saturating_sub(all - lost.len());
        (needed > 0).then(|| {
            format!(
                "{} of {all} voters have lost their data (other nodes respond at their addresses): {}. \
                 Start at least {needed} of them with their original data directories. If those are \
                 permanently lost, run `ullage metad --recover-alone` to continue with this node's data",
                lost.len(),
                lost.join(", ")
            )
        })
    }
}

/// Maps each offline member to the other member that has been responding at its address for some time.
async fn find_displaced_members(
    link: &Link,
    members: &MemberViews,
    tracker: &mut BTreeMap<(u64, u64), Instant>,
) -> BTreeMap<u64, u64> {
    let at = |target: &str, except: u64| {
        let at_address = members
            .iter()
            .filter(|(_, seen)| address::is_same(&seen.address, target));
        let others = at_address.filter(|(node, _)| **node != except);
        others.map(|(node, _)| *node).collect::<BTreeSet<u64>>()
    };
    let offline = members.iter().filter(|(_, seen)| !seen.online);
    let shared = offline.map(|(old, seen)| (*old, &seen.address, at(&seen.address, *old)));
    let probes = shared.filter(|(.., others)| !others.is_empty());
    let probes = probes.map(async |(old, address, others)| {
        let new = link.identify(address).await.ok()?.node;
        others.contains(&new).then_some((old, new))
    });
    let now: BTreeSet<(u64, u64)> = join_all(probes).await.into_iter().flatten().collect();
    tracker.retain(|pair, _| now.contains(pair));
    for pair in now {
        tracker.entry(pair).or_insert_with(Instant::now);
    }
    let proven = tracker
        .iter()
        .filter(|(_, since)| since.elapsed() >= REPLACEMENT_DELAY);
    proven.map(|((old, new), _)| (*old, *new)).collect()
}

/// Returns the caught-up learners at addresses in `peers`. A learner matches by its address, or by responding
/// at a listed address that is spelled differently. A learner at another member's address is excluded,
/// because it can only replace that member.
async fn promotable_learners(link: &Link, members: &MemberViews, peer_addresses: &[String]) -> BTreeSet<u64> {
    let is_alone = |target: &str| {
        let at_address = members
            .values()
            .filter(|seen| address::is_same(&seen.address, target));
        at_address.count() == 1
    };
    let learners = members
        .iter()
        .filter(|(_, seen)| !seen.is_voter && seen.caught_up && is_alone(&seen.address));
    let is_listed = |(_, seen): &(&u64, &MemberView)| {
        peer_addresses
            .iter()
            .any(|peer_address| address::is_same(peer_address, &seen.address))
    };
    let (promotable_learners, others): (Vec<_>, Vec<_>) = learners.partition(is_listed);
    let mut promotable_learners: BTreeSet<u64> =
        promotable_learners.into_iter().map(|(node, _)| *node).collect();
    if !others.is_empty() {
        let taken = |peer_address: &str| {
            members
                .values()
                .any(|seen| address::is_same(peer_address, &seen.address))
        };
        let free = peer_addresses.iter().filter(|peer_address| !taken(peer_address));
        let responses = join_all(free.map(|peer_address| link.identify(peer_address))).await;
        let at_address = responses.into_iter().flatten().map(|info| info.node);
        promotable_learners.extend(at_address.filter(|node| others.iter().any(|(other, _)| *other == node)));
    }
    promotable_learners
}
