//! Measures how the costs of a metadata node grow with the number of objects, and whether a new replica
//! catches up while writes continue. The nodes are processes of the real binary. Three vendors enrol and are
//! then killed, because they would report that the committed chunks were never sent to them.

pub mod writer;

use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use clap::{Args, value_parser};
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::latencies::Latencies;
use ullage_integration::process::{disk_bytes, processor_time};
use ullage_model::namespace::lookup::ListRequest;
use ullage_model::query::{Query, QueryResponse};

use crate::commits::metad::Metad;
use crate::commits::snapshot::read_metric;
use writer::Writer;

/// Keeps the killed vendors eligible for leases.
const VENDOR_SETTINGS: &str = "vendors.stale_ms = '100h'\nvendors.dead_ms = '200h'\nvendors.lost_after_ms = '200h'\n\
                               vendors.audits_per_day = 0";
const FIRST_ROW_OBJECTS: u64 = 1_000_000;
/// A row measures the last half of its objects, up to this many. Compactions come in bursts, so a short range
/// would not be representative.
const ROW_OBJECTS_MAX: u64 = 10_000_000;
const PAGES: u64 = 500;
const KEYS_PER_PAGE: usize = 1000;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Args, Debug)]
pub struct Options {
    /// Data directory for the nodes. Allow 1 GB per million objects.
    #[arg(long)]
    directory: PathBuf,
    /// Number of objects to store.
    #[arg(long, default_value_t = 50_000_000, value_parser = value_parser!(u64).range(10_000..))]
    objects: u64,
    /// Share of the objects that have a chunk with three copies. The others are stored inline.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(0..=100))]
    chunked_percent: u64,
    /// Commits per second while the new replica catches up.
    #[arg(long, default_value_t = 5000, value_parser = value_parser!(u32).range(500..))]
    join_rate: u32,
    /// A line for the nodes' settings files, such as 'metadata_memory = "2GiB"'. May be repeated.
    #[arg(long)]
    setting: Vec<String>,
}

/// Runs the benchmark, and prints each result as soon as it is known.
pub async fn run(options: &Options) -> anyhow::Result<()> {
    let mut metad = start(options).await?;
    let writer = Writer::new(&metad, options.chunked_percent).await?;
    println!(
        "| objects | commits/s | CPU per commit | longest pause | list page, p50 | p99 | cached, p50 | peak memory | tables |\n\
         |---|---|---|---|---|---|---|---|---|"
    );
    let (mut stored, mut size) = (0, options.objects.min(FIRST_ROW_OBJECTS));
    while stored < options.objects {
        let first = stored.max(size - ROW_OBJECTS_MAX.min(size / 2));
        writer.write(stored..first, None).await?;
        print_row(&metad, &writer, first..size).await?;
        (stored, size) = (size, options.objects.min(size * 10));
    }
    join_replica(&mut metad, options).await
}

async fn start(options: &Options) -> anyhow::Result<Metad> {
    std::fs::create_dir_all(&options.directory).context("cannot create the data directory")?;
    // An error only means that the directory was already set.
    let _ = tempfile::env::override_temp_dir(&options.directory);
    let vendor = AgentPlan {
        devices: 1,
        // The inline objects may take only 1/64 of a vendor that holds the backup.
        device_capacity: (1 << 30) + options.objects * 24_000,
        ..AgentPlan::default()
    };
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        agents: vec![vendor; 3],
        gateways: 1,
        copies: 3,
        metad_settings: format!("{VENDOR_SETTINGS}\n{}", options.setting.join("\n")),
        ..Plan::default()
    })
    .await?;
    cluster.gateways[0].stop().await?;
    cluster.agents.iter_mut().try_for_each(Node::kill)?;
    Metad::connect(cluster, 0).await
}

async fn print_row(metad: &Metad, writer: &Writer<'_>, serials: Range<u64>) -> anyhow::Result<()> {
    let node = &metad.cluster().metads[0];
    let pid = node.daemon.pid()?;
    metad.reset_pauses();
    let (started, cpu_before) = (Instant::now(), processor_time(pid)?);
    writer.write(serials.clone(), None).await?;
    let commits = (serials.end - serials.start) as f64;
    let rate = commits / started.elapsed().as_secs_f64();
    let cpu = processor_time(pid)?.saturating_sub(cpu_before).div_f64(commits);
    let pause = metad.take_longest_pause();
    let (pages, cached) = (list_pages(metad).await?, list_pages(metad).await?);
    println!(
        "| {serials:?} | {rate:.0} | {cpu:.1?} | {pause:.0?} | {:.2?} | {:.2?} | {:.2?} | {} MiB | {} MB |",
        pages.quantile(0.5),
        pages.quantile(0.99),
        cached.quantile(0.5),
        peak_memory_mib(node)?,
        disk_bytes(&node.data().join("state/db-1")) / 1_000_000,
    );
    Ok(())
}

/// Lists the same pages each time, from all over the bucket, one at a time.
async fn list_pages(metad: &Metad) -> anyhow::Result<Latencies> {
    let mut latencies = Latencies::default();
    for page in 0..PAGES {
        let request = ListRequest {
            bucket: metad.bucket(),
            prefix: String::new(),
            delimiter: String::new(),
            after: Some(writer::key(page)),
            limit: KEYS_PER_PAGE,
        };
        let started = Instant::now();
        let QueryResponse::List(page) = metad.query(Query::List(request)).await? else {
            bail!("unexpected response to a list query")
        };
        latencies.record(started.elapsed());
        ensure!(
            page.objects.len() == KEYS_PER_PAGE || page.next.is_none(),
            "a page is incomplete"
        );
    }
    Ok(latencies)
}

async fn join_replica(metad: &mut Metad, options: &Options) -> anyhow::Result<()> {
    let new = metad.nodes().add_metad()?;
    let replica = &mut metad.nodes().metads[new];
    replica.spawn()?;
    replica.daemon.wait_live(CATCH_UP_TIMEOUT).await?;
    let (leader, replica) = (&metad.cluster().metads[0], &metad.cluster().metads[new]);
    let metric =
        async |node: &Node, name: &str| read_metric(node, &format!("ullage_metad_raft_{name}")).await;
    let writer = Writer::new(metad, options.chunked_percent).await?;
    let (started, first_index) = (Instant::now(), metric(leader, "applied_index").await?);
    let mut log_bytes: f64 = 0.0;
    metad.reset_pauses();
    let caught_up = async {
        loop {
            let index = metric(leader, "applied_index").await?;
            log_bytes = log_bytes.max(metric(leader, "log_bytes").await?);
            tokio::time::sleep(Duration::from_millis(500)).await;
            if metric(replica, "applied_index").await? >= index {
                return anyhow::Ok(index - first_index);
            }
            ensure!(
                started.elapsed() < CATCH_UP_TIMEOUT,
                "the new replica did not catch up"
            );
        }
    };
    let commits = tokio::select! {
        commits = caught_up => commits?,
        result = writer.write(options.objects..u64::MAX, Some(options.join_rate)) => return result,
    };
    println!(
        "\nA new replica caught up in {:.0?} during {:.0} commits/s; the longest pause was {:.0?}.\n\
         Snapshots installed: {} ({:.0} MB). The leader's log grew to {:.0} MB.\n\
         Peak memory: {} MiB on the leader, {} MiB on the replica.",
        started.elapsed(),
        commits / started.elapsed().as_secs_f64(),
        metad.take_longest_pause(),
        metric(replica, "snapshot_received_seconds_count").await?,
        metric(replica, "snapshot_received_bytes_total").await? / 1e6,
        log_bytes / 1e6,
        peak_memory_mib(leader)?,
        peak_memory_mib(replica)?,
    );
    Ok(())
}

/// Returns the highest resident set size since the process started.
pub fn peak_memory_mib(node: &Node) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.daemon.pid()?))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.split_whitespace().next());
    Ok(kib.context("the process status has no VmHWM")?.parse::<u64>()? / 1024)
}
