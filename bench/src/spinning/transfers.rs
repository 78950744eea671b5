//! Large PUTs and cold GETs on a single disk. The counts include the file system's journal.

use super::objects::Objects;
use super::subjects::{Metadata, SingleNode};
use super::{MIB, Options, Product, describe, mib, report};
use std::time::Instant;

pub async fn measure(options: &Options) -> anyhow::Result<()> {
    for product in options.stores_or_ullage_and(Product::Minio) {
        put_and_get(options, product, Metadata::Elsewhere, 1, &[1]).await?;
        put_and_get(options, product, Metadata::Elsewhere, 8, &[1, 8]).await?;
    }
    Ok(())
}

pub async fn with_metadata(options: &Options) -> anyhow::Result<()> {
    put_and_get(options, Product::Ullage, Metadata::OnDisk, 1, &[1]).await?;
    put_and_get(options, Product::Ullage, Metadata::OnDisk, 8, &[1, 8]).await
}

async fn put_and_get(
    options: &Options,
    product: Product,
    metadata: Metadata,
    writers: usize,
    readers: &[usize],
) -> anyhow::Result<()> {
    let node = SingleNode::start(options, product, metadata).await?;
    let layout = if product == Product::Ullage && metadata == Metadata::Elsewhere {
        "data only"
    } else {
        "with metadata"
    };
    let objects = Objects::new(node.store.target.s3(), 16 * MIB, options.size);
    let details = |started: Instant, counts| {
        let rate = mib(objects.total_bytes()) / started.elapsed().as_secs_f64();
        format!("{rate:.0} MiB/s; {}", describe(counts))
    };
    node.disk.sync()?;
    let before = node.disk.counts()?;
    let started = Instant::now();
    objects.put_all(writers).await?;
    let counts = node.disk.counts()?.since(before);
    let name = format!("flushes per 16 MiB PUT, {writers} writing ({layout})");
    report(
        &name,
        product,
        counts.flushes as f64 / objects.count as f64,
        &details(started, counts),
    );
    for &readers in readers {
        node.disk.evict()?;
        let before = node.disk.counts()?;
        let started = Instant::now();
        objects.get_all(readers).await?;
        let counts = node.disk.counts()?.since(before);
        let name = format!("seeks per cold 16 MiB GET, written by {writers}, read by {readers} ({layout})");
        report(
            &name,
            product,
            counts.seeks as f64 / objects.count as f64,
            &details(started, counts),
        );
    }
    Ok(())
}
