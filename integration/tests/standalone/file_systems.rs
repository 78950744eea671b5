//! Tests that deleting objects frees their space on every supported file system. The tests measure the free
//! space of the file system, because Btrfs lowers a file's `st_blocks` without freeing anything.

use anyhow::ensure;
use ullage_integration::clients::skip;
use ullage_integration::content::Content;
use ullage_integration::faults::{FileSystem, LoopFileSystem};
use ullage_integration::http1::Body;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{seed, settle};

const BUCKET: &str = "space";
const MIB: u64 = 1 << 20;
/// The number of 1 MiB objects. They fill almost five segments.
const OBJECTS: u64 = 300;

#[tokio::test(flavor = "multi_thread")]
async fn deleting_every_second_object_frees_space_on_ext4() -> anyhow::Result<()> {
    delete_every_second_object(FileSystem::Ext4).await
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_every_second_object_frees_space_on_xfs() -> anyhow::Result<()> {
    delete_every_second_object(FileSystem::Xfs).await
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_every_second_object_frees_space_on_btrfs() -> anyhow::Result<()> {
    delete_every_second_object(FileSystem::Btrfs).await
}

async fn delete_every_second_object(kind: FileSystem) -> anyhow::Result<()> {
    let name = &format!("freeing space on {kind:?}");
    let seed = seed::announce(name);
    if let Some(reason) = LoopFileSystem::unavailable(kind) {
        skip(name, &reason);
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let disk = LoopFileSystem::create(kind, directory.path(), 2 << 30)?;
    let mut store = Standalone::start(
        Options::single()
            .without_deletion_delay()
            .at(&disk.path().join("data")),
    )
    .await?;
    let s3 = store.s3()?;
    s3.create_bucket(BUCKET).await?;
    let keys: Vec<String> = (0..OBJECTS).map(|number| number.to_string()).collect();
    for key in &keys {
        s3.put(BUCKET, key, Body::Content(Content::new(seed, key, MIB)))
            .await?;
    }
    let before = disk.free_bytes()?;
    for key in keys.iter().step_by(2) {
        s3.delete(BUCKET, key).await?;
    }
    // The segment that is being written stays allocated in full.
    let expected_mib = OBJECTS / 2 - 64;
    let freed_mib = settle::until(settle::deadline(), async || {
        let freed_mib = disk.free_bytes()?.saturating_sub(before) / MIB;
        ensure!(freed_mib >= expected_mib, "only {freed_mib} MiB were freed");
        Ok(freed_mib)
    })
    .await?;
    println!("{kind:?}: {freed_mib} MiB freed so far");
    for key in keys.iter().skip(1).step_by(2) {
        s3.check(BUCKET, key, Content::new(seed, key, MIB)).await?;
    }
    store.stop().await
}

/// Every start truncates the segment that was being written. That frees nothing if it is a single Btrfs extent.
#[tokio::test(flavor = "multi_thread")]
async fn restarts_do_not_leak_preallocated_space_on_btrfs() -> anyhow::Result<()> {
    let name = "restarts_do_not_leak_preallocated_space_on_btrfs";
    let seed = seed::announce(name);
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Btrfs) {
        skip(name, &reason);
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let disk = LoopFileSystem::create(FileSystem::Btrfs, directory.path(), 2 << 30)?;
    let mut store = Standalone::start(Options::single().at(&disk.path().join("data"))).await?;
    store.s3()?.create_bucket(BUCKET).await?;
    let mut free = Vec::new();
    for key in ["a", "b", "c", "d"] {
        let content = Content::new(seed, key, MIB);
        store.s3()?.put(BUCKET, key, Body::Content(content)).await?;
        free.push(disk.free_bytes()? / MIB);
        store.stop().await?;
        store.restart().await?;
    }
    ensure!(free[3] + 32 > free[0], "free MiB after each start: {free:?}");
    store.stop().await
}
