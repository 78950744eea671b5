//! What the owner of a server with four disks is told when one of them dies.

use anyhow::{Context as _, ensure};
use ullage_admin_api::health::group;
use ullage_admin_api::repair::GetRepairOverview;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::retry::Fault;
use ullage_integration::{seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use super::advice;

const OBJECTS: u64 = 4;

#[tokio::test(flavor = "multi_thread")]
async fn dead_disk_is_the_only_cause_and_its_advice_restores_the_protection() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; 4])? else {
        return Ok(());
    };
    store.start().await?;
    let (admin, s3) = (store.admin(0), store.s3(0).retrying(Fault::FailedDisk));
    let mut ledger = Ledger::create(&s3, seed::announce("dead_disk")).await?;
    for _ in 0..OBJECTS {
        ledger.put(&s3, 1 << 20).await?;
    }
    admin.wait_until_converted(settle::deadline()).await?;
    admin.wait_until_healthy(settle::deadline()).await?;

    store.disk(0, 3).die()?;
    // This chunk gets three shards, which is its whole stripe.
    ledger.put(&s3, 1 << 20).await?;
    store.wait_for_finding(0, "conversion_stalled").await?;
    settle::until(settle::deadline(), async || {
        let status = admin.call(&GetRepairOverview {}).await?;
        let chunks = status.chunks.as_ref().context("no chunk counts")?;
        ensure!((chunks.full, chunks.last) == (1, OBJECTS), "{chunks:?}");
        let disk = format!("at risk: disk {}", store.name(0, 3));
        ensure!(
            status.summary.starts_with(&disk)
                && status
                    .summary
                    .ends_with("4 chunks have no spare copy or shard left"),
            "{}",
            status.summary
        );
        let mut groups = group(&status.findings);
        groups.retain(|group| group.cause.severity != "info");
        ensure!(
            groups.len() == 1 && groups[0].cause.code == "disk_failed",
            "{groups:#?}"
        );
        for code in ["class_degraded", "conversion_stalled"] {
            ensure!(
                groups[0]
                    .consequences
                    .iter()
                    .any(|it| it.code == code && !it.cause.contains("vendors")),
                "{groups:#?}"
            );
        }
        Ok(())
    })
    .await?;
    let logged = store.wait_for_log(0, "class_degraded").await?;
    ensure!(
        logged.contains("disk_failed") && !logged.contains("next_step"),
        "{logged}"
    );

    let offer = advice::follow_on_node(&store, Code::DiskFailed, commands::SET_SHARD_LAYOUT)
        .await?
        .next_step;
    for part in [
        "Keep the other disks online.",
        "2+1 shards",
        "1 disk may fail",
        "less than a minute",
        "MiB instead of",
    ] {
        ensure!(offer.contains(part), "{offer}");
    }
    ensure!(!offer.contains("--chunk"), "{offer}");
    admin.wait_until_converted(settle::deadline()).await?;
    settle::until(settle::deadline(), async || {
        let protection = &admin.health()?["protection"];
        ensure!(protection["data"]["disks"] == 1, "{protection}");
        Ok(())
    })
    .await?;

    // The store no longer needs the disk, so the advice is now to forget it.
    advice::follow_on_node(&store, Code::DiskFailed, commands::FORGET_DISK).await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    store
        .wait_for_log(0, r#"health finding cleared code="disk_failed""#)
        .await?;
    store.wait_for_log(0, "the store is healthy again").await?;
    store.disk(0, 0).die()?;
    ledger.check(&s3).await?;

    store.stop(0).await?;
    let log = store.log(0)?;
    ensure!(
        !log.contains("no_gateway") && !log.contains("machine_offline"),
        "{log}"
    );
    Ok(())
}
