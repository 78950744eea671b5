//! Rolls over to the next segment: preallocates the new one, truncates and syncs the full one, and then
//! renames the new one into place. The device decides which records are written where.

use super::{DirectoryDevice, SEGMENT_BYTES_MIN};
use crate::error::DeviceError;
use crate::storage::device::WritePurpose;
use crate::storage::device::reclaim::Reclaim;
use crate::storage::device::segment;
use crate::storage::device::segment::{Batch, WritableSegment};
use crate::storage::device::segment_capacity;
use rustix::io::Errno;
use std::fs::File;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use ullage_files::{file_system, fsync};
use ullage_model::limits::BLOCK_BYTES;

/// A segment that is preallocated but still has its temporary name.
pub(super) struct PreparedSegment {
    pub(super) path: PathBuf,
    pub(super) active: ActiveSegment,
}

/// The segment that is being written.
pub(super) struct ActiveSegment {
    pub(super) segment: u64,
    pub(super) output: WritableSegment,
    /// The maximum size of the segment.
    pub(super) bytes: u64,
    /// The offset of the next record.
    pub(super) at: u64,
    /// Its directory, until its name is durable. That is opened in advance, so that a shortage of descriptors cannot
    /// interrupt the rollover.
    pub(super) unsynced_directory: Option<File>,
}

impl DirectoryDevice {
    /// Returns the bytes at the end of the active segment that only [`WritePurpose::Maintenance`] writes may
    /// use, so that a full device can still be emptied.
    pub(super) fn reserved_tail(&self) -> u64 {
        (self.options.segment_bytes / 16).min(SEGMENT_BYTES_MIN)
    }

    /// Preallocates the next segment, large enough for a record of `needed` bytes.
    pub(super) fn prepare_segment(
        &self,
        purpose: WritePurpose,
        needed: u64,
    ) -> Result<PreparedSegment, DeviceError> {
        // Any other length could look like that of a segment with a summary.
        let min_bytes = (needed + self.reserved_tail() + BLOCK_BYTES)
            .next_multiple_of(BLOCK_BYTES)
            .max(SEGMENT_BYTES_MIN.min(self.options.segment_bytes));
        let mut bytes = self.options.segment_bytes.max(min_bytes);
        let (segment, allocated) = {
            let mut table = self.table.lock();
            let segment = table.next;
            table.next += 1;
            (segment, table.allocated())
        };
        // Compaction needs a segment to write to before it can free one.
        let reserve = if purpose == WritePurpose::Store {
            self.options.segment_bytes
        } else {
            0
        };
        // A device written by an earlier release can start above its capacity, because those releases counted
        // punched holes as free on Btrfs. Only compaction can bring it back below.
        let may_exceed = purpose == WritePurpose::Maintenance
            && (self.has_share || self.reclaim == Reclaim::RewriteSegments);
        let capacity = segment_capacity(self.capacity(), self.backup_bytes.load(Ordering::Relaxed));
        if !may_exceed && allocated + bytes + reserve > capacity {
            return Err(DeviceError::Full { device: self.id });
        }
        let allowed = self.owner.allows(&self.segments_path, bytes);
        if !allowed
            .map_err(|error| self.preparation_fault("read the free space of the file system", &error))?
        {
            if purpose == WritePurpose::Store {
                return Err(DeviceError::Full { device: self.id });
            }
            // Deletions and compaction free space, so they may borrow a little of the owner's space.
            bytes = (bytes / 8).max(min_bytes);
        }
        let path = self
            .segments_path
            .join(segment::file_name(segment))
            .with_extension("tmp");
        let directory = self.open_directory()?;
        let among_holes = self.is_fragmented();
        let to = loop {
            let preallocated = if self.file_system.preallocates { bytes } else { 0 };
            match segment::create(&path, preallocated, self.reclaim, among_holes) {
                Ok(to) => break to,
                Err(error) => match Errno::from_io_error(&error) {
                    Some(Errno::NOSPC | Errno::DQUOT)
                        if purpose == WritePurpose::Maintenance && bytes > min_bytes =>
                    {
                        bytes = (bytes / 2).max(min_bytes);
                    }
                    Some(Errno::NOSPC | Errno::DQUOT) => return Err(self.set_full()),
                    _ => return Err(self.preparation_fault("create a segment file", &error)),
                },
            }
        };
        if self.fault.lock().is_none() {
            self.replenish_reserve();
            self.replenish_spare();
        }
        let active = ActiveSegment {
            segment,
            output: to,
            bytes,
            at: 0,
            unsynced_directory: Some(directory),
        };
        Ok(PreparedSegment { path, active })
    }

    /// Returns whether holes make up more than an eighth of the free space.
    fn is_fragmented(&self) -> bool {
        let holes = self.table.lock().holes();
        holes > 0 && file_system::space(&self.segments_path).is_ok_and(|space| holes > space.free_bytes / 8)
    }

    /// Opens the directory of the segments, in order to sync it after a change.
    pub(super) fn open_directory(&self) -> Result<File, DeviceError> {
        File::open(&self.segments_path)
            .map_err(|error| self.preparation_fault("open the segment directory", &error))
    }

    /// Renames a prepared segment into place. [`Self::sync_name`] makes that durable.
    fn open_segment(&self, prepared: PreparedSegment) -> Result<ActiveSegment, DeviceError> {
        let PreparedSegment { path, active } = prepared;
        let renamed = std::fs::rename(&path, path.with_extension("seg"));
        renamed.map_err(|error| self.io_fault("rename a segment file", &error))?;
        self.cache_file(active.segment, &active.output.file);
        let allocated = if self.file_system.preallocates {
            active.bytes
        } else {
            0
        };
        self.table.lock().set_active(active.segment, allocated);
        Ok(active)
    }

    /// Makes the name of `active` durable. After the sync of its first records, a journaling file system has nothing
    /// left to commit for this.
    pub(super) fn sync_name(&self, active: &mut ActiveSegment) -> Result<(), DeviceError> {
        let Some(directory) = active.unsynced_directory.take() else {
            return Ok(());
        };
        fsync::open_directory(&directory).map_err(|error| self.io_fault("sync the segment directory", &error))
    }

    /// Flushes and seals the active segment, and then makes `next` the active one.
    pub(super) fn roll(
        &self,
        slot: &mut Option<ActiveSegment>,
        batch: Option<Batch>,
        at: u64,
        next: PreparedSegment,
    ) -> Result<(), DeviceError> {
        if let Some(full) = slot.as_mut() {
            let complete = match batch {
                // Sealing syncs the batch. A growing file needs its own sync, which may run out of space.
                Some(batch) if self.file_system.preallocates => self.write_unsynced(full, batch),
                Some(batch) => self.flush(full, batch),
                None => Ok(()),
            };
            let complete = complete.and_then(|()| self.seal(full.segment, &full.output.file, at));
            if let Err(error) = complete {
                // Free the preallocated space. If this fails, the next startup removes the file.
                let _ = std::fs::remove_file(&next.path);
                return Err(error);
            }
        }
        *slot = Some(self.open_segment(next)?);
        Ok(())
    }

    /// Durably truncates `segment` after its last record, which frees the unused space.
    pub(super) fn seal(&self, segment: u64, file: &File, end: u64) -> Result<(), DeviceError> {
        // Truncating reads the last block even if the length stays the same, and that block may be unreadable.
        let has_length = file.metadata().is_ok_and(|found| found.len() == end);
        let sealed = if has_length { Ok(()) } else { file.set_len(end) }
            .and_then(|()| file.sync_all())
            .and_then(|()| file.metadata());
        let metadata = sealed.map_err(|error| self.io_fault("seal a segment file", &error))?;
        let mut table = self.table.lock();
        table.set_size(segment, self.size_of(&metadata));
        table.request_summary(segment);
        if table.active == Some(segment) {
            table.active = None;
        }
        Ok(())
    }
}
