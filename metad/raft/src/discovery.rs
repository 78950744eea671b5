//! Finds members that have moved to other addresses.
//!
//! A member that moves reports its address to the leader, which records it in the membership. That needs a quorum, and there is
//! none if a majority moves at once. Each node therefore identifies the nodes at the addresses in its `peers`, and sends its
//! requests there until the membership has caught up. This changes only where messages go: the voters stay the same, and every
//! connection authenticates the node's ID.
//!
//! The hazard is a cloned data directory, which could give one member two votes. A new address is therefore used only if the
//! operator has put it in `peers`, no other peer claims the same ID, and the member does not respond at its recorded address.
//! A node whose own original is still running looks for no one. A cloned majority that cannot reach its originals does form a
//! second group; [`super::divergence`] keeps it away from the remaining members.

use super::core::Core;
use super::formation::has_moved;
use super::link::Link;
use super::membership::MEMBERS;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::address;
use ullage_transport::ticks;

/// The probe interval while the membership has another address for this node.
const FAST_PROBE_INTERVAL: Duration = Duration::from_millis(500);
const SLOW_PROBE_INTERVAL: Duration = Duration::from_secs(5);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub(super) async fn run(core: Arc<Core>, mut peers: Vec<String>) {
    let Some(link) = core.link.clone() else { return };
    peers.retain(|peer| !address::is_same(peer, &core.config.address));
    tokio::time::sleep(FAST_PROBE_INTERVAL).await;
    let mut applied = core.raft_metrics().last_applied;
    loop {
        let before = std::mem::replace(&mut applied, core.raft_metrics().last_applied);
        let has_quorum = applied != before || (core.is_only_member() && core.leads());
        // A probe opens a new connection to every peer. With a quorum, members that move report to the leader instead.
        if has_moved(&core)
            || link.book.has_redirects()
            || (!has_quorum && core.rounds.confirm(QUORUM_TIMEOUT).await.is_err())
        {
            probe(&core, &link, &peers).await;
        }
        let interval = if has_moved(&core) {
            FAST_PROBE_INTERVAL
        } else {
            SLOW_PROBE_INTERVAL
        };
        ticks::pause(interval).await;
    }
}

async fn probe(core: &Core, link: &Link, peers: &[String]) {
    let membership = core.membership();
    let Some(own) = membership.get_node(&core.me.node) else {
        return;
    };
    if core
        .is_running_elsewhere(core.me.node, &own.addr, &core.config.address)
        .await
    {
        return;
    }
    let responders = join_all(peers.iter().map(|peer| member_at(core, link, peer))).await;
    let mut checks = Vec::new();
    for (node, member) in membership.nodes().filter(|(node, _)| **node != core.me.node) {
        let mut claims = peers
            .iter()
            .zip(&responders)
            .filter(|(_, id)| **id == Some(*node));
        let found = claims.next().filter(|_| claims.next().is_none());
        checks.push(redirect(
            core,
            link,
            *node,
            &member.addr,
            found.map(|(peer, _)| peer.as_str()),
        ));
    }
    join_all(checks).await;
}

/// Chooses between the `recorded` address of `node` and the one at which it was `found`.
async fn redirect(core: &Core, link: &Link, node: u64, recorded: &str, found: Option<&str>) {
    let current = link.book.address(node);
    let found = found.filter(|found| *found != recorded);
    if found.is_none() && current.as_deref() == Some(recorded) {
        return;
    }
    if member_at(core, link, recorded).await == Some(node) {
        link.book.redirect(node, recorded, None);
    } else if found.is_some() && found != current.as_deref() {
        tracing::info!(target: MEMBERS, node = format!("{node:016x}"), recorded, found, "found a member at a new address");
        link.book.redirect(node, recorded, found);
    }
}

/// Returns the ID of the node at `address`, if it belongs to this incarnation of the cluster.
async fn member_at(core: &Core, link: &Link, address: &str) -> Option<u64> {
    let peer = link.identify(address).await.ok()?;
    (Some(peer.cluster) == core.me.cluster()).then_some(peer.node)
}
