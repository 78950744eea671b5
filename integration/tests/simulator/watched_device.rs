//! A device that reports the steps of background jobs to the driver, and that makes a vendor dishonest.
//!
//! A dishonest vendor's device changes one bit in every frame and recomputes the frame's checksum. The vendor
//! therefore signs a correct receipt and serves wrong bytes without an error, whether it received the data from
//! a gateway or rebuilt it.

use crate::plan::erasure::Step;
use crate::progress::Progress;
use bytes::Bytes;
use std::io::IoSliceMut;
use std::sync::Arc;
use ullage_model::ids::DeviceId;
use ullage_vendor_agent::DeviceError;
use ullage_vendor_agent::storage::device::backup_files::BackupFiles;
use ullage_vendor_agent::storage::device::record::{PieceHeader, Record, RecordBody, finish, frame_crc};
use ullage_vendor_agent::storage::device::scan::{ScanSummary, ScannedRecord};
use ullage_vendor_agent::storage::device::{
    Device, DurableBatch, Location, Position, SegmentInfo, Space, Wait, WritePurpose,
};
use ullage_vendor_agent_test_utils::MemoryDevice;

type Visitor<'a> = &'a mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>;

pub struct WatchedDevice {
    pub inner: Arc<MemoryDevice>,
    pub vendor: usize,
    pub progress: Progress,
    pub lies: bool,
}

fn falsified(record: &Record) -> Record {
    let mut record = record.clone();
    if let RecordBody::Piece(header, payload) = &mut record.body {
        *payload = vec![falsified_payload(header, payload.concat())];
    }
    record
}

fn falsified_payload(header: &PieceHeader, mut payload: Vec<u8>) -> Bytes {
    let mut rest = &mut payload[..];
    for frame in header.first_frame..header.first_frame + header.frames {
        let (bytes, after) = rest.split_at_mut(header.frame_bytes(frame) as usize);
        let (checksum, after) = after.split_at_mut(4);
        bytes[0] ^= 1;
        let mut crc = frame_crc(header.copy, frame);
        crc.update(bytes);
        checksum.copy_from_slice(&finish(&crc).to_le_bytes());
        rest = after;
    }
    assert!(ullage_vendor_agent::storage::device::record::verify_payload(
        header, &payload
    ));
    Bytes::from(payload)
}

impl Device for WatchedDevice {
    fn backups(&self) -> &dyn BackupFiles {
        self.inner.backups()
    }

    fn put_batch(&self, records: &[Record], purpose: WritePurpose) -> Result<DurableBatch, DeviceError> {
        for record in records {
            match (&record.body, purpose) {
                (RecordBody::Piece(..), WritePurpose::Store) => {
                    self.progress.record_step(Step::Write, self.vendor)
                }
                (RecordBody::Deleted(_), _) => self.progress.record_step(Step::Delete, self.vendor),
                _ => {}
            }
        }
        if self.lies && purpose == WritePurpose::Store {
            let records: Vec<Record> = records.iter().map(falsified).collect();
            return self.inner.put_batch(&records, purpose);
        }
        self.inner.put_batch(records, purpose)
    }

    fn read_into(
        &self,
        segment: u64,
        offset: u64,
        into: &mut [IoSliceMut<'_>],
        wait: Wait,
    ) -> Result<(), DeviceError> {
        self.progress.record_step(Step::Read, self.vendor);
        self.inner.read_into(segment, offset, into, wait)
    }

    fn id(&self) -> DeviceId {
        self.inner.id()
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
        let mut space = self.inner.space();
        if self.progress.is_full(self.vendor) {
            space.file_system_free = 0;
        }
        space
    }

    fn segment_bytes(&self) -> u64 {
        self.inner.segment_bytes()
    }
}
