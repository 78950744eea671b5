//! The space, reads and protection of small objects in the layouts that a new store chooses.

use crate::nodes::agent_metric;
use anyhow::{Context as _, ensure};
use ullage_admin_api::repair::GetRepairOverview;
use ullage_integration::disks::{BUCKET, DiskStore, Ledger, Medium};
use ullage_integration::process::{read_sparse, visit_files};
use ullage_integration::retry::Fault;
use ullage_integration::{seed, settle};

const KIB: u64 = 1 << 10;
const SIZES: [u64; 2] = [64 * KIB, 256 * KIB];
const OBJECTS: u64 = 8;

#[tokio::test(flavor = "multi_thread")]
async fn small_objects_on_six_disks_take_little_space_and_survive_two_disks() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; 6])? else {
        return Ok(());
    };
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), seed::announce("small_objects_on_six_disks")).await?;
    write(&store, &mut ledger, 6, [230, 175]).await?;
    wait_for_tolerance(&store, 2, 0).await?;

    store.disk(0, 0).die()?;
    store.disk(0, 1).die()?;
    let s3 = store.s3(0).retrying(Fault::FailedDisk);
    for bytes in SIZES {
        ledger.put(&s3, bytes).await?;
    }
    ledger.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn small_objects_on_three_machines_take_little_space_and_survive_a_machine() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(3, &[Medium::MOUNT; 4])? else {
        return Ok(());
    };
    store.start().await?;
    let admin = store.admin(0);
    let mut ledger = Ledger::create(&store.s3(0), seed::announce("small_objects_on_three_machines")).await?;
    let keys = write(&store, &mut ledger, 4, [330, 230]).await?;
    wait_for_tolerance(&store, 4, 1).await?;

    let dead = store.vendor(1, 0)?.vendor;
    let good_shards = || {
        let mut shards = Vec::new();
        for key in &keys {
            shards.extend(admin.fat_show(BUCKET, key)?.chunks.remove(0).copies);
        }
        shards.retain(|shard| shard.state == "good");
        anyhow::Ok(shards)
    };
    let written = good_shards()?;
    ensure!(
        written.iter().any(|shard| shard.vendor == dead),
        "the disk has no shard to rebuild"
    );
    store.disk(1, 0).die()?;
    // Eleven disks are too few for large objects.
    admin.run(&["disk", "forget", "--force", &store.name(1, 0)])?;
    settle::until(settle::deadline(), async || {
        let mut shards = good_shards()?;
        shards.retain(|shard| shard.vendor != dead);
        ensure!(
            shards.len() == written.len(),
            "{} of {} shards are good",
            shards.len(),
            written.len()
        );
        Ok(())
    })
    .await?;
    wait_for_tolerance(&store, 4, 1).await?;
    admin.wait_until_replicated(settle::deadline()).await?;

    store.kill(2)?;
    let s3 = store.s3(0).retrying(Fault::Kill);
    for bytes in SIZES {
        ledger.put(&s3, bytes).await?;
    }
    ledger.check(&s3).await
}

/// Writes and reads objects of each of [`SIZES`], and returns their keys. Checks the space that they take on the `disks`
/// disks of each machine, and the reads that they cause. Each read is one contiguous record, and so at most one seek.
async fn write(
    store: &DiskStore,
    ledger: &mut Ledger,
    disks: usize,
    stored_percents_max: [u64; 2],
) -> anyhow::Result<Vec<String>> {
    let (s3, mut all_keys) = (store.s3(0), Vec::new());
    for (bytes, percent_max) in SIZES.into_iter().zip(stored_percents_max) {
        let (stored_before, mut keys) = (segment_bytes(store, disks)?, Vec::new());
        for _ in 0..OBJECTS {
            keys.push(ledger.put(&s3, bytes).await?);
        }
        let percent = (segment_bytes(store, disks)? - stored_before) * 100 / (OBJECTS * bytes);
        let reads_before = reads(store).await?;
        for key in &keys {
            s3.get(BUCKET, key).await?.expect(200)?;
        }
        let reads_per_get = (reads(store).await? - reads_before) / OBJECTS as f64;
        println!("{bytes} bytes: {percent} % stored, {reads_per_get} reads per GET");
        ensure!((100..=percent_max).contains(&percent), "{percent} % stored");
        ensure!(
            (1.0..=4.5).contains(&reads_per_get),
            "{reads_per_get} reads per GET"
        );
        all_keys.extend(keys);
    }
    Ok(all_keys)
}

/// Returns the length of all segment files, with headers and padding, but without their preallocated ends.
fn segment_bytes(store: &DiskStore, disks: usize) -> anyhow::Result<u64> {
    let mut segments = Vec::new();
    for machine in 0..store.nodes.machines.len() {
        for disk in 0..disks {
            visit_files(&store.path(machine, disk), &mut |path| {
                segments.extend((path.extension() == Some("seg".as_ref())).then(|| path.to_owned()));
            });
        }
    }
    let mut total = 0;
    for segment in segments {
        let end = |(offset, bytes): &(u64, Vec<u8>)| {
            Some(offset + 1 + bytes.iter().rposition(|byte| *byte != 0)? as u64)
        };
        total += read_sparse(&segment)?.iter().rev().find_map(end).unwrap_or(0);
    }
    Ok(total)
}

async fn reads(store: &DiskStore) -> anyhow::Result<f64> {
    let mut total = 0.0;
    for machine in 0..store.nodes.machines.len() {
        total += agent_metric(&store.nodes, machine, "ullage_agent_reads_total", "ok").await?;
    }
    Ok(total)
}

async fn wait_for_tolerance(store: &DiskStore, disks: u32, machines: u32) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let overview = store.admin(0).call(&GetRepairOverview {}).await?;
        let protection = overview.protection.context("there is no report")?;
        let data = &protection.data;
        ensure!(
            !protection.checking && (data.disks, data.machines) == (disks, machines),
            "{protection:?}"
        );
        Ok(())
    })
    .await
}
