//! Estimates the time until repair has finished: the missing copies divided by the recent rate of new ones.
//!
//! The FAT counts under-replicated chunks, but not their sizes or how many copies each lacks. The estimate assumes
//! that the remaining chunks resemble those whose repair has started.

use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::{ChunkCounts, Health};
use ullage_protocol::link::MOVE_STALL_TIMEOUT;

/// A rate over less time than this is not reported.
const MEASURED_MIN: Duration = Duration::from_secs(2);
/// When a measurement is this long, its weight is halved.
const MEASURED_MAX: Duration = Duration::from_secs(600);
/// The same for the number of sampled chunks.
const SAMPLES_MAX: u64 = 1024;

#[derive(Debug, Default)]
pub(crate) struct RepairEstimate {
    copies: u64,
    measured: Duration,
    last_copy_at: Option<MonotonicTime>,
    samples: BTreeMap<Health, Sample>,
}

#[derive(Debug, Default)]
struct Sample {
    chunks: u64,
    missing_copies: u64,
}

impl RepairEstimate {
    /// Records that the repair of a chunk has started.
    pub(crate) fn record_chunk(&mut self, health: Health, missing_copies: u64) {
        let sample = self.samples.entry(health).or_default();
        sample.chunks += 1;
        sample.missing_copies += missing_copies.max(1);
        if sample.chunks >= SAMPLES_MAX {
            sample.chunks /= 2;
            sample.missing_copies /= 2;
        }
    }

    /// Records a committed copy whose move was planned at `since`.
    pub(super) fn record_copy(&mut self, since: MonotonicTime, now: MonotonicTime) {
        if self
            .last_copy_at
            .is_some_and(|at| since.since(at) >= MOVE_STALL_TIMEOUT)
        {
            self.reset_rate();
        }
        if self.measured >= MEASURED_MAX {
            self.copies /= 2;
            self.measured /= 2;
        }
        self.copies += 1;
        self.measured += now.since(self.last_copy_at.replace(now).unwrap_or(since));
    }

    /// Forgets the rate, which a new repair or a new rate limit makes obsolete.
    pub(crate) fn reset_rate(&mut self) {
        (self.copies, self.measured, self.last_copy_at) = (0, Duration::ZERO, None);
    }

    /// Returns `None` if nothing is left, or no rate is known. `skipped` chunks cannot be repaired now.
    pub(crate) fn time_left_ms(&self, counts: &ChunkCounts, skipped: u64, now: MonotonicTime) -> Option<u64> {
        let quiet = now.since(self.last_copy_at?);
        let chunks = counts.last + counts.degraded;
        if chunks <= skipped || quiet >= MOVE_STALL_TIMEOUT || self.measured < MEASURED_MIN {
            return None;
        }
        let missing = |health, chunks: u64| {
            let sample = self.samples.get(&health);
            sample.map_or(chunks, |sample| chunks * sample.missing_copies / sample.chunks)
        };
        let copies =
            missing(Health::Last, counts.last) + missing(Health::Degraded, counts.degraded) - skipped;
        u64::try_from((self.measured + quiet).as_millis() * u128::from(copies) / u128::from(self.copies)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::{ChunkCounts, Health, MonotonicTime, RepairEstimate};

    #[test]
    fn counts_every_missing_copy_and_expires_without_progress() {
        let at = MonotonicTime::from_secs;
        let counts = ChunkCounts {
            last: 10,
            degraded: 30,
            ..ChunkCounts::default()
        };
        let mut estimate = RepairEstimate::default();
        assert_eq!(estimate.time_left_ms(&counts, 0, at(0)), None);
        estimate.record_chunk(Health::Last, 2);
        (0..1000).for_each(|second| estimate.record_copy(at(second), at(second + 1)));
        assert_eq!(estimate.time_left_ms(&counts, 0, at(1000)), Some(50_000));
        assert_eq!(estimate.time_left_ms(&counts, 40, at(1000)), None);
        assert_eq!(estimate.time_left_ms(&counts, 0, at(1200)), None);
        estimate.record_copy(at(5000), at(5004));
        assert_eq!(estimate.time_left_ms(&counts, 0, at(5004)), Some(200_000));
    }
}
