//! A vendor's disks are added, unmounted, fail and are replaced while it runs.

use std::path::Path;

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Node};
use ullage_integration::faults::{FileSystem, LoopFileSystem, written_blocks};
use ullage_integration::retry::Fault;
use ullage_integration::{layout, settle};

use super::fixture::{Fixture, OBJECT_BYTES, TIMEOUT, plan};

/// The vendor whose disks change. It has a copy of every object, because there are two vendors and two copies.
const VENDOR: &str = "vendor-1";
const DISK_BYTES: u64 = 2 << 30;

#[tokio::test(flavor = "multi_thread")]
async fn disks_are_added_remounted_and_replaced_without_losing_data() -> anyhow::Result<()> {
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
        skip(
            "disks_are_added_remounted_and_replaced_without_losing_data",
            &reason,
        );
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let mut disk = LoopFileSystem::create(FileSystem::Ext4, directory.path(), DISK_BYTES)?;
    let first = disk.path().join("device");
    let (added, replacement) = (
        directory.path().join("added"),
        directory.path().join("replacement"),
    );
    for path in [&first, &added, &replacement] {
        std::fs::create_dir(path)?;
    }
    let agent = AgentPlan {
        settings: "lost_after_s = 2".to_owned(),
        ..AgentPlan::default()
    };
    let mut cluster = Cluster::prepare(plan(vec![agent; 2], ""))?;
    set_devices(&cluster.agents[0], &[&first])?;
    cluster.start_all().await?;
    let mut store = Fixture::of("disks", cluster).await?;
    store.store(3).await?;

    disk.unmount()?;
    wait_for_devices(&store, &["gone"]).await?;
    store.wait_until_unhealthy().await?;
    store.read_all_during(Fault::FailedDisk).await?;
    disk.mount()?;
    wait_for_devices(&store, &["ready"]).await?;
    store.admin.wait_until_healthy(TIMEOUT).await?;

    reload_devices(&store, &[&first, &added])?;
    wait_for_devices(&store, &["ready", "ready"]).await?;
    settle::until(TIMEOUT, async || {
        store.store_during(Fault::FailedDisk, 1).await?;
        ensure!(written_bytes(&added)? >= OBJECT_BYTES, "the new disk is not used");
        Ok(())
    })
    .await?;

    fail_and_recover(&mut store, &mut disk).await?;
    replace_all(&store, &added, &replacement).await?;

    store.cluster.agents[1].kill()?;
    store
        .read_all_during(Fault::FailedDisk)
        .await
        .context("reading from the replacement disk alone")
}

/// Makes every operation on the first disk fail. Writes go to the other disk, and the repaired disk is used
/// again after a restart.
async fn fail_and_recover(store: &mut Fixture, disk: &mut LoopFileSystem) -> anyhow::Result<()> {
    disk.cut_power()?;
    settle::during(Fault::FailedDisk, TIMEOUT, async || {
        store.store(1).await?;
        let devices = store.vendor(VENDOR)?.devices;
        ensure!(
            devices.iter().any(|device| device.state != "ready"),
            "{devices:?}"
        );
        Ok(())
    })
    .await?;
    store.wait_until_unhealthy().await?;
    store.store_during(Fault::FailedDisk, 2).await?;
    store.read_all_during(Fault::FailedDisk).await?;

    store.cluster.agents[0].kill()?;
    disk.unmount()?;
    disk.mount()?;
    store.cluster.agents[0].restart().await?;
    wait_for_devices(store, &["ready", "ready"]).await?;
    store.admin.wait_until_healthy(TIMEOUT).await
}

/// One disk is lost. The operator removes it and the working disk from the settings, and configures a new
/// one.
async fn replace_all(store: &Fixture, lost: &Path, replacement: &Path) -> anyhow::Result<()> {
    let vendor = store.vendor(VENDOR)?.vendor;
    let old_copies = store.admin.fat_copies(&vendor)?;
    std::fs::rename(lost, lost.with_extension("broken"))?;
    std::fs::create_dir(lost)?;
    wait_for_devices(store, &["ready", "gone"]).await?;
    // An empty directory looks like a missing mount, so a reload must not turn it into a device.
    store.cluster.agents[0].daemon.signal(Signal::HUP)?;
    store.wait_until_unhealthy().await?;

    reload_devices(store, &[replacement])?;
    wait_for_devices(store, &["ready"]).await?;
    ensure!(
        std::fs::read_dir(lost)?.count() == 0,
        "the empty directory was written to"
    );
    settle::until(TIMEOUT, async || {
        let copies = store.admin.fat_copies(&vendor)?;
        let rebuilt = copies.iter().filter(|copy| !old_copies.contains(copy)).count();
        ensure!(
            rebuilt >= store.keys.len(),
            "copies now: {copies:?}, before: {old_copies:?}"
        );
        // Copies that were rebuilt on the removed disk are new too, and count as good until they are reported lost.
        let written = written_bytes(replacement)?;
        ensure!(
            written >= store.keys.len() as u64 * OBJECT_BYTES,
            "only {written} bytes are on the replacement disk"
        );
        Ok(())
    })
    .await?;
    store.admin.wait_until_healthy(TIMEOUT).await
}

/// Returns the bytes written to the segments of a device, in whole blocks. Preallocated space does not count.
fn written_bytes(device: &Path) -> anyhow::Result<u64> {
    const BLOCK_BYTES: u64 = 4096;
    let mut blocks = 0;
    for segment in layout::segment_files(device) {
        blocks += written_blocks(&segment)?.len() as u64;
    }
    Ok(blocks * BLOCK_BYTES)
}

pub(super) async fn wait_for_devices(store: &Fixture, states: &[&str]) -> anyhow::Result<()> {
    let expected = || states.iter().copied();
    store
        .wait_for_vendor(VENDOR, |row| {
            row.devices
                .iter()
                .map(|device| device.state.as_str())
                .eq(expected())
        })
        .await
        .with_context(|| format!("expected devices that are {states:?}"))
}

pub(super) fn reload_devices(store: &Fixture, paths: &[&Path]) -> anyhow::Result<()> {
    set_devices(&store.cluster.agents[0], paths)?;
    store.cluster.agents[0].daemon.signal(Signal::HUP)
}

pub(super) fn set_devices(agent: &Node, paths: &[&Path]) -> anyhow::Result<()> {
    let settings = std::fs::read_to_string(agent.settings())?;
    let general = settings.split("[[device]]").take(1).map(str::to_owned);
    let devices = paths
        .iter()
        .map(|path| format!("[[device]]\npath = {path:?}\ncapacity = \"1GiB\"\n"));
    let settings: String = general.chain(devices).collect();
    Ok(std::fs::write(agent.settings(), settings)?)
}
