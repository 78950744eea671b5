//! Verifies a run of records with large sequential reads that bypass the page cache.
//!
//! One bad sector fails a whole read. The records that such a read covered are therefore read again one by
//! one, so that only the affected ones are reported. Record headers are not verified: the index has their
//! contents, and a copy whose frames are intact can still be served.

use crate::error::DeviceError;
use crate::storage::device::record::{HEADER_BYTES, PieceHeader, verify_payload};
use crate::storage::device::{Device, Location, Wait};
use std::io::IoSliceMut;
use ullage_model::limits::BLOCK_BYTES;

const READ_BYTES: u64 = 4 * 1024 * 1024;

/// A piece that the index lists.
pub(super) type LiveRecord = (Location, PieceHeader);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Intact,
    Corrupted,
    Unreadable,
}

/// Returns a verdict for each of `records`, which must be in one segment and sorted by offset. Blocks. Afterwards `window`
/// holds the start of the `following` record, if that shares their last block.
///
/// # Errors
/// Fails if the device is offline or the process is short of resources, which is no evidence of damage.
pub(super) fn verify(
    device: &dyn Device,
    records: &[LiveRecord],
    following: Option<Location>,
    window: &mut Window,
) -> Result<Vec<Verdict>, DeviceError> {
    let end = records.last().map_or(0, |(location, _)| end_of(*location));
    let run_end = following.map_or(end, |next| end.next_multiple_of(BLOCK_BYTES).min(end_of(next)));
    let mut verdicts = Vec::with_capacity(records.len());
    for record in records {
        let mut verdict = Verdict::Unreadable;
        if u64::from(record.0.offset) >= window.failed_until {
            verdict = window.verify(device, record, run_end)?;
        }
        if verdict == Verdict::Unreadable {
            verdict = window.verify(device, record, end_of(record.0))?;
        }
        verdicts.push(verdict);
    }
    window.discard_before(end);
    window.bytes.shrink_to_fit();
    Ok(verdicts)
}

fn end_of(location: Location) -> u64 {
    u64::from(location.offset) + u64::from(location.bytes)
}

/// The part of the segment that was read last.
#[derive(Debug, Default)]
pub(super) struct Window {
    offset: u64,
    bytes: Vec<u8>,
    /// The end of the furthest read that has failed.
    failed_until: u64,
}

impl Window {
    /// Reads nothing beyond the offset `limit`.
    fn verify(
        &mut self,
        device: &dyn Device,
        record: &LiveRecord,
        limit: u64,
    ) -> Result<Verdict, DeviceError> {
        let (location, piece) = record;
        let mut at = u64::from(location.offset) + HEADER_BYTES as u64;
        for first_frame in piece.first_frame..piece.first_frame + piece.frames {
            let frame = PieceHeader {
                first_frame,
                frames: 1,
                ..*piece
            };
            let end = at + frame.payload_bytes();
            if at < self.offset || end > self.end() {
                match self.slide(device, location.segment, at, limit.max(end)) {
                    Ok(()) => {}
                    Err(error @ (DeviceError::Gone { .. } | DeviceError::Shortage { .. })) => {
                        return Err(error);
                    }
                    Err(_) => return Ok(Verdict::Unreadable),
                }
            }
            if !verify_payload(&frame, &self.bytes[self.index(at)..self.index(end)]) {
                return Ok(Verdict::Corrupted);
            }
            at = end;
        }
        Ok(Verdict::Intact)
    }

    /// Moves the start of the window to `to`. It keeps the bytes that it has from there, and ends at a block
    /// boundary, because reading a block twice would cost a revolution of the disk.
    fn slide(&mut self, device: &dyn Device, segment: u64, to: u64, limit: u64) -> Result<(), DeviceError> {
        self.discard_before(to);
        let kept = self.bytes.len();
        let from = self.end();
        let until = limit.min(to - to % BLOCK_BYTES + READ_BYTES);
        self.bytes.resize(self.index(until), 0);
        let into = &mut [IoSliceMut::new(&mut self.bytes[kept..])];
        let read = device.read_into(segment, from, into, Wait::BypassCache);
        if read.is_err() {
            self.bytes.truncate(kept);
            self.failed_until = self.failed_until.max(until);
        }
        read
    }

    fn discard_before(&mut self, offset: u64) {
        if (self.offset..self.end()).contains(&offset) {
            let skipped = self.index(offset);
            self.bytes.drain(..skipped);
        } else {
            self.bytes.clear();
        }
        self.offset = offset;
    }

    fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }

    fn index(&self, offset: u64) -> usize {
        usize::try_from(offset - self.offset).unwrap_or(usize::MAX)
    }
}
