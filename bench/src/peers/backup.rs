//! `bench backup`: compares PUT rates with and without the metadata backup on vendors.
//!
//! The backup works behind the writes. Each turn therefore follows a warm-up, from which it inherits about as much work as it
//! leaves behind, and the other store's turn starts only when the backup has caught up.

use super::stores::target;
use crate::compare::Comparison;
use crate::run::PreparedWorkload;
use crate::target::Target;
use crate::workload::{Spec, Workload};
use anyhow::Context as _;
use clap::value_parser;
use std::path::PathBuf;
use std::time::Duration;
use ullage_integration::admin_json::Admin;
use ullage_integration::daemon::{NO_DELETION_DELAY, ready_deadline};
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::vendor_backup::wait_for_backup;

/// The name, the object size and the number of connections.
const ROWS: [(&str, u64, usize); 2] = [("put-4k", 4 << 10, 64), ("put-1m", 1 << 20, 16)];

#[derive(clap::Args)]
pub struct Options {
    /// Directory for the stores' data.
    #[arg(long)]
    pub directory: PathBuf,
    /// Number of disks of each store.
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u8).range(1..))]
    disks: u8,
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
    let measure_row = |(name, size, connections)| {
        let (on, with) = runtime.block_on(start("backup", options))?;
        let (off, without) = runtime.block_on(start("no backup", options))?;
        off.admin(0).run(&["backup", "disable", "--yes"])?;
        let mut spec = Spec::new(Workload::Put, size, connections);
        spec.limit.time = Duration::from_secs(options.seconds);
        let with = PreparedWorkload::new(&with, &spec, name)?;
        let without = PreparedWorkload::new(&without, &spec, name)?;
        compare(name, with, without, &on.admin(0), options.rounds)
    };
    ROWS.into_iter().map(measure_row).collect()
}

async fn start(label: &str, options: &Options) -> anyhow::Result<(DiskStore, Target)> {
    let disks = vec![Medium::Directory; options.disks.into()];
    let mut store = DiskStore::plan(1, &disks)?.context("cannot create the disks")?;
    // The rounds delete their objects, which would otherwise stay on the disk.
    store.machine(0).arguments.push(NO_DELETION_DELAY.to_owned());
    store.start().await?;
    store.admin(0).wait_until_healthy(ready_deadline()).await?;
    let pid = store.machine(0).daemon.pid()?;
    let mut target = target(&store.s3(0), vec![pid], store.nodes.directory());
    label.clone_into(&mut target.label);
    Ok((store, target))
}

fn compare(
    name: &str,
    mut with: PreparedWorkload,
    mut without: PreparedWorkload,
    backed_up: &Admin,
    rounds: u32,
) -> anyhow::Result<Comparison> {
    let turn = |workload: &mut PreparedWorkload| {
        wait_for_backup(backed_up)?;
        workload.run()?;
        workload.run()
    };
    let result = Comparison::of_turns(name, &mut with, Some(&mut without), rounds, turn)?;
    eprintln!("{name}: {}", wait_for_backup(backed_up)?);
    Ok(result)
}
