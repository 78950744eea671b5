//! Detects replicas whose state has diverged.
//!
//! Every replica records a digest of its state at regular log indexes. The leader periodically collects these
//! digests, and notifies each replica that differs from a majority of the voters that it must stop. If all
//! voters have responded and no digest has a majority, as with two voters that differ, the leader's digest
//! wins. Offline members are compared when they return.
//!
//! A notified replica checks the claim against its own record before it stops, so a mistaken notification
//! cannot stop a replica that has the same digest.

use super::core::Core;
use super::digest::Digest;
use super::divergence::PeerHistory;
use super::link::ConnectionKind;
use super::wire::{DIGEST_MISMATCH, DIGESTS, DigestMismatch, DigestsRequest};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use ullage_transport::ticks;

/// How long a member may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The digests of one replica, by log index.
type Points = Vec<(u64, Digest)>;

/// Compares the replicas periodically while this node is the leader.
pub(super) async fn run(core: Arc<Core>) {
    loop {
        ticks::pause(Duration::from_millis(core.config.compare_every_ms)).await;
        if core.leads() {
            compare(&core).await;
        }
    }
}

async fn compare(core: &Core) {
    let Some(link) = &core.link else { return };
    let membership = core.membership();
    let others = membership.nodes().filter(|(id, _)| **id != core.me.node);
    let requests = others.map(|(id, node)| async move {
        let target = link.target(*id, &node.addr, ConnectionKind::Other);
        let request = link.call::<_, Points>(*id, &target, DIGESTS, DigestsRequest, RESPONSE_TIMEOUT);
        // An offline member is compared when it returns.
        let points = request.await.ok()?;
        // A member with another log is not damaged, and may have the only copy of acknowledged writes.
        let history = link.check_history_of(*id, &target).await.ok()?;
        (history == PeerHistory::Compatible).then_some((*id, points))
    });
    let mut replicas: BTreeMap<u64, Points> = join_all(requests).await.into_iter().flatten().collect();
    replicas.insert(core.me.node, core.digests.all());
    let voters = membership.voter_ids().collect();
    for (node, index, digest) in diverged(&replicas, &voters, core.me.node) {
        tracing::error!(
            node = format!("{node:016x}"),
            index,
            "replica state has diverged from the other replicas; stopping that replica"
        );
        if node == core.me.node {
            core.handle_verdict(index, &digest);
            continue;
        }
        let address = membership.get_node(&node).map_or("", |node| &node.addr);
        let target = link.target(node, address, ConnectionKind::Other);
        let notification = link.call::<_, ()>(
            node,
            &target,
            DIGEST_MISMATCH,
            DigestMismatch { index, digest },
            RESPONSE_TIMEOUT,
        );
        if let Err(error) = notification.await {
            tracing::warn!(%error, "cannot notify a diverged replica");
        }
    }
}

/// Returns the replicas that differ from a majority of `voters`, each with the first index at which it
/// differs and the correct digest at that index.
fn diverged(
    replicas: &BTreeMap<u64, Points>,
    voters: &BTreeSet<u64>,
    leader: u64,
) -> Vec<(u64, u64, Digest)> {
    let mut at: BTreeMap<u64, Vec<(u64, Digest)>> = BTreeMap::new();
    for (node, points) in replicas {
        for (index, digest) in points {
            at.entry(*index).or_default().push((*node, *digest));
        }
    }
    let mut diverged: BTreeMap<u64, (u64, Digest)> = BTreeMap::new();
    for (index, digests) in at {
        let mut counts: BTreeMap<Digest, usize> = BTreeMap::new();
        for (_, digest) in digests.iter().filter(|(node, _)| voters.contains(node)) {
            *counts.entry(*digest).or_default() += 1;
        }
        let majority = counts.iter().find(|(_, count)| **count * 2 > voters.len());
        let all_responded = counts.values().sum::<usize>() == voters.len();
        let leaders = digests.iter().find(|(node, _)| *node == leader && all_responded);
        let correct = majority.map(|(digest, _)| *digest);
        let Some(correct) = correct.or(leaders.map(|(_, digest)| *digest)) else {
            continue;
        };
        for (node, digest) in &digests {
            if *digest != correct {
                // The first index at which the replica differs is the most informative.
                diverged.entry(*node).or_insert((index, correct));
            }
        }
    }
    diverged
        .into_iter()
        .map(|(node, (index, digest))| (node, index, digest))
        .collect()
}

impl Core {
    /// Handles the verdict that the majority's digest at `index` is `digest`. Stops this replica if it
    /// recorded a different one.
    pub(super) fn handle_verdict(&self, index: u64, digest: &Digest) {
        let mine = self.digests.all().into_iter().find(|(at, _)| *at == index);
        match mine {
            Some((_, mine)) if mine != *digest => self.health.mark_untrusted(format!(
                "the state of node {:016x} differs from the others' at log index {index}",
                self.me.node
            )),
            // Only its own record can stop a replica, so a mistaken verdict is harmless.
            _ => tracing::warn!(
                index,
                "this replica was reported as diverged, but its own digests do not confirm that; ignoring the report"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(replicas: &[(u64, &[(u64, u8)])], expected: &[(u64, u64)]) {
        let replicas = replicas.iter().map(|(node, points)| {
            let points = points.iter().map(|(index, digest)| (*index, [*digest; 32]));
            (*node, points.collect())
        });
        let found = diverged(&replicas.collect(), &BTreeSet::from([1, 2, 3]), 1);
        let found: Vec<_> = found.into_iter().map(|(node, index, _)| (node, index)).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn finds_diverged_replicas() {
        check(&[(1, &[(8, 1)]), (2, &[(8, 1)]), (3, &[(8, 1)])], &[]);
        check(&[(1, &[(8, 1)]), (2, &[(8, 2)]), (3, &[(8, 1)])], &[(2, 8)]);
        check(&[(1, &[(8, 2)]), (2, &[(8, 1)]), (3, &[(8, 1)])], &[(1, 8)]);
        check(&[(1, &[(8, 1)]), (2, &[(8, 1)]), (9, &[(8, 3)])], &[(9, 8)]);
        // Two of three voters disagree: the correct digest is unknown until the third responds.
        check(&[(1, &[(8, 2)]), (2, &[(8, 1)])], &[]);
        check(
            &[(1, &[(8, 1)]), (2, &[(8, 2)]), (3, &[(8, 3)])],
            &[(2, 8), (3, 8)],
        );
        check(
            &[
                (1, &[(8, 1), (16, 5)]),
                (2, &[(8, 2), (16, 6)]),
                (3, &[(8, 1), (16, 5)]),
            ],
            &[(2, 8)],
        );
        check(&[(1, &[(8, 1)]), (2, &[(16, 2)]), (3, &[])], &[]);
    }
}
