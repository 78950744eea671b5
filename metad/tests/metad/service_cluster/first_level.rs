//! The format level at which a new cluster starts to serve, when one of its nodes is late.

use super::harness::{Cluster, Gateway};
use super::renewal;
use crate::fakes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::fat::{ledger, query};
use ullage_protocol::metad::RenewSessionReply;
use ullage_protocol::routes;
use ullage_transport::network::{BoxStream, Datagrams, Listener, Network, TokioNetwork};

/// Refuses outgoing connections.
#[derive(Debug)]
struct Firewall;

impl Network for Firewall {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        ready(Err(io::ErrorKind::ConnectionRefused.into())).boxed()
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

/// Starts a cluster whose third node cannot report its release.
async fn start_with_late_node() -> Cluster {
    let mut cluster = Cluster::plan(3);
    cluster.start_node(0).await;
    cluster.start_node(1).await;
    cluster.start_node_on(2, Arc::new(Firewall)).await;
    fakes::eventually("the other nodes have reported their releases", async || {
        let rows = cluster.nodes[0].as_ref().unwrap().metad().rows();
        query::members(&**rows).unwrap().len() == 2
    })
    .await;
    cluster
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_cluster_has_the_newest_level_and_a_wall_clock_while_a_node_is_unreachable() {
    let cluster = start_with_late_node().await;
    assert_eq!(level_of_new_session(&cluster.addresses[0]).await, FORMAT_LEVEL);
    let rows = cluster.leader_as_fake().await.metad.rows();
    assert!(
        ledger::now(&**rows, query::cluster_time(&**rows).unwrap())
            .unwrap()
            .is_some()
    );
    drop(rows);
    cluster.stop().await;
}
