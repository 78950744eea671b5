//! Reads of the metadata: HEADs while other requests sync, and listings that must skip deleted keys.

use super::idle::CpuTime;
use super::objects::{BUCKET, Objects, for_each};
use super::subjects::{plan, relocate, spacious_disks};
use super::{KIB, Options, Product, report};
use crate::stats::median;
use anyhow::{Context as _, ensure};
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};
use ullage_integration::cluster::{Cluster, Plan};
use ullage_integration::http1::Body;
use ullage_integration::s3::Request;
use ullage_integration::standalone::{self, Standalone};

const HEADS: u32 = 80;
const DELETIONS: u64 = 10_000;
const LISTINGS: u32 = 500;

/// Each of three metadata nodes has its own disk. The result is the latency that writers add, over the time of one sync.
pub async fn head(options: &Options) -> anyhow::Result<()> {
    let disks = spacious_disks(options, 3)?;
    let sync = sync_time(&disks[0].path())?;
    let mut cluster = Cluster::prepare(Plan {
        metads: disks.len(),
        ..plan(1)
    })?;
    for (node, disk) in cluster.metads.iter().zip(&disks) {
        relocate(node, &node.data(), disk)?;
    }
    cluster.start_all().await?;
    let objects = Objects::new(cluster.s3(0), KIB, KIB);
    objects.s3.create_bucket(BUCKET).await?;
    objects.load().await?;
    let alone = median(&head_seconds(&objects, sync).await?);
    for writers in [1, 8] {
        let seconds = tokio::select! {
            seconds = head_seconds(&objects, sync) => seconds?,
            Err(error) = for_each(1.., writers, async |index| objects.put(index).await?.expect(200)) => return Err(error),
        };
        let mean = seconds.iter().sum::<f64>() / f64::from(HEADS);
        let details = format!(
            "mean {:.1} ms, p50 {:.1} ms; p50 without writers {:.1} ms; a sync takes {sync:.0?}",
            mean * 1e3,
            median(&seconds) * 1e3,
            alone * 1e3
        );
        let name = format!("syncs that a HEAD waits for, {writers} writing");
        report(
            &name,
            Product::Ullage,
            (mean - alone).max(0.0) / sync.as_secs_f64(),
            &details,
        );
    }
    Ok(())
}

/// Returns the median time of a small append with a sync.
fn sync_time(directory: &Path) -> anyhow::Result<Duration> {
    let mut file = tempfile::tempfile_in(directory).context("cannot create a file on the modelled disk")?;
    let mut seconds = Vec::new();
    for _ in 0..9 {
        let started = Instant::now();
        file.write_all(&[1; 1024])?;
        file.sync_data()?;
        seconds.push(started.elapsed().as_secs_f64());
    }
    Ok(Duration::from_secs_f64(median(&seconds)))
}

async fn head_seconds(objects: &Objects, sync: Duration) -> anyhow::Result<Vec<f64>> {
    let key = objects.key(0);
    let mut seconds = Vec::new();
    for _ in 0..HEADS {
        // Without a pause, most HEADs would fall into the gaps between syncs.
        tokio::time::sleep(sync.mul_f64(rand::random())).await;
        let started = Instant::now();
        objects
            .s3
            .send(&Request::object("HEAD", BUCKET, &key), Body::Empty)
            .await?
            .expect(200)?;
        seconds.push(started.elapsed().as_secs_f64());
    }
    Ok(seconds)
}

/// This measures CPU time, so it needs no modelled disk.
pub async fn listing() -> anyhow::Result<()> {
    let store = Standalone::start(standalone::Options::single()).await?;
    let objects = Objects::new(store.s3()?, 1, DELETIONS + 1);
    objects.s3.create_bucket(BUCKET).await?;
    objects.load().await?;
    let before = listing_cpu(&store, &objects, 0).await?;
    for_each(0..DELETIONS, 64, async |index| objects.delete(index).await).await?;
    let after = listing_cpu(&store, &objects, DELETIONS).await?;
    let later = listing_cpu(&store, &objects, DELETIONS).await?;
    let details =
        format!("{before:.1?} before; {after:.1?} for the first {LISTINGS} listings, then {later:.1?}");
    report(
        "CPU to list one key after 10,000 deletions, over before",
        Product::Ullage,
        after.div_duration_f64(before),
        &details,
    );
    Ok(())
}

async fn listing_cpu(store: &Standalone, objects: &Objects, first: u64) -> anyhow::Result<Duration> {
    let request = Request::object("GET", BUCKET, "").query(&[("list-type", "2"), ("max-keys", "1")]);
    let cpu = CpuTime::now(store.pid()?)?;
    for _ in 0..LISTINGS {
        let response = objects.s3.send(&request, Body::Empty).await?.expect(200)?;
        ensure!(
            response.element("Key") == Some(objects.key(first)),
            "wrong listing: {}",
            response.text()
        );
    }
    Ok(cpu.elapsed()? / LISTINGS)
}
