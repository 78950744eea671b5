//! The lock that limits a data directory to one process.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;

/// The name of the locked file in the directory.
pub const LOCK_FILE: &str = "lock";

/// Holds the lock until it is dropped.
#[derive(Debug)]
pub struct DirectoryLock(File);

impl DirectoryLock {
    /// Returns `None` if `directory` is already locked.
    pub fn try_acquire(directory: &Path) -> io::Result<Option<Self>> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(directory.join(LOCK_FILE))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Returns a value that distinguishes the directory from its copies.
    pub fn id(&self) -> io::Result<u64> {
        crate::lock_id::of(&self.0)
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing is not enough, because a child process that any thread is spawning shares the lock until it calls `exec`.
        if let Err(error) = self.0.unlock() {
            tracing::debug!(%error, "cannot unlock the data directory; it stays locked until its lock file is closed");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DirectoryLock;

    #[test]
    fn excludes_others_until_it_is_dropped_even_if_a_child_has_its_file() {
        let directory = tempfile::tempdir().unwrap();
        let acquire = || DirectoryLock::try_acquire(directory.path()).unwrap();
        let lock = acquire().unwrap();
        assert!(acquire().is_none());
        let _inherited = lock.0.try_clone().unwrap();
        drop(lock);
        assert!(acquire().is_some());
    }
}
