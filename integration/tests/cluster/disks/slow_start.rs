//! Disks that are mounted after their node has started, or that take long to index, are waited for without an alarm or a rebuild.

use crate::backup::wait_for_complete_preview;
use anyhow::{Context as _, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_integration::admin_json::{Admin, Finding};
use ullage_integration::clients::{find, skip};
use ullage_integration::disks::{BUCKET, DiskStore, Drive, Ledger, Medium};
use ullage_integration::nodes::{ADMIN_PORT, NODE_PORT};
use ullage_integration::{seed, settle, vendor_backup};

const DISKS: usize = 4;
const LOST_AFTER: Duration = Duration::from_secs(12);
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

/// Polls the status from the first response on, until `is_done`. Only the start may make the store unhealthy meanwhile.
async fn watch_start(
    store: &DiskStore,
    mut is_done: impl FnMut(&[Finding]) -> bool,
) -> anyhow::Result<Vec<Finding>> {
    let admin = store.admin(0);
    let mut findings = settle::until(settle::deadline(), async || admin.findings()).await?;
    let deadline = Instant::now() + settle::deadline();
    loop {
        let is_alarm = |it: &Finding| {
            it.unhealthy && !["metadata_starting", "disk_starting"].contains(&it.code.as_str())
        };
        ensure!(!findings.iter().any(is_alarm), "{findings:?}");
        if is_done(&findings) {
            return Ok(findings);
        }
        ensure!(Instant::now() < deadline, "{findings:?}");
        sleep(POLL_INTERVAL).await;
        findings = admin.findings()?;
    }
}

fn is_healthy(findings: &[Finding]) -> bool {
    !findings.iter().any(|finding| finding.unhealthy)
}

/// Checks what the operator sees while the only node waits for all its disks.
async fn expect_wait_for_disks(store: &DiskStore) -> anyhow::Result<()> {
    let findings = watch_start(store, |findings| {
        findings.iter().any(|it| it.cause.contains("waits at most"))
    })
    .await?;
    let is_named = |disk| {
        findings[0]
            .cause
            .contains(&*store.path(0, disk).to_string_lossy())
    };
    ensure!((0..DISKS).all(is_named), "{findings:?}");
    for command in [&["status"][..], &["--json", "status"], &["doctor"]] {
        let output = store.admin(0).output(command)?;
        let text = String::from_utf8_lossy(&output.stdout);
        ensure!(
            output.status.code() == Some(1)
                && text.contains("metadata_starting")
                && !text.contains("--recover-alone"),
            "{output:?}"
        );
    }
    let mut forged = store.nodes.credentials.clone();
    forged.secret_key.push('x');
    let stranger = Admin::new((store.nodes.ip(1), ADMIN_PORT).into(), forged);
    let findings = stranger.findings()?;
    ensure!(
        findings[0].code == "metadata_starting" && !findings[0].cause.contains('/'),
        "{findings:?}"
    );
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
    // The gateway's first attempt to connect fails after six seconds.
    let mounted_at = Instant::now() + Duration::from_secs(8);
    expect_wait_for_disks(&store).await?;
    watch_start(&store, |findings| {
        is_healthy(findings) || Instant::now() >= mounted_at
    })
    .await?;
    let log = store.log(0)?.split_off(logged);
    ensure!(
        log.contains("waiting for the disk to be mounted") && !log.contains("WARN"),
        "{log}"
    );
    for disk in (0..DISKS).filter(|disk| *disk != last) {
        store.disk(0, disk).mount()?;
    }
    watch_start(&store, |findings| {
        findings.iter().all(|it| it.code != "metadata_starting")
    })
    .await?;
    store.start().await?;
    let listed = store.admin(0).run(&["disk", "list"])?;
    ensure!(
        listed.contains("not mounted yet") && !listed.contains("disk init"),
        "{listed}"
    );
    expect_only_starting(&store, Duration::from_secs(4)).await?;
    store.disk(0, last).mount()?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    ledger.check(&store.s3(0)).await?;
    expect_no_alarm(&store.log(0)?[logged..])
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_that_spin_up_before_they_are_mounted_raise_no_alarm() -> anyhow::Result<()> {
    // A leader without disks would report them after ten seconds.
    let delay = Duration::from_secs(seed::ci_or_all(15, 31));
    for machines in [3, 1].into_iter().take(seed::ci_or_all(1, 2)) {
        let store = DiskStore::plan_in_memory(machines, &[Medium::Directory; 2])?;
        let mut store = store.context("directories need no privileges")?;
        store.start().await?;
        store.admin(0).wait_until_healthy(settle::deadline()).await?;
        (0..machines).try_for_each(|machine| store.kill(machine))?;
        let logged = store.log(0)?.len();
        let disks = || (0..machines).flat_map(|machine| [(machine, 0), (machine, 1)]);
        disks().try_for_each(|(machine, disk)| store.disk(machine, disk).unmount())?;
        (0..machines).try_for_each(|machine| store.machine(machine).spawn())?;
        let mounted_at = Instant::now() + delay;
        if machines > 1 {
            // An election on a loaded machine may take long enough to count as a lost quorum.
            store.wait_for_finding(0, "disk_starting").await?;
        }
        watch_start(&store, |_| Instant::now() >= mounted_at).await?;
        disks().try_for_each(|(machine, disk)| store.disk(machine, disk).mount())?;
        watch_start(&store, is_healthy).await?;
        expect_no_alarm(&store.log(0)?[logged..])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn start_on_sleeping_disks_raises_no_alarm() -> anyhow::Result<()> {
    if let Some(reason) = Drive::unavailable() {
        skip("start_on_sleeping_disks_raises_no_alarm", &reason);
        return Ok(());
    }
    // A file system that is silent for twelve seconds otherwise counts as hung.
    let spin_up = Duration::from_secs(seed::ci_or_all(14, 30));
    let mut store = DiskStore::plan(1, &[Medium::MOUNT; 2])?.context("cannot mount disks")?;
    (0..2).try_for_each(|disk| store.disk(0, disk).attach_drive())?;
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    store.stop(0).await?;
    let logged = store.log(0)?.len();
    (0..2).try_for_each(|disk| store.disk(0, disk).drive()?.spin_down(spin_up))?;
    let started = Instant::now();
    store.machine(0).spawn()?;
    watch_start(&store, is_healthy).await?;
    ensure!(started.elapsed() >= spin_up, "the start needed no disk");
    expect_no_alarm(&store.log(0)?[logged..])
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_starts_without_its_peers_reports_the_lost_quorum() -> anyhow::Result<()> {
    let store = DiskStore::plan_in_memory(3, &[Medium::Directory])?;
    let mut store = store.context("directories need no privileges")?;
    store.start().await?;
    (0..3).try_for_each(|machine| store.kill(machine))?;
    store.machine(0).spawn()?;
    store.wait_for_log(0, "no Raft quorum").await?;
    store.wait_for_finding(0, "metadata_no_quorum").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_from_the_disks_is_not_reported_as_a_lost_quorum() -> anyhow::Result<()> {
    let store = DiskStore::plan_in_memory(1, &[Medium::Directory; 2])?;
    let mut store = store.context("directories need no privileges")?;
    store.set_flag(0, "--metadata-mirror", false);
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    vendor_backup::wait_for_backup(&store.admin(0))?;
    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", "vendors");
    store.machine(0).spawn()?;
    watch_start(&store, |findings| {
        findings.iter().any(|it| it.cause.contains("is restoring"))
    })
    .await?;
    let deadline = Instant::now() + settle::deadline();
    while store.admin(0).status().is_err() {
        let findings = store.admin(0).findings()?;
        let has_quorum = findings.iter().all(|it| it.code != "metadata_no_quorum");
        ensure!(has_quorum && Instant::now() < deadline, "{findings:?}");
        sleep(POLL_INTERVAL).await;
    }

    let admin = store.admin(0);
    wait_for_complete_preview(&admin).await?;
    // The backup is current, so the acceptance needs no further consent.
    let mut acceptance = admin.command(&["restore", "accept", "--yes"])?.spawn()?;
    while acceptance.try_wait()?.is_none() {
        // The admin port is closed while the node starts again.
        let findings = admin.findings().unwrap_or_default();
        if findings.iter().any(|it| it.code == "metadata_no_quorum") || Instant::now() >= deadline {
            acceptance.kill()?;
            acceptance.wait()?;
            bail!("{findings:?}");
        }
        sleep(POLL_INTERVAL).await;
    }
    ensure!(acceptance.wait()?.success(), "the acceptance has failed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_of_a_booting_machine_are_reported_only_if_they_stay_away() -> anyhow::Result<()> {
    // The other machine has the metadata, and sees the whole boot.
    let store = DiskStore::plan_in_memory(2, &[Medium::Directory; 2])?;
    let mut store = store.context("directories need no privileges")?;
    let first = format!("{}:{}", store.nodes.ip(1), NODE_PORT);
    store.set_flag_on_all("--peers", first);
    store.start().await?;
    store
        .admin(0)
        .run(&["class", "set", "STANDARD", "--yes", "--copies=1"])?;
    let mut ledger = Ledger::create(&store.s3(1), seed::announce("booting_machine")).await?;
    let its_disks = [store.vendor(1, 0)?.vendor, store.vendor(1, 1)?.vendor];
    settle::until(settle::deadline(), async || {
        // A gateway that has not learned of the new class yet writes a second copy.
        let key = ledger.put(&store.s3(1), 100_000).await?;
        let copies = store.admin(0).fat_show(BUCKET, &key)?.chunks.remove(0).copies;
        ensure!(
            copies.iter().all(|copy| its_disks.contains(&copy.vendor)),
            "the other machine has a copy"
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

fn spawn_with_slow_reads(store: &mut DiskStore, machine: usize, strace: &Path) -> anyhow::Result<()> {
    // Segments are read with a raw system call, which a preloaded library cannot delay.
    let node = store.machine(machine).command()?;
    let mut command = Command::new(strace);
    command.args("-D -f -qq -o /dev/null -e trace=preadv2 -e inject=preadv2:delay_enter=500ms".split(' '));
    command.arg(node.get_program()).args(node.get_args());
    for (name, value) in node.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    store.machine(machine).daemon.spawn(command)
}

fn end_slow_reads(store: &mut DiskStore, machine: usize) -> anyhow::Result<()> {
    let process = std::fs::read_to_string(format!("/proc/{}/status", store.machine(machine).daemon.pid()?))?;
    let tracer = process.lines().find_map(|line| line.strip_prefix("TracerPid:"));
    let tracer = tracer.and_then(|pid| Pid::from_raw(pid.trim().parse().ok()?));
    kill_process(tracer.context("the node is not traced")?, Signal::KILL)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_are_not_declared_lost_while_they_are_indexed() -> anyhow::Result<()> {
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
    spawn_with_slow_reads(&mut store, 0, &strace)?;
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

    end_slow_reads(&mut store, 0)?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let log = store.log(0)?;
    ensure!(
        !log.contains("declared lost") && !log.contains("data_lost"),
        "{log}"
    );
    ledger.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_with_a_device_is_not_declared_lost_while_it_is_indexed() -> anyhow::Result<()> {
    let name = "vendor_with_a_device_is_not_declared_lost_while_it_is_indexed";
    let Some(strace) = find("strace") else {
        skip(name, "needs strace");
        return Ok(());
    };
    let store = DiskStore::plan_in_memory(1, &[Medium::Directory])?;
    let mut store = store.context("directories need no privileges")?;
    store.add_machine(&[])?;
    let device = store.nodes.directory().join("device");
    store.set_flag(1, "--device", device.display());
    store.set_flag_on_all("--peers", format!("{}:{NODE_PORT}", store.nodes.ip(1)));
    store.set_flag(0, "--vendors-dead-ms", 8000);
    store.set_flag(0, "--vendors-lost-after-ms", LOST_AFTER.as_millis());
    store.start().await?;
    store.nodes.wait_until_serving([1]).await?;
    store.admin(0).run(&["class", "set", "STANDARD", "--copies=2"])?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let s3 = store.s3(0);
    let mut ledger = Ledger::create(&s3, seed::announce(name)).await?;
    for _ in 0..40 {
        ledger.put(&s3, 300_000).await?;
    }
    store.admin(0).wait_until_healthy(settle::deadline()).await?;

    store.lose_data(1)?;
    spawn_with_slow_reads(&mut store, 1, &strace)?;
    store.wait_for_log(1, "offline until it is indexed").await?;
    sleep(LOST_AFTER).await;
    let status = store.admin(0).status()?;
    let offline = status.finding("vendor_offline");
    ensure!(
        offline.is_some_and(|it| it.cause.ends_with(" left")),
        "{status:?}"
    );

    end_slow_reads(&mut store, 1)?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let log = store.log(0)?;
    ensure!(!log.contains("vendor declared lost"), "{log}");
    ledger.check(&s3).await
}
