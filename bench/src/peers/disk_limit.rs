//! Measures how fast the disk takes synced appends from one or several writers. The best rate is the limit for large PUTs.

use crate::stats::median;
use anyhow::{Context as _, anyhow};
use memmap2::{Advice, MmapMut};
use rand::Rng as _;
use rustix::fs::OFlags;
use std::fs::File;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Instant;

/// Each write is followed by a sync. The kernel splits it into several requests, which are queued together.
const WRITE_BYTES: usize = 16 << 20;
/// The number of writes in one measurement, which the writers share.
const WRITES: usize = 24;

/// Returns each method's name and its median rate in bytes per second.
pub(super) fn measure(rounds: u8) -> anyhow::Result<Vec<(String, f64)>> {
    // The files are kept until the end, because discarding their blocks would slow down the next measurement.
    let (mut files, mut results) = (Vec::new(), Vec::new());
    let cores = std::thread::available_parallelism()?.get();
    for (method, flags, advice, busy_threads) in [
        ("page cache", OFlags::empty(), Advice::NoHugePage, 0),
        ("direct I/O", OFlags::DIRECT, Advice::NoHugePage, 0),
        ("direct I/O from huge pages", OFlags::DIRECT, Advice::HugePage, 0),
        (
            "direct I/O from huge pages with all cores busy",
            OFlags::DIRECT,
            Advice::HugePage,
            cores,
        ),
    ] {
        let mut buffer = MmapMut::map_anon(WRITE_BYTES)?;
        if let Err(error) = buffer.advise(advice) {
            eprintln!("This kernel has no transparent huge pages: {error}");
        }
        rand::rng().fill_bytes(&mut buffer);
        for (writers, count) in [("one writer", 1), ("four writers", 4)] {
            let mut rates = Vec::new();
            for _ in 0..rounds {
                for _ in 0..count {
                    let file = files.push_mut(tempfile::tempfile()?);
                    rustix::fs::fcntl_setfl(file, flags)
                        .context("the file system does not support direct I/O")?;
                }
                rates.push(append(&files[files.len() - count..], &buffer, busy_threads)?);
            }
            results.push((format!("{method}, {writers}"), median(&rates).round()));
        }
    }
    Ok(results)
}

fn append(files: &[File], buffer: &[u8], busy_threads: usize) -> anyhow::Result<f64> {
    let write = |mut file: &File| {
        (0..WRITES / files.len()).try_for_each(|_| file.write_all(buffer).and_then(|()| file.sync_data()))
    };
    let started = Instant::now();
    std::thread::scope(|scope| {
        // The busy threads stop when this is dropped.
        let running = Arc::new(());
        for _ in 0..busy_threads {
            let running = Arc::downgrade(&running);
            scope.spawn(move || {
                while running.strong_count() > 0 {
                    std::hint::black_box(rand::random::<u64>());
                }
            });
        }
        let writers: Vec<_> = files
            .iter()
            .map(|file| scope.spawn(move || write(file)))
            .collect();
        for writer in writers {
            writer
                .join()
                .map_err(|_| anyhow!("a writer panicked"))?
                .context("cannot write to the disk")?;
        }
        Ok((WRITES * WRITE_BYTES) as f64 / started.elapsed().as_secs_f64())
    })
}
