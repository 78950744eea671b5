//! What remains after a restore has been accepted on other hardware, and which lost objects the operator can delete.

use crate::health::advice;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::time::{Duration, Instant, UNIX_EPOCH};
use ullage_admin_api::off_site::GetOffSite;
use ullage_integration::admin_json::{Admin, Finding};
use ullage_integration::content::Content;
use ullage_integration::daemon::ullage;
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::friend::Friend;
use ullage_integration::http1::Body;
use ullage_integration::nodes::NODE_PORT;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{metrics, preview, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

const BUCKET: &str = "photos";
const HOME_CLASS: &str = "SCRATCH";
/// The only object of that class.
const AT_HOME: &str = "at-home";
const MIB: u64 = 1 << 20;
/// An inline object, whole copies, and stripes.
const OFF_SITE: [(&str, u64); 4] = [("inline", 100), ("small", 9000), ("one", MIB), ("two", 3 * MIB)];
/// Both `dead_ms` and `lost_after_ms`, so it is also the longest wait for the disks of a restored store.
const VENDOR_TIMEOUT: Duration = Duration::from_secs(10);
/// The index of the machine on which the store is restored.
const NEW: usize = 1;
const FORCE_DELETE_LOST: [&str; 4] = ["fat", "delete-lost", "--yes", "--force"];

#[tokio::test(flavor = "multi_thread")]
async fn restore_onto_two_disks_shows_its_progress_and_needs_only_delete_lost() -> anyhow::Result<()> {
    let (mut store, mut anna) = start_with_friend().await?;
    // The restore brings the limit back, so the copying stops after its first chunk.
    store.admin(0).run(&["conversion", "limit", "1B/s"])?;
    let admin = burn_and_restore(&mut store, &mut anna, 2, 2, VENDOR_TIMEOUT).await?;

    wait_for_progress(&admin, "in progress").await?;
    let s3 = store.s3(NEW).retrying(Fault::Restore);
    put(&s3, "new", MIB, "STANDARD").await?;
    admin.run(&["conversion", "limit", "none"])?;
    wait_without_wrong_advice(&admin, |all| {
        all.iter().all(|it| it.code != "restore_in_progress")
    })
    .await?;

    delete_lost(&admin, &s3).await?;
    check_finished(&store, anna, "2 copies on 2 disks in 1 machine").await?;
    s3.check(BUCKET, "new", content("new", MIB)).await?;

    ensure!(
        removed_vendors(&admin)? == 0,
        "the old disks may hold later writes"
    );
    admin.run(&["vendor", "delete-quarantined", "--yes"])?;
    settle::until(settle::deadline(), async || {
        ensure!(removed_vendors(&admin)? == 4, "{:?}", admin.vendors()?);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_when_a_restored_layout_will_be_changed() -> anyhow::Result<()> {
    let (mut store, mut anna) = start_with_friend().await?;
    let admin = burn_and_restore(&mut store, &mut anna, 2, 2, Duration::from_secs(30 * 60)).await?;

    let progress = wait_for_progress(&admin, "waiting for disks").await?;
    ensure!(
        progress.next_step.contains("changed to 2 copies in about 2"),
        "{progress:?}"
    );
    let status = admin.run(&["status", "--all"])?;
    ensure!(!status.contains("being copied"), "{status}");
    put(&store.s3(NEW).retrying(Fault::Restore), "new", MIB, "STANDARD").await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_onto_one_disk_keeps_lost_objects_while_a_friend_is_absent() -> anyhow::Result<()> {
    let (mut store, mut anna) = start_with_friend().await?;
    let mut ben = invite(&store, "ben", 12, "256MiB").await?;
    wait_until_off_site(&store).await?;
    wait_until_off_site(&store).await?;
    ben.daemon.kill()?;
    let admin = burn_and_restore(&mut store, &mut anna, 1, 1, VENDOR_TIMEOUT).await?;

    let mut removal = advice::paste(&admin, Code::DataLost, commands::FORCE_REMOVE_VENDOR, &[]).await?;
    let s3 = store.s3(NEW).retrying(Fault::Restore);
    expect_kept(&admin, &s3, "ben").await?;
    removal.line += " --yes";
    removal.run()?;
    delete_lost(&admin, &s3).await?;
    check_finished(&store, anna, "1 copy on 1 disk in 1 machine").await?;
    put(&s3, "new", MIB, "STANDARD").await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_keeps_the_layout_while_listed_disks_have_not_started() -> anyhow::Result<()> {
    let (mut store, mut anna) = start_with_friend().await?;
    let admin = burn_and_restore(&mut store, &mut anna, 4, 2, VENDOR_TIMEOUT).await?;

    let progress = wait_for_progress(&admin, "waiting for disks").await?;
    ensure!(
        progress
            .next_step
            .contains("when enough `--disk` paths have started"),
        "{progress:?}"
    );
    let since = Instant::now();
    wait_without_wrong_advice(&admin, |_| since.elapsed() > VENDOR_TIMEOUT * 3 / 2).await?;
    (2..4).try_for_each(|disk| store.init_disk(NEW, disk))?;

    delete_lost(&admin, &store.s3(NEW).retrying(Fault::Restore)).await?;
    check_finished(&store, anna, "3+1 shards on 4 disks in 1 machine").await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_downloads_nothing_from_the_friend_until_a_disk_can_store_it() -> anyhow::Result<()> {
    let (mut store, mut anna) = start_with_friend().await?;
    let admin = burn_and_restore(&mut store, &mut anna, 2, 0, VENDOR_TIMEOUT).await?;

    let is_waiting = |it: &Finding| it.cause.ends_with("from anna; new writes are refused");
    wait_without_wrong_advice(&admin, |all| all.iter().any(is_waiting)).await?;
    let before = sent_bytes(&anna).await?;
    settle::until(settle::deadline(), async || {
        let page = store.machine(NEW).daemon.metrics().await?;
        let failed = metrics::sum(&page, "ullage_gateway_conversions_failed_total", "");
        ensure!(failed >= Some(30.0), "{failed:?} attempts have failed");
        Ok(())
    })
    .await?;
    let sent = sent_bytes(&anna).await? - before;
    ensure!(sent < 4 * MIB, "the friend has sent {sent} bytes");
    (0..2).try_for_each(|disk| store.init_disk(NEW, disk))?;

    delete_lost(&admin, &store.s3(NEW).retrying(Fault::Restore)).await?;
    check_finished(&store, anna, "2 copies on 2 disks in 1 machine").await
}

#[tokio::test(flavor = "multi_thread")]
async fn second_store_with_the_same_secret_advises_a_restore_from_the_friend() -> anyhow::Result<()> {
    let (mut store, mut anna) = start_with_friend().await?;
    store.kill(0)?;
    // A friend cannot stop a store that has disks or vendors of its own, so this is only a metadata node.
    store.add_machine(&[])?;
    let ip = store.machine(NEW).ip;
    let address = format!("{ip}:{NODE_PORT}");
    let mut metad = ullage(&[])?;
    metad.args([
        "metad",
        "--listen",
        &address,
        "--peers",
        &address,
        "--admin-listen",
        &format!("{ip}:0"),
    ]);
    metad.arg("--cluster-secret-file").arg(&store.nodes.secret_file);
    metad.arg("--data").arg(&store.machine(NEW).data);
    metad.arg(crate::create_store_in(0)?);
    store.machine(NEW).daemon.spawn(metad)?;
    anna.run(&["--cluster-address", &address])?;
    settle::until(settle::deadline(), async || {
        let log = store.machine(NEW).daemon.log()?;
        let is_advice = |line: &str| line.contains("--restore-from off-site") && line.contains("anna");
        ensure!(log.lines().any(is_advice), "{log}");
        Ok(())
    })
    .await?;

    store.kill(NEW)?;
    let empty = store.add_machine(&[])?;
    store.remove_flag(empty, "--peers");
    store.set_flag(empty, "--restore-from", "off-site");
    store.machine(empty).spawn()?;
    let address = format!("{}:{NODE_PORT}", store.machine(empty).ip);
    anna.run(&["--cluster-address", &address])?;
    let read = async || store.s3(empty).check(BUCKET, "one", content("one", MIB)).await;
    preview::wait(&store.admin(empty)).await?;
    settle::during(Fault::Restore, settle::deadline(), read).await
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_lost_keeps_an_object_until_its_offline_disk_is_forgotten() -> anyhow::Result<()> {
    let mut store = start().await?;
    let (admin, s3) = (store.admin(0), store.s3(0).retrying(Fault::FailedDisk));
    put(&s3, AT_HOME, MIB, HOME_CLASS).await?;
    let holder = admin.fat_show(BUCKET, AT_HOME)?.chunks.remove(0).copies.remove(0);
    let vendors = (0..4).map(|disk| store.vendor(0, disk));
    let vendors = vendors.collect::<anyhow::Result<Vec<_>>>()?;
    let disk = vendors.iter().position(|it| it.vendor == holder.vendor);
    let disk = disk.context("no disk has the copy")?;

    store.disk(0, disk).unmount()?;
    expect_kept(&admin, &s3, &vendors[disk].name).await?;
    // The timeout does not give the disk up.
    advice::paste(&admin, Code::DataLost, commands::FORCE_DELETE_LOST, &[]).await?;
    expect_kept(&admin, &s3, &vendors[disk].name).await?;
    store.disk(0, disk).mount()?;
    admin.wait_until_healthy(settle::deadline()).await?;
    let read = async || s3.check(BUCKET, AT_HOME, content(AT_HOME, MIB)).await;
    settle::during(Fault::FailedDisk, settle::deadline(), read).await?;

    store.disk(0, disk).unmount()?;
    advice::run(&admin, Code::DataLost, commands::FORCE_FORGET_DISK, &[]).await?;
    delete_lost(&admin, &s3).await
}

/// Starts a server with four disks, whose [`HOME_CLASS`] has one copy.
async fn start() -> anyhow::Result<DiskStore> {
    let mut store = DiskStore::plan(1, &[Medium::Directory; 4])?.context("directories need no privileges")?;
    set_timeouts(&mut store, 0, VENDOR_TIMEOUT);
    store.start().await?;
    let admin = store.admin(0);
    admin.wait_until_healthy(settle::deadline()).await?;
    admin.run(&["class", "set", HOME_CLASS, "--copies=1", "--yes"])?;
    store.s3(0).create_bucket(BUCKET).await?;
    Ok(store)
}

fn set_timeouts(store: &mut DiskStore, machine: usize, timeout: Duration) {
    for flag in ["--vendors-dead-ms", "--vendors-lost-after-ms"] {
        store.set_flag(machine, flag, timeout.as_millis());
    }
}

/// Starts a server with the layout 3+1, whose friend has all objects except [`AT_HOME`].
async fn start_with_friend() -> anyhow::Result<(DiskStore, Friend)> {
    let store = start().await?;
    let (admin, s3) = (store.admin(0), store.s3(0));
    ensure!(admin.run(&["status"])?.contains("3+1 shards on 4 disks"));
    let anna = invite(&store, "anna", 11, "2GiB").await?;
    admin.run(&["class", "update", HOME_CLASS, "--off-site=false"])?;
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    put(&s3, AT_HOME, MIB, HOME_CLASS).await?;
    for (key, length) in OFF_SITE {
        put(&s3, key, length, "STANDARD").await?;
    }
    admin.wait_until_converted(settle::deadline()).await?;
    wait_until_off_site(&store).await?;
    Ok((store, anna))
}

async fn invite(store: &DiskStore, name: &str, host: u8, capacity: &str) -> anyhow::Result<Friend> {
    let token = store
        .admin(0)
        .run(&["invite", "vendor", "--owner", name, "--off-site"])?;
    Friend::join(
        name,
        store.nodes.ip(host),
        token.trim(),
        &["--capacity", capacity],
    )
    .await
}

/// Waits until a round that begins from now on has ended. A write makes sure that one is due.
async fn wait_until_off_site(store: &DiskStore) -> anyhow::Result<()> {
    let (key, length) = OFF_SITE[0];
    put(&store.s3(0), key, length, "STANDARD").await?;
    let now_ms = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    settle::until(settle::deadline(), async || {
        let status = store.admin(0).call(&GetOffSite {}).await?;
        ensure!(status.safe_until_ms > Some(now_ms), "{status:#?}");
        Ok(())
    })
    .await
}

/// Stops the server for good, and accepts a restore on a machine with another name, address and paths. Of its `disks`, only the first
/// `initialised` can start.
async fn burn_and_restore(
    store: &mut DiskStore,
    friend: &mut Friend,
    disks: usize,
    initialised: usize,
    timeout: Duration,
) -> anyhow::Result<Admin> {
    wait_until_off_site(store).await?;
    store.kill(0)?;
    store.add_machine(&vec![Medium::Directory; disks])?;
    (0..initialised).try_for_each(|disk| store.init_disk(NEW, disk))?;
    store.remove_flag(NEW, "--peers");
    store.set_flag(NEW, "--restore-from", "off-site");
    set_timeouts(store, NEW, timeout);
    store.machine(NEW).spawn()?;
    let address = format!("{}:{NODE_PORT}", store.machine(NEW).ip);
    friend.run(&["--cluster-address", &address])?;

    let admin = store.admin(NEW);
    advice::run(&admin, Code::RestorePreview, commands::RESTORE_STATUS, &[]).await?;
    preview::accept(&admin).await?;
    Ok(admin)
}

/// Waits until the findings satisfy `is_done`. None of them may ever concern the burnt disks, or advise another layout.
async fn wait_without_wrong_advice(
    admin: &Admin,
    is_done: impl Fn(&[Finding]) -> bool,
) -> anyhow::Result<Vec<Finding>> {
    settle::until(settle::deadline(), async || {
        let findings = admin.status()?.findings;
        ensure!(!findings.is_empty(), "the leader reports no health");
        for finding in &findings {
            let codes = [
                "machine_offline",
                "disk_failed",
                "disk_rebuilding",
                "vendor_lost",
                "conversion_stalled",
            ];
            let texts = ["not erase", "or erase", "data-shards", "disk forget"];
            let is_wrong = codes.contains(&finding.code.as_str())
                || texts.iter().any(|text| finding.next_step.contains(text));
            assert!(!is_wrong, "{finding:?}");
        }
        ensure!(is_done(&findings), "{findings:?}");
        Ok(findings)
    })
    .await
}

/// Waits until a restore with two working disks has chunks left to copy, and is in this `state`.
async fn wait_for_progress(admin: &Admin, state: &str) -> anyhow::Result<Finding> {
    let start = format!("the restore is {state},");
    let end = "left to copy back from anna; new writes are protected as 2 copies";
    let is_expected = |it: &Finding| it.cause.starts_with(&start) && it.cause.ends_with(end);
    let findings = wait_without_wrong_advice(admin, |all| all.iter().any(is_expected)).await?;
    findings
        .into_iter()
        .find(is_expected)
        .context("the progress is not reported")
}

/// Checks that even a forced deletion keeps [`AT_HOME`], and names its `holder`.
async fn expect_kept(admin: &Admin, s3: &S3, holder: &str) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let output = admin.output(&FORCE_DELETE_LOST)?;
        let error = String::from_utf8_lossy(&output.stderr);
        let is_explained = error.contains("were kept") && error.contains(holder);
        ensure!(!output.status.success() && is_explained, "{output:?}");
        Ok(())
    })
    .await?;
    ensure!(s3.list_keys(BUCKET, AT_HOME).await? == [AT_HOME]);
    Ok(())
}

/// Follows the advice to delete the lost objects, of which [`AT_HOME`] must be the only one.
async fn delete_lost(admin: &Admin, s3: &S3) -> anyhow::Result<()> {
    let deletion = advice::paste(admin, Code::DataLost, commands::DELETE_LOST, &[]).await?;
    let lost: Vec<Value> = admin.json(&["fat", "lost"])?;
    ensure!(lost.len() == 1 && lost[0]["key"] == AT_HOME, "{lost:?}");
    // It is refused while the chunks are being counted.
    settle::until(settle::deadline(), async || deletion.run()).await?;
    s3.get(BUCKET, AT_HOME).await?.expect(404).map(drop)
}

/// Checks that the restored store becomes healthy in `layout`, lists only its new disks, and no longer needs its `friend`.
async fn check_finished(store: &DiskStore, mut friend: Friend, layout: &str) -> anyhow::Result<()> {
    let admin = store.admin(NEW);
    admin.wait_until_healthy(settle::deadline()).await?;
    let status = admin.run(&["status"])?;
    ensure!(status.contains(layout), "{status}");
    let summary = admin.status()?.summary;
    let counted = summary.split([':', ',']).nth(1).context("no summary")?;
    ensure!(layout.contains(counted), "the burnt disks count: {summary}");
    let disks = admin.run(&["disk", "list"])?;
    ensure!(!disks.contains(store.nodes.machines[0].daemon.name()), "{disks}");
    friend.daemon.kill()?;
    for (key, length) in OFF_SITE {
        store.s3(NEW).check(BUCKET, key, content(key, length)).await?;
    }
    Ok(())
}

async fn sent_bytes(friend: &Friend) -> anyhow::Result<u64> {
    let sent = |status: &Value| status["traffic"]["sent_bytes"].as_u64();
    let status = friend.wait_for_status(|status| sent(status).is_some()).await?;
    sent(&status).context("no traffic is reported")
}

fn removed_vendors(admin: &Admin) -> anyhow::Result<usize> {
    let vendors = admin.vendors_without_paths()?;
    Ok(vendors.iter().filter(|it| it.state == "revoked").count())
}

async fn put(s3: &S3, key: &str, length: u64, class: &str) -> anyhow::Result<()> {
    let headers = [("x-amz-storage-class", class)];
    let request = Request::object("PUT", BUCKET, key).headers(&headers);
    let response = s3.send(&request, Body::Content(content(key, length))).await?;
    response.expect(200).map(drop)
}

fn content(key: &str, length: u64) -> Content {
    Content::new(1, key, length)
}
