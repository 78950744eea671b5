//! The store reports a failing device at once, and recovers without a restart when the fault ends.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};
use tokio::net::TcpStream;
use ullage_integration::admin_json::{Admin, Finding};
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::faults::{FileSystem, LoopFileSystem};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{layout, metrics, seed, settle};
use ullage_model::limits::SEGMENT_BYTES;

use super::disks::{reload_devices, set_devices, wait_for_devices};
use super::fixture::{BUCKET, Fixture, TIMEOUT, json, metric, plan};

/// The time within which a fault must be reported.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(60);

fn agent() -> AgentPlan {
    AgentPlan {
        devices: 1,
        settings: "lost_after_s = 3600\nshutdown_timeout_s = 600\nscrub_rate = 0".to_owned(),
        ..AgentPlan::default()
    }
}

/// Starts a store with only one device, so that no other copy can hide a fault.
async fn store_on(test: &str, device: &Path) -> anyhow::Result<Fixture> {
    let mut cluster = Cluster::prepare(Plan {
        copies: 1,
        ..plan(vec![agent()], "")
    })?;
    set_devices(&cluster.agents[0], &[device])?;
    cluster.start_all().await?;
    Fixture::of(test, cluster).await
}

async fn wait_for_finding(admin: &Admin, code: &str, cause: &str) -> anyhow::Result<Finding> {
    settle::until(DETECTION_TIMEOUT, async || {
        let status = admin.status()?;
        let found = status
            .findings
            .iter()
            .find(|it| it.code == code && it.cause.contains(cause));
        found
            .cloned()
            .with_context(|| format!("no {code} with {cause:?}: {}", status.summary))
    })
    .await
}

async fn expect_failed_read(store: &Fixture) -> anyhow::Result<()> {
    let key = &store.keys[0];
    let read = store.s3.check(BUCKET, key, store.content(key)).await;
    ensure!(read.is_err(), "the fault did not affect the read");
    Ok(())
}

/// Writes until the device needs a new segment, which must fail.
async fn expect_failed_write(store: &Fixture) -> anyhow::Result<()> {
    let body = Body::Content(Content::new(store.seed, "rejected", 1 << 20));
    for _ in 0..=SEGMENT_BYTES >> 20 {
        if store.s3.put(BUCKET, "rejected", body).await.is_err() {
            return Ok(());
        }
    }
    anyhow::bail!("the fault did not affect writes")
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_on_a_failed_or_removed_device_count_as_missing_and_delay_shutdowns() -> anyhow::Result<()> {
    let mut store = Fixture::start("replaced_device", plan(vec![agent(); 2], "")).await?;
    store.store(5).await?;
    store.wait_for_holders(|holders| holders.len() == 2).await?;
    let device = store.cluster.devices(0).pop().context("no device")?;
    std::fs::rename(&device, device.with_extension("broken"))?;
    wait_for_finding(
        &store.admin,
        "data_under_replicated",
        "copies on offline or removed devices",
    )
    .await?;
    wait_for_finding(&store.admin, "data_on_last_copy", "up to 5 chunks").await?;
    let chunks = store.admin.status()?.chunks.context("no chunk counts")?;
    ensure!(
        (chunks.full, chunks.degraded, chunks.last) == (0, 0, 5),
        "{chunks:?}"
    );

    store.cluster.agents[1].daemon.signal(Signal::TERM)?;
    settle::until(TIMEOUT, async || {
        let log = store.cluster.agents[1].daemon.log()?;
        ensure!(log.contains("vendor-1 cannot read some of its copies"), "{log}");
        Ok(())
    })
    .await?;

    store.run(&["repair", "pause"]).await?;
    reload_devices(&store, &[&device.with_extension("new")])?;
    wait_for_finding(
        &store.admin,
        "data_under_replicated",
        "5 chunks have too few copies",
    )
    .await?;
    wait_for_finding(&store.admin, "data_on_last_copy", "5 chunks").await?;
    store.read_all_during(Fault::FailedDisk).await?;
    ensure!(
        !store.cluster.agents[1].daemon.has_exited()?,
        "the vendor with the last copies stopped"
    );
    store.run(&["repair", "resume"]).await?;
    store.cluster.agents[1].daemon.wait_exit(TIMEOUT).await?;
    store.read_all_during(Fault::FailedDisk).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_copies_on_an_offline_device_are_unreadable_although_another_device_is_online()
-> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let [device, empty, unplugged] = ["device", "empty", "unplugged"].map(|name| directory.path().join(name));
    let mut store = store_on("one_of_two_devices", &device).await?;
    store.store(3).await?;
    reload_devices(&store, &[&device, &empty])?;
    wait_for_devices(&store, &["ready", "ready"]).await?;
    std::fs::rename(&device, &unplugged)?;
    wait_for_finding(&store.admin, "data_unreadable", "up to 3 chunks").await?;
    std::fs::rename(&unplugged, &device)?;
    store.admin.wait_until_healthy(TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_file_system_is_offline_and_its_copies_count_again_when_it_returns() -> anyhow::Result<()> {
    const TEST: &str = "failed_file_system";
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
        skip(TEST, &reason);
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let mut disk = LoopFileSystem::create(FileSystem::Ext4, directory.path(), 2 << 30)?;
    let device = disk.path().join("device");
    let mut store = store_on(TEST, &device).await?;
    store.store(3).await?;
    for is_idle in [true, false] {
        disk.cut_power()?;
        if !is_idle {
            expect_failed_read(&store).await?;
        }
        let finding = wait_for_finding(&store.admin, "device_failed", "Input/output error").await?;
        let place = format!("{} on {}", device.display(), store.cluster.agents[0].address.ip());
        ensure!(finding.cause.contains(&place), "{finding:?}");
        wait_for_devices(&store, &["gone"]).await?;
        // Unmounting succeeds only when the agent has closed its files.
        settle::until(TIMEOUT, async || disk.remount()).await?;
        store.admin.wait_until_healthy(TIMEOUT).await?;
        store.read_all_during(Fault::FailedDisk).await?;
    }
    let damaged = metric(&store.cluster.agents[0], "ullage_agent_damaged_copies_total", "").await?;
    ensure!(damaged < 1.0, "{damaged} copies were reported as damaged");
    store.store_during(Fault::FailedDisk, 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn requested_scrub_recovers_copies_that_were_reported_lost() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut store = store_on("scrub_recovers", directory.path()).await?;
    store.store(1).await?;
    let segment = layout::segment_files(directory.path())
        .pop()
        .context("no segment")?;
    // The restart seals the segment.
    store.cluster.agents[0].stop().await?;
    store.cluster.agents[0].restart().await?;
    store.read_all_during(Fault::Restart).await?;
    let content = std::fs::read(&segment)?;
    std::fs::write(&segment, [])?;
    json(&store.admin, &["vendor", "scrub", "vendor-1"])?;
    wait_for_finding(&store.admin, "data_lost", "1 chunk").await?;
    std::fs::write(&segment, content)?;
    json(&store.admin, &["vendor", "scrub", "vendor-1"])?;
    store.admin.wait_until_healthy(DETECTION_TIMEOUT).await?;
    store.read_all_during(Fault::FailedDisk).await
}

#[tokio::test(flavor = "multi_thread")]
async fn descriptor_shortage_is_reported_and_fails_no_device() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut store = store_on("descriptor_shortage", directory.path()).await?;
    store.store(1).await?;
    // The restart seals the segment, and the read opens the gateway's connection.
    store.cluster.agents[0].stop().await?;
    store.cluster.agents[0].restart().await?;
    store.read_all_during(Fault::Restart).await?;
    let pid = Pid::from_raw(store.cluster.agents[0].daemon.pid()?.try_into()?).context("no process")?;
    let exhausted = Rlimit {
        current: Some(3),
        ..rustix::process::getrlimit(Resource::Nofile)
    };
    let normal = prlimit(Some(pid), Resource::Nofile, exhausted)?;
    expect_failed_write(&store).await?;
    wait_for_finding(&store.admin, "vendor_resource_shortage", "Too many open files").await?;
    let status = store.admin.status()?;
    ensure!(status.finding("device_failed").is_none(), "{status:?}");
    prlimit(Some(pid), Resource::Nofile, normal)?;
    store.store_during(Fault::FailedDisk, 1).await?;
    store.read_all_during(Fault::FailedDisk).await
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_cannot_use_up_the_descriptors_of_the_devices() -> anyhow::Result<()> {
    let seed = seed::announce("connection_limit");
    // The store must raise its soft limit to the hard limit.
    let wrapper = ["prlimit", "--nofile=64:320"].map(str::to_owned).to_vec();
    let store = Standalone::start(Options {
        wrapper,
        ..Options::default()
    })
    .await?;
    let s3 = store.s3()?;
    s3.create_bucket(BUCKET).await?;
    // Attempts beyond the kernel's accept queue time out.
    let connect = |_| tokio::time::timeout(Duration::from_secs(2), TcpStream::connect(store.s3_address()));
    let idle = futures::future::join_all((0..330).map(connect)).await;
    settle::until(DETECTION_TIMEOUT, async || {
        let open = metrics::sum(
            &store.metrics().await?,
            "ullage_gateway_connections",
            "listener=\"s3\"",
        );
        ensure!(open == Some(32.0), "{open:?} connections are open");
        Ok(())
    })
    .await?;
    let content = Content::new(seed, "large", 1 << 20);
    s3.put(BUCKET, "large", Body::Content(content)).await?;
    drop(idle);
    store.s3()?.check(BUCKET, "large", content).await?;
    ensure!(
        !store.log()?.contains("Too many open files"),
        "{}",
        store.log_tail()
    );
    Ok(())
}

/// A tmpfs with few inodes, which is unmounted when it is dropped.
struct FewInodes(PathBuf);

impl Drop for FewInodes {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn enospc_is_reported_although_statvfs_shows_space() -> anyhow::Result<()> {
    const TEST: &str = "enospc_with_free_space";
    if !rustix::process::geteuid().is_root() {
        skip(TEST, "needs root to mount");
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let options = ["-t", "tmpfs", "-o", "size=2g,nr_inodes=32", "tmpfs"];
    ensure!(
        Command::new("mount")
            .args(options)
            .arg(directory.path())
            .status()?
            .success()
    );
    let disk = FewInodes(directory.path().to_owned());
    let mut store = store_on(TEST, &disk.0.join("device")).await?;
    let filler = disk.0.join("filler");
    std::fs::create_dir(&filler)?;
    ensure!((0..32).any(|number| std::fs::write(filler.join(number.to_string()), []).is_err()));

    expect_failed_write(&store).await?;
    wait_for_finding(&store.admin, "device_failed", "No space left on device").await?;
    wait_for_devices(&store, &["read-only"]).await?;
    std::fs::remove_dir_all(&filler)?;
    store.admin.wait_until_healthy(TIMEOUT).await?;
    store.store_during(Fault::FullDisk, 1).await?;
    store.read_all_during(Fault::FullDisk).await
}
