//! The lock that keeps a second process off a device, for example on another machine that mounts the same share.
//!
//! The lock of the data directory is not enough, because an agent with an empty one recovers its identity from the device. It
//! would then truncate the segment that the first agent is writing. The lock has its own file, `ullage-lock`, because on SMB a lock
//! also blocks reads.
//!
//! Within a process the lock is shared, because a device is reopened while slow downloads still refer to its previous instance.

use crate::error::AgentError;
use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags};
use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;
use ullage_files::file_system::{self, NFS_AND_SMB, is_disconnected, is_shortage};

const FILE: &str = "ullage-lock";
/// Locking is retried, because [`check_device_unused`] and a device that is being closed hold the lock briefly.
const ATTEMPTS: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The files that this process has locked, by device and inode number.
static HELD: Mutex<BTreeMap<(u64, u64), Weak<File>>> = Mutex::new(BTreeMap::new());

/// Locks the device at `path` until the file is dropped. Returns `None` if the file system is full, read-only or has no locks,
/// because the device's copies must stay readable.
pub(super) fn acquire(path: &Path, is_read_only: bool) -> Result<Option<Arc<File>>, AgentError> {
    let flags = if is_read_only {
        OFlags::empty()
    } else {
        OFlags::CREATE
    };
    match open(path, flags).and_then(lock) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(AgentError::DeviceInUse(path.to_owned()))
        }
        // These errors are temporary, and must not leave the device open without its lock.
        Err(error) if is_shortage(&error) || is_disconnected(&error) => {
            Err(AgentError::file("lock", path)(error))
        }
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot lock the device; make sure that no other process uses it");
            Ok(None)
        }
    }
}

/// Checks that no other process has the device at `path` open. Writes nothing. Blocks.
///
/// # Errors
/// Only [`AgentError::DeviceInUse`]. Other failures are reported when the device is opened.
pub fn check_device_unused(path: &Path) -> Result<(), AgentError> {
    match open(path, OFlags::empty()).and_then(lock) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(AgentError::DeviceInUse(path.to_owned()))
        }
        _ => Ok(()),
    }
}

/// Sends a request with the locked `file` to its NFS or SMB server. After a server restart, the SMB client restores a lock only when
/// its file is used. The request fails if the lock has been lost.
pub(super) fn renew(file: &File) -> io::Result<()> {
    file.read_at(&mut [0], 0).map(drop)
}

fn open(path: &Path, mut flags: OFlags) -> io::Result<File> {
    // The client's cache must not serve the read in `renew`.
    flags.set(OFlags::DIRECT, NFS_AND_SMB.contains(&file_system::magic(path)?));
    Ok(rustix::fs::open(
        path.join(FILE),
        flags | OFlags::RDWR | OFlags::CLOEXEC,
        Mode::RUSR | Mode::WUSR,
    )?
    .into())
}

fn lock(file: File) -> io::Result<Arc<File>> {
    let metadata = file.metadata()?;
    let inode = (metadata.dev(), metadata.ino());
    let is_on_server = rustix::fs::fcntl_getfl(&file)?.contains(OFlags::DIRECT);
    for _ in 0..ATTEMPTS {
        let own = HELD.lock().get(&inode).and_then(Weak::upgrade);
        // The server may have given the previous instance's lock to another machine.
        if let Some(own) = own.filter(|own| !is_on_server || renew(own).is_ok()) {
            return Ok(own);
        }
        match file.try_lock() {
            Ok(()) => {
                let file = Arc::new(file);
                let mut held = HELD.lock();
                held.retain(|_, it| it.strong_count() > 0);
                held.insert(inode, Arc::downgrade(&file));
                return Ok(file);
            }
            // The SMB client reports a conflict as `EACCES`.
            Err(TryLockError::Error(error)) if error.kind() != io::ErrorKind::PermissionDenied => {
                return Err(error);
            }
            Err(_) => std::thread::sleep(RETRY_PAUSE),
        }
    }
    Err(io::ErrorKind::WouldBlock.into())
}
