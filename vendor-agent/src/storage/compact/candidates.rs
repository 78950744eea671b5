//! Ranks the sealed segments of a device by what rewriting them would gain. Each change costs a logarithm of the
//! number of segments.

use crate::storage::device::SegmentInfo;
use crate::storage::local_fat::rows::SegmentRow;
use std::collections::{BTreeMap, BTreeSet};

/// One in this many bytes of a sealed segment may be garbage.
const GARBAGE_SHARE: u64 = 4;
/// The same on a device that is short of space.
const URGENT_GARBAGE_SHARE: u64 = 64;
/// A segment is not rewritten for its holes if they are less than one in this many of its bytes.
const HOLES_SHARE: u64 = 8;
/// A segment with less garbage than this is not compacted.
const GARBAGE_BYTES_MIN: u64 = 16 * 1024;
/// The control records of a segment are rechecked after this many segments have been removed.
const REMOVALS_TO_RECHECK: u64 = 8;

/// An order of the segments that qualify for one reason. The highest rank is rewritten first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Queue {
    Garbage {
        urgent: bool,
    },
    /// Segments that would have enough garbage if their control records were obsolete, oldest first.
    Control {
        urgent: bool,
    },
    Holes,
}

#[derive(Clone, Copy)]
struct Candidate {
    info: SegmentInfo,
    row: SegmentRow,
    /// The number of removals when the segment was first seen.
    seen_at: u64,
    has_large_holes: bool,
}

impl Candidate {
    fn small_holes(self) -> u64 {
        if self.has_large_holes { 0 } else { self.info.holes }
    }

    fn ranks(self) -> impl Iterator<Item = (Queue, u64, u64)> {
        let SegmentInfo {
            segment, allocated, ..
        } = self.info;
        let not_live = allocated.saturating_sub(self.row.live);
        let garbage = not_live.saturating_sub(self.row.control);
        let by_garbage = [(false, GARBAGE_SHARE), (true, URGENT_GARBAGE_SHARE)].map(|(urgent, share)| {
            let is_enough = |bytes: u64| bytes >= GARBAGE_BYTES_MIN && bytes * share > allocated;
            match is_enough(garbage) {
                true => Some((Queue::Garbage { urgent }, garbage, segment)),
                false => is_enough(not_live).then_some((
                    Queue::Control { urgent },
                    u64::MAX - self.seen_at,
                    segment,
                )),
            }
        });
        let holes = self.small_holes();
        let by_holes = (holes * HOLES_SHARE > allocated + holes).then_some((Queue::Holes, holes, segment));
        by_garbage.into_iter().flatten().chain(by_holes)
    }
}

#[derive(Default)]
pub(super) struct Candidates {
    segments: BTreeMap<u64, Candidate>,
    /// (queue, rank, segment).
    ranked: BTreeSet<(Queue, u64, u64)>,
    small_holes: u64,
    removals: u64,
}

impl Candidates {
    pub(super) fn update(&mut self, info: SegmentInfo, row: SegmentRow) {
        let old = self.take(info.segment);
        self.insert(Candidate {
            info,
            row,
            seen_at: old.map_or(self.removals, |old| old.seen_at),
            has_large_holes: old.is_some_and(|old| old.has_large_holes),
        });
    }

    /// Records that the holes of `segment` are large enough for new segments.
    pub(super) fn ignore_holes(&mut self, segment: u64) {
        if let Some(old) = self.take(segment) {
            self.insert(Candidate {
                has_large_holes: true,
                ..old
            });
        }
    }

    /// Leaves `segment` out until its next update.
    pub(super) fn skip(&mut self, segment: u64) {
        self.take(segment);
    }

    pub(super) fn record_removal(&mut self, segment: u64) {
        self.take(segment);
        self.removals += 1;
    }

    pub(super) fn small_holes(&self) -> u64 {
        self.small_holes
    }

    pub(super) fn most_garbage(&self, urgent: bool) -> Option<SegmentInfo> {
        self.first(Queue::Garbage { urgent }).map(|it| it.info)
    }

    /// Returns a segment whose control records may have become obsolete.
    pub(super) fn due_for_recheck(&self, urgent: bool) -> Option<SegmentInfo> {
        let oldest = self.first(Queue::Control { urgent })?;
        let removals = if urgent { 1 } else { REMOVALS_TO_RECHECK };
        (self.removals >= oldest.seen_at + removals).then_some(oldest.info)
    }

    pub(super) fn most_holes(&self) -> Option<SegmentInfo> {
        self.first(Queue::Holes).map(|it| it.info)
    }

    fn first(&self, queue: Queue) -> Option<&Candidate> {
        let (_, _, segment) = self
            .ranked
            .range((queue, 0, 0)..=(queue, u64::MAX, u64::MAX))
            .next_back()?;
        self.segments.get(segment)
    }

    fn insert(&mut self, candidate: Candidate) {
        self.ranked.extend(candidate.ranks());
        self.small_holes += candidate.small_holes();
        self.segments.insert(candidate.info.segment, candidate);
    }

    fn take(&mut self, segment: u64) -> Option<Candidate> {
        let candidate = self.segments.remove(&segment)?;
        for rank in candidate.ranks() {
            self.ranked.remove(&rank);
        }
        self.small_holes -= candidate.small_holes();
        Some(candidate)
    }
}
