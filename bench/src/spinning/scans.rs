//! Work that covers a whole device: a scrub, and the rebuild of a vendor's index.

use super::objects::Objects;
use super::subjects::{Vendors, spacious_disks};
use super::{KIB, MIB, Options, Product, TIMEOUT, describe, gib, report};
use crate::modelled_disk::Counts;
use crate::workload::format_size;
use anyhow::ensure;
use ullage_integration::retry::Fault;
use ullage_integration::settle;

pub async fn scrub(options: &Options) -> anyhow::Result<()> {
    for (object_bytes, total_bytes) in [(16 * MIB, options.size), (56 * KIB, options.size / 4)] {
        let vendors = Vendors::start(spacious_disks(options, 1)?).await?;
        let objects = Objects::new(vendors.cluster.s3(0), object_bytes, total_bytes);
        objects.load().await?;
        vendors.evict()?;
        let before = vendors.counts()?;
        vendors
            .cluster
            .admin(0)
            .run(&["vendor", "scrub", &vendors.cluster.agents[0].name, "--wait"])?;
        let counts = vendors.counts()?.since(before);
        ensure!(
            counts.read_bytes >= objects.total_bytes(),
            "the scrub did not read all data: {}",
            describe(counts)
        );
        let name = format!("seeks per GiB scrubbed, {} objects", format_size(object_bytes));
        report(
            &name,
            Product::Ullage,
            counts.seeks as f64 / gib(objects.total_bytes()),
            &describe(counts),
        );
    }
    Ok(())
}

/// Every start has costs that do not grow with the device, such as checking the newest segment. The second figure leaves them out by
/// subtracting a start with an intact index.
pub async fn rebuild(options: &Options) -> anyhow::Result<()> {
    let mut vendors = Vendors::start(spacious_disks(options, 1)?).await?;
    let objects = Objects::new(vendors.cluster.s3(0), 56 * KIB, options.size);
    objects.load().await?;
    // A restart seals the active segment. One more object then makes the newest segment as negligible as it is on a large device.
    vendors.cluster.agents[0].stop().await?;
    cold_start(&mut vendors).await?;
    settle::during(Fault::Restart, settle::deadline(), async || {
        objects.put(objects.count).await?.expect(200)
    })
    .await?;
    vendors.cluster.agents[0].stop().await?;
    cold_start(&mut vendors).await?;
    vendors.cluster.agents[0].stop().await?;
    let intact = cold_start(&mut vendors).await?;
    vendors.cluster.agents[0].stop().await?;
    std::fs::remove_dir_all(vendors.cluster.agents[0].data().join("index"))?;
    let rebuilt = cold_start(&mut vendors).await?;
    vendors.cluster.settle(0).await?;
    for (name, counts) in [
        ("index rebuild, disk seconds per GiB of 56 KiB objects", rebuilt),
        (
            "the same, less a start with an intact index",
            rebuilt.since(intact),
        ),
    ] {
        report(
            name,
            Product::Ullage,
            counts.busy_seconds() / gib(objects.total_bytes()),
            &describe(counts),
        );
    }
    Ok(())
}

async fn cold_start(vendors: &mut Vendors) -> anyhow::Result<Counts> {
    vendors.evict()?;
    let before = vendors.counts()?;
    vendors.cluster.agents[0].spawn()?;
    vendors.cluster.agents[0].wait_ready(TIMEOUT).await?;
    Ok(vendors.counts()?.since(before))
}
