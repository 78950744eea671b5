//! The format levels of gateways and vendors, which are checked before an upgrade is finalized.

use super::harness::{Cluster, Gateway, Vendor};
use crate::fakes::{self, eventually};
use ullage_model::codec::{FORMAT_LEVEL, OLDEST_SERVED_LEVEL};
use ullage_model::command::Command;
use ullage_model::reply::Reply;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply};
use ullage_protocol::cluster_ca::ServiceKind;
use ullage_protocol::metad::{EmptyMessage, OpenSessionReply};
use ullage_protocol::routes;
use ullage_protocol::upgrade::OlderServices;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_tracks_upgrades_and_rollbacks_of_direct_and_forwarded_callers() {
    const OLD: u32 = FORMAT_LEVEL - 1;
    let cluster = Cluster::start(3).await;
    let leader = &cluster.addresses[cluster.leader().await];
    let follower = &cluster.addresses[cluster.follower().await];
    let gateway = Gateway::new(1);
    let token = gateway.invite(leader, 600_000).await;
    let (vendor, agent) = Vendor::new("one")
        .try_enrol(leader, Some(token.secret))
        .await
        .unwrap();
    let gateway = gateway.caller;
    let heartbeat = Heartbeat::new(vendor, vec![fakes::device(1 << 30)]);
    let open = fakes::open_request(1, "check");
    let both = [
        (ServiceKind::Gateway, Some(OLD)),
        (ServiceKind::Vendor, Some(OLD)),
    ];
    for address in [follower, leader] {
        for (level, expected) in [(OLD, &both[..]), (FORMAT_LEVEL, &[])] {
            eventually("exactly the older services are listed", async || {
                let opened: Result<OpenSessionReply, _> = gateway
                    .call_at_level(level, address, routes::SESSION_OPEN, &open)
                    .await;
                let reported: Result<HeartbeatReply, _> = agent
                    .call_at_level(level, address, routes::HEARTBEAT, &heartbeat)
                    .await;
                let older: OlderServices = gateway
                    .call_with_retry(address, routes::OLDER_SERVICES, &EmptyMessage)
                    .await;
                let listed = Vec::from_iter(older.services.iter().map(|it| (it.kind, it.format_level)));
                opened.is_ok() && reported.is_ok() && listed == expected
            })
            .await;
        }
        eventually("an older gateway cannot finalize", async || {
            let raise = Command::RaiseFormat { to: FORMAT_LEVEL };
            let raised: Result<Reply, _> = gateway.call_at_level(OLD, address, routes::OPERATE, &raise).await;
            raised.is_err_and(|error| error.to_string().contains("this gateway supports only"))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vendor_of_an_older_release_is_told_what_to_install_and_is_reported_until_it_has() {
    let cluster = Cluster::start(1).await;
    let address = &cluster.addresses[0];
    let token = Gateway::new(1).invite(address, 600_000).await;
    let (vendor, agent) = Vendor::new("one")
        .try_enrol(address, Some(token.secret))
        .await
        .unwrap();
    let heartbeat = Heartbeat::new(vendor, vec![fakes::device(1 << 30)]);
    let leader = cluster.leader_as_fake().await;
    let findings = || leader.metric("ullage_health_finding", &["release_too_old"]);

    let refused: Result<HeartbeatReply, _> = agent
        .call_at_level(OLDEST_SERVED_LEVEL - 1, address, routes::HEARTBEAT, &heartbeat)
        .await;
    let message = refused.unwrap_err().to_string();
    assert!(
        message.contains("503") && message.contains(concat!("install ", env!("CARGO_PKG_VERSION"))),
        "{message}"
    );
    eventually("the vendor is reported", async || findings() == Some(1.0)).await;

    let accepted: Result<HeartbeatReply, _> = agent
        .call_at_level(OLDEST_SERVED_LEVEL, address, routes::HEARTBEAT, &heartbeat)
        .await;
    assert_eq!(accepted.unwrap().deletions, []);
    eventually("the finding is gone", async || findings() == Some(0.0)).await;
    drop(leader);
    cluster.stop().await;
}
