//! Fills stores until they reject a write, and prints the usable fraction of their disks.
//!
//! A disk keeps 128 MiB for compaction and some free space. That is much of a disk that a test can fill, so the goals are checked
//! against the capacity that the disks offer. For disks of a realistic size, the reported capacity is checked against their raw size.

use anyhow::{Context as _, ensure};
use rand::seq::index;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::retry::Fault;
use ullage_integration::{seed, settle};

const OBJECT_BYTES: u64 = 4 << 20;
/// 4+2 and 8+4 shards allow at most 66.7 %.
const USABLE_PERCENT_MIN: f64 = 64.0;

/// Returns a disk that offers about `mib`, scaled by `ULLAGE_TEST_FILL_PERCENT`.
fn offering(mib: u64) -> Medium {
    let scale = seed::number_from_env("ULLAGE_TEST_FILL_PERCENT", seed::ci_or_all(100, 400));
    Medium::Ext4 {
        mib: (mib * scale / 100 + 134) * 100 / 93,
    }
}

fn percent(part: u64, whole: u64) -> f64 {
    100.0 * part as f64 / whole as f64
}

/// Starts the store, and returns the capacity that it reports for objects.
async fn start(store: &mut DiskStore, layout: &str) -> anyhow::Result<u64> {
    store.start().await?;
    settle::until(settle::deadline(), async || {
        let status = store.admin(0).health()?;
        let protection = &status["protection"];
        ensure!(
            status["healthy"] == true
                && protection["checking"] == false
                && protection["written_as"] == layout,
            "{status}"
        );
        protection["usable_bytes"]
            .as_u64()
            .context("usable_bytes is missing")
    })
    .await
}

/// Starts and fills the store, and checks that objects take at least `percent_min` of the offered capacity.
async fn fill(store: &mut DiskStore, layout: &str, percent_min: f64, seed: u64) -> anyhow::Result<Ledger> {
    let reported = start(store, layout).await?;
    let space = store.admin(0).status()?.room;
    let offered = space.free + space.leased + space.used;
    let raw = store.raw_bytes()?;
    let mut ledger = Ledger::create(&store.s3(0), seed).await?;
    let stored = ledger.fill(&store.s3(0), OBJECT_BYTES, raw).await?;
    println!(
        "{layout}: stored {} MiB, which is {:.1} % of the offered capacity, {:.1} % of the file systems ({} MiB) and {:.1} % of the reported capacity",
        stored >> 20,
        percent(stored, offered),
        percent(stored, raw),
        raw >> 20,
        percent(stored, reported),
    );
    ensure!(
        percent(stored, offered) >= percent_min,
        "less than {percent_min:.1} % is usable: {:?}",
        store.admin(0).vendors()?
    );
    Ok(ledger)
}

/// Also checks that the last writes have not traded redundancy for space.
async fn fill_equal_disks(machines: usize, media: &[Medium], parity: usize) -> anyhow::Result<()> {
    let layout = format!("{}+{parity} shards", 2 * parity);
    let seed = seed::announce(&layout);
    let Some(mut store) = DiskStore::plan(machines, media)? else {
        return Ok(());
    };
    let mut ledger = fill(&mut store, &layout, USABLE_PERCENT_MIN, seed).await?;
    for disk in index::sample(&mut seed::generator(seed, 1), machines * media.len(), parity) {
        store.disk(disk % machines, disk / machines).die()?;
    }
    ledger.check(&store.s3(0).retrying(Fault::FailedDisk)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn six_equal_disks_hold_64_percent() -> anyhow::Result<()> {
    fill_equal_disks(1, &[offering(192); 6], 2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_machines_with_four_disks_hold_64_percent() -> anyhow::Result<()> {
    fill_equal_disks(3, &[offering(96); 4], 4).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_of_one_tebibyte_report_64_percent_of_their_raw_size() -> anyhow::Result<()> {
    let stores = [(1, 6, "4+2 shards"), (3, 4, "8+4 shards")];
    for (machines, disks, layout) in stores.into_iter().take(seed::ci_or_all(1, 2)) {
        let Some(mut store) = DiskStore::plan(machines, &vec![Medium::Ext4 { mib: 1 << 20 }; disks])? else {
            return Ok(());
        };
        let usable = percent(start(&mut store, layout).await?, store.raw_bytes()?);
        println!("{layout}: the reported capacity is {usable:.1} % of the file systems");
        ensure!((USABLE_PERCENT_MIN..percent(2, 3)).contains(&usable));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unequal_disks_fill_in_proportion_survive_a_dead_disk_and_use_a_sixth() -> anyhow::Result<()> {
    const UNIT_MIB: u64 = 24;
    let seed = seed::announce("unequal_disks_fill_in_proportion_survive_a_dead_disk_and_use_a_sixth");
    for victim in index::sample(&mut seed::generator(seed, 1), 5, seed::ci_or_all(1, 5)) {
        let media = [2, 4, 4, 8, 8].map(|units| offering(units * UNIT_MIB));
        let Some(mut store) = DiskStore::plan(1, &media)? else {
            return Ok(());
        };
        // No disk has more than a third of the capacity, so the optimum for 2+1 shards is to fill them all.
        let mut ledger = fill(&mut store, "2+1 shards", 0.9 * percent(2, 3), seed).await?;
        let s3 = store.s3(0);
        println!("disk {victim} dies");
        ledger.start_load_during(&s3, Some(Fault::FullDisk));
        store.disk(0, victim).die()?;
        ledger.wait_for_writes(4).await?;
        ledger.check(&s3).await?;

        store.stop(0).await?;
        let sixth = store.add_disk(0, offering(16 * UNIT_MIB))?;
        store.start().await?;
        // A write needs space on several disks, so it succeeds once shards have moved to the new one.
        settle::during(Fault::FullDisk, settle::deadline(), async || {
            ensure!(store.vendor(0, sixth)?.room.used > 0, "the sixth disk is empty");
            ledger.put(&s3, OBJECT_BYTES).await
        })
        .await?;
        ledger.check(&s3).await?;
    }
    Ok(())
}
