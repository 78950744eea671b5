//! Disks that return from a snapshot, and lack copies that the metadata lists.

use anyhow::{Context as _, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;
use ullage_admin_api::repair::GetRepairOverview;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::retry::Fault;
use ullage_integration::{seed, settle};

/// Replaces the contents of `to`, but keeps the inodes of its lock files, as the rollback of a file system does.
fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let script =
        r#"mkdir -p "$1" && find "$1" -type f ! -name lock -delete && cp -a --sparse=always "$0/." "$1""#;
    ensure!(
        Command::new("sh")
            .args(["-c", script])
            .args([from, to])
            .status()?
            .success()
    );
    Ok(())
}

/// Rolls back the disk of the last of three machines, and its `--data` if `with_data`.
async fn roll_back(with_data: bool) -> anyhow::Result<()> {
    let mut store = DiskStore::plan(3, &[Medium::Directory])?.context("directories need no privileges")?;
    store.start().await?;
    let (admin, s3) = (store.admin(0), store.s3(0).retrying(Fault::Pause));
    let mut ledger = Ledger::create(&s3, seed::announce("returning")).await?;
    ledger.put(&s3, 1 << 20).await?;
    let mut paths = vec![store.path(2, 0)];
    paths.extend(with_data.then(|| store.machine(2).data.clone()));
    let snapshot = |path: &PathBuf| path.with_extension("snapshot");
    store.machine(2).daemon.freeze()?;
    paths.iter().try_for_each(|path| copy(path, &snapshot(path)))?;
    store.machine(2).daemon.resume()?;
    store.nodes.wait_until_serving(0..3).await?;
    ledger.put(&s3, 1 << 20).await?;
    admin.wait_until_converted(settle::deadline()).await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    admin.run(&["repair", "pause"])?;

    store.stop(2).await?;
    paths.iter().try_for_each(|path| copy(&snapshot(path), path))?;
    store.wait_for_finding(0, "machine_offline").await?;
    // A scrub would find the loss too, but takes hours on a real disk.
    store.set_flag(2, "--urgent-scrub-rate", 0);
    store.machine(2).spawn()?;
    let mut overstated = None;
    settle::during(Fault::Restart, settle::deadline(), async || {
        let overview = admin.call(&GetRepairOverview {}).await?;
        let protection = overview.protection.context("there is no report")?;
        if overview.healthy || protection.data.machines > 0 {
            overstated = Some((overview.summary, protection));
        } else {
            ensure!(
                protection.disks_online == 3 && !protection.checking,
                "{protection:?}"
            );
        }
        Ok(())
    })
    .await?;
    ensure!(overstated.is_none(), "{overstated:?}");

    admin.run(&["repair", "resume"])?;
    admin.wait_until_healthy(settle::deadline()).await?;
    store.disk(1, 0).unmount()?;
    store.wait_for_disks(2).await?;
    ledger.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rolled_back_machine_is_no_protection_until_it_is_repaired() -> anyhow::Result<()> {
    roll_back(true).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rolled_back_disk_with_a_current_index_is_no_protection_until_it_is_repaired() -> anyhow::Result<()> {
    roll_back(false).await
}
