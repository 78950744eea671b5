//! `bench spinning`: counts the seeks, flushes and busy time that stores cause on [modelled disks](crate::modelled_disk).
//!
//! Every row starts its own stores on new disks, and prints its figures as soon as it has them. The rows that watch idle stores take
//! minutes but almost no CPU, so they run on their own threads beside the others. A row that fails does not stop the rest.

mod churn;
pub mod idle;
mod layouts;
mod metadata;
mod objects;
mod repair;
mod scans;
mod segments;
mod subjects;
mod transfers;

use crate::modelled_disk::{self, stop_signal};
use crate::peers::rows::Setup;
use crate::peers::stores::Product;
use anyhow::{anyhow, ensure};
use clap::ValueEnum as _;
use futures::FutureExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use ullage_model::units::parse_bytes;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
/// How long to wait for a store's background work.
const TIMEOUT: Duration = Duration::from_secs(900);

#[derive(clap::Args)]
pub struct Options {
    /// Directory for the mount points, and for the files that are not on a modelled disk.
    #[arg(long)]
    directory: PathBuf,
    /// The rows to measure [default: all rows].
    #[arg(long, value_delimiter = ',')]
    rows: Vec<Row>,
    /// The stores for the rows six-disks, three-nodes, get and idle [default: Ullage, with Garage for idle and otherwise MinIO].
    #[arg(long, value_delimiter = ',')]
    stores: Vec<Product>,
    /// Directory with the programs minio, weed and garage.
    #[arg(long, default_value = "target/peers/bin")]
    programs: PathBuf,
    /// The amount of data in a row, at least 128 MiB. Fixed costs weigh more in a smaller run.
    #[arg(long, default_value = "512MiB", value_parser = parse_bytes)]
    size: u64,
    /// How long idle stores are watched, in seconds. They first rest for half that time, and at least 45 seconds.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..))]
    idle_seconds: u64,
    #[command(flatten)]
    disk: modelled_disk::Settings,
}

impl Options {
    /// Returns how long a store is idle before it is watched, so that work that follows a start or an upload is not counted.
    fn settle_time(&self) -> Duration {
        Duration::from_secs((self.idle_seconds / 2).max(45))
    }

    fn stores_or_ullage_and(&self, peer: Product) -> Vec<Product> {
        match self.stores.is_empty() {
            true => vec![Product::Ullage, peer],
            false => self.stores.clone(),
        }
    }
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Row {
    /// Large PUTs, occasional small PUTs and cold GETs on one node with six disks.
    SixDisks,
    /// The same on three nodes with four disks each.
    ThreeNodes,
    /// Conversion from 4+2 to 3+2 on one node with six disks.
    Convert,
    /// Flushes per PUT of 16 MiB on a single disk, and seeks per cold GET of those objects.
    Get,
    /// The same, with Ullage's metadata on the modelled disk too.
    OneDisk,
    /// Seeks per cold GET of 64 and 256 KiB, on one node with six disks and on three nodes with four each.
    SmallGet,
    /// Repair of 16 MiB objects, without clients and beside one.
    RepairLarge,
    /// Repair of 128 KiB objects.
    RepairSmall,
    /// Repair of 16 MiB objects at 4+2.
    RepairErasure,
    /// Seeks of a scrub, for large and small objects.
    Scrub,
    /// Rebuilding a vendor's index from its device.
    Rebuild,
    /// Rejected PUTs and fragmentation while objects are replaced on a disk that is 85% full.
    Churn,
    /// The cost of a listing after 10,000 deletions.
    Listing,
    /// The syncs of other requests that a HEAD waits for.
    Head,
    /// The CPU time of an idle vendor with 30,000 segments.
    Segments,
    /// Writes, flushes and CPU time of an idle standalone store.
    Idle,
    /// Requests to the data disks of an idle node.
    IdleDisks,
}

pub fn run(options: &Options) -> anyhow::Result<()> {
    ensure!(
        options.size >= 128 * MIB,
        "--size must be at least 128MiB, which is one object for each of 8 clients"
    );
    ensure!(
        rustix::process::geteuid().is_root(),
        "modelled disks need loop devices; run this command as root"
    );
    crate::peers::use_directory(&options.directory)?;
    let rows = if options.rows.is_empty() {
        Row::value_variants()
    } else {
        &options.rows
    };
    let (idle, busy): (Vec<Row>, Vec<Row>) = rows
        .iter()
        .partition(|row| matches!(row, Row::Segments | Row::Idle | Row::IdleDisks));
    println!("| on modelled disks | store | result | details |\n|---|---|---|---|");
    let failures = std::thread::scope(|scope| {
        let groups = idle.chunks(1).chain([busy.as_slice()]);
        let threads: Vec<_> = groups
            .map(|rows| scope.spawn(move || run_rows(options, rows)))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| anyhow!("a row panicked"))?)
            .collect::<anyhow::Result<Vec<_>>>()
    })?;
    let Some(failures) = failures.into_iter().collect::<Option<Vec<_>>>() else {
        // Everything has been removed by now. An error would print the stores' logs.
        std::process::exit(130);
    };
    let failures = failures.concat();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Returns the errors of the rows that failed, or `None` after a signal.
fn run_rows(options: &Options, rows: &[Row]) -> anyhow::Result<Option<Vec<String>>> {
    crate::runtime(1)?.block_on(async {
        let mut stopped = std::pin::pin!(stop_signal()?);
        let mut failures = Vec::new();
        for &row in rows {
            let started = Instant::now();
            let result = tokio::select! {
                biased;
                () = &mut stopped => return Ok(None),
                result = measure(options, row) => result,
            };
            let outcome = if result.is_ok() { "took" } else { "failed after" };
            eprintln!("{row:?} {outcome} {:.0?}", started.elapsed());
            failures.extend(result.err().map(|error| format!("{row:?} failed: {error:#}")));
        }
        Ok(stopped.now_or_never().is_none().then_some(failures))
    })
}

fn measure(options: &Options, row: Row) -> futures::future::LocalBoxFuture<'_, anyhow::Result<()>> {
    match row {
        Row::SixDisks => layouts::measure(options, Setup::SixDisks).boxed_local(),
        Row::ThreeNodes => layouts::measure(options, Setup::ThreeNodes).boxed_local(),
        Row::Convert => layouts::convert(options).boxed_local(),
        Row::Get => transfers::measure(options).boxed_local(),
        Row::OneDisk => transfers::with_metadata(options).boxed_local(),
        Row::SmallGet => layouts::small_gets(options).boxed_local(),
        Row::RepairLarge => repair::large(options).boxed_local(),
        Row::RepairSmall => repair::small(options).boxed_local(),
        Row::RepairErasure => repair::erasure(options).boxed_local(),
        Row::Scrub => scans::scrub(options).boxed_local(),
        Row::Rebuild => scans::rebuild(options).boxed_local(),
        Row::Churn => churn::measure(options).boxed_local(),
        Row::Listing => metadata::listing().boxed_local(),
        Row::Head => metadata::head(options).boxed_local(),
        Row::Segments => segments::measure(options).boxed_local(),
        Row::Idle => idle::standalone(options).boxed_local(),
        Row::IdleDisks => idle::data_disks(options).boxed_local(),
    }
}

fn report(name: &str, store: Product, result: f64, details: &str) {
    let decimals = usize::from(result < 100.0) + usize::from(result < 10.0);
    println!("| {name} | {} | {result:.decimals$} | {details} |", store.name());
}

fn describe(counts: modelled_disk::Counts) -> String {
    format!(
        "{} seeks, {} flushes, {:.1} MiB read, {:.1} MiB written, busy for {:.2} s",
        counts.seeks,
        counts.flushes,
        mib(counts.read_bytes),
        mib(counts.written_bytes),
        counts.busy_seconds()
    )
}

fn mib(bytes: u64) -> f64 {
    bytes as f64 / MIB as f64
}

fn gib(bytes: u64) -> f64 {
    bytes as f64 / GIB as f64
}
