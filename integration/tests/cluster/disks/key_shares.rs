//! A single server keeps shares of its secret file on its data disks, and so survives its system disk without a copy of the file.

use anyhow::{Context as _, ensure};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use ullage_admin_api::repair::GetRepairOverview;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::disks::{Disk, DiskStore, Ledger, Medium};
use ullage_integration::nodes::root_credentials;
use ullage_integration::{clients, faults, settle};

use crate::nodes::ensure_rejected;

const OBJECT_BYTES: u64 = 300_000;
const SHARE_FILES: [&str; 2] = ["ullage-disk/key-share", "ullage-disk/key-share-copy"];

#[tokio::test(flavor = "multi_thread")]
async fn server_recovers_the_secret_file_that_it_created_after_losing_its_system_disk() -> anyhow::Result<()>
{
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; 4])? else {
        return Ok(());
    };
    let file = store.nodes.secret_file.clone();
    fs::remove_file(&file)?;
    store.start_machine(0).await?;
    store.nodes.credentials = root_credentials(&file)?;
    store.wait_for_disks(4).await?;
    let mut ledger = one_object(&store).await?;
    wait_for_tolerance(&store, 1).await?;
    let secrets = fs::read_to_string(&file)?;

    store.lose_data(0)?;
    fs::remove_file(&file)?;
    store.disk(0, 3).unmount()?;
    ensure_rejected(&mut store.machine(0).command()?, "3 of the 4 shares")?;
    ensure!(!file.exists());
    store.disk(0, 3).mount()?;
    store.start().await?;
    ensure!(fs::read_to_string(&file)? == secrets);
    ledger.check(&store.s3(0)).await?;

    // The figure holds again after a data disk has died.
    wait_for_tolerance(&store, 1).await?;
    store.disk(0, 3).unmount()?;
    wait_for_shares(&store, &paths(&store, 0..3), &secrets).await
}

#[tokio::test(flavor = "multi_thread")]
async fn key_survives_two_failed_disks_if_status_says_so_and_needs_all_the_others() -> anyhow::Result<()> {
    let Some((mut store, mut ledger)) = start(6).await? else {
        return Ok(());
    };
    wait_for_tolerance(&store, 2).await?;
    store.lose_data(0)?;
    let secrets = fs::read_to_string(&store.nodes.secret_file)?;
    fs::remove_file(&store.nodes.secret_file)?;
    ensure!(recovered(&store, &paths(&store, 0..4))?.is_none());
    for dead in 0..6 {
        let others = paths(&store, (0..6).filter(|disk| *disk != dead));
        ensure!(
            recovered(&store, &others)?.as_ref() == Some(&secrets),
            "without disk {dead}"
        );
    }
    store.disk(0, 0).replace(Medium::MOUNT)?;
    store.start().await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_that_are_retired_one_by_one_never_combine() -> anyhow::Result<()> {
    let Some((mut store, mut ledger)) = start(2).await? else {
        return Ok(());
    };
    let secrets = fs::read_to_string(&store.nodes.secret_file)?;
    let mut retired = Vec::new();
    for disk in [0, 1, 0] {
        wait_for_shares(&store, &paths(&store, 0..2), &secrets).await?;
        wait_for_tolerance(&store, 1).await?;
        store.admin(0).wait_until_healthy(settle::deadline()).await?;
        ensure!(recovered(&store, &[store.path(0, disk)])?.is_none());
        let copy = store.nodes.directory().join(format!("retired-{}", retired.len()));
        fs::create_dir_all(copy.join("ullage-disk"))?;
        for name in SHARE_FILES {
            fs::copy(store.path(0, disk).join(name), copy.join(name))?;
        }
        // The copy is as good as the disk.
        ensure!(recovered(&store, &[copy.clone(), store.path(0, 1 - disk)])?.is_some());
        retired.push(copy);
        store.disk(0, disk).unmount()?;
        store.wait_for_disks(1).await?;
        wait_for_tolerance(&store, 0).await?;
        store.disk(0, disk).replace(Medium::MOUNT)?;
        store.wait_for_disks(2).await?;
    }
    wait_for_shares(&store, &paths(&store, 0..2), &secrets).await?;
    wait_for_tolerance(&store, 1).await?;
    for disk in paths(&store, 0..2) {
        ensure!(recovered(&store, &[&retired[..], &[disk]].concat())?.is_none());
    }
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn added_disk_gets_a_share_and_drained_disk_loses_it() -> anyhow::Result<()> {
    let Some((mut store, _)) = start(2).await? else {
        return Ok(());
    };
    let secrets = fs::read_to_string(&store.nodes.secret_file)?;
    wait_for_tolerance(&store, 1).await?;
    store.stop(0).await?;
    store.add_disk(0, Medium::MOUNT)?;
    store.start().await?;
    wait_for_tolerance(&store, 1).await?;
    ensure!(recovered(&store, &paths(&store, 0..3))?.is_some());
    ensure!(recovered(&store, &paths(&store, 0..2))?.is_none());

    let drain = ["disk", "drain", "--no-wait", &store.name(0, 0)];
    store.admin(0).run(&drain)?;
    wait_for_shares(&store, &paths(&store, 1..3), &secrets).await?;
    wait_for_no_shares(&paths(&store, 0..1)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn shares_follow_the_keys_in_use_and_never_a_wrong_file() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start_trial().await?;
    let (file, disks) = (store.nodes.secret_file.clone(), paths(&store, 0..2));
    let original = fs::read_to_string(&file)?;
    wait_for_shares(&store, &disks, &original).await?;

    store.nodes.credentials.secret_key = "a-new-root-secret-key".to_owned();
    let new_root = with_value(&original, "root_secret_key", &store.nodes.credentials.secret_key)?;
    fs::write(&file, &new_root)?;
    wait_for_shares(&store, &disks, &new_root).await?;
    // The gateway reloads the root keys independently of the renewal.
    settle::until(settle::deadline(), async || store.admin(0).run(&["user", "list"])).await?;

    // A new class makes the running node renew the damaged shares, which must ignore the edited KEK.
    let other_kek = "5a".repeat(32);
    fs::write(&file, with_value(&new_root, "kek", &other_kek)?)?;
    let share = store.path(0, 0).join(SHARE_FILES[0]);
    fs::remove_file(&share)?;
    store.admin(0).run(&["class", "set", "SAFER", "--copies=3"])?;
    settle::until(settle::deadline(), async || {
        ensure!(share.exists());
        Ok(())
    })
    .await?;
    store.stop(0).await?;
    ensure!(recovered(&store, &disks)?.as_ref() == Some(&new_root));
    let output = output_within(&mut store.machine(0).command()?, ready_deadline())?;
    let is_refused =
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains("kek = KEY");
    ensure!(is_refused, "{output:?}");
    ensure!(recovered(&store, &disks)?.as_ref() == Some(&new_root));

    let both_keks = format!("{new_root}kek = {other_kek}\n");
    fs::write(&file, &both_keks)?;
    store.start().await?;
    wait_for_shares(&store, &disks, &both_keks).await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn start_with_a_new_or_damaged_secret_file_names_the_command_that_recovers_it() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start_trial().await?;
    let (file, disks) = (store.nodes.secret_file.clone(), paths(&store, 0..2));
    wait_for_shares(&store, &disks, &fs::read_to_string(&file)?).await?;
    store.lose_data(0)?;
    let advice = format!(
        "`ullage keygen --node {} --from-disks {} {}`",
        file.display(),
        disks[0].display(),
        disks[1].display()
    );
    fs::write(&file, "")?;
    ensure_rejected(&mut store.machine(0).command()?, &advice)?;
    fs::remove_file(&file)?;
    ensure_rejected(store.machine(0).command()?.arg("--check-config"), &advice)?;
    faults::run(ullage(&[])?.args(["keygen", "--node"]).arg(&file))?;
    ensure_rejected(&mut store.machine(0).command()?, &advice)?;
    ensure_rejected(&mut recover_command(&file, &disks)?, "already exists")?;
    fs::remove_file(&file)?;
    faults::run(&mut recover_command(&file, &disks)?)?;
    store.start().await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_file_on_another_drive_stays_only_there() -> anyhow::Result<()> {
    check_file_kept_elsewhere(Medium::MOUNT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_file_on_unknown_drives_stays_only_there() -> anyhow::Result<()> {
    if let Some(reason) = Medium::Fuse.unavailable() {
        clients::skip("secret_file_on_unknown_drives_stays_only_there", &reason);
        return Ok(());
    }
    check_file_kept_elsewhere(Medium::Fuse).await
}

async fn check_file_kept_elsewhere(medium: Medium) -> anyhow::Result<()> {
    let Some((mut store, mut ledger)) = start(2).await? else {
        return Ok(());
    };
    wait_for_tolerance(&store, 1).await?;
    store.stop(0).await?;
    let stick = Disk::create(store.nodes.directory().join("stick"), medium)?;
    let moved = stick.path().join("node.secret");
    fs::copy(&store.nodes.secret_file, &moved)?;
    store.set_flag(0, "--secret-file", moved.display());
    store.start().await?;
    let finding = store.wait_for_finding(0, "key_not_shared").await?;
    ensure!(finding.cause.contains("kept only there"), "{finding:?}");
    wait_for_tolerance(&store, 0).await?;
    wait_for_no_shares(&paths(&store, 0..2)).await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_secret_file_is_reported_until_it_is_recovered() -> anyhow::Result<()> {
    let Some((store, _)) = start(2).await? else {
        return Ok(());
    };
    wait_for_tolerance(&store, 1).await?;
    fs::remove_file(&store.nodes.secret_file)?;
    let finding = store.wait_for_finding(0, "key_shares_degraded").await?;
    ensure!(finding.next_step.contains("--from-disks"), "{finding:?}");
    wait_for_tolerance(&store, 0).await?;
    faults::run(&mut recover_command(
        &store.nodes.secret_file,
        &paths(&store, 0..2),
    )?)?;
    store.wait_for_no_finding(0, "key_shares_degraded").await?;
    wait_for_tolerance(&store, 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_disk_gets_no_share_and_status_claims_no_tolerance() -> anyhow::Result<()> {
    let Some((store, _)) = start(1).await? else {
        return Ok(());
    };
    store.wait_for_finding(0, "key_not_shared").await?;
    let status = store.admin(0).run(&["status"])?;
    ensure!(status.contains("metadata: 0 failed disks"), "{status}");
    wait_for_no_shares(&paths(&store, 0..1)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn shares_are_erased_only_when_other_machines_vote() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start_trial().await?;
    let disks = paths(&store, 0..2);
    let secrets = fs::read_to_string(&store.nodes.secret_file)?;
    wait_for_shares(&store, &disks, &secrets).await?;
    store.stop(0).await?;
    let secrets = format!("{secrets}# three machines\n");
    fs::write(&store.nodes.secret_file, &secrets)?;
    store.set_flag(0, "--peers", store.nodes.peers());
    store.start().await?;
    wait_for_shares(&store, &disks, &secrets).await?;

    for _ in 0..2 {
        store.add_machine(&[Medium::Directory; 2])?;
    }
    store.start().await?;
    let all = (0..3).flat_map(|machine| [0, 1].map(|disk| store.path(machine, disk)));
    wait_for_no_shares(&Vec::from_iter(all)).await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_erases_the_shares_of_a_stopped_server() -> anyhow::Result<()> {
    let (mut store, _) = start_trial().await?;
    let disks = paths(&store, 0..2);
    wait_for_shares(&store, &disks, &fs::read_to_string(&store.nodes.secret_file)?).await?;
    let erase = || -> anyhow::Result<Command> {
        let mut command = ullage(&[])?;
        command.args(["admin", "disk", "erase-shares"]).args(&disks);
        Ok(command)
    };
    ensure_rejected(erase()?.arg("--yes"), "stop the node")?;
    store.stop(0).await?;
    ensure_rejected(&mut erase()?, "--yes")?;
    store.disk(0, 1).unmount()?;
    ensure_rejected(erase()?.arg("--yes"), "mount the disk")?;
    store.disk(0, 1).mount()?;
    ensure!(recovered(&store, &disks)?.is_some());

    faults::run(erase()?.arg("--yes"))?;
    wait_for_no_shares(&disks).await?;
    store.lose_data(0)?;
    fs::remove_file(&store.nodes.secret_file)?;
    ensure_rejected(&mut store.machine(0).command()?, "has data of a store")
}

/// Returns a running server with one object, whose disks are drives of their own.
async fn start(disks: usize) -> anyhow::Result<Option<(DiskStore, Ledger)>> {
    let Some(mut store) = DiskStore::plan(1, &vec![Medium::MOUNT; disks])? else {
        return Ok(None);
    };
    store.start().await?;
    let ledger = one_object(&store).await?;
    Ok(Some((store, ledger)))
}

/// As [`start`], but with two directories.
async fn start_trial() -> anyhow::Result<(DiskStore, Ledger)> {
    let store = DiskStore::plan_in_memory(1, &[Medium::Directory; 2])?;
    let mut store = store.context("directories need no privileges")?;
    store.start().await?;
    let ledger = one_object(&store).await?;
    Ok((store, ledger))
}

async fn one_object(store: &DiskStore) -> anyhow::Result<Ledger> {
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    Ok(ledger)
}

fn paths(store: &DiskStore, disks: impl Iterator<Item = usize>) -> Vec<PathBuf> {
    disks.map(|disk| store.path(0, disk)).collect()
}

fn with_value(secrets: &str, name: &str, value: &str) -> anyhow::Result<String> {
    let line = secrets.lines().find(|line| line.starts_with(name));
    Ok(secrets.replace(line.context("the name is missing")?, &format!("{name} = {value}")))
}

fn recover_command(file: &Path, disks: &[PathBuf]) -> anyhow::Result<Command> {
    let mut command = ullage(&[])?;
    command
        .args(["keygen", "--node"])
        .arg(file)
        .arg("--from-disks")
        .args(disks);
    Ok(command)
}

/// Returns the secret file that `disks` reveal together.
fn recovered(store: &DiskStore, disks: &[PathBuf]) -> anyhow::Result<Option<String>> {
    let directory = tempfile::tempdir_in(store.nodes.directory())?;
    let file = directory.path().join("recovered");
    let output = output_within(&mut recover_command(&file, disks)?, ready_deadline())?;
    if output.status.success() {
        return Ok(Some(fs::read_to_string(file)?));
    }
    let is_refusal = String::from_utf8_lossy(&output.stderr).contains("mount all data disks");
    ensure!(is_refusal && !file.exists(), "{output:?}");
    Ok(None)
}

/// Waits until a renewal has ended, after which `disks` reveal `secrets`.
async fn wait_for_shares(store: &DiskStore, disks: &[PathBuf], secrets: &str) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        ensure!(
            recovered(store, disks)?.as_deref() == Some(secrets),
            "the shares are not current"
        );
        for disk in disks {
            let [first, second] = SHARE_FILES.map(|name| fs::read(disk.join(name)));
            ensure!(
                first?.trim_ascii() == second?.trim_ascii(),
                "{disk:?} has two shares"
            );
        }
        Ok(())
    })
    .await
}

async fn wait_for_no_shares(disks: &[PathBuf]) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        for file in disks
            .iter()
            .flat_map(|disk| SHARE_FILES.map(|name| disk.join(name)))
        {
            ensure!(!file.exists(), "{file:?} exists");
        }
        Ok(())
    })
    .await
}

/// Waits until `status` says that the metadata survives `disks` failed disks.
async fn wait_for_tolerance(store: &DiskStore, disks: u32) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let overview = store.admin(0).call(&GetRepairOverview {}).await?;
        let protection = overview.protection.context("there is no report")?;
        ensure!(
            !protection.checking && protection.metadata.disks == disks,
            "{protection:?}"
        );
        Ok(())
    })
    .await
}
