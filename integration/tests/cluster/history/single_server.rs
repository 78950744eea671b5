//! One server whose system disk returns to a snapshot, or that is given a disk of another history.

use super::{ADVICE, Snapshot, check, check_after_restore, files, start, write, write_until_stamped};
use anyhow::{Context as _, ensure};
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::disks::{BUCKET, DiskStore, Medium};
use ullage_integration::retry::Fault;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{preview, settle};
use ullage_protocol::stamp_file;
use ullage_s3_protocol::time::UnixMs;

const DISKS: usize = 4;

#[tokio::test(flavor = "multi_thread")]
async fn disk_that_is_newer_than_the_backup_returns_its_data_without_the_system_disk() -> anyhow::Result<()> {
    for has_stamp in [true, false] {
        let (mut store, mut ledger) = start(1, 1).await?;
        let backup = store.nodes.directory().join("old.ullage-backup");
        store.admin(0).run(&["backup", &backup.to_string_lossy()])?;
        store.stop(0).await?;
        let new = store.add_disk(0, Medium::Directory)?;
        store
            .admin(0)
            .run(&["disk", "init", &store.path(0, new).to_string_lossy()])?;
        store.start().await?;
        store.admin(0).run(&["disk", "drain", &store.name(0, 0)])?;
        store.lose_data(0)?;
        if !has_stamp {
            fs::remove_file(
                store
                    .path(0, new)
                    .join("ullage-disk/device")
                    .join(stamp_file::FILE),
            )?;
        }
        store.set_flag(0, "--restore-from", backup.display());
        store.set_flag(0, "--metadata-mirror", false);
        store.start_and_accept().await?;
        store.admin(0).wait_until_healthy(settle::deadline()).await?;
        check(&store, 0, &mut ledger).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn older_system_disk_is_rebuilt_from_a_late_mirror_with_or_without_the_restore_flag()
-> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, DISKS).await?;
    let snapshot = Snapshot::take(&mut store, 0, &[])?;
    write(&store, 0, &mut ledger).await?;
    // The first snapshot is from the same run, and the second from an earlier one.
    for _ in 0..2 {
        let mirror = store.wait_for_mirror().await?;
        store.kill(0)?;
        snapshot.put_back()?;
        store.disk(0, mirror).unmount()?;
        let logged = store.log(0)?.len();
        store.machine(0).spawn()?;
        settle::until(ready_deadline(), async || {
            let log = store.log(0)?.split_off(logged);
            let signs = ["may have newer metadata", "disk is in use", "metadata restored"];
            ensure!(signs.iter().any(|sign| log.contains(sign)), "{log}");
            Ok(())
        })
        .await?;
        store.disk(0, mirror).mount()?;
        assert_eq!(store.wait_for_no_preview(0).await?, None);
        store.start().await?;
        check(&store, 0, &mut ledger).await?;
        write(&store, 0, &mut ledger).await?;
        store.set_flag(0, "--restore-from", "vendors");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_that_was_rolled_back_too_is_refused_and_the_advised_restore_works() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, DISKS).await?;
    let mirror = store.wait_for_mirror().await?;
    let snapshot = Snapshot::take(&mut store, 0, &[mirror])?;
    write(&store, 0, &mut ledger).await?;
    let other = store.path(0, (mirror + 1) % DISKS);
    write_until_stamped(&store, &mut ledger, std::slice::from_ref(&other)).await?;
    wait_for_backup(&store.admin(0))?;
    store.kill(0)?;
    snapshot.put_back()?;
    let before = files(&other);
    expect_restore_advice(&mut store, "the mirror lacks writes")?;
    let output = output_within(
        store.machine(0).command()?.arg("--recover-alone"),
        ready_deadline(),
    )?;
    let report = String::from_utf8(output.stdout)?;
    ensure!(
        report.contains("has seen later writes") && !report.contains("is complete"),
        "{report}"
    );
    assert_eq!(files(&other), before);

    store.set_flag(0, "--restore-from", "vendors");
    store.start_and_accept().await?;
    ensure!(store.machine(0).data.join("metad/before-restore-1").is_dir());
    check(&store, 0, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_that_misses_the_start_stops_the_store_and_is_kept() -> anyhow::Result<()> {
    check_late_evidence(false).await
}

#[tokio::test(flavor = "multi_thread")]
async fn late_mirror_proves_a_write_that_no_device_was_stamped_with() -> anyhow::Result<()> {
    check_late_evidence(true).await
}

/// Rolls back everything but one disk, which is mounted only when the store already serves.
async fn check_late_evidence(is_mirror: bool) -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, DISKS).await?;
    let late = (store.wait_for_mirror().await? + usize::from(!is_mirror)) % DISKS;
    let others: Vec<usize> = (0..DISKS).filter(|disk| *disk != late).collect();
    let path = store.path(0, late);
    let stamp = path.join("ullage-disk/device").join(stamp_file::FILE);
    let old_stamp = fs::read(&stamp)?;
    let snapshot = Snapshot::take(&mut store, 0, &others)?;
    // The first write is in the mirror's stamp long before the second is in the device's.
    for _ in 0..2 {
        write_until_stamped(&store, &mut ledger, std::slice::from_ref(&path)).await?;
    }
    store.kill(0)?;
    snapshot.put_back()?;
    if is_mirror {
        fs::write(&stamp, old_stamp)?;
    }
    let evidence = || {
        ["metadata", "device/backup"]
            .map(|name| path.join("ullage-disk").join(name))
            .map(|path| path.exists().then(|| files(&path)))
    };
    let before = evidence();
    store.disk(0, late).unmount()?;
    store.start().await?;

    store.disk(0, late).mount()?;
    let finding = store.wait_for_finding(0, "metadata_rolled_back").await?;
    ensure!(finding.cause.contains(&store.name(0, late)), "{finding:?}");
    store.s3(0).get(BUCKET, "object-1").await?.expect(503)?;
    store.kill(0)?;
    assert_eq!(evidence(), before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_after_a_rollback_needs_consent_while_the_mirrors_disk_is_missing() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, DISKS).await?;
    let mirror = store.wait_for_mirror().await?;
    let snapshot = Snapshot::take(&mut store, 0, &[])?;
    write_until_stamped(&store, &mut ledger, &[store.path(0, (mirror + 1) % DISKS)]).await?;
    wait_for_backup(&store.admin(0))?;
    store.kill(0)?;
    snapshot.put_back()?;
    store.disk(0, mirror).unmount()?;
    store.set_flag(0, "--restore-from", "vendors");
    let report = store.start_and_accept().await?;
    ensure!(report.needs.without_absent, "{report:?}");
    check(&store, 0, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_restore_flag_gives_another_preview_after_a_rollback() -> anyhow::Result<()> {
    for is_snapshot_older_than_restore in [false, true] {
        let (mut store, mut ledger) = start(1, 1).await?;
        let older = is_snapshot_older_than_restore.then(|| Snapshot::take(&mut store, 0, &[]));
        wait_for_backup(&store.admin(0))?;
        store.lose_data(0)?;
        // Without a mirror, only the backup can replace the metadata.
        store.set_flag(0, "--metadata-mirror", false);
        store.set_flag(0, "--restore-from", "vendors");
        store.start_and_accept().await?;
        let snapshot = older.unwrap_or_else(|| Snapshot::take(&mut store, 0, &[]))?;
        write_until_stamped(&store, &mut ledger, &[store.path(0, 0)]).await?;
        wait_for_backup(&store.admin(0))?;
        store.kill(0)?;
        snapshot.put_back()?;

        store.machine(0).spawn()?;
        preview::wait(&store.admin(0)).await?;
        store.kill(0)?;
        store.remove_flag(0, "--restore-from");
        expect_restore_advice(&mut store, "is unusable")?;
        store.set_flag(0, "--restore-from", "vendors");
        store.start_and_accept().await?;
        check(&store, 0, &mut ledger).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn advised_command_undoes_a_restore() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 2).await?;
    let backup = store.nodes.directory().join("old.ullage-backup");
    store.admin(0).run(&["backup", &backup.to_string_lossy()])?;
    write(&store, 0, &mut ledger).await?;
    wait_for_backup(&store.admin(0))?;
    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", backup.display());
    store.start_and_accept().await?;
    let s3 = store.s3(0).retrying(Fault::Restore);
    assert_eq!(s3.list_keys(BUCKET, "").await?, ["object-1", "object-2"]);
    let review = store.wait_for_finding(0, "restore_needs_review").await?;
    let (_, rest) = review
        .next_step
        .split_once("--restore-until ")
        .context("no advice")?;
    let time = rest.split_inclusive('Z').next().context("no time")?;

    store.stop(0).await?;
    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--restore-until", time);
    store.start_and_accept().await?;
    check_after_restore(&store, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_restore_to_an_earlier_time_is_not_repeated_on_an_older_system_disk() -> anyhow::Result<()> {
    let (mut store, _) = start(1, 1).await?;
    let snapshot = Snapshot::take(&mut store, 0, &[])?;
    wait_for_backup(&store.admin(0))?;
    store.stop(0).await?;
    let now = UnixMs(u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?);
    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--restore-until", now.iso8601());
    let accepted = store.start_and_accept().await?;
    store.wait_for_mirror().await?;
    let s3 = store.s3(0).retrying(Fault::Restore);
    s3.create_bucket("later").await?;
    store.kill(0)?;
    snapshot.put_back()?;

    store.machine(0).spawn()?;
    assert_eq!(store.wait_for_no_preview(0).await?, accepted.id);
    store.start().await?;
    s3.list_keys("later", "").await.map(drop)
}

pub(super) fn expect_restore_advice(store: &mut DiskStore, text: &str) -> anyhow::Result<()> {
    let output = output_within(&mut store.machine(0).command()?, ready_deadline())?;
    let message = String::from_utf8(output.stderr)?;
    ensure!(
        !output.status.success() && message.contains(text) && message.contains(ADVICE),
        "{message}"
    );
    Ok(())
}

pub(super) fn stamp_path(store: &DiskStore, machine: usize, disk: usize) -> PathBuf {
    store
        .path(machine, disk)
        .join("ullage-disk/device")
        .join(stamp_file::FILE)
}

#[tokio::test(flavor = "multi_thread")]
async fn unlisted_disk_is_used_once_its_unreadable_stamp_is_deleted() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, DISKS).await?;
    let disk = (store.wait_for_mirror().await? + 1) % DISKS;
    write_until_stamped(&store, &mut ledger, &[store.path(0, disk)]).await?;
    store.lose_data(0)?;
    fs::remove_dir_all(store.path(0, disk).join("ullage-disk/metadata"))?;
    let stamp = stamp_path(&store, 0, disk);
    fs::remove_file(&stamp)?;
    fs::create_dir(&stamp)?;
    store.start_machine(0).await?;
    store.wait_for_log(0, "delete the file").await?;

    fs::remove_dir(&stamp)?;
    store.wait_for_disks(DISKS).await?;
    check(&store, 0, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_with_a_damaged_stamp_does_not_end_the_wait_for_a_missing_disk() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, DISKS).await?;
    let mirror = store.wait_for_mirror().await?;
    let [damaged, missing] = [1, 2].map(|offset| (mirror + offset) % DISKS);
    write_until_stamped(&store, &mut ledger, &[store.path(0, damaged)]).await?;
    store.kill(0)?;
    fs::write(stamp_path(&store, 0, damaged), "damaged")?;
    store.disk(0, missing).unmount()?;
    let started = Instant::now();
    store.start_machine(0).await?;
    // The two other disks may have been rolled back together with the system disk.
    ensure!(
        started.elapsed() >= Duration::from_secs(30),
        "the node served after {:?}",
        started.elapsed()
    );
    check(&store, 0, &mut ledger).await
}
