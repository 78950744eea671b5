//! Enforces a rate limit on moves. The leader starts every move of the cluster, so one token bucket per limit
//! suffices.
//!
//! A chunk may be larger than the bucket, so a move may start whenever the balance is not negative, and the
//! next one waits until the debt is paid. Failed moves are not refunded: they have used the network too.

use std::num::NonZeroU64;
use std::time::Duration;

/// The maximum time for which unused allowance accumulates. The moves task may sleep this long between two
/// rounds.
const BURST: Duration = Duration::from_secs(2);
const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// A token bucket. It starts empty, so that a leader change allows no extra burst.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The limit in bytes per second, and when the bucket was last refilled.
    limit: Option<(NonZeroU64, Duration)>,
    /// In billionths of a byte, so that frequent refills lose nothing to rounding.
    balance: i128,
}

impl Throttle {
    /// Adds the allowance for the time since the last call, and applies `limit` from now on.
    pub(super) fn refill(&mut self, limit: Option<NonZeroU64>, now: Duration) {
        let allowance = |rate: NonZeroU64, time: Duration| {
            i128::from(rate.get()).saturating_mul(i128::try_from(time.as_nanos()).unwrap_or(i128::MAX))
        };
        self.balance = match (self.limit, limit) {
            (Some((before, refilled)), Some(rate)) => {
                let earned = allowance(before, now.saturating_sub(refilled));
                self.balance.saturating_add(earned).min(allowance(rate, BURST))
            }
            _ => 0,
        };
        self.limit = limit.map(|rate| (rate, now));
    }

    /// Whether a move may start now.
    pub(super) fn allows(&self) -> bool {
        self.balance >= 0
    }

    /// Records that a move of `bytes` has started.
    pub(super) fn charge(&mut self, bytes: u64) {
        if self.limit.is_some() {
            self.balance -= i128::from(bytes) * NANOS_PER_SECOND;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, NonZeroU64, Throttle};

    /// Returns the bytes that a greedy sender of 300-byte chunks starts during `seconds`, polling every 100
    /// ms.
    fn started(throttle: &mut Throttle, rate: u64, seconds: std::ops::Range<u64>) -> u64 {
        let mut bytes = 0;
        for tenth in seconds.start * 10..seconds.end * 10 {
            throttle.refill(NonZeroU64::new(rate), Duration::from_millis(tenth * 100));
            while throttle.allows() {
                throttle.charge(300);
                bytes += 300;
            }
        }
        bytes
    }

    #[test]
    fn enforces_limit_smaller_than_one_chunk() {
        assert_eq!(started(&mut Throttle::default(), 100, 1000..1030), 3000);
    }

    #[test]
    fn accumulates_at_most_two_seconds_of_allowance() {
        let mut throttle = Throttle::default();
        started(&mut throttle, 3000, 0..1);
        let bytes = started(&mut throttle, 3000, 1000..1001);
        assert!((8700..=9300).contains(&bytes), "{bytes}");
    }

    #[test]
    fn raised_or_removed_limit_takes_effect_immediately() {
        let mut throttle = Throttle::default();
        assert_eq!(started(&mut throttle, 1, 0..10), 300);
        assert!(started(&mut throttle, 3000, 10..11) >= 2400);
        throttle.refill(None, Duration::from_secs(11));
        throttle.charge(u64::MAX);
        assert!(throttle.allows());
    }
}
