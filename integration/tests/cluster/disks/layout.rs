//! The first layout of a store, its protection report, and the findings that suggest another layout.

use anyhow::{Context as _, ensure};
use ullage_admin_api::classes::ListClasses;
use ullage_admin_api::protection::Protection;
use ullage_admin_api::repair::GetRepairOverview;
use ullage_admin_api::status::GetStatus;
use ullage_integration::content::Content;
use ullage_integration::disks::{BUCKET, DiskStore, Ledger, Medium};
use ullage_integration::http1::{Body, http_get};
use ullage_integration::nodes::ADMIN_PORT;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::{metrics, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

async fn protection_when(
    store: &DiskStore,
    is_expected: fn(&Protection) -> bool,
) -> anyhow::Result<Protection> {
    settle::until(settle::deadline(), async || {
        let overview = store.admin(0).call(&GetRepairOverview {}).await?;
        let protection = overview.protection.context("there is no report")?;
        ensure!(!protection.checking && is_expected(&protection), "{protection:?}");
        Ok(protection)
    })
    .await
}

async fn standard_layout(store: &DiskStore) -> anyhow::Result<String> {
    Ok(store.admin(0).call(&ListClasses {}).await?[0]
        .redundancy()
        .to_string())
}

async fn restart_with_more_disks(store: &mut DiskStore, count: usize) -> anyhow::Result<()> {
    store.stop(0).await?;
    for _ in 0..count {
        store.add_disk(0, Medium::MOUNT)?;
    }
    store.start().await
}

async fn follow_suggestion(store: &DiskStore, code: Code, flags: &str) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let next_step = store.wait_for_finding(0, code.name()).await?.next_step;
        ensure!(next_step.contains(flags), "{next_step}");
        Ok(())
    })
    .await?;
    advice::follow_on_node(store, code, commands::SET_SHARD_LAYOUT).await?;
    store.wait_for_no_finding(0, code.name()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn report_follows_the_stored_data_while_a_store_grows_and_loses_a_disk() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT])? else {
        return Ok(());
    };
    store.start().await?;
    let (s3, admin) = (store.s3(0), store.admin(0));
    let mut ledger = Ledger::create(&s3, 1).await?;
    ledger.put(&s3, 1 << 20).await?;
    store.wait_for_finding(0, "layout_unprotected").await?;
    store.wait_for_log(0, "data: 0 failed disks").await?;

    restart_with_more_disks(&mut store, 5).await?;
    assert_eq!(standard_layout(&store).await?, "1 copy");
    follow_suggestion(&store, Code::LayoutUnprotected, "--data-shards 4").await?;
    let whole = protection_when(&store, |it| it.data.disks == 2 && it.metadata.disks == 2).await?;
    assert_eq!(
        (whole.data.machines, whole.metadata.machines, whole.disks),
        (0, 0, 6)
    );
    let capacity = admin.call(&GetStatus {}).await?.room.capacity;
    assert!(
        (64..67).contains(&(whole.usable_bytes * 100 / capacity)),
        "{whole:?} of {capacity}"
    );
    let status = admin.run(&["status"])?;
    assert!(
        status.contains("data: 2 failed disks, no machine; metadata: 2 failed disks"),
        "{status}"
    );
    let (_, page) = http_get((store.nodes.ip(1), ADMIN_PORT).into(), "/metrics").await?;
    assert_eq!(
        metrics::sum(&page, "ullage_failures_tolerated", "of=\"data\""),
        Some(2.0)
    );
    assert!(metrics::sum(&page, "ullage_usable_bytes", "") > Some(3e9));

    // A chunk that keeps one parity shard limits the report, whatever its class promises.
    admin.run(&["conversion", "pause"])?;
    admin.run(&["class", "update", "STANDARD", "--copies=3"])?;
    follow_suggestion(&store, Code::LayoutSmallerAvailable, "--data-shards 4").await?;
    admin.run(&[
        "class",
        "update",
        "STANDARD",
        "--data-shards=3",
        "--parity-shards=1",
    ])?;
    ledger.put(&s3, 1 << 20).await?;
    follow_suggestion(&store, Code::LayoutSaferAvailable, "--parity-shards 2").await?;
    assert_eq!(
        protection_when(&store, |it| it.disks_online == 6)
            .await?
            .data
            .disks,
        1
    );
    advice::follow_on_node(&store, Code::ConversionPaused, commands::RESUME_CONVERSION).await?;
    protection_when(&store, |it| it.data.disks == 2).await?;

    store.disk(0, 5).die()?;
    ledger.put(&s3.retrying(Fault::FailedDisk), 1 << 20).await?;
    let degraded = protection_when(&store, |it| it.disks_online == 5).await?;
    assert_eq!(
        (degraded.data.disks, degraded.written_as.as_deref()),
        (1, Some("3+2 shards"))
    );
    ledger.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_copies_the_stored_data_to_a_second_disk() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT])? else {
        return Ok(());
    };
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), 1 << 20).await?;
    restart_with_more_disks(&mut store, 1).await?;
    advice::follow_on_node(&store, Code::LayoutUnprotected, commands::SET_COPY_LAYOUT).await?;
    assert_eq!(standard_layout(&store).await?, "2 copies");
    protection_when(&store, |it| it.data.disks == 1).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn first_layout_survives_a_crash_and_counts_a_dead_disk() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; 4])? else {
        return Ok(());
    };
    store.disk(0, 3).die()?;
    store.machine(0).spawn()?;
    store.wait_for_log(0, "disk is in use").await?;
    store.kill(0)?;
    store.start().await?;
    let classes = store.admin(0).run(&["class", "list"])?;
    assert!(
        classes.contains("3+1 shards (written as 2+1 shards)"),
        "{classes}"
    );
    let s3 = store.s3(0);
    let mut ledger = Ledger::create(&s3, 2).await?;
    ledger.put(&s3, 1 << 20).await?;
    ledger.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn first_write_has_the_layout_of_all_peers_although_the_leader_has_no_disks() -> anyhow::Result<()> {
    let mut store = DiskStore::plan(3, &[])?.context("directories need no privileges")?;
    for machine in [1, 2] {
        store.add_disk(machine, Medium::Directory)?;
        let path = store.path(machine, 0);
        store.set_flag(machine, "--disk", format!("{},capacity=512MiB", path.display()));
        store.machine(machine).spawn()?;
    }
    let device = store.path(0, 0);
    std::fs::create_dir(&device)?;
    store.set_flag(0, "--device", format!("{},capacity=512MiB", device.display()));
    store.start_machine(0).await?;
    let s3 = store.s3(0);
    s3.create_bucket(BUCKET).await?;
    let put = Request::object("PUT", BUCKET, "first").headers(&[("x-amz-storage-class", "STANDARD_IA")]);
    s3.send(&put, Body::Content(Content::new(3, "first", 1 << 20)))
        .await?
        .expect(200)?;
    let object = store.admin(0).run(&["fat", "show", &format!("{BUCKET}/first")])?;
    assert!(object.contains("2+1"), "{object}");
    protection_when(&store, |it| it.data.machines == 1 && it.metadata.machines == 1).await?;
    store
        .wait_for_log(1, "2+1 shards on 3 disks in 3 machines")
        .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_that_is_too_small_for_data_does_not_count() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[64, 220, 220].map(|mib| Medium::Ext4 { mib }))? else {
        return Ok(());
    };
    store.start().await?;
    assert_eq!(standard_layout(&store).await?, "2 copies");
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), 5 << 20).await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn suggestion_keeps_the_zones_and_the_copy_of_another_owner() -> anyhow::Result<()> {
    let mut store = DiskStore::plan(3, &[Medium::Directory; 2])?.context("directories need no privileges")?;
    store.start().await?;
    let admin = store.admin(0);
    admin.run(&["class", "set", "STANDARD", "--copies=2", "--zones=2"])?;
    let safer = store.wait_for_finding(0, "layout_safer_available").await?;
    ensure!(safer.next_step.contains("--zones 2"), "{safer:?}");

    admin.run(&["vendor", "probation", &store.vendor(2, 0)?.name, "--audits=100"])?;
    for zones in ["--zones=2", "--zones=1"] {
        admin.run(&["class", "set", "STANDARD", "--copies=2", zones])?;
        let findings = admin.findings()?;
        ensure!(
            !findings.iter().any(|it| it.code.starts_with("layout_")),
            "{findings:?}"
        );
    }
    Ok(())
}
