//! Measures client latency while lost copies are re-replicated, and the repair rate without client load.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde::Serialize;
use tokio::task::JoinHandle;
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::latencies::Latencies;
use ullage_integration::s3::S3;

use crate::disk;

const BUCKET: &str = "repair";
const MIB: u64 = 1 << 20;
/// The size of the objects that are stored before the measurement.
const OBJECT_BYTES: u64 = 16 * MIB;
/// Concurrent clients, each with one request in flight.
const CLIENTS: u64 = 4;
/// Two of the vendors are killed.
const VENDORS: usize = 5;
/// How long to wait for a vendor's chunks to be re-replicated.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(1800);

/// Latencies of one kind of request, in seconds.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Latency {
    pub p50: f64,
    pub p99: f64,
    /// Requests per second.
    pub rate: f64,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct RepairResult {
    /// The bytes that the lost vendor stored.
    pub bytes: u64,
    /// The time from the vendor's removal until every chunk was fully replicated.
    pub seconds: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct RepairReport {
    /// 1 MiB GETs and PUTs with no repair running.
    pub quiet: [Latency; 2],
    /// The same requests while a vendor's chunks are re-replicated.
    pub meanwhile: [Latency; 2],
    /// The repair that ran under client load.
    pub beside_clients: RepairResult,
    /// The repair of a second vendor, without client load.
    pub alone: RepairResult,
    /// Single-threaded throughput of 4 MiB appends, each followed by a sync.
    pub disk_bytes_per_second: f64,
}

/// Latencies and request counts, for GETs and for PUTs.
type ClientResults = [(Latencies, u64); 2];

/// Clients that alternately PUT and GET 1 MiB until they are stopped.
struct Clients {
    stop: Arc<AtomicBool>,
    started: Instant,
    tasks: Vec<JoinHandle<anyhow::Result<ClientResults>>>,
}

impl Clients {
    fn start(s3: &S3, round: u64) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let tasks = (0..CLIENTS).map(|client| {
            let (s3, stop) = (s3.clone(), Arc::clone(&stop));
            tokio::spawn(async move {
                let mut measured = [(Latencies::default(), 0), (Latencies::default(), 0)];
                let mut number = 0;
                while !stop.load(Ordering::Relaxed) {
                    let key = format!("client-{round}-{client}-{}", number % 50);
                    let content = Content::new(round, &key, MIB);
                    let started = Instant::now();
                    s3.put(BUCKET, &key, Body::Content(content)).await?;
                    measured[1].0.record(started.elapsed());
                    let started = Instant::now();
                    s3.check(BUCKET, &key, content).await?;
                    measured[0].0.record(started.elapsed());
                    measured.iter_mut().for_each(|it| it.1 += 1);
                    number += 1;
                }
                Ok(measured)
            })
        });
        let tasks = tasks.collect();
        let started = Instant::now();
        Self { stop, started, tasks }
    }

    async fn finish(self) -> anyhow::Result<[Latency; 2]> {
        self.stop.store(true, Ordering::Relaxed);
        let seconds = self.started.elapsed().as_secs_f64();
        let mut all = [(Latencies::default(), 0), (Latencies::default(), 0)];
        for task in self.tasks {
            for (sum, one) in all.iter_mut().zip(task.await.context("a client task failed")??) {
                sum.0.merge(&one.0);
                sum.1 += one.1;
            }
        }
        let latency = |(latencies, count): &(Latencies, u64)| Latency {
            p50: latencies.quantile(0.5).as_secs_f64(),
            p99: latencies.quantile(0.99).as_secs_f64(),
            rate: *count as f64 / seconds,
        };
        Ok([latency(&all[0]), latency(&all[1])])
    }
}

/// Stores `bytes` of data, removes two vendors one after the other, and measures each repair. Fails if the
/// cluster does not start or the chunks are not re-replicated.
pub async fn measure(directory: &Path, bytes: u64, quiet: Duration) -> anyhow::Result<RepairReport> {
    let disk = disk::measure(directory, &[4 * MIB], Duration::from_secs(3))?;
    let agent = AgentPlan {
        devices: 1,
        device_capacity: (2 * bytes).max(4 << 30),
        ..AgentPlan::default()
    };
    // The clients overwrite their objects, and the old data must not add to the repair.
    let mut cluster = Cluster::start(
        Plan {
            metads: 1,
            gateways: 1,
            agents: vec![agent; VENDORS],
            ..Plan::default()
        }
        .without_deletion_delay(),
    )
    .await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    s3.create_bucket(BUCKET).await?;
    for number in 0..bytes.div_ceil(OBJECT_BYTES) {
        let key = format!("stored-{number}");
        let content = Content::new(1, &key, OBJECT_BYTES);
        s3.put(BUCKET, &key, Body::Content(content)).await?;
    }
    admin.wait_until_replicated(REPAIR_TIMEOUT).await?;
    let clients = Clients::start(&s3, 1);
    tokio::time::sleep(quiet).await;
    let quiet = clients.finish().await?;
    let clients = Clients::start(&s3, 2);
    let beside_clients = remove_vendor(&mut cluster, &admin, 0).await?;
    let meanwhile = clients.finish().await?;
    let alone = remove_vendor(&mut cluster, &admin, 1).await?;
    let disk = disk.first().context("the disk was not measured")?;
    Ok(RepairReport {
        quiet,
        meanwhile,
        beside_clients,
        alone,
        disk_bytes_per_second: disk.bytes_per_second,
    })
}

/// Permanently removes a vendor, and waits until its chunks have been re-replicated.
async fn remove_vendor(cluster: &mut Cluster, admin: &Admin, vendor: usize) -> anyhow::Result<RepairResult> {
    let name = cluster.agents[vendor].name.clone();
    let vendors = admin.vendors()?;
    let bytes = vendors
        .iter()
        .find(|row| row.name == name)
        .map_or(0, |row| row.room.used);
    ensure!(bytes > 0, "{name} stores no data");
    cluster.agents[vendor].kill()?;
    let started = Instant::now();
    admin.run(&["vendor", "remove", &name, "--force", "--yes"])?;
    ullage_integration::settle::until(REPAIR_TIMEOUT, async || {
        let vendors = admin.vendors()?;
        let left = vendors
            .iter()
            .find(|row| row.name == name)
            .map_or(0, |row| row.room.used);
        ensure!(left == 0, "{left} bytes have not been re-replicated yet");
        Ok(())
    })
    .await?;
    Ok(RepairResult {
        bytes,
        seconds: started.elapsed().as_secs_f64(),
    })
}

impl RepairReport {
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (name, quiet, meanwhile) in [
            ("GET 1 MiB", self.quiet[0], self.meanwhile[0]),
            ("PUT 1 MiB", self.quiet[1], self.meanwhile[1]),
        ] {
            text.push_str(&format!(
                "{name}: p50 {:.1} ms, p99 {:.1} ms, {:.0} /s; during repair p50 {:.1} ms, p99 {:.1} ms ({:.2} x), {:.0} /s\n",
                quiet.p50 * 1e3,
                quiet.p99 * 1e3,
                quiet.rate,
                meanwhile.p50 * 1e3,
                meanwhile.p99 * 1e3,
                meanwhile.p99 / quiet.p99,
                meanwhile.rate
            ));
        }
        for (name, repaired) in [
            ("with clients", self.beside_clients),
            ("without clients", self.alone),
        ] {
            let rate = repaired.bytes as f64 / repaired.seconds;
            text.push_str(&format!(
                "{name}: {} MiB re-replicated in {:.1} s, {:.0} MiB/s\n",
                repaired.bytes / MIB,
                repaired.seconds,
                rate / MIB as f64
            ));
        }
        text.push_str(&format!(
            "disk: {:.0} MiB/s with synced 4 MiB appends\n",
            self.disk_bytes_per_second / MIB as f64
        ));
        text
    }
}
