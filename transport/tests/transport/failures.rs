//! Whether a failed call is reported as not sent or as possibly executed, and how quickly a dead peer is
//! detected.

use crate::support::{
    CallCounter, Cluster, CountingNetwork, Echo, LONG, Relay, RelayMode, Server, echo, echo_api, metad,
    target, vendor,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::Instant;
use ullage_transport::client::{CallError, Client, ClientLimits, Target};
use ullage_transport::identity::Expect;
use ullage_transport::server::ServerLimits;

const KEEP_ALIVE: Duration = Duration::from_millis(500);

fn counting_client(cluster: &Cluster, limits: ClientLimits) -> (Client, CountingNetwork) {
    let network = CountingNetwork::default();
    let credentials = cluster.credentials(vendor(3));
    (
        Client::new(Arc::new(network.clone()), credentials, limits),
        network,
    )
}

async fn wait_for_calls(calls_seen: &CallCounter, count: usize) {
    let waited = tokio::time::timeout(LONG, async {
        while calls_seen.count() < count {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    waited.await.unwrap();
}

fn hang(client: &Client, target: &Target) -> tokio::task::JoinHandle<Result<String, CallError<Echo>>> {
    let (client, target) = (client.clone(), target.clone());
    tokio::spawn(async move { echo(&client, &target, "hang").await })
}

#[tokio::test]
async fn call_is_not_sent_if_no_connection_can_be_made() {
    let cluster = Cluster::new(1);
    let limits = ClientLimits {
        connect: Duration::from_millis(500),
        ..ClientLimits::default()
    };
    let (client, _) = counting_client(&cluster, limits);
    let unresponsive = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // Avoid 127.0.0.1, where another test's server might take the port.
    let closed_port = TcpListener::bind("127.0.0.10:0").await.unwrap();
    let addresses = [
        closed_port.local_addr().unwrap(),
        unresponsive.local_addr().unwrap(),
    ]
    .map(|at| at.to_string());
    drop(closed_port);
    for address in addresses
        .iter()
        .map(String::as_str)
        .chain(["not an address", "127.0.0.1"])
    {
        let outcome = echo(&client, &target(address, Expect::AnyMetad), "hello").await;
        assert!(
            matches!(outcome, Err(CallError::NotSent { .. })),
            "{address}: {outcome:?}"
        );
    }
}

#[tokio::test]
async fn timed_out_call_has_an_unknown_outcome() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(metad(7), echo_api(&CallCounter::default())).await;
    let target = server.target(Expect::AnyMetad);
    let client = cluster.client(vendor(3));
    // Connect first, because a call that times out during the handshake is reported as not sent.
    echo(&client, &target, "connect").await.unwrap();
    let short_timeout = Duration::from_millis(200);
    let late: Result<Echo, CallError<Echo>> = client
        .call(&target, "/echo", &Echo::of("hang"), short_timeout)
        .await;
    assert!(matches!(late, Err(CallError::Unknown { .. })), "{late:?}");
    server.stop().await;
}

#[tokio::test]
async fn broken_connection_gives_an_unknown_outcome_and_the_next_call_reconnects() {
    let cluster = Cluster::new(1);
    let calls_seen = CallCounter::default();
    let server = cluster.serve(metad(7), echo_api(&calls_seen)).await;
    let relay = Relay::to(&server.address).await;
    let (client, network) = counting_client(&cluster, ClientLimits::default());
    let target = target(&relay.address, Expect::AnyMetad);
    let hanging = hang(&client, &target);
    wait_for_calls(&calls_seen, 1).await;
    relay.set_mode(RelayMode::Cut);
    let outcome = hanging.await.unwrap();
    assert!(matches!(outcome, Err(CallError::Unknown { .. })), "{outcome:?}");
    echo(&client, &target, "hello").await.unwrap();
    assert_eq!(network.connects(), 2);
    server.stop().await;
}

#[tokio::test]
async fn dead_peer_is_detected_and_the_next_call_reconnects() {
    let cluster = Cluster::new(1);
    let calls_seen = CallCounter::default();
    let server = cluster.serve(metad(7), echo_api(&calls_seen)).await;
    let relay = Relay::to(&server.address).await;
    let limits = ClientLimits {
        keep_alive: KEEP_ALIVE,
        ..ClientLimits::default()
    };
    let (client, network) = counting_client(&cluster, limits);
    let target = target(&relay.address, Expect::AnyMetad);
    let hanging = hang(&client, &target);
    wait_for_calls(&calls_seen, 1).await;
    // A call may take a long time as long as the peer is alive.
    tokio::time::sleep(3 * KEEP_ALIVE).await;
    assert!(!hanging.is_finished());
    let blackholed_at = Instant::now();
    relay.set_mode(RelayMode::Blackhole);
    let outcome = hanging.await.unwrap();
    assert!(matches!(outcome, Err(CallError::Unknown { .. })), "{outcome:?}");
    let detected_after = blackholed_at.elapsed();
    assert!(
        detected_after < 2 * KEEP_ALIVE + Duration::from_secs(1),
        "{detected_after:?}"
    );
    echo(&client, &target, "hello").await.unwrap();
    assert_eq!(network.connects(), 2);
    // Abort the server rather than wait for its end of the dead connection to close.
    server.task.abort();
}

#[tokio::test]
async fn client_reconnects_to_a_restarted_service_without_a_failed_call() {
    let cluster = Cluster::new(1);
    let (client, network) = counting_client(&cluster, ClientLimits::default());
    let start = |address: String| {
        let router = echo_api(&CallCounter::default()).into_router();
        let credentials = cluster.credentials(metad(7));
        async move { Server::start(&address, credentials, router, ServerLimits::default()).await }
    };
    // Avoid 127.0.0.1, where an outgoing connection might take the port while the service is down.
    let mut server = start("127.0.0.9:0".to_owned()).await;
    for round in 1..=5 {
        let address = server.address.clone();
        echo(&client, &target(&address, Expect::AnyMetad), "hello")
            .await
            .unwrap();
        assert_eq!(network.connects(), round);
        server.stop().await;
        server = start(address).await;
    }
    server.stop().await;
}

#[tokio::test]
async fn channels_do_not_share_connections() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(metad(7), echo_api(&CallCounter::default())).await;
    let (client, network) = counting_client(&cluster, ClientLimits::default());
    for channel in 0..3 {
        let mut target = server.target(Expect::AnyMetad);
        target.channel = channel;
        echo(&client, &target, "hello").await.unwrap();
        echo(&client, &target, "again").await.unwrap();
    }
    assert_eq!(network.connects(), 3);
    server.stop().await;
}
