//! Checks the metadata nodes, their replicas, and what protects the metadata of a single server.

use super::Findings;
use crate::facts::{Facts, Vendor};
use crate::protection::{tolerated_by_key, tolerated_by_mirrors};
use crate::quorum::Node;
use crate::text::metadata as text;
use ullage_model::fat::{query, restore};
use ullage_protocol::condition::SyncProblem;

/// The share of the leader's connections that vendors may take. Gateways and other metadata nodes need the rest.
const VENDOR_PERCENT_MAX: usize = 80;

pub(super) fn nodes(facts: &Facts<'_>) -> Findings {
    let (nodes, mut findings) = (&facts.leader.nodes, Vec::new());
    let (voters, online) = (nodes.voters(|_| true), nodes.voters(|node| !node.is_offline));
    findings.extend((voters > 0 && online < nodes.majority()).then(|| text::no_quorum(online, voters)));
    findings.extend((nodes.0.len() == 2 || voters == 2).then(text::two_nodes));
    let has_no_spare = nodes.voters(Node::acknowledges_writes) == nodes.majority();
    // A leader with a full disk has not handed over the leadership yet, or cannot.
    let refuses_writes =
        nodes.0.iter().any(|it| it.is_leader && it.is_full) || nodes.quorum_needs_full_disk();
    for node in &nodes.0 {
        let (address, is_rolled_back) = (&node.address, facts.leader.history.rollback.is_some());
        findings.extend(match (node.is_offline, node.is_voter) {
            (true, true) => Some(text::offline(address, has_no_spare, is_rolled_back)),
            (true, false) => None,
            (false, true) => node.entries_behind.map(|it| text::behind(address, it)),
            (false, false) => node.entries_behind.map(|it| text::joining(address, it)),
        });
        if node.is_full {
            findings.push(text::disk_full(address, refuses_writes));
        } else if node.is_filling {
            findings.push(text::disk_filling(address));
        }
    }
    Ok(findings)
}

pub(super) fn replicas(facts: &Facts<'_>) -> Findings {
    let mut findings = Vec::new();
    for replica in &facts.leader.replicas {
        let at = &replica.address;
        let damage = replica.damage.as_ref().map(|it| text::damaged(at, it));
        let unreadable = replica.known_clones_error.as_ref();
        let faults = [
            replica.sync_problem.map(|problem| match problem {
                SyncProblem::Slow { mean } => text::sync_slow(at, mean),
                SyncProblem::Stalled { running } => text::sync_stalled(at, running),
            }),
            replica.clones.as_ref().map(|it| text::cloned(at, it)),
            damage.or_else(|| unreadable.map(|it| text::known_clones_unreadable(at, it))),
            replica.scrub_error.as_ref().map(|it| text::scrub_failing(at, it)),
        ];
        findings.extend(faults.into_iter().flatten());
        if !replica.replaced.is_empty() {
            let restored = restore::last(facts.rows)?.filter(|row| !row.origin.is_recovery);
            findings.push(text::rebuilt(at, &replica.replaced, restored.as_ref()));
        }
    }
    Ok(findings)
}

/// Checks the mirrors of the only voter, and its key, without which they are of no use.
pub(super) fn protection(facts: &Facts<'_>) -> Findings {
    let (leader, mut findings) = (&facts.leader, Vec::new());
    let (address, mirrors) = (&leader.address, &leader.mirrors);
    if mirrors.is_ambiguous {
        findings.push(text::mirror_unreachable(address, mirrors));
    } else if mirrors.current.len() < mirrors.wanted {
        findings.push(text::mirror_degraded(address, mirrors));
    }
    // This explains why `status` shows a lower figure than the mirrors allow.
    if tolerated_by_key(leader).is_some_and(|key| key < tolerated_by_mirrors(leader)) {
        findings.extend(leader.key.problem.as_ref().map(|it| text::key(address, it)));
    }
    Ok(findings)
}

pub(super) fn limits(facts: &Facts<'_>) -> Findings {
    let (inline, mut findings) = (query::inline(facts.rows)?, Vec::new());
    if inline.budget_bytes.saturating_sub(inline.used_bytes) < inline.cap_bytes {
        findings.push(text::inline_space_full(inline.budget_bytes, facts.noun));
    }
    if facts.leader.are_data_disks_full {
        let mut full = facts.admitted().filter(|it| it.seen.is_full_disk);
        findings.push(text::data_disks_full(full.any(Vendor::holds_copies)));
    }
    let (vendors, limit) = (facts.admitted().count(), facts.leader.connection_limit);
    let limit = limit.filter(|limit| vendors * 100 > limit * VENDOR_PERCENT_MAX);
    findings.extend(limit.map(|limit| text::file_limit(limit, vendors)));
    Ok(findings)
}
