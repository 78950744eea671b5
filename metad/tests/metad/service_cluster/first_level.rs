//! The format level at which a new cluster starts to serve, when one of its nodes is late.

use super::harness::{Cluster, Gateway, Vendor};
use super::{expect_rejection, renewal};
use crate::fakes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::fat::{ledger, query};
use ullage_model::rejection::Rejection;
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{MetadError, RenewSessionReply};
use ullage_protocol::routes;
use ullage_transport::client::CallError;
use ullage_transport::network::{BoxStream, Datagrams, Listener, Network, TokioNetwork};

/// Refuses outgoing connections until it is opened.
#[derive(Debug, Default)]
struct Firewall {
    is_open: AtomicBool,
}

impl Network for Firewall {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        if self.is_open.load(Ordering::SeqCst) {
            TokioNetwork.connect(address)
        } else {
            ready(Err(io::ErrorKind::ConnectionRefused.into())).boxed()
        }
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        TokioNetwork.listen(address)
    }

    fn datagrams<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Datagrams>>> {
        TokioNetwork.datagrams(address)
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<SocketAddr>> {
        TokioNetwork.resolve(address)
    }
}

/// Starts a cluster whose third node cannot report its release until its firewall is opened.
async fn start_with_late_node() -> (Cluster, Arc<Firewall>) {
    let (mut cluster, firewall) = (Cluster::plan(3), Arc::<Firewall>::default());
    cluster.start_node(0).await;
    cluster.start_node(1).await;
    cluster.start_node_on(2, firewall.clone()).await;
    fakes::eventually("the other nodes have reported their releases", async || {
        let rows = cluster.nodes[0].as_ref().unwrap().metad().rows();
        query::members(&**rows).unwrap().len() == 2
    })
    .await;
    (cluster, firewall)
}

async fn level_of_new_session(address: &str) -> u32 {
    let gateway = Gateway::new(1);
    let request = renewal(gateway.open(address).await);
    let renewed: RenewSessionReply = gateway
        .caller
        .call_with_retry(address, routes::SESSION_RENEW, &request)
        .await;
    renewed.format_level
}

async fn assert_gateways_and_vendors_must_retry(cluster: &Cluster) {
    let leader = cluster.leader_as_fake().await.metad;
    let (session, vendor) = tokio::join!(
        leader.open_session(fakes::open_request(1, "check")),
        leader.register(Vendor::new("early").registration())
    );
    for result in [session.map(drop), vendor.map(drop)] {
        assert!(
            matches!(&result, Err(MetadError::Unavailable(reason)) if reason.contains(&cluster.addresses[2])),
            "{result:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_session_of_a_new_cluster_has_the_newest_level() {
    let (cluster, firewall) = start_with_late_node().await;
    assert_gateways_and_vendors_must_retry(&cluster).await;
    firewall.is_open.store(true, Ordering::SeqCst);
    assert_eq!(level_of_new_session(&cluster.addresses[0]).await, FORMAT_LEVEL);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_cluster_reaches_the_newest_level_although_its_first_leader_restarts() {
    let (mut cluster, firewall) = start_with_late_node().await;
    assert_gateways_and_vendors_must_retry(&cluster).await;
    let leader = cluster.leader().await;
    cluster.kill_node(leader).await;
    cluster.start_node(leader).await;
    firewall.is_open.store(true, Ordering::SeqCst);
    assert_eq!(level_of_new_session(&cluster.addresses[0]).await, FORMAT_LEVEL);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_cluster_serves_at_the_first_level_while_a_node_stays_unreachable() {
    let (cluster, firewall) = start_with_late_node().await;
    assert_eq!(level_of_new_session(&cluster.addresses[0]).await, 1);
    let leader = cluster.leader_as_fake().await;
    let findings = || leader.metric("ullage_health_finding", &["format_level_initial"]);
    fakes::eventually("the level is reported", async || findings() == Some(1.0)).await;
    firewall.is_open.store(true, Ordering::SeqCst);
    cluster.wait_for_newest_level().await;
    fakes::eventually("the finding is gone", async || findings() == Some(0.0)).await;
    drop(leader);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removing_the_unreachable_node_raises_the_level_and_sets_the_wall_clock() {
    let (cluster, _firewall) = start_with_late_node().await;
    let (address, node) = (
        &cluster.addresses[0],
        cluster.nodes[2].as_ref().unwrap().metad().node(),
    );
    let _: MembersReply = Gateway::new(1)
        .caller
        .call_with_retry(address, routes::MEMBERS, &MembersRequest::Remove { node })
        .await;
    assert_eq!(level_of_new_session(address).await, FORMAT_LEVEL);
    let rows = cluster.leader_as_fake().await.metad.rows();
    assert!(
        ledger::now(&**rows, query::cluster_time(&**rows).unwrap())
            .unwrap()
            .is_some()
    );
    drop(rows);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_invited_vendor_learns_the_address_of_the_late_node() {
    let (cluster, _firewall) = start_with_late_node().await;
    for secret in [None, Some([1; 32])] {
        let result = Vendor::new("stranger")
            .try_enrol(&cluster.addresses[0], secret)
            .await;
        assert_eq!(expect_rejection(result), Rejection::NotInvited);
    }
    let token = Gateway::new(1).invite(&cluster.addresses[0], 600_000).await;
    let result = Vendor::new("invited")
        .try_enrol(&cluster.addresses[0], Some(token.secret))
        .await;
    assert!(
        matches!(&result, Err(CallError::Application(MetadError::Unavailable(reason))) if reason.contains(&cluster.addresses[2])),
        "{result:?}"
    );
    cluster.stop().await;
}
