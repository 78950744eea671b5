//! Stores that hold a little data and receive no requests. Figures per day are extrapolated, so they miss work that is rarer than
//! `--idle-seconds`, or overstate it if it falls into that time.

use super::objects::Objects;
use super::subjects::{Metadata, SingleNode, spacious_disks, start_nodes, total_counts};
use super::{MIB, Options, Product, describe, mib, report};
use crate::modelled_disk::ModelledDisk;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::sleep;
use ullage_integration::process::processor_time;

pub async fn standalone(options: &Options) -> anyhow::Result<()> {
    let products = options.stores_or_ullage_and(Product::Garage);
    futures::future::try_join_all(products.into_iter().map(|product| watch_store(options, product)))
        .await
        .map(drop)
}

async fn watch_store(options: &Options, product: Product) -> anyhow::Result<()> {
    let node = SingleNode::start(options, product, Metadata::OnDisk).await?;
    Objects::new(node.store.target.s3(), MIB, 16 * MIB).load().await?;
    sleep(options.settle_time()).await;
    node.disk.sync()?;
    let before = node.disk.counts()?;
    let cpu = CpuTime::now(node.store.target.pids[0])?;
    sleep(Duration::from_secs(options.idle_seconds)).await;
    let counts = node.disk.counts()?.since(before);
    let cpu = cpu.elapsed()?;
    node.store.check_running()?;
    for (name, value) in [
        ("MiB written", mib(counts.written_bytes)),
        ("flushes", counts.flushes as f64),
        ("CPU seconds", cpu.as_secs_f64()),
    ] {
        let details = format!("{value:.2} in {} s", options.idle_seconds);
        report(
            &format!("idle standalone, {name} per day"),
            product,
            per_day(options, value),
            &details,
        );
    }
    Ok(())
}

/// One node has three disks, two of which also hold the metadata mirror. Its data directory is not on a modelled disk.
pub async fn data_disks(options: &Options) -> anyhow::Result<()> {
    let disks = &spacious_disks(options, 3)?;
    let mut nodes = start_nodes(1, disks).await?;
    Objects::new(nodes.s3(0), MIB, 16 * MIB).load().await?;
    sleep(options.settle_time()).await;
    // On a large disk, the data that an audit reads would not be cached.
    disks.iter().try_for_each(ModelledDisk::evict)?;
    let before = total_counts(disks)?;
    let mut latest = before;
    let mut quiet_s = 0;
    let mut longest_quiet_s = 0;
    for _ in 0..options.idle_seconds {
        sleep(Duration::from_secs(1)).await;
        let counts = total_counts(disks)?;
        quiet_s = if counts == latest { quiet_s + 1 } else { 0 };
        longest_quiet_s = longest_quiet_s.max(quiet_s);
        latest = counts;
    }
    anyhow::ensure!(!nodes.machines[0].daemon.has_exited()?, "the node has exited");
    let counts = latest.since(before);
    let details = format!(
        "longest pause {longest_quiet_s} s of {} s; {}",
        options.idle_seconds,
        describe(counts)
    );
    report(
        "requests per day to an idle node's three data disks",
        Product::Ullage,
        per_day(options, counts.requests as f64),
        &details,
    );
    Ok(())
}

fn per_day(options: &Options, value: f64) -> f64 {
    value * 86_400.0 / options.idle_seconds as f64
}

/// A reading of a process's CPU time. The total for the process has a resolution of 10 ms, which is too coarse for an idle one. The
/// times of its threads are exact, but omit threads that have exited.
pub struct CpuTime {
    pid: u32,
    total: Duration,
    threads_ns: BTreeMap<PathBuf, u64>,
}

impl CpuTime {
    /// User and system time are rounded separately.
    const TOTAL_ERROR: Duration = Duration::from_millis(20);

    pub fn now(pid: u32) -> anyhow::Result<Self> {
        let mut threads_ns = BTreeMap::new();
        for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
            let path = thread?.path().join("schedstat");
            // The file is missing if the thread has just exited.
            if let Ok(text) = std::fs::read_to_string(&path) {
                threads_ns.insert(path, text.split(' ').next().unwrap_or_default().parse()?);
            }
        }
        Ok(Self {
            pid,
            total: processor_time(pid)?,
            threads_ns,
        })
    }

    pub fn elapsed(&self) -> anyhow::Result<Duration> {
        let now = Self::now(self.pid)?;
        let threads_ns = now
            .threads_ns
            .iter()
            .map(|(thread, ns)| ns.saturating_sub(self.threads_ns.get(thread).copied().unwrap_or(0)));
        let threads = Duration::from_nanos(threads_ns.sum());
        let total = now.total.saturating_sub(self.total);
        Ok(if total > threads + Self::TOTAL_ERROR {
            total
        } else {
            threads
        })
    }
}
