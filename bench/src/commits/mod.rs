//! Compares commits and linearizable reads on a three-node metadata service with a three-node etcd cluster on
//! the same machine. The two run in interleaved rounds and take turns going first, and ratios are computed
//! per round.
//!
//! Both write 300 bytes of key and value per commit, and both fsync their logs. Ullage is called the way a
//! gateway calls it, so concurrent calls share requests. etcd is called the way its own clients call it: with
//! unary calls over several HTTP/2 connections to its leader.

pub mod etcd;
pub mod grpc;
pub mod metad;
pub mod snapshot;

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde::Serialize;
use ullage_integration::latencies::Latencies;
use ullage_integration::process::{processor_time, processor_times};

use crate::disk::{self, DiskBaseline};
use crate::report::{format_rate, format_time};
use crate::stats::{Counts, Summary, median};

/// The combined size of an etcd key and value, and the size of a whole Ullage command.
pub const COMMAND_BYTES: usize = 300;
/// Connections to etcd's leader, shared by all clients.
pub const CONNECTIONS: usize = 8;
/// The number of distinct keys that are written and read.
pub const KEYS: u64 = 100_000;
/// The initial part of a run, which is not measured.
const WARM_UP: Duration = Duration::from_millis(500);
/// A client stops after this many failures.
const MAX_FAILURES: u64 = 100;

/// A replicated store under load.
pub trait Service: Send + Sync + 'static {
    fn label(&self) -> &'static str;
    fn pids(&self) -> Vec<u32>;
    /// Commits one command.
    fn commit(&self, client: usize, number: u64) -> impl Future<Output = anyhow::Result<()>> + Send;
    /// Performs a linearizable read of one key.
    fn read(&self, client: usize, number: u64) -> impl Future<Output = anyhow::Result<()>> + Send;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    Commit,
    Read,
}

/// A row of the results table.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Row {
    pub operation: Operation,
    /// Concurrent clients, each with one request in flight.
    pub clients: usize,
    /// The target rate, as a multiple of etcd's.
    pub goal: f64,
}

/// The rows of the published table.
#[must_use]
pub fn rows() -> Vec<Row> {
    let row = |operation, clients, goal| Row {
        operation,
        clients,
        goal,
    };
    vec![
        row(Operation::Commit, 1, 1.5),
        row(Operation::Commit, 64, 3.0),
        row(Operation::Commit, 256, 4.0),
        row(Operation::Commit, 1024, 4.0),
        row(Operation::Read, 1024, 10.0),
    ]
}

/// The only row that runs when fsync is delayed. It has enough clients that some commit while others wait for
/// an fsync.
#[must_use]
pub fn slow_sync_rows() -> Vec<Row> {
    vec![Row {
        operation: Operation::Commit,
        clients: 64,
        goal: 2.0,
    }]
}

/// Returns a command prefix that delays each fsync of a node by `delay`. strace intercepts only the sync
/// calls, so everything else runs at full speed.
fn slow_sync_wrapper(delay: Duration) -> Vec<String> {
    let inject = format!("inject=fsync,fdatasync:delay_exit={}", delay.as_micros());
    let arguments = ["strace", "-D", "-f", "-qq", "--seccomp-bpf", "-o", "/dev/null"];
    let syscalls = ["-e", "trace=fsync,fdatasync", "-e", &inject];
    arguments
        .iter()
        .chain(&syscalls)
        .map(ToString::to_string)
        .collect()
}

#[derive(Clone, Debug)]
pub struct Options {
    /// The data directory for both services. It must be on the disk under test.
    pub directory: PathBuf,
    /// The etcd binary. If `None`, only Ullage's metadata service is measured.
    pub etcd: Option<PathBuf>,
    pub ullage: bool,
    /// The duration of each run, excluding the warm-up.
    pub time: Duration,
    /// Rounds per row.
    pub rounds: u32,
    /// Selects the rows with these client counts, or all rows if empty.
    pub clients: Vec<usize>,
    /// A delay added to every fsync on both etcd and Ullage nodes. If set, only one row runs.
    pub slow_sync: Option<Duration>,
}

/// The results of all rounds of one row.
#[derive(Clone, Debug, Serialize)]
pub struct RowResults {
    pub row: Row,
    /// Empty if Ullage was not measured.
    pub ullage: Vec<Summary>,
    pub etcd: Vec<Summary>,
    /// Ullage's rate divided by etcd's, for each round.
    pub ratios: Vec<f64>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub disk: Vec<DiskBaseline>,
    /// The delay that was added to every fsync on every node.
    pub slow_sync: Option<Duration>,
    pub rows: Vec<RowResults>,
}

/// Runs the selected rows. Fails if a service does not start or an operation fails.
pub async fn measure(options: &Options) -> anyhow::Result<Report> {
    std::fs::create_dir_all(&options.directory).context("cannot create the data directory")?;
    let disk = disk::measure(&options.directory, &[300, 4 << 10], Duration::from_secs(1))?;
    let wrapper = options.slow_sync.map(slow_sync_wrapper).unwrap_or_default();
    let etcd = match &options.etcd {
        Some(program) => {
            let etcd = etcd::Etcd::start(program, &options.directory, &wrapper).await?;
            Some(Arc::new(etcd))
        }
        None => None,
    };
    let metad = match options.ullage {
        true => Some(Arc::new(metad::Metad::start(&options.directory, &wrapper).await?)),
        false => None,
    };
    let mut measured = Vec::new();
    let rows = options.slow_sync.map_or_else(rows, |_| slow_sync_rows());
    for row in rows {
        if !options.clients.is_empty() && !options.clients.contains(&row.clients) {
            continue;
        }
        let mut result = RowResults {
            row,
            ullage: Vec::new(),
            etcd: Vec::new(),
            ratios: Vec::new(),
        };
        eprintln!("{:?}, {} clients …", row.operation, row.clients);
        for round in 0..options.rounds {
            result
                .round(round, metad.as_ref(), etcd.as_ref(), options.time)
                .await?;
        }
        measured.push(result);
    }
    Ok(Report {
        disk,
        slow_sync: options.slow_sync,
        rows: measured,
    })
}

impl RowResults {
    /// Runs the two services one after the other, so that they do not compete for CPU. They take turns going
    /// first.
    async fn round(
        &mut self,
        round: u32,
        ullage: Option<&Arc<metad::Metad>>,
        etcd: Option<&Arc<etcd::Etcd>>,
        time: Duration,
    ) -> anyhow::Result<()> {
        if round.is_multiple_of(2)
            && let Some(service) = ullage
        {
            self.ullage.push(run(service, self.row, time).await?);
        }
        if let Some(service) = etcd {
            self.etcd.push(run(service, self.row, time).await?);
        }
        if !round.is_multiple_of(2)
            && let Some(service) = ullage
        {
            self.ullage.push(run(service, self.row, time).await?);
        }
        if let (Some(ours), Some(theirs)) = (self.ullage.last(), self.etcd.last())
            && theirs.operations_per_second > 0.0
        {
            self.ratios
                .push(ours.operations_per_second / theirs.operations_per_second);
        }
        Ok(())
    }
}

async fn run<S: Service>(service: &Arc<S>, row: Row, time: Duration) -> anyhow::Result<Summary> {
    let begin = Instant::now() + WARM_UP;
    let end = begin + time;
    let mut clients = tokio::task::JoinSet::new();
    for client in 0..row.clients {
        let service = Arc::clone(service);
        clients.spawn(async move { work(&*service, client, row.operation, begin, end).await });
    }
    tokio::time::sleep_until(begin.into()).await;
    let server_before = processor_times(&service.pids())?;
    let client_before = processor_time(std::process::id())?;
    tokio::time::sleep_until(end.into()).await;
    let server = processor_times(&service.pids())?.saturating_sub(server_before);
    let client = processor_time(std::process::id())?.saturating_sub(client_before);
    let mut counts = Counts::default();
    while let Some(client_counts) = clients.join_next().await {
        counts.merge(client_counts.context("a client task failed")?);
    }
    let summary = Summary::new(service.label(), &counts, time, Some(server), client);
    ensure!(
        summary.errors == 0,
        "{} of {} operations failed on {}: {}",
        summary.errors,
        summary.operations,
        summary.target,
        summary.first_error.unwrap_or_default()
    );
    Ok(summary)
}

/// Runs one client's operations back to back, and counts those that complete between `begin` and `end`.
async fn work<S: Service>(
    service: &S,
    client: usize,
    operation: Operation,
    begin: Instant,
    end: Instant,
) -> Counts {
    let mut counts = Counts {
        latencies: Latencies::default(),
        ..Counts::default()
    };
    // Spread the clients' keys far apart, and use a different key for each operation.
    let mut number = (client as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    while counts.errors < MAX_FAILURES {
        number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let key = (number >> 33) % KEYS;
        let started = Instant::now();
        let result = match operation {
            Operation::Commit => service.commit(client, key).await,
            Operation::Read => service.read(client, key).await,
        };
        let now = Instant::now();
        match result {
            Ok(()) if now < begin => {}
            Ok(()) if now <= end => {
                counts.operations += 1;
                counts.latencies.record(now - started);
            }
            Ok(()) => break,
            Err(error) => {
                counts.errors += 1;
                counts.first_error.get_or_insert_with(|| format!("{error:#}"));
            }
        }
        if now >= end {
            break;
        }
    }
    counts
}

impl Report {
    /// Formats the medians over all rounds as a Markdown table.
    #[must_use]
    pub fn table(&self) -> String {
        let mut text = String::from("Disk, one thread, append and fdatasync:");
        for baseline in &self.disk {
            text.push_str(&format!(
                " {} bytes p50 {}, {};",
                baseline.write_bytes,
                format_time(baseline.p50_seconds),
                format_rate(baseline.writes_per_second, false)
            ));
        }
        if let Some(delay) = self.slow_sync {
            text.push_str(&format!(" every fsync on the nodes is delayed by {delay:?};"));
        }
        text.push_str("\n\n| clients | ullage | p50 | p99 | CPU | etcd | p50 | p99 | CPU | ratio | goal |\n");
        text.push_str("|---|---|---|---|---|---|---|---|---|---|---|\n");
        for measured in &self.rows {
            let name = match measured.row.operation {
                Operation::Commit => format!("{}", measured.row.clients),
                Operation::Read => format!("reads, {}", measured.row.clients),
            };
            let ratio = match measured.ratios.is_empty() {
                true => "–".to_owned(),
                false => format!("{:.2} ×", median(&measured.ratios)),
            };
            text.push_str(&format!(
                "| {name} |{}{} {ratio} | {} × |\n",
                cells(&measured.ullage),
                cells(&measured.etcd),
                measured.row.goal
            ));
        }
        text
    }
}

fn cells(rounds: &[Summary]) -> String {
    if rounds.is_empty() {
        return " – | – | – | – |".to_owned();
    }
    let middle = |of: fn(&Summary) -> f64| median(&rounds.iter().map(of).collect::<Vec<_>>());
    format!(
        " {} | {} | {} | {} |",
        format_rate(middle(|it| it.operations_per_second), false),
        format_time(middle(|it| it.p50_seconds)),
        format_time(middle(|it| it.p99_seconds)),
        format_time(middle(|it| it.server_seconds_per_operation.unwrap_or_default())),
    )
}
