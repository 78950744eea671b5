//! When a read request is hedged, that is, sent to a second copy as well, and the budget for that.
//!
//! A hedge adds traffic, which makes a congested link worse. A request is therefore hedged only if it is behind the
//! pace of its link and another copy would clearly finish sooner, and only a small share of all requests may be. The
//! exception is a vendor that makes no progress at all, which sends nothing that could be duplicated.

use crate::cluster::flow::Load;
use crate::limits::{HEDGE_BETWEEN, HEDGES};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Round trips until the first byte on a new connection (TCP, TLS, the request), with one to spare.
const ROUND_TRIPS_TO_FIRST_BYTE: u32 = 4;

/// How a request in flight is doing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// The time since it was sent.
    pub elapsed: Duration,
    /// The time within which it should be complete.
    pub allowed: Duration,
    /// An estimate of the time that it still needs.
    pub remaining: Duration,
    /// See [`Load::stalled_for`].
    pub stalled_for: Duration,
    /// The round trip to its vendor.
    pub round_trip: Duration,
}

/// Why a request should be hedged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// It is behind its pace. The hedge is paid from the budget.
    Behind,
    /// Its vendor makes no progress on any request.
    Stalled,
}

/// Whether a request should be hedged on the link `other`, which would have `bytes` more to move.
#[must_use]
pub fn reason(pace: &Pace, other: &Load, bytes: u64) -> Option<Reason> {
    let stall = HEDGE_BETWEEN.1 + pace.round_trip * ROUND_TRIPS_TO_FIRST_BYTE;
    if pace.stalled_for >= stall {
        return Some(Reason::Stalled);
    }
    let is_sooner = 2 * (other.stalled_for + other.expected(bytes)) < pace.remaining;
    (pace.elapsed >= pace.allowed && is_sooner).then_some(Reason::Behind)
}

/// Leave for second reads: each read earns a share of one, up to a bound.
#[derive(Debug)]
pub struct Hedges {
    /// In shares, of which [`HEDGES`]`.0` make one second read.
    earned: AtomicU32,
}

impl Default for Hedges {
    fn default() -> Self {
        Self {
            earned: AtomicU32::new(HEDGES.0 * HEDGES.1),
        }
    }
}

impl Hedges {
    /// A read was made.
    pub fn earn(&self) {
        let most = HEDGES.0 * HEDGES.1;
        let more = |earned: u32| (earned < most).then_some(earned + 1);
        // At the bound nothing changes.
        let _ = self
            .earned
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, more);
    }

    /// Whether [`Hedges::may`] would allow a hedge now.
    pub fn could(&self, reason: Reason) -> bool {
        reason == Reason::Stalled || self.earned.load(Ordering::Relaxed) >= HEDGES.0
    }

    /// Whether a hedge may be sent. Takes it from the budget, unless the vendor has stalled.
    pub fn may(&self, reason: Reason) -> bool {
        reason == Reason::Stalled
            || self
                .earned
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |earned| {
                    earned.checked_sub(HEDGES.0)
                })
                .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::{Hedges, Pace, Reason, reason};
    use crate::cluster::flow::Load;
    use crate::limits::HEDGES;
    use std::time::Duration;

    #[test]
    fn hedges_only_a_late_request_that_another_copy_would_finish_sooner() {
        let seconds = Duration::from_secs;
        let idle = Load {
            rate: Some(1_000_000),
            ..Load::default()
        };
        let busy = Load {
            in_flight: 2_000_000,
            ..idle
        };
        let on_time = Pace {
            elapsed: seconds(20),
            allowed: seconds(30),
            remaining: seconds(3),
            ..Pace::default()
        };
        let late = Pace {
            elapsed: seconds(31),
            ..on_time
        };
        let stalled = Pace {
            stalled_for: seconds(1),
            ..on_time
        };
        let connecting = Pace {
            round_trip: seconds(1) / 4,
            ..stalled
        };
        assert_eq!(reason(&on_time, &idle, 1000), None);
        assert_eq!(reason(&late, &idle, 1000), Some(Reason::Behind));
        assert_eq!(reason(&late, &busy, 1000), None);
        assert_eq!(reason(&stalled, &busy, 1000), Some(Reason::Stalled));
        assert_eq!(reason(&connecting, &busy, 1000), None);
    }

    #[test]
    fn second_reads_are_a_share_of_all_reads_unless_the_first_is_as_good_as_lost() {
        let hedges = Hedges::default();
        let made: u32 = (0..100).map(|_| u32::from(hedges.may(Reason::Behind))).sum();
        assert_eq!(made, HEDGES.1, "so many in a row");
        assert!(hedges.may(Reason::Stalled));
        for _ in 1..HEDGES.0 {
            hedges.earn();
            assert!(!hedges.may(Reason::Behind));
        }
        hedges.earn();
        assert!(hedges.may(Reason::Behind));
        (0..10_000).for_each(|_| hedges.earn());
        let made: u32 = (0..100).map(|_| u32::from(hedges.may(Reason::Behind))).sum();
        assert_eq!(made, HEDGES.1, "they are not saved up without bound");
    }
}
