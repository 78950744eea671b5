//! The directory device, which stores segment files in a directory on a dedicated or shared file system. It
//! does not interpret records.
//!
//! # Layout
//!
//! | file | contents |
//! |---|---|
//! | `ullage-device` | marker: format, device id, and the public key of the vendor that owns it; written and synced once |
//! | `ullage-device-copy` | a copy of the marker, from which a damaged marker is restored |
//! | `ullage-lock` | empty; locked while the device is open |
//! | `ullage-reserve` | zeros; becomes a segment for tombstones when the file system is full |
//! | `ullage-spare` | only where holes free nothing; becomes a segment for compaction when the file system is full |
//! | `ullage-stamp` | the last position in the metadata's history that a leader has signed |
//! | `ullage-scrubbed` | the end of the last complete scrub, in seconds since 1970 |
//! | `segments/<16 hex digits>.seg` | the segment with that id, a sequence of [`super::record`]s and then its summary |
//! | `tails/<16 hex digits>.tail` | the unreadable end of that segment, which was truncated at startup |
//! | `backup/` | backups of the metadata: see [`super::backup_files`] |
//! | `segments/*.tmp` | a preallocated segment whose predecessor is not sealed yet; removed at startup |
//!
//! The active segment is preallocated (64 MiB unless the device is small or nearly full). It is sealed, which means
//! truncated after its last record and synced, when the next record does not fit and at every startup. Only
//! then is its successor renamed into place, so after a power failure at any point, all segments except the
//! newest are complete. Segment ids only increase. Without `fallocate`, a segment grows as it is written.

mod backups;
mod bad_sectors;
mod checks;
mod fault;
mod open;
mod operations;
mod reads;
mod reserve;
mod roll;
mod scans;
mod scrub_date;
mod spare;
mod stamp;
mod summaries;
mod table;
mod tails;
mod wipe;
mod writes;

use super::backup_files::BackupDirectory;
use super::direct::StagingBuffer;
use super::owner_space::OwnerGuard;
use super::read_ahead::ReadAhead;
use super::reclaim::Reclaim;
use super::summary::trailer_start;
use super::write_rate::WriteRate;
use super::{Fault, segment};
use crate::error::DeviceError;
use crate::keep_free::KeepFree;
use crate::neighbours::Neighbours;
use crate::storage::device::marker::DeviceMarker;
use bad_sectors::BadSectors;
use checks::LastCheck;
use parking_lot::Mutex;
use roll::ActiveSegment;
use rustix::process::{Resource, getrlimit};
use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use table::{SegmentSize, SegmentTable};
use ullage_files::detached;
use ullage_files::drive::BlockDevice;
use ullage_files::file_system::FileSystem;
use ullage_model::ids::DeviceId;
use ullage_model::limits::{BLOCK_BYTES, SEGMENT_BYTES};
use ullage_protocol::witness::SignedPosition;

/// The maximum number of files kept open for reading, per device.
const OPEN_FILES_MAX: u64 = 512;
/// Each device also keeps at most one in this many of the process's file descriptors.
const OPEN_FILES_SHARE: u64 = 128;
/// The minimum size of a preallocated segment on a nearly full file system.
pub(super) const SEGMENT_BYTES_MIN: u64 = 1024 * 1024;

/// Options for opening a directory device.
#[derive(Clone, Debug)]
pub struct DirectoryOptions {
    /// The device's directory. It is created if `is_new` is set.
    pub path: PathBuf,
    /// The expected contents of its marker.
    pub marker: DeviceMarker,
    /// The device is not expected to have a marker yet.
    pub is_new: bool,
    /// Opening and scanning the device change no file, and writes are rejected. It is not created even if it is new.
    pub is_read_only: bool,
    /// The limit on the total size of its segments, in bytes. 0 means the size of the file system, which may
    /// grow and shrink.
    pub capacity: u64,
    /// The space to leave free on its file system.
    pub keep_free: KeepFree,
    /// The size of one segment: `limits::SEGMENT_BYTES`, except in tests and on a small, shared file system.
    pub segment_bytes: u64,
    pub neighbours: Neighbours,
}

impl DirectoryOptions {
    /// Creates options with the default segment size.
    #[must_use]
    pub fn new(path: PathBuf, marker: DeviceMarker, is_new: bool, capacity: u64) -> Self {
        Self {
            path,
            marker,
            is_new,
            is_read_only: false,
            capacity,
            keep_free: KeepFree::Bytes(0),
            segment_bytes: SEGMENT_BYTES,
            neighbours: Neighbours::default(),
        }
    }
}

/// A device that stores records in segment files in a directory.
pub struct DirectoryDevice {
    id: DeviceId,
    options: DirectoryOptions,
    segments_path: PathBuf,
    recorded_scrub_s: Option<u64>,
    opening_stamp: Option<SignedPosition>,
    marker_inode: (u64, u64),
    /// An open file keeps its inode number on every file system.
    pinned_marker: Option<File>,
    lock: Option<Arc<File>>,
    file_system: FileSystem,
    /// See [`Space::share`].
    share: u64,
    reclaim: Reclaim,
    owner: OwnerGuard,
    /// The size of its file system at the last query, in bytes.
    file_system_bytes: AtomicU64,
    table: Mutex<SegmentTable>,
    active: Mutex<Option<ActiveSegment>>,
    staging: Mutex<StagingBuffer>,
    write_rate: Mutex<WriteRate>,
    files: Mutex<HashMap<u64, Arc<File>>>,
    fault: Mutex<Option<Fault>>,
    /// The time and the error of the last shortage of file descriptors or memory.
    shortage: Mutex<Option<(Instant, String)>>,
    block_device: Option<BlockDevice>,
    is_solid_state: bool,
    /// Its capacity is a share of a small file system. An earlier release may have filled all of that share.
    has_share: bool,
    read_ahead: ReadAhead,
    bad_sectors: BadSectors,
    last_marker_read: LastCheck,
    last_trial_write: LastCheck,
    backups: Mutex<BackupDirectory>,
    backup_bytes: AtomicU64,
}

impl DirectoryDevice {
    /// Returns the limit on the total size of the segments in bytes, as of the last query of the file system.
    fn capacity(&self) -> u64 {
        match self.options.capacity {
            0 => self.file_system_bytes.load(Ordering::Relaxed),
            capacity => capacity,
        }
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.options.path
    }

    /// A summary is not garbage, so it counts like the other files on the file system.
    fn size_of(&self, file: &Metadata) -> SegmentSize {
        let length = trailer_start(file.len()).unwrap_or(file.len());
        let summary_bytes = (file.len() - length).next_multiple_of(BLOCK_BYTES);
        let with_summary = self.reclaim.allocated(file);
        // Only a file without any blocks may count as empty.
        let allocated = with_summary
            .saturating_sub(summary_bytes)
            .max(with_summary.min(BLOCK_BYTES));
        let holes = if self.is_solid_state {
            0
        } else {
            length.saturating_sub(allocated)
        };
        SegmentSize {
            length,
            allocated,
            holes,
        }
    }

    fn cache_file(&self, segment: u64, file: &Arc<File>) {
        // Updating the access time costs a journal commit. Only the file's owner may turn that off.
        if let Err(error) = rustix::fs::fcntl_setfl(&**file, rustix::fs::OFlags::NOATIME) {
            tracing::debug!(device = %self.id, segment, %error, "cannot turn off access time updates");
        }
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let mut files = self.files.lock();
        if files.len() as u64 >= OPEN_FILES_MAX.min(descriptors / OPEN_FILES_SHARE) {
            // Evict an arbitrary half. A file that is needed again costs only one `open`.
            let mut keep = false;
            files.retain(|_, _| {
                keep = !keep;
                keep
            });
        }
        files.insert(segment, Arc::clone(file));
    }

    fn file(&self, segment: u64) -> Result<Arc<File>, DeviceError> {
        if let Some(file) = self.files.lock().get(&segment) {
            return Ok(Arc::clone(file));
        }
        let path = self.segments_path.join(segment::file_name(segment));
        let opened = match File::options()
            .read(true)
            .write(!self.options.is_read_only)
            .open(&path)
        {
            // A file system that became read-only after an error still has the data.
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => File::open(&path),
            opened => opened,
        };
        let file = Arc::new(opened.map_err(|error| self.read_fault(segment, &error))?);
        self.cache_file(segment, &file);
        Ok(file)
    }
}

impl Drop for DirectoryDevice {
    fn drop(&mut self) {
        if !self.file_system.is_remote() && !matches!(*self.fault.lock(), Some(Fault::Gone(_))) {
            return;
        }
        // Closing a file contacts the server, or completes the lazy unmount of a failed disk. Either may hang, and the last
        // reference may be dropped by any thread.
        let files = (
            self.pinned_marker.take(),
            self.active.lock().take(),
            std::mem::take(&mut *self.files.lock()),
            self.lock.take(),
        );
        if let Err(error) = detached::spawn(Box::new(move || drop(files))) {
            tracing::warn!(device = %self.id, %error, "cannot close the segment files in the background");
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
