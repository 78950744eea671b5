//! The differences between file systems, their free space, and the classes of their errors.
//!
//! Ullage needs only files that can be written, synced, truncated, renamed and removed. Hole punching, preallocation and direct I/O
//! are used where they are supported. NFS before version 4.2, many SMB shares and most FUSE file systems support none of them.
//!
//! On ZFS, `fallocate` succeeds without reserving anything, and compression turns written zeros into holes. A file that holds
//! space for an emergency must therefore be filled with random bytes there.

use crate::mounts;
use rustix::fs::FallocateFlags;
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use ullage_model::limits::BLOCK_BYTES;

/// `BTRFS_SUPER_MAGIC` of statfs(2).
const BTRFS: u32 = 0x9123_683e;
/// `ZFS_SUPER_MAGIC`.
const ZFS: u32 = 0x2fc1_2fc1;
const EXT4: u32 = 0xef53;
const XFS: u32 = 0x5846_5342;
const TMPFS: u32 = 0x0102_1994;
/// These all support hole punching and preallocation.
const FULL_FEATURED: [u32; 4] = [EXT4, XFS, BTRFS, TMPFS];
/// NFS, CIFS and SMB2.
pub const NFS_AND_SMB: [u32; 3] = [0x6969, 0xff53_4d42, 0xfe53_4d42];
/// FUSE, 9P and CephFS.
const OTHER_REMOTE: [u32; 3] = [0x6573_5546, 0x0102_1997, 0x00c3_6400];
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

/// The type and the features of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileSystem {
    magic: u32,
    /// `FALLOC_FL_PUNCH_HOLE` works.
    pub punches: bool,
    /// `fallocate` works, so a write into a segment does not run out of space.
    pub preallocates: bool,
    /// As on ZFS, neither `fallocate` nor zeros occupy space, and overwriting a block needs a free one.
    pub is_thin: bool,
}

impl FileSystem {
    /// Probes the file system of `directory` with a scratch file. If it is too full for that, infers the
    /// features from its type.
    pub fn of(directory: &Path) -> io::Result<Self> {
        let magic = magic(directory)?;
        let path = directory.join("punch.tmp");
        let probed = File::create(&path).and_then(|file| {
            let preallocation = preallocate(&file, BLOCK_BYTES);
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            let punches = match rustix::fs::fallocate(&file, flags, 0, BLOCK_BYTES) {
                Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(false),
                punched => punched.map(|()| true),
            };
            drop(file);
            std::fs::remove_file(&path)?;
            Ok((preallocation?, punches?))
        });
        match probed {
            Ok((preallocation, punches)) => Ok(Self {
                magic,
                punches,
                preallocates: preallocation == Preallocation::Reserved,
                is_thin: preallocation == Preallocation::Ignored,
            }),
            Err(error) if is_out_of_space(&error) => Self::by_type(directory),
            Err(error) => Err(error),
        }
    }

    /// Infers the features of the file system of `directory` from its type, and writes nothing.
    pub fn by_type(directory: &Path) -> io::Result<Self> {
        let magic = magic(directory)?;
        let is_full_featured = FULL_FEATURED.contains(&magic);
        Ok(Self {
            magic,
            punches: is_full_featured,
            preallocates: is_full_featured,
            is_thin: magic == ZFS,
        })
    }

    /// Returns a number that is equal for paths that share their free space. `device` is the `st_dev` of `path`, which differs
    /// between Btrfs subvolumes, and between the datasets of a ZFS pool.
    pub fn share(self, path: &Path, device: u64) -> u64 {
        if !self.is_btrfs() && !self.is_zfs() {
            return device;
        }
        mounts::share(path).unwrap_or_else(|error| {
            tracing::warn!(%error, path = %path.display(), "cannot find the mount in /proc; space that subvolumes or datasets share is counted twice");
            device
        })
    }

    /// See [`frees_single_blocks`].
    pub fn frees_single_blocks(self) -> bool {
        frees_single_blocks(self.magic)
    }

    pub fn is_zfs(self) -> bool {
        self.magic == ZFS
    }

    pub fn is_btrfs(self) -> bool {
        self.magic == BTRFS
    }

    /// Returns whether a file may get another inode number when the kernel evicts it from its cache, as on
    /// exFAT, FUSE and some SMB mounts.
    pub fn may_renumber_inodes(self) -> bool {
        !FULL_FEATURED.contains(&self.magic) && !self.is_zfs()
    }

    /// Returns whether a server or a user-space process serves the files. If so, any call can block, even
    /// `close` and a read of cached pages.
    pub fn is_remote(self) -> bool {
        self.is_nfs_or_smb() || OTHER_REMOTE.contains(&self.magic)
    }

    pub fn is_nfs_or_smb(self) -> bool {
        NFS_AND_SMB.contains(&self.magic)
    }
}

/// The size of a file system, and how much of it this process may still use.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    /// It is 0 on ramfs and some FUSE file systems, which report no size.
    pub capacity_bytes: u64,
    pub free_bytes: u64,
    pub is_read_only: bool,
}

/// Returns the space of the file system that contains `path`. The call is never served from a cache, so it reaches the server of a
/// network file system.
///
/// # Errors
/// If the file system cannot be queried.
pub fn space(path: &Path) -> io::Result<Space> {
    let found = rustix::fs::statvfs(path)?;
    Ok(Space {
        capacity_bytes: found.f_blocks.saturating_mul(found.f_frsize),
        free_bytes: found.f_bavail.saturating_mul(found.f_frsize),
        is_read_only: found.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY),
    })
}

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

/// Returns whether a file system of the type `magic` is known to free every block that is punched out of a file or truncated from it.
/// Btrfs frees only whole extents, and FUSE, overlays and network file systems may hide a Btrfs. No probe can detect that, because
/// `st_blocks` falls anyway, and the free space changes late and for other reasons too.
#[must_use]
pub fn frees_single_blocks(magic: u32) -> bool {
    [EXT4, XFS, TMPFS].contains(&magic)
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

/// Returns whether `error` means that the file system is full or the user's quota is exhausted.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOSPC | Errno::DQUOT))
}

/// Whether the drive has failed a request, for example at a bad sector.
#[must_use]
pub fn is_drive_error(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::IO)
}

/// Returns whether `error` means that the process or the machine is out of file descriptors or memory.
pub fn is_shortage(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOBUFS)
    )
}

/// Returns whether `error` concerns the connection to the mount's server rather than the stored data. The SMB client returns
/// `EAGAIN` for an interrupted request, and `EBADF` for a file that was opened before the server restarted.
pub fn is_disconnected(error: &io::Error) -> bool {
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
                | Errno::AGAIN
                | Errno::BADF
        )
    )
}
