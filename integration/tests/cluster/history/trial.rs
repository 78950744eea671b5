//! A trial restore is given the original's disks, or its own disk ends up in the original.

use super::single_server::{expect_restore_advice, mirror_disk};
use super::{check, files, start, write, write_until_stamped};
use crate::nodes::ensure_rejected;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::retry::Fault;
use ullage_integration::settle;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_protocol::stamp_file::{self, Slot};

/// The machine of a trial beside a single server.
const TRIAL: usize = 1;

#[tokio::test(flavor = "multi_thread")]
async fn trial_takes_a_clusters_disks_only_if_confirmed_and_the_cluster_recovers_every_write()
-> anyhow::Result<()> {
    let (mut store, mut ledger) = start(3, 1).await?;
    let disks = [0, 1, 2].map(|machine| store.path(machine, 0));
    let backup = back_up_and_write(&store, &mut ledger, &disks).await?;
    (0..3).try_for_each(|machine| store.kill(machine))?;
    let trial = plan_trial(&mut store, &backup, &[Medium::Directory])?;
    run_trial(&mut store, trial).await?;

    add_disk_flags(&mut store, trial, &disks);
    let before = disks.each_ref().map(|path| files(path));
    ensure_rejected(&mut store.machine(trial).command()?, "If this is a trial")?;
    assert_eq!(disks.each_ref().map(|path| files(path)), before);

    store.set_flag(trial, "--metadata-mirror", false);
    run_trial(&mut store, trial).await?;
    (0..3).try_for_each(|machine| store.machine(machine).spawn())?;
    settle::until(settle::deadline(), async || {
        let finding = store.wait_for_finding(0, "metadata_rolled_back").await?;
        ensure!(
            finding.next_step.starts_with("If a trial restore has used"),
            "{finding:?}"
        );
        Ok(())
    })
    .await?;
    (0..3).try_for_each(|machine| store.kill(machine))?;
    recover_alone(&mut store)?;
    for machine in 1..3 {
        fs::remove_dir_all(store.machine(machine).data.join("metad"))?;
    }
    (0..3).try_for_each(|machine| store.machine(machine).spawn())?;
    check_after_restore(&store, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn server_rejects_the_mirror_of_a_trial_that_began_on_its_disks_and_recovers_every_write()
-> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 4).await?;
    let mirror = mirror_disk(&store).await?;
    let disks = Vec::from_iter(
        (0..4)
            .filter(|disk| *disk != mirror)
            .map(|disk| store.path(0, disk)),
    );
    let backup = back_up_and_write(&store, &mut ledger, &disks).await?;
    store.kill(0)?;
    // This is also how a server is restored after it has lost its system disk and its mirror.
    let trial = plan_trial(&mut store, &backup, &[])?;
    add_disk_flags(&mut store, trial, &disks);
    run_trial(&mut store, trial).await?;

    expect_restore_advice(&mut store, "if that was only a trial, use --recover-alone")?;
    recover_alone(&mut store)?;
    store.machine(0).spawn()?;
    check_after_restore(&store, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_disk_of_a_trial_changes_nothing_and_the_advised_command_undoes_a_restore()
-> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 2).await?;
    let backup = back_up_and_write(&store, &mut ledger, &[store.path(0, 0)]).await?;
    store.kill(0)?;
    let trial = plan_trial(&mut store, &backup, &[Medium::Directory])?;
    run_trial(&mut store, trial).await?;
    let stray = store.path(trial, 0);
    add_disk_flags(&mut store, 0, &[stray]);

    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", &backup);
    store.set_flag(0, "--metadata-mirror", false);
    store.start_machine(0).await?;
    store.wait_for_disks(3).await?;
    let s3 = store.s3(0).retrying(Fault::Restore);
    ensure!(s3.list_keys("trial", "").await.is_err());
    let review = store.wait_for_finding(0, "restore_needs_review").await?;
    let (_, rest) = review
        .next_step
        .split_once("--restore-until ")
        .context("no advice")?;
    let (time, _) = rest.split_once('`').context("no time")?;

    store.stop(0).await?;
    store.remove_flag(0, "--metadata-mirror");
    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--restore-until", time);
    store.machine(0).arguments.push("--restore-in-place".to_owned());
    store.machine(0).spawn()?;
    check_after_restore(&store, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_from_one_node_does_not_adopt_the_disk_of_a_trial() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(3, 1).await?;
    let backup = back_up_and_write(&store, &mut ledger, &[store.path(0, 0)]).await?;
    (0..3).try_for_each(|machine| store.kill(machine))?;
    let trial = plan_trial(&mut store, &backup, &[Medium::Directory])?;
    run_trial(&mut store, trial).await?;
    let stray = store.path(trial, 0);
    let before = files(&stray);
    add_disk_flags(&mut store, 0, std::slice::from_ref(&stray));

    recover_alone(&mut store)?;
    for machine in 1..3 {
        fs::remove_dir_all(store.machine(machine).data.join("metad"))?;
    }
    (0..3).try_for_each(|machine| store.machine(machine).spawn())?;
    check_after_restore(&store, &mut ledger).await?;
    settle::until(settle::deadline(), async || {
        let findings = format!("{:?}", store.admin(0).findings()?);
        ensure!(findings.contains("is left untouched"), "{findings}");
        Ok(())
    })
    .await?;
    assert_eq!(files(&stray), before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn recovered_server_rebuilds_from_its_own_mirror_beside_that_of_a_trial() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 2).await?;
    let disks = [0, 1].map(|disk| store.path(0, disk));
    let strays = stop_and_run_trial(&mut store, &mut ledger, &disks, 1).await?;
    let before = files(&strays[0]);
    add_disk_flags(&mut store, 0, &strays);
    recover_alone(&mut store)?;
    store.machine(0).spawn()?;
    check_after_restore(&store, &mut ledger).await?;
    mirror_disk(&store).await?;
    write_until_stamped(&store, &mut ledger, &disks).await?;

    // The trial's mirror was never revoked, and the list of the server's own disks is lost with the data directory.
    store.lose_data(0)?;
    store.machine(0).spawn()?;
    check_after_restore(&store, &mut ledger).await?;
    assert_eq!(files(&strays[0]), before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_of_a_trial_do_not_outvote_a_server_that_has_lost_its_data_directory() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 2).await?;
    let disks = [0, 1].map(|disk| store.path(0, disk));
    let strays = stop_and_run_trial(&mut store, &mut ledger, &disks, 3).await?;
    expect_refusal(&mut store, &disks, &strays)?;

    // A recovery gives the trial a newer incarnation than the one that its disks have joined.
    store.remove_flag(TRIAL, "--restore-from");
    recover(&mut store, TRIAL)?;
    run_trial(&mut store, TRIAL).await?;
    expect_refusal(&mut store, &disks, &strays)?;

    store.start_machine(0).await?;
    check(&store, 0, &mut ledger).await?;
    ensure!(store.s3(0).list_keys("trial", "").await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_of_a_trial_do_not_outvote_a_server_that_was_recovered_after_it() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 2).await?;
    let disks = [0, 1].map(|disk| store.path(0, disk));
    let strays = stop_and_run_trial(&mut store, &mut ledger, &disks, 3).await?;
    recover_alone(&mut store)?;
    store.machine(0).spawn()?;
    check_after_restore(&store, &mut ledger).await?;
    mirror_disk(&store).await?;
    write_until_stamped(&store, &mut ledger, &disks).await?;
    expect_refusal(&mut store, &disks, &strays)?;

    store.machine(0).spawn()?;
    check_after_restore(&store, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_of_a_trial_do_not_take_over_a_disk_that_is_mounted_late() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 1).await?;
    let disk = [store.path(0, 0)];
    let strays = stop_and_run_trial(&mut store, &mut ledger, &disk, 2).await?;
    add_disk_flags(&mut store, 0, &strays);
    store.lose_data(0)?;
    let before = files(&disk[0]);
    let unmounted = disk[0].with_extension("unmounted");
    fs::rename(&disk[0], &unmounted)?;

    let mut command = store.machine(0).command()?;
    let start = tokio::task::spawn_blocking(move || ensure_rejected(&mut command, "these older disks"));
    // This is the fault: the disk misses the five seconds for which every start waits.
    tokio::time::sleep(Duration::from_secs(12)).await;
    fs::rename(&unmounted, &disk[0])?;
    start.await??;
    assert_eq!(files(&disk[0]), before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn store_that_was_restored_on_new_disks_rebuilds_and_then_takes_the_older_disk() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 1).await?;
    let older = [store.path(0, 0)];
    stop_and_run_trial(&mut store, &mut ledger, &older, 2).await?;
    store.remove_flag(TRIAL, "--restore-from");
    store.lose_data(TRIAL)?;
    let flag = format!("--disk={}", older[0].display());
    ensure_rejected(
        store.machine(TRIAL).command()?.arg(flag),
        "repeat this command without them",
    )?;

    store.start_machine(TRIAL).await?;
    store.stop(TRIAL).await?;
    add_disk_flags(&mut store, TRIAL, &older);
    store.set_flag(TRIAL, "--metadata-mirror", false);
    run_trial(&mut store, TRIAL).await?;
    store.remove_flag(TRIAL, "--metadata-mirror");
    run_trial(&mut store, TRIAL).await
}

/// Empties the server's data directory, and checks that no kind of start accepts the `strays` beside its own `disks`.
fn expect_refusal(store: &mut DiskStore, disks: &[PathBuf], strays: &[PathBuf]) -> anyhow::Result<()> {
    store.lose_data(0)?;
    let contents = || Vec::from_iter(disks.iter().chain(strays).map(|path| files(path)));
    let before = contents();
    let names = Vec::from_iter(disks.iter().map(|path| path.display().to_string()));
    let expected = format!("these older disks: {}. ", names.join(", "));
    let requests: [(&[&str], i32); 3] = [
        (&[], 2),
        (&["--restore-from", "vendors"], 2),
        (&["--recover-alone", "--accept-loss"], 1),
    ];
    for (request, status) in requests {
        let mut command = store.machine(0).command()?;
        command.args(strays.iter().map(|path| format!("--disk={}", path.display())));
        let output = output_within(command.args(request), ready_deadline())?;
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        ensure!(
            String::from_utf8_lossy(&output.stderr).contains(&expected),
            "{output:?}"
        );
        assert_eq!(contents(), before, "{request:?}");
    }
    Ok(())
}

/// Kills a single server with these `disks`, and runs a trial of an older backup on `count` new disks. Returns their paths.
async fn stop_and_run_trial(
    store: &mut DiskStore,
    ledger: &mut Ledger,
    disks: &[PathBuf],
    count: usize,
) -> anyhow::Result<Vec<PathBuf>> {
    let backup = back_up_and_write(store, ledger, disks).await?;
    store.kill(0)?;
    let trial = plan_trial(store, &backup, &vec![Medium::Directory; count])?;
    run_trial(store, trial).await?;
    Ok((0..count).map(|disk| store.path(trial, disk)).collect())
}

/// Takes an external backup and returns its path. The later writes reach the stamps of the `disks`, and the backup on the vendors.
async fn back_up_and_write(
    store: &DiskStore,
    ledger: &mut Ledger,
    disks: &[PathBuf],
) -> anyhow::Result<String> {
    let backup = format!("{}/trial.ullage-backup", store.nodes.directory().display());
    store.admin(0).run(&["backup", &backup])?;
    write(store, 0, ledger).await?;
    write_until_stamped(store, ledger, disks).await?;
    wait_for_backup(&store.admin(0))?;
    Ok(backup)
}

fn plan_trial(store: &mut DiskStore, backup: &str, media: &[Medium]) -> anyhow::Result<usize> {
    let trial = store.add_machine(media)?;
    store.remove_flag(trial, "--peers");
    store.set_flag(trial, "--restore-from", backup);
    Ok(trial)
}

fn add_disk_flags(store: &mut DiskStore, machine: usize, disks: &[PathBuf]) {
    let flags = disks.iter().map(|path| format!("--disk={}", path.display()));
    store.machine(machine).arguments.extend(flags);
}

/// Runs the trial until it has a bucket of its own, and all its disks have followed it.
async fn run_trial(store: &mut DiskStore, trial: usize) -> anyhow::Result<()> {
    store.start_machine(trial).await?;
    let s3 = store.s3(trial).retrying(Fault::Restore);
    if s3.list_keys("trial", "").await.is_err() {
        s3.create_bucket("trial").await?;
    }
    let arguments = store.machine(trial).arguments.clone();
    let has_mirror = !arguments.iter().any(|it| it == "--metadata-mirror=false");
    let paths = Vec::from_iter(arguments.iter().filter_map(|it| it.strip_prefix("--disk=")));
    settle::until(settle::deadline(), async || {
        for path in &paths {
            let stamp = fs::read(
                PathBuf::from(path)
                    .join("ullage-disk/device")
                    .join(stamp_file::FILE),
            )?;
            ensure!(
                Slot::newest(&stamp).is_some_and(|slot| slot.seen.founded > 0),
                "{path} has an old stamp"
            );
        }
        let disks: Vec<Value> = store.admin(trial).get("/v1/disks")?;
        ensure!(
            !has_mirror || disks.iter().any(|disk| disk["metadata_mirror"] == true),
            "{disks:?}"
        );
        Ok(())
    })
    .await?;
    store.stop(trial).await
}

fn recover_alone(store: &mut DiskStore) -> anyhow::Result<()> {
    recover(store, 0)
}

fn recover(store: &mut DiskStore, machine: usize) -> anyhow::Result<()> {
    let mut command = store.machine(machine).command()?;
    let output = output_within(
        command.args(["--recover-alone", "--accept-loss"]),
        ready_deadline(),
    )?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

/// Checks that the first machine serves all of the original's writes, and none of the trial's.
async fn check_after_restore(store: &DiskStore, ledger: &mut Ledger) -> anyhow::Result<()> {
    store.wait_for_finding(0, "restore_needs_review").await?;
    settle::during(Fault::Restore, settle::deadline(), async || {
        check(store, 0, ledger).await
    })
    .await?;
    ensure!(store.s3(0).list_keys("trial", "").await.is_err());
    Ok(())
}
