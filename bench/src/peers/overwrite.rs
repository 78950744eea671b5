//! `bench overwrite`: compares the rates of constant overwrites with the default deletion delay and without one.
//!
//! A store with spare space only retains what is overwritten. Once that space is used up, it also erases as fast as it writes, and a
//! busy store stays in that state. Both are measured. Erasing works behind the writes, so each turn follows a warm-up.

use super::stores::target;
use crate::compare::Comparison;
use crate::run::PreparedWorkload;
use crate::target::Target;
use crate::workload::{Spec, Workload};
use anyhow::{Context as _, ensure};
use clap::value_parser;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use ullage_admin_api::status::Status;
use ullage_integration::admin_json::Admin;
use ullage_integration::daemon::{NO_DELETION_DELAY, ready_deadline};
use ullage_integration::disks::{DiskStore, Medium};

const DISKS: usize = 4;
const KEYS: u64 = 256;
const FILL_TIMEOUT: Duration = Duration::from_secs(300);

struct Row {
    name: &'static str,
    object_bytes: u64,
    connections: usize,
    /// The size of each disk, if the spare space is used up before the rounds.
    capacity: Option<&'static str>,
}

const ROWS: [Row; 2] = [
    Row {
        name: "overwrite-64k",
        object_bytes: 64 << 10,
        connections: 32,
        capacity: None,
    },
    Row {
        name: "overwrite-1m-no-spare-space",
        object_bytes: 1 << 20,
        connections: 16,
        capacity: Some("2GiB"),
    },
];

#[derive(clap::Args)]
pub struct Options {
    /// Directory for the stores' data. It needs about 20 GiB of free space.
    #[arg(long)]
    pub directory: PathBuf,
    /// Number of rounds.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Duration of each store's turn in a round, and of the warm-up before it, in seconds.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
}

pub fn measure(options: &Options) -> anyhow::Result<Vec<Comparison>> {
    super::use_directory(&options.directory)?;
    let runtime = tokio::runtime::Runtime::new().context("cannot start the Tokio runtime")?;
    let measure_row = |row: &Row| {
        let (retaining, with) = runtime.block_on(start("14 days", row, None))?;
        let (_erasing, without) = runtime.block_on(start("no delay", row, Some(NO_DELETION_DELAY)))?;
        let mut spec = Spec::new(Workload::Overwrite, row.object_bytes, row.connections);
        spec.keys = KEYS;
        spec.limit.time = Duration::from_secs(options.seconds);
        let mut with = PreparedWorkload::new(&with, &spec, row.name)?;
        let mut without = PreparedWorkload::new(&without, &spec, row.name)?;
        if row.capacity.is_some() {
            use_up_spare_space(&mut with, &retaining.admin(0))?;
        }
        Comparison::of_turns(
            row.name,
            &mut with,
            Some(&mut without),
            options.rounds,
            |workload| {
                workload.run()?;
                workload.run()
            },
        )
    };
    ROWS.iter().map(measure_row).collect()
}

async fn start(label: &str, row: &Row, flag: Option<&str>) -> anyhow::Result<(DiskStore, Target)> {
    let mut store = DiskStore::plan(1, &[Medium::Directory; DISKS])?.context("cannot create the disks")?;
    let arguments = &mut store.machine(0).arguments;
    if let Some(capacity) = row.capacity {
        for disk in arguments.iter_mut().filter(|it| it.starts_with("--disk=")) {
            disk.extend([",capacity=", capacity]);
        }
    }
    arguments.extend(flag.map(str::to_owned));
    store.start().await?;
    store.admin(0).wait_until_healthy(ready_deadline()).await?;
    let pid = store.machine(0).daemon.pid()?;
    let mut target = target(&store.s3(0), vec![pid], store.nodes.directory());
    label.clone_into(&mut target.label);
    Ok((store, target))
}

fn use_up_spare_space(workload: &mut PreparedWorkload, admin: &Admin) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        workload.run()?;
        let status: Status = admin.get("/v1/status")?;
        if status.undo.is_some_and(|undo| undo.limited_by == "erasure") {
            return Ok(());
        }
        ensure!(
            started.elapsed() < FILL_TIMEOUT,
            "the store has erased nothing early"
        );
    }
}
