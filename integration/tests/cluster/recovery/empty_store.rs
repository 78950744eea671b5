//! No start creates an empty store by accident, and the separate gateway of a clone cannot change the original.

use super::preview::wait_for_report;
use crate::nodes::{ensure_rejected, wait_for_log};
use anyhow::{Context as _, ensure};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;
use ullage_integration::admin_json::{Admin, Finding};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::disks::{BUCKET, DiskStore, Ledger, Medium};
use ullage_integration::nodes::{NODE_PORT, Nodes, root_credentials};
use ullage_integration::retry::Fault;
use ullage_integration::standalone::{self, Options, Standalone};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{clients, faults, layout, preview, settle};
use ullage_s3_protocol::time::UnixMs;

const CONFIRM: &str = "--create-store-at";
const HAS_HAD_A_STORE: &str = "has had a store";
const USED_MARK: &str = "# A store has used this secret.";
const OBJECT_BYTES: u64 = 300_000;
const HOUR_S: u64 = 60 * 60;

#[tokio::test(flavor = "multi_thread")]
async fn used_secret_creates_a_store_only_with_a_current_confirmation() -> anyhow::Result<()> {
    let mut store = server()?;
    store.start().await?;
    wait_until_marked(&store.nodes.secret_file).await?;
    store.lose_data(0)?;
    store.disk(0, 0).replace(Medium::Directory)?;

    // The directory may be the mount point of the old disk.
    store.machine(0).spawn()?;
    store.wait_for_log(0, HAS_HAD_A_STORE).await?;
    store.kill(0)?;
    ensure!(fs::read_dir(store.path(0, 0))?.count() == 0);

    store.init_disk(0, 0)?;
    ensure_rejected(&mut store.machine(0).command()?, "--restore-from")?;
    let expired = UnixMs::from_seconds(UNIX_EPOCH.elapsed()?.as_secs() - 2 * HOUR_S).iso8601();
    for left_over in ["now", "1m ago", expired.as_str()] {
        store.set_flag(0, CONFIRM, left_over);
        ensure_rejected(&mut store.machine(0).command()?, HAS_HAD_A_STORE)?;
    }
    ensure!(fs::read_dir(&store.machine(0).data)?.count() == 0);

    let time = advised_time(&mut store.machine(0).command()?)?;
    store.set_flag(0, CONFIRM, time);
    store.start().await
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_from_before_the_first_start_is_recognised_by_its_age() -> anyhow::Result<()> {
    let mut store = server()?;
    store.init_disk(0, 0)?;
    let file = store.nodes.secret_file.clone();
    let text = fs::read_to_string(&file)?;
    let secret = text
        .lines()
        .find_map(|line| line.strip_prefix("cluster_secret = "));
    let secret = secret.context("the file has no cluster secret")?;
    let (random, date) = secret.split_at(52);
    let two_days_earlier = format!("{random}{:012x}", u64::from_str_radix(date, 16)? - 48 * HOUR_S);
    // Release 0.4.0 generated secrets without a date.
    for (other, expected) in [
        (two_days_earlier, "was generated at"),
        ("5a".repeat(32), "unknown age"),
    ] {
        fs::write(&file, text.replace(secret, &other))?;
        ensure_rejected(&mut store.machine(0).command()?, expected)?;
    }

    fs::rename(&file, file.with_extension("old"))?;
    faults::run(ullage(&[])?.args(["keygen", "--node"]).arg(&file))?;
    store.nodes.credentials = root_credentials(&file)?;
    store.start().await
}

#[tokio::test(flavor = "multi_thread")]
async fn single_secret_without_a_date_creates_a_cluster_only_with_a_confirmation() -> anyhow::Result<()> {
    let mut cluster = Cluster::prepare(separate_services(1))?;
    fs::write(cluster.cluster_secret(), "5a".repeat(32))?;
    let metad = &mut cluster.metads[0];
    metad.spawn()?;
    let status = metad.daemon.wait_exit(ready_deadline()).await?;
    ensure!(
        status.code() == Some(2) && metad.daemon.log()?.contains("unknown age"),
        "{}",
        metad.daemon.log_tail()
    );

    metad.arguments.push(crate::create_store_in(0)?);
    metad.spawn()?;
    metad.wait_ready(ready_deadline()).await?;
    metad.kill()?;
    metad.arguments.pop();
    metad.spawn()?;
    metad.wait_ready(ready_deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_first_start_of_a_cluster_can_be_repeated() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    let first = &mut nodes.machines[0];
    first.spawn()?;
    let marker = first.data.join("metad/ullage-metad");
    settle::until(ready_deadline(), async || {
        ensure!(marker.exists(), "the node has not opened its metadata");
        Ok(())
    })
    .await?;
    first.daemon.kill()?;
    ensure!(!fs::read_to_string(&nodes.secret_file)?.contains(USED_MARK));
    nodes.start(3).await?;
    wait_until_marked(&nodes.secret_file).await
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_metadata_nodes_join_their_peers_but_create_no_second_cluster() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(separate_services(3)).await?;
    let mut ledger = Ledger::create(&cluster.s3(0), 1).await?;
    ledger.put(&cluster.s3(0), OBJECT_BYTES).await?;
    wait_until_marked(&cluster.cluster_secret()).await?;

    for metad in &mut cluster.metads {
        metad.kill()?;
        fs::rename(metad.data(), metad.data().with_extension("unmounted"))?;
    }
    cluster.metads.iter_mut().try_for_each(|metad| metad.spawn())?;
    wait_for_log(&cluster.metads[0].daemon, "refusing to create an empty one").await?;

    // The first peer stays empty.
    for metad in &mut cluster.metads[1..] {
        metad.kill()?;
        fs::remove_dir_all(metad.data())?;
        fs::rename(metad.data().with_extension("unmounted"), metad.data())?;
        metad.spawn()?;
    }
    for metad in &mut cluster.metads {
        metad.wait_ready(ready_deadline()).await?;
    }
    settle::during(Fault::Restore, settle::deadline(), async || {
        ledger.check(&cluster.s3(0)).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn saved_kek_creates_no_standalone_store() -> anyhow::Result<()> {
    let mut lost = Standalone::start(Options::single()).await?;
    lost.stop().await?;
    let directory = tempfile::tempdir()?;
    let data = directory.path();
    fs::copy(layout::kek(lost.data()), layout::kek(data))?;
    let mut options = Options::single().at(data);
    let mut command = standalone_command(&options, data)?;
    ensure_rejected(&mut command, "comes from an earlier store")?;

    let time = advised_time(&mut standalone_command(&options, data)?)?;
    options.arguments.push(format!("{CONFIRM}={time}"));
    Standalone::start(options).await?.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn discarded_preview_creates_no_standalone_store() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup").display().to_string();
    let mut lost = Standalone::start(Options::single()).await?;
    Admin::for_standalone(&lost)?.run(&["backup", &backup])?;
    lost.stop().await?;
    let data = directory.path().join("data");
    fs::create_dir(&data)?;
    fs::copy(layout::kek(lost.data()), layout::kek(&data))?;
    let plain = Options::single().at(&data);
    let mut restoring = plain.clone();
    restoring.arguments.push(format!("--restore-from={backup}"));

    for is_killed in [false, true] {
        let mut store = Standalone::start(restoring.clone()).await?;
        preview::wait(&Admin::for_standalone(&store)?).await?;
        ensure!(!store.log()?.contains("Created a new store"));
        match is_killed {
            true => store.kill()?,
            false => store.stop().await?,
        }
        let output = output_within(&mut standalone_command(&plain, &data)?, ready_deadline())?;
        let is_refused = String::from_utf8_lossy(&output.stderr).contains("refusing to create an empty");
        ensure!(!output.status.success() && is_refused, "{output:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_store_repeats_a_failed_first_start_but_not_a_successful_one() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path();
    let options = Options::single().at(data);
    // This stops the start after it has generated the key.
    let obstacle = data.join("store.new");
    fs::create_dir(&obstacle)?;
    let output = output_within(&mut standalone_command(&options, data)?, ready_deadline())?;
    ensure!(
        !output.status.success() && layout::kek(data).exists(),
        "{output:?}"
    );
    fs::remove_dir(obstacle)?;
    Standalone::start(options.clone()).await?.stop().await?;

    fs::remove_dir_all(layout::metad(data))?;
    fs::remove_dir_all(layout::vendors(data))?;
    ensure_rejected(
        &mut standalone_command(&options, data)?,
        "comes from an earlier store",
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn no_service_creates_a_store_on_a_volume_that_is_not_mounted() -> anyhow::Result<()> {
    const REFUSAL: &str = "nothing is mounted on";
    if !rustix::process::geteuid().is_root() {
        clients::skip(
            "no_service_creates_a_store_on_a_volume_that_is_not_mounted",
            "needs root",
        );
        return Ok(());
    }
    let mut cluster = Cluster::prepare(separate_services(1))?;
    let metad = &mut cluster.metads[0];
    metad.wrapper = with_fstab_entry(&metad.data())?;
    metad.spawn()?;
    let status = metad.daemon.wait_exit(ready_deadline()).await?;
    ensure!(
        status.code() == Some(2) && metad.daemon.log()?.contains(REFUSAL),
        "{}",
        metad.daemon.log_tail()
    );

    let mut store = server()?;
    let volume = store.nodes.directory().join("volume");
    let options = Options {
        wrapper: with_fstab_entry(&volume)?,
        ..Options::single()
    };
    ensure_rejected(&mut standalone_command(&options, &volume.join("data"))?, REFUSAL)?;

    store.machine(0).data = volume.join("data");
    store.machine(0).wrapper = options.wrapper;
    ensure_rejected(&mut store.machine(0).command()?, REFUSAL)?;
    ensure!(!volume.exists());
    let time = advised_time(&mut store.machine(0).command()?)?;
    store.set_flag(0, CONFIRM, time);
    store.start().await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_starts_without_a_usable_disk_and_finds_one_that_is_mounted_later() -> anyhow::Result<()> {
    let mut store = server()?;
    store.set_flag(0, "--metadata-mirror", false);
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    wait_for_backup(&store.admin(0))?;
    store.stop(0).await?;
    store.lose_data(0)?;
    store.disk(0, 0).unmount()?;

    store.set_flag(0, "--restore-from", "vendors");
    store.machine(0).spawn()?;
    settle::until(settle::deadline(), async || {
        let report = preview::status(&store.admin(0)).await?;
        let message = report.message.as_deref().unwrap_or_default();
        ensure!(message.contains("no vendor has offered a backup"), "{report:?}");
        Ok(())
    })
    .await?;
    // This fails if the mount point was filled.
    store.disk(0, 0).mount()?;
    store.start_and_accept().await?;
    settle::during(Fault::Restore, settle::deadline(), async || {
        ledger.check(&store.s3(0)).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_restore_uses_an_empty_directory_only_after_the_advised_command() -> anyhow::Result<()> {
    let mut store = server()?;
    store.start().await?;
    let admin = store.admin(0);
    let backup = store.nodes.directory().join("test.ullage-backup");
    admin.run(&["backup", &backup.to_string_lossy()])?;
    store.lose_data(0)?;
    store.disk(0, 0).replace(Medium::Directory)?;

    store.set_flag(0, "--restore-from", backup.display());
    store.machine(0).spawn()?;
    preview::accept(&admin).await?;
    settle::until(settle::deadline(), async || {
        let findings = admin.findings()?;
        let is_advised = |it: &Finding| it.code == "disk_unused" && it.next_step.contains("admin disk init");
        ensure!(findings.iter().any(is_advised), "{findings:?}");
        Ok(())
    })
    .await?;
    ensure!(fs::read_dir(store.path(0, 0))?.count() == 0);
    store.init_disk(0, 0)?;
    store.wait_for_disks(1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_names_each_unused_path_until_it_is_initialised() -> anyhow::Result<()> {
    let mut store = server()?;
    store.start().await?;
    let admin = store.admin(0);
    let backup = store.nodes.directory().join("test.ullage-backup");
    admin.run(&["backup", &backup.to_string_lossy()])?;
    store.lose_data(0)?;
    store.disk(0, 0).replace(Medium::Directory)?;
    let missing = store.add_disk(0, Medium::Directory)?;
    fs::remove_dir(store.path(0, missing))?;

    store.set_flag(0, "--restore-from", backup.display());
    store.machine(0).spawn()?;
    for disk in [0, missing] {
        let command = format!("ullage admin disk init {}", store.path(0, disk).display());
        let is_advised = |report: &preview::Report| {
            (report.absent.iter()).any(|it| it.contains("will not be used") && it.contains(&command))
        };
        wait_for_report(&admin, is_advised).await?;
        store.init_disk(0, disk)?;
        wait_for_report(&admin, |report| !is_advised(report)).await?;
    }
    preview::accept(&admin).await?;
    store.wait_for_disks(2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn separate_gateway_follows_a_move_and_then_cannot_change_the_original() -> anyhow::Result<()> {
    let mut store = server()?;
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    let key = ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    let clone = store.add_machine(&[Medium::Directory])?;
    store.remove_flag(clone, "--peers");
    store.set_flag(clone, "--name", "node-1");
    // It has the addresses of both machines.
    let gateway = clone + 1;
    let seen_history = store.nodes.add_gateway()?.data.join("seen-history");
    store.start_machine(gateway).await?;
    wait_until_seen(&store, 0, &seen_history).await?;
    store.stop(gateway).await?;

    store.stop(0).await?;
    copy(&store.path(0, 0), &store.path(clone, 0))?;
    copy(&store.nodes.machines[0].data, &store.nodes.machines[clone].data)?;
    store.start_machine(clone).await?;
    store.start_machine(gateway).await?;
    store
        .s3(gateway)
        .retrying(Fault::Restart)
        .delete(BUCKET, &key)
        .await?;
    wait_until_seen(&store, clone, &seen_history).await?;

    store.kill(clone)?;
    store.start_machine(0).await?;
    ensure!(store.s3(gateway).delete(BUCKET, &key).await.is_err());
    store.kill(gateway)?;
    store.machine(gateway).spawn()?;
    wait_for_log(&store.nodes.machines[0].daemon, "delete the file seen-history").await?;
    ensure!(store.s3(gateway).delete(BUCKET, &key).await.is_err());

    store.kill(gateway)?;
    fs::remove_file(&seen_history)?;
    store.start_machine(gateway).await?;
    settle::during(Fault::Restore, settle::deadline(), async || {
        ledger.check(&store.s3(gateway)).await
    })
    .await
}

fn server() -> anyhow::Result<DiskStore> {
    DiskStore::plan(1, &[Medium::Directory])?.context("directories need no privileges")
}

fn separate_services(metads: usize) -> Plan {
    Plan {
        metads,
        agents: vec![AgentPlan::default()],
        gateways: 1,
        copies: 1,
        ..Plan::default()
    }
}

fn standalone_command(options: &Options, data: &Path) -> anyhow::Result<Command> {
    let (s3, admin) = standalone::free_addresses()?;
    standalone::command(options, data, s3, admin)
}

/// Returns the value of [`CONFIRM`] in the error of a refused start.
fn advised_time(command: &mut Command) -> anyhow::Result<String> {
    let output = output_within(command, ready_deadline())?;
    let message = String::from_utf8_lossy(&output.stderr);
    let flag = message.split('`').find_map(|quoted| quoted.strip_prefix(CONFIRM));
    Ok(flag.with_context(|| format!("{output:?}"))?.trim().to_owned())
}

/// Returns a wrapper under which a program sees an fstab that lists `point`.
fn with_fstab_entry(point: &Path) -> anyhow::Result<Vec<String>> {
    let fstab = point.with_extension("fstab");
    fs::write(&fstab, format!("LABEL=absent {} ext4 nofail", point.display()))?;
    let script = format!(r#"mount --bind {} /etc/fstab && exec "$0" "$@""#, fstab.display());
    Ok(["unshare", "--mount", "sh", "-c", &script]
        .map(str::to_owned)
        .into())
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    faults::run(Command::new("cp").arg("-aT").args([from, to]))
}

async fn wait_until_marked(secret_file: &Path) -> anyhow::Result<()> {
    settle::until(ready_deadline(), async || {
        ensure!(
            fs::read_to_string(secret_file)?.contains(USED_MARK),
            "the secret is not marked"
        );
        Ok(())
    })
    .await
}

/// Waits until the gateway's `file` names the metadata node on `machine`.
async fn wait_until_seen(store: &DiskStore, machine: usize, file: &Path) -> anyhow::Result<()> {
    let address = format!("{}:{NODE_PORT}", store.nodes.machines[machine].ip);
    settle::until(ready_deadline(), async || {
        let text = fs::read_to_string(file)?;
        ensure!(text.contains(&address), "{text}");
        Ok(())
    })
    .await
}
