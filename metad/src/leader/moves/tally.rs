//! Statistics of finished moves by reason, and the rate at which each vendor sends.

use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::MoveReason;
use ullage_model::ids::VendorId;

/// The window over which a vendor's rate is measured.
const WINDOW: Duration = Duration::from_secs(10);

/// Totals since the start of the leadership.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// The number of copies, bytes and failures.
    done: BTreeMap<MoveReason, (u64, u64, u64)>,
    rates: BTreeMap<VendorId, Rate>,
    /// The combined rate of all draining vendors.
    drains: Rate,
}

/// The bytes of the current window and of the previous one.
#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    started: MonotonicTime,
    bytes: u64,
    before: u64,
}

impl Rate {
    fn add(&mut self, bytes: u64, now: MonotonicTime) {
        *self = self.at(now);
        self.bytes += bytes;
    }

    /// Returns the recent rate in bytes per second.
    fn per_second(self, now: MonotonicTime) -> u64 {
        let rate = self.at(now);
        let before = if rate.before > 0 {
            WINDOW.as_secs_f64()
        } else {
            0.0
        };
        let seconds = now.since(rate.started).as_secs_f64() + before;
        #[expect(
            clippy::cast_precision_loss,
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "the rate is only an estimate"
        )]
        let per_second = ((rate.bytes + rate.before) as f64 / seconds.max(1.0)) as u64;
        per_second
    }

    /// Advances to a new window if the current one has ended.
    fn at(self, now: MonotonicTime) -> Self {
        let elapsed = now.since(self.started);
        if elapsed < WINDOW {
            return self;
        }
        Self {
            started: now,
            bytes: 0,
            before: if elapsed < 2 * WINDOW { self.bytes } else { 0 },
        }
    }
}

impl Tally {
    /// Records a committed move of `bytes` plaintext bytes that `from` sent.
    pub(crate) fn moved(&mut self, reason: MoveReason, from: VendorId, bytes: u64, now: MonotonicTime) {
        let done = self.done.entry(reason).or_default();
        done.0 += 1;
        done.1 += bytes;
        let rate = self.rates.entry(from).or_default();
        rate.add(bytes, now);
        if reason == MoveReason::Drain {
            self.drains.add(bytes, now);
        }
    }

    /// Records a failed move.
    pub(crate) fn failed(&mut self, reason: MoveReason) {
        self.done.entry(reason).or_default().2 += 1;
    }

    /// Returns the number of copies moved, their plaintext bytes, and the number of failed moves.
    pub(crate) fn of(&self, reason: MoveReason) -> (u64, u64, u64) {
        self.done.get(&reason).copied().unwrap_or_default()
    }

    /// Returns the recent send rate of `vendor`, in plaintext bytes per second.
    pub(crate) fn rate(&self, vendor: VendorId, now: MonotonicTime) -> u64 {
        self.rates.get(&vendor).map_or(0, |rate| rate.per_second(now))
    }

    /// Returns the recent combined rate of all drains, in plaintext bytes per second.
    pub(crate) fn drain_rate(&self, now: MonotonicTime) -> u64 {
        self.drains.per_second(now)
    }
}

#[cfg(test)]
mod tests {
    use super::{MoveReason, Tally, VendorId};
    use ullage_model::cluster_time::MonotonicTime;

    #[test]
    fn rate_reflects_only_recent_moves() {
        let mut tally = Tally::default();
        let vendor = VendorId(1);
        let at = MonotonicTime::from_secs;
        assert_eq!(tally.rate(vendor, at(1)), 0);
        for second in 100..110 {
            tally.moved(MoveReason::Repair, vendor, 1000, at(second));
        }
        let rate = tally.rate(vendor, at(110));
        assert!((900..=1100).contains(&rate), "{rate}");
        assert_eq!(tally.rate(vendor, at(200)), 0);
        assert_eq!(tally.drain_rate(at(110)), 0);
        tally.moved(MoveReason::Drain, vendor, 1000, at(110));
        assert_eq!(tally.drain_rate(at(110)), 1000);
        assert_eq!(tally.of(MoveReason::Repair), (10, 10_000, 0));
    }
}
