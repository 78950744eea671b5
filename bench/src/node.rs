//! `bench node`: compares one node that has six disks with a standalone store, which has the least overhead.
//!
//! Both stores run at the same time. They first serve HEADs on one connection, in turns, and then stay idle. Finally they are
//! restarted with a delay on every read that misses RocksDB's cache, and each object is read once, so that every GET waits for at least
//! one such read. The delayed reads do not wait for each other, as on network storage.

use crate::compare::Comparison;
use crate::peers::rows::Setup;
use crate::peers::stores::{Mirror, start_recommended, target};
use crate::report::{format_rate, format_time};
use crate::run::PreparedWorkload;
use crate::spinning::idle::CpuTime;
use crate::stats::{Summary, median};
use crate::target::Target;
use crate::workload::{Spec, Workload};
use anyhow::{Context as _, ensure};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tokio::runtime::Runtime;
use ullage_integration::daemon::{binary, ready_deadline};
use ullage_integration::faults::slow_reads;
use ullage_integration::nodes::{NODE_PORT, Nodes};
use ullage_integration::standalone::{self, Standalone};

const DISKS: usize = 6;
/// Objects of this size are stored in the metadata.
const OBJECT_BYTES: u64 = 4 << 10;
const HEAD_ROUNDS: u32 = 5;
/// The vendors poll for backup orders until a minute after the last change.
const SETTLE_TIME: Duration = Duration::from_secs(60);
/// strace slows a process down, so threads are counted after the CPU time has been measured.
const THREAD_COUNT_SECONDS: u32 = 20;
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const IDLE_CHECKS_MAX: u32 = 60;
const READ_DELAY_MS: u32 = 5;
const CONNECTIONS: usize = 64;
/// The exit status of `timeout` if the command ran until the end.
const TIMED_OUT: i32 = 124;

#[derive(clap::Args)]
pub struct Options {
    /// Directory for the stores' data.
    #[arg(long)]
    directory: PathBuf,
    /// How long the CPU time of the idle stores is measured, in seconds.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    idle_seconds: u32,
    /// The number of objects that each gateway reads with slow metadata reads. Too few stay in the cache.
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(100..))]
    objects: u64,
}

pub fn run(options: &Options) -> anyhow::Result<()> {
    crate::peers::use_directory(&options.directory)?;
    let runtime = crate::runtime(1)?;
    let mut disks = runtime.block_on(start_recommended(Setup::SixDisks, Mirror::On, &binary()?))?;
    let nodes = &mut disks.nodes;
    let mut standalone = runtime.block_on(Standalone::start(standalone::Options::single()))?;
    let pids = [nodes.machines[0].daemon.pid()?, standalone.pid()?];
    println!("| measurement | node with six disks | standalone | ratio |\n|---|---|---|---|");
    measure_lone_heads(
        &target(&nodes.s3(0), vec![pids[0]], nodes.directory()),
        &target(&standalone.s3()?, vec![pids[1]], standalone.data()),
    )?;
    std::thread::sleep(SETTLE_TIME);
    measure_idle_cpu(pids, options.idle_seconds)?;
    count_started_threads(pids, nodes.directory())?;
    measure_slow_reads(&runtime, nodes, &mut standalone, options.objects)
}

fn measure_lone_heads(node: &Target, standalone: &Target) -> anyhow::Result<()> {
    // Larger objects would need a lease, which keeps a store busy for two more minutes.
    let mut spec = Spec::new(Workload::Head, OBJECT_BYTES, 1);
    spec.keys = 16;
    spec.limit.time = Duration::from_secs(1);
    let rounds = Comparison::measure("head", node, Some(standalone), &spec, HEAD_ROUNDS, true)?;
    let cpu_seconds = |rounds: &[Summary]| {
        let seconds = rounds.iter().map(|round| {
            ensure_no_failures(round)?;
            round.server_seconds_per_operation.context("no HEAD completed")
        });
        anyhow::Ok(median(&seconds.collect::<anyhow::Result<Vec<_>>>()?))
    };
    let seconds = [cpu_seconds(&rounds.a)?, cpu_seconds(&rounds.b)?];
    print_row("CPU per HEAD, one connection", seconds, format_time);
    Ok(())
}

fn measure_idle_cpu(pids: [u32; 2], seconds: u32) -> anyhow::Result<()> {
    let [node, standalone] = [CpuTime::now(pids[0])?, CpuTime::now(pids[1])?];
    std::thread::sleep(Duration::from_secs(seconds.into()));
    let per_day = [node.elapsed()?, standalone.elapsed()?]
        .map(|used| used.as_secs_f64() * 86_400.0 / f64::from(seconds));
    print_row("CPU seconds per idle day", per_day, |it| format!("{it:.0}"));
    Ok(())
}

/// Polling `/proc` would miss the threads that make one call and exit.
fn count_started_threads(pids: [u32; 2], directory: &Path) -> anyhow::Result<()> {
    let count = |pid: u32| {
        let trace = directory.join(format!("threads-{pid}.txt"));
        let status = Command::new("timeout")
            .arg(THREAD_COUNT_SECONDS.to_string())
            .args(["strace", "-f", "-qq", "-e", "trace=clone,clone3", "-p"])
            .arg(pid.to_string())
            .arg("-o")
            .arg(&trace)
            .status()
            .context("cannot start `timeout`")?;
        ensure!(status.code() == Some(TIMED_OUT), "cannot attach strace: {status}");
        anyhow::Ok(std::fs::read_to_string(trace)?.matches("CLONE_THREAD").count())
    };
    let (node, standalone) = std::thread::scope(|scope| {
        let node = scope.spawn(|| count(pids[0]));
        let standalone = count(pids[1]);
        (node.join(), standalone)
    });
    let node = node.ok().context("the thread that runs strace panicked")??;
    println!(
        "| threads started in {THREAD_COUNT_SECONDS} idle seconds | {node} | {} | |",
        standalone?
    );
    Ok(())
}

fn measure_slow_reads(
    runtime: &Runtime,
    nodes: &mut Nodes,
    standalone: &mut Standalone,
    objects: u64,
) -> anyhow::Result<()> {
    let delay_path = nodes.directory().join("read-delay");
    let delay = File::create(&delay_path)?;
    let environment = slow_reads(nodes.directory(), &delay_path)?.context("no C compiler was found")?;
    let metad = format!("--metad={}:{NODE_PORT}", nodes.ip(1));
    let gateway = nodes.add_gateway()?;
    gateway.arguments.retain(|it| !it.starts_with("--metad="));
    gateway.arguments.push(metad);
    runtime.block_on(nodes.start_until_joined(DISKS))?;

    let mut spec = Spec::new(Workload::Get, OBJECT_BYTES, CONNECTIONS);
    spec.keys = objects;
    spec.limit.operations = objects;
    spec.in_order = true;
    let load = |s3| PreparedWorkload::new(&target(&s3, Vec::new(), nodes.directory()), &spec, "get");
    let mut workloads = [load(nodes.s3(0))?, load(nodes.s3(1))?, load(standalone.s3()?)?];
    ensure!(
        !nodes.admin(0).health()?.to_string().contains("inline_space_full"),
        "the objects do not all fit into the metadata; use a larger file system"
    );

    runtime.block_on(restart(nodes, standalone, &environment))?;
    wait_until_idle([nodes.machines[0].daemon.pid()?, standalone.pid()?])?;
    delay.set_len(READ_DELAY_MS.into())?;
    let [own, separate, standalone] = workloads.each_mut().map(uncached_gets_per_second);
    let standalone = standalone?;
    let name = format!("GET 4 KiB, {READ_DELAY_MS} ms per uncached read");
    let format = |rate| format_rate(rate, false);
    print_row(&name, [own?, standalone], format);
    print_row(
        "the same through a separate gateway",
        [separate?, standalone],
        format,
    );
    Ok(())
}

/// A store that has just started verifies its mirrors and backups, which would compete with the GETs for the processor.
fn wait_until_idle(pids: [u32; 2]) -> anyhow::Result<()> {
    for _ in 0..IDLE_CHECKS_MAX {
        let [node, standalone] = [CpuTime::now(pids[0])?, CpuTime::now(pids[1])?];
        std::thread::sleep(IDLE_CHECK_INTERVAL);
        if node.elapsed()? + standalone.elapsed()? < IDLE_CHECK_INTERVAL / 20 {
            return Ok(());
        }
    }
    anyhow::bail!("the restarted stores do not become idle")
}

/// Empties the memtables and the block caches.
async fn restart(
    nodes: &mut Nodes,
    standalone: &mut Standalone,
    environment: &[(&str, PathBuf)],
) -> anyhow::Result<()> {
    for machine in nodes.machines.iter_mut().rev() {
        machine.daemon.stop().await?;
    }
    let node = &mut nodes.machines[0];
    let mut command = node.command()?;
    command.envs(environment.iter().cloned());
    node.daemon.spawn(command)?;
    node.daemon.wait_ready(ready_deadline()).await?;
    nodes.start_until_joined(DISKS).await?;
    standalone.stop().await?;
    let variables = environment.iter();
    let variables = variables.map(|(name, path)| ((*name).to_owned(), path.display().to_string()));
    standalone.set_environment(variables.collect());
    standalone.restart().await
}

fn uncached_gets_per_second(workload: &mut PreparedWorkload) -> anyhow::Result<f64> {
    let spec = workload.spec().clone();
    let mut probe = spec.clone();
    probe.connections = 1;
    probe.limit.operations = 9;
    let probe = workload.run_as(probe)?;
    ensure!(
        probe.p50_seconds * 1e3 >= f64::from(READ_DELAY_MS),
        "a lone GET took only {}, so the reads are not being delayed",
        format_time(probe.p50_seconds)
    );
    let summary = workload.run_as(spec)?;
    ensure_no_failures(&summary)?;
    Ok(summary.operations_per_second)
}

fn ensure_no_failures(summary: &Summary) -> anyhow::Result<()> {
    ensure!(
        summary.errors + summary.refused == 0,
        "requests failed: {summary:?}"
    );
    Ok(())
}

fn print_row(name: &str, [node, standalone]: [f64; 2], format: impl Fn(f64) -> String) {
    let ratio = node / standalone;
    println!(
        "| {name} | {} | {} | {ratio:.2} × |",
        format(node),
        format(standalone)
    );
}
