//! The lock that keeps other processes out of the data directory.

use super::DataDir;
use crate::error::AgentError;
use std::fs::{File, TryLockError};
use std::path::Path;

impl DataDir {
    /// Returns a value that distinguishes this directory from its copies.
    pub(crate) fn lock_id(&self) -> Result<u64, AgentError> {
        ullage_files::lock_id::of(&self.lock.0).map_err(AgentError::file("read", self.path.join("lock")))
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
