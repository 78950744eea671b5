//! Tests that deleted space returns on Btrfs behind FUSE, where a hole either frees nothing or cannot be punched.

use anyhow::{Context as _, ensure};
use std::path::PathBuf;
use std::process::Command;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::{find, skip};
use ullage_integration::content::Content;
use ullage_integration::faults::{self, FileSystem, LoopFileSystem};
use ullage_integration::http1::Body;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{seed, settle};

const BUCKET: &str = "space";
const MIB: u64 = 1 << 20;
/// The number of 1 MiB objects. They fill four segments and most of a fifth.
const OBJECTS: u64 = 300;
/// One in this many objects is kept, so that no segment becomes empty.
const KEPT_SHARE: u64 = 10;

#[derive(Clone, Copy, PartialEq)]
enum Shortage {
    None,
    /// Another file takes all free space before the objects are deleted.
    FullDisk,
}

/// Unmounts its FUSE file system when it is dropped, which ends the server.
struct FuseMount(PathBuf);

impl Drop for FuseMount {
    fn drop(&mut self) {
        if let Err(error) = faults::run(Command::new("umount").arg("-l").arg(&self.0)) {
            eprintln!("{error:#}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_space_returns_behind_mergerfs() -> anyhow::Result<()> {
    delete_most_objects("mergerfs", "minfreespace=0", Shortage::None).await
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_space_returns_on_a_full_disk_behind_mergerfs() -> anyhow::Result<()> {
    delete_most_objects("mergerfs", "minfreespace=100M", Shortage::FullDisk).await
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_space_returns_on_a_full_disk_without_fallocate() -> anyhow::Result<()> {
    delete_most_objects("bindfs", "rw", Shortage::FullDisk).await
}

async fn delete_most_objects(server: &str, options: &str, shortage: Shortage) -> anyhow::Result<()> {
    let name = &format!("freeing space behind {server} with {options}");
    let seed = seed::announce(name);
    let missing = || {
        find(server)
            .is_none()
            .then(|| format!("{server} is not installed"))
    };
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Btrfs).or_else(missing) {
        skip(name, &reason);
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let disk = LoopFileSystem::create(FileSystem::Btrfs, directory.path(), 1 << 30)?;
    let branch = disk.path().join("branch");
    let data = directory.path().join("data");
    let device = data.join("vendors/v1/d1");
    std::fs::create_dir(&branch)?;

    // Only the device moves to the FUSE mount.
    let mut store = Standalone::start(Options::single().without_deletion_delay().at(&data)).await?;
    store.stop().await?;
    faults::run(Command::new("cp").arg("-aT").arg(&device).arg(&branch))?;
    std::fs::remove_dir_all(&device)?;
    std::fs::create_dir(&device)?;
    let program = find(server).context("the FUSE server has disappeared")?;
    faults::run(
        Command::new(program)
            .args(["-o", options])
            .arg(&branch)
            .arg(&device),
    )?;
    let _mount = FuseMount(device);
    store.restart().await?;

    let s3 = store.s3()?;
    s3.create_bucket(BUCKET).await?;
    let content = |number: u64| Content::new(seed, &number.to_string(), MIB);
    for number in 0..OBJECTS {
        s3.put(BUCKET, &number.to_string(), Body::Content(content(number)))
            .await?;
    }
    if shortage == Shortage::FullDisk {
        // A restart gives up the preallocated segment, in which compaction could otherwise begin.
        store.stop().await?;
        store.restart().await?;
        disk.fill(0)?;
        wait_for_space_finding(&store, true).await?;
    }
    let before = disk.free_bytes()?;
    let s3 = store.s3()?;
    for number in (0..OBJECTS).filter(|number| !number.is_multiple_of(KEPT_SHARE)) {
        s3.delete(BUCKET, &number.to_string()).await?;
    }
    // The segment that is being written and a quarter of the others may stay allocated.
    let expected_mib = OBJECTS - OBJECTS / KEPT_SHARE * 4 / 3 - 64;
    settle::until(settle::deadline(), async || {
        let freed_mib = disk.free_bytes()?.saturating_sub(before) / MIB;
        ensure!(
            freed_mib >= expected_mib,
            "only {freed_mib} MiB were freed: {}",
            store.log_tail()
        );
        Ok(())
    })
    .await?;
    wait_for_space_finding(&store, false).await?;

    store.kill()?;
    store.restart().await?;
    let s3 = store.s3()?;
    for number in (0..OBJECTS).filter(|number| number.is_multiple_of(KEPT_SHARE)) {
        s3.check(BUCKET, &number.to_string(), content(number)).await?;
    }
    store.stop().await
}

/// Waits until the health report does or does not say that the device is out of space.
async fn wait_for_space_finding(store: &Standalone, expected: bool) -> anyhow::Result<()> {
    let admin = Admin::for_standalone(store)?;
    settle::until(settle::deadline(), async || {
        let findings = admin.findings()?;
        let codes = ["device_below_keep_free", "device_failed"];
        let is_reported = findings
            .iter()
            .any(|finding| codes.contains(&finding.code.as_str()));
        ensure!(is_reported == expected, "{findings:?}");
        Ok(())
    })
    .await
}
