//! A histogram of latencies, for tests and the benchmark.

use std::time::Duration;

/// Number of buckets per power of two, which limits the error of a quantile to one part in 64.
const STEPS: u64 = 64;
/// Powers of two covered: up to 2^44 ns, nearly five hours.
const POWERS: usize = 44;

/// A histogram with exponentially growing buckets.
#[derive(Clone, Debug)]
pub struct Latencies {
    buckets: Vec<u64>,
    count: u64,
}

impl Default for Latencies {
    fn default() -> Self {
        Self {
            buckets: vec![0; POWERS * 64],
            count: 0,
        }
    }
}

impl Latencies {
    pub fn record(&mut self, latency: Duration) {
        let nanoseconds = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        let index = Self::index(nanoseconds).min(self.buckets.len() - 1);
        self.buckets[index] += 1;
        self.count += 1;
    }

    fn index(nanoseconds: u64) -> usize {
        if nanoseconds < STEPS {
            return usize::try_from(nanoseconds).unwrap_or(0);
        }
        let power = nanoseconds.ilog2();
        let shift = power - STEPS.ilog2();
        let within = (nanoseconds >> shift) - STEPS;
        usize::try_from(u64::from(shift + 1) * STEPS + within).unwrap_or(usize::MAX)
    }

    fn value(index: usize) -> u64 {
        let index = index as u64;
        match index / STEPS {
            0 => index,
            shift => (STEPS + index % STEPS) << (shift - 1),
        }
    }

    /// Adds the samples of another histogram.
    pub fn merge(&mut self, other: &Self) {
        for (mine, theirs) in self.buckets.iter_mut().zip(&other.buckets) {
            *mine += theirs;
        }
        self.count += other.count;
    }

    /// Returns the latency that `fraction` of the samples do not exceed, or zero if there are no samples.
    #[must_use]
    pub fn quantile(&self, fraction: f64) -> Duration {
        // The counts stay far below 2^52, so f64 represents them exactly.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let rank = ((self.count as f64 * fraction).ceil() as u64).max(1);
        let mut passed = 0;
        for (index, count) in self.buckets.iter().enumerate() {
            passed += count;
            if passed >= rank {
                return Duration::from_nanos(Self::value(index));
            }
        }
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_within_one_part_in_64() {
        let mut latencies = Latencies::default();
        for microseconds in 1..=10_000_u64 {
            latencies.record(Duration::from_micros(microseconds));
        }
        for (fraction, want) in [(0.5, 5_000.0), (0.99, 9_900.0), (1.0, 10_000.0)] {
            let have = latencies.quantile(fraction).as_secs_f64() * 1e6;
            assert!(
                (have - want).abs() <= want / 64.0,
                "quantile {fraction} is {have}, expected {want}"
            );
        }
        assert_eq!(Latencies::default().quantile(0.5), Duration::ZERO);
    }
}
