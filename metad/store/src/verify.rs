//! Verifies a checkpoint of the state against RocksDB's own checksums, by reading every row. The checkpoint is opened as a separate
//! database with its own cache, because cached blocks and open file descriptors would hide damaged and missing files.

use super::options::{self, Budget};
use super::state::{column_names, state_error};
use crate::error::{Error, is_damage_on_read};
use rocksdb::{DB, ReadOptions};
use rustix::fs::{Mode, OFlags};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;
use ullage_files::rocksdb_records;

const MEMORY_BYTES: usize = 4 * 1024 * 1024;
const READAHEAD_BYTES: usize = 256 * 1024;
const OPEN_FILES: i32 = 64;
const ROWS_PER_STEP: u64 = 4096;
/// A background scan pauses for this multiple of the time that it works.
const PAUSE_FACTOR: u32 = 9;
/// Bounds how long a pause delays a shutdown.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Controls the speed of a scan on a blocking thread. The default runs at full speed.
#[derive(Debug, Default)]
pub struct Pace {
    cancelled: CancellationToken,
    /// When the current step of a background scan began.
    background: Option<Instant>,
}

impl Pace {
    /// Runs `scan` on the blocking pool, and stops it if the future is dropped.
    pub async fn run<T: Send + 'static, E: From<Error> + Send + 'static>(
        mut self,
        blocks: bool,
        scan: impl FnOnce(&mut Self) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let _guard = self.cancelled.clone().drop_guard();
        super::run_blocking(blocks, move || scan(&mut self)).await?
    }

    /// Uses a tenth of a core and of the disk's time.
    #[must_use]
    pub fn background() -> Self {
        Self {
            background: Some(Instant::now()),
            ..Self::default()
        }
    }

    /// Ends a step of the scan. Fails if the scan is cancelled.
    pub fn step(&mut self) -> Result<(), Error> {
        if self.cancelled.is_cancelled() {
            return Err(Error::Stopped {
                reason: "the scan was cancelled".to_owned(),
            });
        }
        if let Some(started) = &mut self.background {
            std::thread::sleep((started.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX));
            *started = Instant::now();
        }
        Ok(())
    }
}

/// Fails if RocksDB would hang on the database in `path`. This must precede every open.
pub(super) fn record_types(path: &Path) -> Result<(), Error> {
    match rocksdb_records::find_invalid(path).map(|found| found.into_iter().next()) {
        Ok(None) => Ok(()),
        Ok(Some(record)) => Err(Error::damaged(path, record.to_string())),
        Err(error) if is_damage_on_read(&error.to_string()) => Err(Error::damaged(path, error.to_string())),
        Err(error) => Err(Error::io("read", path)(error)),
    }
}

/// Reads all of the closed state database in `path`.
pub(super) fn state(path: &Path, pace: &mut Pace) -> Result<(), Error> {
    record_types(path)?;
    let budget = budget();
    let mut options = options::state(&budget);
    options.create_if_missing(false);
    options.set_max_open_files(OPEN_FILES);
    // A scrub must read the disk rather than the page cache, where the file system allows that.
    let direct = OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    options.set_use_direct_reads(
        pace.background.is_some() && rustix::fs::open(path.join("CURRENT"), direct, Mode::empty()).is_ok(),
    );
    let failed = |error: rocksdb::Error| state_error("read", format!("{error} (in {})", path.display()));
    let db = DB::open_cf_descriptors_read_only(&options, path, options::state_columns(&budget), false)
        .map_err(failed)?;
    for family in column_names().filter_map(|name| db.cf_handle(name)) {
        let mut read = ReadOptions::default();
        read.fill_cache(false);
        read.set_readahead_size(READAHEAD_BYTES);
        let mut rows = db.raw_iterator_cf_opt(family, read);
        rows.seek_to_first();
        let mut count: u64 = 0;
        while rows.valid() {
            rows.next();
            count += 1;
            if count.is_multiple_of(ROWS_PER_STEP) {
                pace.step()?;
            }
        }
        rows.status().map_err(failed)?;
    }
    Ok(())
}

/// Fails unless `path` holds a database with all columns. A normal open would create empty ones, and delete their files.
pub(super) fn columns(path: &Path, budget: &Budget) -> Result<(), Error> {
    record_types(path)?;
    let found = DB::list_cf(&options::state(budget), path);
    let found = found.map_err(|error| state_error("open", format!("{error} (in {})", path.display())))?;
    match column_names().find(|name| !found.iter().any(|found| found == name)) {
        Some(name) => Err(Error::damaged(
            path,
            format!("its MANIFEST lacks the column {name}"),
        )),
        None => Ok(()),
    }
}

pub(super) fn budget() -> Budget {
    Budget::new(MEMORY_BYTES, MEMORY_BYTES)
}
