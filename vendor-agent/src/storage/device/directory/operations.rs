//! The operations of [`Device`] on a directory.

use super::bad_sectors::Blocks;
use super::{DirectoryDevice, fault, scrub_date, stamp, tails};
use crate::error::{AgentError, DeviceError};
use crate::storage::device::backup_files::BackupFiles;
use crate::storage::device::owner_space::OwnerSpace;
use crate::storage::device::reclaim::Reclaim;
use crate::storage::device::record::{Record, RecordBody};
use crate::storage::device::scan::{PayloadCheck, ScanSummary, ScannedRecord};
use crate::storage::device::{
    Device, DurableBatch, Fault, Location, Position, SegmentInfo, Space, Wait, WritePurpose, segment,
};
use rustix::io::ReadWriteFlags;
use std::collections::BTreeSet;
use std::io::IoSliceMut;
use std::ops::{Range, RangeInclusive};
use std::sync::atomic::Ordering;
use std::time::Instant;
use ullage_files::{file_system, fsync};
use ullage_model::ids::{CopyId, DeviceId};
use ullage_protocol::witness::SignedPosition;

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
        if !matches!(written, Err(DeviceError::Full { .. })) {
            return written;
        }
        let at = slot.as_ref().map_or(0, |active| active.at);
        if !records.iter().any(is_piece) {
            if let Some(reserve) = self.take_reserve()? {
                self.roll(&mut slot, None, at, reserve)?;
                return self.write_batch(&mut slot, records, purpose);
            }
        } else if purpose == WritePurpose::Maintenance
            && let Some(spare) = self.take_spare()?
        {
            // The compactor repeats its step.
            self.roll(&mut slot, None, at, spare)?;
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
        self.punch(locations)
    }

    fn wipe(&self, segment: u64, copies: &BTreeSet<CopyId>) -> Result<(), DeviceError> {
        if !self.has_segment(segment) {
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
            // Records are written before the segment's name is synced, and the process may have died in between.
            fsync::open_directory(&self.open_directory()?)
                .map_err(|error| self.io_fault("sync the segment directory", &error))?;
            if self.options.is_read_only {
                summary.add(found);
                continue;
            }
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
            self.table.lock().unsynced = None;
            summary.add(found);
        }
        if !self.options.is_read_only {
            // Do this after sealing, which may have freed the only space on a full file system.
            self.replenish_reserve();
            self.replenish_spare();
        }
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
