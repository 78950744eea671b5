//! Remembers where reads of segments have failed, because a drive can spend half a minute on each attempt at a bad sector.
//!
//! A failure shows only that some sector in its range is bad. A later read that covers the whole range therefore fails at once,
//! whereas one that covers a part goes to the disk and narrows the range. Overlapping reads take turns, so that each learns from
//! the one before. Nothing is stored: a failed copy is repaired elsewhere, and then no longer read.

use crate::storage::device::uncached::whole_folios;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};
use ullage_model::limits::BLOCK_BYTES;

/// A sector is tried again after this time, because the error may have been temporary.
const RETRY_AFTER: Duration = Duration::from_secs(600);
/// The oldest failures beyond this number are forgotten.
const FAILURES_MAX: usize = 256;

/// Consecutive whole blocks of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Blocks {
    segment: u64,
    start: u64,
    end: u64,
}

impl Blocks {
    pub(super) fn covering(segment: u64, bytes: Range<u64>) -> Self {
        Self {
            segment,
            start: bytes.start - bytes.start % BLOCK_BYTES,
            end: bytes.end.next_multiple_of(BLOCK_BYTES),
        }
    }

    fn overlaps(self, other: Self) -> bool {
        self.segment == other.segment && self.start < other.end && other.start < self.end
    }

    fn contains(self, other: Self) -> bool {
        self.segment == other.segment && self.start <= other.start && other.end <= self.end
    }
}

#[derive(Default)]
pub(super) struct BadSectors {
    failures: Mutex<VecDeque<(Blocks, Instant)>>,
    /// The device's threads bound their number.
    running: Mutex<Vec<Blocks>>,
    read_ended: Condvar,
}

/// Keeps other reads off its blocks until it is dropped.
pub(super) struct ReadTurn<'a> {
    sectors: &'a BadSectors,
    blocks: Blocks,
}

impl BadSectors {
    pub(super) fn wait_for_turn(&self, blocks: Blocks) -> ReadTurn<'_> {
        let mut running = self.running.lock();
        while running.iter().any(|other| other.overlaps(blocks)) {
            self.read_ended.wait(&mut running);
        }
        running.push(blocks);
        ReadTurn {
            sectors: self,
            blocks,
        }
    }

    pub(super) fn record(&self, blocks: Blocks) {
        let mut failures = self.failures.lock();
        if failures.len() == FAILURES_MAX {
            failures.pop_front();
        }
        failures.push_back((blocks, Instant::now()));
    }

    pub(super) fn last_failure(&self) -> Option<Instant> {
        self.failures.lock().back().map(|(_, at)| *at)
    }

    /// Forgets the failures in blocks that have been rewritten.
    pub(super) fn forget(&self, blocks: Blocks) {
        self.failures
            .lock()
            .retain(|(failed, _)| !failed.overlaps(blocks));
    }

    /// Whether a read of `blocks` is certain to include a sector that has failed recently.
    pub(super) fn would_fail(&self, blocks: Blocks) -> bool {
        let is_included =
            |(failed, at): &(Blocks, Instant)| blocks.contains(*failed) && at.elapsed() < RETRY_AFTER;
        self.failures.lock().iter().any(is_included)
    }

    /// Whether the page cache may load `blocks` together with a sector that has ever failed.
    pub(super) fn is_near_failure(&self, blocks: Blocks) -> bool {
        let folios = Blocks::covering(blocks.segment, whole_folios(blocks.start..blocks.end));
        self.failures
            .lock()
            .iter()
            .any(|(failed, _)| failed.overlaps(folios))
    }
}

impl Drop for ReadTurn<'_> {
    fn drop(&mut self) {
        self.sectors.running.lock().retain(|other| *other != self.blocks);
        self.sectors.read_ended.notify_all();
    }
}
