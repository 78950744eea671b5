//! What the operator sees and does: the findings about disks and machines, and `ullage admin disk`.

use anyhow::{Context as _, ensure};
use ullage_admin_api::disks::Disk;
use ullage_admin_api::scrubs::Scrub;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::retry::Fault;
use ullage_integration::{seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

/// Runs `disk VERB PATH` for a disk of the first machine.
fn disk(store: &DiskStore, verb: &str, index: usize) -> anyhow::Result<String> {
    store
        .admin(0)
        .run(&["disk", verb, &store.path(0, index).to_string_lossy()])
}

fn expect_error(result: anyhow::Result<String>, text: &str) -> anyhow::Result<()> {
    let error = format!(
        "{:#}",
        result
            .err()
            .with_context(|| format!("expected the error {text:?}"))?
    );
    ensure!(error.contains(text), "{error}");
    Ok(())
}

async fn wait_for_states(store: &DiskStore, expected: &[&str]) -> anyhow::Result<Vec<Disk>> {
    settle::until(settle::deadline(), async || {
        let disks: Vec<Disk> = store.admin(0).get("/v1/disks")?;
        ensure!(
            disks.iter().map(|disk| &disk.state).eq(expected),
            "expected {expected:?}: {disks:?}"
        );
        Ok(disks)
    })
    .await
}

async fn wait_until_stale(store: &DiskStore, index: usize) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        ensure!(store.vendor(0, index)?.state != "alive");
        Ok(())
    })
    .await
}

/// Checks the findings about single disks and machines, and that no finding speaks of vendors.
fn expect_findings(store: &DiskStore, expected: &[&str]) -> anyhow::Result<()> {
    let mut findings = store.admin(0).findings()?;
    // It appears only if the failed disk held the backup, and for long enough.
    findings.retain(|finding| finding.code != "vendor_backup_degraded");
    let codes = findings.iter().map(|finding| &finding.code);
    let codes = codes.filter(|code| {
        ["disk_", "machine_", "vendor_", "device_"]
            .iter()
            .any(|it| code.starts_with(it))
    });
    ensure!(codes.eq(expected), "expected {expected:?}: {findings:?}");
    for finding in findings.iter().filter(|finding| finding.code != "leftovers_held") {
        ensure!(
            !finding.cause.contains("vendor") && !finding.next_step.contains("vendor"),
            "{finding:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_are_replaced_drained_and_forgotten_without_lasting_findings() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Directory; 3])? else {
        return Ok(());
    };
    store.start().await?;
    let (admin, s3) = (store.admin(0), store.s3(0));
    admin.run(&["class", "set", "STANDARD", "--data-shards=2", "--parity-shards=1"])?;
    let mut ledger = Ledger::create(&s3, seed::announce("operator")).await?;
    ledger.put(&s3, 1 << 20).await?;
    // The steps below need a shard on every disk.
    admin.wait_until_converted(settle::deadline()).await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    store.wait_for_finding(0, "disks_share_drive").await?;
    expect_findings(&store, &[])?;
    expect_error(disk(&store, "drain", 0), "Add another disk")?;
    expect_error(disk(&store, "forget", 0), "is working")?;
    expect_error(disk(&store, "drain", 9), "there is no disk")?;
    let table = admin.run(&["disk", "list"])?;
    ensure!(
        table.matches(" online ").count() == 3 && table.contains("mirror"),
        "{table}"
    );

    let before: Vec<Disk> = admin.json(&["disk", "list"])?;
    let scrubs: Vec<Scrub> = admin.json(&["vendor", "scrub", &before[0].machine, "--wait"])?;
    let has_read = |scrub: &Scrub| !scrub.running && scrub.devices.iter().any(|it| it.copies > 0);
    ensure!(scrubs.len() == 3 && scrubs.iter().all(has_read), "{scrubs:?}");
    expect_error(admin.run(&["vendor", "scrub", "unknown"]), "there is no vendor")?;
    store.stop(0).await?;
    store.swap((0, 0), (0, 1))?;
    store.add_disk(0, Medium::Directory)?;
    store.start_machine(0).await?;
    let swapped = wait_for_states(&store, &["online", "online", "online", "empty"]).await?;
    ensure!(
        swapped[0].vendor == before[1].vendor && swapped[3].vendor.is_none(),
        "{swapped:?}"
    );
    let unused = store.wait_for_finding(0, "disk_unused").await?;
    ensure!(unused.next_step.contains("admin disk init"), "{unused:?}");

    admin.run(&["repair", "pause"])?;
    store.disk(0, 0).replace(Medium::Directory)?;
    wait_until_stale(&store, 0).await?;
    let failed = store.wait_for_finding(0, "disk_failed").await?;
    ensure!(failed.cause.contains(&store.name(0, 0)), "{failed:?}");
    expect_findings(&store, &["disk_failed", "disk_unused"])?;
    disk(&store, "init", 0)?;
    store.wait_for_finding(0, "data_on_last_copy").await?;
    wait_for_states(&store, &["replaced", "online", "online", "online", "empty"]).await?;
    expect_findings(&store, &["disk_unused", "disk_rebuilding"])?;
    expect_error(disk(&store, "forget", 0), "matches several disks")?;
    admin.run(&["repair", "resume"])?;
    wait_for_states(&store, &["online", "online", "online", "empty"]).await?;
    admin.wait_until_healthy(settle::deadline()).await?;

    admin.run(&["repair", "pause"])?;
    admin.run(&["rebalance", "pause"])?;
    advice::run(&admin, Code::DiskUnused, commands::INIT_DISK, &[]).await?;
    store.wait_for_disks(4).await?;
    admin.run(&["disk", "drain", "--no-wait", &store.name(0, 1)])?;
    expect_findings(&store, &["disk_draining"])?;
    disk(&store, "cancel", 1)?;
    expect_findings(&store, &[])?;
    admin.run(&["repair", "resume"])?;
    admin.run(&["vendor", "drain", &store.vendor(0, 1)?.name])?;
    advice::follow_on_node(&store, Code::DiskDraining, commands::DRAIN_DISK).await?;
    ensure!(disk(&store, "drain", 1)?.contains("safe to unmount"));
    store.disk(0, 1).unmount()?;
    admin.wait_until_healthy(settle::deadline()).await?;

    store.disk(0, 2).unmount()?;
    // The leader rejects this until it has missed the disk's heartbeats.
    wait_until_stale(&store, 2).await?;
    expect_error(disk(&store, "forget", 2), "cannot be rebuilt")?;
    admin.run(&["class", "set", "STANDARD", "--copies=2"])?;
    let failed = store.wait_for_finding(0, "disk_failed").await?;
    ensure!(failed.next_step.contains("disk forget"), "{failed:?}");
    disk(&store, "forget", 2)?;
    wait_for_states(&store, &["online", "removed", "removed", "online"]).await?;
    expect_findings(&store, &[])?;
    ledger.check(&s3).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_machine_and_duplicate_name_are_one_finding_each() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(2, &[Medium::Directory; 2])? else {
        return Ok(());
    };
    let first = format!("{}:{}", store.nodes.ip(1), ullage_integration::nodes::NODE_PORT);
    store.set_flag_on_all("--peers", first);
    store.start().await?;
    // By default, two machines keep accepting writes while one is offline.
    store
        .admin(0)
        .run(&["class", "update", "STANDARD", "--zones", "2"])?;
    store.kill(1)?;
    wait_for_states(&store, &["online", "online", "offline", "offline"]).await?;
    expect_findings(&store, &["machine_offline"])?;
    let class = store.wait_for_finding(0, "class_unwritable").await?;
    ensure!(class.caused_by.as_deref() == Some("machine_offline"), "{class:?}");
    store
        .admin(0)
        .run(&["class", "update", "STANDARD", "--zones", "1"])?;

    // A machine that has stopped cleanly is reported before it misses a heartbeat.
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    store.stop(1).await?;
    expect_findings(&store, &["machine_offline"])?;

    store.set_flag(1, "--name", "node-1");
    store.start().await?;
    store.wait_for_finding(0, "machine_name_conflict").await?;
    // The node reports its new name before its disks have started.
    settle::until(settle::deadline(), async || {
        expect_findings(&store, &["machine_name_conflict"])
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn needed_disk_is_forgotten_only_by_force_and_gives_its_data_back() -> anyhow::Result<()> {
    let mut store = DiskStore::plan(1, &[Medium::Directory; 4])?.context("directories need no privileges")?;
    store.start().await?;
    let (admin, s3) = (store.admin(0), store.s3(0));
    let mut ledger = Ledger::create(&s3, seed::announce("forget")).await?;
    ledger.put(&s3, 1 << 20).await?;
    admin.wait_until_converted(settle::deadline()).await?;
    admin.wait_until_healthy(settle::deadline()).await?;

    store.disk(0, 3).unmount()?;
    wait_until_stale(&store, 3).await?;
    let failed = store.wait_for_finding(0, "disk_failed").await?;
    ensure!(!failed.next_step.contains("disk forget"), "{failed:?}");
    expect_error(disk(&store, "forget", 3), "cannot be rebuilt")?;
    expect_error(
        admin.run(&["vendor", "remove", &store.vendor(0, 3)?.name]),
        "cannot be rebuilt",
    )?;
    admin.run(&["disk", "forget", "--force", &store.name(0, 3)])?;
    store.wait_for_finding(0, "data_on_last_copy").await?;
    expect_findings(&store, &["disk_rebuilding"])?;

    store.disk(0, 0).unmount()?;
    store.wait_for_finding(0, "data_unreadable").await?;
    store.disk(0, 3).mount()?;
    let draining = store.wait_for_finding(0, "disk_draining").await?;
    ensure!(draining.next_step.contains("cannot finish"), "{draining:?}");
    settle::during(Fault::FailedDisk, settle::deadline(), async || {
        ledger.check(&s3).await
    })
    .await?;
    advice::follow_on_node(&store, Code::DiskDraining, commands::CANCEL_DISK).await?;
    store.disk(0, 0).mount()?;
    admin.wait_until_healthy(settle::deadline()).await
}
