//! Exponentially weighted moving averages, and a ring of recent samples for percentiles.

use super::EWMA_WEIGHT;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;

/// The number of samples that are kept for percentiles.
const RECENT_SAMPLES: usize = 32;

/// An exponentially weighted moving average; `None` before the first sample.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Mean(pub(super) Option<f64>);

impl Mean {
    pub(super) fn add(&mut self, sample: f64) {
        self.0 = Some(self.0.map_or(sample, |mean| mean + EWMA_WEIGHT * (sample - mean)));
    }
}

/// Statistics of the transfers in one direction.
#[derive(Clone, Debug, Default)]
pub(super) struct Averages {
    pub(super) ms: Mean,
    pub(super) bytes_per_s: Mean,
    pub(super) recent: RecentSamples,
    /// The time of the latest sample.
    pub(super) at: MonotonicTime,
}

impl Averages {
    pub(super) fn add(&mut self, took: Duration, now: MonotonicTime) {
        self.ms.add(took.as_secs_f64() * 1000.0);
        self.recent.add(took);
        self.at = now;
    }
}

/// A ring buffer of the most recent samples.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentSamples {
    samples: Vec<Duration>,
    next: usize,
}

impl RecentSamples {
    pub(super) fn add(&mut self, sample: Duration) {
        if self.samples.len() < RECENT_SAMPLES {
            self.samples.push(sample);
        } else {
            self.samples[self.next] = sample;
            self.next = (self.next + 1) % RECENT_SAMPLES;
        }
    }

    /// Returns the 95th percentile, if there are at least `min_samples` samples.
    pub(super) fn p95(&self, min_samples: usize) -> Option<Duration> {
        if self.samples.len() < min_samples.max(1) {
            return None;
        }
        let mut sorted = self.samples.clone();
        sorted.sort_unstable();
        sorted.get((sorted.len() * 95).div_ceil(100) - 1).copied()
    }
}

#[expect(clippy::cast_precision_loss, reason = "an average needs no more than 53 bits")]
pub(super) fn to_f64(bytes: u64) -> f64 {
    bytes as f64
}

#[cfg(test)]
mod tests {
    use super::{RECENT_SAMPLES, RecentSamples};
    use std::time::Duration;

    #[test]
    fn p95_uses_recent_samples_and_requires_minimum_count() {
        let mut recent = RecentSamples::default();
        assert_eq!(recent.p95(0), None);
        recent.add(Duration::from_secs(9));
        assert_eq!(recent.p95(2), None);
        assert_eq!(recent.p95(1), Some(Duration::from_secs(9)));
        for ms in 1..=RECENT_SAMPLES as u64 {
            recent.add(Duration::from_millis(ms));
        }
        assert_eq!(recent.p95(1), Some(Duration::from_millis(31)));
    }
}
