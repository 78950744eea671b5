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
mod reads;
mod reserve;
mod roll;
mod scrub_date;
mod stamp;
mod summaries;
mod table;
mod tails;
mod wipe;

use super::backup_files::{BackupDirectory, BackupFiles};
use super::direct::StagingBuffer;
use super::owner_space::{OwnerGuard, OwnerSpace};
use super::read_ahead::ReadAhead;
use super::reclaim::Reclaim;
use super::record::{HEADER_BYTES, Record, RecordBody, is_aligned, record_span};
use super::scan::{PayloadCheck, ScanSummary, ScannedRecord, walk};
use super::segment::{self, Batch, FileSource};
use super::summary::trailer_start;
use super::write_rate::WriteRate;
use super::{Device, DurableBatch, Fault, Location, Position, SegmentInfo, Space, Wait, WritePurpose};
use crate::error::{AgentError, DeviceError};
use crate::keep_free::KeepFree;
use crate::neighbours::Neighbours;
use crate::storage::device::files::sync_directory;
use crate::storage::device::marker::{self, DeviceMarker};
use bad_sectors::{BadSectors, Blocks};
use bytes::Bytes;
use checks::LastCheck;
use parking_lot::Mutex;
use roll::ActiveSegment;
use rustix::io::{Errno, ReadWriteFlags};
use rustix::process::{Resource, getrlimit};
use std::collections::{BTreeSet, HashMap};
use std::fs::{DirEntry, File, Metadata};
use std::io::{self, IoSliceMut};
use std::ops::{Range, RangeInclusive};
use std::os::unix::fs::{DirEntryExt as _, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use table::{SegmentSize, SegmentTable};
use ullage_files::detached;
use ullage_files::drive::BlockDevice;
use ullage_files::file_system::{self, FileSystem, is_out_of_space};
use ullage_files::fsync;
use ullage_model::ids::{CopyId, DeviceId};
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
    /// Opens the device, or creates it if it is new. Nothing is written to a directory that does not belong
    /// to this vendor.
    ///
    /// # Errors
    /// Fails if the device is missing, in use or belongs to another vendor, or if it has no `capacity` and its file
    /// system reports no size.
    pub fn open(mut options: DirectoryOptions) -> Result<Self, AgentError> {
        let path = &options.path.clone();
        if options.is_new {
            marker::create_device(path, &options.marker)?;
        } else {
            marker::check_device(path, &options.marker)?;
        }
        let lock = super::lock::acquire(path)?;
        let segments_path = path.join("segments");
        match std::fs::create_dir(&segments_path) {
            Ok(()) => sync_directory(path)?,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(AgentError::file("create", &segments_path)(error)),
        }
        let id = options.marker.device;
        let file_system_bytes = file_system::space(&segments_path)
            .map_err(AgentError::file("query the file system of", &segments_path))?
            .capacity_bytes;
        if file_system_bytes == 0 && options.capacity == 0 {
            return Err(DeviceError::Unusable {
                path: path.display().to_string(),
                reason: "its file system reports no size; set `capacity` for this device".to_owned(),
            }
            .into());
        }
        let file_system = FileSystem::of(&segments_path)
            .map_err(AgentError::file("test the file system of", &segments_path))?;
        if !file_system.punches {
            tracing::info!(device = %id, path = %path.display(), "the file system cannot punch holes; compaction alone reclaims space");
        }
        let marker = path.join(marker::DEVICE_MARKER);
        let pinned_marker = file_system.may_renumber_inodes().then(|| File::open(&marker));
        let pinned_marker = pinned_marker
            .transpose()
            .map_err(AgentError::file("open", &marker))?;
        let metadata = std::fs::metadata(&marker).map_err(AgentError::file("stat", &marker))?;
        let share = file_system.share(path, metadata.dev());
        let configured_capacity = options.capacity;
        options.fit(share, file_system_bytes);
        // If the file system reports no size, its free space is unknown too.
        let keep_free = if file_system_bytes == 0 {
            KeepFree::Bytes(0)
        } else {
            options.keep_free
        };
        let block_device = BlockDevice::of(metadata.dev());
        let mut device = Self {
            id,
            file_system,
            reclaim: Reclaim::of(file_system),
            file_system_bytes: AtomicU64::new(file_system_bytes),
            share,
            owner: OwnerGuard::new(keep_free, share),
            marker_inode: (metadata.dev(), metadata.ino()),
            pinned_marker,
            lock,
            segments_path,
            table: Mutex::default(),
            active: Mutex::default(),
            staging: Mutex::default(),
            write_rate: Mutex::default(),
            files: Mutex::default(),
            fault: Mutex::default(),
            shortage: Mutex::default(),
            is_solid_state: block_device.as_ref().is_some_and(BlockDevice::is_solid_state),
            has_share: options.capacity != configured_capacity,
            read_ahead: ReadAhead::of(block_device.as_ref()),
            bad_sectors: BadSectors::default(),
            block_device,
            last_marker_read: LastCheck::default(),
            last_trial_write: LastCheck::default(),
            backups: Mutex::new(BackupDirectory::of(path)),
            backup_bytes: AtomicU64::new(0),
            opening_stamp: stamp::read(&options.path).map(|slot| slot.seen),
            recorded_scrub_s: scrub_date::read(&options.path),
            options,
        };
        device.load()?;
        // A device that already holds more than its share keeps its old capacity.
        if device.table.lock().allocated() > device.capacity() {
            device.options.capacity = configured_capacity;
            device.has_share = false;
        }
        Ok(device)
    }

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

    fn load(&self) -> Result<(), AgentError> {
        let mut table = self.table.lock();
        let entries: io::Result<Vec<DirEntry>> =
            std::fs::read_dir(&self.segments_path).and_then(Iterator::collect);
        let mut entries = entries.map_err(AgentError::file("list", &self.segments_path))?;
        // In the order of the listing, every `stat` could cost a seek.
        entries.sort_by_key(DirEntry::ino);
        for entry in entries {
            let path = entry.path();
            let name = path
                .file_name()
                .and_then(|name| name.to_str())
                .unwrap_or_default();
            if let Some(segment) = segment::parse_name(name) {
                let metadata = std::fs::metadata(&path).map_err(AgentError::file("stat", &path))?;
                table.set_size(segment, self.size_of(&metadata));
                if trailer_start(metadata.len()).is_none() {
                    table.request_summary(segment);
                }
            } else if name.ends_with(".tmp") {
                std::fs::remove_file(&path).map_err(AgentError::file("remove", &path))?;
            }
        }
        let newest = table.newest();
        table.next = newest.map_or(1, |newest| newest + 1);
        table.unsynced = newest;
        Ok(())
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
        let opened = match File::options().read(true).write(true).open(&path) {
            // A file system that became read-only after an error still has the data.
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => File::open(&path),
            opened => opened,
        };
        let file = Arc::new(opened.map_err(|error| self.read_fault(segment, &error))?);
        self.cache_file(segment, &file);
        Ok(file)
    }

    fn write_unsynced(&self, active: &mut ActiveSegment, batch: Batch) -> Result<(), DeviceError> {
        let grows = !self.file_system.preallocates;
        match batch.write(&mut active.output, &mut self.staging.lock()) {
            Ok(()) => Ok(()),
            Err(error) if grows && is_out_of_space(&error) => Err(self.discard_batch(active)),
            Err(error) => Err(self.write_fault("write a segment file", &error)),
        }
    }

    fn flush(&self, active: &mut ActiveSegment, batch: Batch) -> Result<(), DeviceError> {
        let grows = !self.file_system.preallocates;
        self.write_unsynced(active, batch)?;
        // Never retry a failed sync: the kernel may have dropped the pages, and would then report success.
        match active.output.file.sync_data() {
            Ok(()) => self.sync_name(active),
            Err(error) if grows && is_out_of_space(&error) => Err(self.discard_batch(active)),
            Err(error) => Err(self.io_fault("sync a segment file", &error)),
        }
    }

    fn write_batch(
        &self,
        slot: &mut Option<ActiveSegment>,
        records: &[Record],
        purpose: WritePurpose,
    ) -> Result<DurableBatch, DeviceError> {
        let mut locations = Vec::with_capacity(records.len());
        let mut batch: Option<Batch> = None;
        let mut at = slot.as_ref().map_or(0, |active| {
            self.append_offset(active.segment, &active.output.file, active.at)
        });
        for record in records {
            let payload = record.payload();
            let payload_bytes: usize = payload.iter().map(Bytes::len).sum();
            let record_bytes = (HEADER_BYTES + payload_bytes) as u64;
            let tail = match (purpose, &record.body) {
                (WritePurpose::Store, _) => self.reserved_tail(),
                // Compaction must not use up the space for tombstones.
                (WritePurpose::Maintenance, RecordBody::Piece(..)) => self.reserved_tail() / 2,
                (WritePurpose::Maintenance, _) => 0,
            };
            let fits = slot
                .as_ref()
                .is_some_and(|active| record_span(at, record_bytes).1 + tail <= active.bytes);
            if !fits {
                // Allocate the next segment first, so that the current one stays usable if there is no space.
                let next = self.prepare_segment(purpose, record_bytes)?;
                self.roll(slot, batch.take(), at, next)?;
                at = 0;
            }
            let Some(active) = slot.as_ref() else { continue };
            let (offset, end) = record_span(at, record_bytes);
            let header = record.header(active.segment, u32::try_from(payload_bytes).unwrap_or(u32::MAX));
            let batch = batch.get_or_insert_with(|| Batch::new(at));
            batch.record((offset, end), &header, &payload, &mut self.write_rate.lock());
            locations.push(Location {
                segment: active.segment,
                offset: u32::try_from(offset).unwrap_or(u32::MAX),
                bytes: u32::try_from(record_bytes).unwrap_or(u32::MAX),
            });
            at = end;
        }
        let Some(active) = slot.as_mut() else {
            return Ok(DurableBatch {
                locations,
                end: Position::default(),
            });
        };
        if let Some(batch) = batch {
            self.flush(active, batch)?;
        }
        active.at = at;
        if !self.file_system.preallocates {
            self.table.lock().set_active(active.segment, at);
        }
        for (location, record) in locations.iter().zip(records) {
            self.table.lock().add_recent(*location, record);
        }
        Ok(DurableBatch {
            locations,
            end: Position {
                segment: active.segment,
                offset: at,
            },
        })
    }

    /// Checks the segment of `indexed` up to that position. Its damaged bytes are those of the last records, if the segment was
    /// truncated or replaced with an older version.
    fn check_indexed(&self, indexed: Position) -> Result<ScanSummary, DeviceError> {
        let mut summary = ScanSummary::default();
        let Some(length) = self.table.lock().size(indexed.segment).map(|size| size.length) else {
            return Ok(summary);
        };
        match self.list_records(indexed.segment, 0..indexed.offset, &mut |_| Ok(())) {
            Ok(found) if found.unreadable > 0 => summary.unreadable = found.unreadable,
            Ok(found) => summary.damaged_bytes = indexed.offset.saturating_sub(found.end.min(length)),
            // One segment must not keep the whole device offline. The scrub finds the copies that it held.
            Err(DeviceError::Read { .. }) => summary.damaged_bytes = indexed.offset,
            Err(error) => return Err(error),
        }
        Ok(summary)
    }

    fn scan_file(
        &self,
        segment: u64,
        range: Range<u64>,
        payloads: PayloadCheck,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError> {
        let file = self.file(segment)?;
        walk(
            &FileSource {
                device: self,
                segment,
                file: &file,
                end: range.end,
            },
            segment,
            range.start,
            payloads,
            each,
        )
    }
}

impl Device for DirectoryDevice {
    fn backups(&self) -> &dyn BackupFiles {
        self
    }

    fn id(&self) -> DeviceId {
        self.id
    }

    fn opening_stamp(&self) -> Option<SignedPosition> {
        self.opening_stamp.clone()
    }

    fn save_stamp(&self, seen: &SignedPosition) -> Result<(), AgentError> {
        stamp::write(self, seen)
    }

    fn recorded_scrub_s(&self) -> Option<u64> {
        self.recorded_scrub_s
    }

    fn record_scrub(&self, ended_s: u64) -> Result<(), AgentError> {
        scrub_date::write(self, ended_s)
    }

    fn put_batch(&self, records: &[Record], purpose: WritePurpose) -> Result<DurableBatch, DeviceError> {
        self.check_writable(purpose)?;
        let mut slot = self.active.lock();
        let written = self.write_batch(&mut slot, records, purpose);
        let is_piece = |record: &Record| matches!(record.body, RecordBody::Piece(..));
        let needs_reserve = matches!(written, Err(DeviceError::Full { .. })) && !records.iter().any(is_piece);
        if needs_reserve && let Some(reserve) = self.take_reserve()? {
            let at = slot.as_ref().map_or(0, |active| active.at);
            self.roll(&mut slot, None, at, reserve)?;
            return self.write_batch(&mut slot, records, purpose);
        }
        written
    }

    fn prefetch(&self, segment: u64, needed: Range<u64>, likely_end: u64) -> Result<bool, DeviceError> {
        self.load_range(segment, needed, likely_end)
    }

    fn is_spinning(&self) -> bool {
        self.read_ahead.is_spinning()
    }

    fn read_into(
        &self,
        segment: u64,
        offset: u64,
        into: &mut [IoSliceMut<'_>],
        wait: Wait,
    ) -> Result<(), DeviceError> {
        if wait != Wait::Never {
            return self.read_blocking(segment, &*self.file(segment)?, offset, into, wait);
        }
        // Even a read that does not wait starts the kernel's read-ahead.
        let blocks = Blocks::covering(segment, segment::span(offset, into));
        let may_try = !self.file_system.is_remote() && !self.bad_sectors.is_near_failure(blocks);
        let file = self.files.lock().get(&segment).filter(|_| may_try).cloned();
        // Classifying an error reads from the disk, so the caller must repeat the read where it may block.
        file.and_then(|file| segment::read(&file, offset, into, ReadWriteFlags::NOWAIT).ok())
            .ok_or(DeviceError::WouldWait { device: self.id })
    }

    fn release(&self, locations: &[Location]) -> Result<u64, DeviceError> {
        if self.reclaim == Reclaim::RewriteSegments {
            return Ok(0);
        }
        let mut released = 0;
        for location in locations {
            if !is_aligned(u64::from(location.bytes)) || !self.has_segment(location.segment) {
                continue;
            }
            let file = self.file(location.segment)?;
            let bytes = segment::punch(&file, u64::from(location.offset), u64::from(location.bytes))
                .map_err(|error| match Errno::from_io_error(&error) {
                    // Punching a hole may need a block for the extent list. Compaction frees the space later.
                    Some(Errno::NOSPC | Errno::DQUOT) => self.set_full(),
                    _ => self.io_fault("punch a hole in a segment file", &error),
                })?;
            let metadata = file
                .metadata()
                .map_err(|error| self.read_fault(location.segment, &error))?;
            let size = self.size_of(&metadata);
            let mut table = self.table.lock();
            // The segment may have been sealed or removed since the query.
            let is_current = table
                .size(location.segment)
                .is_some_and(|known| size.allocated < known.allocated);
            if is_current && table.active != Some(location.segment) {
                table.set_size(location.segment, size);
            }
            released += bytes;
        }
        Ok(released)
    }

    fn wipe(&self, segment: u64, copies: &BTreeSet<CopyId>) -> Result<(), DeviceError> {
        let only_compaction_erases = self.file_system.punches && self.reclaim == Reclaim::RewriteSegments;
        if only_compaction_erases || !self.has_segment(segment) {
            return Ok(());
        }
        self.erase(segment, copies)
    }

    fn scan(
        &self,
        from: Option<Position>,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError> {
        let from = from.unwrap_or_default();
        let (segments, unsynced) = {
            let mut table = self.table.lock();
            // The newest segments may have been removed, but their ids must not be reused. Records in a
            // reused id would come before the position up to which the index is complete.
            table.next = table.next.max(from.segment.saturating_add(1));
            (table.list(from.segment..=u64::MAX), table.unsynced)
        };
        let mut summary = self.check_indexed(from)?;
        let missing_bytes = summary.damaged_bytes;
        for SegmentInfo { segment, .. } in segments {
            let start = if segment == from.segment { from.offset } else { 0 };
            if unsynced != Some(segment) {
                summary.add(self.list_records(segment, start..u64::MAX, each)?);
                continue;
            }
            let file = self.file(segment)?;
            segment::drop_cached(&file).map_err(|error| self.io_fault("sync a segment file", &error))?;
            let found = self.scan_file(segment, start..u64::MAX, PayloadCheck::Verified, each)?;
            let end = if found.has_unreadable_tail {
                // A bad sector may hide acknowledged records, so what follows the last readable one is no torn write.
                self.length(segment, &file)?
            } else {
                self.keep_tail(segment, &file, found.end);
                // An older version of the segment has only preallocated space where the index expects records. Its length must show that.
                let written = start.saturating_sub(missing_bytes);
                let is_rolled_back = found.end == start && tails::is_blank(&file, written..start);
                if is_rolled_back { written } else { found.end }
            };
            // The records that were found may be only in the page cache. Seal the segment, because they
            // count as durable from now on.
            self.seal(segment, &file, end)?;
            // Records are written before the segment's name is synced, and the process may have died in between.
            fsync::open_directory(&self.open_directory()?)
                .map_err(|error| self.io_fault("sync the segment directory", &error))?;
            self.table.lock().unsynced = None;
            summary.add(found);
        }
        // Do this after sealing, which may have freed the only space on a full file system.
        self.replenish_reserve();
        Ok(summary)
    }

    fn scan_segment(
        &self,
        segment: u64,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError> {
        self.list_records(segment, 0..u64::MAX, each)
    }

    fn remove_segment(&self, segment: u64) -> Result<(), DeviceError> {
        let path = self.segments_path.join(segment::file_name(segment));
        self.files.lock().remove(&segment);
        let directory = self.open_directory()?;
        let removed = std::fs::remove_file(&path).and_then(|()| fsync::open_directory(&directory));
        removed.map_err(|error| self.io_fault("remove a segment file", &error))?;
        self.table.lock().remove(segment);
        Ok(())
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        self.segments_in(0..=u64::MAX)
    }

    fn segments_in(&self, ids: RangeInclusive<u64>) -> Vec<SegmentInfo> {
        self.table.lock().list(ids)
    }

    fn next_unsummarized(&self) -> Option<u64> {
        self.table.lock().next_unsummarized()
    }

    fn summarize(&self, segment: u64) -> Result<u64, DeviceError> {
        self.write_summary(segment)
    }

    fn has_segment(&self, segment: u64) -> bool {
        self.has_segment_of(segment, 0)
    }

    fn has_segment_of(&self, segment: u64, bytes: u64) -> bool {
        self.table
            .lock()
            .size(segment)
            .is_some_and(|size| size.length >= bytes)
    }

    fn last_bad_sector(&self) -> Option<Instant> {
        self.bad_sectors.last_failure()
    }

    fn recent_shortage(&self) -> Option<String> {
        let (at, error) = self.shortage.lock().clone()?;
        (at.elapsed() < fault::SHORTAGE_TTL).then_some(error)
    }

    fn space(&self) -> Space {
        let allocated = self.table.lock().allocated();
        let found = file_system::space(&self.segments_path);
        if found.as_ref().is_ok_and(|found| found.is_read_only) {
            self.set_poisoned("its file system was remounted read-only".to_owned());
        }
        let free = match found {
            // ramfs and some FUSE file systems report no size: only `capacity` limits the device.
            Ok(found) if found.capacity_bytes == 0 => self.capacity().saturating_sub(allocated),
            Ok(found) => {
                self.file_system_bytes
                    .store(found.capacity_bytes, Ordering::Relaxed);
                found.free_bytes
            }
            Err(error) if self.file_system.is_remote() => {
                self.set_offline(format!("cannot query its file system: {error}"));
                0
            }
            Err(_) => 0,
        };
        self.check_online();
        self.check_full(free);
        let fault = self.fault.lock().clone();
        Space {
            capacity: self.capacity(),
            // The size of a ZFS dataset already excludes what the pool's other datasets store.
            uses_whole_file_system: self.options.capacity == 0 && !self.file_system.is_zfs(),
            file_system_free: free,
            allocated,
            backup_bytes: self.backup_bytes.load(Ordering::Relaxed),
            share: self.share,
            owner: match fault {
                Some(Fault::Gone(_)) => OwnerSpace::default(),
                _ => self
                    .owner
                    .observe(self.path(), self.file_system_bytes.load(Ordering::Relaxed), free),
            },
            fault,
        }
    }

    fn segment_bytes(&self) -> u64 {
        self.options.segment_bytes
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
mod tests;
