//! `ullage node --restore-from vendors`, with nothing but the data disks and the secret file.

use crate::health::advice;
use crate::nodes::{BUCKET, ensure_rejected};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};
use ullage_integration::admin_json::Admin;
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::disks::{self, DiskStore, Ledger, Medium};
use ullage_integration::http1::Body;
use ullage_integration::nodes::{NODE_PORT, Nodes};
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3, content_md5};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{layout, preview, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;
use ullage_s3_protocol::time::UnixMs;

pub(super) const RESTORE: &str = "--restore-from=vendors";
pub(super) const HINT: &str = "--restore-from vendors";
/// An inline object, whole copies, and a stripe if the class has shards.
const LENGTHS: [u64; 3] = [1000, 40_000, 600_000];
/// A restore whose backup is incomplete waits this long for more vendors.
const DEAD_MS: u64 = 10_000;
const LAG_MAX: Duration = Duration::from_secs(10);
const LOAD_PAUSE: Duration = Duration::from_millis(100);
const LEGAL_HOLD: &[u8] = b"<LegalHold><Status>ON</Status></LegalHold>";

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_lose_all_metadata_and_the_first_machine_under_load() -> anyhow::Result<()> {
    let seed = seed::announce("three_nodes_lose_all_metadata_and_the_first_machine_under_load");
    let mut nodes = Nodes::plan(3, None)?;
    nodes.start(3).await?;
    wait_for_backup(&nodes.admin(1))?;
    let reader = create_reader_and_locked_object(&nodes.s3(1), &nodes.admin(1)).await?;
    let content = |number: usize| Content::new(seed, &number.to_string(), LENGTHS[number % LENGTHS.len()]);
    let s3 = nodes.s3(1);
    let mut acknowledged: Vec<Instant> = Vec::new();
    while acknowledged.get(20).is_none_or(|at| at.elapsed() <= LAG_MAX) {
        let number = acknowledged.len();
        s3.put(BUCKET, &number.to_string(), Body::Content(content(number)))
            .await?;
        acknowledged.push(Instant::now());
        tokio::time::sleep(LOAD_PAUSE).await;
    }
    let promised = acknowledged.partition_point(|at| at.elapsed() > LAG_MAX);
    for machine in &mut nodes.machines {
        machine.daemon.kill()?;
        machine.arguments.push(RESTORE.to_owned());
        machine.arguments.push(format!("--vendors-dead-ms={DEAD_MS}"));
    }
    fs::remove_dir_all(&nodes.machines[0].data)?;
    fs::remove_dir_all(layout::metad(&nodes.machines[1].data))?;
    // The third machine keeps only its device, and does not know its name.
    keep_only(&nodes.machines[2].data, &["device"])?;
    nodes.machines[2]
        .arguments
        .retain(|it| it != RESTORE && !it.starts_with("--name"));
    ensure_rejected(&mut nodes.machines[2].command()?, HINT)?;
    nodes.machines[2].arguments.push(RESTORE.to_owned());
    nodes.machines[1].spawn()?;
    nodes.machines[2].spawn()?;
    // The missing machine might have later writes, so the operator must confirm that it is lost.
    let report = preview::accept(&nodes.admin(1)).await?;
    let lost_peer = format!("{}:{NODE_PORT}", nodes.ip(1));
    ensure!(
        report.needs.without_absent && report.absent.concat().contains(&lost_peer),
        "{report:?}"
    );
    nodes.wait_until_serving([1, 2]).await?;

    let s3 = nodes.s3(2).retrying(Fault::Restore);
    let reader = S3::new(s3.address(), reader).retrying(Fault::Restore);
    let restored = s3.list_keys(BUCKET, "").await?.len().saturating_sub(1);
    println!("{restored} of {} objects were restored", acknowledged.len());
    for number in 0..restored.max(promised) {
        settle::during(Fault::Restore, settle::deadline(), async || {
            reader.check(BUCKET, &number.to_string(), content(number)).await
        })
        .await?;
    }
    reader
        .send(&Request::object("DELETE", BUCKET, "0"), Body::Bytes(b""))
        .await?
        .expect(403)?;
    let hold = Request::object("GET", BUCKET, "held").query(&[("legal-hold", "")]);
    ensure!(
        s3.send(&hold, Body::Bytes(b""))
            .await?
            .element("Status")
            .as_deref()
            == Some("ON")
    );
    s3.put(BUCKET, "new", Body::Content(content(1))).await?;

    // A replacement for the first machine joins the restored cluster, although it has the flag too.
    nodes.machines[0].spawn()?;
    nodes.machines[0].daemon.wait_ready(ready_deadline()).await?;
    nodes
        .s3(0)
        .retrying(Fault::Restore)
        .check(BUCKET, "new", content(1))
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_of_three_machines_are_restored_on_new_machines() -> anyhow::Result<()> {
    let seed = seed::announce("disks_of_three_machines_are_restored_on_new_machines");
    let mut store = directories(3, 2)?;
    store.start().await?;
    let mut ledger = write_objects(&store.s3(0), seed).await?;
    store.admin(0).wait_until_replicated(settle::deadline()).await?;
    // The first holders may all be on the machine that started first.
    settle::until(settle::deadline(), async || {
        let backup = wait_for_backup(&store.admin(0))?;
        ensure!(backup["domains"] == 3, "{backup}");
        // The swap below may leave the second machine without a holder. Its hint then needs a mark, which comes with a later heartbeat.
        let marks = store.path(1, 1).join("ullage-disk/device/backup/marks");
        ensure!(marks.exists(), "{marks:?} does not exist");
        Ok(())
    })
    .await?;
    (0..3).try_for_each(|machine| store.lose_data(machine))?;
    // The first machine gets no old disk, so it has to fetch the backup from the others' vendors.
    store.swap((1, 0), (2, 1))?;
    (0..2).try_for_each(|disk| store.disk(0, disk).replace(Medium::Directory))?;
    let addresses = [11, 12, 13].map(|number| format!("{}:{NODE_PORT}", store.nodes.ip(number)));
    store.set_flag_on_all("--peers", addresses.join(","));
    for (machine, address) in addresses.iter().enumerate() {
        store.set_flag(machine, "--address", address);
        store.set_flag(machine, "--name", format!("new-{machine}"));
    }
    store.machine(1).spawn()?;
    store.wait_for_log(1, HINT).await?;
    store.kill(1)?;
    store.set_flag_on_all("--restore-from", "vendors");
    (0..2).try_for_each(|disk| store.init_disk(0, disk))?;
    store.start_and_accept().await?;
    check(&mut ledger, &store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn single_server_prefers_a_current_mirror_and_restores_the_backup_without_one() -> anyhow::Result<()> {
    let seed = seed::announce("single_server_prefers_a_current_mirror_and_restores_the_backup_without_one");
    let mut store = directories(1, 3)?;
    store.start().await?;
    let mut ledger = write_objects(&store.s3(0), seed).await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", "vendors");

    // The mount points are not taken for new disks.
    (0..3).try_for_each(|disk| store.disk(0, disk).unmount())?;
    store.machine(0).spawn()?;
    store
        .wait_for_log(0, "no disk is mounted on the directory")
        .await?;
    store.kill(0)?;
    (0..3).try_for_each(|disk| store.disk(0, disk).mount())?;
    store.start().await?;
    assert_eq!(store.wait_for_no_preview(0).await?, None);
    check(&mut ledger, &store.s3(0)).await?;

    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    wait_for_backup(&store.admin(0))?;
    let mirror = store.wait_for_mirror().await?;
    // Only the shutdown backs this object up.
    ledger.put(&store.s3(0), LENGTHS[0]).await?;
    store.stop(0).await?;
    store.lose_data(0)?;
    store.disk(0, mirror).unmount()?;
    store.swap((0, (mirror + 1) % 3), (0, (mirror + 2) % 3))?;
    store.set_flag(0, "--name", "new");
    store.set_flag(0, "--address", format!("{}:{NODE_PORT}", store.nodes.ip(11)));
    let report = store.start_and_accept().await?;
    ensure!(report.needs.without_absent, "{report:?}");
    check(&mut ledger, &store.s3(0)).await?;
    // The unmounted disk was declared lost, so the check after the restore does not wait for it.
    store.wait_for_no_finding(0, "restore_checking").await?;
    check(&mut ledger, &store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn check_after_a_recovery_waits_for_a_missing_disk_until_it_is_forgotten() -> anyhow::Result<()> {
    let seed = seed::announce("check_after_a_recovery_waits_for_a_missing_disk_until_it_is_forgotten");
    let mut store = directories(1, 3)?;
    store.start().await?;
    let mut ledger = write_objects(&store.s3(0), seed).await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let missing = (store.wait_for_mirror().await? + 1) % 3;
    store.stop(0).await?;
    let mut recovery = store.machine(0).command()?;
    recovery.args(["--recover-alone", "--accept-loss"]);
    let output = output_within(&mut recovery, ready_deadline())?;
    ensure!(output.status.success(), "{output:?}");
    store.disk(0, missing).unmount()?;
    store.start_machine(0).await?;
    advice::run(
        &store.admin(0),
        Code::RestoreChecking,
        commands::FORCE_FORGET_DISK,
        &[],
    )
    .await?;
    store.wait_for_no_finding(0, "restore_checking").await?;
    check(&mut ledger, &store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_init_keeps_a_disk_whose_removal_a_restore_can_undo() -> anyhow::Result<()> {
    let seed = seed::announce("disk_init_keeps_a_disk_whose_removal_a_restore_can_undo");
    let mut store = directories(1, 3)?;
    store.start().await?;
    let admin = store.admin(0);
    admin.run(&[
        "class",
        "set",
        "STANDARD",
        "--copies=2",
        "--write-quorum=2",
        "--chunk=4MiB",
    ])?;
    let mut ledger = write_objects(&store.s3(0), seed).await?;
    wait_for_backup(&admin)?;
    // A restore may leave out the writes of the last two seconds before its time.
    tokio::time::sleep(Duration::from_secs(4)).await;
    let until = UnixMs(u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?);
    store
        .s3(0)
        .put(disks::BUCKET, "mistake", Body::Bytes(b""))
        .await?;
    remove(&store, 2).await?;
    wait_for_backup(&admin)?;
    admin.wait_until_healthy(settle::deadline()).await?;
    store.lose_data(0)?;
    ensure_rejected(&mut init(&store, 2)?, "cannot confirm the removal")?;

    // The node does not see the disk, which therefore keeps its record of the removal.
    let arguments = store.machine(0).arguments.clone();
    let flag = format!("--disk={}", store.path(0, 2).display());
    store.machine(0).arguments.retain(|it| *it != flag);
    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--restore-until", until.iso8601());
    store.set_flag(0, "--metadata-mirror", false);
    store.start_machine(0).await?;
    preview::accept(&admin).await?;
    check(&mut ledger, &store.s3(0)).await?;
    ensure_rejected(&mut init(&store, 2)?, "does not list it as removed")?;
    // The disk is taken back although no chunk lists it any longer.
    admin.wait_until_healthy(settle::deadline()).await?;
    store.stop(0).await?;
    store.machine(0).arguments = arguments;
    store.start().await?;

    store.nodes.wait_until_serving([0]).await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    remove(&store, 2).await?;
    admin.run(&["backup", "disable", "--yes"])?;
    ensure_rejected(&mut init(&store, 2)?, "the last metadata backups")?;
    admin.run(&["backup", "enable"])?;
    let output = settle::until(settle::deadline(), async || {
        let output = output_within(&mut init(&store, 2)?, ready_deadline())?;
        ensure!(output.status.success(), "{output:?}");
        Ok(output)
    })
    .await?;
    ensure!(String::from_utf8(output.stdout)?.contains("erased the removed disk"));
    store.wait_for_disks(3).await?;
    check(&mut ledger, &store.s3(0)).await
}

pub(super) async fn write_objects(s3: &S3, seed: u64) -> anyhow::Result<Ledger> {
    let mut ledger = Ledger::create(s3, seed).await?;
    for length in LENGTHS {
        ledger.put(s3, length).await?;
    }
    Ok(ledger)
}

pub(super) async fn check(ledger: &mut Ledger, s3: &S3) -> anyhow::Result<()> {
    settle::during(Fault::Restore, settle::deadline(), async || {
        ledger.check(s3).await
    })
    .await
}

/// Deletes everything in `directory` except the entries with these `names`.
pub(super) fn keep_only(directory: &Path, names: &[&str]) -> anyhow::Result<()> {
    for entry in fs::read_dir(directory)? {
        match entry?.path() {
            path if names.iter().any(|name| path.ends_with(name)) => {}
            path if path.is_dir() => fs::remove_dir_all(path)?,
            path => fs::remove_file(path)?,
        }
    }
    Ok(())
}

pub(super) fn directories(machines: usize, disks: usize) -> anyhow::Result<DiskStore> {
    let mut store = DiskStore::plan_in_memory(machines, &vec![Medium::Directory; disks])?
        .context("directories are always available")?;
    store.set_flag_on_all("--vendors-dead-ms", DEAD_MS);
    Ok(store)
}

fn init(store: &DiskStore, disk: usize) -> anyhow::Result<Command> {
    let machine = &store.nodes.machines[0];
    let mut command = ullage(&[])?;
    command
        .args(["admin", "disk", "init", "--yes"])
        .arg(store.path(0, disk));
    command.arg(format!(
        "--endpoint={}:{}",
        machine.ip,
        ullage_integration::nodes::ADMIN_PORT
    ));
    command.arg("--data").arg(&machine.data);
    Ok(command)
}

/// Removes a disk without draining it, and waits until the disk records that.
async fn remove(store: &DiskStore, disk: usize) -> anyhow::Result<()> {
    store.admin(0).run(&[
        "vendor",
        "remove",
        "--force",
        "--yes",
        &store.vendor(0, disk)?.name,
    ])?;
    settle::until(settle::deadline(), async || {
        let identity = fs::read_to_string(store.path(0, disk).join("ullage-disk/identity-copy"))?;
        ensure!(identity.contains(r#""is_removed":true"#), "{identity}");
        Ok(())
    })
    .await
}

pub(super) async fn create_reader_and_locked_object(s3: &S3, admin: &Admin) -> anyhow::Result<Credentials> {
    let bucket = Request::object("PUT", BUCKET, "").headers(&[("x-amz-bucket-object-lock-enabled", "true")]);
    s3.send(&bucket, Body::Bytes(b"")).await?.expect(200)?;
    s3.put(BUCKET, "held", Body::Bytes(b"evidence")).await?;
    let md5 = content_md5(LEGAL_HOLD);
    let headers = [("content-md5", md5.as_str())];
    let hold = Request::object("PUT", BUCKET, "held").query(&[("legal-hold", "")]);
    s3.send(&hold.headers(&headers), Body::Bytes(LEGAL_HOLD))
        .await?
        .expect(200)?;
    let user: Value = admin.json(&["user", "create", "reader", "--policy=readonly"])?;
    let field = |name: &str| user[name].as_str().map(str::to_owned).context("no key");
    Ok(Credentials {
        access_key: field("access_key")?,
        secret_key: field("secret_key")?,
    })
}
