//! Tests that a full store returns a clear S3 error, keeps serving reads and deletes, and accepts writes
//! again after deletes have freed space.

use anyhow::{bail, ensure};
use ullage_integration::clients::skip;
use ullage_integration::content::Content;
use ullage_integration::faults::{FileSystem, LoopFileSystem};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, Response, S3};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{seed, settle};

const BUCKET: &str = "full";
const MIB: u64 = 1 << 20;
const OBJECT_BYTES: u64 = 8 * MIB;

/// Puts objects until one is rejected. Returns the stored objects and the error response.
async fn fill(s3: &S3, seed: u64, at_most: u64) -> anyhow::Result<(Vec<(String, Content)>, Response)> {
    let mut stored = Vec::new();
    for index in 0..at_most {
        let key = format!("fill/{index:04}");
        let content = Content::new(seed, &key, OBJECT_BYTES);
        // A write that a full disk interrupts may first get a retryable error, so retry as the SDKs do.
        let request = Request::object("PUT", BUCKET, &key);
        let response = s3
            .retrying(Fault::FullDisk)
            .send(&request, Body::Content(content))
            .await?;
        if response.status() != 200 {
            return Ok((stored, response));
        }
        stored.push((key, content));
    }
    bail!("{at_most} objects of {OBJECT_BYTES} bytes were accepted by a store that is too small for them")
}

fn assert_insufficient_storage(response: &Response) {
    assert_eq!(response.status(), 507, "{}", response.text());
    assert_eq!(
        response.element("Code").as_deref(),
        Some("InsufficientStorage"),
        "{}",
        response.text()
    );
    assert!(
        response
            .element("Message")
            .is_some_and(|message| message.len() > 10),
        "{}",
        response.text()
    );
}

/// Fills the store, checks its error response and its contents, and checks that it recovers after deletes.
async fn check_full_store(s3: &S3, seed: u64, at_most: u64) -> anyhow::Result<()> {
    let (stored, rejection) = fill(s3, seed, at_most).await?;
    println!("{} objects, then {}", stored.len(), rejection.text());
    ensure!(stored.len() >= 3, "full after {} objects", stored.len());
    assert_insufficient_storage(&rejection);
    for (key, content) in &stored {
        s3.check(BUCKET, key, *content).await?;
    }
    assert_eq!(
        s3.list_keys(BUCKET, "").await?.len(),
        stored.len(),
        "the rejected object must not be listed"
    );
    for (key, _) in &stored {
        s3.delete(BUCKET, key).await?;
    }
    assert!(s3.list_keys(BUCKET, "").await?.is_empty());
    let again = Content::new(seed, "again", OBJECT_BYTES);
    for index in 0..stored.len() / 2 {
        let key = format!("again/{index}");
        settle::during(Fault::FullDisk, settle::deadline(), async || {
            s3.put(BUCKET, &key, Body::Content(again)).await?;
            Ok(())
        })
        .await?;
    }
    for index in 0..stored.len() / 2 {
        s3.check(BUCKET, &format!("again/{index}"), again).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn full_store_returns_507_and_recovers() -> anyhow::Result<()> {
    let seed = seed::announce("full_store_returns_507_and_recovers");
    let options = Options {
        device_capacity: Some(seed::ci_or_all(320, 512) * MIB),
        ..Options::single()
    };
    let standalone = Standalone::start(options).await?;
    let s3 = standalone.s3()?;
    s3.create_bucket(BUCKET).await?;
    check_full_store(&s3, seed, 512 * MIB / OBJECT_BYTES).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_write_when_only_one_of_two_copies_fits() -> anyhow::Result<()> {
    let seed = seed::announce("rejects_write_when_only_one_of_two_copies_fits");
    let options = Options {
        vendors: 2,
        devices_per_vendor: 1,
        device_capacity: Some(seed::ci_or_all(320, 512) * MIB),
        ..Options::default()
    };
    let standalone = Standalone::start(options).await?;
    let s3 = standalone.s3()?;
    s3.create_bucket(BUCKET).await?;
    check_full_store(&s3, seed, 512 * MIB / OBJECT_BYTES).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_ext4_is_reported_and_recovers() -> anyhow::Result<()> {
    check_full_file_system(FileSystem::Ext4).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_xfs_is_reported_and_recovers() -> anyhow::Result<()> {
    check_full_file_system(FileSystem::Xfs).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_btrfs_is_reported_and_recovers() -> anyhow::Result<()> {
    check_full_file_system(FileSystem::Btrfs).await
}

async fn check_full_file_system(kind: FileSystem) -> anyhow::Result<()> {
    let name = &format!("a full {kind:?}");
    let seed = seed::announce(name);
    if let Some(reason) = LoopFileSystem::unavailable(kind) {
        skip(name, &reason);
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let disk = LoopFileSystem::create(kind, directory.path(), 1 << 30)?;
    if seed::ci_or_all(true, false) {
        // Another file takes the space of six segments. A smaller disk would also have lower watermarks.
        disk.fill(disk.free_bytes()? - 384 * MIB)?;
    }
    // The configured capacity exceeds the size of the disk, so the file system itself fills up.
    let options = Options {
        device_capacity: Some(4 << 30),
        ..Options::single()
    }
    .at(&disk.path().join("data"));
    let mut standalone = Standalone::start(options).await?;
    let s3 = standalone.s3()?;
    s3.create_bucket(BUCKET).await?;
    check_full_store(&s3, seed, (1 << 30) / OBJECT_BYTES).await?;
    standalone.stop().await
}
