//! Differences between file systems that concern more than one service.
//!
//! On ZFS, `fallocate` succeeds without reserving anything, and compression turns written zeros into holes. A file that holds
//! space for an emergency must therefore be filled with random bytes there.

use rustix::fs::FallocateFlags;
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// `BTRFS_SUPER_MAGIC` of statfs(2).
pub const BTRFS: u32 = 0x9123_683e;
/// `ZFS_SUPER_MAGIC`.
pub const ZFS: u32 = 0x2fc1_2fc1;
/// What `mkfs`, snapshots, NAS appliances, Windows and macOS put on an otherwise empty volume.
const SYSTEM_ENTRIES: [&str; 13] = [
    "lost+found",
    ".zfs",
    ".snapshot",
    ".snapshots",
    "@eaDir",
    "#recycle",
    "#snapshot",
    "System Volume Information",
    "$RECYCLE.BIN",
    ".DS_Store",
    ".fseventsd",
    ".Spotlight-V100",
    ".Trashes",
];

/// Whether a directory that contains only `name` still counts as empty.
#[must_use]
pub fn is_system_entry(name: &OsStr) -> bool {
    SYSTEM_ENTRIES.iter().any(|entry| name == *entry)
}

/// Returns the type of the file system that contains `path`, or that will contain it once it is created.
///
/// # Errors
/// If the file system cannot be queried.
pub fn magic(path: &Path) -> io::Result<u32> {
    match (rustix::fs::statfs(path), path.parent()) {
        (Err(Errno::NOENT), Some(parent)) => magic(parent),
        (Err(Errno::NOENT), None) => Ok(magic_of(&rustix::fs::statfs(".")?)),
        (found, _) => Ok(magic_of(&found?)),
    }
}

fn magic_of(found: &rustix::fs::StatFs) -> u32 {
    // The field is signed, and its width depends on the architecture.
    u32::try_from(i128::from(found.f_type) & i128::from(u32::MAX)).unwrap_or_default()
}

/// The effect of `fallocate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preallocation {
    Reserved,
    /// The call succeeds but allocates no blocks, as on ZFS and on a share that it backs.
    Ignored,
    Unsupported,
}

/// Allocates the first `bytes` of the empty `file`. The file stays empty unless the space is really reserved.
///
/// # Errors
/// If the file system is full or fails.
pub fn preallocate(file: &File, bytes: u64) -> io::Result<Preallocation> {
    if magic_of(&rustix::fs::fstatfs(file)?) == ZFS {
        return Ok(Preallocation::Ignored);
    }
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, bytes) {
        Ok(()) if file.metadata()?.blocks() * 512 >= bytes => Ok(Preallocation::Reserved),
        Ok(()) => file.set_len(0).map(|()| Preallocation::Ignored),
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(Preallocation::Unsupported),
        Err(error) => Err(error.into()),
    }
}

/// Writes `bytes` that can be neither compressed nor deduplicated. They are held in memory at once.
///
/// # Errors
/// If the write fails.
pub fn write_incompressible(mut file: &File, bytes: u64) -> io::Result<()> {
    let mut random = vec![0; usize::try_from(bytes).map_err(io::Error::other)?];
    aws_lc_rs::rand::fill(&mut random).map_err(|_| io::Error::other("the random number generator failed"))?;
    file.write_all(&random)
}
