//! The lock that keeps other processes out of the data directory. Its file stores the lock's own ID, which no
//! longer matches in a clone.

use super::DataDir;
use crate::error::AgentError;
use std::fs::{File, TryLockError};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

impl DataDir {
    /// Returns a value that distinguishes this directory from its copies.
    pub(crate) fn lock_id(&self) -> Result<u64, AgentError> {
        ullage_transport::lock_id::of(&self.lock.0).map_err(AgentError::file("read", self.path.join("lock")))
    }

    /// Whether the directory has been copied or moved, or its machine rebooted, since [`DataDir::save_lock_id`].
    pub(crate) fn may_be_clone(&self) -> Result<bool, AgentError> {
        let mut saved = [0; 8];
        let read = self
            .lock
            .0
            .read_at(&mut saved, 0)
            .map_err(AgentError::file("read", self.path.join("lock")))?;
        Ok(read > 0 && u64::from_be_bytes(saved) != self.lock_id()?)
    }

    /// Makes [`DataDir::may_be_clone`] return true.
    pub(super) fn invalidate_lock_id(&self) -> Result<(), AgentError> {
        let written = self.lock.0.write_all_at(&[0; 8], 0);
        written.map_err(AgentError::file("write", self.path.join("lock")))
    }

    /// The ID is not synced, because losing it only changes the time of the first comparison with the FAT.
    pub(crate) fn save_lock_id(&self) -> Result<(), AgentError> {
        let written = self.lock.0.write_all_at(&self.lock_id()?.to_be_bytes(), 0);
        written.map_err(AgentError::file("write", self.path.join("lock")))
    }
}

/// A locked file that is explicitly unlocked on drop. Closing it is not enough, because a child process that
/// any thread is spawning shares the lock until it calls `exec`.
#[derive(Debug)]
pub(super) struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        if let Err(error) = self.0.unlock() {
            tracing::debug!(%error, "cannot unlock the data directory; it stays locked until its lock file is closed");
        }
    }
}

pub(super) fn take_lock(path: &Path) -> Result<Lock, AgentError> {
    let lock_path = path.join("lock");
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&lock_path)
        .map_err(AgentError::file("open", &lock_path))?;
    match file.try_lock() {
        Ok(()) => Ok(Lock(file)),
        Err(TryLockError::WouldBlock) => Err(AgentError::Locked(path.to_owned())),
        Err(TryLockError::Error(error)) => Err(AgentError::file("lock", lock_path)(error)),
    }
}
