//! The index by segment: how many bytes of each are needed, and which pieces it holds.
//!
//! The rows of pieces are ordered by copy, so the pieces of a segment are found by looking up the records that its
//! device lists. The segment's live bytes show whether that found all of them. If not, the segment is damaged or
//! missing, and the whole index is searched.

use super::rows::{PieceRow, SegmentRow, parse_copy_key};
use super::{LocalFat, apply::padded_bytes};
use crate::error::{AgentError, DeviceError};
use crate::storage::device::record::PieceHeader;
use crate::storage::device::scan::ScannedBody;
use crate::storage::device::{Device, Location, Wait};
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::codec::decode;
use ullage_model::ids::DeviceId;

/// How often a segment that keeps changing is listed before the index is searched.
const LIST_ATTEMPTS: u32 = 4;
/// A search also keeps this many pieces of the following segments, because damage rarely affects only one.
const SEARCHED_PIECES_MAX: usize = 64 * 1024;

type Pieces = Vec<(Location, PieceHeader)>;

/// The segment rows of one device.
#[derive(Default)]
pub(super) struct DeviceSegments {
    rows: BTreeMap<u64, SegmentRow>,
    live: u64,
    /// See [`LocalFat::take_shrunk_segments`].
    shrunk: BTreeSet<u64>,
    /// The unused results of the last search.
    searched: BTreeMap<u64, Pieces>,
}

impl DeviceSegments {
    pub(super) fn insert(&mut self, segment: u64, row: SegmentRow) {
        let old = self.rows.insert(segment, row).unwrap_or_default();
        self.live = self.live - old.live + row.live;
        if row.live < old.live {
            self.shrunk.insert(segment);
        }
    }

    pub(super) fn remove(&mut self, segment: u64) {
        self.live -= self.rows.remove(&segment).unwrap_or_default().live;
        self.searched.remove(&segment);
    }
}

impl LocalFat {
    fn with_segments<T>(&self, device: DeviceId, access: impl FnOnce(&mut DeviceSegments) -> T) -> T {
        access(self.segments.lock().entry(device).or_default())
    }

    /// Returns the needed bytes of each segment of `device`.
    #[must_use]
    pub fn segment_rows(&self, device: DeviceId) -> BTreeMap<u64, SegmentRow> {
        self.with_segments(device, |it| it.rows.clone())
    }

    pub(crate) fn segment_row(&self, device: DeviceId, segment: u64) -> Option<SegmentRow> {
        self.with_segments(device, |it| it.rows.get(&segment).copied())
    }

    /// Returns the devices that have pieces.
    #[must_use]
    pub fn devices(&self) -> BTreeSet<DeviceId> {
        let all = self.segments.lock();
        all.iter()
            .filter(|(_, it)| it.live > 0)
            .map(|(device, _)| *device)
            .collect()
    }

    /// Returns the total size of the pieces on `device`.
    #[must_use]
    pub fn live_bytes(&self, device: DeviceId) -> u64 {
        self.with_segments(device, |it| it.live)
    }

    /// Returns the segments of `device` that have lost pieces since the last call.
    pub(crate) fn take_shrunk_segments(&self, device: DeviceId) -> BTreeSet<u64> {
        self.with_segments(device, |it| std::mem::take(&mut it.shrunk))
    }

    pub(crate) fn has_shrunk_segments(&self, device: DeviceId) -> bool {
        self.with_segments(device, |it| !it.shrunk.is_empty())
    }

    /// Returns the first segment at or after `from` that has pieces, even if its file is missing.
    #[must_use]
    pub fn next_live_segment(&self, device: DeviceId, from: u64) -> Option<u64> {
        self.with_segments(device, |it| {
            let found = it.rows.range(from..).find(|(_, row)| row.live > 0);
            found.map(|(segment, _)| *segment)
        })
    }

    /// Returns all pieces that the index has in `segment`, in disk order.
    ///
    /// # Errors
    /// Fails if the index fails or the device is offline.
    pub fn live_records(&self, device: &dyn Device, segment: u64) -> Result<Pieces, AgentError> {
        let id = device.id();
        let live_bytes = || self.segment_row(id, segment).unwrap_or_default().live;
        let searched = self.with_segments(id, |it| it.searched.remove(&segment));
        for _ in 0..LIST_ATTEMPTS {
            let before = live_bytes();
            let mut listed: BTreeMap<Location, PieceHeader> = searched.iter().flatten().copied().collect();
            let scanned = device.scan_segment(segment, &mut |record| {
                if let ScannedBody::Piece(header) = record.body {
                    listed.insert(record.location, header);
                }
                Ok(())
            });
            match scanned {
                Ok(_) | Err(DeviceError::Read { .. }) => {}
                Err(error) => return Err(error.into()),
            }
            let mut live = Vec::new();
            for (location, header) in listed {
                if self.is_live(id, location, &header)? {
                    live.push((location, header));
                }
            }
            let found: u64 = live
                .iter()
                .map(|(location, _)| padded_bytes(location.bytes))
                .sum();
            if found >= before {
                return Ok(live);
            }
            if live_bytes() == before {
                break;
            }
        }
        self.search(id, segment)
    }

    /// Returns whether the index points to the record at `location`.
    pub(crate) fn is_live(
        &self,
        device: DeviceId,
        location: Location,
        header: &PieceHeader,
    ) -> Result<bool, AgentError> {
        let entry = self.lookup(header.copy, Wait::ForMedium)?;
        let mut pieces = entry.iter().flat_map(|entry| &entry.pieces);
        Ok(pieces.any(|(first_frame, row)| {
            *first_frame == header.first_frame && row.device == device && row.location() == location
        }))
    }

    fn search(&self, device: DeviceId, segment: u64) -> Result<Pieces, AgentError> {
        let mut found: BTreeMap<u64, Pieces> = BTreeMap::new();
        let mut count = 0;
        let mut last = u64::MAX;
        let mut failure = None;
        self.each_row(b"c", |key, row| {
            let Some((copy, b'p', first_frame)) = parse_copy_key(key) else {
                return;
            };
            match decode::<PieceRow>(row) {
                Ok(row) if row.device == device && (segment..=last).contains(&row.segment) => {
                    found
                        .entry(row.segment)
                        .or_default()
                        .push((row.location(), row.header(copy, first_frame)));
                    count += 1;
                }
                Ok(_) => {}
                Err(error) => {
                    failure = Some(AgentError::Index(format!(
                        "cannot decode a row of {copy}: {error}"
                    )))
                }
            }
            if count > SEARCHED_PIECES_MAX
                && let Some(dropped) = found.last_entry().filter(|entry| *entry.key() > segment)
            {
                last = dropped.key() - 1;
                count -= dropped.remove().len();
            }
        })?;
        let mut pieces = found.remove(&segment).unwrap_or_default();
        pieces.sort_by_key(|(location, _)| *location);
        self.with_segments(device, |it| it.searched = found);
        failure.map_or(Ok(pieces), Err)
    }
}
