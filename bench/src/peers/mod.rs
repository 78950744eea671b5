//! `bench peers`: compares Ullage with MinIO, SeaweedFS and Garage.
//!
//! All stores of a setup run at the same time, and take turns in each round, because the machine's speed drifts. The file system is
//! synced before each turn, so that no store pays for the writes that another one left in the page cache. No objects are deleted
//! until a setup ends, for the same reason.

mod aws_cli;
pub mod backup;
mod chart;
mod disk_limit;
mod encryption;
pub mod import;
pub mod mirror;
pub mod overwrite;
mod results;
pub mod rows;
pub mod stores;

use crate::run::PreparedWorkload;
use crate::stats::Summary;
use crate::workload::{Limit, Spec, Workload};
use anyhow::{Context as _, bail, ensure};
use clap::ValueEnum as _;
use results::{Results, RowResult, StoreResult};
use rows::{Method, Row, Setup};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stores::{Product, Store};
use tokio::runtime::Runtime;
use ullage_integration::process::visit_files;

#[derive(clap::Args)]
pub struct Options {
    /// Directory for the stores' data. It needs about 40 GiB of free space for three rounds.
    #[arg(long)]
    directory: PathBuf,
    /// Directory with the programs minio, weed and garage.
    #[arg(long, default_value = "target/peers/bin")]
    programs: PathBuf,
    /// Path of the AWS CLI.
    #[arg(long, default_value = "target/test-tools/venv/bin/aws")]
    aws: PathBuf,
    /// The setups to measure.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "six-disks,three-nodes,single,one-client,replicated,remote,erasure,single-encrypted,erasure-encrypted"
    )]
    setups: Vec<Setup>,
    /// The stores to measure.
    #[arg(long, value_delimiter = ',', default_value = "ullage,minio,seaweedfs,garage")]
    stores: Vec<Product>,
    /// Run only the rows whose names contain one of these texts, such as "GET 16" [default: all rows].
    #[arg(long, value_delimiter = ',')]
    rows: Vec<String>,
    /// Another `ullage` binary, such as an earlier release, which takes turns with the stores [default: none].
    #[arg(long, conflicts_with = "results")]
    baseline: Option<PathBuf>,
    /// Number of rounds.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Duration of each store's turn in a round, in seconds.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// JSON file for the result of every round. If it exists, it keeps the rows that are not measured again [default: none].
    #[arg(long)]
    results: Option<PathBuf>,
    /// SVG file for a chart of the results [default: none].
    #[arg(long)]
    chart: Option<PathBuf>,
}

pub fn run(options: &Options) -> anyhow::Result<()> {
    let is_selected =
        |row: &Row| options.rows.is_empty() || options.rows.iter().any(|text| row.name().contains(text));
    ensure!(
        options
            .setups
            .iter()
            .any(|setup| setup.rows().iter().any(is_selected)),
        "--rows matches no row of these setups"
    );
    ensure!(
        options.results.as_ref().is_none_or(|file| !file.exists())
            || Product::value_variants()
                .iter()
                .all(|it| options.stores.contains(it)),
        "with --stores, the other stores' figures in --results would be lost; choose a new file"
    );
    use_directory(&options.directory)?;
    let runtime = Runtime::new().context("cannot start the Tokio runtime")?;
    let mut results = match &options.results {
        Some(file) if file.exists() => Results::read(file)?,
        _ => Results::default(),
    };
    if options.rows.is_empty() && options.setups.contains(&Setup::Single) {
        eprintln!("Measuring the disk");
        results.disk = disk_limit::measure(options.rounds)?;
    }
    for &setup in &options.setups {
        let rows: Vec<Row> = setup.rows().into_iter().filter(is_selected).collect();
        let mut subjects = Vec::new();
        for product in options
            .stores
            .iter()
            .filter(|it| it.supports(setup) && !rows.is_empty())
        {
            eprintln!("{}: starting {}", setup.title(), product.name());
            let store = runtime.block_on(product.start(setup, &options.programs))?;
            subjects.push(Subject {
                store,
                objects: BTreeMap::new(),
            });
        }
        if let Some(binary) = options.baseline.as_ref().filter(|_| !rows.is_empty()) {
            subjects.push(Subject {
                store: runtime.block_on(stores::baseline(setup, binary))?,
                objects: BTreeMap::new(),
            });
        }
        for subject in &mut subjects {
            subject.age(&runtime, &rows)?;
        }
        for subject in &subjects {
            runtime.block_on(subject.store.wait_until_idle())?;
        }
        for row in rows {
            let result = measure(options, setup, &row, &mut subjects)?;
            eprint!("{}", result.table_row());
            results.insert(result);
            if let Some(file) = &options.results {
                write(file, &results.to_json()?)?;
            }
        }
    }
    print!("{}", results.tables());
    options
        .chart
        .iter()
        .try_for_each(|file| write(file, &chart::svg(&results)))
}

/// Makes the stores keep their data in `directory`.
pub fn use_directory(directory: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(directory).context("cannot create the data directory")?;
    // An error only means that the directory was already set.
    let _ = tempfile::env::override_temp_dir(&directory.canonicalize()?);
    Ok(())
}

fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}

fn measure(
    options: &Options,
    setup: Setup,
    row: &Row,
    subjects: &mut [Subject],
) -> anyhow::Result<RowResult> {
    let mut stores = Vec::new();
    for subject in &mut *subjects {
        let name = subject.store.target.label.clone();
        subject
            .prepare(row)
            .with_context(|| format!("cannot prepare {} on {name}", row.name()))?;
        stores.push(StoreResult {
            name,
            ..StoreResult::default()
        });
    }
    for round in 0..usize::from(options.rounds) {
        for turn in 0..subjects.len() {
            let at = (round + turn) % subjects.len();
            rustix::fs::syncfs(File::open(&options.directory)?).context("cannot sync the file system")?;
            let summary = subjects[at].run(options, row).and_then(without_errors);
            let summary = summary.with_context(|| format!("{} failed on {}", row.name(), stores[at].name))?;
            subjects[at].store.check_running()?;
            stores[at].record(&summary, row);
        }
    }
    Ok(RowResult {
        setup,
        name: row.name(),
        in_bytes: row.is_in_bytes(),
        stores,
    })
}

fn without_errors(summary: Summary) -> anyhow::Result<Summary> {
    if let Some(error) = &summary.first_error {
        bail!("{} requests failed, the first with: {error}", summary.errors);
    }
    if summary.refused > 0 {
        eprintln!(
            "{} rejected {} requests with status 503; they do not count",
            summary.target, summary.refused
        );
    }
    ensure!(summary.operations > 0, "no request succeeded");
    Ok(summary)
}

/// A store and the objects in it, by their size.
struct Subject {
    store: Store,
    objects: BTreeMap<u64, PreparedWorkload>,
}

impl Subject {
    /// Uploads the small objects that `rows` read, and restarts Ullage. It then reads their metadata from its tables, as an aged store
    /// does, and not from the memtable.
    fn age(&mut self, runtime: &Runtime, rows: &[Row]) -> anyhow::Result<()> {
        let is_small = |row: &&Row| row.workload.needs_objects() && !row.is_in_bytes();
        let small = Vec::from_iter(rows.iter().filter(is_small));
        for row in &small {
            self.prepare(row)?;
        }
        if !small.is_empty() && runtime.block_on(self.store.restart())? {
            for objects in self.objects.values_mut() {
                objects.set_pids(&self.store.target.pids);
                read_all(objects)?;
            }
        }
        Ok(())
    }

    /// Uploads the objects that `row` reads, unless an earlier row has.
    fn prepare(&mut self, row: &Row) -> anyhow::Result<()> {
        if let Entry::Vacant(entry) = self.objects.entry(row.size) {
            let objects = entry.insert(PreparedWorkload::new(&self.store.target, &row.spec(0), "peers")?);
            if row.workload.needs_objects() {
                read_all(objects)?;
            }
        }
        Ok(())
    }

    fn run(&mut self, options: &Options, row: &Row) -> anyhow::Result<Summary> {
        let objects = self
            .objects
            .get_mut(&row.size)
            .context("the row was not prepared")?;
        match row.method {
            Method::AwsCli => {
                return aws_cli::copy(&options.aws, &self.store.target, row, &objects.first_key());
            }
            Method::Cold => evict(self.store.target.data.as_deref().context("no data directory")?)?,
            Method::Warm => {}
        }
        objects.run_as(row.spec(options.seconds))
    }
}

/// Verifies the objects, and warms the caches.
fn read_all(objects: &mut PreparedWorkload) -> anyhow::Result<()> {
    let spec = objects.spec().clone();
    let limit = Limit {
        operations: spec.keys,
        time: Duration::from_secs(600),
    };
    let read_all = Spec {
        workload: Workload::Get,
        in_order: true,
        verify: true,
        limit,
        ..spec
    };
    without_errors(objects.run_as(read_all)?).map(drop)
}

/// Drops the store's files from the page cache. Its own caches, and those of a hypervisor, stay warm.
pub fn evict(directory: &Path) -> anyhow::Result<()> {
    let mut files = Vec::new();
    visit_files(directory, &mut |path| files.push(path.to_owned()));
    for path in files.iter().filter(|path| path.is_file()) {
        match File::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            file => rustix::fs::fadvise(file?, 0, None, rustix::fs::Advice::DontNeed)?,
        }
    }
    Ok(())
}
