//! Mutual authentication, over loopback sockets.

use crate::support::{
    self, CallCounter, Cluster, CountingNetwork, Echo, LONG, Server, echo, echo_api, gateway, metad, vendor,
};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use ullage_transport::api::Api;
use ullage_transport::certificate_authority::ClusterSecret;
use ullage_transport::client::{CallError, Client, ClientLimits};
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::credentials::{CERTIFICATE_LIFETIME, Credentials, TlsKey};
use ullage_transport::identity::{Callers, Expect};
use ullage_transport::join_key::Binding;
use ullage_transport::server::ServerLimits;

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

fn not_sent<T: std::fmt::Debug>(outcome: Result<T, CallError<Echo>>) -> String {
    match outcome {
        Err(CallError::NotSent { reason, .. }) => reason,
        other => panic!("expected NotSent, got {other:?}"),
    }
}

#[tokio::test]
async fn client_aborts_its_open_call_when_the_servers_ca_is_retired() {
    let calls = CallCounter::default();
    let server = Cluster::new(1).serve(metad(7), echo_api(&calls)).await;
    let both = ClusterCas::derive(&ClusterSecret::new([1; 32]), Some(&ClusterSecret::new([2; 32]))).unwrap();
    let credentials = both.credentials(vendor(3), SystemTime::now()).unwrap();
    let (client, target) = (
        support::client(credentials.clone()),
        server.target(Expect::AnyMetad),
    );
    let retire = async {
        while calls.count() == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        credentials.replace(&Cluster::new(2).credentials(vendor(3)));
    };
    let both = async { tokio::join!(echo(&client, &target, "hang"), retire).0 };
    assert!(tokio::time::timeout(LONG / 2, both).await.unwrap().is_err());
    assert!(not_sent(echo(&client, &target, "again").await).contains("not issued by"));
}

#[tokio::test]
async fn services_of_one_cluster_connect_and_identify_the_caller() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(metad(7), echo_api(&CallCounter::default())).await;
    let client = cluster.client(vendor(3));
    for expect in [Expect::AnyMetad, Expect::Exactly(metad(7))] {
        let response = echo(&client, &server.target(expect), "hello").await.unwrap();
        assert_eq!(response, format!("hello from {}", vendor(3)));
    }
    server.stop().await;
}

#[tokio::test]
async fn enrolled_certificate_is_accepted_only_with_matching_ca_and_key() {
    let (cluster, other) = (Cluster::new(1), Cluster::new(2));
    let server = cluster.serve(metad(7), echo_api(&CallCounter::default())).await;
    let key = TlsKey::generate().unwrap();
    let reloaded = TlsKey::from_pkcs8(&key.to_pkcs8()).unwrap();
    let chain = cluster
        .authority
        .issue(vendor(5), &key.spki(), SystemTime::now())
        .unwrap();
    let enrolled = Credentials::enrolled(reloaded, &chain, cluster.authority.fingerprint()).unwrap();
    assert_eq!(enrolled.identity(), Some(vendor(5)));
    let response = echo(&support::client(enrolled), &server.target(Expect::AnyMetad), "hi").await;
    assert_eq!(response.unwrap(), format!("hi from {}", vendor(5)));

    let pinned = cluster.authority.fingerprint();
    assert!(Credentials::enrolled(key.clone(), &chain, other.authority.fingerprint()).is_err());
    assert!(Credentials::enrolled(TlsKey::generate().unwrap(), &chain, pinned).is_err());
    let mut forged = other
        .authority
        .issue(vendor(5), &key.spki(), SystemTime::now())
        .unwrap();
    forged.ca.clone_from(&chain.ca);
    assert!(Credentials::enrolled(key, &forged, pinned).is_err());
    server.stop().await;
}

#[tokio::test]
async fn rejects_certificate_from_another_ca() {
    let calls_seen = CallCounter::default();
    let server = Cluster::new(1).serve(metad(7), echo_api(&calls_seen)).await;
    let client = Cluster::new(2).client(vendor(3));
    let reason = not_sent(echo(&client, &server.target(Expect::AnyMetad), "hello").await);
    assert!(reason.contains("not issued by this cluster's CA"), "{reason}");
    let other_cluster = Credentials::anonymous(Cluster::new(2).authority.fingerprint()).unwrap();
    not_sent(
        echo(
            &support::client(other_cluster),
            &server.target(Expect::AnyMetad),
            "hello",
        )
        .await,
    );
    assert_eq!(calls_seen.count(), 0);
    server.stop().await;
}

#[tokio::test]
async fn channel_binding_matches_at_both_ends_and_is_unique_per_connection() {
    let cluster = Cluster::new(1);
    let bindings: Arc<Mutex<Vec<Binding>>> = Arc::default();
    let api = Api::new(Arc::clone(&bindings)).call_with(
        support::route("/public", Callers::ANYONE),
        |bindings: Arc<Mutex<Vec<Binding>>>, caller, message: Echo| {
            bindings.lock().extend(caller.binding);
            Box::pin(async move { Ok::<_, Echo>(message) })
        },
    );
    let server = cluster.serve(metad(7), api).await;
    let target = server.target(Expect::AnyMetad);
    let mut client_bindings = Vec::new();
    for _ in 0..2 {
        let client = support::client(Credentials::without_server_verification().unwrap());
        for _ in 0..2 {
            let mut request_binding = None;
            let request = |binding: &Binding| {
                request_binding = Some(*binding);
                Echo::of("hello")
            };
            let response = client.call_bound::<_, Echo, Echo>(&target, "/public", request, LONG);
            let (response, binding) = response.await.unwrap();
            assert_eq!(
                (response.text.as_str(), request_binding),
                ("hello", Some(binding))
            );
            client_bindings.push(binding);
        }
    }
    assert_eq!(*bindings.lock(), client_bindings);
    assert!(
        client_bindings[0] == client_bindings[1] && client_bindings[2] == client_bindings[3],
        "calls on one connection should share a binding"
    );
    assert!(
        client_bindings[0] != client_bindings[2],
        "different connections should have different bindings"
    );
    // A caller with a certificate needs no other proof, so the handler gets no binding.
    let authenticated = cluster.client(vendor(3));
    let response = authenticated.call_bound::<_, Echo, Echo>(&target, "/public", |_| Echo::of("hello"), LONG);
    response.await.unwrap();
    assert_eq!(bindings.lock().len(), 4);
    server.stop().await;
}

#[tokio::test]
async fn request_is_not_sent_to_a_server_with_an_unexpected_identity() {
    let cluster = Cluster::new(1);
    let calls_seen = CallCounter::default();
    let server = cluster.serve(vendor(9), echo_api(&calls_seen)).await;
    let client = cluster.client(vendor(3));
    for expect in [
        Expect::AnyMetad,
        Expect::Exactly(vendor(8)),
        Expect::Exactly(metad(9)),
    ] {
        let reason = not_sent(echo(&client, &server.target(expect), "hello").await);
        assert!(reason.contains(&vendor(9).to_string()), "{reason}");
    }
    assert_eq!(calls_seen.count(), 0);
    echo(&client, &server.target(Expect::Exactly(vendor(9))), "hello")
        .await
        .unwrap();
    server.stop().await;
}

#[tokio::test]
async fn caller_without_a_certificate_is_served_on_public_routes_only() {
    let cluster = Cluster::new(1);
    let calls_seen = CallCounter::default();
    let server = cluster.serve(metad(7), echo_api(&calls_seen)).await;
    let anonymous = Credentials::anonymous(cluster.authority.fingerprint()).unwrap();
    let client = support::client(anonymous);
    let target = server.target(Expect::AnyMetad);
    let public: Result<Echo, CallError<Echo>> =
        client.call(&target, "/public", &Echo::of("hello"), LONG).await;
    assert_eq!(public.unwrap().text, "hello from a caller without a certificate");
    let protected = echo(&client, &target, "hello").await;
    assert!(
        matches!(protected, Err(CallError::Status { status: 401, .. })),
        "{protected:?}"
    );
    let gateway = echo(&cluster.client(gateway(1)), &target, "hello").await;
    assert!(
        matches!(gateway, Err(CallError::Status { status: 403, .. })),
        "{gateway:?}"
    );
    assert_eq!(calls_seen.count(), 1);
    server.stop().await;
}

#[tokio::test]
async fn callers_without_a_certificate_cannot_lock_out_cluster_members() {
    let cluster = Cluster::new(1);
    let limits = ServerLimits {
        anonymous: 2,
        ..ServerLimits::default()
    };
    let router = echo_api(&CallCounter::default()).into_router();
    let server = Server::start("127.0.0.1:0", cluster.credentials(metad(7)), router, limits).await;
    let target = server.target(Expect::AnyMetad);
    let hello = Echo::of("hello");
    let anonymous_client =
        || support::client(Credentials::anonymous(cluster.authority.fingerprint()).unwrap());
    let all = [anonymous_client(), anonymous_client(), anonymous_client()];
    let mut outcomes = Vec::new();
    for client in &all {
        // Their connections stay open.
        outcomes.push(
            client
                .call::<_, Echo, Echo>(&target, "/public", &hello, LONG)
                .await,
        );
    }
    assert!(outcomes[..2].iter().all(Result::is_ok), "{outcomes:?}");
    not_sent(outcomes.pop().unwrap());
    echo(&cluster.client(vendor(3)), &target, "hello").await.unwrap();
    server.stop().await;
}

#[tokio::test]
async fn idle_connections_without_a_handshake_do_not_lock_out_other_callers() {
    let cluster = Cluster::new(1);
    let limits = ServerLimits {
        connections: 2,
        handshakes: 2,
        handshake: LONG * 10,
        ..ServerLimits::default()
    };
    let router = echo_api(&CallCounter::default()).into_router();
    let server = Server::start("127.0.0.1:0", cluster.credentials(metad(7)), router, limits).await;
    let target = server.target(Expect::AnyMetad);
    let mut idle = Vec::new();
    for _ in 0..10 {
        idle.push(TcpStream::connect(&target.address).await.unwrap());
    }
    echo(&cluster.client(vendor(3)), &target, "hello").await.unwrap();
    let closed = tokio::time::timeout(LONG, idle[0].read_u8()).await.unwrap();
    assert!(closed.is_err(), "the oldest pending handshake should be evicted");
    server.stop().await;
}

#[tokio::test]
async fn rejects_expired_certificate_on_either_side() {
    let cluster = Cluster::new(1);
    let calls_seen = CallCounter::default();
    let long_ago = SystemTime::now() - YEAR;
    let old = |identity| Credentials::issued_by(&cluster.authority, identity, long_ago).unwrap();
    let server = cluster.serve(metad(7), echo_api(&calls_seen)).await;
    // The client has finished its TLS handshake when the server rejects it, but the call is still reported as
    // not sent.
    let client = support::client(old(vendor(3)));
    let reason = not_sent(echo(&client, &server.target(Expect::AnyMetad), "hello").await);
    assert!(
        reason.contains("refused") && reason.contains("CertificateExpired"),
        "{reason}"
    );
    let router = echo_api(&calls_seen).into_router();
    let expired = Server::start("127.0.0.1:0", old(metad(8)), router, ServerLimits::default()).await;
    not_sent(
        echo(
            &cluster.client(vendor(3)),
            &expired.target(Expect::AnyMetad),
            "hello",
        )
        .await,
    );
    assert_eq!(calls_seen.count(), 0);
    server.stop().await;
    expired.stop().await;
}

#[tokio::test]
async fn certificate_validity_is_checked_against_the_configured_clock() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(metad(7), echo_api(&CallCounter::default())).await;
    let at = |offset: Duration| {
        let credentials = cluster.credentials(vendor(3));
        let wall = Arc::new(move || SystemTime::now() + offset);
        support::client(credentials.with_wall_clock(wall))
    };
    let target = server.target(Expect::AnyMetad);
    echo(&at(Duration::ZERO), &target, "hello").await.unwrap();
    not_sent(echo(&at(CERTIFICATE_LIFETIME), &target, "hello").await);
    server.stop().await;
}

#[tokio::test]
async fn certificates_are_renewed_during_calls_and_used_by_new_connections() {
    let cluster = Cluster::new(1);
    let serving = cluster.credentials(metad(7));
    let router = echo_api(&CallCounter::default()).into_router();
    let server = Server::start("127.0.0.1:0", serving.clone(), router, ServerLimits::default()).await;
    let calling = cluster.credentials(vendor(3));
    let network = CountingNetwork::default();
    let client = Client::new(
        Arc::new(network.clone()),
        calling.clone(),
        ClientLimits::default(),
    );
    for channel in 0..10 {
        let mut target = server.target(Expect::AnyMetad);
        target.channel = channel;
        let calls = (0..20).map(|_| echo(&client, &target, "hello"));
        let (responses, ()) = tokio::join!(futures::future::join_all(calls), async {
            serving.replace(&cluster.credentials(metad(7)));
            calling.replace(&cluster.credentials(vendor(3)));
        });
        for response in responses {
            response.unwrap();
        }
    }
    // Open connections are kept, unless the client's identity has changed.
    let connects = network.connects();
    let target = server.target(Expect::AnyMetad);
    echo(&client, &target, "hello").await.unwrap();
    assert_eq!(network.connects(), connects);
    calling.replace(&cluster.credentials(vendor(109)));
    let response = echo(&client, &target, "hello").await.unwrap();
    assert_eq!(response, format!("hello from {}", vendor(109)));
    server.stop().await;
}
