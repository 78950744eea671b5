//! The periodic checks of an idle node reuse their threads. strace also sees a thread that lives for only one check.

use anyhow::ensure;
use std::process::Command;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_integration::clients;
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::settle;

const DISKS: usize = 6;
/// The services slow their checks down after this long without a change, so that unused threads could expire.
const IDLE_AFTER: Duration = Duration::from_secs(30);
/// It exceeds the intervals of those checks, and the 10 s after which Tokio ends an unused thread by default.
const QUIET: Duration = Duration::from_secs(35);

#[tokio::test(flavor = "multi_thread")]
async fn idle_node_starts_no_threads() -> anyhow::Result<()> {
    let Some(strace) = clients::find("strace") else {
        clients::skip("idle_node_starts_no_threads", "strace is not installed");
        return Ok(());
    };
    let Some(mut store) = DiskStore::plan(1, &[Medium::Directory; DISKS])? else {
        return Ok(());
    };
    // A path without a disk is checked every second, even while the node is idle.
    let missing = store.nodes.directory().join("missing");
    let trace = store.nodes.directory().join("threads.strace");
    store.start().await?;
    store.stop(0).await?;
    let machine = store.machine(0);
    machine.arguments.push(format!("--disk={}", missing.display()));
    let node = machine.command()?;
    let mut traced = Command::new(strace);
    traced.args("-D -f -qq --seccomp-bpf -e signal=none -e trace=/^clone -o".split(' '));
    traced.arg(&trace).arg(node.get_program()).args(node.get_args());
    for (name, value) in node.get_envs() {
        match value {
            Some(value) => traced.env(name, value),
            None => traced.env_remove(name),
        };
    }
    machine.daemon.spawn(traced)?;
    store.start().await?;
    sleep(IDLE_AFTER).await;

    let started = || anyhow::Ok(std::fs::read_to_string(&trace)?.matches("CLONE_THREAD").count());
    let mut before = started()?;
    ensure!(before > DISKS, "the trace does not show the threads");
    // A pool still grows when more checks coincide than ever before.
    let mut changed_at = Instant::now();
    let deadline = changed_at + settle::deadline();
    while changed_at.elapsed() < QUIET {
        sleep(Duration::from_secs(1)).await;
        let now = started()?;
        if now != before {
            println!("{} more threads after {:?}", now - before, changed_at.elapsed());
            before = now;
            changed_at = Instant::now();
            ensure!(changed_at < deadline, "the idle node keeps starting threads");
        }
    }
    store.stop(0).await
}
