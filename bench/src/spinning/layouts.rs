//! The recommended layouts beside MinIO with the same parity. The counts are sums over the data disks, and include the journals of
//! their file systems, Ullage's metadata mirrors and its backup.

use super::objects::Objects;
use super::subjects::Machines;
use super::{KIB, MIB, Options, Product, TIMEOUT, describe, gib, mib, report};
use crate::modelled_disk::Counts;
use crate::peers::rows::Setup;
use anyhow::{Context as _, ensure};
use std::time::{Duration, Instant};
use ullage_admin_api::moves::GetConversion;
use ullage_integration::admin_json::DEFAULT_CLASS;
use ullage_integration::settle;

/// This spans several rounds of all periodic work.
const SLOW_PUTS: u64 = 30;
/// Small objects are sampled, so that few of them lie in what an earlier GET has read ahead.
const READ_ONE_IN: usize = 8;

struct Subject {
    product: Product,
    setup: Setup,
    store: Machines,
}

pub async fn measure(options: &Options, setup: Setup) -> anyhow::Result<()> {
    for product in options.stores_or_ullage_and(Product::Minio) {
        let subject = Subject::start(options, product, setup).await?;
        for clients in [1, 4] {
            subject.large_puts(options, clients).await?;
        }
        subject.slow_puts().await?;
        subject.cold_gets(16 * MIB, options.size, 1).await?;
    }
    Ok(())
}

pub async fn small_gets(options: &Options) -> anyhow::Result<()> {
    for setup in [Setup::SixDisks, Setup::ThreeNodes] {
        let subject = Subject::start(options, Product::Ullage, setup).await?;
        for object_bytes in [64 * KIB, 256 * KIB] {
            subject
                .cold_gets(object_bytes, options.size / 2, READ_ONE_IN)
                .await?;
        }
    }
    Ok(())
}

pub async fn convert(options: &Options) -> anyhow::Result<()> {
    let subject = Subject::start(options, Product::Ullage, Setup::SixDisks).await?;
    let admin = subject.store.admin.as_ref().context("Ullage has no admin API")?;
    let objects = Objects::new(subject.store.s3.clone(), 16 * MIB, options.size);
    objects.load().await?;
    let mut took = Duration::ZERO;
    let conversion = async {
        let started = Instant::now();
        admin.run(&[
            "class",
            "set",
            DEFAULT_CLASS,
            "--data-shards=3",
            "--parity-shards=2",
        ])?;
        settle::until(TIMEOUT, async || {
            ensure!(
                admin.call(&GetConversion {}).await?.chunks_remaining > 0,
                "no chunk is queued"
            );
            Ok(())
        })
        .await?;
        admin.wait_until_converted(TIMEOUT).await?;
        took = started.elapsed();
        settle::until(TIMEOUT, async || {
            ensure!(
                admin.status()?.room.erasing == 0,
                "the old shards have not been erased"
            );
            Ok(())
        })
        .await
    };
    let counts = subject.store.count(conversion).await?;
    let result = counts.busy_seconds() / gib(objects.total_bytes());
    let rate = format!("{:.0} MiB/s", mib(objects.total_bytes()) / took.as_secs_f64());
    subject.report("disk seconds per GiB converted to 3+2", result, &rate, counts);
    objects.get_all(1).await
}

impl Subject {
    async fn start(options: &Options, product: Product, setup: Setup) -> anyhow::Result<Self> {
        let store = Box::pin(Machines::start(options, product, setup)).await?;
        Ok(Self {
            product,
            setup,
            store,
        })
    }

    async fn large_puts(&self, options: &Options, clients: usize) -> anyhow::Result<()> {
        // The size is part of the keys, so nothing is overwritten.
        let objects = Objects::new(self.store.s3.clone(), 128 * MIB - clients as u64, options.size);
        let mut took = Duration::ZERO;
        let puts = async {
            let started = Instant::now();
            objects.put_all(clients).await?;
            took = started.elapsed();
            Ok(())
        };
        let counts = self.store.count(puts).await?;
        let details = format!(
            "{:.0} MiB/s, {} flushes per PUT",
            mib(objects.total_bytes()) / took.as_secs_f64(),
            counts.flushes / objects.count
        );
        let name = format!("disk seconds per GiB of 128 MiB PUTs, {clients} writing");
        self.report(
            &name,
            counts.busy_seconds() / gib(objects.total_bytes()),
            &details,
            counts,
        );
        Ok(())
    }

    async fn slow_puts(&self) -> anyhow::Result<()> {
        let objects = Objects::new(self.store.s3.clone(), KIB, SLOW_PUTS * KIB);
        let puts = async {
            let mut seconds = tokio::time::interval(Duration::from_secs(1));
            seconds.tick().await;
            for index in 0..SLOW_PUTS {
                objects.put(index).await?.expect(200)?;
                seconds.tick().await;
            }
            Ok(())
        };
        let counts = self.store.count(puts).await?;
        let (name, result) = (
            "flushes per PUT of 1 KiB, at one a second",
            counts.flushes as f64 / SLOW_PUTS as f64,
        );
        self.report(name, result, &format!("{SLOW_PUTS} PUTs"), counts);
        Ok(())
    }

    async fn cold_gets(&self, object_bytes: u64, total_bytes: u64, one_in: usize) -> anyhow::Result<()> {
        let objects = Objects::new(self.store.s3.clone(), object_bytes, total_bytes);
        objects.load().await?;
        let sample = Vec::from_iter(objects.shuffled().into_iter().step_by(one_in));
        let gets = async {
            for &index in &sample {
                objects.get(index).await?;
            }
            Ok(())
        };
        let counts = self.store.count(gets).await?;
        let name = format!(
            "seeks per cold GET of {}",
            crate::workload::format_size(object_bytes)
        );
        let result = counts.seeks as f64 / sample.len() as f64;
        self.report(&name, result, &format!("{} GETs", sample.len()), counts);
        Ok(())
    }

    fn report(&self, name: &str, result: f64, details: &str, counts: Counts) {
        let nodes = self.setup.nodes();
        let name = format!("{nodes} × {} disks: {name}", self.setup.disks() / nodes);
        report(
            &name,
            self.product,
            result,
            &format!("{details}; {}", describe(counts)),
        );
    }
}
