//! Whoever holds the join key becomes a vendor, and nothing else; whoever does not learns nothing.

use super::harness::{Caller, Cluster, Gateway, Vendor};
use super::is_refused;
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

fn stranger() -> Caller {
    Caller::with(Credentials::without_server_verification().unwrap())
}

fn status(error: CallError<impl std::fmt::Debug>) -> u16 {
    match error {
        CallError::Status { status, .. } => status,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holders_of_the_key_are_invited_by_any_node_and_become_vendors_only() {
    let cluster = Cluster::start(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let addresses = [&cluster.addresses[leader], &cluster.addresses[follower]];
    let key = JoinKey::read(&cluster.join_key_file()).unwrap();
    let gateway = Gateway::new(1);
    crate::fakes::eventually("every node has told its address", async || {
        gateway.invite(addresses[0], 1000).await.metad.len() == 3
    })
    .await;
    let all = (0..12).map(|number| {
        let (address, key) = (addresses[number % 2], &key);
        async move {
            let caller = stranger();
            let joined = caller.join(address, |binding| key.vendor_proof(binding));
            let (reply, binding) = joined.await.unwrap();
            let token = codec::encode(&reply.token);
            assert!(
                key.verify_metad_proof(&binding, &token, &reply.proof),
                "the node has the key too"
            );
            assert_eq!(reply.token.authority, super::harness::authority().fingerprint().0);
            let vendor = Vendor::new(&format!("vendor-{number}"));
            vendor.try_enrol(address, Some(reply.token.secret)).await.unwrap()
        }
    });
    let vendors = futures::future::join_all(all).await;
    let ids: BTreeSet<_> = vendors.iter().map(|(vendor, _)| *vendor).collect();
    assert_eq!(ids.len(), 12);
    // Neither the key nor what it brought opens any other door.
    let (_, vendor) = &vendors[0];
    let of_others = [
        routes::INVITE,
        routes::OPERATE,
        routes::SESSION_OPEN,
        routes::QUERY,
        routes::MEMBERS,
    ];
    for path in of_others {
        for address in addresses {
            let (joined, asked) = (stranger(), HeaderMap::new());
            joined
                .join(address, |binding| key.vendor_proof(binding))
                .await
                .unwrap();
            assert_eq!(
                status(joined.knock(address, path, asked.clone()).await),
                401,
                "{path}"
            );
            assert_eq!(status(vendor.knock(address, path, asked).await), 403, "{path}");
        }
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_does_not_hold_the_key_is_refused_whatever_he_shows() {
    let mut cluster = Cluster::start(1).await;
    let address = cluster.addresses[0].clone();
    let key = JoinKey::read(&cluster.join_key_file()).unwrap();
    // What was shown on one connection is worth nothing on another, and no node's proof is a vendor's.
    let (mut shown, mut answered) = (Proof::default(), Proof::default());
    let caller = stranger();
    let joined = caller.join(&address, |binding| {
        shown = key.vendor_proof(binding);
        shown
    });
    answered.copy_from_slice(&joined.await.unwrap().0.proof);
    for proof in [shown, answered, Proof::default()] {
        let refused = stranger().join(&address, |_| proof).await;
        assert_eq!(is_refused(refused), Rejection::NotInvited);
    }
    // No certificate stands for the key.
    let request = JoinRequest { proof: shown };
    let gateway = Caller::known(Identity::Gateway(1));
    let metad = Caller::known(Identity::Metad(9));
    for caller in [&gateway, &metad] {
        let refused = caller.call::<_, ullage_protocol::enrol::JoinReply>(&address, routes::JOIN, &request);
        is_refused(refused.await);
    }

    cluster.set_join_key(&"02".repeat(32));
    let old = stranger()
        .join(&address, |binding| key.vendor_proof(binding))
        .await;
    assert_eq!(is_refused(old), Rejection::NotInvited, "the key was replaced");
    let new = JoinKey::read(&cluster.join_key_file()).unwrap();
    let joined = stranger()
        .join(&address, |binding| new.vendor_proof(binding))
        .await;
    joined.expect("no restart is needed");
    for unusable in ["", "02", &"07".repeat(32)] {
        cluster.set_join_key(unusable);
        let answer = stranger()
            .join(&address, |binding| new.vendor_proof(binding))
            .await;
        let unavailable = matches!(&answer, Err(CallError::Application(MetadError::Unavailable(_))));
        assert!(unavailable, "{unusable}: {answer:?}");
    }
    cluster.join_key = None;
    cluster.stop_node(0).await;
    cluster.start_node(0).await;
    cluster.until_ready().await;
    let none = stranger()
        .join(&address, |binding| new.vendor_proof(binding))
        .await;
    assert_eq!(is_refused(none), Rejection::NotInvited, "this node takes no key");
    // As many tries at once as there never are: some are turned away.
    // On one connection: handshakes would spread them over time.
    let caller = stranger();
    let burst = (0..200).map(|_| caller.join(&address, |_| Proof::default()));
    let answers = futures::future::join_all(burst).await;
    let turned_away = answers
        .iter()
        .filter(|answer| matches!(answer, Err(CallError::Application(MetadError::Overloaded))));
    assert!(turned_away.count() > 0);
    cluster.stop().await;
}
