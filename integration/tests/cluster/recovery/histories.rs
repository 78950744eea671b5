//! Restores from disks that hold more than one history of the store.

use super::nodes::{check, directories, write_objects};
use crate::operations::rollback::Snapshot;
use anyhow::{Context as _, ensure};
use std::fs;
use std::path::PathBuf;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{preview, seed, settle};

#[tokio::test(flavor = "multi_thread")]
async fn disk_of_an_accepted_copy_is_outvoted_and_a_tie_is_refused() -> anyhow::Result<()> {
    let seed = seed::announce("disk_of_an_accepted_copy_is_outvoted_and_a_tie_is_refused");
    let mut store = directories(1, 2)?;
    store.start().await?;
    let backup = store.nodes.directory().join("early.ullage-backup");
    store.admin(0).run(&["backup", &backup.to_string_lossy()])?;
    let mut ledger = write_objects(&store.s3(0), seed).await?;
    wait_for_files(&store, 0, "marks").await?;
    wait_for_files(&store, 1, "marks").await?;
    wait_for_backup(&store.admin(0))?;

    store.lose_data(0)?;
    store.remove_flag(0, "--disk");
    let spare = store.add_disk(0, Medium::Directory)?;
    let mut init = ullage_integration::daemon::ullage(&[])?;
    ensure!(
        init.args(["admin", "disk", "init", "--yes"])
            .arg(store.path(0, spare))
            .status()?
            .success()
    );
    store.set_flag(0, "--restore-from", backup.display());
    store.start_machine(0).await?;
    preview::accept(&store.admin(0)).await?;
    wait_for_files(&store, spare, "marks").await?;

    prepare_restore(&mut store, &[0, spare])?;
    let message = refusal(&mut store, "equally many disks").await?;
    ensure!(
        message.contains(&*store.path(0, spare).to_string_lossy()),
        "{message}"
    );
    prepare_restore(&mut store, &[0, 1, spare])?;
    store.start_machine(0).await?;
    preview::accept(&store.admin(0)).await?;
    // The copy's history has none of these objects.
    check(&mut ledger, &store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn two_histories_are_refused_and_the_advised_time_restores_all_of_the_first() -> anyhow::Result<()> {
    let seed = seed::announce("two_histories_are_refused_and_the_advised_time_restores_all_of_the_first");
    let mut store = directories(1, 1)?;
    store.start().await?;
    let mut ledger = write_objects(&store.s3(0), seed).await?;
    wait_for_backup(&store.admin(0))?;
    store.stop(0).await?;
    let paths = [store.machine(0).data.clone(), store.path(0, 0)];
    let snapshots = [Snapshot::of(&paths[0])?, Snapshot::of(&paths[1])?];
    let mut logs = Vec::new();
    // The second history has two files, and both end before the first history does.
    for (bucket, writes) in [
        ("first-history", 100),
        ("second-history", 0),
        ("after-restart", 0),
    ] {
        if bucket != "after-restart" {
            snapshots
                .iter()
                .zip(&paths)
                .try_for_each(|(snapshot, path)| snapshot.put_back(path))?;
        }
        store.start().await?;
        for _ in 0..writes {
            ledger.put(&store.s3(0), 10).await?;
        }
        store.s3(0).create_bucket(bucket).await?;
        wait_for_backup(&store.admin(0))?;
        store.stop(0).await?;
        for path in wait_for_files(&store, 0, ".log").await? {
            logs.push((fs::read(&path)?, path));
        }
    }
    logs.iter().try_for_each(|(bytes, path)| fs::write(path, bytes))?;

    prepare_restore(&mut store, &[0])?;
    let message = refusal(&mut store, "mixes two histories").await?;
    let (_, time) = message
        .split_once("set restore_until to ")
        .context("no next step")?;
    store.set_flag(
        0,
        "--restore-until",
        time.split_inclusive('Z').next().context("no time")?,
    );
    store.start_machine(0).await?;
    preview::accept(&store.admin(0)).await?;
    check(&mut ledger, &store.s3(0)).await?;
    store.s3(0).list_keys("first-history", "").await?;
    ensure!(store.s3(0).list_keys("second-history", "").await.is_err());
    Ok(())
}

/// Destroys `--data` and the mirrors, and configures a restore from `disks`.
fn prepare_restore(store: &mut DiskStore, disks: &[usize]) -> anyhow::Result<()> {
    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", "vendors");
    store.remove_flag(0, "--disk");
    for disk in disks {
        let path = store.path(0, *disk);
        store
            .machine(0)
            .arguments
            .push(format!("--disk={}", path.display()));
        let mirrors = path.join("ullage-disk/metadata");
        if mirrors.exists() {
            fs::remove_dir_all(mirrors)?;
        }
    }
    Ok(())
}

/// Starts the node, expects it to fail, and returns the line with `text`.
async fn refusal(store: &mut DiskStore, text: &str) -> anyhow::Result<String> {
    store.machine(0).spawn()?;
    ensure!(
        !store
            .machine(0)
            .daemon
            .wait_exit(ready_deadline())
            .await?
            .success()
    );
    store.wait_for_log(0, text).await
}

async fn wait_for_files(store: &DiskStore, disk: usize, suffix: &str) -> anyhow::Result<Vec<PathBuf>> {
    settle::until(settle::deadline(), async || {
        let entries = fs::read_dir(store.path(0, disk).join("ullage-disk/device/backup"))?;
        let mut files = Vec::from_iter(entries.flatten().map(|entry| entry.path()));
        files.retain(|path| path.to_string_lossy().ends_with(suffix));
        ensure!(
            !files.is_empty(),
            "disk {disk} has no backup file that ends with {suffix}"
        );
        Ok(files)
    })
    .await
}
