//! Disks that are mounted after their node has started, or that take long to index, are waited for without an alarm or a rebuild.

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::process::Command;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_integration::admin_json::Finding;
use ullage_integration::clients::{find, skip};
use ullage_integration::disks::{BUCKET, DiskStore, Ledger, Medium};
use ullage_integration::{seed, settle};

const DISKS: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Checks for `period` that the store is unhealthy only because disks are starting.
async fn expect_only_starting(store: &DiskStore, period: Duration) -> anyhow::Result<()> {
    let end = Instant::now() + period;
    while Instant::now() < end {
        let status = store.admin(0).status()?;
        let is_alarm = |finding: &Finding| finding.unhealthy && finding.code != "disk_starting";
        ensure!(
            !status.healthy && !status.findings.iter().any(is_alarm),
            "{status:?}"
        );
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn expect_no_alarm(log: &str) -> anyhow::Result<()> {
    for text in [
        "ERROR",
        "data_unreadable",
        "data_on_last_copy",
        "disk_failed",
        "machine_offline",
    ] {
        ensure!(!log.contains(text), "the log contains {text}: {log}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn late_mounts_raise_no_alarm_and_the_store_is_unhealthy_until_they_arrive() -> anyhow::Result<()> {
    let store = DiskStore::plan_in_memory(1, &[Medium::Directory; DISKS])?;
    let mut store = store.context("directories need no privileges")?;
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), seed::announce("late_mounts")).await?;
    ledger.put(&store.s3(0), 1 << 20).await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    // The metadata service waits for its mirrors and for most disks, and then starts without this one.
    let listed: Vec<Value> = store.admin(0).get("/v1/disks")?;
    let last = listed.iter().position(|disk| disk["metadata_mirror"] == false);
    let last = last.context("every disk has a mirror")?;
    store.stop(0).await?;

    let logged = store.log(0)?.len();
    (0..DISKS).try_for_each(|disk| store.disk(0, disk).unmount())?;
    store.machine(0).spawn()?;
    store
        .wait_for_log(0, "waiting for the disk to be mounted")
        .await?;
    for disk in (0..DISKS).filter(|disk| *disk != last) {
        store.disk(0, disk).mount()?;
    }
    store.start().await?;
    expect_only_starting(&store, Duration::from_secs(4)).await?;
    store.disk(0, last).mount()?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    ledger.check(&store.s3(0)).await?;
    expect_no_alarm(&store.log(0)?[logged..])
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_of_a_booting_machine_are_reported_only_if_they_stay_away() -> anyhow::Result<()> {
    // The other machine has the metadata, and sees the whole boot.
    let store = DiskStore::plan_in_memory(2, &[Medium::Directory; 2])?;
    let mut store = store.context("directories need no privileges")?;
    let first = format!("{}:{}", store.nodes.ip(1), ullage_integration::nodes::NODE_PORT);
    store.set_flag_on_all("--peers", first);
    store.start().await?;
    store.admin(0).run(&["class", "set", "STANDARD", "--copies=1"])?;
    let mut ledger = Ledger::create(&store.s3(1), seed::announce("booting_machine")).await?;
    settle::until(settle::deadline(), async || {
        ledger.put(&store.s3(1), 100_000).await?;
        ensure!(
            store.vendor(1, 0)?.room.used + store.vendor(1, 1)?.room.used > 0,
            "the machine has no data"
        );
        Ok(())
    })
    .await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    store.kill(1)?;
    store.wait_for_finding(0, "data_unreadable").await?;

    let logged = store.log(1)?.len();
    (0..2).try_for_each(|disk| store.disk(1, disk).unmount())?;
    store.machine(1).spawn()?;
    let starting = store.wait_for_finding(0, "disk_starting").await?;
    ensure!(starting.cause.contains("is not mounted yet"), "{starting:?}");
    expect_only_starting(&store, Duration::from_secs(7)).await?;
    expect_no_alarm(&store.log(1)?[logged..])?;

    store.wait_for_finding(0, "disk_failed").await?;
    store.wait_for_finding(0, "data_unreadable").await?;
    let line = store.wait_for_log(1, "disk is not in use").await?;
    ensure!(line.contains("ERROR"), "{line}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_are_not_declared_lost_while_they_are_indexed() -> anyhow::Result<()> {
    const LOST_AFTER: Duration = Duration::from_secs(12);
    let name = "disks_are_not_declared_lost_while_they_are_indexed";
    let store = DiskStore::plan_in_memory(1, &[Medium::Directory; 3])?;
    let mut store = store.context("directories need no privileges")?;
    let Some(strace) = find("strace") else {
        skip(name, "needs strace");
        return Ok(());
    };
    store.set_flag(0, "--vendors-dead-ms", 8000);
    store.set_flag(0, "--vendors-lost-after-ms", LOST_AFTER.as_millis());
    store.start().await?;
    let s3 = store.s3(0);
    let mut ledger = Ledger::create(&s3, seed::announce(name)).await?;
    let mut key = String::new();
    for _ in 0..40 {
        key = ledger.put(&s3, 300_000).await?;
    }
    store.admin(0).wait_until_healthy(settle::deadline()).await?;

    // The segments have no summaries after a crash, so each record is read.
    store.lose_data(0)?;
    // Segments are read with a raw system call, which a preloaded library cannot delay.
    let node = store.machine(0).command()?;
    let mut command = Command::new(strace);
    command.args("-D -f -qq -o /dev/null -e trace=preadv2 -e inject=preadv2:delay_enter=500ms".split(' '));
    command.arg(node.get_program()).args(node.get_args());
    for (name, value) in node.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    store.machine(0).daemon.spawn(command)?;
    store.wait_for_finding(0, "disk_starting").await?;
    // The old client has connections to the process that was killed.
    let s3 = store.s3(0);
    let end = Instant::now() + 2 * LOST_AFTER;
    while Instant::now() < end {
        s3.get(BUCKET, &key).await?.expect(503)?;
        sleep(Duration::from_secs(1)).await;
    }
    let status = store.admin(0).status()?;
    let is_estimate =
        |finding: &&Finding| finding.code == "disk_starting" && finding.cause.ends_with(" left");
    ensure!(
        status.findings.iter().filter(is_estimate).count() == 3,
        "{status:?}"
    );
    ensure!(
        !status.healthy && status.finding("disk_failed").is_none(),
        "{status:?}"
    );

    let process = std::fs::read_to_string(format!("/proc/{}/status", store.machine(0).daemon.pid()?))?;
    let tracer = process.lines().find_map(|line| line.strip_prefix("TracerPid:"));
    let tracer = tracer.and_then(|pid| Pid::from_raw(pid.trim().parse().ok()?));
    kill_process(tracer.context("the node is not traced")?, Signal::KILL)?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let log = store.log(0)?;
    ensure!(
        !log.contains("declared lost") && !log.contains("data_lost"),
        "{log}"
    );
    ledger.check(&s3).await
}
