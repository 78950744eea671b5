//! What a directory device keeps in memory about its segments. A large disk has 300,000, so the totals are updated
//! with each change.

use crate::storage::device::record::Record;
use crate::storage::device::scan::ScannedRecord;
use crate::storage::device::{Location, SegmentInfo};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// A shorter segment gets no summary, because scanning it takes no longer than a seek.
const SUMMARIZED_BYTES_MIN: u64 = 1024 * 1024;
/// The maximum number of records, and of the items in control records, that wait in memory for their summaries.
const RECENT_ITEMS_MAX: usize = 32 * 1024;

/// The size of a segment in bytes, without its summary.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SegmentSize {
    pub(super) length: u64,
    pub(super) allocated: u64,
    /// See [`SegmentInfo::holes`].
    pub(super) holes: u64,
}

#[derive(Default)]
pub(super) struct SegmentTable {
    sizes: BTreeMap<u64, SegmentSize>,
    allocated: u64,
    holes: u64,
    unsummarized: BTreeSet<u64>,
    /// All records of the newest segments, so that their summaries need no reads.
    recent: BTreeMap<u64, Vec<ScannedRecord>>,
    recent_items: usize,
    pub(super) active: Option<u64>,
    pub(super) next: u64,
    /// The newest segment at startup, whose tail may not have been synced.
    pub(super) unsynced: Option<u64>,
}

impl SegmentTable {
    pub(super) fn allocated(&self) -> u64 {
        self.allocated
    }

    pub(super) fn holes(&self) -> u64 {
        self.holes
    }

    pub(super) fn size(&self, segment: u64) -> Option<SegmentSize> {
        self.sizes.get(&segment).copied()
    }

    pub(super) fn newest(&self) -> Option<u64> {
        self.sizes.keys().next_back().copied()
    }

    pub(super) fn list(&self, ids: RangeInclusive<u64>) -> Vec<SegmentInfo> {
        let info = |(&segment, size): (&u64, &SegmentSize)| SegmentInfo {
            segment,
            allocated: size.allocated,
            holes: size.holes,
            sealed: self.active != Some(segment),
        };
        self.sizes.range(ids).map(info).collect()
    }

    pub(super) fn set_size(&mut self, segment: u64, size: SegmentSize) {
        let old = self.sizes.insert(segment, size).unwrap_or_default();
        self.allocated = self.allocated - old.allocated + size.allocated;
        self.holes = self.holes - old.holes + size.holes;
    }

    /// Records that `segment` is being written. Its `bytes` include preallocated space.
    pub(super) fn set_active(&mut self, segment: u64, bytes: u64) {
        self.active = Some(segment);
        self.set_size(
            segment,
            SegmentSize {
                length: bytes,
                allocated: bytes,
                holes: 0,
            },
        );
    }

    pub(super) fn remove(&mut self, segment: u64) {
        self.set_size(segment, SegmentSize::default());
        self.sizes.remove(&segment);
        self.end_summary_request(segment);
    }

    /// Records that `segment` has no valid summary.
    pub(super) fn request_summary(&mut self, segment: u64) {
        if self
            .size(segment)
            .is_some_and(|size| size.length >= SUMMARIZED_BYTES_MIN)
        {
            self.unsummarized.insert(segment);
        }
    }

    /// The newest segment is left out, because every start truncates it after its last record.
    pub(super) fn next_unsummarized(&self) -> Option<u64> {
        self.unsummarized.range(..self.newest()?).next_back().copied()
    }

    /// Returns the records of `segment` if they were in memory.
    pub(super) fn end_summary_request(&mut self, segment: u64) -> Option<Vec<ScannedRecord>> {
        self.unsummarized.remove(&segment);
        self.take_recent(segment)
    }

    pub(super) fn recent(&self, segment: u64) -> Option<Vec<ScannedRecord>> {
        self.recent.get(&segment).cloned()
    }

    /// Adds a durable record to the list of its segment. A list that would be incomplete is dropped.
    pub(super) fn add_recent(&mut self, location: Location, record: &Record) {
        let segment = location.segment;
        let last = self.recent.get(&segment).and_then(|records| records.last());
        let end = last.map_or(0, |last| last.end.offset);
        let next = ScannedRecord::after(segment, end, location.bytes, (&record.body).into());
        let Some(next) = next.filter(|next| next.location == location) else {
            self.take_recent(segment);
            return;
        };
        self.recent_items += next.body.items();
        self.recent.entry(segment).or_default().push(next);
        while self.recent_items > RECENT_ITEMS_MAX
            && let Some(oldest) = self.recent.keys().next().copied()
        {
            self.take_recent(oldest);
        }
    }

    fn take_recent(&mut self, segment: u64) -> Option<Vec<ScannedRecord>> {
        let records = self.recent.remove(&segment)?;
        self.recent_items -= records.iter().map(|record| record.body.items()).sum::<usize>();
        Some(records)
    }
}
