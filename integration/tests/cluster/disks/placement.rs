//! Where copies and shards are stored on machines with several disks, and which machines may stop.

use crate::nodes::agent_metric;
use anyhow::ensure;
use rustix::process::Signal;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use ullage_integration::disks::{BUCKET, DiskStore, Ledger, Medium};
use ullage_integration::retry::Fault;
use ullage_integration::{seed, settle};

/// Stored as whole copies in every class.
const SMALL: u64 = 40_000;
/// Enough for eight data shards.
const LARGE: u64 = 1 << 20;

/// Starts machines in one zone. Their shutdown timeout is so long that they stop in time only with approval.
async fn start(store: &mut DiskStore, test: &str) -> anyhow::Result<Ledger> {
    store.set_flag_on_all("--zone", "site");
    store.set_flag_on_all("--shutdown-timeout-s", 600);
    store.start().await?;
    Ledger::create(&store.s3(0), seed::announce(test)).await
}

fn run(store: &DiskStore, command: &str) -> anyhow::Result<()> {
    store
        .admin(0)
        .run(&command.split(' ').collect::<Vec<_>>())
        .map(drop)
}

/// Returns the number of the object's copies or shards on each machine.
fn layout(store: &DiskStore, key: &str) -> anyhow::Result<Vec<usize>> {
    let vendors: Vec<Value> = store.admin(0).get("/v1/vendors")?;
    let object: Value = store
        .admin(0)
        .json(&["fat", "show", &format!("{BUCKET}/{key}")])?;
    let copies = object["chunks"][0]["copies"].as_array().into_iter().flatten();
    let holders = copies
        .filter(|copy| copy["state"] == "good")
        .filter_map(|copy| vendors.iter().find(|it| it["vendor"] == copy["vendor"]));
    let count = |name: &str| holders.clone().filter(|it| it["machine"] == name).count();
    Ok(store
        .nodes
        .machines
        .iter()
        .map(|it| count(it.daemon.name()))
        .collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn consecutive_chunks_put_each_shard_on_the_same_disk_and_get_unsigned_receipts() -> anyhow::Result<()>
{
    let Some(mut store) = DiskStore::plan(1, &[Medium::Directory; 5])? else {
        return Ok(());
    };
    let mut ledger = start(&mut store, "consecutive_chunks_put_each_shard_on_the_same_disk").await?;
    run(
        &store,
        "class set STANDARD --data-shards 2 --parity-shards 1 --chunk 1MiB",
    )?;
    let (mut changes, mut disks) = (0, BTreeSet::new());
    for _ in 0..8 {
        let key = ledger.put(&store.s3(0), 4 * LARGE).await?;
        let chunks = store.admin(0).fat_show(BUCKET, &key)?.chunks.into_iter();
        let holders =
            chunks.map(|chunk| BTreeMap::from_iter(chunk.copies.into_iter().map(|it| (it.shard, it.vendor))));
        let holders = Vec::from_iter(holders);
        changes += holders.windows(2).filter(|pair| pair[0] != pair[1]).count();
        disks.extend(holders.into_iter().flat_map(BTreeMap::into_values));
    }
    // A run changes its disks as their free space does. Independent choices would differ in 59 of 60 pairs.
    ensure!(changes <= 16, "{changes} of 24 pairs of chunks differ");
    ensure!(disks.len() > 3, "all objects are on {disks:?}");
    let metric = async |name| agent_metric(&store.nodes, 0, name, "").await;
    ensure!(metric("ullage_agent_chunks_stored_total").await? >= 96.0);
    ensure!(metric("ullage_agent_signatures_total").await? == 0.0);
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_of_one_zone_stop_in_turn_while_stripes_narrow_and_widen() -> anyhow::Result<()> {
    // Two machines have enough disks for a whole stripe, which would not survive the loss of either.
    let Some(mut store) = DiskStore::plan(3, &[Medium::Directory; 3])? else {
        return Ok(());
    };
    let mut ledger = start(&mut store, "machines_of_one_zone_stop_in_turn").await?;
    run(
        &store,
        "class set STANDARD --data-shards 4 --parity-shards 2 --chunk 4MiB",
    )?;
    run(&store, "repair pause")?;
    for (length, expected) in [(SMALL, [1, 1, 1]), (LARGE, [2, 2, 2])].repeat(2) {
        let key = ledger.put(&store.s3(0), length).await?;
        assert_eq!(layout(&store, &key)?, expected);
    }

    store.stop(2).await?;
    let s3 = store.s3(0).retrying(Fault::Restart);
    let large = ledger.put(&s3, LARGE).await?;
    assert_eq!(layout(&store, &large)?, [2, 2, 0]);
    let small = ledger.put(&s3, SMALL).await?;
    assert!(matches!(layout(&store, &small)?[..], [1 | 2, 1 | 2, 0]));
    run(&store, "repair resume")?;

    store.machine(1).daemon.signal(Signal::TERM)?;
    settle::until(settle::deadline(), async || {
        let vendors: Vec<Value> = store.admin(0).get("/v1/vendors")?;
        let waiting = vendors
            .iter()
            .filter(|it| it["leaving"].to_string().contains("node-3"));
        ensure!(waiting.count() == 3, "{vendors:?}");
        Ok(())
    })
    .await?;
    // The rest waits for two restarts, repair and a conversion.
    if seed::ci_or_all(true, false) {
        return ledger.check(&s3).await;
    }
    store.start_machine(2).await?;
    ensure!(
        store
            .machine(1)
            .daemon
            .wait_exit(settle::deadline())
            .await?
            .success()
    );
    ledger.check(&s3).await?;

    store.start().await?;
    settle::until(settle::deadline(), async || {
        let layouts = [layout(&store, &small)?, layout(&store, &large)?];
        ensure!(layouts == [[1, 1, 1], [2, 2, 2]], "{layouts:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn two_machines_separate_copies_and_store_stripes_that_need_both() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(2, &[Medium::Directory; 3])? else {
        return Ok(());
    };
    let mut ledger = start(&mut store, "two_machines_separate_copies").await?;
    run(&store, "class set STANDARD --copies 2 --chunk 4MiB")?;
    run(&store, "repair pause")?;
    for length in [SMALL, LARGE].repeat(3) {
        let key = ledger.put(&store.s3(0), length).await?;
        assert_eq!(layout(&store, &key)?, [1, 1]);
    }
    run(&store, "repair resume")?;
    run(
        &store,
        "class set STANDARD --data-shards 4 --parity-shards 2 --chunk 4MiB",
    )?;
    let key = ledger.put(&store.s3(0), LARGE).await?;
    assert_eq!(layout(&store, &key)?, [3, 3]);
    store.admin(0).wait_until_converted(settle::deadline()).await?;
    store.admin(0).wait_until_replicated(settle::deadline()).await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn two_or_three_disks_take_writes_with_one_dead_and_stop_at_once() -> anyhow::Result<()> {
    for (disks, finding) in [(2, "data_on_last_copy"), (3, "class_degraded")] {
        let Some(mut store) = DiskStore::plan(1, &vec![Medium::MOUNT; disks])? else {
            return Ok(());
        };
        let mut ledger = start(&mut store, "two_or_three_disks_take_writes").await?;
        let key = ledger.put(&store.s3(0), LARGE).await?;
        assert_eq!(layout(&store, &key)?, [disks]);
        store.disk(0, 0).die()?;
        for length in [LARGE, SMALL] {
            let key = ledger
                .put(&store.s3(0).retrying(Fault::FailedDisk), length)
                .await?;
            assert_eq!(layout(&store, &key)?, [disks - 1]);
        }
        store.wait_for_finding(0, finding).await?;
        ledger.check(&store.s3(0)).await?;
        store.stop(0).await?;
    }
    Ok(())
}
