//! An in-memory implementation of [`ullage_files::vfs`] for tests and simulations. It is never linked into the binary.
//!
//! It holds all files of one machine, whose disks are directories. Every call is a *step*, at which a test can inject a fault, and
//! a directory can have a lasting one. A power cut keeps what was synced, and none or a random part of the rest: each sector of a
//! write, each change of a length and each change of a directory survives independently. A rename is atomic.
//!
//! It uses no clock and no thread, so the same calls and seeds give the same results. A call that hangs therefore reports its timeout
//! at once. Its change is applied when the hang ends, as that of an abandoned system call is.

mod file;
mod state;
mod tree;

pub use tree::Snapshot;

use file::MemoryFile;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::io::Errno;
use state::State;
use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tree::{Change, Contents};
use ullage_files::file_system::Space;
use ullage_files::vfs::{Backend, File, Metadata, Open, Vfs};

/// Writes are torn at multiples of this.
pub const SECTOR_BYTES: usize = 512;
/// Every directory reports this size, and half of it as free unless it is [`Fault::Full`].
const CAPACITY_BYTES: u64 = 128 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Calls fail with `EIO`. A write stores its first half, and what a sync should have stored never becomes durable, as on Linux.
    Fail,
    /// Calls time out.
    Hang,
    /// Nothing can be created or grow. Overwriting in place still works.
    Full,
}

/// What a power cut does to the changes that were not synced.
#[derive(Clone, Copy, Debug)]
pub enum Loss {
    All,
    Random { seed: u64 },
}

/// The files of one machine. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct MemoryVfs(Arc<Mutex<State>>);

impl MemoryVfs {
    /// Returns a file system with these directories and their parents, which are durable.
    #[must_use]
    pub fn with_directories<P: AsRef<Path>>(paths: impl IntoIterator<Item = P>) -> Self {
        let memory = Self::default();
        for path in paths {
            memory.0.lock().tree.create_directories(path.as_ref());
        }
        memory
    }

    #[must_use]
    pub fn vfs(&self) -> Vfs {
        Vfs(Arc::new(self.clone()))
    }

    /// Returns the contents of a file. This is not a step, and ignores all faults.
    pub fn read(&self, path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
        let tree = &self.0.lock().tree;
        Ok(tree.bytes(tree.find(path.as_ref())?)?.to_vec())
    }

    /// Returns the number of calls so far, which is also the number of the next step.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.0.lock().steps
    }

    /// Injects `fault` into the one call with the number `step`.
    pub fn fault_at(&self, step: u64, fault: Fault) {
        self.0.lock().step_faults.insert(step, fault);
    }

    /// Injects `fault` into all calls below `directory` until [`Self::heal`].
    pub fn set_fault(&self, directory: impl AsRef<Path>, fault: Fault) {
        self.0
            .lock()
            .directory_faults
            .insert(directory.as_ref().to_owned(), fault);
    }

    /// Ends the faults of `directory` and those below it, and applies the changes that hung there.
    pub fn heal(&self, directory: impl AsRef<Path>) {
        self.0.lock().heal(directory.as_ref());
    }

    /// Makes the call with the number `step` and all later ones fail without any effect, until [`Self::power_cycle`].
    pub fn cut_power_at(&self, step: u64) {
        self.0.lock().power_cut_step = Some(step);
    }

    /// Restarts the machine. Open files become invalid, and only the faults of directories remain.
    pub fn power_cycle(&self, loss: Loss) {
        let mut random = match loss {
            Loss::All => None,
            Loss::Random { seed } => Some(StdRng::seed_from_u64(seed)),
        };
        self.0
            .lock()
            .restart(&mut || random.as_mut().is_some_and(|random| random.random()));
    }

    /// Copies what is durable below `directory`, like a snapshot of a block device.
    pub fn snapshot(&self, directory: impl AsRef<Path>) -> io::Result<Snapshot> {
        let tree = &self.0.lock().tree;
        Ok(tree.snapshot(tree.find(directory.as_ref())?))
    }

    /// Replaces the contents of `directory` with a snapshot of any directory. Files that are open there count as deleted.
    pub fn roll_back(&self, directory: impl AsRef<Path>, snapshot: &Snapshot) -> io::Result<()> {
        let tree = &mut self.0.lock().tree;
        let inode = tree.find(directory.as_ref())?;
        tree.restore(inode, snapshot);
        Ok(())
    }

    fn remove(&self, path: &Path, is_tree: bool) -> io::Result<()> {
        let mut state = self.0.lock();
        let step = state.step(path)?;
        let inode = state.tree.find(path)?;
        match (state.tree.bytes(inode).is_ok(), is_tree) {
            (true, true) => return Err(Errno::NOTDIR.into()),
            (false, false) => return Err(Errno::ISDIR.into()),
            _ => {}
        }
        let (parent, name) = state.tree.parent_of(path)?;
        state.change(&step, parent, Change::Unlink { name })
    }
}

impl Backend for MemoryVfs {
    fn blocks(&self) -> bool {
        false
    }

    fn open(&self, path: &Path, mode: Open) -> io::Result<Box<dyn File>> {
        let mut state = self.0.lock();
        let step = state.step(path)?;
        step.check()?;
        let inode = match (state.tree.find(path), mode) {
            (Ok(_), Open::CreatePrivate) => return Err(Errno::EXIST.into()),
            (Ok(inode), _) => inode,
            (Err(error), Open::Read) => return Err(error),
            (Err(_), _) => state.create(&step, Contents::File(Vec::new()))?,
        };
        if !state.tree.bytes(inode)?.is_empty() && mode == Open::Truncate {
            state.change(&step, inode, Change::SetLength { bytes: 0 })?;
        }
        Ok(Box::new(MemoryFile {
            state: Arc::clone(&self.0),
            path: path.to_owned(),
            inode,
            boot: state.boots,
            is_writable: mode != Open::Read,
            position: 0,
        }))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let mut state = self.0.lock();
        state.step(path)?.check()?;
        Ok(state.tree.metadata(state.tree.find(path)?))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        let mut state = self.0.lock();
        state.step(directory)?.check()?;
        Ok(state
            .tree
            .entries(state.tree.find(directory)?)?
            .keys()
            .cloned()
            .collect())
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        let step = state.step(path)?;
        step.check()?;
        if state.tree.find(path).is_ok() {
            return Err(Errno::EXIST.into());
        }
        state.create(&step, Contents::empty_directory()).map(drop)
    }

    /// Only renames within one directory are supported.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        let step = state.step(from)?;
        let inode = state.tree.find(from)?;
        let (parent, from) = state.tree.parent_of(from)?;
        let (target_parent, to) = state.tree.parent_of(to)?;
        if parent != target_parent {
            return Err(Errno::XDEV.into());
        }
        state.change(&step, parent, Change::Rename { from, to, inode })
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.remove(path, false)
    }

    /// Unlike a real recursive removal, this is one step.
    fn remove_tree(&self, path: &Path) -> io::Result<()> {
        self.remove(path, true)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        let step = state.step(path)?;
        let inode = state.tree.find(path)?;
        state.sync(&step, inode)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let mut state = self.0.lock();
        let step = state.step(path)?;
        step.check()?;
        state.tree.find(path)?;
        Ok(Space {
            capacity_bytes: CAPACITY_BYTES,
            free_bytes: if step.is_full() { 0 } else { CAPACITY_BYTES / 2 },
            is_read_only: false,
        })
    }

    fn is_solid_state(&self, path: &Path) -> io::Result<bool> {
        self.metadata(path).map(|_| false)
    }
}
