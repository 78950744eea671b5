//! Measures the raw performance of the machine's disk. It varies between hosts, so it is printed with every
//! result.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde::Serialize;
use ullage_integration::content::Content;
use ullage_integration::latencies::Latencies;

/// The maximum number of bytes written for one measurement.
const MAX_BYTES: u64 = 512 << 20;

/// Single-threaded append and fdatasync performance at one write size.
#[derive(Clone, Debug, Serialize)]
pub struct DiskBaseline {
    pub write_bytes: u64,
    /// The median duration of a write and its fdatasync.
    pub p50_seconds: f64,
    pub writes_per_second: f64,
    pub bytes_per_second: f64,
}

/// Measures appends of each size to a new file, with an fdatasync after each.
pub fn measure(directory: &Path, sizes: &[u64], time: Duration) -> anyhow::Result<Vec<DiskBaseline>> {
    sizes
        .iter()
        .map(|size| measure_one(directory, *size, time))
        .collect()
}

fn measure_one(directory: &Path, size: u64, time: Duration) -> anyhow::Result<DiskBaseline> {
    let mut file = tempfile_in(directory)?;
    let bytes = Content::new(3, "disk", size).to_vec();
    let mut latencies = Latencies::default();
    let mut writes = 0_u64;
    let started = Instant::now();
    while started.elapsed() < time && writes * size < MAX_BYTES {
        let start = Instant::now();
        file.write_all(&bytes).context("write")?;
        file.sync_data().context("fdatasync")?;
        latencies.record(start.elapsed());
        writes += 1;
    }
    let seconds = started.elapsed().as_secs_f64();
    Ok(DiskBaseline {
        write_bytes: size,
        p50_seconds: latencies.quantile(0.5).as_secs_f64(),
        writes_per_second: writes as f64 / seconds,
        bytes_per_second: (writes * size) as f64 / seconds,
    })
}

fn tempfile_in(directory: &Path) -> anyhow::Result<File> {
    tempfile::tempfile_in(directory)
        .with_context(|| format!("cannot create a file in {}", directory.display()))
}
