//! Decides when a damaged replica stops to be rebuilt, and collects the members' conditions for the leader's health findings.
//!
//! A checksum error in the state or in an old log entry fails only the reads that touch it, so the replica can still vote. Its vote
//! may be needed: such damage is typically found while another member is being replaced. The replica therefore hands over its
//! leadership at once, but stops only when the other voters have a majority without it. It announces that intention before it polls
//! them, so that two damaged replicas never both rely on the other one staying.

use super::core::Core;
use super::link::ConnectionKind;
use super::wire::{Addressed, CONDITION, PeerResponse};
use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_metad_store::space::query_file_system;
use ullage_metad_store::{quarantine, run_blocking};
use ullage_model::codec::versioned;
use ullage_protocol::condition::{Condition, SyncProblem};
use ullage_transport::ticks::Ticks;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a cloned leader is reported after its last attempt to replicate. It retries several times per second.
const CLONE_TTL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct ConditionRequest;

versioned!(
    Addressed<ConditionRequest> as "a request for a replica's condition",
    PeerResponse<Condition> as "a replica's condition",
);

#[derive(Debug, Default)]
pub(super) struct Conditions(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    is_leaving: bool,
    scrub_error: Option<String>,
    replaced: Vec<PathBuf>,
    clones: Option<(Instant, String)>,
    /// The other members' last reports, while this node is the leader.
    others: BTreeMap<u64, Condition>,
}

impl Known {
    fn recent_clones(&self) -> Option<&String> {
        let (seen, addresses) = self.clones.as_ref()?;
        (seen.elapsed() < CLONE_TTL).then_some(addresses)
    }
}

impl Conditions {
    pub(super) fn record_clone(&self, address: &str, original: &str) {
        let addresses = format!("{address} and {original}");
        let mut known = self.lock();
        if known.recent_clones().is_none() {
            tracing::error!(
                addresses,
                "two metadata nodes have the same ID; stop the clone, and see docs/operating/scaling.md"
            );
        }
        known.clones = Some((Instant::now(), addresses));
    }

    pub(super) fn set_scrub_error(&self, error: Option<String>) {
        self.lock().scrub_error = error;
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock()
    }
}

/// Runs until this replica stops because of damage.
pub(super) async fn run(core: Arc<Core>) {
    let mut has_replaced = true;
    let ticks = Ticks::start();
    loop {
        let path = core.data.path().to_owned();
        if has_replaced
            && let Ok(replaced) = run_blocking(core.data.blocks(), move || quarantine::kept(&path)).await
        {
            has_replaced = !replaced.is_empty();
            core.conditions.lock().replaced = replaced;
        }
        let due = match core.is_only_member() {
            // Fixed ticks would undo the random delay below.
            false => Instant::now() + POLL_INTERVAL,
            true => ticks.next_multiple(POLL_INTERVAL),
        };
        tokio::time::sleep_until(due).await;
        if let Some(reason) = core.failed_read() {
            core.health.record_damage(reason);
        }
        let others = if core.leads() {
            core.poll_others().await
        } else {
            BTreeMap::new()
        };
        core.conditions.lock().others = others;
        let Some(damage) = core.health.damage() else {
            continue;
        };
        core.conditions.lock().is_leaving = true;
        if core.prepare_to_leave().await {
            return core.health.mark_untrusted(damage);
        }
        core.conditions.lock().is_leaving = false;
        // Node IDs are random, so two replicas that have yielded to each other retry at different times.
        tokio::time::sleep(Duration::from_millis(core.me.node % 500)).await;
    }
}

impl super::Group {
    pub fn damage(&self) -> Option<String> {
        let health = &self.core().health;
        health.reason().or(health.damage()).or(self.core().failed_read())
    }

    pub fn is_sync_stalled(&self) -> bool {
        let problem = self.core().metrics.sync_watch.problem();
        matches!(problem, Some(SyncProblem::Stalled { .. }))
    }

    /// Whether any of the [`Self::conditions`] reports clones.
    pub fn is_cloned(&self) -> bool {
        let core = self.core();
        let known = core.conditions.lock();
        known.recent_clones().is_some() || known.others.values().any(|it| it.clones.is_some())
    }

    /// Returns this node's condition and, on the leader, those of the members that respond.
    pub fn conditions(&self) -> Vec<Condition> {
        let core = self.core();
        let mut all = vec![core.condition()];
        all.extend(core.conditions.lock().others.values().cloned());
        all
    }
}

impl Core {
    /// Describes the first read of the state that found damage. RocksDB's message does not name a blob file.
    fn failed_read(&self) -> Option<String> {
        let state = self.states.current();
        let reason = state.corruption()?;
        Some(format!(
            "the state database in {} is corrupt: {reason}",
            state.path().display()
        ))
    }

    pub(super) fn condition(&self) -> Condition {
        let has_stopped = !self.is_running() || self.health.reason().is_some();
        let known = self.conditions.lock();
        Condition {
            address: self.config.address.clone(),
            damage: self.health.damage(),
            scrub_error: known.scrub_error.clone(),
            sync_problem: self.metrics.sync_watch.problem(),
            replaced: known
                .replaced
                .iter()
                .map(|path| path.display().to_string())
                .collect(),
            clones: known.recent_clones().cloned(),
            known_clones_error: self.known_clones.read_error(),
            restore_until: None,
            is_leaving: known.is_leaving || has_stopped,
        }
    }

    /// Returns `None` if `node` does not respond at `address`.
    pub(super) async fn condition_at(&self, node: u64, address: &str) -> Option<Condition> {
        let link = self.link.as_ref()?;
        let mut target = link.target(node, address, ConnectionKind::Other);
        address.clone_into(&mut target.address);
        link.call(node, &target, CONDITION, ConditionRequest, POLL_TIMEOUT)
            .await
            .ok()
    }

    async fn poll_others(&self) -> BTreeMap<u64, Condition> {
        let membership = self.membership();
        let mut polls = Vec::new();
        for (id, node) in membership.nodes().filter(|(id, _)| **id != self.me.node) {
            polls.push(async move { Some((*id, self.condition_at(*id, &node.addr).await?)) });
        }
        join_all(polls).await.into_iter().flatten().collect()
    }

    /// Hands the leadership to an intact voter, and returns whether this replica may stop.
    async fn prepare_to_leave(&self) -> bool {
        let membership = self.membership();
        let mut voters: BTreeSet<u64> = membership.voter_ids().collect();
        // A learner is not needed, and a sole voter has nothing to wait for.
        if !voters.remove(&self.me.node) || voters.is_empty() {
            return true;
        }
        let mut staying = self.poll_others().await;
        staying.retain(|node, condition| voters.contains(node) && !condition.is_leaving);
        let mut has_source = false;
        for (node, condition) in &staying {
            if condition.damage.is_some() {
                continue;
            }
            has_source = true;
            if self.leads()
                && let Err(error) = self.hand_over(Some(*node), HAND_OVER_TIMEOUT).await
            {
                tracing::warn!(%error, "the damaged replica cannot hand over the leadership");
            }
        }
        let has_majority = |set: &BTreeSet<u64>| {
            2 * set.iter().filter(|node| staying.contains_key(node)).count() > set.len()
        };
        has_source
            && membership.get_joint_config().iter().all(has_majority)
            && self.can_keep_another_replica().await
    }

    /// A replica that could not be rebuilt is more useful as a voter.
    async fn can_keep_another_replica(&self) -> bool {
        let states = Arc::clone(&self.states);
        let has_space = move || {
            let files = states.snapshot().and_then(|snapshot| snapshot.files().ok());
            let bytes: u64 = files.iter().flatten().map(|(_, bytes)| bytes).sum();
            query_file_system(states.root()).is_ok_and(|(_, free)| free > bytes)
        };
        let has_slot = self.conditions.lock().replaced.len() < quarantine::KEPT_MAX;
        has_slot
            && run_blocking(self.states.blocks(), has_space)
                .await
                .unwrap_or(false)
    }
}
