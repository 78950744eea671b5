//! Tracks which vendors keep failing to rebuild shards.
//!
//! The leader cannot tell whether a rebuild failed because of its sources or because the rebuilder lies about
//! them. A failure therefore has no lasting effect on any vendor. The chunk is offered to other targets for a
//! while, and a rebuilder that fails repeatedly is used only for chunks that have no other target.

use super::FAILURE_BACKOFF;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::ChunkLocation;
use ullage_model::ids::VendorId;

/// A rebuilder is avoided after this many consecutive failures.
const FAILURES_MAX: u32 = 3;
/// How long it is avoided after its last failure.
const AVOID_FOR: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct Rebuilders {
    /// The number of consecutive failures of a vendor, and the time of the last one.
    failures: BTreeMap<VendorId, (u32, MonotonicTime)>,
    /// When a vendor last failed to rebuild a shard of a chunk.
    failed_chunks: BTreeMap<(ChunkLocation, VendorId), MonotonicTime>,
}

impl Rebuilders {
    pub(crate) fn succeeded(&mut self, vendor: VendorId) {
        self.failures.remove(&vendor);
    }

    pub(crate) fn failed(&mut self, vendor: VendorId, place: ChunkLocation, now: MonotonicTime) {
        let count = self.failures.get(&vendor).map_or(0, |(count, _)| *count);
        self.failures.insert(vendor, (count.saturating_add(1), now));
        self.failed_chunks
            .retain(|_, at| now.since(*at) < FAILURE_BACKOFF);
        self.failed_chunks.insert((place, vendor), now);
    }

    /// Removes the targets that have just failed for the chunk at `place`, and those that keep failing unless
    /// no other is left.
    pub(crate) fn keep_reliable(
        &self,
        targets: &mut Vec<VendorId>,
        place: ChunkLocation,
        now: MonotonicTime,
    ) {
        targets.retain(|vendor| {
            let at = self.failed_chunks.get(&(place, *vendor));
            at.is_none_or(|at| now.since(*at) >= FAILURE_BACKOFF)
        });
        let is_reliable = |vendor: &VendorId| {
            let failures = self.failures.get(vendor);
            failures.is_none_or(|(count, at)| *count < FAILURES_MAX || now.since(*at) >= AVOID_FOR)
        };
        if targets.iter().any(is_reliable) {
            targets.retain(is_reliable);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{AVOID_FOR, ChunkLocation, FAILURE_BACKOFF, FAILURES_MAX, Rebuilders, VendorId};
    use ullage_model::cluster_time::MonotonicTime;
    use ullage_model::ids::{BlobId, SessionId};

    const BAD: VendorId = VendorId(1);
    const GOOD: VendorId = VendorId(2);

    fn place(index: u32) -> ChunkLocation {
        let blob = BlobId {
            session: SessionId(1),
            counter: 1,
        };
        ChunkLocation { blob, index }
    }

    #[test]
    fn rebuilder_that_keeps_failing_is_the_last_choice() {
        let (mut rebuilders, start) = (Rebuilders::default(), MonotonicTime::ORIGIN);
        let kept = |rebuilders: &Rebuilders, targets: &[VendorId], index, now| {
            let mut targets = targets.to_vec();
            rebuilders.keep_reliable(&mut targets, place(index), now);
            targets
        };
        rebuilders.failed(BAD, place(0), start);
        assert_eq!(kept(&rebuilders, &[BAD], 0, start), []);
        assert_eq!(kept(&rebuilders, &[BAD], 0, start + FAILURE_BACKOFF), [BAD]);
        assert_eq!(kept(&rebuilders, &[BAD, GOOD], 9, start), [BAD, GOOD]);
        for index in 1..FAILURES_MAX {
            rebuilders.failed(BAD, place(index), start);
        }
        assert_eq!(kept(&rebuilders, &[BAD, GOOD], 9, start), [GOOD]);
        assert_eq!(kept(&rebuilders, &[BAD], 9, start), [BAD]);
        assert_eq!(kept(&rebuilders, &[BAD, GOOD], 9, start + AVOID_FOR), [BAD, GOOD]);
        rebuilders.succeeded(BAD);
        assert_eq!(kept(&rebuilders, &[BAD, GOOD], 9, start), [BAD, GOOD]);
    }
}
