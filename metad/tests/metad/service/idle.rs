//! Cluster time while the log is idle.

use crate::fakes::{Gateway, Node, eventually};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::ids::Digest;
use ullage_model::reply::Reply;

/// Waits until the time is 25 ticks ahead of the log, and returns it.
async fn wait_until_idle(node: &Node) -> ClusterTime {
    eventually("time passes without ticks", async || {
        let committed = query::committed_time(&**node.metad.rows()).expect("the time is readable");
        node.cluster_time().since(committed) >= 500
    })
    .await;
    node.cluster_time()
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_expiry_and_restarts_use_the_uncommitted_time() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(directory.path()).await;
    Gateway::open(&node).await;

    let seen = wait_until_idle(&node).await;
    let invite = Command::Invite {
        secret: Digest([1; 32]),
        ttl_ms: 2000,
    };
    assert!(!matches!(
        node.metad.propose(&invite).await.unwrap(),
        Reply::Refused(_)
    ));
    let invites = || query::invites(&**node.metad.rows(), |_| true, 1).unwrap();
    let expires = invites()[0].1.expires;
    assert!(expires >= seen.plus(2000));

    // A tick has dated the command, so a restore to the middle of the idle period includes it.
    let index = node.metad.applied().0;
    wait_until_idle(&node).await;
    let mut segment = node.metad.log_segment(Some(index - 3)).await.unwrap().unwrap();
    let until = segment.header.time_ms.minus(250);
    segment.truncate(segment.dates().into_iter().rfind(|it| it.date <= until).unwrap());
    assert!(segment.entries.contains(&ullage_model::codec::encode(&invite)));

    eventually("the invitation is pruned", async || invites().is_empty()).await;
    assert!((expires..expires.plus(10_000)).contains(&node.cluster_time()));

    // A leader that was frozen for an hour does not catch up.
    let before = wait_until_idle(&node).await;
    node.clock.advance(3_600_000);
    eventually("time passes", async || node.cluster_time() > before.plus(100)).await;
    let seen = wait_until_idle(&node).await;
    assert!(seen.since(before) < 600_000);

    node.stop(directory.path()).await;
    assert!(query::committed_time(&crate::fakes::rows(directory.path())).unwrap() >= seen);
}
