//! A client with the join key can become a vendor and nothing else. A client without it learns nothing.

use super::expect_rejection;
use super::harness::{Caller, Cluster, Gateway, Vendor};
use http::HeaderMap;
use std::collections::BTreeSet;
use ullage_model::codec;
use ullage_model::rejection::Rejection;
use ullage_protocol::enrol::JoinRequest;
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes;
use ullage_transport::client::CallError;
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::Identity;
use ullage_transport::join_key::{JoinKey, Proof};

fn unauthenticated_client() -> Caller {
    Caller::with(Credentials::without_server_verification().unwrap())
}

fn status(error: CallError<impl std::fmt::Debug>) -> u16 {
    match error {
        CallError::Status { status, .. } => status,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_key_works_on_any_node_and_gives_only_vendor_access() {
    let cluster = Cluster::start(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let addresses = [&cluster.addresses[leader], &cluster.addresses[follower]];
    let key = JoinKey::read(&cluster.join_key_file()).unwrap();
    let gateway = Gateway::new(1);
    crate::fakes::eventually("every node has published its address", async || {
        gateway.invite(addresses[0], 1000).await.metad.len() == 3
    })
    .await;
    let all = (0..12).map(|number| {
        let (address, key) = (addresses[number % 2], &key);
        async move {
            let caller = unauthenticated_client();
            let client = caller.join(address, |binding| key.vendor_proof(binding));
            let (reply, binding) = client.await.unwrap();
            let token = codec::encode(&reply.token);
            assert!(
                key.verify_metad_proof(&binding, &token, &reply.proof),
                "the node must prove that it has the key too"
            );
            assert_eq!(
                reply.token.authority,
                super::harness::certificate_authority().fingerprint().0
            );
            let vendor = Vendor::new(&format!("vendor-{number}"));
            vendor.try_enrol(address, Some(reply.token.secret)).await.unwrap()
        }
    });
    let vendors = futures::future::join_all(all).await;
    let ids: BTreeSet<_> = vendors.iter().map(|(vendor, _)| *vendor).collect();
    assert_eq!(ids.len(), 12);
    // Neither the key nor the vendor certificate obtained with it gives access to other routes.
    let (_, vendor) = &vendors[0];
    let forbidden_routes = [
        routes::INVITE,
        routes::OPERATE,
        routes::SESSION_OPEN,
        routes::QUERY,
        routes::MEMBERS,
    ];
    for path in forbidden_routes {
        for address in addresses {
            let (client, headers) = (unauthenticated_client(), HeaderMap::new());
            client
                .join(address, |binding| key.vendor_proof(binding))
                .await
                .unwrap();
            assert_eq!(
                status(client.call_malformed(address, path, headers.clone()).await),
                401,
                "{path}"
            );
            assert_eq!(
                status(vendor.call_malformed(address, path, headers).await),
                403,
                "{path}"
            );
        }
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_join_without_the_key_whatever_proof_is_sent() {
    let mut cluster = Cluster::start(1).await;
    let address = cluster.addresses[0].clone();
    let key = JoinKey::read(&cluster.join_key_file()).unwrap();
    // A proof from one connection is invalid on another, and a node's proof is not accepted as a vendor's.
    let (mut vendor_proof, mut node_proof) = (Proof::default(), Proof::default());
    let caller = unauthenticated_client();
    let joined = caller.join(&address, |binding| {
        vendor_proof = key.vendor_proof(binding);
        vendor_proof
    });
    node_proof.copy_from_slice(&joined.await.unwrap().0.proof);
    for proof in [vendor_proof, node_proof, Proof::default()] {
        let rejected = unauthenticated_client().join(&address, |_| proof).await;
        assert_eq!(expect_rejection(rejected), Rejection::NotInvited);
    }
    // No certificate is a substitute for the key.
    let request = JoinRequest { proof: vendor_proof };
    let gateway = Caller::with_identity(Identity::Gateway(1));
    let metad = Caller::with_identity(Identity::Metad(9));
    for caller in [&gateway, &metad] {
        let rejected = caller.call::<_, ullage_protocol::enrol::JoinReply>(&address, routes::JOIN, &request);
        expect_rejection(rejected.await);
    }

    cluster.set_join_key(&"02".repeat(32));
    let old = unauthenticated_client()
        .join(&address, |binding| key.vendor_proof(binding))
        .await;
    assert_eq!(
        expect_rejection(old),
        Rejection::NotInvited,
        "the key was replaced"
    );
    let new = JoinKey::read(&cluster.join_key_file()).unwrap();
    let joined = unauthenticated_client()
        .join(&address, |binding| new.vendor_proof(binding))
        .await;
    joined.expect("the new key should work without a restart");
    for unusable in ["", "02", &"07".repeat(32)] {
        cluster.set_join_key(unusable);
        let response = unauthenticated_client()
            .join(&address, |binding| new.vendor_proof(binding))
            .await;
        let unavailable = matches!(&response, Err(CallError::Application(MetadError::Unavailable(_))));
        assert!(unavailable, "{unusable}: {response:?}");
    }
    cluster.join_key = None;
    cluster.stop_node(0).await;
    cluster.start_node(0).await;
    cluster.wait_until_ready().await;
    let none = unauthenticated_client()
        .join(&address, |binding| new.vendor_proof(binding))
        .await;
    assert_eq!(
        expect_rejection(none),
        Rejection::NotInvited,
        "this node has no join key"
    );
    // In an unrealistically large burst of attempts, some are rejected as overload. The burst uses one
    // connection, because handshakes would spread it over time.
    let caller = unauthenticated_client();
    let burst = (0..200).map(|_| caller.join(&address, |_| Proof::default()));
    let responses = futures::future::join_all(burst).await;
    let overloaded = responses
        .iter()
        .filter(|response| matches!(response, Err(CallError::Application(MetadError::Overloaded))));
    assert!(overloaded.count() > 0);
    cluster.stop().await;
}
