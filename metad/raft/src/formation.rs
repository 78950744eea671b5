//! Cluster formation: how a node becomes a member of a Raft group.
//!
//! If all listed peers report that they are empty, the first one bootstraps the cluster, and the others join
//! it when they receive its first message. A node that starts later requests to join, and a member that
//! returns at another address reports the new address to the leader; see also [`super::discovery`].
//!
//! The main hazard is a second cluster. An empty node therefore never bootstraps while any peer is
//! unreachable or already initialised, or if any of their machines holds other data of a
//! cluster. It also waits for the operator if a peer was adopted by a cluster
//! whose founder has disappeared. A node that was removed from the cluster does not rejoin automatically.
//!
//! The nodes do not need to compare their cluster secrets, because they cannot connect to each other with
//! different ones.

use super::core::{Core, stopped};
use super::link::{ConnectionKind, Link};
use super::membership::MEMBERS;
use super::wire::{JOIN, JoinAnnouncement, LOST_ORIGIN, PeerInfo};
use futures::future::join_all;
use openraft::impls::BasicNode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_metad_store::{Error, NO_CLUSTER};
use ullage_model::address;
use ullage_transport::ticks;

/// How often a node that is not yet a member polls its peers.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often a member without a leader announces its address.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);
/// How often the reason for waiting is logged as a warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// The poll interval of a leader without other members, which has no leader to lose.
const ALONE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the leader may take to record a node's address.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a node still has to wait before it is part of a group.
enum FormationStatus {
    /// The node is waiting, for this reason.
    Waiting(String),
    Done,
}

/// Makes this node a member of a group, and keeps the group informed of its address.
pub(super) async fn run(core: Arc<Core>, first: Vec<String>) {
    let Some(link) = core.link.clone() else { return };
    let mut warned = Instant::now();
    let mut has_reported_loss = false;
    let mut leader_seen = Instant::now();
    let mut is_settled = false;
    loop {
        if is_settled && core.is_only_member() {
            ticks::pause(ALONE_POLL_INTERVAL).await;
        } else {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        is_settled = core.leader().is_some() && !has_moved(&core);
        if is_settled {
            leader_seen = Instant::now();
            warned = leader_seen;
            continue;
        }
        let status = match core.initialised().await {
            Ok(false) => form(&core, &link, &first).await,
            Ok(true) if leader_seen.elapsed() < ANNOUNCE_INTERVAL && !has_moved(&core) => {
                Ok(FormationStatus::Done)
            }
            Ok(true) => {
                leader_seen = Instant::now();
                announce(&core, &link, &first).await
            }
            Err(_) => return,
        };
        let message = match status {
            Ok(FormationStatus::Done) => continue,
            Ok(FormationStatus::Waiting(message)) => message,
            Err(error @ Error::MetadataMissing { .. }) if !has_reported_loss => {
                has_reported_loss = true;
                tracing::error!(%error, "all metadata nodes are empty");
                continue;
            }
            Err(error) => error.to_string(),
        };
        tracing::debug!(reason = message, "this node is not part of a Raft group yet");
        if warned.elapsed() > WARNING_INTERVAL {
            warned = Instant::now();
            tracing::warn!(reason = message, "this node is still not part of a Raft group");
        }
    }
}

/// Whether the membership lists this node under a different address.
pub(super) fn has_moved(core: &Core) -> bool {
    let membership = core.membership();
    let listed = membership.get_node(&core.me.node);
    listed.is_some_and(|node| node.addr != core.config.address)
}

/// Runs one step for an empty node: bootstraps a cluster, joins one, or waits for the founder.
async fn form(core: &Arc<Core>, link: &Link, first: &[String]) -> Result<FormationStatus, Error> {
    let mine = &core.config.address;
    if core.restored().is_some() {
        tracing::warn!("this node founds the recovered or restored cluster as its only member");
        core.found_alone().await?;
        return Ok(FormationStatus::Done);
    }
    let others: Vec<&String> = first
        .iter()
        .filter(|other| !address::is_same(other, mine))
        .collect();
    let responses = join_all(others.iter().map(|address| link.identify(address))).await;
    let peers: Vec<(&String, Result<PeerInfo, Error>)> = others.into_iter().zip(responses).collect();
    // Never create a second cluster. Prefer a peer that knows a leader, because a removed node knows none.
    let reachable = peers.iter().filter_map(|(_, response)| response.as_ref().ok());
    let initialised = reachable.filter(|peer| peer.initialised);
    if let Some(peer) = initialised.max_by_key(|peer| peer.leader.is_some()) {
        return join(core, link, peer).await;
    }
    for (address, response) in &peers {
        let Ok(peer) = response else { continue };
        if peer.node == core.me.node {
            let reason = format!("{address} is this node itself, but its advertised address is {mine}");
            return Err(Error::Setting { key: "peers", reason });
        }
        if peer.cluster != NO_CLUSTER && core.me.cluster() != Some(peer.cluster) {
            // That cluster's founder was lost before it had initialised the group. Only an operator can know
            // that nothing else remains of it.
            let message = format!(
                "{address} was adopted by a cluster that no peer is running; waiting for its data directory (for `ullage node`, only DATA/metad) to be emptied"
            );
            return Ok(FormationStatus::Waiting(message));
        }
    }
    if first
        .first()
        .is_none_or(|founder| !address::is_same(founder, mine))
    {
        let founder = first.first().map_or("the first peer", String::as_str);
        let mut message =
            format!("waiting for {founder} to bootstrap the cluster, or for an existing cluster to join");
        let first_error = peers.iter().find_map(|(_, response)| response.as_ref().err());
        if let Some(error) = first_error {
            message = format!("{message}; {error}");
        }
        return Ok(FormationStatus::Waiting(message));
    }
    let mut members = BTreeMap::from([(core.me.node, BasicNode::new(mine))]);
    let mut cluster_data = core.data.cluster_data().map(|path| path.display().to_string());
    for (address, response) in peers {
        let peer = match response {
            Ok(peer) => peer,
            Err(error) => return Ok(FormationStatus::Waiting(error.to_string())),
        };
        if peer.origin == LOST_ORIGIN {
            cluster_data.get_or_insert_with(|| format!("the data on {address}"));
        }
        members.insert(peer.node, BasicNode::new(address));
    }
    let listed: BTreeSet<&String> = first.iter().collect();
    if members.len() != listed.len() {
        let reason = "two of the addresses belong to the same node".to_owned();
        return Err(Error::Setting { key: "peers", reason });
    }
    if !core.config.bootstrap {
        return Ok(FormationStatus::Waiting(
            "all peers are empty, and this node may not bootstrap a new cluster; check that the data directories are correct and mounted"
                .to_owned(),
        ));
    }
    if let Some(data) = cluster_data {
        return Err(Error::MetadataMissing {
            path: core.data.path().to_owned(),
            data,
        });
    }
    // A node that was interrupted here reuses the cluster id that it had generated.
    let cluster = core.me.cluster().unwrap_or(core.data.fresh_cluster());
    core.adopt(cluster).await?;
    tracing::info!(
        target: MEMBERS,
        cluster = format!("{cluster:032x}"),
        members = members.len(),
        "bootstrapping a new cluster"
    );
    core.raft.initialize(members).await.map_err(stopped)?;
    Ok(FormationStatus::Done)
}

/// Requests to join the group that `peer` belongs to.
async fn join(core: &Core, link: &Link, peer: &PeerInfo) -> Result<FormationStatus, Error> {
    if let Some(cluster) = core.me.cluster()
        && cluster != peer.cluster
    {
        return Err(Error::OtherCluster {
            path: core.data.path().to_path_buf(),
            found: format!("{cluster:032x}"),
            expected: format!("{:032x}", peer.cluster),
        });
    }
    let is_listed = peer
        .members
        .iter()
        .any(|(node, address)| *node == core.me.node && *address == core.config.address);
    if is_listed {
        return Ok(FormationStatus::Waiting(
            "waiting for the leader's first message".to_owned(),
        ));
    }
    let Some((leader, address)) = &peer.leader else {
        let message = "waiting for the cluster to elect a leader. If a majority of its nodes is lost, run `ullage metad --recover-alone` on a remaining node, or start them with --restore-from";
        return Ok(FormationStatus::Waiting(message.to_owned()));
    };
    send_address(core, link, peer.cluster, *leader, address).await?;
    Ok(FormationStatus::Waiting(
        "waiting for the leader's first message".to_owned(),
    ))
}

/// Finds the leader and announces this node's address. Used by a member that has no leader, or that is listed
/// under a different address.
async fn announce(core: &Core, link: &Link, first: &[String]) -> Result<FormationStatus, Error> {
    let membership = core.membership();
    let mut addresses: BTreeSet<String> = first.iter().cloned().collect();
    addresses.extend(membership.nodes().map(|(_, node)| node.addr.clone()));
    addresses.remove(&core.config.address);
    let cluster = core.me.cluster().unwrap_or(NO_CLUSTER);
    if core.leads() {
        core.join(core.me.node, core.config.address.clone()).await?;
        return Ok(FormationStatus::Done);
    }
    let responses = join_all(addresses.iter().map(|address| link.identify(address))).await;
    let same_cluster = responses.iter().flatten().filter(|peer| peer.cluster == cluster);
    let mut with_leader = same_cluster.filter_map(|peer| peer.leader.clone().map(|leader| (peer, leader)));
    let Some((peer, (leader, address))) = with_leader.next() else {
        return Ok(FormationStatus::Waiting("waiting for a leader".to_owned()));
    };
    if !peer.members.iter().any(|(node, _)| *node == core.me.node) {
        // A removed node does not rejoin automatically.
        let mine = &core.config.address;
        return Ok(FormationStatus::Waiting(format!(
            "this node was removed from the cluster; to add it again, run `ullage admin metad add {mine}` or start it with an empty data directory (for `ullage node`, empty only DATA/metad)"
        )));
    }
    if leader != core.me.node {
        send_address(core, link, cluster, leader, &address).await?;
    }
    Ok(FormationStatus::Waiting(
        "waiting for messages from the leader".to_owned(),
    ))
}

/// Sends this node's address to the leader.
async fn send_address(
    core: &Core,
    link: &Link,
    cluster: u128,
    leader: u64,
    address: &str,
) -> Result<(), Error> {
    let target = link.target(leader, address, ConnectionKind::Other);
    let mut head = link.head(leader);
    head.cluster = cluster;
    let body = JoinAnnouncement {
        address: core.config.address.clone(),
    };
    let result = link.send::<_, ()>(head, &target, JOIN, body, JOIN_TIMEOUT).await;
    result.map_err(|error| Error::Peer {
        action: "join",
        address: address.to_owned(),
        reason: error.to_string(),
    })
}
