//! A panic in openraft's background tasks must reach the supervisor, which fails the node's liveness check.

use super::admission::empty_member;
use crate::Group;
use crate::types::TypeConfig;
use openraft::type_config::TypeConfigExt as _;
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(30);

fn inject_panic() {
    panic!("injected panic");
}

async fn assert_fails_and_shuts_down(group: Group) {
    let failure = timeout(TIMEOUT, group.tasks.failed())
        .await
        .expect("the panic is reported");
    assert!(
        failure.to_string().contains("panicked: injected panic"),
        "{failure}"
    );
    timeout(TIMEOUT, group.shutdown())
        .await
        .expect("the group shuts down");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn panic_of_main_task_reaches_supervisor() {
    let data_dir = tempfile::tempdir().unwrap();
    let group = empty_member(data_dir.path()).await;
    group
        .core()
        .raft
        .external_request(|_| inject_panic())
        .await
        .unwrap();
    assert_fails_and_shuts_down(group).await;
}

/// The main task starts replication and heartbeats this way.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn panic_of_child_task_reaches_supervisor() {
    let data_dir = tempfile::tempdir().unwrap();
    let group = empty_member(data_dir.path()).await;
    let spawn = || drop(TypeConfig::spawn(async { inject_panic() }));
    group
        .core()
        .raft
        .external_request(move |_| spawn())
        .await
        .unwrap();
    assert_fails_and_shuts_down(group).await;
}
