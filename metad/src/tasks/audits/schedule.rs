//! Determines when each vendor is audited.
//!
//! Audits fall due at random intervals. Those of an idle vendor are deferred to the next *round*, so that its disks can
//! sleep. Their number does not change, and the copies are chosen only when they are challenged. Rounds begin
//! at random times too. They are common to all vendors, because vendors may share a disk, and because every outcome
//! is a change of the metadata, which may be mirrored to their disks.

use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;

/// The mean time between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// The mean time until a leader's first round. It is shorter, because a restart forgets the deferred audits.
const FIRST_ROUND: Duration = Duration::from_secs(3600);
/// The mean delay of a vendor within a round, for each vendor of the cluster. It bounds the rate of commits.
const SPREAD_PER_VENDOR: Duration = Duration::from_millis(500);
/// Audits that the operator has configured to be more frequent than this are never deferred.
const DEFERRABLE_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// The current time, and the source of random delays.
pub(super) struct Timing<'a> {
    pub(super) now: MonotonicTime,
    /// The mean time between two audits of a vendor.
    pub(super) interval: Duration,
    pub(super) random: &'a dyn Fn() -> u64,
}

impl Timing<'_> {
    fn after_about(&self, mean: Duration) -> MonotonicTime {
        self.now + mean.mul_f64(2.0 * (self.random)() as f64 / u64::MAX as f64)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// The vendor counts as idle while the space that its copies use stays the same.
    Trusted { used_bytes: u64 },
    /// The vendor is offline, on probation, or has penalty points. Its audits are not deferred, and those that were
    /// deferred wait, because a short fault must not collect the penalties of a whole round.
    Watched,
}

#[derive(Debug, Default)]
pub(super) struct Schedule {
    vendors: BTreeMap<VendorId, Entry>,
    next_round: Option<MonotonicTime>,
}

#[derive(Debug)]
struct Entry {
    due: MonotonicTime,
    /// Its condition when its last audit fell due.
    condition: Condition,
    deferred: u32,
    /// When its part of the current round begins.
    round: Option<MonotonicTime>,
}

impl Schedule {
    /// Returns whether an audit of `vendor` must start now. `condition` is called only when something is due.
    pub(super) fn take_due<E>(
        &mut self,
        vendor: VendorId,
        timing: &Timing<'_>,
        condition: impl Fn() -> Result<Condition, E>,
    ) -> Result<bool, E> {
        self.begin_round_if_due(timing);
        let entry = self.vendors.entry(vendor).or_insert_with(|| Entry {
            due: timing.after_about(timing.interval),
            condition: Condition::Watched,
            deferred: 0,
            round: None,
        });
        if entry.due <= timing.now {
            let before = std::mem::replace(&mut entry.condition, condition()?);
            entry.due = timing.after_about(timing.interval);
            let is_idle = before == entry.condition && before != Condition::Watched;
            if !is_idle || timing.interval < DEFERRABLE_INTERVAL {
                return Ok(true);
            }
            entry.deferred = entry.deferred.saturating_add(1);
        }
        if entry.round.is_none_or(|at| at > timing.now) {
            return Ok(false);
        }
        if entry.deferred == 0 || condition()? == Condition::Watched {
            entry.round = None;
            return Ok(false);
        }
        entry.deferred -= 1;
        Ok(true)
    }

    fn begin_round_if_due(&mut self, timing: &Timing<'_>) {
        if *self
            .next_round
            .get_or_insert_with(|| timing.after_about(FIRST_ROUND))
            > timing.now
        {
            return;
        }
        self.next_round = Some(timing.after_about(ROUND_INTERVAL));
        let spread = SPREAD_PER_VENDOR * u32::try_from(self.vendors.len()).unwrap_or(u32::MAX);
        for entry in self.vendors.values_mut() {
            entry.round.get_or_insert_with(|| timing.after_about(spread));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    const DAYS: usize = 30;

    /// Returns the audits per day of each of two vendors, and how often per day an audit follows a quiet minute.
    /// `condition` gets the time in seconds.
    fn simulate(condition: impl Fn(u64) -> Condition) -> (usize, usize) {
        let state = Cell::new(1_u64);
        let random = || {
            state.set(
                state
                    .get()
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1),
            );
            state.get()
        };
        let mut schedule = Schedule::default();
        let mut times = Vec::new();
        for second in (0..DAYS as u64 * 86_400).step_by(10) {
            let timing = Timing {
                now: MonotonicTime::ORIGIN + Duration::from_secs(second),
                interval: Duration::from_secs(900),
                random: &random,
            };
            for vendor in [VendorId(1), VendorId(2)] {
                if schedule
                    .take_due(vendor, &timing, || Ok::<_, ()>(condition(second)))
                    .unwrap()
                {
                    times.push(second);
                }
            }
        }
        let wakeups = times.windows(2).filter(|pair| pair[1] - pair[0] > 60);
        (times.len() / 2 / DAYS, wakeups.count() / DAYS)
    }

    #[test]
    fn only_idle_vendors_are_audited_in_rounds_and_no_less_often() {
        let idle = simulate(|_| Condition::Trusted { used_bytes: 1 });
        assert!(matches!(idle, (90..=100, 3..=4)), "{idle:?}");
        let busy = simulate(|used_bytes| Condition::Trusted { used_bytes });
        assert!(matches!(busy, (90..=100, 150..)), "{busy:?}");
        assert_eq!(simulate(|_| Condition::Watched), busy);
    }
}
