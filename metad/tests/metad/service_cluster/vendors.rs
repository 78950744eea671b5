//! Vendor enrolment, authorization of vendors' calls, and revocation.

use super::expect_rejection;
use super::harness::{Caller, Cluster, Gateway, Vendor};
use crate::fakes::{self, eventually};
use ullage_model::command::Command;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::query;
use ullage_model::fat::query::{CopyVerdictReply, CopyVerdictRequest};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::limits::{COPIES_PER_REPORT, OUTCOMES_PER_REPORT};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_protocol::agent::{CommandOutcome, Heartbeat, HeartbeatReply, RegisterReply};
use ullage_protocol::metad::MetadError;
use ullage_protocol::registration::Registration;
use ullage_protocol::routes;
use ullage_transport::client::CallError;
use ullage_transport::identity::Identity;

fn heartbeat(vendor: VendorId) -> Heartbeat {
    Heartbeat::new(vendor, vec![fakes::device(1 << 30)])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vendor_enrols_first_with_an_invitation_and_later_with_its_key() {
    let cluster = Cluster::start(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let (leader, follower) = (&cluster.addresses[leader], &cluster.addresses[follower]);
    let gateway = Gateway::new(1);
    eventually("every node has published its address", async || {
        gateway.invite(follower, 1000).await.metad.len() == 3
    })
    .await;
    let token = gateway.invite(follower, 600_000).await;
    assert_eq!(
        token.authority,
        super::harness::certificate_authority().fingerprint().0
    );
    let (one, two) = (Vendor::new("one"), Vendor::new("two"));
    assert_eq!(
        expect_rejection(one.try_enrol(follower, None).await),
        Rejection::NotInvited
    );
    let (vendor, _) = one.try_enrol(follower, Some(token.secret)).await.unwrap();
    for (address, secret) in [(leader, Some(token.secret)), (follower, None)] {
        let (again, caller) = one.try_enrol(address, secret).await.unwrap();
        assert_eq!(again, vendor);
        let reply: HeartbeatReply = caller
            .call(address, routes::HEARTBEAT, &heartbeat(vendor))
            .await
            .unwrap();
        assert_eq!(
            reply.issuers.len(),
            3,
            "access tokens from every node must be valid"
        );
    }
    for address in [leader, follower] {
        let used = two.try_enrol(address, Some(token.secret)).await;
        assert_eq!(expect_rejection(used), Rejection::NotInvited, "used");
        let guessed = two.try_enrol(address, Some([9; 32])).await;
        assert_eq!(expect_rejection(guessed), Rejection::NotInvited);
    }
    let short = gateway.invite(follower, 1).await;
    let status = || cluster.nodes[0].as_ref().unwrap().metad().status().unwrap();
    let before = status().cluster_time;
    eventually("the invitation has expired", async || {
        status().cluster_time > before.plus(1)
    })
    .await;
    let late = two.try_enrol(follower, Some(short.secret)).await;
    assert_eq!(expect_rejection(late), Rejection::NotInvited, "expired");
    // A join token is not enough. The request must be signed with the key that it names.
    let fresh = gateway.invite(follower, 600_000).await;
    let (mut forged, _) = two.enrolment(Some(fresh.secret));
    forged.register.public_key = one.registration().public_key;
    let (other, _) = two.enrolment(None);
    let mut another_tls_key = two.enrolment(Some(fresh.secret)).0;
    another_tls_key.tls_key = other.tls_key;
    for request in [forged, another_tls_key] {
        for address in [leader, follower] {
            let anonymous = Caller::anonymous();
            let response =
                anonymous.call::<_, ullage_protocol::enrol::EnrolReply>(address, routes::ENROL, &request);
            assert!(matches!(expect_rejection(response.await), Rejection::Invalid(_)));
        }
    }
    two.try_enrol(follower, Some(fresh.secret))
        .await
        .expect("the token should still be unused");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vendor_can_act_only_for_itself_and_not_at_all_once_revoked() {
    let cluster = Cluster::start(1).await;
    let address = &cluster.addresses[0];
    let gateway = Gateway::new(1);
    let mut vendors = Vec::new();
    for name in ["one", "two"] {
        let token = gateway.invite(address, 600_000).await;
        let vendor = Vendor::new(name);
        let (id, caller) = vendor.try_enrol(address, Some(token.secret)).await.unwrap();
        vendors.push((vendor, id, caller));
    }
    let [(one, first, caller), (two, second, other)] = vendors
        .try_into()
        .unwrap_or_else(|_| panic!("expected two vendors"));
    let registration = |vendor: &Vendor| Registration {
        request: vendor.registration(),
        instance: None,
    };
    let verdict_request = |vendor| CopyVerdictRequest {
        vendor,
        copies: Vec::new(),
    };
    let heartbeat_result: Result<HeartbeatReply, _> =
        caller.call(address, routes::HEARTBEAT, &heartbeat(second)).await;
    expect_rejection(heartbeat_result);
    let verdict_result: Result<CopyVerdictReply, _> = caller
        .call(address, routes::EVALUATE_COPIES, &verdict_request(second))
        .await;
    expect_rejection(verdict_result);
    let registered: Result<RegisterReply, _> =
        caller.call(address, routes::REGISTER, &registration(&two)).await;
    expect_rejection(registered);
    let unknown = Caller::with_identity(Identity::Vendor(VendorId(77)));
    let registered: Result<RegisterReply, _> =
        unknown.call(address, routes::REGISTER, &registration(&two)).await;
    assert_eq!(
        expect_rejection(registered),
        Rejection::NoSuchVendor(VendorId(77))
    );

    let again: RegisterReply = caller
        .call(address, routes::REGISTER, &registration(&one))
        .await
        .unwrap();
    assert_eq!(again.vendor, first);
    let _: CopyVerdictReply = caller
        .call(address, routes::EVALUATE_COPIES, &verdict_request(first))
        .await
        .unwrap();

    let revoke = Command::RevokeVendor { vendor: first };
    let done: Reply = gateway
        .caller
        .call(address, routes::OPERATE, &revoke)
        .await
        .unwrap();
    assert_eq!(done, Reply::Done);
    let revoked = Rejection::VendorRevoked(first);
    let heartbeat_result: Result<HeartbeatReply, _> =
        caller.call(address, routes::HEARTBEAT, &heartbeat(first)).await;
    assert_eq!(expect_rejection(heartbeat_result), revoked);
    let registered: Result<RegisterReply, _> =
        caller.call(address, routes::REGISTER, &registration(&one)).await;
    assert_eq!(expect_rejection(registered), revoked);
    let verdict_result: Result<CopyVerdictReply, _> = caller
        .call(address, routes::EVALUATE_COPIES, &verdict_request(first))
        .await;
    assert_eq!(expect_rejection(verdict_result), revoked);
    let token = gateway.invite(address, 600_000).await;
    assert_eq!(
        expect_rejection(one.try_enrol(address, Some(token.secret)).await),
        revoked
    );
    let reply: HeartbeatReply = other
        .call(address, routes::HEARTBEAT, &heartbeat(second))
        .await
        .unwrap();
    assert_eq!(reply.revoked, [first], "the other vendors must be notified");
    let rows = cluster.nodes[0].as_ref().unwrap().metad().rows();
    assert_eq!(query::revoked(&**rows).unwrap(), [first]);
    drop(rows);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_oversized_heartbeat() {
    let cluster = Cluster::start(1).await;
    let address = &cluster.addresses[0];
    let token = Gateway::new(1).invite(address, 600_000).await;
    let (vendor, caller) = Vendor::new("one")
        .try_enrol(address, Some(token.secret))
        .await
        .unwrap();
    let copies = vec![CopyId::default(); COPIES_PER_REPORT + 1];
    let damaged = |copy: &CopyId| DamagedCopy {
        copy: *copy,
        lost: false,
    };
    let closed = CommandOutcome::LeaseClosed {
        lease: ullage_model::ids::LeaseId(1),
    };
    let long = [
        Heartbeat {
            found: copies.clone(),
            ..heartbeat(vendor)
        },
        Heartbeat {
            damaged: copies.iter().map(damaged).collect(),
            ..heartbeat(vendor)
        },
        Heartbeat {
            outcomes: vec![closed; OUTCOMES_PER_REPORT + 1],
            ..heartbeat(vendor)
        },
    ];
    for report in long {
        let response: Result<HeartbeatReply, _> = caller.call(address, routes::HEARTBEAT, &report).await;
        assert!(matches!(expect_rejection(response), Rejection::Invalid(_)));
    }
    // In an unrealistically large burst of enrolments, some are rejected as overload and nothing breaks. The
    // burst uses one connection, because handshakes would spread it over time.
    let (anonymous, (request, _)) = (Caller::anonymous(), Vendor::new("one").enrolment(None));
    let burst = (0..200)
        .map(|_| anonymous.call::<_, ullage_protocol::enrol::EnrolReply>(address, routes::ENROL, &request));
    let responses = futures::future::join_all(burst).await;
    let overloaded = responses
        .iter()
        .filter(|response| matches!(response, Err(CallError::Application(MetadError::Overloaded))));
    assert!(overloaded.count() > 0);
    assert!(cluster.metric(0, "ullage_metad_calls_not_admitted_total", "") > 0.0);
    cluster.stop().await;
}
