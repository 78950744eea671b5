//! Direct calls from the process of a replica: which ones it serves, and what happens when it stops, lags, is cut off, removed or rebuilt.

use super::harness::{Cluster, Gateway, Vendor, certificate_authority};
use super::{bucket, renewal};
use crate::fakes::{self, eventually};
use crate::raft_cluster::network::{FaultyNetwork, NetworkFaults};
use futures::FutureExt as _;
use std::sync::Arc;
use std::time::SystemTime;
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::calls;
use ullage_protocol::members::MembersRequest;
use ullage_protocol::metad::MetadError;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::{CERTIFICATE_LIFETIME, Credentials};
use ullage_transport::identity::Identity;
use ullage_transport::metad_call::erase;
use ullage_transport::metad_nodes::MetadNodes;
use ullage_transport::network::TokioNetwork;

fn credentials(identity: Identity) -> Credentials {
    Credentials::issued_by(&certificate_authority(), identity, SystemTime::now()).unwrap()
}

/// Returns a client in the process of node `at`. Without `addresses`, only its direct calls can succeed.
fn client(cluster: &Cluster, at: usize, credentials: Credentials, addresses: &[String]) -> MetadNodes {
    let client = Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default());
    let nodes = MetadNodes::new(client, 0, addresses.to_vec(), Box::new(|| 0));
    nodes.prefer_direct(cluster.direct[at].clone());
    nodes
}

fn gateway(cluster: &Cluster, at: usize, addresses: &[String]) -> MetadNodes {
    client(cluster, at, credentials(Identity::Gateway(1)), addresses)
}

async fn has_bucket(gateway: &MetadNodes, name: &str) -> Result<bool, MetadError> {
    let reply = gateway
        .call(calls::QUERY, &Query::Bucket(name.to_owned()))
        .await?;
    Ok(matches!(reply.response, QueryResponse::Bucket(Some(_))))
}

/// Waits until `gateway` gets a response, which must show the bucket.
async fn expect_bucket(gateway: &MetadNodes, name: &str) {
    eventually("a query succeeds", async || {
        let found = has_bucket(gateway, name).await;
        assert_ne!(found, Ok(false), "a stale read lacks the bucket {name}");
        found.is_ok()
    })
    .await;
}

/// Submits the command until it is decided. A sequence is decided only once.
async fn create_bucket(gateway: &MetadNodes, session: SessionId, sequence: u64, name: &str) {
    eventually("the bucket is created", async || {
        let result = gateway
            .call(calls::SUBMIT, &bucket(session, sequence, name))
            .await;
        result.is_ok_and(|reply| matches!(reply.reply, Reply::Bucket(_)))
    })
    .await;
}

/// Whether the replica leaves a query to the network without delaying it.
fn declines_queries(gateway: &MetadNodes) -> bool {
    let query = Query::Bucket("any".to_owned());
    let offered = gateway
        .send_direct(&erase(calls::QUERY, &query), None, None)
        .now_or_never();
    offered.is_some_and(|offered| offered.is_continue())
}

/// Starts three nodes on a network that can fail, and opens a session.
async fn start_with_faults() -> (Cluster, NetworkFaults, SessionId) {
    let mut cluster = Cluster::plan(3);
    let faults = NetworkFaults::default();
    for (node, address) in cluster.addresses.iter().enumerate() {
        faults.register_listener(address, node);
    }
    for node in 0..3 {
        let faults = faults.clone();
        cluster
            .start_node_on(node, Arc::new(FaultyNetwork { node, faults }))
            .await;
    }
    cluster.wait_until_ready().await;
    cluster.wait_for_newest_level().await;
    let leader = cluster.leader().await;
    let session = Gateway::new(1).open(&cluster.addresses[leader]).await;
    (cluster, faults, session)
}

/// Starts three nodes, opens a session, and cuts the leader off from the other two.
async fn start_and_cut_off_leader() -> (Cluster, usize, SessionId) {
    let (cluster, faults, session) = start_with_faults().await;
    let leader = cluster.leader().await;
    let direct = gateway(&cluster, leader, &[]);
    create_bucket(&direct, session, 0, "before").await;
    expect_bucket(&direct, "before").await;
    expect_bucket(&gateway(&cluster, (leader + 1) % 3, &[]), "before").await;
    eventually("the leader accepts direct calls", async || {
        direct.call(calls::SESSION_RENEW, &renewal(session)).await.is_ok()
    })
    .await;
    for other in 1..3 {
        faults.partition(leader, (leader + other) % 3);
    }
    (cluster, leader, session)
}

fn others(cluster: &Cluster, at: usize) -> Vec<String> {
    let mut addresses = cluster.addresses.clone();
    addresses.remove(at);
    addresses
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn direct_calls_survive_an_election_and_a_rebuild_of_the_replica() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    let direct = gateway(&cluster, first, &[]);
    let with_network = gateway(&cluster, first, &cluster.addresses);
    let session = Gateway::new(1).open(&cluster.addresses[first]).await;
    create_bucket(&direct, session, 0, "first").await;

    let stopped = Arc::downgrade(cluster.nodes[first].as_ref().unwrap().metad());
    cluster.stop_node(first).await;
    assert!(
        stopped.upgrade().is_none(),
        "the handle must not keep the replica open"
    );
    assert!(has_bucket(&direct, "first").await.is_err());
    create_bucket(&with_network, session, 1, "second").await;
    create_bucket(
        &gateway(&cluster, cluster.leader().await, &[]),
        session,
        2,
        "third",
    )
    .await;

    std::fs::remove_dir_all(cluster.path(first)).unwrap();
    cluster.start_node(first).await;
    expect_bucket(&with_network, "third").await;
    expect_bucket(&direct, "third").await;
    let request = bucket(session, 3, "fourth");
    let offered = direct
        .send_direct(&erase(calls::SUBMIT, &request), None, None)
        .await;
    assert!(offered.is_continue(), "a follower leaves commands to the network");
    create_bucket(&with_network, session, 3, "fourth").await;
    expect_bucket(&direct, "fourth").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_is_cut_off_serves_no_stale_read() {
    let (cluster, leader, session) = start_and_cut_off_leader().await;
    let direct = gateway(&cluster, leader, &[]);
    let unconfirmed = has_bucket(&direct, "before").await;
    assert!(unconfirmed.is_err(), "{unconfirmed:?}");

    let with_network = gateway(&cluster, leader, &others(&cluster, leader));
    create_bucket(&with_network, session, 1, "after").await;
    assert!(declines_queries(&direct));
    expect_bucket(&with_network, "after").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_follower_serves_no_stale_read_and_resumes_once_it_has_caught_up() {
    let (cluster, faults, session) = start_with_faults().await;
    let follower = cluster.follower().await;
    let direct = gateway(&cluster, follower, &[]);
    let with_network = gateway(&cluster, follower, &others(&cluster, follower));
    create_bucket(&with_network, session, 0, "before").await;
    expect_bucket(&direct, "before").await;

    // The follower still gets read indexes from the leader, but no entries.
    for other in 1..3 {
        faults.drop_requests(follower, (follower + other) % 3);
    }
    create_bucket(&with_network, session, 1, "after").await;
    let lagging = has_bucket(&direct, "after").await;
    assert!(lagging.is_err(), "{lagging:?}");
    assert!(declines_queries(&direct));
    expect_bucket(&with_network, "after").await;

    faults.heal();
    expect_bucket(&direct, "after").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_replica_serves_no_stale_read() {
    let cluster = Cluster::start(3).await;
    let removed = cluster.follower().await;
    let direct = gateway(&cluster, removed, &[]);
    let with_network = gateway(&cluster, removed, &others(&cluster, removed));
    let session = Gateway::new(1).open(&cluster.addresses[removed]).await;
    create_bucket(&with_network, session, 0, "before").await;
    expect_bucket(&direct, "before").await;

    let node = cluster.nodes[removed].as_ref().unwrap().metad().node();
    let removal = MembersRequest::Remove { node };
    with_network.call(calls::MEMBERS, &removal).await.unwrap();
    // The leader may replicate a few more entries before it closes the stream.
    let mut sequence = 0;
    eventually("the removed replica fails a query", async || {
        sequence += 1;
        let name = format!("after-{sequence}");
        create_bucket(&with_network, session, sequence, &name).await;
        let found = has_bucket(&direct, &name).await;
        assert_ne!(found, Ok(false), "a stale read lacks the bucket {name}");
        found.is_err()
    })
    .await;
    assert!(declines_queries(&direct));
    expect_bucket(&with_network, "after-1").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_declines_calls_while_it_is_rebuilt() {
    let (mut cluster, faults, session) = start_with_faults().await;
    let rebuilt = cluster.follower().await;
    let direct = gateway(&cluster, rebuilt, &[]);
    let with_network = gateway(&cluster, rebuilt, &others(&cluster, rebuilt));
    create_bucket(&with_network, session, 0, "before").await;
    expect_bucket(&direct, "before").await;

    cluster.kill_node(rebuilt).await;
    std::fs::remove_dir_all(cluster.path(rebuilt)).unwrap();
    for other in 1..3 {
        faults.drop_requests(rebuilt, (rebuilt + other) % 3);
    }
    let network = FaultyNetwork {
        node: rebuilt,
        faults: faults.clone(),
    };
    cluster.start_node_on(rebuilt, Arc::new(network)).await;
    assert!(declines_queries(&direct));
    create_bucket(&with_network, session, 1, "during").await;
    expect_bucket(&with_network, "during").await;
    assert!(declines_queries(&direct));

    faults.heal();
    expect_bucket(&direct, "during").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_with_an_unknown_outcome_is_not_sent_over_the_network() {
    let (mut cluster, leader, session) = start_and_cut_off_leader().await;
    let with_network = gateway(&cluster, leader, &others(&cluster, leader));
    let request = bucket(session, 1, "unknown");
    let call = calls::SUBMIT.with_timeout(fakes::TIMEOUT);
    let mut submitting = Box::pin(with_network.call(call, &request));
    assert!(submitting.as_mut().now_or_never().is_none());

    // The caller does not poll its call while the replica stops.
    let stopped = Arc::downgrade(cluster.nodes[leader].as_ref().unwrap().metad());
    cluster.kill_node(leader).await;
    assert!(
        stopped.upgrade().is_none(),
        "a call in flight must not keep the replica open"
    );
    create_bucket(&with_network, session, 2, "after").await;
    let result = submitting.await;
    assert!(matches!(result, Err(MetadError::Unknown(_))), "{result:?}");
    assert_eq!(has_bucket(&with_network, "unknown").await, Ok(false));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn direct_calls_check_the_callers_identity_and_are_counted() {
    let cluster = Cluster::start(1).await;
    let address = &cluster.addresses[0];
    let session = Gateway::new(1).open(address).await;
    let request = bucket(session, 0, "owned");
    let stranger = client(&cluster, 0, credentials(Identity::Gateway(2)), &[]);
    let result = stranger.call(calls::SUBMIT, &request).await;
    assert!(matches!(result, Err(MetadError::Refused(_))), "{result:?}");
    gateway(&cluster, 0, &[])
        .call(calls::SUBMIT, &request)
        .await
        .unwrap();
    assert_eq!(cluster.metric(0, "ullage_metad_calls_total", "/v1/submit"), 2.0);

    let token = Gateway::new(1).invite(address, 600_000).await;
    let (vendor, _) = Vendor::new("one")
        .try_enrol(address, Some(token.secret))
        .await
        .unwrap();
    let identity = Identity::Vendor(vendor);
    let heartbeat = Heartbeat::new(vendor, vec![fakes::device(1 << 30)]);
    let own = client(&cluster, 0, credentials(identity), &[]);
    own.call(calls::HEARTBEAT, &heartbeat).await.unwrap();
    assert!(
        has_bucket(&own, "owned").await.is_err(),
        "only gateways may query"
    );

    let forwarder = client(&cluster, 0, credentials(Identity::Metad(1)), &[]);
    let offered = forwarder
        .send_direct(&erase(calls::MEMBERS, &MembersRequest::List), None, None)
        .await;
    assert!(
        offered.is_continue(),
        "a metadata node may only forward this call"
    );

    let now = SystemTime::now();
    let other_ca = CertificateAuthority::derive(&ClusterSecret::new([8; 32])).unwrap();
    let rejected = [
        credentials(Identity::Vendor(VendorId(vendor.0 + 1))),
        credentials(Identity::Gateway(1)),
        Credentials::issued_by(&other_ca, identity, now).unwrap(),
        Credentials::issued_by(&certificate_authority(), identity, now - CERTIFICATE_LIFETIME * 2).unwrap(),
    ];
    for credentials in rejected {
        let caller = client(&cluster, 0, credentials.clone(), &[]);
        let offered = caller
            .send_direct(&erase(calls::HEARTBEAT, &heartbeat), None, None)
            .await;
        assert!(offered.is_continue(), "{credentials:?}");
    }
    cluster.stop().await;
}
