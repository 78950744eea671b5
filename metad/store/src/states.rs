//! Manages the directories of the state database and its one current snapshot. Both are replaced atomically
//! by renaming a new pointer file over the old one.
//!
//! ```text
//! STATE/pointer         text: "state N", "snapshot M" (or "snapshot none")
//! STATE/db-N/           the state database
//! STATE/snapshot-M/     the current snapshot: a checkpoint (hard links)
//! STATE/incoming/       a partially received snapshot
//! ```
//!
//! A database or snapshot directory that the pointer does not name is left over from an interrupted step, and
//! is removed on open. A replaced directory is kept until its last handle is dropped.

use super::files::{
    is_database_file, link_database, list, make_directory, name_and_length, remove_tree, sync_directory,
    sync_tree,
};
use super::incoming::{IncomingSnapshot, read_at};
use super::options::Budget;
use super::pointer::{
    Pointer, check_targets, first_pointer, read_pointer, remove_unreferenced, write_pointer,
};
use super::simulated::{Image, SimulatedDisk};
use super::state::StateDatabase;
use super::steps::{Step, Steps};
use super::verify::{self, Pace};
use crate::error::Error;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::fs;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use ullage_files::whole_file;

/// [`States::recent_bytes`] on a simulated disk. It is small, so that simulations exercise eviction too.
const RECENT_BYTES_IN_MEMORY: usize = 64 * 1024;

/// A directory that is removed on drop if it is obsolete.
#[derive(Debug)]
struct NumberedDirectory {
    path: PathBuf,
    number: u64,
    obsolete: AtomicBool,
}

impl Drop for NumberedDirectory {
    fn drop(&mut self) {
        if self.obsolete.load(Ordering::Acquire)
            && let Err(error) = remove_tree(&self.path)
        {
            tracing::warn!(%error, "cannot remove an obsolete directory; it will be removed at the next start");
        }
    }
}

/// An open state database and its directory. The field order ensures that the database is closed first.
#[derive(Debug)]
pub struct OpenState {
    database: StateDatabase,
    directory: NumberedDirectory,
}

impl OpenState {
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.directory.path
    }
}

impl Deref for OpenState {
    type Target = StateDatabase;

    fn deref(&self) -> &StateDatabase {
        &self.database
    }
}

/// A complete snapshot on disk, shared by the tasks that send, install or retain it.
#[derive(Debug)]
pub struct SnapshotDirectory {
    directory: NumberedDirectory,
    /// The snapshot's Raft rows, in the order given to [`States::open`].
    rows: Vec<Option<Bytes>>,
    /// The snapshot's content, if it is on a simulated disk. The directory is then only used to send it.
    image: Option<Arc<dyn Image>>,
}

impl SnapshotDirectory {
    /// Opens the RocksDB checkpoint in `directory`, and reads its Raft rows called `names`.
    fn open(
        directory: NumberedDirectory,
        budget: &Budget,
        names: &[&'static str],
    ) -> Result<Arc<Self>, Error> {
        Ok(Arc::new(Self {
            rows: StateDatabase::read_checkpoint_rows(&directory.path, budget, names)?,
            directory,
            image: None,
        }))
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.directory.path
    }

    /// Returns the snapshot's Raft rows, in the order given to [`States::open`].
    #[must_use]
    pub fn raft_rows(&self) -> &[Option<Bytes>] {
        &self.rows
    }

    /// Returns the sorted names and lengths of the files that a sender transfers.
    pub fn files(&self) -> Result<Vec<(String, u64)>, Error> {
        list(&self.directory.path)?
            .into_iter()
            .filter(|path| is_database_file(path))
            .map(|path| name_and_length(&path))
            .collect()
    }

    /// Reads up to `bytes` bytes at `offset` in one of its files. Returns fewer at the end of the file.
    pub fn read(&self, name: &str, offset: u64, bytes: usize) -> Result<Bytes, Error> {
        read_at(&self.directory.path.join(name), offset, bytes)
    }

    /// Whether operations on it may block; see [`super::run_blocking`].
    #[must_use]
    pub fn blocks(&self) -> bool {
        self.image.is_none()
    }

    /// Reads every row from disk, and fails if a file is damaged or missing. `rows` is as for [`States::open`].
    pub fn verify(&self, rows: &[&'static str], pace: &mut Pace) -> Result<(), Error> {
        if let Some(image) = &self.image {
            return image.verify(self.path());
        }
        // A truncated MANIFEST is valid, but describes an earlier state.
        if StateDatabase::read_checkpoint_rows(self.path(), &verify::budget(), rows)? != self.rows {
            return Err(Error::damaged(self.path(), "its MANIFEST is truncated"));
        }
        verify::state(self.path(), pace)
    }

    fn discard(&self) {
        self.directory.obsolete.store(true, Ordering::Release);
    }
}

#[derive(Debug)]
pub(super) enum Backend {
    Files(Budget),
    Memory(Arc<dyn SimulatedDisk>),
}

/// The file of a simulated snapshot.
const IMAGE_FILE: &str = "image";

/// Owns the current state and snapshot, and replaces them.
#[derive(Debug)]
pub struct States {
    root: PathBuf,
    pub(super) backend: Backend,
    steps: Steps,
    rows: &'static [&'static str],
    next: AtomicU64,
    current: RwLock<Arc<OpenState>>,
    /// The current snapshot. The lock is held while the pointer is replaced, which serializes replacements.
    snapshot: Mutex<Option<Arc<SnapshotDirectory>>>,
}

impl States {
    /// Opens the state in `root`, or creates an empty one. `rows` names the Raft rows that every snapshot
    /// exposes.
    ///
    /// # Errors
    /// Fails if the state is unreadable or damaged, or on a disk error.
    pub fn open(
        root: &Path,
        budget: &Budget,
        steps: Steps,
        rows: &'static [&'static str],
    ) -> Result<Self, Error> {
        Self::open_with(root, budget, steps, rows, StateDatabase::open)
    }

    pub(super) fn open_with(
        root: &Path,
        budget: &Budget,
        steps: Steps,
        rows: &'static [&'static str],
        open_database: fn(&Path, &Budget, Steps) -> Result<StateDatabase, Error>,
    ) -> Result<Self, Error> {
        make_directory(root)?;
        let pointer = match read_pointer(root)? {
            Some(pointer) => {
                check_targets(root, pointer)?;
                verify::columns(&numbered_directory(root, "db", pointer.state).path, budget)?;
                pointer
            }
            None => first_pointer(root)?,
        };
        // A crash may have occurred between the pointer's rename and its sync. Sync before deleting the
        // directories that it replaced.
        sync_directory(root)?;
        let next = remove_unreferenced(root, pointer)?;
        let directory = numbered_directory(root, "db", pointer.state);
        let database = open_database(&directory.path, budget, steps.clone())?;
        sync_opened(&directory.path)?;
        let snapshot = match pointer.snapshot {
            None => None,
            Some(number) => {
                let directory = self::numbered_directory(root, "snapshot", number);
                Some(SnapshotDirectory::open(directory, budget, rows)?)
            }
        };
        write_pointer(root, pointer, &Steps::default())?;
        Ok(Self {
            root: root.to_path_buf(),
            backend: Backend::Files(budget.clone()),
            steps,
            rows,
            next: AtomicU64::new(next),
            current: RwLock::new(Arc::new(OpenState { database, directory })),
            snapshot: Mutex::new(snapshot),
        })
    }

    /// Reads the Raft `rows` of the state and the snapshot in `root`, without changing any file.
    pub fn inspect(
        root: &Path,
        budget: &Budget,
        rows: &[&'static str],
    ) -> Result<Vec<Vec<Option<Bytes>>>, Error> {
        let Some(pointer) = read_pointer(root)? else {
            return Ok(Vec::new());
        };
        check_targets(root, pointer)?;
        pointer
            .targets(root)
            .map(|path| StateDatabase::read_checkpoint_rows(&path, budget, rows))
            .collect()
    }

    /// Opens the state on a simulated disk. Directories are used only to send and receive snapshots.
    ///
    /// # Errors
    /// Fails if the disk's scratch directory is not writable.
    pub fn in_memory(
        disk: &dyn SimulatedDisk,
        steps: Steps,
        rows: &'static [&'static str],
    ) -> Result<Self, Error> {
        let root = disk.start()?;
        let database = StateDatabase::in_memory(disk.open_state(), steps.clone());
        let directory = numbered_directory(&root, "db", 1);
        let states = Self {
            root,
            backend: Backend::Memory(disk.share()),
            steps,
            rows,
            next: AtomicU64::new(2),
            current: RwLock::new(Arc::new(OpenState { database, directory })),
            snapshot: Mutex::new(None),
        };
        if let Some(image) = disk.snapshot() {
            let snapshot = states.materialize(image)?;
            snapshot.directory.obsolete.store(false, Ordering::Release);
            *states.snapshot_guard() = Some(snapshot);
        }
        Ok(states)
    }

    /// Writes `image` to a directory from which it can be sent.
    pub(super) fn materialize(&self, image: Arc<dyn Image>) -> Result<Arc<SnapshotDirectory>, Error> {
        let directory = numbered_directory(&self.root, "snapshot", self.next_number());
        directory.obsolete.store(true, Ordering::Release);
        fs::create_dir(&directory.path).map_err(Error::io("create", &directory.path))?;
        let file = directory.path.join(IMAGE_FILE);
        fs::write(&file, image.to_bytes()?).map_err(Error::io("write", &file))?;
        Ok(Arc::new(self.snapshot_from_image(directory, image)))
    }

    fn snapshot_from_image(&self, directory: NumberedDirectory, image: Arc<dyn Image>) -> SnapshotDirectory {
        let rows = self.rows.iter().map(|name| image.raft_row(name)).collect();
        SnapshotDirectory {
            directory,
            rows,
            image: Some(image),
        }
    }

    /// Whether operations on it may block; see [`super::run_blocking`].
    #[must_use]
    pub fn blocks(&self) -> bool {
        matches!(self.backend, Backend::Files(_))
    }

    /// Returns the size limit of the cache of recently written rows.
    #[must_use]
    pub fn recent_bytes(&self) -> usize {
        self.budget().map_or(RECENT_BYTES_IN_MEMORY, Budget::recent_bytes)
    }

    pub fn budget(&self) -> Option<&Budget> {
        match &self.backend {
            Backend::Files(budget) => Some(budget),
            Backend::Memory(_) => None,
        }
    }

    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the current state. The database stays open for as long as the caller holds the handle.
    #[must_use]
    pub fn current(&self) -> Arc<OpenState> {
        Arc::clone(&self.current.read())
    }

    /// Returns the current snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Option<Arc<SnapshotDirectory>> {
        self.snapshot_guard().clone()
    }

    /// Creates a checkpoint of `state`. It is neither durable nor the current snapshot until
    /// [`States::publish`] is called.
    pub fn checkpoint(&self, state: &OpenState) -> Result<Arc<SnapshotDirectory>, Error> {
        let budget = match &self.backend {
            Backend::Files(budget) => budget,
            Backend::Memory(_) => return self.checkpoint_in_memory(state),
        };
        let directory = numbered_directory(&self.root, "snapshot", self.next_number());
        self.step(Step::CheckpointMake, &directory.path)?;
        // The directory is garbage until it is published.
        directory.obsolete.store(true, Ordering::Release);
        state.checkpoint(&directory.path)?;
        self.step(Step::CheckpointMade, &directory.path)?;
        SnapshotDirectory::open(directory, budget, self.rows)
    }

    /// Reads every row of the current state from disk, and fails if a file is damaged or missing.
    pub fn scrub(&self, pace: &mut Pace) -> Result<(), Error> {
        if !self.blocks() {
            return self.checkpoint(&self.current())?.verify(self.rows, pace);
        }
        let state = self.current();
        if state.is_overlaid() {
            return verify::state(state.path(), pace);
        }
        let directory = numbered_directory(&self.root, "snapshot", self.next_number());
        directory.obsolete.store(true, Ordering::Release);
        state.checkpoint(&directory.path)?;
        let mut verified = verify::state(&directory.path, pace);
        if let Err(Error::Database { reason, .. }) = &mut verified {
            // The operator needs the name of the file, not that of its temporary link.
            *reason = reason.replace(
                &*directory.path.to_string_lossy(),
                &state.directory.path.to_string_lossy(),
            );
        }
        verified
    }

    /// Like a real checkpoint, this flushes the state.
    fn checkpoint_in_memory(&self, state: &OpenState) -> Result<Arc<SnapshotDirectory>, Error> {
        self.step(Step::CheckpointMake, &self.root)?;
        state.flush()?;
        let image = state
            .image()
            .ok_or_else(|| Error::damaged(&self.root, "the state on a simulated disk is not in memory"))?;
        self.step(Step::CheckpointMade, &self.root)?;
        self.materialize(image)
    }

    /// Makes `made` durable, and makes it the current snapshot unless `overtaken(current, made)` reports that
    /// the current one is newer. Returns whether it became the current snapshot.
    pub fn publish(
        &self,
        made: &Arc<SnapshotDirectory>,
        overtaken: impl FnOnce(&SnapshotDirectory, &SnapshotDirectory) -> bool,
    ) -> Result<bool, Error> {
        if matches!(self.backend, Backend::Files(_)) {
            sync_tree(&made.directory.path)?;
        }
        self.step(Step::CheckpointSynced, &made.directory.path)?;
        let mut current = self.snapshot_guard();
        if let Some(current) = current.as_deref()
            && overtaken(current, made)
        {
            return Ok(false);
        }
        self.publish_pointer(&self.current().directory, made)?;
        // Deleting the old snapshot takes long, and applying the log may be waiting for the lock.
        let replaced = current.clone();
        Self::adopt(&mut current, made);
        drop(current);
        drop(replaced);
        Ok(true)
    }

    /// Opens the directory for an incoming snapshot, including any data from an earlier transfer. Only one
    /// transfer may use it at a time.
    pub fn incoming(&self) -> Result<IncomingSnapshot, Error> {
        IncomingSnapshot::open(self.root.join("incoming"))
    }

    /// Turns a completely received snapshot into a durable one. Unless it is installed, it is deleted with
    /// its last handle.
    ///
    /// # Errors
    /// Fails on a disk error, or if the files are not a state database.
    pub fn received(&self, incoming: IncomingSnapshot) -> Result<Arc<SnapshotDirectory>, Error> {
        let directory = numbered_directory(&self.root, "snapshot", self.next_number());
        directory.obsolete.store(true, Ordering::Release);
        incoming.finish(&directory.path)?;
        let budget = match &self.backend {
            Backend::Files(budget) => budget,
            Backend::Memory(disk) => {
                let file = directory.path.join(IMAGE_FILE);
                let bytes = whole_file::read(&file, whole_file::LARGE).map_err(Error::io("read", &file))?;
                let image = disk.decode_image(&bytes)?;
                return Ok(Arc::new(self.snapshot_from_image(directory, image)));
            }
        };
        SnapshotDirectory::open(directory, budget, self.rows)
    }

    /// Replaces the state with `snapshot`, which becomes the current snapshot in the same step. The old state
    /// stays intact until then, and readers that hold it can keep reading it.
    ///
    /// # Errors
    /// Fails on a disk error. The old state is still the current one in that case.
    pub fn install(&self, snapshot: &Arc<SnapshotDirectory>) -> Result<Arc<OpenState>, Error> {
        let mut current = self.snapshot_guard();
        let budget = match &self.backend {
            Backend::Files(budget) => budget,
            Backend::Memory(disk) => return self.install_in_memory(&**disk, &mut current, snapshot),
        };
        let snapshot = &self.link_into_root(snapshot)?;
        sync_tree(&snapshot.directory.path)?;
        let directory = numbered_directory(&self.root, "db", self.next_number());
        directory.obsolete.store(true, Ordering::Release);
        link_database(&snapshot.directory.path, &directory.path, || {
            self.step(Step::InstallLinking, &directory.path)
        })?;
        sync_tree(&directory.path)?;
        self.step(Step::InstallSynced, &directory.path)?;
        let database = StateDatabase::open(&directory.path, budget, self.steps.clone())?;
        sync_opened(&directory.path)?;
        self.step(Step::InstallOpened, &directory.path)?;
        let new = Arc::new(OpenState { database, directory });
        self.publish_pointer(&new.directory, snapshot)?;
        self.replace(&mut current, &new, snapshot);
        Ok(new)
    }

    fn install_in_memory(
        &self,
        disk: &dyn SimulatedDisk,
        current: &mut Option<Arc<SnapshotDirectory>>,
        snapshot: &Arc<SnapshotDirectory>,
    ) -> Result<Arc<OpenState>, Error> {
        let image = snapshot.image.as_ref();
        let image = image.ok_or_else(|| Error::damaged(snapshot.path(), "the snapshot is not in memory"))?;
        self.step(Step::InstallSynced, &self.root)?;
        let database = StateDatabase::in_memory(disk.install(Arc::clone(image)), self.steps.clone());
        self.step(Step::InstallOpened, &self.root)?;
        let directory = numbered_directory(&self.root, "db", self.next_number());
        let new = Arc::new(OpenState { database, directory });
        snapshot.directory.obsolete.store(false, Ordering::Release);
        self.replace(current, &new, snapshot);
        Ok(new)
    }

    /// Switches to the state and snapshot that the pointer now durably names.
    fn replace(
        &self,
        current: &mut Option<Arc<SnapshotDirectory>>,
        new: &Arc<OpenState>,
        snapshot: &Arc<SnapshotDirectory>,
    ) {
        let mut state = self.current.write();
        state.directory.obsolete.store(true, Ordering::Release);
        *state = Arc::clone(new);
        drop(state);
        Self::adopt(current, snapshot);
    }

    fn adopt(current: &mut Option<Arc<SnapshotDirectory>>, new: &Arc<SnapshotDirectory>) {
        if let Some(old) = current.replace(Arc::clone(new))
            && !Arc::ptr_eq(&old, new)
        {
            old.discard();
        }
    }

    /// Durably points to `state` and `snapshot`. Both are kept from the first attempt on, because after a
    /// failure midway it is unknown which pointer the next start will find.
    fn publish_pointer(&self, state: &NumberedDirectory, snapshot: &SnapshotDirectory) -> Result<(), Error> {
        for directory in [state, &snapshot.directory] {
            directory.obsolete.store(false, Ordering::Release);
        }
        if let (Backend::Memory(disk), Some(image)) = (&self.backend, &snapshot.image) {
            disk.publish(Arc::clone(image));
            return Ok(());
        }
        let pointer = Pointer {
            state: state.number,
            snapshot: Some(snapshot.directory.number),
        };
        write_pointer(&self.root, pointer, &self.steps)
    }

    /// Returns `snapshot` itself if it is under this root, and otherwise a hard-linked copy that is.
    fn link_into_root(&self, snapshot: &Arc<SnapshotDirectory>) -> Result<Arc<SnapshotDirectory>, Error> {
        if snapshot.directory.path.parent() == Some(&self.root) {
            return Ok(Arc::clone(snapshot));
        }
        let directory = numbered_directory(&self.root, "snapshot", self.next_number());
        directory.obsolete.store(true, Ordering::Release);
        link_database(&snapshot.directory.path, &directory.path, || Ok(()))?;
        Ok(Arc::new(SnapshotDirectory {
            directory,
            rows: snapshot.rows.clone(),
            image: None,
        }))
    }

    pub(super) fn next_number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    fn snapshot_guard(&self) -> MutexGuard<'_, Option<Arc<SnapshotDirectory>>> {
        self.snapshot.lock()
    }

    fn step(&self, step: Step, path: &Path) -> Result<(), Error> {
        self.steps.at(step).map_err(Error::io("continue writing", path))
    }
}

/// Makes the directory entries of an open database durable. RocksDB syncs and deletes the files itself.
fn sync_opened(path: &Path) -> Result<(), Error> {
    sync_directory(path)?;
    path.parent().map_or(Ok(()), sync_directory)
}

fn numbered_directory(root: &Path, kind: &str, number: u64) -> NumberedDirectory {
    NumberedDirectory {
        path: root.join(format!("{kind}-{number}")),
        number,
        obsolete: AtomicBool::new(false),
    }
}
