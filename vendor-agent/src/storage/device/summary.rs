//! The layout of a segment's *summary*: a trailer that lists its records, so that they are found with one read
//! instead of one per header.
//!
//! A summary holds exactly what a scan returns, including dead records, so deletions never make it stale. It is part
//! of the segment's file, so it cannot outlive the segment or describe another one. Earlier releases find no
//! record in it, and treat it as garbage.
//!
//! The trailer starts at a block boundary and is `n` × 4104 + 4 bytes long. Records end at multiples of 8, so the
//! length of a file shows whether it has a trailer and where that starts, without any read. The trailer contains a
//! postcard [`Trailer`], zeros, and the CRC32C of both.

use super::record::{RECORD_ALIGN, crc32c, parse_control};
use super::scan::{ScannedBody, ScannedRecord};
use serde::{Deserialize, Serialize};
use ullage_model::limits::BLOCK_BYTES;

const FORMAT: u8 = 1;
const CRC_BYTES: u64 = 4;
const UNIT_BYTES: u64 = BLOCK_BYTES + RECORD_ALIGN;
const UNITS_MAX: u64 = BLOCK_BYTES / RECORD_ALIGN - 1;
/// A summary takes at most one in this many bytes of its segment. Records of 4 KiB still fit.
const SEGMENT_SHARE: u64 = 64;

/// The contents of a valid trailer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Summary {
    /// All records of the segment, in order and without gaps.
    Records(Vec<ScannedRecord>),
    /// The segment must be scanned, because it is damaged or its records are too small to be listed.
    Omitted,
}

#[derive(Serialize, Deserialize)]
struct Trailer<Body> {
    format: u8,
    segment: u64,
    /// The offset of the trailer in its file.
    start: u64,
    /// The size and the contents of each record. The offsets follow from the sizes.
    records: Option<Vec<(u32, Body)>>,
}

/// Returns the offset of the trailer in a file of `length` bytes, if it has one.
pub(crate) fn trailer_start(length: u64) -> Option<u64> {
    let units = length % BLOCK_BYTES / RECORD_ALIGN;
    let start = length.checked_sub(units * UNIT_BYTES + CRC_BYTES)?;
    (units > 0 && start.is_multiple_of(BLOCK_BYTES)).then_some(start)
}

/// Returns the end of the last of `records`, unless there is a gap before any of them.
pub(super) fn gapless_end(records: &[ScannedRecord]) -> Option<u64> {
    let step = |end, record: &ScannedRecord| record.follows(end).then_some(record.end.offset);
    records.iter().try_fold(0, step)
}

impl Summary {
    /// Returns the trailer to write at `start`, which is a block boundary.
    pub(crate) fn encode(&self, segment: u64, start: u64) -> std::io::Result<Vec<u8>> {
        let records = match self {
            Self::Records(records) => Some(records.iter().map(|it| (it.location.bytes, &it.body)).collect()),
            Self::Omitted => None,
        };
        let trailer = Trailer {
            format: FORMAT,
            segment,
            start,
            records,
        };
        let mut bytes = postcard::to_vec(&trailer).map_err(std::io::Error::other)?;
        let units = (bytes.len() as u64).div_ceil(UNIT_BYTES);
        if units > (start / SEGMENT_SHARE / UNIT_BYTES).clamp(1, UNITS_MAX) {
            return Self::Omitted.encode(segment, start);
        }
        bytes.resize(usize::try_from(units * UNIT_BYTES).unwrap_or_default(), 0);
        bytes.extend(crc32c(&bytes).to_le_bytes());
        Ok(bytes)
    }

    /// Returns `None` if `bytes` are damaged, or were not written at `start` of `segment`.
    pub(crate) fn decode(bytes: &[u8], segment: u64, start: u64) -> Option<Self> {
        let trailer: Trailer<ScannedBody> = parse_control(bytes)?;
        if (trailer.format, trailer.segment, trailer.start) != (FORMAT, segment, start) {
            return None;
        }
        let Some(listed) = trailer.records else {
            return Some(Self::Omitted);
        };
        let mut records = Vec::with_capacity(listed.len());
        let mut end = 0;
        for (bytes, body) in listed {
            let record = ScannedRecord::after(segment, end, bytes, body)?;
            end = record.end.offset;
            records.push(record);
        }
        (end.next_multiple_of(BLOCK_BYTES) == start).then_some(Self::Records(records))
    }
}
