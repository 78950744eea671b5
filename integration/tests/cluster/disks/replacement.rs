//! What still works after a disk was replaced and `--data` was lost.

use crate::backup::accept_complete_preview;
use crate::nodes::agent_metric;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_admin_api::disks::Disk;
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::http1::Body;
use ullage_integration::{seed, settle};

/// Waits until there are three disks, and returns how many have a last scrub.
async fn scrubbed_disks(store: &DiskStore) -> anyhow::Result<usize> {
    store.wait_for_disks(3).await?;
    let disks: Vec<Disk> = store.admin(0).json(&["disk", "list"])?;
    ensure!(disks.len() == 3, "{disks:?}");
    Ok(disks.iter().filter(|disk| disk.scrubbed_ago_s.is_some()).count())
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_ends_and_scrub_dates_remain_after_a_replacement_and_a_restore() -> anyhow::Result<()> {
    let content = Content::new(seed::announce("replacement"), "key", 1 << 20);
    let mut store = DiskStore::plan_in_memory(1, &[Medium::Directory; 3])?.context("no directories")?;
    store.start().await?;
    let admin = store.admin(0);
    admin.run(&["class", "set", "STANDARD", "--data-shards=2", "--parity-shards=1"])?;
    store.s3(0).create_bucket("cellar").await?;
    store.s3(0).put("cellar", "key", Body::Content(content)).await?;
    admin.wait_until_converted(settle::deadline()).await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    admin.run(&["vendor", "scrub", "node-1", "--wait"])?;

    store.stop(0).await?;
    store.disk(0, 0).replace(Medium::Directory)?;
    let mut init = ullage(&[])?;
    init.args(["admin", "disk", "init", "--yes"])
        .arg(store.path(0, 0));
    let output = output_within(&mut init, ready_deadline())?;
    ensure!(output.status.success(), "{output:?}");
    store.start().await?;
    let has_two_scrubs = async |store: &DiskStore| {
        let count = scrubbed_disks(store).await?;
        ensure!(count == 2, "{count} disks have a last scrub");
        anyhow::Ok(())
    };
    settle::until(settle::deadline(), async || has_two_scrubs(&store).await).await?;

    let directory = tempfile::tempdir()?;
    let backups = directory.path().join("backups");
    std::fs::create_dir(&backups)?;
    admin.run(&["backup", &backups.to_string_lossy()])?;
    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", backups.display());
    store.set_flag(0, "--metadata-mirror", false);
    store.machine(0).spawn()?;
    accept_complete_preview(&store.admin(0)).await?;
    store.start().await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    let scrubs = settle::until(settle::deadline(), async || has_two_scrubs(&store).await).await;

    let file = directory.path().join("key").display().to_string();
    admin.run(&["checkout", "cellar/key", &file])?;
    let checkout = settle::until(settle::deadline(), async || {
        let status: Value = admin.json(&["release", "status", &format!("{file}.receipts.json")])?;
        ensure!(status["state"] == "done", "{status:#}");
        Ok(())
    })
    .await;
    ensure!(scrubs.is_ok() && checkout.is_ok(), "{scrubs:?}\n{checkout:?}");

    // The checkout has read shards from disks in the gateway's own process.
    settle::until(settle::deadline(), async || {
        let name = "ullage_agent_download_bytes_total";
        let confirmed = agent_metric(&store.nodes, 0, name, "confirmed").await?;
        let sent = agent_metric(&store.nodes, 0, name, "sent").await?;
        ensure!(
            (1_048_576.0..=sent).contains(&confirmed),
            "{confirmed} of {sent} bytes are confirmed"
        );
        Ok(())
    })
    .await
}
