//! Replaces random objects on a nearly full disk. Each client deletes an object before it uploads one, so the live data never grows.

use super::objects::{Objects, for_each};
use super::subjects::{Vendors, segment_files};
use super::{GIB, KIB, Options, Product, describe, mib, report};
use crate::modelled_disk::{ModelledDisk, output_of};
use anyhow::{Context as _, ensure};
use rand::RngExt as _;
use std::cell::Cell;
use std::path::Path;
use std::process::Command;
use std::time::Instant;
use ullage_integration::seed::generator;
use ullage_integration::settle;

const FULL_PERCENT: u64 = 85;
const CLIENTS: usize = 16;
const NEWEST_SEGMENTS: usize = 4;

pub async fn measure(options: &Options) -> anyhow::Result<()> {
    let disk = ModelledDisk::mount((2 * options.size).max(GIB), &options.disk)?;
    let mut vendors = Vendors::start(vec![disk]).await?;
    let admin = vendors.cluster.admin(0);
    let space = admin.status()?.room;
    let usable_bytes = space.free + space.leased + space.used;
    // An object is charged two more blocks for its header, checksums and alignment.
    let objects = Objects {
        s3: vendors.cluster.s3(0),
        object_bytes: 128 * KIB,
        count: usable_bytes * FULL_PERCENT / 100 / (136 * KIB),
    };
    objects.load().await?;
    let used_bytes = admin.status()?.room.used;
    let fresh = newest_extents(&vendors.disks[0].path())?;

    let puts = objects.count;
    let mut random = generator(1, 0);
    let replaced = (0..puts).map(|_| random.random_range(0..objects.count));
    let rejected = Cell::new(0_u32);
    let before = vendors.counts()?;
    let started = Instant::now();
    for_each(replaced, CLIENTS, async |index| {
        objects.delete(index).await?;
        let response = objects.put(index).await?;
        if response.status() != 507 {
            return response.expect(200).map(drop);
        }
        rejected.set(rejected.get() + 1);
        // Without a retry, each rejection would leave the disk emptier.
        let retried = settle::until(settle::deadline(), async || {
            let response = objects.put(index).await?;
            ensure!(response.status() != 507, "the store stays full");
            Ok(response)
        });
        retried.await?.expect(200)?;
        Ok(())
    })
    .await?;
    let details = format!(
        "of {puts} in {:.1?}, with {:.0} of {:.0} MiB used; {}",
        started.elapsed(),
        mib(used_bytes),
        mib(usable_bytes),
        describe(vendors.counts()?.since(before))
    );
    report(
        "PUTs rejected with 507 during churn at 85% full",
        Product::Ullage,
        rejected.get().into(),
        &details,
    );

    // Compaction must not remove a segment while it is examined.
    vendors.cluster.kill_all()?;
    let extents = newest_extents(&vendors.disks[0].path())?;
    let mean = f64::from(extents.iter().sum::<u32>()) / extents.len() as f64;
    report(
        "extents of a new segment after churn",
        Product::Ullage,
        mean,
        &format!("mean of {extents:?}; before churn {fresh:?}"),
    );
    Ok(())
}

fn newest_extents(directory: &Path) -> anyhow::Result<Vec<u32>> {
    let extents = |file| {
        // The output ends in ": 3 extents found".
        let output = output_of(Command::new("filefrag").env("LC_ALL", "C").arg(file))?;
        let count = output.rsplit(' ').nth(2).and_then(|count| count.parse().ok());
        count.with_context(|| format!("unexpected output of filefrag: {output}"))
    };
    segment_files(directory)
        .into_iter()
        .rev()
        .take(NEWEST_SEGMENTS)
        .map(extents)
        .collect()
}
