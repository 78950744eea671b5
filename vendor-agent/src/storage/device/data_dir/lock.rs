//! The lock that keeps other processes out of the data directory.

use super::DataDir;
use crate::error::AgentError;
use std::path::Path;
use ullage_files::directory_lock::{DirectoryLock, LOCK_FILE};

impl DataDir {
    /// Returns a value that distinguishes this directory from its copies.
    pub(crate) fn lock_id(&self) -> Result<u64, AgentError> {
        self.lock
            .id()
            .map_err(AgentError::file("read", self.path.join(LOCK_FILE)))
    }
}

pub(super) fn take_lock(path: &Path) -> Result<DirectoryLock, AgentError> {
    DirectoryLock::try_acquire(path)
        .map_err(AgentError::file("lock", path.join(LOCK_FILE)))?
        .ok_or_else(|| AgentError::Locked(path.to_owned()))
}
