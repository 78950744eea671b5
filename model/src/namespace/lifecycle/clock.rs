//! The clock that lifecycle rules use.
//!
//! It is the leader's replicated wall clock, capped by a [`Ceiling`] that advances with cluster time. The cap
//! prevents a wrong clock from expiring objects all at once. A clock that jumps ahead is indistinguishable
//! from a cluster that was switched off for a while, so in both cases the ceiling catches up gradually.
//! A clock that differs by more than [`FOLLOWED_MAX_MS`] is not followed at all until a client confirms it.

use super::state::{self, LifecycleState};
use crate::cluster_time::{ClusterTime, WallTime};
use crate::fat::ledger::{self, DAY_MS};
use crate::ids::BucketId;
use crate::rejection::FeatureReason;
use crate::step::{Step, TransitionError};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The ceiling is kept about this far ahead of the leader's clock, so that restarts and elections cause no
/// delay.
const HEADROOM_MS: u64 = 3_600_000;
/// The minimum cluster time between adjustments of the ceiling.
const ADJUST_INTERVAL_MS: u64 = 60_000;
/// The maximum size of one adjustment. Including the interval itself, lifecycle time passes at most ten times
/// as fast as real time.
const ADJUST_MAX_MS: u64 = 9 * ADJUST_INTERVAL_MS;
/// The largest difference that is followed without confirmation, and thus the most that a wrong clock can
/// shorten an object's life. It covers a wrong time zone, and a store that is switched off for a long weekend.
const FOLLOWED_MAX_MS: u64 = 3 * DAY_MS;

const _: () = assert!(ADJUST_MAX_MS < HEADROOM_MS / 2);

/// The length of a day in milliseconds. It is shorter than a real day only for testing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Day(pub u64);

impl Default for Day {
    fn default() -> Self {
        Self::REAL
    }
}

impl Day {
    /// 24 hours.
    pub const REAL: Self = Self(DAY_MS);
    /// The allowed lengths.
    pub const LENGTHS_MS: RangeInclusive<u64> = 100..=DAY_MS;

    /// Returns the time `days` days after `since`. With real days, the result is rounded up to the next
    /// midnight UTC, as in S3.
    pub(super) fn after(self, since: WallTime, days: u32) -> WallTime {
        let exact = since.0.saturating_add(self.0.saturating_mul(days.into()));
        WallTime(if self == Self::REAL {
            (exact / DAY_MS + 1).saturating_mul(DAY_MS)
        } else {
            exact
        })
    }
}

/// The latest time up to which the leader's clock is trusted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ceiling {
    /// The value of the ceiling at cluster time `at`.
    pub wall: WallTime,
    /// When the ceiling was last adjusted.
    pub at: ClusterTime,
}

impl Ceiling {
    fn at_time(self, time: ClusterTime) -> WallTime {
        WallTime(self.wall.0.saturating_add(time.since(self.at)))
    }
}

/// A reading of the lifecycle clock.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// The time that rules are evaluated against.
    pub now: WallTime,
    /// The leader's wall clock, without the cap.
    pub leader: WallTime,
    pub cluster_time: ClusterTime,
    pub day: Day,
    ceiling: Ceiling,
}

impl Clock {
    pub fn read(rows: &dyn Read, cluster_time: ClusterTime) -> Result<Self, StoreError> {
        let LifecycleState { day, ceiling, .. } = state::read(rows)?.unwrap_or_default();
        let leader = ledger::now(rows, cluster_time)?.unwrap_or_default();
        Ok(Self {
            now: leader.min(ceiling.at_time(cluster_time)),
            leader,
            cluster_time,
            day,
            ceiling,
        })
    }

    pub(super) fn of(step: &Step<'_>) -> Result<Self, StoreError> {
        Self::read(step, step.at.cluster_time)
    }

    pub(super) fn after(&self, ms: u64) -> WallTime {
        WallTime(self.now.0.saturating_add(ms))
    }

    /// Returns the date that the store expects, if the leader's clock is too far from it to be followed.
    pub(super) fn expected_instead(&self) -> Option<WallTime> {
        let ceiling = self.ceiling.at_time(self.cluster_time);
        let expected = WallTime(ceiling.0.saturating_sub(HEADROOM_MS));
        (expected.0.abs_diff(self.leader.0) > FOLLOWED_MAX_MS).then_some(expected)
    }

    /// Returns the new ceiling if an adjustment is due.
    pub(super) fn next_ceiling(&self) -> Option<Ceiling> {
        let at = self.cluster_time;
        let (current, target) = (
            self.ceiling.at_time(at).0,
            self.leader.0.saturating_add(HEADROOM_MS),
        );
        let is_due =
            current.abs_diff(target) > HEADROOM_MS / 2 && at.since(self.ceiling.at) >= ADJUST_INTERVAL_MS;
        let wall = WallTime(target.clamp(
            current.saturating_sub(ADJUST_MAX_MS),
            current.saturating_add(ADJUST_MAX_MS),
        ));
        is_due.then_some(Ceiling { wall, at })
    }
}

pub(super) fn follow(step: &mut Step<'_>) -> Result<(), StoreError> {
    match Clock::of(step)?.next_ceiling() {
        Some(ceiling) => state::change(step, |state| state.ceiling = ceiling),
        None => Ok(()),
    }
}

/// Resets the ceiling from `now`, the time of a gateway that is setting rules.
///
/// That time agreed with the client's request signature, so it is trusted if the leader's clock also agrees.
/// For the first rules in a cluster it is always trusted, because there is no other reference.
pub(super) fn confirm(step: &mut Step<'_>, now: WallTime) -> Result<(), StoreError> {
    let at = step.at.cluster_time;
    let agrees = Clock::of(step)?.leader.0.abs_diff(now.0) < HEADROOM_MS / 2;
    if agrees || state::read(step)?.is_none() {
        let wall = WallTime(now.0.saturating_add(HEADROOM_MS));
        state::change(step, |state| state.ceiling = Ceiling { wall, at })?;
    }
    Ok(())
}

pub(super) fn set_day(step: &mut Step<'_>, day: Day) -> Result<(), TransitionError> {
    if !Day::LENGTHS_MS.contains(&day.0) {
        return Err(FeatureReason::LifecycleDay { ms: day.0 }.into());
    }
    Ok(state::change(step, |state| {
        (state.day, state.walks_from) = (day, Some(BucketId(0)))
    })?)
}
