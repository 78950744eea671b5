//! The state database. It has one column family per column of the replicated state, and one for Raft's own
//! rows. They are written without a WAL and flushed atomically. Both the live database and its snapshots
//! implement `model`'s `Read`.

use super::delta::Delta;
use super::options::{self, Budget, RAFT_COLUMN};
use super::scan::scan;
use super::simulated::{Image, SimulatedState};
use super::stalls::{self, Stalls};
use super::state_overlay::OverlaidState;
use super::steps::{Step, Steps};
use super::tombstones::Tombstones;
use crate::error::{Error, is_damage_on_read};
use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::{
    ColumnFamily, DB, ErrorKind, FlushOptions, ReadOptions, ReadTier, Snapshot, WriteBatch, WriteOptions,
    checkpoint::Checkpoint, properties,
};
use rustix::io::Errno;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::fat::lineage::{self, RollbackRow};
use ullage_model::store::{Change, Column, Direction, KeyRange, Read, StoreError, Visit};

/// How long a checkpoint waits for a moment without flushes, and how often it checks.
const FLUSH_WAIT: Duration = Duration::from_secs(10);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(2);

pub struct StateDatabase {
    backend: Backend,
    steps: Steps,
    failed: OnceLock<String>,
    /// The first corruption that a read encountered.
    corrupt: OnceLock<String>,
    /// False only while the state has no [`RollbackRow`]. It is set before that row is written, and installing a snapshot opens
    /// another database.
    may_have_rollback: AtomicBool,
    uncommitted_time: AtomicU64,
    pub(super) tombstones: Tombstones,
}

/// RocksDB, or the in-memory equivalent that simulations use.
enum Backend {
    Rocks(DB),
    /// The read-only database on a full disk, and the current state on top of it.
    Overlaid(Arc<StateDatabase>, Mutex<Arc<OverlaidState>>),
    /// A scratch state that shares most rows with the node's own.
    Delta(Box<Delta>),
    Memory(Box<dyn SimulatedState>),
}

fn current(state: &Mutex<Arc<OverlaidState>>) -> Arc<OverlaidState> {
    Arc::clone(&state.lock())
}

impl Drop for StateDatabase {
    /// Closing waits for RocksDB's automatic resume after a full disk, which may not end until it is cancelled. Like closing, this
    /// flushes the memtables.
    fn drop(&mut self) {
        if let Some(db) = self.rocks() {
            db.cancel_all_background_work(true);
        }
    }
}

impl std::fmt::Debug for StateDatabase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut debug = f.debug_struct("StateDatabase");
        match &self.backend {
            Backend::Rocks(db) => debug.field("path", &db.path()),
            Backend::Overlaid(stored, _) => debug.field("stored", stored),
            Backend::Delta(delta) => debug.field("stored", &delta.differences),
            Backend::Memory(_) => debug.field("path", &"memory"),
        };
        debug.finish_non_exhaustive()
    }
}

/// The writes of one applied batch.
#[derive(Debug, Default)]
pub struct StateWrite {
    /// Changes to the replicated state, with at most one per row.
    pub changes: Vec<Change>,
    /// Raft's own rows, by name.
    pub raft: Vec<(&'static str, Bytes)>,
}

impl StateWrite {
    /// Returns a slight overestimate of the size of the RocksDB write batch.
    fn batch_bytes(&self) -> usize {
        /// A row's type, column and two lengths.
        const FRAMING_BYTES: usize = 12;
        let changes = self.changes.iter();
        let changes = changes.map(|it| it.key.len() + it.value.as_ref().map_or(0, Bytes::len));
        let raft = self.raft.iter().map(|(name, value)| name.len() + value.len());
        changes.chain(raft).map(|bytes| bytes + FRAMING_BYTES).sum()
    }
}

pub(super) fn state_error(action: &'static str, reason: impl ToString) -> Error {
    Error::Database {
        database: "state",
        action,
        reason: reason.to_string(),
    }
}

impl StateDatabase {
    /// Opens or creates the database in `path`.
    pub(super) fn open(path: &Path, budget: &Budget, steps: Steps) -> Result<Self, Error> {
        super::verify::record_types(path)?;
        let columns = options::state_columns(budget);
        let db = options::for_path(options::state(budget), path)
            .and_then(|options| DB::open_cf_descriptors(&options, path, columns))
            .map_err(|error| state_error("open", format!("{error} (in {})", path.display())))?;
        Ok(Self::new(Backend::Rocks(db), steps))
    }

    pub(super) fn open_read_only(path: &Path, budget: &Budget) -> Result<Self, Error> {
        super::verify::record_types(path)?;
        let db = DB::open_cf_descriptors_read_only(
            &options::state(budget),
            path,
            options::state_columns(budget),
            false,
        )
        .map_err(|error| state_error("open", format!("{error} (in {})", path.display())))?;
        Ok(Self::new(Backend::Rocks(db), Steps::default()))
    }

    /// Opens the existing database in `path` without using more space; see [`super::state_overlay`].
    pub(super) fn open_on_full_disk(path: &Path, budget: &Budget, steps: Steps) -> Result<Self, Error> {
        let stored = Arc::new(Self::open_read_only(path, budget)?);
        let state = Arc::new(OverlaidState::new(Arc::clone(&stored)));
        Ok(Self::new(Backend::Overlaid(stored, Mutex::new(state)), steps))
    }

    /// Whether it was opened on a full disk, where it can be neither flushed nor checkpointed.
    pub fn is_overlaid(&self) -> bool {
        matches!(self.backend, Backend::Overlaid(..))
    }

    pub(super) fn from_delta(delta: Delta) -> Self {
        let mut state = Self::new(Backend::Delta(Box::new(delta)), Steps::default());
        // Loading it bypasses `write`.
        *state.may_have_rollback.get_mut() = true;
        state
    }

    pub(super) fn delta(&self) -> Option<&Delta> {
        match &self.backend {
            Backend::Delta(delta) => Some(delta),
            _ => None,
        }
    }

    /// Wraps the state on a simulated disk.
    pub(super) fn in_memory(state: Box<dyn SimulatedState>, steps: Steps) -> Self {
        Self::new(Backend::Memory(state), steps)
    }

    fn new(backend: Backend, steps: Steps) -> Self {
        let mut state = Self {
            backend,
            steps,
            failed: OnceLock::new(),
            corrupt: OnceLock::new(),
            may_have_rollback: AtomicBool::new(true),
            uncommitted_time: AtomicU64::new(0),
            tombstones: Tombstones::default(),
        };
        // After an error, each caller reads the row and gets the error itself.
        if matches!(state.rollback(), Ok(None)) {
            *state.may_have_rollback.get_mut() = false;
        }
        state
    }

    /// Returns the recorded rollback. Every request checks for one, so its absence is cached.
    pub fn rollback(&self) -> Result<Option<RollbackRow>, StoreError> {
        if self.may_have_rollback.load(Ordering::Acquire) {
            lineage::rollback(self)
        } else {
            Ok(None)
        }
    }

    /// Advances [`Read::uncommitted_time`].
    pub fn advance_time(&self, to: ClusterTime) {
        self.uncommitted_time.fetch_max(to.0, Ordering::SeqCst);
    }

    /// Resets the uncommitted time if `committed` has reached it, which saves each proposal a read.
    pub fn forget_time_up_to(&self, committed: ClusterTime) {
        let reset = |time| (time <= committed.0).then_some(0);
        let (Ok(_) | Err(_)) = self
            .uncommitted_time
            .try_update(Ordering::SeqCst, Ordering::SeqCst, reset);
    }

    /// Whether operations on it may block; see [`super::run_blocking`].
    #[must_use]
    pub fn blocks(&self) -> bool {
        !matches!(self.backend, Backend::Memory(_))
    }

    pub(super) fn rocks(&self) -> Option<&DB> {
        match &self.backend {
            Backend::Rocks(db) => Some(db),
            Backend::Overlaid(..) | Backend::Delta(_) | Backend::Memory(_) => None,
        }
    }

    /// Returns the current state if the backend is in memory.
    pub(super) fn image(&self) -> Option<Arc<dyn Image>> {
        match &self.backend {
            Backend::Rocks(_) | Backend::Overlaid(..) | Backend::Delta(_) => None,
            Backend::Memory(state) => Some(state.image()),
        }
    }

    /// Reads Raft's rows from a checkpoint without writing to it.
    pub(super) fn read_checkpoint_rows(
        path: &Path,
        budget: &Budget,
        names: &[&'static str],
    ) -> Result<Vec<Option<Bytes>>, Error> {
        super::verify::record_types(path)?;
        let columns = options::raft_columns(budget);
        let db = DB::open_cf_descriptors_read_only(&options::state(budget), path, columns, false).map_err(
            |error| state_error("read a checkpoint of", format!("{error} (in {})", path.display())),
        )?;
        let family = db
            .cf_handle(RAFT_COLUMN)
            .ok_or_else(|| state_error("read a checkpoint of", "the Raft column family is missing"))?;
        let get = |name: &&'static str| {
            db.get_cf(family, name)
                .map(|row| row.map(Bytes::from))
                .map_err(|error| state_error("read", error))
        };
        names.iter().map(get).collect()
    }

    /// Returns the write stalls since the database was opened.
    pub fn write_stalls(&self) -> Result<Stalls, Error> {
        match &self.backend {
            Backend::Rocks(db) => {
                stalls::count_stalls(db, column_names()).map_err(|error| state_error("inspect", error))
            }
            Backend::Overlaid(..) | Backend::Delta(_) | Backend::Memory(_) => Ok(Stalls::default()),
        }
    }

    /// Writes one batch atomically, without a WAL.
    ///
    /// # Errors
    /// A failed write poisons the database.
    pub fn write(&self, write: &StateWrite) -> Result<(), Error> {
        if let Some(reason) = self.failed.get() {
            return Err(Error::Poisoned {
                database: "state",
                reason: reason.clone(),
            });
        }
        let is_rollback = |it: &Change| it.column == Column::System && it.key == lineage::ROLLBACK;
        if write.changes.iter().any(is_rollback) {
            self.may_have_rollback.store(true, Ordering::Release);
        }
        let done = self.try_write(write);
        if let Err(error) = &done {
            self.failed.get_or_init(|| error.to_string());
        }
        done
    }

    fn try_write(&self, write: &StateWrite) -> Result<(), Error> {
        self.steps
            .at(Step::StateWrite)
            .map_err(|error| state_error("write", error))?;
        let db = match &self.backend {
            Backend::Rocks(db) => db,
            Backend::Overlaid(_, state) => return Arc::make_mut(&mut *state.lock()).write(write),
            Backend::Delta(delta) => return delta.write(write),
            Backend::Memory(state) => {
                state.write(write);
                return Ok(());
            }
        };
        let mut batch = WriteBatch::with_capacity_bytes(write.batch_bytes());
        for changes in write.changes.chunk_by(|a, b| a.column == b.column) {
            let family = family(db, changes[0].column.name())?;
            for Change { key, value, .. } in changes {
                match value {
                    Some(value) => batch.put_cf(family, key, value),
                    None => batch.delete_cf(family, key),
                }
            }
        }
        let raft = family(db, RAFT_COLUMN)?;
        for (name, value) in &write.raft {
            batch.put_cf(raft, name, value);
        }
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        db.write_opt(batch, &options)
            .map_err(|error| state_error("write", error))?;
        self.tombstones.record_write(&write.changes);
        Ok(())
    }

    /// Returns one of Raft's own rows.
    pub fn raft_row(&self, name: &'static str) -> Result<Option<Bytes>, Error> {
        self.snapshot().raft_row(name)
    }

    /// Flushes everything written so far to disk, atomically across all columns. It blocks until that is
    /// done, which can take arbitrarily long while other threads keep writing.
    pub fn flush(&self) -> Result<(), Error> {
        self.flush_once()?;
        while self.is_flushing()? {
            self.flush_once()?;
        }
        Ok(())
    }

    fn is_flushing(&self) -> Result<bool, Error> {
        let Backend::Rocks(db) = &self.backend else {
            return Ok(false);
        };
        for name in column_names() {
            let waiting = db.property_int_value_cf(family(db, name)?, properties::NUM_IMMUTABLE_MEM_TABLE);
            if waiting.map_err(|error| state_error("inspect", error))? > Some(0) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Starts a flush and waits for it, or possibly only for an earlier flush that is in progress: RocksDB
    /// 11.8 confuses which memtable of which column it waits for (`DBImpl::AtomicFlushMemTables`). The data
    /// on disk is consistent either way.
    pub(super) fn flush_once(&self) -> Result<(), Error> {
        let db = match &self.backend {
            Backend::Rocks(db) => db,
            Backend::Overlaid(..) => return Err(state_error("flush", Errno::NOSPC)),
            Backend::Delta(delta) => return delta.differences.flush_once(),
            Backend::Memory(state) => {
                state.flush();
                return Ok(());
            }
        };
        let mut families = vec![family(db, RAFT_COLUMN)?];
        for column in Column::ALL {
            families.push(family(db, column.name())?);
        }
        let mut options = FlushOptions::default();
        options.set_wait(true);
        db.flush_cfs_opt(&families, &options)
            .map_err(|error| state_error("flush", error))
    }

    /// Creates a checkpoint in `path`, which must not exist, by flushing and then hard-linking the files.
    ///
    /// Writes may continue meanwhile. Flushes are atomic, so the checkpoint is the state after some write. It
    /// lacks writes from before the call only if flushing is more than [`FLUSH_WAIT`] behind.
    pub(super) fn checkpoint(&self, path: &Path) -> Result<(), Error> {
        self.flush_once()?;
        let Backend::Rocks(db) = &self.backend else {
            return Err(state_error("checkpoint", "it is stored in memory"));
        };
        let started = Instant::now();
        while self.is_flushing()? && started.elapsed() < FLUSH_WAIT {
            std::thread::sleep(FLUSH_POLL_INTERVAL);
        }
        let checkpoint = Checkpoint::new(db).map_err(|error| state_error("checkpoint", error))?;
        // The maximum log size prevents a second flush, which would only add tiny files.
        checkpoint
            .create_checkpoint_with_log_size(path, u64::MAX)
            .map_err(|error| state_error("checkpoint", error))
    }

    /// Returns the first corruption that a read encountered, if any.
    #[must_use]
    pub fn corruption(&self) -> Option<&str> {
        match &self.backend {
            Backend::Overlaid(stored, _) => stored.corruption(),
            _ => self.corrupt.get().map(String::as_str),
        }
    }

    /// Returns a point-in-time view of the state. Disk space of overwritten rows is not reclaimed while it
    /// exists.
    #[must_use]
    pub fn snapshot(&self) -> StateSnapshot<'_> {
        self.snapshot_of_tier(ReadTier::All)
    }

    /// Like [`Self::snapshot`], but a read that would wait for the disk fails with [`StoreError::NotCached`]. A database that
    /// was opened on a full disk still waits.
    #[must_use]
    pub fn cached_snapshot(&self) -> StateSnapshot<'_> {
        self.snapshot_of_tier(ReadTier::BlockCache)
    }

    fn snapshot_of_tier(&self, tier: ReadTier) -> StateSnapshot<'_> {
        let uncommitted_time = self.uncommitted_time();
        let view = match &self.backend {
            Backend::Rocks(db) => View::Rocks {
                db,
                snapshot: db.snapshot(),
                tier,
                corrupt: &self.corrupt,
                tombstones: &self.tombstones,
            },
            Backend::Overlaid(_, state) => View::Overlaid(current(state)),
            Backend::Delta(delta) => View::Delta(delta),
            Backend::Memory(state) => View::Memory(state.image()),
        };
        StateSnapshot {
            view,
            uncommitted_time,
        }
    }
}

pub(super) fn column_names() -> impl Iterator<Item = &'static str> {
    Column::ALL.into_iter().map(Column::name).chain([RAFT_COLUMN])
}

pub(super) fn family<'a>(db: &'a DB, name: &str) -> Result<&'a ColumnFamily, Error> {
    db.cf_handle(name)
        .ok_or_else(|| state_error("use", format!("column family {name} is missing")))
}

fn read_family(db: &DB, column: Column) -> Result<&ColumnFamily, StoreError> {
    db.cf_handle(column.name())
        .ok_or_else(|| unreadable(column, "the column family is missing"))
}

/// A consistent view of the state. Use one to read several rows that must be consistent with each other.
pub struct StateSnapshot<'a> {
    view: View<'a>,
    uncommitted_time: ClusterTime,
}

enum View<'a> {
    Rocks {
        db: &'a DB,
        snapshot: Snapshot<'a>,
        tier: ReadTier,
        corrupt: &'a OnceLock<String>,
        tombstones: &'a Tombstones,
    },
    Overlaid(Arc<OverlaidState>),
    /// It is consistent only because a scratch state is not written while others read it.
    Delta(&'a Delta),
    Memory(Arc<dyn Image>),
}

impl StateSnapshot<'_> {
    /// Returns one of Raft's own rows as of the snapshot.
    pub fn raft_row(&self, name: &'static str) -> Result<Option<Bytes>, Error> {
        match &self.view {
            View::Rocks { db, snapshot, .. } => {
                let found = snapshot.get_cf(family(db, RAFT_COLUMN)?, name);
                Ok(found
                    .map_err(|error| state_error("read", error))?
                    .map(Bytes::from))
            }
            View::Overlaid(state) => state.raft_row(name),
            View::Delta(delta) => delta.differences.raft_row(name),
            View::Memory(image) => Ok(image.raft_row(name)),
        }
    }
}

fn unreadable(column: Column, reason: impl ToString) -> StoreError {
    StoreError::Failed {
        column: column.name(),
        reason: reason.to_string(),
    }
}

/// Like [`unreadable`], but also records corruption.
fn read_error(corrupt: &OnceLock<String>, column: Column, error: &rocksdb::Error) -> StoreError {
    if error.kind() == ErrorKind::Incomplete {
        return StoreError::NotCached;
    }
    if is_damage_on_read(error.as_ref()) {
        corrupt.get_or_init(|| error.to_string());
    }
    unreadable(column, error)
}

impl Read for StateDatabase {
    fn uncommitted_time(&self) -> ClusterTime {
        ClusterTime(self.uncommitted_time.load(Ordering::SeqCst))
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match &self.backend {
            Backend::Rocks(db) => {
                let found = db.get_cf(read_family(db, column)?, key);
                let found = found.map_err(|error| read_error(&self.corrupt, column, &error))?;
                Ok(found.map(Bytes::from))
            }
            Backend::Overlaid(_, state) => current(state).rows.get(column, key),
            Backend::Delta(delta) => delta.get(column, key),
            Backend::Memory(state) => state.image().get(column, key),
        }
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.snapshot().scan(column, range, direction, visit)
    }
}

impl Read for StateSnapshot<'_> {
    fn uncommitted_time(&self) -> ClusterTime {
        self.uncommitted_time
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match &self.view {
            View::Rocks {
                db,
                snapshot,
                tier,
                corrupt,
                ..
            } => {
                let mut options = ReadOptions::default();
                options.set_read_tier(*tier);
                let found = snapshot.get_cf_opt(read_family(db, column)?, key, options);
                let found = found.map_err(|error| read_error(corrupt, column, &error))?;
                Ok(found.map(Bytes::from))
            }
            View::Overlaid(state) => state.rows.get(column, key),
            View::Delta(delta) => delta.get(column, key),
            View::Memory(image) => image.get(column, key),
        }
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        if range.is_empty() {
            return Ok(());
        }
        match &self.view {
            View::Rocks {
                db,
                snapshot,
                tier,
                corrupt,
                tombstones,
            } => {
                let family = read_family(db, column)?;
                let scanned = scan(snapshot, *tier, family, range, direction, visit)
                    .map(|gap| tombstones.record_scan(column, gap));
                scanned.map_err(|error| read_error(corrupt, column, &error))
            }
            View::Overlaid(state) => state.rows.scan(column, range, direction, visit),
            View::Delta(delta) => delta.scan(column, range, direction, visit),
            View::Memory(image) => image.scan(column, range, direction, visit),
        }
    }
}
