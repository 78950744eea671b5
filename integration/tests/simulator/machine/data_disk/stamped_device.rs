//! A memory device that keeps its stamp in a file, where the metadata service reads it before the vendor starts.

use std::io::{self, IoSliceMut, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use ullage_files::vfs::{Open, Vfs};
use ullage_model::ids::DeviceId;
use ullage_protocol::stamp_file::{self, Slot};
use ullage_protocol::witness::SignedPosition;
use ullage_vendor_agent::storage::device::backup_files::BackupFiles;
use ullage_vendor_agent::storage::device::record::Record;
use ullage_vendor_agent::storage::device::scan::{ScanSummary, ScannedRecord};
use ullage_vendor_agent::storage::device::{
    Device, DurableBatch, Location, Position, SegmentInfo, Space, Wait, WritePurpose,
};
use ullage_vendor_agent::{AgentError, DeviceError};
use ullage_vendor_agent_test_utils::MemoryDevice;

type Visitor<'a> = &'a mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>;

pub(super) struct StampedDevice {
    inner: Arc<MemoryDevice>,
    vfs: Vfs,
    file: PathBuf,
    opening_stamp: Option<SignedPosition>,
    /// Only a planted defect clears this.
    pub(super) keeps_stamps: bool,
    /// A memory device derives this from its ID, which is the same for all disks.
    pub(super) file_system: u64,
}

impl StampedDevice {
    pub(super) fn open(inner: Arc<MemoryDevice>, vfs: Vfs, directory: &Path) -> Self {
        let file = directory.join(stamp_file::FILE);
        Self {
            opening_stamp: newest_slot(&vfs, &file).map(|slot| slot.seen),
            inner,
            vfs,
            file,
            keeps_stamps: true,
            file_system: 0,
        }
    }

    fn write_stamp(&self, seen: &SignedPosition) -> io::Result<()> {
        if !self.keeps_stamps {
            return Ok(());
        }
        let slot = Slot {
            sequence: newest_slot(&self.vfs, &self.file).map_or(0, |last| last.sequence + 1),
            seen: seen.clone(),
        };
        let file = self.vfs.open(&self.file, Open::UpdatePrivate)?;
        let slots = if slot.sequence == 0 { 2 } else { 1 };
        file.write_all_at(&slot.encode()?.repeat(slots), slot.offset())?;
        file.sync_data()?;
        self.vfs.sync_parent(&self.file)
    }
}

/// As on a real device, an unreadable file counts as missing.
fn newest_slot(vfs: &Vfs, file: &Path) -> Option<Slot> {
    let mut bytes = Vec::new();
    vfs.open(file, Open::Read).ok()?.read_to_end(&mut bytes).ok()?;
    Slot::newest(&bytes)
}

impl Device for StampedDevice {
    fn opening_stamp(&self) -> Option<SignedPosition> {
        self.opening_stamp.clone()
    }

    fn save_stamp(&self, seen: &SignedPosition) -> Result<(), AgentError> {
        self.write_stamp(seen).map_err(|error| {
            AgentError::Device(DeviceError::Gone {
                device: self.id(),
                reason: error.to_string(),
            })
        })
    }

    fn id(&self) -> DeviceId {
        self.inner.id()
    }

    fn backups(&self) -> &dyn BackupFiles {
        self.inner.backups()
    }

    fn put_batch(&self, records: &[Record], purpose: WritePurpose) -> Result<DurableBatch, DeviceError> {
        self.inner.put_batch(records, purpose)
    }

    fn read_into(
        &self,
        segment: u64,
        offset: u64,
        into: &mut [IoSliceMut<'_>],
        wait: Wait,
    ) -> Result<(), DeviceError> {
        self.inner.read_into(segment, offset, into, wait)
    }

    fn release(&self, locations: &[Location]) -> Result<u64, DeviceError> {
        self.inner.release(locations)
    }

    fn scan(&self, from: Option<Position>, each: Visitor<'_>) -> Result<ScanSummary, DeviceError> {
        self.inner.scan(from, each)
    }

    fn scan_segment(&self, segment: u64, each: Visitor<'_>) -> Result<ScanSummary, DeviceError> {
        self.inner.scan_segment(segment, each)
    }

    fn remove_segment(&self, segment: u64) -> Result<(), DeviceError> {
        self.inner.remove_segment(segment)
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        self.inner.segments()
    }

    fn has_segment(&self, segment: u64) -> bool {
        self.inner.has_segment(segment)
    }

    fn has_segment_of(&self, segment: u64, bytes: u64) -> bool {
        self.inner.has_segment_of(segment, bytes)
    }

    fn space(&self) -> Space {
        Space {
            share: self.file_system,
            ..self.inner.space()
        }
    }

    fn segment_bytes(&self) -> u64 {
        self.inner.segment_bytes()
    }
}
