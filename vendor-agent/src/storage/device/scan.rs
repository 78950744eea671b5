//! Reads a segment record by record, on any medium. A torn tail ends the scan, and damage in the middle is
//! skipped by searching for the next header. Records are not interpreted here.
//!
//! A bad sector is skipped in the same way, but counted wherever it is, because it may have held an acknowledged record. A piece
//! with a readable header is returned even if its payload is unreadable, so that a scrub reports its copy.

use super::record::{ClosedState, PieceHeader, RecordBody, Tombstone};
use super::record::{
    HEADER_BYTES, Header, KIND_CLOSED, KIND_DELETED, KIND_KEPT, KIND_PIECE, MAGIC, RECORD_ALIGN,
    parse_control, record_span, verify_payload,
};
use super::{Location, Position};
use crate::error::DeviceError;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use ullage_model::ids::CopyId;
use ullage_model::limits::BLOCK_BYTES;

/// The number of bytes read in each step of the search for the next header.
const RESYNC_STEP_BYTES: usize = 1024 * 1024;

/// A record found on a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScannedRecord {
    pub location: Location,
    /// The end of the record, including its padding.
    pub end: Position,
    pub body: ScannedBody,
    /// The scan has met a bad sector in its payload.
    pub is_unreadable: bool,
}

impl ScannedRecord {
    /// Returns the record of `bytes` that directly follows one that ends at `at`.
    pub(crate) fn after(segment: u64, at: u64, bytes: u32, body: ScannedBody) -> Option<Self> {
        let (offset, end) = record_span(at, u64::from(bytes));
        let offset = u32::try_from(offset).ok()?;
        Some(Self {
            location: Location {
                segment,
                offset,
                bytes,
            },
            end: Position { segment, offset: end },
            body,
            is_unreadable: false,
        })
    }

    pub(super) fn follows(&self, end: u64) -> bool {
        record_span(end, u64::from(self.location.bytes)).0 == u64::from(self.location.offset)
    }
}

/// The contents of a scanned record. Summaries store it, so the order of the variants is fixed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScannedBody {
    Piece(PieceHeader),
    Deleted(Vec<Tombstone>),
    Kept(Vec<CopyId>),
    Closed(ClosedState),
}

impl ScannedBody {
    /// Counts the record and the entries of its lists, as a measure of its memory.
    pub(crate) fn items(&self) -> usize {
        1 + match self {
            Self::Piece(_) => 0,
            Self::Deleted(items) => items.len(),
            Self::Kept(copies) => copies.len(),
            Self::Closed(state) => state.open.len() + state.closed.len(),
        }
    }
}

impl From<&RecordBody> for ScannedBody {
    fn from(body: &RecordBody) -> Self {
        match body {
            RecordBody::Piece(header, _) => Self::Piece(*header),
            RecordBody::Deleted(items) => Self::Deleted(items.clone()),
            RecordBody::Kept(copies) => Self::Kept(copies.clone()),
            RecordBody::Closed(state) => Self::Closed(state.clone()),
        }
    }
}

/// The totals of a scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScanSummary {
    /// The number of records found.
    pub records: u64,
    /// The bytes skipped between records because they contained no valid header or payload.
    pub damaged_bytes: u64,
    /// The number of reads that have failed.
    pub unreadable: u64,
    /// A read has failed after the last record in the last segment.
    pub has_unreadable_tail: bool,
    /// The end of the last record in the last segment, including its padding.
    pub end: u64,
}

impl ScanSummary {
    /// Adds the totals of a later segment.
    pub fn add(&mut self, later: ScanSummary) {
        self.records += later.records;
        self.damaged_bytes += later.damaged_bytes;
        self.unreadable += later.unreadable;
        self.has_unreadable_tail = later.has_unreadable_tail;
        self.end = later.end;
    }
}

/// Whether the payloads of a segment's pieces must be verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadCheck {
    /// The whole segment was synced, so a valid header is sufficient for a piece.
    Trusted,
    /// The segment's tail may never have been synced, so a header may exist without its payload.
    Verified,
}

/// Provides the bytes of one segment.
pub trait Source {
    /// Fills `buffer` starting at `offset`, and returns the number of bytes read.
    ///
    /// # Errors
    /// Fails with [`DeviceError::Read`] if the range has a bad sector.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, DeviceError>;
}

/// Reads from a source, and counts its bad sectors instead of failing.
struct Reader<'a> {
    source: &'a dyn Source,
    unreadable: Cell<u64>,
}

impl Reader<'_> {
    /// Returns `None` if the range has a bad sector.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<Option<usize>, DeviceError> {
        match self.source.read_at(offset, buffer) {
            Err(DeviceError::Read { .. }) => {
                self.unreadable.set(self.unreadable.get() + 1);
                Ok(None)
            }
            read => read.map(Some),
        }
    }
}

/// The result of reading at one offset of a segment.
enum RecordProbe {
    /// A valid record.
    Record(ScannedRecord),
    /// A valid header whose payload fails verification because it was never completed, was punched out, or is
    /// damaged. The value is the record's end offset.
    Unfinished(u64),
    /// No readable record.
    Nothing,
}

/// Passes the records of `segment`, starting at `from`, to `each`.
///
/// # Errors
/// Fails if the device is unavailable or `each` fails. Neither damage nor a bad sector is an error.
pub fn walk(
    source: &dyn Source,
    segment: u64,
    from: u64,
    payloads: PayloadCheck,
    each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
) -> Result<ScanSummary, DeviceError> {
    let mut summary = ScanSummary {
        end: from,
        ..ScanSummary::default()
    };
    let source = &Reader {
        source,
        unreadable: Cell::new(0),
    };
    let mut at = from.next_multiple_of(RECORD_ALIGN);
    loop {
        let mut probe = read_record(source, segment, at, payloads)?;
        if matches!(probe, RecordProbe::Nothing) && is_padding(source, at)? {
            // The next record may be a block-aligned one that follows padding.
            probe = read_record(source, segment, at.next_multiple_of(BLOCK_BYTES), payloads)?;
        }
        if matches!(probe, RecordProbe::Nothing) {
            probe = resync(source, segment, at + RECORD_ALIGN, payloads)?;
            if let RecordProbe::Record(found) = &probe {
                summary.damaged_bytes += u64::from(found.location.offset) - at;
            }
        }
        match probe {
            RecordProbe::Record(found) => {
                at = found.end.offset;
                summary.records += 1;
                summary.end = at;
                summary.unreadable = source.unreadable.get();
                each(found)?;
            }
            RecordProbe::Unfinished(end) => at = end,
            RecordProbe::Nothing => {
                summary.has_unreadable_tail = source.unreadable.get() > summary.unreadable;
                summary.unreadable = source.unreadable.get();
                return Ok(summary);
            }
        }
    }
}

/// Returns whether `at` is inside a block whose remaining bytes are zeros. Any other bytes are a damaged header,
/// which intact records may follow in the same block.
fn is_padding(source: &Reader<'_>, at: u64) -> Result<bool, DeviceError> {
    let mut rest = vec![0; usize::try_from(at.next_multiple_of(BLOCK_BYTES) - at).unwrap_or_default()];
    Ok(source.read_at(at, &mut rest)? > Some(0) && rest.iter().all(|byte| *byte == 0))
}

fn read_record(
    source: &Reader<'_>,
    segment: u64,
    at: u64,
    payloads: PayloadCheck,
) -> Result<RecordProbe, DeviceError> {
    let mut bytes = [0; HEADER_BYTES];
    if source.read_at(at, &mut bytes)? != Some(HEADER_BYTES) {
        return Ok(RecordProbe::Nothing);
    }
    let Some(header) = Header::parse(&bytes).filter(|header| header.segment == segment) else {
        return Ok(RecordProbe::Nothing);
    };
    let (offset, end) = record_span(at, header.record_bytes());
    let (Ok(offset32), Ok(bytes32)) = (u32::try_from(at), u32::try_from(header.record_bytes())) else {
        return Ok(RecordProbe::Nothing);
    };
    if offset != at {
        return Ok(RecordProbe::Nothing);
    }
    let payload = if header.kind == KIND_PIECE && payloads == PayloadCheck::Trusted {
        None
    } else {
        let mut payload = vec![0; header.payload_bytes as usize];
        match source.read_at(at + HEADER_BYTES as u64, &mut payload)? {
            Some(read) if read < payload.len() => return Ok(RecordProbe::Nothing),
            read => read.map(|_| payload),
        }
    };
    let is_unreadable = payload.is_none() && payloads == PayloadCheck::Verified;
    let body = match (header.kind, payload) {
        (KIND_PIECE, Some(payload)) if !verify_payload(&header.piece, &payload) => None,
        (KIND_PIECE, _) => Some(ScannedBody::Piece(header.piece)),
        (KIND_DELETED, Some(payload)) => parse_control(&payload).map(ScannedBody::Deleted),
        (KIND_KEPT, Some(payload)) => parse_control(&payload).map(ScannedBody::Kept),
        (KIND_CLOSED, Some(payload)) => parse_control(&payload).map(ScannedBody::Closed),
        _ => None,
    };
    Ok(match body {
        Some(body) => RecordProbe::Record(ScannedRecord {
            location: Location {
                segment,
                offset: offset32,
                bytes: bytes32,
            },
            end: Position { segment, offset: end },
            body,
            is_unreadable,
        }),
        None => RecordProbe::Unfinished(end),
    })
}

/// Returns the first valid record at or after `from`.
fn resync(
    source: &Reader<'_>,
    segment: u64,
    from: u64,
    payloads: PayloadCheck,
) -> Result<RecordProbe, DeviceError> {
    let mut buffer = vec![0; RESYNC_STEP_BYTES];
    let step = usize::try_from(RECORD_ALIGN).unwrap_or(8);
    let mut at = from;
    // A step that has failed is read again block by block.
    let mut failed_until = 0;
    loop {
        let block_end = (at + 1).next_multiple_of(BLOCK_BYTES);
        let bytes = match at < failed_until {
            true => usize::try_from(block_end - at).unwrap_or(step),
            false => RESYNC_STEP_BYTES,
        };
        let read = match source.read_at(at, &mut buffer[..bytes])? {
            Some(0) => return Ok(RecordProbe::Nothing),
            Some(read) => read,
            None if at < failed_until => {
                at = block_end;
                continue;
            }
            None => {
                failed_until = at + RESYNC_STEP_BYTES as u64;
                continue;
            }
        };
        for offset in (0..read.saturating_sub(3)).step_by(step) {
            if buffer[offset..offset + 4] == MAGIC
                && let found @ RecordProbe::Record(_) =
                    read_record(source, segment, at + offset as u64, payloads)?
            {
                return Ok(found);
            }
        }
        at += (read as u64).next_multiple_of(RECORD_ALIGN);
    }
}
