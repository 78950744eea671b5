//! The benchmark: an S3 load generator with low client overhead. It compares two endpoints in interleaved
//! rounds, runs the workloads of the published table, and prints the machine's own limits alongside the
//! results.
//!
//! Requests are signed with `UNSIGNED-PAYLOAD` and sent over plain HTTP. Sockets use `TCP_NODELAY`, and
//! `TCP_QUICKACK` is set again before each response. Otherwise some servers wait 40 ms for a delayed ACK,
//! which would skew a comparison against them.

mod arguments;
mod baseline_server;
mod client;
mod commits;
mod compare;
mod disk;
mod erasure;
mod garage;
mod links;
mod load;
mod modelled_disk;
mod node;
mod objects;
mod peers;
mod repair;
mod report;
mod restore;
mod run;
mod spinning;
mod stats;
mod table;
mod target;
mod vendors;
mod workload;

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use clap::Parser as _;
use ullage_integration::cluster::{AgentPlan, Cluster, Placement, Plan};
use ullage_integration::daemon::with_logs_on_failure;
use ullage_integration::process::disk_bytes;

use arguments::{Cli, Commands, Endpoints, Links, Only, Output};
use baseline_server::BaselineServer;
use compare::Comparison;
use garage::Garage;
use links::plain_tcp;
use links::report::Outcome;
use links::scenario::Scenario;
use report::{Report, format_time};
use run::PreparedWorkload;
use stats::median;
use target::Target;
use workload::{Spec, Workload, format_size};

fn main() -> anyhow::Result<()> {
    let command = Cli::parse().command;
    with_logs_on_failure(|| run(command))
}

fn run(command: Commands) -> anyhow::Result<()> {
    match command {
        Commands::Run { target, load, output } => {
            let row = Comparison::measure(&load.name(), &target, None, &load.spec()?, 1, false)?;
            finish(&output, target.data.as_deref(), vec![row])
        }
        Commands::Compare {
            endpoints,
            load,
            output,
        } => {
            let spec = load.spec()?;
            let Endpoints { a, b, rounds, keep } = &endpoints;
            let row = Comparison::measure(&load.name(), a, b.as_ref(), &spec, *rounds, *keep)?;
            finish(&output, a.data.as_deref(), vec![row])
        }
        Commands::Table {
            endpoints,
            rows,
            seconds,
            threads,
            verify,
            output,
        } => {
            let measured = measure_table(&endpoints, &rows, seconds, threads, verify)?;
            finish(&output, endpoints.a.data.as_deref(), measured)
        }
        Commands::Cluster {
            directory,
            garage,
            garage_fsync,
            rows,
            rounds,
            seconds,
            threads,
            output,
        } => {
            std::fs::create_dir_all(&directory).context("cannot create the data directory")?;
            // Both systems must store their data on the same disk. An error only means that the directory was
            // already set.
            let _ = tempfile::env::override_temp_dir(&directory);
            let runtime = tokio::runtime::Runtime::new().context("cannot start the Tokio runtime")?;
            let mut cluster = runtime.block_on(Cluster::start(three_vendors()))?;
            let layout = garage::Layout {
                copies: 3,
                has_gateway: false,
                fsync: garage_fsync,
            };
            let garage = garage
                .map(|program| Garage::start(&program, &directory, layout))
                .transpose()?;
            let endpoints = Endpoints {
                a: Target::from_cluster(&mut cluster)?,
                b: garage.as_ref().map(Garage::target),
                rounds,
                keep: false,
            };
            let mut measured = measure_table(&endpoints, &rows, seconds, threads, false)?;
            for row in &mut measured {
                row.goal = table::cluster_goal(&row.name).map(str::to_owned);
            }
            finish(&output, Some(&directory), measured)
        }
        Commands::Vendors(options) => vendors::run(&options),
        Commands::Repair {
            directory,
            size,
            seconds,
            json,
        } => {
            std::fs::create_dir_all(&directory).context("cannot create the data directory")?;
            // An error only means that the directory was already set.
            let _ = tempfile::env::override_temp_dir(&directory);
            let runtime = tokio::runtime::Runtime::new().context("cannot start the Tokio runtime")?;
            let measured =
                runtime.block_on(repair::measure(&directory, size, Duration::from_secs(seconds)))?;
            match json {
                true => println!("{}", serde_json::to_string_pretty(&measured)?),
                false => print!("{}", measured.text()),
            }
            Ok(())
        }
        Commands::Commits {
            directory,
            etcd,
            only,
            seconds,
            rounds,
            threads,
            clients,
            slow_sync,
            json,
        } => {
            let time = Duration::from_secs(seconds);
            let options = commits::Options {
                directory,
                etcd: (only != Some(Only::Ullage)).then_some(etcd),
                ullage: only != Some(Only::Etcd),
                time,
                rounds,
                clients,
                slow_sync: slow_sync.map(Duration::from_millis),
            };
            measure_commits(&options, threads, json)
        }
        Commands::Snapshot {
            directory,
            keys,
            threads,
            json,
        } => {
            let report = runtime(threads)?.block_on(commits::snapshot::measure(&directory, keys))?;
            match json {
                true => println!(
                    "{}",
                    serde_json::to_string_pretty(&report).context("cannot serialize the report as JSON")?
                ),
                false => println!("{}", report.text()),
            }
            Ok(())
        }
        Commands::Objects(options) => runtime(1)?.block_on(objects::run(&options)),
        Commands::Node(options) => node::run(&options),
        Commands::Load(options) => load::run(&options),
        Commands::Peers(options) => peers::run(&options),
        Commands::Spinning(options) => spinning::run(&options),
        Commands::SpinningDisk(options) => runtime(1)?.block_on(modelled_disk::server::run(&options)),
        Commands::Mirror { options, output } => finish(
            &output,
            Some(&options.directory),
            peers::mirror::measure(&options)?,
        ),
        Commands::Backup { options, output } => finish(
            &output,
            Some(&options.directory),
            peers::backup::measure(&options)?,
        ),
        Commands::Overwrite { options, output } => finish(
            &output,
            Some(&options.directory),
            peers::overwrite::measure(&options)?,
        ),
        Commands::Restore(options) => runtime(1)?.block_on(restore::run(&options)),
        Commands::Import(options) => runtime(2)?.block_on(peers::import::run(&options)),
        Commands::Erasure(options) => erasure::run(&options),
        Commands::Links(options) => runtime(2)?.block_on(measure_links(&options)),
        Commands::Disk { directory, output } => {
            let output = Output {
                disk_directory: Some(directory),
                ..output
            };
            finish(&output, None, Vec::new())
        }
        Commands::Baseline { listen, seed } => {
            let runtime = tokio::runtime::Runtime::new().context("cannot start the Tokio runtime")?;
            runtime.block_on(async {
                let server =
                    BaselineServer::start(listen, baseline_server::Options { seed, etags: false }).await?;
                println!("listening on http://{}", server.address);
                tokio::signal::ctrl_c().await.context("cannot wait for Ctrl-C")
            })
        }
        Commands::Start {
            address,
            rounds,
            command,
        } => measure_start(address, rounds, &command),
        Commands::DiskRatio {
            target,
            objects,
            size,
            connections,
        } => disk_ratio(&target, objects, size, connections),
    }
}

/// Three vendors with one device each, and three copies of each chunk.
/// The rounds delete their objects, which must leave the disk as they do in the store that is compared.
fn three_vendors() -> Plan {
    let agent = AgentPlan {
        devices: 1,
        device_capacity: 16 << 30,
        ..AgentPlan::default()
    };
    Plan {
        metads: 3,
        agents: vec![agent; 3],
        gateways: 1,
        copies: 3,
        ..Plan::default()
    }
    .without_deletion_delay()
}

fn measure_table(
    endpoints: &Endpoints,
    names: &[String],
    seconds: u64,
    threads: usize,
    verify: bool,
) -> anyhow::Result<Vec<Comparison>> {
    let rows = table::rows(seconds);
    for name in names {
        let known: Vec<&str> = rows.iter().map(|row| row.name).collect();
        ensure!(
            known.contains(&name.as_str()),
            "unknown row {name}; choose from {}",
            known.join(", ")
        );
    }
    let mut measured = Vec::new();
    for mut row in rows
        .into_iter()
        .filter(|row| names.is_empty() || names.iter().any(|name| name == row.name))
    {
        eprintln!("{} …", row.name);
        row.spec.threads = threads;
        row.spec.verify = verify;
        let Endpoints { a, b, rounds, keep } = endpoints;
        let mut comparison = Comparison::measure(row.name, a, b.as_ref(), &row.spec, *rounds, *keep)?;
        comparison.goal = Some(row.goal.to_owned());
        measured.push(comparison);
    }
    Ok(measured)
}

fn finish(output: &Output, data: Option<&Path>, rows: Vec<Comparison>) -> anyhow::Result<()> {
    let directory = output
        .disk_directory
        .as_deref()
        .or(data)
        .unwrap_or(Path::new("."));
    let sizes = [4 << 10, 64 << 10, 128 << 10, 1 << 20, 16 << 20];
    let report = Report {
        disk: disk::measure(directory, &sizes, Duration::from_secs(1))?,
        rows,
    };
    if output.json {
        println!(
            "{}",
            serde_json::to_string_pretty(&report).context("cannot serialize the report as JSON")?
        );
    } else {
        println!("{}", report.table());
    }
    let failures: u64 = report
        .rows
        .iter()
        .flat_map(|row| row.a.iter().chain(&row.b))
        .map(|summary| summary.errors)
        .sum();
    ensure!(failures == 0, "{failures} operations failed");
    Ok(())
}

fn runtime(threads: usize) -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads.max(1))
        .enable_all()
        .build()
        .context("cannot start the Tokio runtime")
}

fn measure_commits(options: &commits::Options, threads: usize, json: bool) -> anyhow::Result<()> {
    let report = runtime(threads)?.block_on(commits::measure(options))?;
    match json {
        true => println!(
            "{}",
            serde_json::to_string_pretty(&report).context("cannot serialize the report as JSON")?
        ),
        false => println!("{}", report.table()),
    }
    Ok(())
}

async fn measure_links(options: &Links) -> anyhow::Result<()> {
    let scenarios = Scenario::select(&options.scenarios)?;
    if let Some(reason) = Placement::Namespaces.unavailable() {
        bail!("cannot emulate network links: {reason}");
    }
    if options.plain_tcp {
        println!("{}", plain_tcp::TABLE_HEADING);
        let mut measured = Vec::new();
        for line in scenarios.iter().flat_map(Scenario::distinct_links) {
            if !measured.contains(&line) {
                println!("{}", plain_tcp::table_row(line).await?);
                measured.push(line);
            }
        }
        return Ok(());
    }
    println!("{}", links::report::TABLE_HEADING);
    let (mut missed, mut requests_failed) = (Vec::new(), false);
    for mut scenario in scenarios {
        scenario.object_bytes = options.size.unwrap_or(scenario.object_bytes);
        let mut rounds = Vec::new();
        for _ in 0..options.rounds {
            rounds.push(links::measure(&scenario).await.context(scenario.name)?);
        }
        let outcome = Outcome { scenario, rounds };
        println!("{}", outcome.table_row());
        requests_failed |= outcome.failures() != (0, 0);
        if !outcome.missed_goals().is_empty() {
            missed.push(outcome.scenario.name);
        }
    }
    let message = format!("these scenarios missed their goals: {}", missed.join(", "));
    // Returning an error also prints the services' logs, which are only useful if a request failed.
    ensure!(!requests_failed, message);
    if !missed.is_empty() {
        eprintln!("{message}");
        std::process::exit(1);
    }
    Ok(())
}

fn measure_start(address: SocketAddr, rounds: u32, command: &[String]) -> anyhow::Result<()> {
    let Some((program, arguments)) = command.split_first() else {
        bail!("no server command was given")
    };
    let mut times = Vec::new();
    for round in 0..rounds {
        let started = Instant::now();
        let mut child = Command::new(program)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .with_context(|| format!("cannot start {program}"))?;
        let responded = wait_for_response(address, started + Duration::from_secs(60), &mut child);
        let time = started.elapsed();
        child.kill().context("cannot stop the server")?;
        child.wait().context("cannot wait for the server to exit")?;
        responded?;
        println!("round {}: {}", round + 1, format_time(time.as_secs_f64()));
        times.push(time.as_secs_f64());
    }
    println!("median: {}", format_time(median(&times)));
    Ok(())
}

/// Waits for any HTTP response other than 503. A rejection of the unsigned request counts as a response.
fn wait_for_response(
    address: SocketAddr,
    deadline: Instant,
    child: &mut std::process::Child,
) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the Tokio runtime")?;
    loop {
        let status = runtime.block_on(ullage_integration::http1::http_status(address, "/"));
        if status.is_ok_and(|status| status != 503) {
            return Ok(());
        }
        ensure!(
            child
                .try_wait()
                .context("cannot check whether the server is running")?
                .is_none(),
            "the server exited before it responded"
        );
        ensure!(
            Instant::now() < deadline,
            "timed out waiting for the server to respond"
        );
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn disk_ratio(target: &Target, objects: u64, size: u64, connections: usize) -> anyhow::Result<()> {
    let data = target.data.clone().context("the target must include data=DIR")?;
    let mut spec = Spec::new(Workload::Put, size, connections);
    spec.limit.operations = objects;
    spec.limit.time = Duration::from_secs(24 * 3600);
    let before = disk_bytes(&data);
    let summary = PreparedWorkload::new(target, &spec, "disk-ratio")?.run()?;
    let after = disk_bytes(&data);
    let user_bytes = (summary.operations * size) as f64;
    println!(
        "{} objects of {}: {} bytes on disk before, {} after, {:.2} per byte of user data ({} errors)",
        summary.operations,
        format_size(size),
        before,
        after,
        after.saturating_sub(before) as f64 / user_bytes.max(1.0),
        summary.errors
    );
    Ok(())
}
