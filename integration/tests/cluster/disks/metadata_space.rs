//! The disk of `--data` is small or nearly full. Optional data there gives way to writes, and a bucket can still be recovered.

use crate::recovery::bucket::mark_time;
use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use ullage_admin_api::recovery::{RecoverBucket, RecoveryOptions};
use ullage_integration::content::Content;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::http1::{Body, http_get};
use ullage_integration::nodes::ADMIN_PORT;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{metrics, seed, settle};

const BUCKET: &str = "small";
const OBJECT_BYTES: u64 = 4096;
const MIB: u64 = 1 << 20;
const CLIENTS: usize = 32;
const INLINE_FULL: &str = "inline_space_full";
const FILLING: &str = "metadata_disk_filling";
const FULL: &str = "metadata_disk_full";

/// Starts a store in which the last machine has a `--data` of `mib`.
async fn start(machines: usize, mib: u64) -> anyhow::Result<Option<DiskStore>> {
    if let Some(reason) = Medium::MOUNT.unavailable() {
        ullage_integration::clients::skip("a test with a small --data", &reason);
        return Ok(None);
    }
    let disks = vec![Medium::Directory; if machines == 1 { 2 } else { 1 }];
    let mut store = DiskStore::plan_in_memory(machines, &disks)?.context("directories need no privileges")?;
    store.data(machines - 1).replace(Medium::Ext4 { mib })?;
    store.start().await?;
    store.s3(0).create_bucket(BUCKET).await?;
    Ok(Some(store))
}

fn content(key: &str) -> Content {
    Content::new(0, key, OBJECT_BYTES)
}

/// Writes the keys concurrently, and fails on the first error.
async fn put_all(s3: &S3, keys: impl Iterator<Item = u64>, headers: &[(&str, &str)]) -> anyhow::Result<()> {
    let puts = stream::iter(keys).map(|number| async move {
        let key = number.to_string();
        let request = Request::object("PUT", BUCKET, &key).headers(headers);
        let response = s3.send(&request, Body::Content(content(&key))).await?;
        response.expect(200).map(drop)
    });
    puts.buffer_unordered(CLIENTS).try_collect().await
}

async fn delete_all(s3: &S3, keys: impl Iterator<Item = u64>) -> anyhow::Result<()> {
    let deletes = stream::iter(keys)
        .map(|number| async move { s3.delete(BUCKET, &number.to_string()).await.map(drop) });
    deletes.buffer_unordered(CLIENTS).try_collect().await
}

async fn check_all(s3: &S3, keys: impl Iterator<Item = u64>) -> anyhow::Result<()> {
    for key in keys.map(|number| number.to_string()) {
        s3.check(BUCKET, &key, content(&key)).await?;
    }
    Ok(())
}

/// Occupies the file system of `data` until the result is dropped. It leaves at most `headroom_mib` above the low watermark.
fn fill(data: &Path, headroom_mib: i64) -> anyhow::Result<File> {
    let found = rustix::fs::statvfs(data)?;
    let watermark = found.f_blocks * found.f_frsize / 8;
    let left = watermark.saturating_add_signed(headroom_mib << 20);
    let bytes = (found.f_bavail * found.f_frsize).saturating_sub(left);
    let file = tempfile::tempfile_in(data)?;
    if bytes > 0 {
        rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes)?;
    }
    Ok(file)
}

/// Returns the size of the files with inline objects in the state and its snapshot.
fn inline_file_bytes(data: &Path) -> anyhow::Result<u64> {
    let mut sizes = BTreeMap::new();
    let directories = std::fs::read_dir(data.join("metad/state"))?.flatten();
    // The node deletes files meanwhile.
    for file in directories
        .filter_map(|entry| entry.path().read_dir().ok())
        .flatten()
        .flatten()
    {
        if file.path().extension().is_some_and(|kind| kind == "blob")
            && let Ok(found) = file.metadata()
        {
            sizes.insert(found.ino(), found.len());
        }
    }
    Ok(sizes.values().sum())
}

#[tokio::test(flavor = "multi_thread")]
async fn raft_log_gives_way_to_overwrites() -> anyhow::Result<()> {
    let (mib, keys, writes) = seed::ci_or_all((256, 100, 2800), (1024, 2000, 200_000));
    let Some(mut store) = start(1, mib).await? else {
        return Ok(());
    };
    let s3 = store.s3(0);
    // This makes the log grow faster.
    let padding = "p".repeat(2000);
    let headers = [("x-amz-meta-padding", padding.as_str())];
    let snapshots = async || {
        let (_, page) = http_get((store.nodes.ip(1), ADMIN_PORT).into(), "/metrics").await?;
        metrics::sum(&page, "ullage_metad_raft_snapshots_total", "").context("the metric is missing")
    };
    let before = snapshots().await?;
    put_all(&s3, (0..writes).map(|number| number % keys), &headers).await?;
    // Without a snapshot, a full disk would have no space to flush this much log.
    settle::until(ready_deadline(), async || {
        ensure!(snapshots().await? > before, "no snapshot was taken");
        Ok(())
    })
    .await?;

    // No write is admitted now, so the log has to shrink without one.
    let filler = fill(store.data(0).path(), -1)?;
    settle::until(ready_deadline(), async || {
        let found = rustix::fs::statvfs(&store.nodes.machines[0].data)?;
        let headroom = found.f_bavail.saturating_sub(found.f_blocks / 8) * found.f_frsize;
        ensure!(headroom >= 4 * MIB, "the log has freed only {headroom} bytes");
        Ok(())
    })
    .await?;
    settle::during(Fault::FullDisk, ready_deadline(), async || {
        put_all(&s3, 0..1, &headers).await
    })
    .await?;

    // The log of these writes is larger than the headroom.
    drop(filler);
    let _filler = fill(store.data(0).path(), 16)?;
    put_all(&s3, (0..2 * writes).map(|number| number % keys), &headers).await?;
    store.kill(0)?;
    store.start().await?;
    check_all(&s3.retrying(Fault::Kill), 0..keys).await
}

#[tokio::test(flavor = "multi_thread")]
async fn small_objects_overflow_to_the_disks_and_deleting_them_frees_space() -> anyhow::Result<()> {
    let (mib, objects) = seed::ci_or_all((256, 3000), (512, 60_000));
    let Some(mut store) = start(1, mib).await? else {
        return Ok(());
    };
    let s3 = store.s3(0);
    let data = store.data(0).path().to_owned();
    let _filler = seed::ci_or_all(true, false)
        .then(|| fill(&data, 26))
        .transpose()?;
    put_all(&s3, 0..objects, &[]).await?;
    store.wait_for_finding(0, INLINE_FULL).await?;
    let admin = store.admin(0);
    ensure!(admin.fat_show(BUCKET, "0")?.inline);
    // The budget follows the free space with a delay, so a fast client may have finished before it fell.
    let mut number = objects;
    settle::until(ready_deadline(), async || {
        number += 1;
        put_all(&s3, number..=number, &[]).await?;
        ensure!(!admin.fat_show(BUCKET, &number.to_string())?.inline);
        Ok(())
    })
    .await?;

    let _rest = fill(&data, 8)?;
    store.wait_for_finding(0, FILLING).await?;
    let before = inline_file_bytes(&data)?;
    ensure!(before > 2 * MIB, "only {before} bytes are inline");
    // Every file keeps some live objects.
    delete_all(&s3, (0..objects).filter(|number| number % 8 != 0)).await?;
    settle::until(settle::deadline(), async || {
        let after = inline_file_bytes(&data)?;
        ensure!(after < before * 2 / 3, "{after} of {before} bytes remain");
        Ok(())
    })
    .await?;
    store.wait_for_no_finding(0, INLINE_FULL).await?;
    store.kill(0)?;
    store.start().await?;
    check_all(&s3.retrying(Fault::Kill), (0..objects).step_by(8)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn space_of_deleted_small_objects_is_freed_when_the_disk_fills() -> anyhow::Result<()> {
    let Some(mut store) = start(1, 256).await? else {
        return Ok(());
    };
    let s3 = store.s3(0);
    let data = store.data(0).path().to_owned();
    let stored = async |is_expected: fn(u64) -> bool| {
        let bytes = inline_file_bytes(&data)?;
        ensure!(is_expected(bytes), "{bytes} bytes are inline");
        Ok(())
    };
    put_all(&s3, 0..3000, &[]).await?;
    settle::until(ready_deadline(), async || stored(|bytes| bytes > 4 * MIB).await).await?;
    // There is so much space that the deletions start no compaction, and the next periodic check is 30 s after them.
    delete_all(&s3, 0..3000).await?;
    let _filler = fill(&data, 2)?;
    settle::until(Duration::from_secs(20), async || {
        stored(|bytes| bytes < MIB).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn inline_budget_follows_the_disks_with_mirrors_and_backups() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Ext4 { mib: 384 }; 2])? else {
        return Ok(());
    };
    store.start().await?;
    let s3 = store.s3(0);
    s3.create_bucket(BUCKET).await?;
    put_all(&s3, 0..384 * MIB / 64 / OBJECT_BYTES, &[]).await?;
    store.wait_for_finding(0, INLINE_FULL).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_with_little_space_is_reported_and_limits_the_inline_budget() -> anyhow::Result<()> {
    let Some(mut store) = start(3, 256).await? else {
        return Ok(());
    };
    let _filler = fill(store.data(2).path(), 10)?;
    let finding = store.wait_for_finding(0, FILLING).await?;
    ensure!(
        finding.cause.contains(&format!("{}:", store.nodes.ip(3))),
        "{finding:?}"
    );
    put_all(&store.s3(0), 0..640, &[]).await?;
    store.wait_for_finding(0, INLINE_FULL).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn recovers_a_bucket_while_writes_are_refused() -> anyhow::Result<()> {
    let (mib, objects) = seed::ci_or_all((256, 200), (512, 20_000));
    let Some(store) = start(1, mib).await? else {
        return Ok(());
    };
    let s3 = store.s3(0);
    let admin = store.admin(0);
    put_all(&s3, 0..objects, &[]).await?;
    let large = Content::new(0, "large", 100_000);
    s3.put(BUCKET, "large", Body::Content(large)).await?;
    let at = mark_time(&admin).await?;
    delete_all(&s3, 0..100).await?;
    s3.delete(BUCKET, "large").await?;
    put_all(&s3, objects..objects + 100, &[]).await?;

    // The log gives way at first.
    let mut fillers = Vec::new();
    settle::until(ready_deadline(), async || {
        fillers.extend(fill(&store.nodes.machines[0].data, -2).ok());
        ensure!(admin.status()?.finding(FULL).is_some(), "{FULL} is not reported");
        Ok(())
    })
    .await?;
    let mut request = RecoverBucket {
        bucket: BUCKET.to_owned(),
        body: RecoveryOptions {
            at: at.clone(),
            dry_run: true,
            ..RecoveryOptions::default()
        },
    };
    loop {
        let step = admin.call(&request).await?;
        println!("{}: {:?} s to load", step.state, step.loading_left_s);
        if step.next.is_none() {
            ensure!(step.bucket_versions == Some(objects + 1), "{step:?}");
            break;
        }
        request.body.cursor = step.next;
    }
    let output = admin.run(&["bucket", "recover", BUCKET, "--at", &at])?;
    let summary = format!("{} unchanged, 0 skipped", objects - 100);
    ensure!(
        output.contains("Recovered 101 objects") && output.contains(&summary),
        "{output}"
    );
    check_all(&s3, (0..100).chain(objects..objects + 100)).await?;
    s3.check(BUCKET, "large", large).await
}
