//! Appends batches of records to the active segment, and makes them durable.

use super::DirectoryDevice;
use super::roll::ActiveSegment;
use crate::error::DeviceError;
use crate::storage::device::record::{HEADER_BYTES, Record, RecordBody, record_span};
use crate::storage::device::segment::Batch;
use crate::storage::device::{DurableBatch, Location, Position, WritePurpose};
use bytes::Bytes;
use ullage_files::file_system::is_out_of_space;

impl DirectoryDevice {
    pub(super) fn write_unsynced(&self, active: &mut ActiveSegment, batch: Batch) -> Result<(), DeviceError> {
        let grows = !self.file_system.preallocates;
        match batch.write(&mut active.output, &mut self.staging.lock()) {
            Ok(()) => Ok(()),
            Err(error) if grows && is_out_of_space(&error) => Err(self.discard_batch(active)),
            Err(error) => Err(self.write_fault("write a segment file", &error)),
        }
    }

    pub(super) fn flush(&self, active: &mut ActiveSegment, batch: Batch) -> Result<(), DeviceError> {
        let grows = !self.file_system.preallocates;
        self.write_unsynced(active, batch)?;
        // Never retry a failed sync: the kernel may have dropped the pages, and would then report success.
        match active.output.file.sync_data() {
            Ok(()) => self.sync_name(active),
            Err(error) if grows && is_out_of_space(&error) => Err(self.discard_batch(active)),
            Err(error) => Err(self.io_fault("sync a segment file", &error)),
        }
    }

    pub(super) fn write_batch(
        &self,
        slot: &mut Option<ActiveSegment>,
        records: &[Record],
        purpose: WritePurpose,
    ) -> Result<DurableBatch, DeviceError> {
        let mut locations = Vec::with_capacity(records.len());
        let mut batch: Option<Batch> = None;
        let mut listed = 0;
        let mut list_durable = |locations: &[Location]| {
            for (location, record) in locations.iter().zip(records).skip(listed) {
                self.table.lock().add_recent(*location, record);
            }
            listed = locations.len();
        };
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
                // Otherwise the summary of the full segment could be written from a scan, which seeks for every record.
                list_durable(&locations);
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
        list_durable(&locations);
        Ok(DurableBatch {
            locations,
            end: Position {
                segment: active.segment,
                offset: at,
            },
        })
    }
}
