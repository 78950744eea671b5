//! Decides when a read request is hedged, that is, also sent to a second copy, and limits how often that
//! happens.
//!
//! A hedge adds traffic, which makes a congested link worse. A request is therefore hedged only if it is
//! behind the pace of its link and another copy would clearly finish sooner, and only a small share of all
//! requests may be. The exception is a vendor that makes no progress at all, which sends nothing that could
//! be duplicated.

use crate::cluster::flow::Load;
use crate::limits::{HEDGE_BUDGET, HEDGE_DELAY_RANGE};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Round trips until the first byte on a new connection (TCP, TLS, the request), with one to spare.
const ROUND_TRIPS_TO_FIRST_BYTE: u32 = 4;

/// The progress of a request in flight.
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

impl Pace {
    /// The pace of a request that is still queued at a link. It can be stalled, but not behind.
    #[must_use]
    pub fn queued(load: &Load) -> Self {
        Self {
            allowed: Duration::MAX,
            stalled_for: load.stalled_for,
            round_trip: load.round_trip,
            ..Self::default()
        }
    }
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
    let stall = HEDGE_DELAY_RANGE.max + pace.round_trip * ROUND_TRIPS_TO_FIRST_BYTE;
    if pace.stalled_for >= stall {
        return Some(Reason::Stalled);
    }
    let is_sooner = 2 * (other.stalled_for + other.expected(bytes)) < pace.remaining;
    (pace.elapsed >= pace.allowed && is_sooner).then_some(Reason::Behind)
}

/// A token bucket for hedges. Each attempt to fetch a block earns a fraction of a hedge, up to a limit.
#[derive(Debug)]
pub struct HedgeBudget {
    /// In tokens. One hedge costs [`HEDGE_BUDGET`]`.reads_per_hedge` tokens.
    tokens: AtomicU32,
}

impl Default for HedgeBudget {
    fn default() -> Self {
        Self {
            tokens: AtomicU32::new(HEDGE_BUDGET.reads_per_hedge * HEDGE_BUDGET.burst),
        }
    }
}

impl HedgeBudget {
    /// Adds the token for one attempt.
    pub fn earn(&self) {
        let max_tokens = HEDGE_BUDGET.reads_per_hedge * HEDGE_BUDGET.burst;
        let more = |tokens: u32| (tokens < max_tokens).then_some(tokens + 1);
        // The update fails only if the bucket is full.
        let _ = self.tokens.try_update(Ordering::Relaxed, Ordering::Relaxed, more);
    }

    /// Whether [`HedgeBudget::try_spend`] would allow a hedge now.
    pub fn can_spend(&self, reason: Reason) -> bool {
        reason == Reason::Stalled || self.tokens.load(Ordering::Relaxed) >= HEDGE_BUDGET.reads_per_hedge
    }

    /// Returns whether a hedge may be sent, and charges it to the budget unless the vendor has stalled.
    pub fn try_spend(&self, reason: Reason) -> bool {
        self.try_spend_many(reason, 1)
    }

    /// As [`HedgeBudget::try_spend`], for a hedge that consists of several `requests`. It costs at most a full
    /// bucket, because it would otherwise never be allowed.
    pub fn try_spend_many(&self, reason: Reason, requests: u32) -> bool {
        let cost = HEDGE_BUDGET.reads_per_hedge * requests.min(HEDGE_BUDGET.burst);
        reason == Reason::Stalled
            || self
                .tokens
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |tokens| {
                    tokens.checked_sub(cost)
                })
                .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::{HedgeBudget, Pace, Reason, reason};
    use crate::cluster::flow::Load;
    use crate::limits::HEDGE_BUDGET;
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
    fn hedge_by_decoding_costs_one_hedge_per_shard_up_to_a_full_bucket() {
        let hedges = HedgeBudget::default();
        assert!(hedges.try_spend_many(Reason::Behind, HEDGE_BUDGET.burst - 1));
        assert!(!hedges.try_spend_many(Reason::Behind, 2));
        assert!(hedges.try_spend(Reason::Behind));
        assert!(HedgeBudget::default().try_spend_many(Reason::Behind, HEDGE_BUDGET.burst + 1));
    }

    #[test]
    fn hedges_are_rate_limited_unless_the_vendor_has_stalled() {
        let hedges = HedgeBudget::default();
        let allowed: u32 = (0..100)
            .map(|_| u32::from(hedges.try_spend(Reason::Behind)))
            .sum();
        assert_eq!(allowed, HEDGE_BUDGET.burst, "the initial burst is limited");
        assert!(hedges.try_spend(Reason::Stalled));
        for _ in 1..HEDGE_BUDGET.reads_per_hedge {
            hedges.earn();
            assert!(!hedges.try_spend(Reason::Behind));
        }
        hedges.earn();
        assert!(hedges.try_spend(Reason::Behind));
        (0..10_000).for_each(|_| hedges.earn());
        let allowed: u32 = (0..100)
            .map(|_| u32::from(hedges.try_spend(Reason::Behind)))
            .sum();
        assert_eq!(
            allowed, HEDGE_BUDGET.burst,
            "tokens do not accumulate beyond the burst limit"
        );
    }
}
