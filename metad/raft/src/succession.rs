//! Detects that this node's group has been superseded, because the cluster was restored from a backup or
//! recovered without a majority of its nodes.
//!
//! A node that starts with the old data must not serve it alongside the new cluster. The two groups reject
//! each other's Raft messages because their ids differ, so the old node would never find out through Raft.
//! This task therefore probes the configured peers and the known members. If one of them belongs to a later
//! incarnation of the same cluster, the task quarantines this node's data directory.

use super::core::Core;
use super::link::Link;
use super::wire::PeerInfo;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::address;
use ullage_transport::ticks;

/// The probe interval shortly after startup, and while no leader is known.
const FAST_PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How long after startup the short interval applies.
const STARTUP_PERIOD: Duration = Duration::from_secs(30);
/// The probe interval otherwise.
const SLOW_PROBE_INTERVAL: Duration = Duration::from_secs(30);

/// Runs until this node's data turns out to be stale.
pub(super) async fn run(core: Arc<Core>, first: Vec<String>) {
    let Some(link) = core.link.clone() else { return };
    let started = Instant::now();
    loop {
        if let Some(successor) = find_successor(&core, &link, &first).await {
            core.health
                .mark_untrusted(superseded_by(&format!("the node at {successor}")));
            return;
        }
        let is_stable = core.leader().is_some() && started.elapsed() > STARTUP_PERIOD;
        ticks::pause(if is_stable {
            SLOW_PROBE_INTERVAL
        } else {
            FAST_PROBE_INTERVAL
        })
        .await;
    }
}

/// Returns the reason with which a superseded replica is quarantined. `successor` is a phrase.
pub fn superseded_by(successor: &str) -> String {
    format!(
        "its data is stale: the cluster was restored or recovered without it, and {successor} belongs to the new incarnation"
    )
}

/// Returns the address of a node from a later incarnation of this cluster, if one responds.
async fn find_successor(core: &Core, link: &Link, first: &[String]) -> Option<String> {
    let (cluster, founded) = core.origin()?;
    let own_address = &core.config.address;
    let mut addresses: BTreeSet<String> = first.iter().cloned().collect();
    addresses.extend(core.membership().nodes().map(|(_, node)| node.addr.clone()));
    let others: Vec<String> = addresses
        .into_iter()
        .filter(|other| !address::is_same(other, own_address))
        .collect();
    let responses = join_all(others.iter().map(|address| link.identify(address))).await;
    for peer in responses.iter().flatten() {
        super::displacement::check(core, link, peer).await;
    }
    let later = |info: &PeerInfo| info.origin == cluster && info.founded > founded;
    let mut peers = others.into_iter().zip(responses);
    peers.find_map(|(address, peer)| peer.is_ok_and(|peer| later(&peer)).then_some(address))
}
