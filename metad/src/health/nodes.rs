//! Keeps the leadership off nodes with full disks, and detects a lost quorum on every node.
//!
//! Only the leader's disk decides whether a write is admitted, so a leader with a full disk hands over to a
//! voter that has space. The leader polls the other nodes' disks for this and for the findings. A follower
//! with a full disk starts no election unless the group has stalled without it: it may be the only node that
//! can win, and a full leader still serves reads and deletes.
//!
//! An advancing applied index proves that there is a quorum. Only while it stands still does a node send requests
//! to confirm the quorum.

use crate::leader::leadership::Leadership;
use crate::node::{Metad, member_target};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_metad_health::quorum::{Node, Nodes};
use ullage_protocol::calls;
use ullage_protocol::members::{Member, MemberSpace, MembersReply};
use ullage_protocol::metad::EmptyMessage;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
const HAND_OVER_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Without an applied entry for this long, a node with a full disk takes part in elections again.
const STALLED_AFTER: Duration = Duration::from_secs(3);
/// Without an applied entry or a confirmed read for this long, a node reports that there is no quorum.
const NO_QUORUM_AFTER: Duration = Duration::from_secs(6);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// If a majority has responded to the leader this recently, it is listed as the leader without further
/// confirmation.
const RECENT_MS: u64 = 1000;
/// About thirty Raft heartbeats. The metric `ullage_metad_raft_spare_voters` uses the same timeout.
const OFFLINE_AFTER_MS: u64 = 5000;

/// Runs on every node until it is dropped.
pub(super) async fn watch_quorum(metad: Arc<Metad>) {
    let (mut applied, mut progressed) = (metad.group.applied_index(), Instant::now());
    loop {
        if metad.group.is_sole_voter_and_leader() {
            metad.pause(POLL_INTERVAL).await;
        } else {
            sleep(POLL_INTERVAL).await;
        }
        let before = std::mem::replace(&mut applied, metad.group.applied_index());
        let is_doubtful = progressed.elapsed() >= STALLED_AFTER;
        if applied != before || (is_doubtful && metad.group.read_index(CONFIRM_TIMEOUT).await.is_ok()) {
            progressed = Instant::now();
        }
        let stalled = progressed.elapsed();
        let lacks_quorum = stalled >= NO_QUORUM_AFTER;
        let has_changed = metad.lacks_quorum.swap(lacks_quorum, Ordering::Relaxed) != lacks_quorum;
        if has_changed && lacks_quorum {
            metad.config().surroundings.startup.end();
            tracing::warn!(
                "no Raft quorum: reads and writes fail until a majority of the metadata nodes is reachable"
            );
        } else if has_changed {
            tracing::info!("Raft quorum is available again");
        }
        metad
            .group
            .allow_elections(!metad.space().is_low() || stalled >= STALLED_AFTER);
    }
}

/// Polls the other nodes' disks while this node is the leader. Runs until it is dropped.
pub(super) async fn watch_disks(metad: Arc<Metad>) {
    loop {
        let leadership = super::next_leadership(&metad).await;
        let mut next_attempt = Instant::now();
        while metad.group.leader_term() == Some(leadership.term) {
            let successor = poll_disks(&metad, &leadership).await;
            if let Some(Member { node, address, .. }) = successor
                && metad.space().is_low()
                && Instant::now() >= next_attempt
            {
                tracing::warn!(
                    to = address,
                    "this node's disk is full; handing over the leadership"
                );
                match metad.group.hand_over(Some(node), HAND_OVER_TIMEOUT).await {
                    Ok(_) => break,
                    Err(error) => {
                        tracing::warn!(%error, to = address, "cannot hand over the leadership; retrying")
                    }
                }
                next_attempt = Instant::now() + HAND_OVER_RETRY_INTERVAL;
            }
            metad.pause(POLL_INTERVAL).await;
        }
    }
}

/// Records which nodes have full disks. Returns the voter with the longest log among those that report free
/// space.
async fn poll_disks(metad: &Metad, leadership: &Leadership) -> Option<Member> {
    let state = &leadership.health;
    let mut others = metad.group.members().members;
    others.retain(|member| member.node != metad.node() && metad.space().is_enabled());
    let responses = join_all(others.iter().map(|member| poll_disk(metad, member))).await;
    let reports = others.iter().zip(&responses);
    *state.member_spaces.lock() = reports
        .filter_map(|(member, space)| Some((member.node, (*space)?)))
        .collect();
    let responses = responses.iter().map(|space| space.map(|space| space.is_full));
    let polled: Vec<(Member, Option<bool>)> = others.into_iter().zip(responses).collect();
    // A node that does not respond keeps its last state: its full disk may be what stopped it.
    let full = polled
        .iter()
        .filter(|(member, is_full)| is_full.unwrap_or_else(|| state.is_disk_full(member.node)));
    let full: BTreeSet<u64> = full.map(|(member, _)| member.node).collect();
    let is_any_full = !full.is_empty();
    *state.full_disks.lock() = Some(full);
    // The leader's own disk is checked for each write, without the delay of a poll.
    let rejects_writes = !metad.space().is_low() && read(metad, leadership).quorum_needs_full_disk();
    state
        .quorum_needs_full_disk
        .store(rejects_writes, Ordering::Relaxed);
    let candidates = polled
        .into_iter()
        .filter(|(member, is_full)| member.voter && *is_full == Some(false));
    let best = candidates
        .map(|(member, _)| member)
        .max_by_key(|member| member.matched_index);
    *state.successor.lock() = best.as_ref().filter(|_| is_any_full).map(|member| member.node);
    best
}

/// Returns `None` if the node does not respond.
async fn poll_disk(metad: &Metad, member: &Member) -> Option<MemberSpace> {
    let target = member_target(member.node, member.address.clone());
    let client = metad.client()?;
    match client
        .call_metad(&target, calls::MEMBER_SPACE, &EmptyMessage)
        .await
    {
        Ok(space) => Some(space),
        Err(error) => {
            tracing::debug!(%error, node = member.address, "cannot poll the disk of a metadata node");
            None
        }
    }
}

/// Returns all members as the leader sees them.
pub(super) fn read(metad: &Metad, leadership: &Leadership) -> Nodes {
    let state = &leadership.health;
    let members = metad.group.members().members;
    // A new leader has received no responses yet, and a leader that has just stepped down has discarded
    // them.
    let still_leads = members
        .iter()
        .any(|member| member.leads && member.node == metad.node())
        && metad.group.leader_term() == Some(leadership.term);
    let expects_responses = still_leads && state.is_past_warm_up();
    let mut spaces = state.member_spaces.lock().clone();
    spaces.insert(metad.node(), metad.space().report());
    let nodes = members.into_iter().map(|member| Node {
        is_leader: member.node == metad.node(),
        is_voter: member.voter,
        is_offline: member
            .silent_ms
            .map_or(expects_responses, |ms| ms >= OFFLINE_AFTER_MS),
        is_full: match member.node == metad.node() {
            true => metad.space().is_low(),
            false => state.is_disk_full(member.node),
        },
        is_filling: spaces.get(&member.node).is_some_and(|space| space.is_filling),
        entries_behind: metad
            .group
            .entries_behind(member.node)
            .filter(|_| expects_responses),
        address: name(member.address),
    });
    Nodes(nodes.collect())
}

/// Returns what findings call the metadata node at `address`. That of a standalone store has none.
pub(super) fn name(address: String) -> String {
    match address.is_empty() {
        true => "standalone".to_owned(),
        false => address,
    }
}

impl Metad {
    /// Returns the members, with no leader marked unless a majority follows one. Raft's leader keeps its role
    /// when it loses the quorum, and followers remember a leader that has died.
    pub(crate) async fn members_with_confirmed_leader(&self) -> MembersReply {
        let mut reply = self.group.members();
        let voters = || reply.members.iter().filter(|member| member.voter);
        let recent = voters().filter(|member| member.silent_ms.is_some_and(|ms| ms < RECENT_MS));
        let is_followed = 2 * recent.count() > voters().count();
        if !is_followed && self.group.read_index(CONFIRM_TIMEOUT).await.is_err() {
            for member in &mut reply.members {
                member.leads = false;
            }
        }
        reply
    }
}
