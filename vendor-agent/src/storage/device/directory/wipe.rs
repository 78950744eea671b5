//! Removes the bytes of deleted records for a deletion receipt, which cannot wait for the compactor.
//!
//! If a file system cannot punch holes, the bytes of a deleted record stay in its segment until it is compacted, which may
//! never happen. Before the vendor signs a deletion receipt, the payloads are therefore overwritten with
//! zeros. The headers are kept, so that a scan can still step from record to record.

use super::DirectoryDevice;
use crate::error::DeviceError;
use crate::storage::device::record::{HEADER_BYTES, is_aligned};
use crate::storage::device::scan::ScannedBody;
use crate::storage::device::{Device as _, Location, WritePurpose, segment};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use ullage_model::ids::CopyId;

/// Bytes written per call.
const STEP_BYTES: usize = 256 * 1024;

impl DirectoryDevice {
    /// Punches out or durably overwrites the payload of every record of `copies` in `segment`.
    pub(super) fn erase(&self, segment: u64, copies: &BTreeSet<CopyId>) -> Result<(), DeviceError> {
        let mut records = Vec::new();
        let scanned = self.list_records(segment, 0..u64::MAX, &mut |found| {
            if matches!(&found.body, ScannedBody::Piece(piece) if copies.contains(&piece.copy)) {
                records.push(found.location);
            }
            Ok(())
        })?;
        self.erase_records(segment, &records)?;
        if scanned.unreadable > 0 {
            return Err(DeviceError::Read {
                device: self.id,
                segment,
                reason: "a bad sector may hide a record that must be erased".to_owned(),
            });
        }
        Ok(())
    }

    /// Punches out the large records among `locations`, and returns the size of the holes.
    pub(super) fn punch(&self, locations: &[Location]) -> Result<u64, DeviceError> {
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

    fn erase_records(&self, segment: u64, records: &[Location]) -> Result<(), DeviceError> {
        if self.file_system.punches {
            return self.punch(records).map(drop);
        }
        self.check_writable(WritePurpose::Maintenance)?;
        // Use a separate descriptor. The kernel reports a write-back error once per open file, and the sync
        // here must not consume an error that the device writer has to see.
        let path = self.segments_path.join(segment::file_name(segment));
        let file = File::options().write(true).open(path);
        let file = file.map_err(|error| self.read_fault(segment, &error))?;
        zero(&file, records).map_err(|error| self.write_fault("overwrite deleted records", &error))
    }
}

fn zero(file: &File, records: &[Location]) -> io::Result<()> {
    let zeros = vec![0; STEP_BYTES];
    for record in records {
        for start in (HEADER_BYTES..record.bytes as usize).step_by(STEP_BYTES) {
            let bytes = STEP_BYTES.min(record.bytes as usize - start);
            file.write_all_at(&zeros[..bytes], u64::from(record.offset) + start as u64)?;
        }
    }
    file.sync_data()
}
