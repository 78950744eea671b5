//! A bad sector costs only what it held, also if the drive is slow to report it. The store has four disks and 3+1 shards.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;
use ullage_integration::admin_json::Copy;
use ullage_integration::content::Content;
use ullage_integration::disks::{BUCKET, DiskStore, Drive, Ledger, Medium};
use ullage_integration::faults::written_blocks;
use ullage_integration::http1::Body;
use ullage_integration::process::{read_sparse, visit_files};
use ullage_integration::retry::Fault;
use ullage_integration::{clients, layout, seed, settle, vendor_backup};
use ullage_model::health::Code;

const DISKS: usize = 4;
const OBJECT_BYTES: u64 = 1 << 20;
/// An offset within the payload of such an object's shard.
const PAYLOAD_OFFSET: u64 = 200_000;

async fn start(name: &str) -> anyhow::Result<Option<(DiskStore, Ledger)>> {
    if let Some(reason) = Drive::unavailable() {
        clients::skip(name, &reason);
        return Ok(None);
    }
    let mut store = DiskStore::plan(1, &[Medium::MOUNT; DISKS])?.context("cannot mount disks")?;
    (0..DISKS).try_for_each(|disk| store.disk(0, disk).attach_drive())?;
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let ledger = Ledger::create(&store.s3(0), seed::announce(name)).await?;
    Ok(Some((store, ledger)))
}

fn open_segment(store: &DiskStore, disk: usize) -> anyhow::Result<PathBuf> {
    let newest = layout::segment_files(&store.path(0, disk)).into_iter().max();
    newest.context("the disk has no segment")
}

/// Returns the offsets of the large pieces in a segment, whose headers start at blocks.
fn pieces(segment: &Path) -> anyhow::Result<Vec<u64>> {
    let mut found = Vec::new();
    for (start, bytes) in read_sparse(segment)? {
        let blocks = (start..).step_by(4096).zip(bytes.chunks(4096));
        let headers = blocks.filter(|(_, block)| block.starts_with(b"ULGR\x01\x01"));
        found.extend(headers.map(|(offset, _)| offset));
    }
    Ok(found)
}

fn break_sector(store: &mut DiskStore, disk: usize, file: &Path, offset: u64) -> anyhow::Result<()> {
    store
        .disk(0, disk)
        .drive()?
        .break_sector(file, offset, Duration::ZERO)
}

/// Returns the disk's row in `disk list`.
fn listed(store: &DiskStore, disk: usize) -> anyhow::Result<Value> {
    let rows: Vec<Value> = store.admin(0).get("/v1/disks")?;
    let path = store.path(0, disk);
    let row = rows.into_iter().find(|it| it["path"].as_str() == path.to_str());
    row.context("the disk is not listed")
}

fn copies(store: &DiskStore, disk: usize) -> anyhow::Result<Vec<Copy>> {
    store.admin(0).fat_copies(&store.vendor(0, disk)?.vendor)
}

/// Waits until the disk has counted an error, and exactly `count` of its copies from `before` have been replaced.
async fn wait_for_repair(
    store: &DiskStore,
    disk: usize,
    before: &[Copy],
    count: usize,
) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let row = listed(store, disk)?;
        ensure!(row["errors"].as_u64() > Some(0), "no error is counted: {row}");
        let now = copies(store, disk)?;
        let replaced = before.iter().filter(|it| !now.contains(it)).count();
        ensure!(
            replaced == count && now.len() == before.len(),
            "{replaced} of {} copies were replaced, and there are now {}",
            before.len(),
            now.len()
        );
        Ok(())
    })
    .await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_sectors_in_open_segments_cost_only_their_copies_after_a_kill() -> anyhow::Result<()> {
    const OBJECTS: usize = 8;
    let Some((mut store, mut ledger)) = start("bad_sectors_in_open_segments").await? else {
        return Ok(());
    };
    for _ in 0..OBJECTS {
        ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    }
    let before = [copies(&store, 0)?, copies(&store, 1)?];
    store.kill(0)?;
    // Each disk loses a payload and a header, all of different objects. The last header has no record after it.
    let segments = [open_segment(&store, 0)?, open_segment(&store, 1)?];
    let written = *written_blocks(&segments[0])?
        .last()
        .context("the segment is empty")?;
    for (disk, (payload, header)) in [(1, OBJECTS - 1), (3, 5)].into_iter().enumerate() {
        let pieces = pieces(&segments[disk])?;
        ensure!(pieces.len() == OBJECTS, "{pieces:?}");
        for offset in [pieces[payload] + PAYLOAD_OFFSET, pieces[header]] {
            break_sector(&mut store, disk, &segments[disk], offset)?;
        }
    }

    store.start().await?;
    ensure!(
        segments[0].metadata()?.len() > written,
        "the segment was truncated at its bad sector"
    );
    ledger.check(&store.s3(0).retrying(Fault::Restart)).await?;
    for (disk, before) in before.iter().enumerate() {
        wait_for_repair(&store, disk, before, 2).await?;
    }

    // The sectors are still bad, and every object now needs both disks.
    store.kill(0)?;
    store.start().await?;
    store.disk(0, 2).die()?;
    ledger.check(&store.s3(0).retrying(Fault::FailedDisk)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_bad_sector_is_read_once_counted_and_repaired() -> anyhow::Result<()> {
    /// The kernel reads ahead and then retries once. A direct read follows if the failed folio extends beyond the request.
    const ATTEMPTS_MAX: u64 = 3;
    let Some((mut store, mut ledger)) = start("slow_bad_sector").await? else {
        return Ok(());
    };
    let s3 = store.s3(0);
    let key = ledger.put(&s3, OBJECT_BYTES).await?;
    let shards = store.admin(0).fat_show(BUCKET, &key)?.chunks.remove(0).copies;
    let first = shards
        .iter()
        .find(|it| it.shard == Some(0))
        .context("the object has no shards")?;
    let disk = (0..DISKS).find(|disk| store.vendor(0, *disk).is_ok_and(|it| it.vendor == first.vendor));
    let disk = disk.context("no disk has the first shard")?;
    let before = copies(&store, disk)?;
    let segment = open_segment(&store, disk)?;
    let offset = pieces(&segment)?[0] + PAYLOAD_OFFSET;
    let delay = Duration::from_secs(seed::ci_or_all(2, 30));
    store
        .disk(0, disk)
        .drive()?
        .break_sector(&segment, offset, delay)?;

    // The other shards serve these clients long before the disk responds, and no later request reads the object.
    tokio::try_join!(s3.get(BUCKET, &key), s3.get(BUCKET, &key), s3.get(BUCKET, &key))?;
    wait_for_repair(&store, disk, &before, 1).await?;
    store.wait_for_log(0, "urgent scrub ended").await?;
    let attempts = store.disk(0, disk).drive()?.failed_reads()?;
    println!("the drive made {attempts} attempts");
    ensure!(attempts <= ATTEMPTS_MAX, "the drive made {attempts} attempts");
    ledger.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_erases_a_copy_with_a_bad_sector_and_gets_all_receipts() -> anyhow::Result<()> {
    let Some((mut store, mut ledger)) = start("checkout_with_bad_sector").await? else {
        return Ok(());
    };
    let key = ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    let segment = open_segment(&store, 0)?;
    let start = pieces(&segment)?[0];
    break_sector(&mut store, 0, &segment, start + PAYLOAD_OFFSET)?;

    let directory = tempfile::tempdir()?;
    let file = directory.path().join("object").display().to_string();
    let admin = store.admin(0);
    admin.run(&["checkout", &format!("{BUCKET}/{key}"), &file])?;
    settle::until(settle::deadline(), async || {
        let status: Value = admin.json(&["release", "status", &format!("{file}.receipts.json")])?;
        ensure!(status["state"] == "done", "{status:#}");
        Ok(())
    })
    .await?;
    // The first block has the header, which stays. The last data shard has only 10 of the object's 32 frames.
    let payload = start + 1..start + OBJECT_BYTES * 10 / 32;
    let kept = written_blocks(&segment)?;
    ensure!(!kept.iter().any(|block| payload.contains(block)), "{kept:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn receipt_that_an_unreadable_header_withholds_is_reported_until_the_disk_is_removed()
-> anyhow::Result<()> {
    let Some((mut store, mut ledger)) = start("receipt_withheld_by_unreadable_header").await? else {
        return Ok(());
    };
    for _ in 0..2 {
        ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    }
    let content = Content::new(1, "sold", OBJECT_BYTES);
    store.s3(0).put(BUCKET, "sold", Body::Content(content)).await?;
    let before = copies(&store, 0)?;
    // The open segment has no summary, and cannot get one once a header is unreadable.
    store.kill(0)?;
    let segment = open_segment(&store, 0)?;
    break_sector(&mut store, 0, &segment, pieces(&segment)?[1])?;
    store.start().await?;
    wait_for_repair(&store, 0, &before, 1).await?;

    let directory = tempfile::tempdir()?;
    let file = directory.path().join("object").display().to_string();
    let admin = store.admin(0);
    admin.run(&["checkout", &format!("{BUCKET}/sold"), &file])?;
    let is_done = || {
        let status: Value = admin.json(&["release", "status", &format!("{file}.receipts.json")])?;
        anyhow::Ok(status["state"] == "done")
    };
    let finding = settle::until(settle::deadline(), async || {
        let findings = admin.findings()?;
        let finding = findings.iter().find(|it| it.cause.contains("deletion receipts"));
        finding.cloned().with_context(|| format!("{findings:?}"))
    })
    .await?;
    println!("{finding:#?}");
    ensure!(finding.code == Code::DeviceDamaged.name() && !is_done()?);
    ensure!(finding.next_step.contains("ullage admin disk drain"));

    // The other three disks cannot hold 3+1 shards.
    admin.run(&[
        "class",
        "update",
        "STANDARD",
        "--data-shards",
        "2",
        "--parity-shards",
        "1",
    ])?;
    admin.wait_until_converted(settle::deadline()).await?;
    admin.run(&["disk", "drain", &finding.subject.name, "--no-wait"])?;
    settle::until(settle::deadline(), async || {
        let row = listed(&store, 0)?;
        ensure!(row["used"] == 0, "{row}");
        Ok(())
    })
    .await?;
    store.disk(0, 0).die()?;
    settle::until(settle::deadline(), async || {
        ensure!(is_done()?, "the checkout still waits: {:?}", admin.findings()?);
        Ok(())
    })
    .await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_accepts_writes_after_the_last_block_of_its_open_segment_fails() -> anyhow::Result<()> {
    let Some((mut store, mut ledger)) = start("last_block_of_open_segment").await? else {
        return Ok(());
    };
    let s3 = store.s3(0);
    // Its records end within a block.
    let key = ledger.put(&s3, 40_000).await?;
    let holder = store
        .admin(0)
        .fat_show(BUCKET, &key)?
        .chunks
        .remove(0)
        .copies
        .remove(0)
        .vendor;
    let disk = (0..DISKS).find(|disk| store.vendor(0, *disk).is_ok_and(|it| it.vendor == holder));
    let disk = disk.context("no disk has the copy")?;
    let segment = open_segment(&store, disk)?;
    let last = *written_blocks(&segment)?.last().context("the segment is empty")?;
    break_sector(&mut store, disk, &segment, last)?;

    ledger.put(&s3, OBJECT_BYTES).await?;
    ensure!(
        !store.log(0)?.contains("device failed"),
        "the disk accepts no more writes"
    );
    ensure!(copies(&store, disk)?.len() == 2, "the disk did not get its shard");
    store.kill(0)?;
    store.start().await?;
    ledger.check(&store.s3(0).retrying(Fault::Restart)).await
}

/// Breaks the last block of each file with a selected name, except for segments. Returns these files.
fn break_files(
    store: &mut DiskStore,
    disk: usize,
    is_selected: impl Fn(&str) -> bool,
) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    visit_files(&store.path(0, disk), &mut |path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if !name.ends_with(".seg") && is_selected(&name) {
            files.push(path.to_owned());
        }
    });
    for file in &files {
        if let Some(offset) = written_blocks(file)?.pop() {
            break_sector(store, disk, file, offset)?;
        }
    }
    Ok(files)
}

/// Waits until each of `files` has been repaired or deleted.
async fn wait_until_readable(files: &[PathBuf]) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        for file in files.iter().filter(|it| it.exists()) {
            read_sparse(file).with_context(|| format!("read {file:?}"))?;
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_sectors_in_all_other_files_are_repaired_also_without_the_data_directory() -> anyhow::Result<()> {
    let Some((mut store, mut ledger)) = start("bad_sectors_in_all_other_files").await? else {
        return Ok(());
    };
    ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    let backup = vendor_backup::wait_for_backup(&store.admin(0))?;
    let is_holder = |row: Value| row["vendor"] == backup["holders"][0]["vendor"];
    let holder = (0..DISKS).find(|disk| listed(&store, *disk).is_ok_and(is_holder));
    let holder = holder.context("no disk holds the backup")?;
    let by_mirror = |store: &DiskStore| {
        let mut disks = Vec::from_iter(0..DISKS);
        disks.sort_by_key(|disk| listed(store, *disk).is_ok_and(|it| it["metadata_mirror"] != true));
        disks
    };
    let disks = by_mirror(&store);
    store.kill(0)?;
    let is_backup = |name: &str| name.starts_with(|it: char| it.is_ascii_hexdigit()) && name.len() > 32;
    // A disk with neither a stamp nor a view would delay the start like an absent one.
    let is_second = |name: &str| name.ends_with("-copy") || name == "ullage-stamp";
    let mut files = break_files(&mut store, disks[0], |name| !is_second(name) && !is_backup(name))?;
    files.extend(break_files(&mut store, disks[1], is_second)?);
    let backups = break_files(&mut store, holder, |name| name.ends_with(".full"))?;
    ensure!(!backups.is_empty(), "the holder has no full backup");
    files.extend(backups);
    store.start().await?;
    ledger
        .put(&store.s3(0).retrying(Fault::Restart), OBJECT_BYTES)
        .await?;
    // Backups are otherwise verified once a day.
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    store.admin(0).run(&["vendor", "scrub", &store.name(0, holder)])?;
    wait_until_readable(&files).await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;

    // Only the disk itself now has its vendor's key.
    let disks = by_mirror(&store);
    store.lose_data(0)?;
    let is_identity =
        |name: &str| ["identity", "ullage-device", "ullage-vendor-key", "ullage-stamp"].contains(&name);
    let mut files = break_files(&mut store, disks[DISKS - 1], is_identity)?;
    files.extend(break_files(&mut store, disks[DISKS - 2], |name| name == "view")?);
    store.start().await?;
    ledger
        .put(&store.s3(0).retrying(Fault::Restore), OBJECT_BYTES)
        .await?;
    wait_until_readable(&files).await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    ledger.check(&store.s3(0)).await
}
