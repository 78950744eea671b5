//! Which state survives a leader change, and which state a new leader must collect again.

use super::harness::{Cluster, Gateway as Remote};
use super::{bucket, renewal};
use crate::fakes::{self, Gateway, Vendor, eventually};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{
    EmptyMessage, MetadError, QueryReply, RenewSessionReply, StatusReply, SubmitReply,
};
use ullage_protocol::routes;
use ullage_transport::client::CallError;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_survive_leader_failover() {
    let mut cluster = Cluster::start(3).await;
    let gateway = Remote::new(1);
    let first = cluster.leader().await;
    let session = gateway.open(&cluster.addresses[first]).await;
    let created: SubmitReply = gateway
        .caller
        .call(
            &cluster.addresses[first],
            routes::SUBMIT,
            &bucket(session, 0, "before"),
        )
        .await
        .unwrap();
    assert!(matches!(created.reply, Reply::Bucket(_)));
    let survivor = cluster.follower().await;
    let changes = |cluster: &Cluster| cluster.metric(survivor, "ullage_metad_raft_leader_changes_total", "");
    let before = changes(&cluster);
    cluster.kill_node(first).await;
    let began = Instant::now();
    let address = cluster.addresses[survivor].clone();
    // A sequence number is decided only once, regardless of which node is the leader and how often it is
    // submitted.
    let after: SubmitReply = gateway
        .caller
        .call_with_retry(&address, routes::SUBMIT, &bucket(session, 1, "after"))
        .await;
    assert!(matches!(after.reply, Reply::Bucket(_)), "{after:?}");
    assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    let second = cluster.leader().await;
    assert_ne!(second, first);
    eventually("the leader change is counted", async || {
        changes(&cluster) > before
    })
    .await;
    let spare = |cluster: &Cluster| cluster.metric(second, "ullage_metad_raft_spare_voters", "");
    eventually("the leader reports no spare voters", async || {
        spare(&cluster) == 0.0
    })
    .await;
    let again: SubmitReply = gateway
        .caller
        .call_with_retry(&address, routes::SUBMIT, &bucket(session, 0, "before"))
        .await;
    assert_eq!(again.reply, created.reply, "the stored outcome must be returned");
    let _: RenewSessionReply = gateway
        .caller
        .call_with_retry(&address, routes::SESSION_RENEW, &renewal(session))
        .await;
    cluster.start_node(first).await;
    cluster.wait_until_ready().await;
    let found: QueryReply = gateway
        .caller
        .call_with_retry(
            &cluster.addresses[first],
            routes::QUERY,
            &Query::Bucket("after".to_owned()),
        )
        .await;
    assert!(
        matches!(found.response, QueryResponse::Bucket(Some(_))),
        "the node must see the write made while it was offline"
    );
    if cluster.leader().await == second {
        eventually("the restarted node counts as a spare voter", async || {
            spare(&cluster) == 1.0
        })
        .await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_a_quorum_serves_no_requests() {
    let mut cluster = Cluster::start(3).await;
    let gateway = Remote::new(1);
    let leader = cluster.leader().await;
    let session = gateway.open(&cluster.addresses[leader]).await;
    let others: Vec<usize> = cluster
        .running()
        .map(|(at, _)| at)
        .filter(|at| *at != leader)
        .collect();
    for at in &others {
        cluster.kill_node(*at).await;
    }
    let address = &cluster.addresses[leader].clone();
    let queried: Result<QueryReply, _> = gateway
        .caller
        .call(address, routes::QUERY, &Query::Bucket("none".to_owned()))
        .await;
    assert!(
        matches!(&queried, Err(CallError::Application(MetadError::Unavailable(reason))) if !reason.contains("just been created")),
        "{queried:?}"
    );
    let renewed: Result<RenewSessionReply, _> = gateway
        .caller
        .call(address, routes::SESSION_RENEW, &renewal(session))
        .await;
    assert!(renewed.is_err(), "{renewed:?}");
    let written: Result<SubmitReply, _> = gateway
        .caller
        .call(address, routes::SUBMIT, &bucket(session, 0, "none"))
        .await;
    assert!(
        matches!(
            written,
            Err(CallError::Application(
                MetadError::Unknown(_) | MetadError::Unavailable(_)
            ))
        ),
        "{written:?}"
    );
    for at in others {
        cluster.start_node(at).await;
    }
    cluster.wait_until_ready().await;
    let resolved: SubmitReply = gateway
        .caller
        .call_with_retry(
            address,
            routes::RESOLVE,
            &ullage_protocol::metad::ResolveRequest { session, sequence: 0 },
        )
        .await;
    let known = matches!(resolved.reply, Reply::Abandoned | Reply::Bucket(_));
    assert!(known, "{resolved:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leader_orders_no_deletions_until_sessions_have_reported() {
    let cluster = Cluster::start(3).await;
    let node = cluster.leader_as_fake().await;
    let vendors = [
        Vendor::register(&node, "a", fakes::GIB).await,
        Vendor::register(&node, "b", fakes::GIB).await,
    ];
    for vendor in &vendors {
        vendor.heartbeat(&node).await;
    }
    let gateway = Gateway::open(&node).await;
    let fat = gateway.allocate(&node, 64 << 20).await;
    let issuers: BTreeSet<_> = [fat.rows[0].access_token.issuer].into();
    gateway
        .put(&node, "key", fat.lease, &[&vendors[0], &vendors[1]])
        .await;
    let deleted_at = gateway.delete(&node, "key").await;
    gateway.renew(&node, deleted_at + 1).await.unwrap();
    eventually("the first leader orders the deletion", async || {
        !vendors[0].report(&node).await.unwrap().deletions.is_empty()
    })
    .await;
    let before = node.cluster_time();
    let term = node.metad.status().unwrap().term;
    node.metad.step_down(Duration::from_secs(20)).await;
    let deposed = vendors[0].report(&node).await;
    assert!(
        matches!(deposed, Err(MetadError::NotLeader { .. })),
        "a deposed leader must not issue orders: {deposed:?}"
    );
    drop(node);

    let node = cluster.leader_as_fake().await;
    let mut reply = None;
    eventually("the new leader responds", async || {
        reply = vendors[0].report(&node).await.ok();
        reply.is_some()
    })
    .await;
    let reply = reply.unwrap();
    assert!(reply.term > term);
    assert_eq!(
        reply.deletions,
        [],
        "the new leader does not know yet which reads are in progress"
    );
    assert!(reply.cluster_time >= before);
    // The other vendor has not reported its free space to the new leader yet. There may be enough, so the
    // request waits instead of failing.
    let allocation = node.metad.allocate(gateway.allocate_request(1 << 20));
    let (fat, _) = tokio::join!(allocation, vendors[1].report(&node));
    let fat = fat.unwrap();
    assert!(
        !issuers.contains(&fat.rows[0].access_token.issuer),
        "the new leader must sign with its own key"
    );
    let reply = vendors[0].report(&node).await.unwrap();
    assert!(
        reply.issuers.contains(&fat.rows[0].access_token.issuer)
            && issuers.iter().all(|key| reply.issuers.contains(key))
    );
    gateway.renew(&node, deleted_at).await.unwrap();
    assert_eq!(vendors[0].report(&node).await.unwrap().deletions, []);
    gateway.renew(&node, deleted_at + 1).await.unwrap();
    assert_eq!(vendors[0].report(&node).await.unwrap().deletions.len(), 1);
    for vendor in &vendors {
        vendor.heartbeat(&node).await;
        vendor.heartbeat(&node).await;
        assert!(vendor.stored_copies.lock().is_empty());
    }
    drop(node);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_member_is_no_longer_advertised_but_its_access_tokens_stay_valid() {
    let mut cluster = Cluster::start(3).await;
    let gateway = Remote::new(1);
    let follower = cluster.follower().await;
    let node = cluster.nodes[follower].as_ref().unwrap().metad().node();
    let address = cluster.addresses[cluster.leader().await].clone();
    eventually("every node has published its address", async || {
        gateway.invite(&address, 1000).await.metad.len() == 3
    })
    .await;
    cluster.stop_node(follower).await;
    let remove = MembersRequest::Remove { node };
    let left: MembersReply = gateway
        .caller
        .call(&address, routes::MEMBERS, &remove)
        .await
        .unwrap();
    assert!(left.members.iter().all(|member| member.node != node) && left.members.len() == 2);
    eventually("the removed node's address is no longer advertised", async || {
        gateway.invite(&address, 1000).await.metad.len() == 2
    })
    .await;
    let status: StatusReply = gateway
        .caller
        .call(&address, routes::STATUS, &EmptyMessage)
        .await
        .unwrap();
    assert_eq!(
        status.issuers.len(),
        3,
        "the removed node's access tokens must stay valid until they expire"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_leader_transfers_leadership_and_keeps_its_member_row() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let term = |cluster: &Cluster| {
        let node = cluster.running().next().unwrap().1;
        node.metad().status().unwrap().term
    };
    let before = term(&cluster);
    cluster.stop_node(leader).await;
    let next = cluster.leader().await;
    assert_ne!(next, leader);
    assert_eq!(
        term(&cluster),
        before + 1,
        "the transfer must take one election, without waiting for a timeout"
    );
    eventually("the new leader has all member rows", async || {
        let node = cluster.nodes[next].as_ref().unwrap();
        node.metad().status().unwrap().issuers.len() == 3
    })
    .await;
    cluster.start_node(leader).await;
    cluster.wait_until_ready().await;
    cluster.stop().await;
}
