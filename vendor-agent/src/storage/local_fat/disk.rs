//! The RocksDB backend of the index, and how it keeps working when its disk is full.
//!
//! RocksDB cannot be opened for writing on a full disk, and rejects writes after a flush has failed. The
//! agent must still serve reads and record deletions, because deletions are what frees the disk. In that
//! *degraded* state, changes are collected in an in-memory overlay, which readers merge with the database.
//! This is as safe as the memtable: the index has no write-ahead log, and whatever a crash loses is replayed
//! from the segments.
//!
//! When there is space again, [`Disk::recover`] reopens the database and writes the overlay to it. RocksDB's
//! automatic resume is not relied on, because it can wait forever for a flush that keeps being aborted. All
//! unflushed rows are written to new files, so a failed sync is never mistaken for a success.

use super::LookupError;
use crate::error::AgentError;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use rocksdb::{DB, DBRawIterator, ErrorKind, Options, ReadOptions, WriteBatch};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use ullage_files::{file_system, rocksdb_records};

/// Rows by key; `None` deletes a row.
pub(super) type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The memory limit of the overlay. Device writers stop at half of it, which leaves space for the groups that
/// they have already started.
const OVERLAY_BYTES_MAX: usize = 128 * 1024 * 1024;
/// The estimated memory overhead of an overlay entry, in addition to its key and row.
const ENTRY_BYTES: usize = 96;
/// Free space below which opening for writing is not attempted. Each failed attempt leaves files behind.
const REOPEN_BYTES: u64 = 4 * 1024 * 1024;

/// The delay after a recovery that failed even though there was space.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The text of `EIO`.
const UNREADABLE: &str = "Input/output error";

/// A RocksDB with an overlay.
pub(super) struct Disk {
    path: PathBuf,
    options: Options,
    state: RwLock<State>,
    degraded: AtomicBool,
    overlay_bytes: AtomicUsize,
    /// The first error that showed damage after the database was opened.
    damage: OnceLock<String>,
}

struct State {
    /// `None` if there was no index and no space to create one.
    db: Option<DB>,
    /// The database was opened for writing.
    writable: bool,
    overlay: Changes,
    /// When the last recovery failed.
    failed_at: Option<Instant>,
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Some(db) = self.exclusive().db.take() {
            close(db);
        }
    }
}

impl Disk {
    /// Opens the database at `path`, or creates it. A corrupt one is discarded, because it can be rebuilt
    /// from the segments.
    pub(super) fn open(path: &Path, options: Options) -> Result<Self, AgentError> {
        let mut opened = open(path, &options, true);
        let writable = !opened.as_ref().is_err_and(is_out_of_space);
        if let (false, Err(error)) = (writable, &opened) {
            log_degraded(path, error);
            opened = open(path, &options, false);
        }
        let state = State {
            db: opened?,
            writable,
            overlay: Changes::new(),
            failed_at: None,
        };
        Ok(Self {
            path: path.to_owned(),
            options,
            state: RwLock::new(state),
            degraded: AtomicBool::new(!writable),
            overlay_bytes: AtomicUsize::new(0),
            damage: OnceLock::new(),
        })
    }

    fn shared(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    fn exclusive(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write()
    }

    pub(super) fn is_degraded(&self) -> bool {
        self.degraded.load(Ordering::Acquire)
    }

    pub(super) fn is_backlogged(&self) -> bool {
        self.overlay_bytes.load(Ordering::Relaxed) > OVERLAY_BYTES_MAX / 2
    }

    pub(super) fn damage(&self) -> Option<String> {
        self.damage.get().cloned()
    }

    fn record_damage(&self, error: &rocksdb::Error) {
        if is_damage(error) && self.damage.set(error.to_string()).is_ok() {
            tracing::error!(path = %self.path.display(), %error, "the local FAT index is corrupt; restart the vendor to rebuild it");
        }
    }

    fn degrade(&self, error: &rocksdb::Error) {
        // Any other failed write is repeated by `recover`.
        if error.kind() == ErrorKind::Corruption {
            self.record_damage(error);
        }
        if !self.degraded.swap(true, Ordering::AcqRel) {
            log_degraded(&self.path, error);
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, AgentError> {
        let state = self.shared();
        match (state.overlay.get(key), &state.db) {
            (Some(row), _) => Ok(row.clone()),
            (None, Some(db)) => Ok(db.get(key).inspect_err(|error| self.record_damage(error))?),
            (None, None) => Ok(None),
        }
    }

    /// Passes the rows starting at `from` to `each`, in key order, until it returns false.
    pub(super) fn walk(
        &self,
        from: &[u8],
        options: ReadOptions,
        may_wait: bool,
        mut each: impl FnMut(&[u8], &[u8]) -> Result<bool, LookupError>,
    ) -> Result<(), LookupError> {
        let state = match self.state.try_read() {
            Some(state) => state,
            None if may_wait => self.shared(),
            None => return Err(LookupError::WouldWait),
        };
        let range = (Bound::Included(from), Bound::Unbounded);
        let mut changes = state.overlay.range::<[u8], _>(range).peekable();
        if let Some(db) = &state.db {
            let mut stored = db.raw_iterator_opt(options);
            stored.seek(from);
            while let Some((key, row)) = stored.item() {
                let change = changes.next_if(|(changed, _)| changed.as_slice() <= key);
                let (next_key, next_row) = match change {
                    Some((changed, row)) => (changed.as_slice(), row.as_deref()),
                    None => (key, Some(row)),
                };
                if let Some(row) = next_row
                    && !each(next_key, row)?
                {
                    return Ok(());
                }
                if change.is_none() || next_key == key {
                    stored.next();
                }
            }
            stored.status().inspect_err(|error| self.record_damage(error))?;
        }
        for (key, row) in changes {
            if let Some(row) = row
                && !each(key, row)?
            {
                break;
            }
        }
        Ok(())
    }

    /// Applies all of `changes` or none. The caller serializes this with other writes and with
    /// [`Disk::recover`].
    pub(super) fn write(&self, changes: Changes) -> Result<(), AgentError> {
        if !self.is_degraded()
            && let Some(db) = &self.shared().db
        {
            match db.write_without_wal(batch(&changes)) {
                Ok(()) => return Ok(()),
                Err(error) => self.degrade(&error),
            }
        }
        let mut state = self.exclusive();
        if self.overlay_bytes.load(Ordering::Relaxed) > OVERLAY_BYTES_MAX {
            return Err(AgentError::Index(format!(
                "too many changes are waiting to be written to {}; free up space on its disk",
                self.path.display()
            )));
        }
        for (key, row) in changes {
            let bytes = ENTRY_BYTES + key.len() + row.as_ref().map_or(0, Vec::len);
            if state.overlay.insert(key, row).is_none() {
                self.overlay_bytes.fetch_add(bytes, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Writes the memtable to disk. If that fails, the index becomes degraded.
    pub(super) fn flush(&self) {
        if !self.is_degraded()
            && let Some(db) = &self.shared().db
            && let Err(error) = db.flush()
        {
            self.degrade(&error);
        }
    }

    /// Leaves the degraded state if the database can be written again.
    pub(super) fn recover(&self) -> Result<(), AgentError> {
        let parent = self.path.parent().unwrap_or(&self.path);
        let found =
            file_system::space(parent).map_err(AgentError::file("query the free space of", parent))?;
        let is_full = found.capacity_bytes > 0 && found.free_bytes < REOPEN_BYTES;
        let failed_at = self.shared().failed_at;
        if is_full || failed_at.is_some_and(|at| at.elapsed() < RETRY_PAUSE) {
            return Ok(());
        }
        let reopened = invalid_record(&self.path).and_then(|invalid| match invalid {
            Some(error) => Err(AgentError::Index(format!(
                "{error}; restart the vendor to rebuild its index"
            ))),
            None => self.close_failed().and_then(|()| self.reopen()),
        });
        self.exclusive().failed_at = reopened.is_err().then(Instant::now);
        reopened
    }

    /// Replaces a failed database with a read-only one. The rows in its memtables are moved to the overlay.
    fn close_failed(&self) -> Result<(), AgentError> {
        let state = self.shared();
        let Some(failed) = state.db.as_ref().filter(|_| state.writable) else {
            return Ok(());
        };
        let stored = DB::open_for_read_only(&self.options, &self.path, false)?;
        let unflushed = difference(failed, &stored)?;
        drop(state);
        let mut state = self.exclusive();
        for (key, row) in unflushed {
            state.overlay.entry(key).or_insert(row);
        }
        state.writable = false;
        let failed = state.db.replace(stored);
        drop(state);
        if let Some(failed) = failed {
            close(failed);
        }
        Ok(())
    }

    /// Opens the database for writing and persists the overlay.
    fn reopen(&self) -> Result<(), AgentError> {
        // The overlay is relative to what is on disk, so a corrupt database must not be discarded here.
        let db = DB::open(&self.options, &self.path)?;
        let mut state = self.exclusive();
        (state.db, state.writable) = (Some(db), true);
        drop(state);
        let state = self.shared();
        if let Some(db) = &state.db {
            db.write_without_wal(batch(&state.overlay))?;
            db.flush()?;
        }
        drop(state);
        self.exclusive().overlay.clear();
        self.overlay_bytes.store(0, Ordering::Relaxed);
        self.degraded.store(false, Ordering::Release);
        tracing::info!(path = %self.path.display(), "the index is writable again");
        Ok(())
    }
}

/// Cancels background work first, because closing waits for an automatic resume, which may itself wait until
/// that work is cancelled.
fn close(db: DB) {
    db.cancel_all_background_work(true);
}

/// Returns the changes that turn the rows of `stored` into those of `current`. Reads both completely.
fn difference(current: &DB, stored: &DB) -> Result<Changes, rocksdb::Error> {
    let [mut new, mut old] = [current, stored].map(all_rows);
    let mut changes = Changes::new();
    loop {
        // A failed iterator looks the same as an exhausted one.
        new.status()?;
        old.status()?;
        match (new.item(), old.item()) {
            (Some((key, row)), Some((old_key, old_row))) if key == old_key => {
                if row != old_row {
                    changes.insert(key.to_vec(), Some(row.to_vec()));
                }
                new.next();
                old.next();
            }
            (Some((key, row)), other) if other.is_none_or(|(old_key, _)| key < old_key) => {
                changes.insert(key.to_vec(), Some(row.to_vec()));
                new.next();
            }
            (_, Some((old_key, _))) => {
                changes.insert(old_key.to_vec(), None);
                old.next();
            }
            (_, None) => return Ok(changes),
        }
    }
}

/// Returns `None` if the database is opened read-only and does not exist.
fn open(path: &Path, options: &Options, writable: bool) -> Result<Option<DB>, AgentError> {
    let attempt = || match writable {
        true => DB::open(options, path).map(Some),
        false if path.join("CURRENT").exists() => DB::open_for_read_only(options, path, false).map(Some),
        false => Ok(None),
    };
    let error = match invalid_record(path)? {
        Some(error) => error,
        None => match attempt().and_then(|db| db.map(verify).transpose()) {
            Err(error) if is_damage(&error) => error.to_string(),
            opened => return Ok(opened?),
        },
    };
    let evidence = path.with_extension("damaged");
    tracing::warn!(path = %path.display(), moved_to = %evidence.display(), %error, "the local FAT index is corrupt; rebuilding it");
    if evidence.exists() {
        std::fs::remove_dir_all(&evidence).map_err(AgentError::file("remove", &evidence))?;
    }
    std::fs::rename(path, &evidence).map_err(AgentError::file("rename", path))?;
    Ok(attempt()?)
}

/// Describes damage on which RocksDB would hang. This must precede every open.
fn invalid_record(path: &Path) -> Result<Option<String>, AgentError> {
    match rocksdb_records::find_invalid(path) {
        Ok(found) => Ok(found.first().map(ToString::to_string)),
        Err(error) if error.to_string().contains(UNREADABLE) => Ok(Some(error.to_string())),
        Err(error) => Err(AgentError::file("read", path)(error)),
    }
}

/// Reads every row, because opening a database does not verify the checksums of its data blocks.
fn verify(db: DB) -> Result<DB, rocksdb::Error> {
    let mut rows = all_rows(&db);
    while rows.valid() {
        rows.next();
    }
    rows.status()?;
    drop(rows);
    Ok(db)
}

fn all_rows(db: &DB) -> DBRawIterator<'_> {
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    options.fill_cache(false);
    let mut rows = db.raw_iterator_opt(options);
    rows.seek_to_first();
    rows
}

/// Returns whether a read failed because of the database's files, and not for lack of a resource or a permission.
fn is_damage(error: &rocksdb::Error) -> bool {
    match error.kind() {
        ErrorKind::Corruption
        | ErrorKind::NotFound
        | ErrorKind::InvalidArgument
        | ErrorKind::NotSupported => true,
        _ => ["No such file", UNREADABLE]
            .iter()
            .any(|cause| error.to_string().contains(cause)),
    }
}

/// RocksDB's C interface reports the cause only as text.
fn is_out_of_space(error: &AgentError) -> bool {
    let text = error.to_string().to_lowercase();
    text.contains("no space left") || text.contains("quota exceeded")
}

fn log_degraded(path: &Path, error: &dyn std::fmt::Display) {
    tracing::error!(
        path = %path.display(),
        %error,
        "cannot write the index; reads and deletions continue, but devices accept no new data. Free up space on its disk"
    );
}

fn batch(changes: &Changes) -> WriteBatch {
    let mut batch = WriteBatch::default();
    for (key, row) in changes {
        match row {
            Some(row) => batch.put(key, row),
            None => batch.delete(key),
        }
    }
    batch
}

#[cfg(test)]
mod tests {
    use super::{Changes, Disk, Options, Ordering, ReadOptions};

    fn rows(disk: &Disk) -> Vec<(u8, u8)> {
        let mut rows = Vec::new();
        let each = |key: &[u8], row: &[u8]| {
            rows.push((key[0], row[0]));
            Ok(true)
        };
        disk.walk(&[1], ReadOptions::default(), true, each).unwrap();
        rows
    }

    fn changes(rows: &[(u8, Option<u8>)]) -> Changes {
        let rows = rows.iter();
        rows.map(|(key, row)| (vec![*key], row.map(|row| vec![row])))
            .collect()
    }

    #[test]
    fn io_error_while_reading_a_table_is_reported_as_damage() {
        let temp_dir = tempfile::tempdir().unwrap();
        let mut options = Options::default();
        options.create_if_missing(true);
        // There are more tables than stay open, so a read must open one again.
        options.set_disable_auto_compactions(true);
        options.set_max_open_files(20);
        options.set_table_cache_num_shard_bits(0);
        let disk = Disk::open(temp_dir.path(), options).unwrap();
        for key in 0..30 {
            disk.write(changes(&[(key, Some(0))])).unwrap();
            disk.shared().db.as_ref().unwrap().flush().unwrap();
        }
        for entry in std::fs::read_dir(temp_dir.path()).unwrap() {
            std::fs::remove_file(entry.unwrap().path()).unwrap();
        }
        assert!((0..30).any(|key| disk.get(&[key]).is_err()));
        assert!(disk.damage().unwrap().starts_with("IO error"));
    }

    #[test]
    fn overlay_is_merged_with_stored_rows_and_persisted_by_recovery() {
        let temp_dir = tempfile::tempdir().unwrap();
        let mut options = Options::default();
        options.create_if_missing(true);
        let disk = Disk::open(temp_dir.path(), options.clone()).unwrap();
        disk.write(changes(&[(2, Some(0)), (4, Some(0)), (6, Some(0))]))
            .unwrap();
        disk.degraded.store(true, Ordering::Release);
        let overlay = [
            (0, Some(1)),
            (1, Some(1)),
            (2, None),
            (3, None),
            (4, Some(1)),
            (7, Some(1)),
        ];
        disk.write(changes(&overlay)).unwrap();
        let expected = [(1, 1), (4, 1), (6, 0), (7, 1)];
        assert_eq!(rows(&disk), expected);
        assert_eq!(disk.get(&[2]).unwrap(), None);
        disk.recover().unwrap();
        assert!(!disk.is_degraded());
        drop(disk);
        assert_eq!(rows(&Disk::open(temp_dir.path(), options).unwrap()), expected);
    }
}
