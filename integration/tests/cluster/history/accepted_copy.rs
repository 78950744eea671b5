//! A restore is accepted although the original still exists. That copy of the store uses the original's disks, or its own disk ends up in
//! the original.

use super::single_server::{expect_restore_advice, stamp_path};
use super::{check, check_after_restore, files, start, write, write_until_stamped};
use anyhow::ensure;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::retry::Fault;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{preview, settle};
use ullage_protocol::stamp_file::{self, Slot};

/// Only the copy has this bucket.
const BUCKET_OF_COPY: &str = "only-in-the-copy";

#[tokio::test(flavor = "multi_thread")]
async fn disk_of_a_copy_stays_rejected_through_restarts_rebuilds_and_restores() -> anyhow::Result<()> {
    const DISKS: usize = 4;
    let (mut store, mut ledger) = start(1, DISKS).await?;
    let backup = back_up_and_write(&store, &mut ledger, &[store.path(0, 0)]).await?;
    store.stop(0).await?;
    let copy = plan_copy(&mut store, &backup, &[Medium::Directory])?;
    run_copy(&mut store, copy).await?;
    // A copy can stop between its first backup file and its first mark.
    let marks = store.path(copy, 0).join("ullage-disk/device/backup/marks");
    if marks.exists() {
        fs::remove_file(marks)?;
    }
    let stray = store.add_disk(0, Medium::Directory)?;
    store.swap((0, stray), (copy, 0))?;
    let before = files(&store.path(0, stray));

    for (loses_data, restores) in [(false, false), (true, false), (true, true), (false, false)] {
        if restores {
            wait_for_backup(&store.admin(0))?;
            store.set_flag(0, "--restore-from", "vendors");
            store.set_flag(0, "--metadata-mirror", false);
        }
        if loses_data {
            store.lose_data(0)?;
        } else if store.machine(0).daemon.is_started() {
            store.kill(0)?;
            store.remove_flag(0, "--metadata-mirror");
        }
        store.start_machine(0).await?;
        if restores {
            preview::accept(&store.admin(0)).await?;
            store.wait_for_disks(DISKS).await?;
        }
        check(&store, 0, &mut ledger).await?;
        write(&store, 0, &mut ledger).await?;
        wait_for_rejection(&store).await?;
        assert_eq!(files(&store.path(0, stray)), before);
    }

    store.kill(0)?;
    fs::remove_dir_all(store.path(0, stray).join("ullage-disk/metadata"))?;
    // A read error must not make the disk look as if it had no stamp.
    let stamp = stamp_path(&store, 0, stray);
    let saved = store.nodes.directory().join("saved-stamp");
    fs::rename(&stamp, &saved)?;
    fs::create_dir(&stamp)?;
    let before = files(&store.path(0, stray));
    store.start_machine(0).await?;
    store.wait_for_log(0, "delete the file").await?;
    assert_eq!(files(&store.path(0, stray)), before);
    store.kill(0)?;
    fs::remove_dir(&stamp)?;
    fs::rename(&saved, &stamp)?;
    store.start_machine(0).await?;
    store.wait_for_disks(DISKS + 1).await?;
    check(&store, 0, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_stops_after_a_copy_has_used_its_disks_and_recovers_every_write() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(3, 1).await?;
    let disks = [0, 1, 2].map(|machine| store.path(machine, 0));
    let backup = back_up_and_write(&store, &mut ledger, &disks).await?;
    for machine in 0..3 {
        store.kill(machine)?;
        store.machine(machine).data.set_extension("copy");
    }
    store.set_flag_on_all("--restore-from", backup);
    store.set_flag_on_all("--metadata-mirror", false);
    store.start_and_accept().await?;
    let s3 = store.s3(0).retrying(Fault::Restore);
    s3.create_bucket(BUCKET_OF_COPY).await?;
    for disk in &disks {
        wait_for_later_incarnation(disk).await?;
    }

    for machine in 0..3 {
        store.kill(machine)?;
        store.machine(machine).data.set_extension("");
        store.remove_flag(machine, "--restore-from");
        store.remove_flag(machine, "--metadata-mirror");
    }
    store.nodes.spawn()?;
    store.wait_for_finding(0, "metadata_rolled_back").await?;
    (0..3).try_for_each(|machine| store.kill(machine))?;
    recover_and_check(&mut store, 3, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn server_rejects_the_mirror_that_a_copy_has_left_on_its_disks_and_recovers_every_write()
-> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 2).await?;
    let disks = [0, 1].map(|disk| store.path(0, disk));
    let backup = back_up_and_write(&store, &mut ledger, &disks).await?;
    store.kill(0)?;
    let copy = plan_copy(&mut store, &backup, &[])?;
    add_disk_flags(&mut store, copy, &disks);
    run_copy(&mut store, copy).await?;

    expect_restore_advice(&mut store, "used by a restored copy of the store")?;
    recover_and_check(&mut store, 1, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_from_one_node_does_not_adopt_the_disk_of_a_copy() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(3, 1).await?;
    let backup = back_up_and_write(&store, &mut ledger, &[store.path(0, 0)]).await?;
    (0..3).try_for_each(|machine| store.kill(machine))?;
    let stray = add_disk_of_a_copy(&mut store, &backup).await?;
    let before = files(&stray);

    recover_and_check(&mut store, 3, &mut ledger).await?;
    wait_for_rejection(&store).await?;
    assert_eq!(files(&stray), before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn recovered_server_rebuilds_from_its_own_mirror_beside_that_of_a_copy() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 2).await?;
    let disks = [0, 1].map(|disk| store.path(0, disk));
    let backup = back_up_and_write(&store, &mut ledger, &disks).await?;
    store.kill(0)?;
    let stray = add_disk_of_a_copy(&mut store, &backup).await?;
    let before = files(&stray);
    recover_and_check(&mut store, 1, &mut ledger).await?;
    store.wait_for_mirror().await?;
    write_until_stamped(&store, &mut ledger, &disks).await?;

    // The copy's mirror was never revoked, and the list of the server's own disks is lost with the data directory.
    store.lose_data(0)?;
    store.machine(0).spawn()?;
    check_original(&store, &mut ledger).await?;
    assert_eq!(files(&stray), before);
    Ok(())
}

/// Takes an external backup and returns its path. The later writes reach the stamps of the `disks`, and the backup on the vendors.
async fn back_up_and_write(
    store: &DiskStore,
    ledger: &mut Ledger,
    disks: &[PathBuf],
) -> anyhow::Result<String> {
    let backup = format!("{}/copy.ullage-backup", store.nodes.directory().display());
    store.admin(0).run(&["backup", &backup])?;
    write(store, 0, ledger).await?;
    write_until_stamped(store, ledger, disks).await?;
    wait_for_backup(&store.admin(0))?;
    Ok(backup)
}

/// Runs a copy on a new disk, gives that disk to the first machine, and returns its path.
async fn add_disk_of_a_copy(store: &mut DiskStore, backup: &str) -> anyhow::Result<PathBuf> {
    let copy = plan_copy(store, backup, &[Medium::Directory])?;
    run_copy(store, copy).await?;
    let stray = store.path(copy, 0);
    add_disk_flags(store, 0, std::slice::from_ref(&stray));
    Ok(stray)
}

fn plan_copy(store: &mut DiskStore, backup: &str, media: &[Medium]) -> anyhow::Result<usize> {
    let copy = store.add_machine(media)?;
    (0..media.len()).try_for_each(|disk| store.init_disk(copy, disk))?;
    store.remove_flag(copy, "--peers");
    store.set_flag(copy, "--restore-from", backup);
    Ok(copy)
}

fn add_disk_flags(store: &mut DiskStore, machine: usize, disks: &[PathBuf]) {
    let flags = disks.iter().map(|path| format!("--disk={}", path.display()));
    store.machine(machine).arguments.extend(flags);
}

/// Accepts the restore, and runs the copy until it has a bucket of its own and a mirror, and all its disks have followed it.
async fn run_copy(store: &mut DiskStore, copy: usize) -> anyhow::Result<()> {
    store.start_machine(copy).await?;
    preview::accept(&store.admin(copy)).await?;
    let s3 = store.s3(copy).retrying(Fault::Restore);
    s3.create_bucket(BUCKET_OF_COPY).await?;
    for argument in &store.nodes.machines[copy].arguments {
        if let Some(disk) = argument.strip_prefix("--disk=") {
            wait_for_later_incarnation(Path::new(disk)).await?;
        }
    }
    settle::until(settle::deadline(), async || {
        let disks: Vec<Value> = store.admin(copy).get("/v1/disks")?;
        ensure!(
            disks.iter().any(|disk| disk["metadata_mirror"] == true),
            "{disks:?}"
        );
        Ok(())
    })
    .await?;
    store.stop(copy).await
}

async fn wait_for_later_incarnation(disk: &Path) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let stamp = fs::read(disk.join("ullage-disk/device").join(stamp_file::FILE))?;
        ensure!(
            Slot::newest(&stamp).is_some_and(|slot| slot.seen.founded > 0),
            "{disk:?} has an old stamp"
        );
        Ok(())
    })
    .await
}

async fn wait_for_rejection(store: &DiskStore) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let findings = format!("{:?}", store.admin(0).findings()?);
        ensure!(findings.contains("is left untouched"), "{findings}");
        Ok(())
    })
    .await
}

/// Recovers the stopped original, which has this many `machines`, from the first one.
async fn recover_and_check(
    store: &mut DiskStore,
    machines: usize,
    ledger: &mut Ledger,
) -> anyhow::Result<()> {
    let mut command = store.machine(0).command()?;
    let output = output_within(
        command.args(["--recover-alone", "--accept-loss"]),
        ready_deadline(),
    )?;
    ensure!(output.status.success(), "{output:?}");
    for machine in 1..machines {
        fs::remove_dir_all(store.machine(machine).data.join("metad"))?;
    }
    (0..machines).try_for_each(|machine| store.machine(machine).spawn())?;
    check_original(store, ledger).await
}

/// Checks that the first machine serves all of the original's writes, and none of the copy's.
async fn check_original(store: &DiskStore, ledger: &mut Ledger) -> anyhow::Result<()> {
    store.wait_for_finding(0, "restore_needs_review").await?;
    check_after_restore(store, ledger).await?;
    store.s3(0).get(BUCKET_OF_COPY, "").await?.expect(404).map(drop)
}
