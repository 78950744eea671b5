//! `bench mirror`: compares one machine with and without its metadata mirror. An object of 4 KiB is stored in the metadata, so each
//! such PUT is one commit and nothing else.

use super::rows::Setup;
use super::stores::{Mirror, recommended};
use crate::compare::Comparison;
use crate::workload::{Spec, Workload};
use anyhow::Context as _;
use std::path::PathBuf;
use std::time::Duration;

/// The name, the object size and the number of connections.
const ROWS: [(&str, u64, usize); 3] = [
    ("put-4k-serial", 4 << 10, 1),
    ("put-4k", 4 << 10, 64),
    ("put-1m", 1 << 20, 16),
];

#[derive(clap::Args)]
pub struct Options {
    /// Directory for the stores' data.
    #[arg(long)]
    pub directory: PathBuf,
    /// Number of rounds.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Duration of each store's turn in a round, in seconds.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
}

pub fn measure(options: &Options) -> anyhow::Result<Vec<Comparison>> {
    super::use_directory(&options.directory)?;
    let runtime = tokio::runtime::Runtime::new().context("cannot start the Tokio runtime")?;
    let binary = ullage_integration::daemon::binary()?;
    let mut on = runtime.block_on(recommended(Setup::SixDisks, Mirror::On, &binary))?;
    let mut off = runtime.block_on(recommended(Setup::SixDisks, Mirror::Off, &binary))?;
    "two mirrors".clone_into(&mut on.target.label);
    "no mirror".clone_into(&mut off.target.label);
    let compare = |(name, size, connections)| {
        let mut spec = Spec::new(Workload::Put, size, connections);
        spec.limit.time = Duration::from_secs(options.seconds);
        Comparison::measure(name, &on.target, Some(&off.target), &spec, options.rounds, true)
    };
    ROWS.into_iter().map(compare).collect()
}
