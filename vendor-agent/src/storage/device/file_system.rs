//! Detects the features of a device's file system, and classifies its errors.
//!
//! A device needs only files that can be written, synced, truncated, renamed and removed. Hole punching,
//! preallocation and direct I/O are used where they are supported. NFS before version 4.2, many SMB shares
//! and most FUSE file systems support none of them.

use rustix::fs::FallocateFlags;
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::path::Path;
use ullage_model::limits::BLOCK_BYTES;

/// `BTRFS_SUPER_MAGIC` of statfs(2).
const BTRFS: u32 = 0x9123_683e;
/// ext4, XFS, Btrfs and tmpfs, which all support hole punching and preallocation.
const FULL_FEATURED: [u32; 4] = [0xef53, 0x5846_5342, BTRFS, 0x0102_1994];
/// FUSE, NFS, CIFS, SMB2, 9P and CephFS.
const REMOTE: [u32; 6] = [
    0x6573_5546,
    0x6969,
    0xff53_4d42,
    0xfe53_4d42,
    0x0102_1997,
    0x00c3_6400,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileSystem {
    magic: u32,
    /// `FALLOC_FL_PUNCH_HOLE` works.
    pub(super) punches: bool,
    /// `fallocate` works, so a write into a segment does not run out of space.
    pub(super) preallocates: bool,
}

impl FileSystem {
    /// Probes the file system of `directory` with a scratch file. If it is too full for that, infers the
    /// features from its type.
    pub(super) fn of(directory: &Path) -> io::Result<Self> {
        // The field is signed, and its width depends on the architecture.
        let magic = i128::from(rustix::fs::statfs(directory)?.f_type) & i128::from(u32::MAX);
        let magic = u32::try_from(magic).unwrap_or_default();
        let by_type = FULL_FEATURED.contains(&magic);
        let path = directory.join("punch.tmp");
        let (preallocates, punches) = match File::create(&path) {
            Ok(file) => {
                let supports = |flags| match rustix::fs::fallocate(&file, flags, 0, BLOCK_BYTES) {
                    Ok(()) => Ok(true),
                    Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(false),
                    Err(Errno::NOSPC | Errno::DQUOT) => Ok(by_type),
                    Err(error) => Err(error),
                };
                let preallocates = supports(FallocateFlags::empty());
                let punches = supports(FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE);
                drop(file);
                std::fs::remove_file(&path)?;
                (preallocates?, punches?)
            }
            Err(error) if is_out_of_space(&error) => (by_type, by_type),
            Err(error) => return Err(error),
        };
        Ok(Self {
            magic,
            punches,
            preallocates,
        })
    }

    pub(super) fn is_btrfs(self) -> bool {
        self.magic == BTRFS
    }

    /// Returns whether a server or a user-space process serves the files. If so, any call can block, even
    /// `close` and a read of cached pages.
    pub(super) fn is_remote(self) -> bool {
        REMOTE.contains(&self.magic)
    }
}

/// Returns whether `error` means that the file system is full or the user's quota is exhausted.
pub(super) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOSPC | Errno::DQUOT))
}

/// Returns whether `error` means that the process or the machine is out of file descriptors or memory.
pub(super) fn is_shortage(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOBUFS)
    )
}

/// Returns whether `error` concerns the connection to the mount's server rather than the stored data.
pub(super) fn is_disconnected(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(
            Errno::NOTCONN
                | Errno::TIMEDOUT
                | Errno::HOSTDOWN
                | Errno::HOSTUNREACH
                | Errno::CONNABORTED
                | Errno::CONNRESET
                | Errno::STALE
        )
    )
}

/// Makes the entries of a directory durable. Some network file systems reject the call with `EINVAL`, because
/// the server commits each change to a directory before it responds.
pub(super) fn sync_entries(directory: &Path) -> io::Result<()> {
    ignore_unsupported(ullage_transport::fsync::directory(directory))
}

/// Like [`sync_entries`], but needs no new file descriptor.
pub(super) fn sync_open_directory(directory: &File) -> io::Result<()> {
    ignore_unsupported(directory.sync_all())
}

fn ignore_unsupported(synced: io::Result<()>) -> io::Result<()> {
    match synced {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => Ok(()),
        synced => synced,
    }
}
