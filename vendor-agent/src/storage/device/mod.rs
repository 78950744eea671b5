//! Devices, which store pieces. This module contains the [`Device`] trait, its value types and the on-disk
//! record format. The local FAT tracks where each copy is, and the device writer decides when to write.
//!
//! The agent's data directory with its key and device list ([`data_dir`]) and the backup of the key on each
//! device ([`key_copy`]) are here too, so all disk access except that of the index is in this module.
//!
//! A device is a growing sequence of *segments*, whose ids are never reused. A segment is a sequence of
//! self-describing *records* ([`record`]). Everything that must survive a restart is a record: pieces,
//! tombstones, decisions to keep a copy, and closed leases. The local FAT can be rebuilt from them.

pub mod backup_files;
pub(crate) mod clone_marker;
mod closed_state;
pub(crate) mod credentials;
pub(crate) mod data_dir;
mod direct;
pub mod directory;
pub(crate) mod files;
pub(crate) mod key_copy;
pub(crate) mod lock;
pub(crate) mod marker;
pub(crate) mod marker_copy;
pub(crate) mod monitor;
pub(crate) mod mounts;
mod owner_space;
mod probe;
mod read_ahead;
mod reclaim;
pub mod record;
pub mod scan;
mod segment;
mod sharing;
pub(crate) mod summary;
pub(crate) mod time_share;
mod timed;
mod uncached;
pub(crate) mod usage;
pub(crate) mod witness_record;
mod write_rate;

use crate::error::{AgentError, DeviceError};
use backup_files::BackupFiles;
use bytes::{Bytes, BytesMut};
pub use owner_space::OwnerSpace;
use record::Record;
use scan::{ScanSummary, ScannedRecord};
use std::collections::BTreeSet;
use std::fmt;
use std::io::IoSliceMut;
use std::ops::RangeInclusive;
use ullage_model::ids::{CopyId, DeviceId};
use ullage_protocol::witness::SignedPosition;

/// The location of a record on its device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Location {
    pub segment: u64,
    /// The offset of the record's header in the segment, in bytes.
    pub offset: u32,
    /// The size of the header and payload, without padding.
    pub bytes: u32,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "segment {} at offset {}", self.segment, self.offset)
    }
}

/// A position in a device's sequence of records. It covers all records before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub segment: u64,
    /// The offset in the segment, in bytes.
    pub offset: u64,
}

/// The result of writing a batch durably.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DurableBatch {
    /// One per record, in order.
    pub locations: Vec<Location>,
    /// All records on the device before this position are durable.
    pub end: Position,
}

/// Determines which space a batch may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritePurpose {
    /// New pieces. They are rejected when only the space that compaction needs is left.
    Store,
    /// Compaction, and the records that lead to space being freed (tombstones, keep decisions and lease
    /// closures). They may use the reserve.
    Maintenance,
}

/// The state of one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    pub segment: u64,
    /// The bytes that it currently occupies on disk, excluding holes and its summary.
    pub allocated: u64,
    /// The bytes that were punched out of it. Always 0 on a medium that does not seek.
    pub holes: u64,
    /// No more records will be added.
    pub sealed: bool,
}

/// The space and health that a device reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The limit on the total size of its segments, in bytes.
    pub capacity: u64,
    /// The capacity is the current size of the file system, and is shared by all devices with the same
    /// `share`.
    pub uses_whole_file_system: bool,
    /// The file system's free space that is available to this agent, in bytes. Shared by devices with the
    /// same `share`.
    pub file_system_free: u64,
    /// The bytes that its segments occupy on disk.
    pub allocated: u64,
    /// The total length of its backup files, which is not part of `allocated`.
    pub backup_bytes: u64,
    /// Identifies the file system. Devices with the same value use the same free space.
    pub share: u64,
    /// The space that the device leaves to the owner of the file system.
    pub owner: OwnerSpace,
    /// The reason why the device currently accepts no pieces, if any.
    pub fault: Option<Fault>,
}

/// Returns how many bytes of backup files fit into the part of a device's `capacity` that is never offered for chunks. Up to
/// this size, backups take nothing from leases, and fit on a device that is full of chunks.
pub(crate) fn backup_allowance(capacity: u64) -> u64 {
    capacity / 128
}

/// Returns the part of a device's `capacity` that its backup files leave to segments.
pub(crate) fn segment_capacity(capacity: u64, backup_bytes: u64) -> u64 {
    capacity.saturating_sub(backup_bytes.saturating_sub(backup_allowance(capacity)))
}

/// The reason why a device is not fully operational.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The device is out of space. It accepts pieces again when space is freed.
    Full,
    /// A write or sync failed. Nothing more is written until a restart, but reads continue.
    Poisoned(String),
    /// The device is unreachable.
    Gone(String),
}

/// Whether a read may block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The call runs on a blocking thread and may wait for disk I/O.
    ForMedium,
    /// Like [`Wait::ForMedium`], but the bytes are read from disk even if they are in the page cache.
    BypassCache,
    /// The call must not block, so it returns only bytes that are already in memory.
    Never,
}

/// A storage medium for records. All calls except [`Wait::Never`] reads may block, and are made from
/// dedicated threads. Calls to `put_batch` are never concurrent.
pub trait Device: Send + Sync + 'static {
    fn id(&self) -> DeviceId;

    fn backups(&self) -> &dyn BackupFiles;

    /// Writes `records` in order and returns when all are durable.
    ///
    /// # Errors
    /// On failure, none of the records counts as stored. After a failed write or sync, every later call fails
    /// too.
    fn put_batch(&self, records: &[Record], purpose: WritePurpose) -> Result<DurableBatch, DeviceError>;

    /// Fills the slices of `into`, in order, with the bytes of a segment starting at `offset`.
    ///
    /// # Errors
    /// Fails if the segment does not exist, is too short or cannot be read, or if the bytes are not in memory
    /// and the caller must not wait.
    fn read_into(
        &self,
        segment: u64,
        offset: u64,
        into: &mut [IoSliceMut<'_>],
        wait: Wait,
    ) -> Result<(), DeviceError>;

    /// Loads the `needed` bytes of a segment into memory. A spinning disk continues up to `likely_end` in the background.
    /// Returns whether they can now be read with [`Wait::Never`].
    ///
    /// # Errors
    /// Fails if it finds that some of the `needed` bytes cannot be read.
    fn prefetch(
        &self,
        _segment: u64,
        _needed: std::ops::Range<u64>,
        _likely_end: u64,
    ) -> Result<bool, DeviceError> {
        Ok(false)
    }

    /// Returns whether the medium is known to be a spinning disk. Never blocks.
    fn is_spinning(&self) -> bool {
        false
    }

    /// Reads `bytes` bytes of a segment starting at `offset`.
    ///
    /// # Errors
    /// The same as [`Device::read_into`].
    fn read(&self, segment: u64, offset: u64, bytes: usize, wait: Wait) -> Result<Bytes, DeviceError> {
        let mut buffer = BytesMut::zeroed(bytes);
        self.read_into(segment, offset, &mut [IoSliceMut::new(&mut buffer)], wait)?;
        Ok(buffer.freeze())
    }

    /// Frees the disk space of those dead records that are large enough, except for the first block of each.
    /// Idempotent. Returns the number of bytes freed, which is 0 where only compaction frees space.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn release(&self, locations: &[Location]) -> Result<u64, DeviceError>;

    /// Releases the dead records of `copies` in `segment` now, or durably overwrites them if this medium cannot
    /// punch holes. Idempotent.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the device accepts no writes.
    fn wipe(&self, _segment: u64, _copies: &BTreeSet<CopyId>) -> Result<(), DeviceError> {
        Ok(())
    }

    /// Reads all records in order, starting at `from`, or at the beginning if it is `None`.
    ///
    /// # Errors
    /// Fails if a segment cannot be opened or the device is offline, or if `each` fails. A bad sector is no error.
    fn scan(
        &self,
        from: Option<Position>,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError>;

    /// Lists all records of one segment in order, from its summary if it has one.
    ///
    /// # Errors
    /// The same as [`Device::scan`].
    fn scan_segment(
        &self,
        segment: u64,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError>;

    /// Removes a sealed segment and frees its space.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn remove_segment(&self, segment: u64) -> Result<(), DeviceError>;

    /// Returns the device's segments, oldest first.
    fn segments(&self) -> Vec<SegmentInfo>;

    /// Like [`Device::segments`], for a range of ids.
    fn segments_in(&self, ids: RangeInclusive<u64>) -> Vec<SegmentInfo> {
        let mut segments = self.segments();
        segments.retain(|info| ids.contains(&info.segment));
        segments
    }

    /// Returns the newest sealed segment that needs a summary. Never blocks.
    fn next_unsummarized(&self) -> Option<u64> {
        None
    }

    /// Makes one attempt to give that segment a summary. Returns the number of bytes that had to be scanned.
    ///
    /// # Errors
    /// Fails if the segment cannot be read, or if the device accepts no writes.
    fn summarize(&self, _segment: u64) -> Result<u64, DeviceError> {
        Ok(0)
    }

    /// Returns the date that [`Device::record_scrub`] had stored when the device was opened. Never blocks.
    fn recorded_scrub_s(&self) -> Option<u64> {
        None
    }

    /// Stores the end of a complete scrub, in seconds since 1970, so that it survives the loss of the data directory.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the device accepts no writes.
    fn record_scrub(&self, _ended_s: u64) -> Result<(), AgentError> {
        Ok(())
    }

    /// Returns the stamp that the device had when it was opened. Never blocks.
    fn opening_stamp(&self) -> Option<SignedPosition> {
        None
    }

    /// Durably stores the last position of the metadata that a leader has signed.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the device accepts no writes.
    fn save_stamp(&self, _seen: &SignedPosition) -> Result<(), AgentError> {
        Ok(())
    }

    fn has_segment(&self, segment: u64) -> bool;

    /// Returns whether `segment` exists and is at least `bytes` long.
    fn has_segment_of(&self, segment: u64, _bytes: u64) -> bool {
        self.has_segment(segment)
    }

    /// Returns the error if an operation recently ran out of file descriptors or memory. Never blocks.
    fn recent_shortage(&self) -> Option<String> {
        None
    }

    /// Returns when a read last failed on a bad sector. Never blocks.
    fn last_bad_sector(&self) -> Option<std::time::Instant> {
        None
    }

    /// Queries the device's current space and health.
    fn space(&self) -> Space;

    /// Returns the size of one segment, which is the headroom that the device keeps for compaction.
    fn segment_bytes(&self) -> u64;
}
