//! How a file system frees the space of deleted records.
//!
//! ext4, XFS and tmpfs free every block that is punched out of a file. Btrfs frees an extent only when no
//! file refers to any part of it, although `st_blocks` falls at once. A punched record keeps its first block,
//! so on Btrfs punching frees nothing and would hide the garbage from the compactor. There a segment counts
//! with its whole length, and its garbage is freed when the compactor rewrites it. That works everywhere, so it is
//! the method for every other file system too: ZFS has blocks that are larger than many records, and mergerfs or
//! an NFS server may pass a hole on to Btrfs.

use rustix::fs::FallocateFlags;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use ullage_files::file_system::FileSystem;
use ullage_model::limits::BLOCK_BYTES;

/// The size of the extents that are preallocated on Btrfs. Truncating a segment frees only whole extents, so
/// less than this remains allocated past its end.
const EXTENT_BYTES: u64 = 1024 * 1024;

/// The size of the extents that are preallocated among holes. If ext4 finds no free extent of the requested size, it
/// takes the largest of the next 200, which are all small holes. It always finds a power of two that is available.
const AMONG_HOLES_EXTENT_BYTES: u64 = 8 * 1024 * 1024;

/// The method for freeing the space of a dead record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reclaim {
    /// A hole is punched where the record is.
    PunchHoles,
    /// The live records of its segment are copied, and the segment is removed.
    RewriteSegments,
}

impl Reclaim {
    /// Returns the method that works on `file_system`.
    pub(super) fn of(file_system: FileSystem) -> Self {
        if file_system.punches && file_system.frees_single_blocks() && !file_system.is_thin {
            Self::PunchHoles
        } else {
            Self::RewriteSegments
        }
    }

    /// Allocates the first `bytes` of the empty `file`.
    pub(super) fn preallocate(self, file: &File, bytes: u64, among_holes: bool) -> io::Result<()> {
        let step = match self {
            Self::PunchHoles if among_holes => AMONG_HOLES_EXTENT_BYTES,
            Self::PunchHoles => bytes,
            Self::RewriteSegments => EXTENT_BYTES,
        };
        let mut offset = 0;
        while offset < bytes {
            rustix::fs::fallocate(file, FallocateFlags::empty(), offset, step.min(bytes - offset))?;
            offset += step;
        }
        Ok(())
    }

    /// Returns the bytes that a segment file occupies on disk.
    pub(super) fn allocated(self, file: &Metadata) -> u64 {
        match self {
            Self::PunchHoles => file.blocks() * 512,
            // Holes punched by an earlier release count too, because their extents are still allocated.
            Self::RewriteSegments => file.len().next_multiple_of(BLOCK_BYTES),
        }
    }
}
