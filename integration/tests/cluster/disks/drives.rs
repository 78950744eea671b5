//! The protection report counts drives instead of paths, and says so if it cannot identify them.

use anyhow::ensure;
use std::process::Command;
use ullage_integration::clients::skip;
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::faults::{FileSystem, LoopFileSystem, run};
use ullage_integration::settle;

/// Mounts a Btrfs file system on `$1` and ext4 on `$2`. The second device of the first is on the same drive as the second.
/// The loop devices are released when the file systems are unmounted.
const SHARED_DRIVE: &str = r#"set -e
    truncate -s 1G "$0/own" && truncate -s 2G "$0/shared"
    own=$(losetup --find --show "$0/own")
    shared=$(losetup --find --show --partscan "$0/shared")
    trap 'losetup --detach "$own" "$shared"' EXIT
    addpart "$shared" 1 2048 2000000 && addpart "$shared" 2 2002048 2000000
    mkfs.btrfs -q "$own" "${shared}p1" && mount -o "device=${shared}p1" "$own" "$1"
    mkfs.ext4 -q "${shared}p2" && mount -o noinit_itable "${shared}p2" "$2""#;

/// Returns the line `tolerates` of `ullage admin status`.
async fn tolerated(store: &DiskStore) -> anyhow::Result<String> {
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    settle::until(settle::deadline(), async || {
        let status = store.admin(0).run(&["status"])?;
        let line = status.lines().find(|line| line.contains("tolerates"));
        let line = line.unwrap_or_default();
        ensure!(line.contains("data: ") && !line.contains("checking"), "{status}");
        Ok(line.to_owned())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn btrfs_on_two_drives_fails_together_with_a_partition_of_either() -> anyhow::Result<()> {
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Btrfs) {
        skip(
            "btrfs_on_two_drives_fails_together_with_a_partition_of_either",
            &reason,
        );
        return Ok(());
    }
    let Some(mut store) = DiskStore::plan(1, &[Medium::Directory, Medium::Directory, Medium::MOUNT])? else {
        return Ok(());
    };
    run(Command::new("sh")
        .args(["-c", SHARED_DRIVE])
        .arg(store.nodes.directory().join("images"))
        .args([store.path(0, 0), store.path(0, 1)]))?;
    store.start().await?;
    let line = tolerated(&store).await?;
    ensure!(line.contains("data: 0 failed disks"), "{line}");
    let shared = store.wait_for_finding(0, "disks_share_drive").await?;
    let is_named = |disk| shared.next_step.contains(&*store.path(0, disk).to_string_lossy());
    ensure!([0, 1, 2].map(is_named) == [true, true, false], "{shared:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn protection_of_tmpfs_is_unknown() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Directory, Medium::Directory, Medium::MOUNT])? else {
        return Ok(());
    };
    for disk in 0..2 {
        run(Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=1g", "memory"])
            .arg(store.path(0, disk)))?;
    }
    store.start().await?;
    let line = tolerated(&store).await?;
    ensure!(line.contains("data: unknown"), "{line}");
    store.wait_for_log(0, "data: unknown").await?;
    let unknown = store.wait_for_finding(0, "drives_unknown").await?;
    let is_named = |disk| {
        unknown
            .cause
            .contains(&format!("{} (tmpfs", store.path(0, disk).display()))
    };
    ensure!([0, 1, 2].map(is_named) == [true, true, false], "{unknown:?}");
    let status = store.admin(0).status()?;
    ensure!(status.finding("disks_share_drive").is_none(), "{status:?}");
    Ok(())
}
