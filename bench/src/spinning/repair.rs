//! Repair after a vendor is lost, with cold caches.
//!
//! Disk time is summed over all remaining disks. The rate is taken while the disks write the middle 90% of the lost bytes, because the
//! delays at the start and the end would dominate a repair this short.

use super::objects::{BUCKET, Objects};
use super::subjects::{Vendors, spacious_disks};
use super::{KIB, MIB, Options, Product, TIMEOUT, describe, gib, mib, report};
use crate::modelled_disk::Counts;
use anyhow::ensure;
use rand::RngExt as _;
use std::convert::Infallible;
use std::time::{Duration, Instant};
use ullage_integration::admin_json::DEFAULT_CLASS;
use ullage_integration::http1::Body;
use ullage_integration::latencies::Latencies;
use ullage_integration::s3::Request;
use ullage_integration::seed::generator;
use ullage_integration::settle;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const CLIENT_READ_BYTES: u64 = 64 * KIB;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scenario {
    Large,
    LargeBesideClient,
    Small,
    Erasure,
}

struct Repair {
    lost_bytes: u64,
    counts: Counts,
    mib_per_second: f64,
    duration: Duration,
    client: Latencies,
}

impl Repair {
    fn report_disk_time(&self, objects: &str) {
        let name = format!("disk seconds per GiB repaired, {objects}");
        report(
            &name,
            Product::Ullage,
            self.counts.busy_seconds() / gib(self.lost_bytes),
            &self.details(),
        );
    }

    fn details(&self) -> String {
        format!(
            "{:.0} MiB at {:.1} MiB/s, {:.1?} in total; {}",
            mib(self.lost_bytes),
            self.mib_per_second,
            self.duration,
            describe(self.counts)
        )
    }
}

pub async fn large(options: &Options) -> anyhow::Result<()> {
    let alone = measure(options, Scenario::Large).await?;
    alone.report_disk_time("16 MiB objects");
    let beside = measure(options, Scenario::LargeBesideClient).await?;
    let ratio = beside.mib_per_second / alone.mib_per_second;
    report(
        "repair beside one client of small reads, over repair alone",
        Product::Ullage,
        ratio,
        &beside.details(),
    );
    let details = format!(
        "p50 {:.0?}, longest {:.0?}",
        beside.client.quantile(0.5),
        beside.client.quantile(1.0)
    );
    report(
        "that client's p99, ms",
        Product::Ullage,
        beside.client.quantile(0.99).as_secs_f64() * 1e3,
        &details,
    );
    Ok(())
}

pub async fn small(options: &Options) -> anyhow::Result<()> {
    measure(options, Scenario::Small)
        .await?
        .report_disk_time("128 KiB objects");
    Ok(())
}

pub async fn erasure(options: &Options) -> anyhow::Result<()> {
    measure(options, Scenario::Erasure).await?.report_disk_time("4+2");
    Ok(())
}

async fn measure(options: &Options, scenario: Scenario) -> anyhow::Result<Repair> {
    let count = if scenario == Scenario::Erasure { 7 } else { 4 };
    let mut vendors = Vendors::start(spacious_disks(options, count)?).await?;
    let admin = vendors.cluster.admin(0);
    if scenario == Scenario::Erasure {
        admin.run(&[
            "class",
            "set",
            DEFAULT_CLASS,
            "--data-shards=4",
            "--parity-shards=2",
        ])?;
    }
    let object_bytes = if scenario == Scenario::Small {
        128 * KIB
    } else {
        16 * MIB
    };
    let objects = Objects::new(vendors.cluster.s3(0), object_bytes, options.size);
    objects.load().await?;
    admin.wait_until_replicated(TIMEOUT).await?;
    let stored_bytes = admin.status()?.room.used;
    let lost = admin.fullest_vendor()?;
    let index = vendors.cluster.agent_named(&lost.name)?;
    vendors.cluster.agents[index].kill()?;
    vendors.disks.remove(index);
    vendors.evict()?;

    let before = vendors.counts()?;
    let started = Instant::now();
    admin.run(&["vendor", "remove", &lost.name, "--force", "--yes"])?;
    let mut client = Latencies::default();
    let mib_per_second = tokio::select! {
        rate = write_rate(&vendors, before, lost.room.used) => rate?,
        Err(error) = read_ranges(&objects, &mut client), if scenario == Scenario::LargeBesideClient => return Err(error),
    };
    settle::until(TIMEOUT, async || {
        let others = admin
            .vendors_without_paths()?
            .into_iter()
            .filter(|it| it.name != lost.name);
        let used: u64 = others.map(|it| it.room.used).sum();
        // A new copy may consist of fewer records, and so have fewer headers.
        ensure!(
            used + lost.room.used / 500 >= stored_bytes,
            "only {used} of {stored_bytes} bytes are stored again"
        );
        Ok(())
    })
    .await?;
    let repair = Repair {
        lost_bytes: lost.room.used,
        counts: vendors.counts()?.since(before),
        mib_per_second,
        duration: started.elapsed(),
        client,
    };
    admin.wait_until_replicated(TIMEOUT).await?;
    Ok(repair)
}

/// Returns MiB per second.
async fn write_rate(vendors: &Vendors, before: Counts, lost_bytes: u64) -> anyhow::Result<f64> {
    let deadline = Instant::now() + TIMEOUT;
    let wait_for = async |bytes: u64| loop {
        let written = vendors.counts()?.since(before).written_bytes;
        if written >= bytes {
            return anyhow::Ok(written);
        }
        ensure!(
            Instant::now() < deadline,
            "repair wrote only {written} of {lost_bytes} bytes"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let first = wait_for(lost_bytes / 20).await?;
    let started = Instant::now();
    let last = wait_for(lost_bytes / 20 * 19).await?;
    Ok(mib(last - first) / started.elapsed().as_secs_f64())
}

async fn read_ranges(objects: &Objects, latencies: &mut Latencies) -> anyhow::Result<Infallible> {
    let mut random = generator(1, 0);
    loop {
        let key = objects.key(random.random_range(0..objects.count));
        let offset = random.random_range(0..objects.object_bytes / CLIENT_READ_BYTES) * CLIENT_READ_BYTES;
        let range = format!("bytes={offset}-{}", offset + CLIENT_READ_BYTES - 1);
        let headers = [("range", range.as_str())];
        let started = Instant::now();
        objects
            .s3
            .send(
                &Request::object("GET", BUCKET, &key).headers(&headers),
                Body::Empty,
            )
            .await?
            .expect(206)?;
        latencies.record(started.elapsed());
    }
}
