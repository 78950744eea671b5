//! `bench load`: fills one node that has six disks and default settings with tiny objects, through S3.
//!
//! At each of several sizes, it measures the work that reads or copies all metadata: a full backup, a start, a rebuild of `--data` from
//! the mirror, and the recovery of one deleted object. No figure should grow faster than the number of objects.

use crate::peers::rows::Setup;
use crate::peers::stores::{Mirror, start_recommended, target};
use crate::report::{format_rate, format_time};
use crate::run::PreparedWorkload;
use crate::stats::Summary;
use crate::workload::{Spec, Workload};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use ullage_integration::daemon::binary;
use ullage_integration::disks::DiskStore;
use ullage_integration::http1::Body;
use ullage_integration::process::{anonymous_bytes, disk_bytes};
use ullage_integration::retry::Fault;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{layout, metrics, settle};
use ullage_model::units::format_bytes;

const OBJECT_BYTES: u64 = 16;
const LOAD_CONNECTIONS: usize = 128;
const CLIENT_CONNECTIONS: usize = 16;
/// Progress is printed after this many objects.
const BATCH_OBJECTS: u64 = 250_000;
const STEP_TIMEOUT: Duration = Duration::from_secs(3600);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
const CLIENT_ROUND_TIME: Duration = Duration::from_secs(2);
const BASELINE_ROUNDS: usize = 5;
const BUCKET: &str = "bench";
const PROBE_KEY: &str = "probe";

#[derive(clap::Args)]
pub struct Options {
    /// Directory for the store's data. Ten million objects need about 30 GB.
    #[arg(long)]
    directory: PathBuf,
    /// The numbers of objects at which the store is measured, in ascending order.
    #[arg(long, value_delimiter = ',', default_value = "1000000,10000000")]
    objects: Vec<u64>,
}

struct Subject {
    runtime: Runtime,
    store: DiskStore,
    /// The label and the value of each measurement at the current size.
    rows: Vec<(&'static str, String)>,
}

pub fn run(options: &Options) -> anyhow::Result<()> {
    ensure!(
        options.objects.is_sorted_by(|a, b| a < b) && !options.objects.contains(&0),
        "--objects must be positive and ascending"
    );
    crate::peers::use_directory(&options.directory)?;
    let runtime = crate::runtime(1)?;
    let store = runtime.block_on(start_recommended(Setup::SixDisks, Mirror::On, &binary()?))?;
    let mut subject = Subject {
        runtime,
        store,
        rows: Vec::new(),
    };
    let mut columns = Vec::new();
    let mut loaded = 0;
    for &objects in &options.objects {
        subject.record("objects", objects.to_string());
        subject.load(objects - loaded)?;
        loaded = objects;
        subject.measure_sizes()?;
        subject.measure_recovery()?;
        subject.measure_full_backup()?;
        subject.measure_starts()?;
        columns.push(std::mem::take(&mut subject.rows));
    }
    for (index, (label, _)) in columns[0].iter().enumerate() {
        let values = Vec::from_iter(columns.iter().map(|column| column[index].1.as_str()));
        println!("| {label} | {} |", values.join(" | "));
        if index == 0 {
            println!("|---|{}", "---|".repeat(columns.len()));
        }
    }
    Ok(())
}

impl Subject {
    fn load(&mut self, objects: u64) -> anyhow::Result<()> {
        let mut spec = Spec::new(Workload::Put, OBJECT_BYTES, LOAD_CONNECTIONS);
        spec.threads = 1;
        spec.limit.time = STEP_TIMEOUT;
        let (seconds, peak) = self.with_peak_memory(|subject| {
            let mut seconds = 0.0;
            for done in (0..objects).step_by(usize::try_from(BATCH_OBJECTS)?) {
                // Each batch has its own random prefix.
                spec.limit.operations = BATCH_OBJECTS.min(objects - done);
                let summary = without_failures(subject.workload(&spec)?.run()?)?;
                seconds += summary.seconds;
                let rate = format_rate(summary.operations_per_second, false);
                eprintln!(
                    "{} more objects: {rate}, {}",
                    done + summary.operations,
                    subject.memory()?
                );
            }
            Ok(seconds)
        })?;
        self.record("PUTs while loading", format_rate(objects as f64 / seconds, false));
        self.record("peak memory while loading", format_bytes(peak));
        Ok(())
    }

    fn measure_sizes(&mut self) -> anyhow::Result<()> {
        wait_for_backup(&self.store.admin(0))?;
        self.record("memory afterwards", self.memory()?);
        let data = self.store.nodes.machines[0].data.clone();
        let database = disk_bytes(&layout::metad(&data).join("state"));
        self.record("metadata database", format_bytes(database));
        self.record("all of `--data`", format_bytes(disk_bytes(&data)));
        let disks =
            (0..usize::from(Setup::SixDisks.disks())).map(|disk| disk_bytes(&self.store.path(0, disk)));
        self.record("mirrors and backups on the disks", format_bytes(disks.sum()));
        Ok(())
    }

    fn measure_recovery(&mut self) -> anyhow::Result<()> {
        let (s3, admin) = (self.store.s3(0), self.store.admin(0));
        self.runtime
            .block_on(s3.put(BUCKET, PROBE_KEY, Body::Bytes(b"probe")))?;
        // The time of a recovery has a resolution of one second.
        wait_for_backup(&admin)?;
        std::thread::sleep(Duration::from_secs(2));
        let existed = Instant::now();
        std::thread::sleep(Duration::from_secs(2));
        self.runtime.block_on(s3.delete(BUCKET, PROBE_KEY))?.expect(204)?;

        let at = format!("{}s ago", existed.elapsed().as_secs());
        let mut command =
            admin.command(&["bucket", "recover", BUCKET, "--prefix", PROBE_KEY, "--at", &at])?;
        let (seconds, peak) = self.with_peak_memory(|subject| {
            let started = Instant::now();
            let output = command.output()?;
            ensure!(output.status.success(), "the recovery failed: {output:?}");
            subject.runtime.block_on(s3.get(BUCKET, PROBE_KEY))?.expect(200)?;
            Ok(started.elapsed().as_secs_f64())
        })?;
        self.record("recover one object", format_time(seconds));
        self.record("peak memory of the recovery", format_bytes(peak));
        Ok(())
    }

    /// A backup that is enabled again begins with a full one. A mixed load runs meanwhile, and the worst of its rounds is reported.
    fn measure_full_backup(&mut self) -> anyhow::Result<()> {
        let admin = self.store.admin(0);
        let mut spec = Spec::new(Workload::Mixed, OBJECT_BYTES, CLIENT_CONNECTIONS);
        spec.threads = 1;
        spec.limit.time = CLIENT_ROUND_TIME;
        let mut clients = self.workload(&spec)?;
        let mut round = || anyhow::Ok(without_failures(clients.run()?)?.p99_seconds);
        let has_backup = || {
            let overview: Value = admin.get("/v1/upkeep")?;
            anyhow::Ok(overview["vendor_backup"]["time_ms"].is_u64())
        };

        admin.run(&["backup", "disable", "--yes"])?;
        let baseline = (0..BASELINE_ROUNDS).try_fold(0.0, |worst, _| anyhow::Ok(round()?.max(worst)))?;
        ensure!(!has_backup()?, "the old backup still exists");
        let started = Instant::now();
        admin.run(&["backup", "enable"])?;
        let mut worst = round()?;
        while !has_backup()? {
            ensure!(started.elapsed() < STEP_TIMEOUT, "the full backup does not end");
            worst = worst.max(round()?);
        }
        self.record(
            "full backup, under load",
            format_time(started.elapsed().as_secs_f64()),
        );
        self.record("p99 without a backup", format_time(baseline));
        self.record("p99 during the full backup", format_time(worst));
        Ok(())
    }

    fn measure_starts(&mut self) -> anyhow::Result<()> {
        let objects = self.store.admin(0).bucket(BUCKET)?.versions;
        self.store.kill(0)?;
        self.measure_start("start after `kill -9`", objects)?;
        self.runtime.block_on(self.store.stop(0))?;
        self.measure_start("start after a shutdown", objects)?;
        self.store.lose_data(0)?;
        let peak = self.measure_start("rebuild `--data`", objects)?;
        self.record("peak memory of the rebuild", format_bytes(peak));
        let is_ready = self.store.machine(0).daemon.wait_ready(STEP_TIMEOUT);
        self.runtime.block_on(is_ready)
    }

    /// Records the time until a GET succeeds, and returns the peak memory.
    fn measure_start(&mut self, label: &'static str, objects: u64) -> anyhow::Result<u64> {
        let started = Instant::now();
        self.store.machine(0).spawn()?;
        let (seconds, peak) = self.with_peak_memory(|subject| {
            let s3 = subject.store.s3(0);
            let get = async || s3.get(BUCKET, PROBE_KEY).await?.expect(200);
            subject
                .runtime
                .block_on(settle::during(Fault::Restart, STEP_TIMEOUT, get))?;
            Ok(started.elapsed().as_secs_f64())
        })?;
        let found = self.store.admin(0).bucket(BUCKET)?.versions;
        ensure!(found == objects, "{label}: {found} of {objects} objects remain");
        self.record(label, format_time(seconds));
        Ok(peak)
    }

    fn workload(&self, spec: &Spec) -> anyhow::Result<PreparedWorkload> {
        let target = target(&self.store.s3(0), Vec::new(), self.store.nodes.directory());
        PreparedWorkload::new(&target, spec, "load")
    }

    /// Returns the anonymous memory, and how much of it the allocator has handed out.
    fn memory(&self) -> anyhow::Result<String> {
        let daemon = &self.store.nodes.machines[0].daemon;
        let page = self.runtime.block_on(daemon.metrics())?;
        let allocated = metrics::sum(&page, "ullage_gateway_heap_allocated_bytes", "");
        let allocated = allocated.context("the node does not report its heap")? / f64::from(1 << 20);
        let anonymous = format_bytes(anonymous_bytes(daemon.pid()?)?);
        Ok(format!("{anonymous}, {allocated:.0} MiB allocated"))
    }

    /// Returns the result of `work`, and the most anonymous memory that the node had meanwhile.
    fn with_peak_memory<T>(&self, work: impl FnOnce(&Self) -> anyhow::Result<T>) -> anyhow::Result<(T, u64)> {
        let pid = self.store.nodes.machines[0].daemon.pid()?;
        let has_ended = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let sampler = scope.spawn(|| {
                let mut peak = anonymous_bytes(pid)?;
                while !has_ended.load(Ordering::Relaxed) {
                    std::thread::sleep(SAMPLE_INTERVAL);
                    peak = peak.max(anonymous_bytes(pid)?);
                }
                anyhow::Ok(peak)
            });
            // The scope would wait for the sampler for ever if a panic skipped the signal.
            let result = std::panic::catch_unwind(AssertUnwindSafe(|| work(self)));
            has_ended.store(true, Ordering::Relaxed);
            let result = result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            Ok((result?, sampler.join().ok().context("the sampler panicked")??))
        })
    }

    fn record(&mut self, label: &'static str, value: String) {
        eprintln!("{label}: {value}");
        self.rows.push((label, value));
    }
}

fn without_failures(summary: Summary) -> anyhow::Result<Summary> {
    ensure!(
        summary.errors + summary.refused == 0,
        "requests failed: {summary:?}"
    );
    Ok(summary)
}
