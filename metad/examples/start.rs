//! Measures the startup time of the whole service, first in a new directory and then after a shutdown.
//!
//! `cargo run --release -p ullage-metad --example start [ROUNDS] [DIRECTORY]`

use prometheus::Registry;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use ullage_metad::clock::SystemClock;
use ullage_metad::config::MetadConfig;
use ullage_metad::node::Metad;
use ullage_metad::store::Budget;

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let rounds: usize = arguments.next().map_or(Ok(9), |text| text.parse())?;
    let parent = arguments
        .next()
        .unwrap_or_else(|| std::env::temp_dir().display().to_string());
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let (mut first, mut restarts) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let data_dir = tempfile::tempdir_in(&parent)?;
        first.push(runtime.block_on(start(data_dir.path()))?);
        restarts.push(runtime.block_on(start(data_dir.path()))?);
    }
    for (what, mut took) in [("first start", first), ("restart", restarts)] {
        took.sort();
        println!(
            "{what}: median {:?}, max {:?}",
            took[rounds / 2],
            took[rounds - 1]
        );
    }
    Ok(())
}

async fn start(data_dir: &Path) -> Result<Duration, ullage_metad::Error> {
    let began = Instant::now();
    let budget = Budget::new(64 << 20, 64 << 20);
    let clock = Arc::new(SystemClock::default());
    let config = MetadConfig::new(data_dir.to_path_buf());
    let metad = Metad::start(config, budget, &Registry::new(), clock, &mut UnwrapErr(SysRng)).await?;
    let took = began.elapsed();
    metad.shutdown().await;
    Ok(took)
}
