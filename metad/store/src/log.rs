//! The log database: numbered entries and three markers (vote, commit and purge), all as opaque bytes. This
//! module defines what is synced when, and does not interpret the bytes.
//!
//! Votes, truncations and purges are synced before they return. Entries are durable after the next
//! [`LogDatabase::sync`], and the commit marker becomes durable with any later sync. The backend is either
//! RocksDB ([`super::log_rocks`]) or a [`SimulatedDisk`].

use super::log_rocks::RocksLog;
use super::options::Budget;
use super::simulated::SimulatedDisk;
use super::stalls::Stalls;
use super::steps::{Step, Steps};
use crate::error::Error;
use bytes::Bytes;
use std::ops::Range;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

const VOTE: &[u8] = b"vote";
const COMMITTED: &[u8] = b"committed";
const PURGED: &[u8] = b"purged";

/// One entry to append. Its encoding is in two parts, so that the payload is not copied just to prepend the
/// header.
#[derive(Clone, Debug)]
pub struct LogEntry<'a> {
    pub index: u64,
    pub header: &'a [u8],
    pub payload: &'a [u8],
}

/// One change in a write batch.
#[derive(Clone, Debug)]
pub enum LogChange<'a> {
    Entry(LogEntry<'a>),
    /// A marker's name and value.
    Mark(&'a [u8], &'a [u8]),
    /// Deletes the entries from this index on.
    Truncate(u64),
}

/// Stores the entries and markers of a log. [`LogDatabase`] documents the methods of the same names. Only a simulated disk
/// overrides the provided methods.
pub trait LogBackend: std::fmt::Debug + Send + Sync {
    /// Writes a batch atomically. With `sync`, this batch and all earlier ones are durable when it returns.
    fn write(&self, action: &'static str, changes: &[LogChange<'_>], sync: bool) -> Result<(), Error>;

    fn sync_written(&self, written: u64) -> Result<(), Error>;

    fn reclaim(&self, purged: u64) -> Result<(), Error>;

    fn first(&self) -> Result<Option<u64>, Error>;

    fn last(&self) -> Result<Option<(u64, Bytes)>, Error>;

    fn get(&self, index: u64) -> Result<Option<Bytes>, Error>;

    fn entries(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<(u64, Bytes)>, Error>;

    fn mark(&self, name: &[u8]) -> Result<Option<Bytes>, Error>;

    fn write_stalls(&self) -> Result<Stalls, Error>;

    fn sync_delay(&self) -> Option<Duration> {
        None
    }

    fn written(&self) -> u64 {
        u64::MAX
    }
}

/// The log database. The first failed write or sync poisons it, and every later one is rejected.
#[derive(Debug)]
pub struct LogDatabase {
    backend: Box<dyn LogBackend>,
    steps: Steps,
    failed: OnceLock<String>,
}

/// Returns the error for a failed operation on the log.
pub(super) fn log_error(action: &'static str, reason: impl ToString) -> Error {
    Error::Database {
        database: "log",
        action,
        reason: reason.to_string(),
    }
}

impl From<RocksLog> for LogDatabase {
    fn from(log: RocksLog) -> Self {
        Self::with_backend(Box::new(log), Steps::default())
    }
}

impl LogDatabase {
    /// Opens or creates the database in `path`.
    pub fn open(path: &Path, budget: &Budget, steps: Steps) -> Result<Self, Error> {
        let backend = Box::new(RocksLog::open(path, budget)?);
        Ok(Self::with_backend(backend, steps))
    }

    /// Opens the existing database in `path` without using more space; see [`super::log_overflow`].
    pub fn open_on_full_disk(path: &Path, budget: &Budget, steps: Steps) -> Result<Self, Error> {
        let backend = Box::new(RocksLog::open_on_full_disk(path, budget)?);
        Ok(Self::with_backend(backend, steps))
    }

    /// Opens the log on a simulated disk.
    #[must_use]
    pub fn in_memory(disk: &dyn SimulatedDisk, steps: Steps) -> Self {
        Self::with_backend(disk.open_log(), steps)
    }

    fn with_backend(backend: Box<dyn LogBackend>, steps: Steps) -> Self {
        Self {
            backend,
            steps,
            failed: OnceLock::new(),
        }
    }

    /// Appends entries without syncing, together with the commit marker if one is given. The entries are
    /// readable when this returns.
    ///
    /// # Errors
    /// A failed write poisons the log.
    pub fn append<'a>(
        &self,
        entries: impl Iterator<Item = LogEntry<'a>>,
        committed: Option<&'a [u8]>,
    ) -> Result<(), Error> {
        let mark = committed.map(|mark| LogChange::Mark(COMMITTED, mark));
        let batch: Vec<LogChange<'_>> = entries.map(LogChange::Entry).chain(mark).collect();
        self.write("append to", Step::LogAppend, &batch, false)
    }

    /// Makes everything written so far durable.
    ///
    /// # Errors
    /// A failed sync poisons the log.
    pub fn sync(&self) -> Result<(), Error> {
        self.sync_written(self.written())
    }

    /// Returns the write stalls since the database was opened.
    pub fn write_stalls(&self) -> Result<Stalls, Error> {
        self.backend.write_stalls()
    }

    /// Returns the duration of a simulated sync, which the caller waits between [`LogDatabase::written`] and
    /// [`LogDatabase::sync_written`]. Returns `None` if the sync itself blocks.
    #[must_use]
    pub fn sync_delay(&self) -> Option<Duration> {
        self.backend.sync_delay()
    }

    /// Returns the current write position, for [`LogDatabase::sync_written`].
    #[must_use]
    pub fn written(&self) -> u64 {
        self.backend.written()
    }

    /// Makes at least everything up to `written`, a position from [`LogDatabase::written`], durable.
    ///
    /// # Errors
    /// A failed sync poisons the log.
    pub fn sync_written(&self, written: u64) -> Result<(), Error> {
        self.check()?;
        let hook_result = self
            .steps
            .at(Step::LogSync)
            .map_err(|error| log_error("sync", error));
        self.poison(hook_result.and_then(|()| self.backend.sync_written(written)))
    }

    /// Durably stores the vote.
    ///
    /// # Errors
    /// A failed write poisons the log.
    pub fn put_vote(&self, vote: &[u8]) -> Result<(), Error> {
        let batch = [LogChange::Mark(VOTE, vote)];
        self.write("write the vote to", Step::VoteWrite, &batch, true)?;
        self.after(Step::VoteWritten)
    }

    /// Stores the commit marker. The next sync makes it durable.
    ///
    /// # Errors
    /// A failed write poisons the log.
    pub fn put_committed(&self, committed: &[u8]) -> Result<(), Error> {
        let batch = [LogChange::Mark(COMMITTED, committed)];
        self.write("write the commit marker to", Step::LogAppend, &batch, false)
    }

    /// Durably stores the purge marker `mark`, which logically removes the entries up to it. The entries are
    /// not deleted here: a range deletion from the first entry would overlap all SST files, so every
    /// compaction would rewrite the whole log. [`LogDatabase::reclaim`] drops their files instead.
    ///
    /// # Errors
    /// A failed write poisons the log.
    pub fn purge(&self, mark: &[u8]) -> Result<(), Error> {
        let batch = [LogChange::Mark(PURGED, mark)];
        self.write("purge", Step::PurgeWrite, &batch, true)?;
        self.after(Step::PurgeWritten)
    }

    /// Durably deletes the entries from `first` on.
    ///
    /// # Errors
    /// A failed write poisons the log.
    pub fn truncate(&self, first: u64) -> Result<(), Error> {
        let batch = [LogChange::Truncate(first)];
        self.write("truncate", Step::TruncateWrite, &batch, true)?;
        self.after(Step::TruncateWritten)
    }

    /// Drops the SST files that hold only entries up to `purged`. This only frees space, so a failure does
    /// not poison the log.
    pub fn reclaim(&self, purged: u64) -> Result<(), Error> {
        self.backend.reclaim(purged)
    }

    /// Returns the stored vote.
    pub fn vote(&self) -> Result<Option<Bytes>, Error> {
        self.backend.mark(VOTE)
    }

    /// Returns the stored commit marker.
    pub fn committed(&self) -> Result<Option<Bytes>, Error> {
        self.backend.mark(COMMITTED)
    }

    /// Returns the stored purge marker.
    pub fn purged(&self) -> Result<Option<Bytes>, Error> {
        self.backend.mark(PURGED)
    }

    /// Returns the index of the first stored entry, which may already be purged.
    pub fn first(&self) -> Result<Option<u64>, Error> {
        self.backend.first()
    }

    /// Returns the last entry with its index.
    pub fn last(&self) -> Result<Option<(u64, Bytes)>, Error> {
        self.backend.last()
    }

    /// Returns the entry at `index`. A purged entry may still be found.
    pub fn get(&self, index: u64) -> Result<Option<Bytes>, Error> {
        self.backend.get(index)
    }

    /// Returns the entries of `range` in order. Stops before their total size exceeds `bytes_max`, but
    /// returns at least one entry if there is one.
    pub fn entries(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<(u64, Bytes)>, Error> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        self.backend.entries(range, bytes_max)
    }

    fn write(
        &self,
        action: &'static str,
        step: Step,
        batch: &[LogChange<'_>],
        sync: bool,
    ) -> Result<(), Error> {
        self.check()?;
        let hook_result = self.steps.at(step).map_err(|error| log_error(action, error));
        let written = hook_result.and_then(|()| self.backend.write(action, batch, sync));
        self.poison(written)
    }

    fn after(&self, step: Step) -> Result<(), Error> {
        self.poison(
            self.steps
                .at(step)
                .map_err(|error| log_error("continue writing to", error)),
        )
    }

    /// Fails with the original cause if the log is poisoned.
    pub fn check(&self) -> Result<(), Error> {
        match self.failed.get() {
            Some(reason) => Err(Error::Poisoned {
                database: "log",
                reason: reason.clone(),
            }),
            None => Ok(()),
        }
    }

    fn poison(&self, done: Result<(), Error>) -> Result<(), Error> {
        if let Err(error) = &done {
            self.failed.get_or_init(|| error.to_string());
        }
        done
    }
}
