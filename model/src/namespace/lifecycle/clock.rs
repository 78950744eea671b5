//! The clock that lifecycle rules use.
//!
//! Where the store has a [`Timeline`], it is that running time. Below its format level, it is the leader's replicated wall clock, capped
//! by a [`Ceiling`] that advances with cluster time and catches up gradually. A clock that differs by more than [`FOLLOWED_MAX_MS`] is
//! then not followed at all until a client confirms it.

use super::rules::ActionTime;
use super::state::{self, LifecycleState};
use super::timeline::{Dated, Timeline};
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
/// A larger difference from the expected date is reported, and the ceiling does not follow it. It covers a wrong time zone, and a store that
/// is switched off for a long weekend.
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

/// When something was created.
#[derive(Clone, Copy, Debug)]
pub(super) struct Creation {
    pub date: WallTime,
    /// What must be added to `date` to get a time of [`Clock::now`].
    offset_ms: i64,
}

/// A reading of the lifecycle clock.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// The time by which tasks are queued and become due.
    pub now: WallTime,
    /// The latest date that has certainly been reached.
    pub trusted: WallTime,
    /// The leader's wall clock.
    pub leader: WallTime,
    pub cluster_time: ClusterTime,
    pub day: Day,
    ceiling: Ceiling,
    timeline: Option<Timeline>,
}

impl Clock {
    pub fn read(rows: &dyn Read, cluster_time: ClusterTime) -> Result<Self, StoreError> {
        let LifecycleState { day, ceiling, .. } = state::read(rows)?.unwrap_or_default();
        let leader = ledger::now(rows, cluster_time)?.unwrap_or_default();
        let timeline = Timeline::read(rows)?;
        let capped = leader.min(ceiling.at_time(cluster_time));
        Ok(Self {
            now: timeline.map_or(capped, |timeline| timeline.running_time(cluster_time)),
            trusted: timeline.map_or(capped, |timeline| timeline.trusted_date(cluster_time)),
            leader,
            cluster_time,
            day,
            ceiling,
            timeline,
        })
    }

    pub(super) fn of(step: &Step<'_>) -> Result<Self, StoreError> {
        Self::read(step, step.at.cluster_time)
    }

    pub(super) fn after(&self, ms: u64) -> WallTime {
        WallTime(self.now.0.saturating_add(ms))
    }

    pub(super) fn has_timeline(&self) -> bool {
        self.timeline.is_some()
    }

    /// Returns the date for the delete markers and events that rules create.
    pub(super) fn date(&self) -> WallTime {
        if self.has_timeline() {
            self.leader
        } else {
            self.now
        }
    }

    /// Returns the date that both the store and the leader's clock have reached.
    pub(super) fn reached(&self) -> WallTime {
        self.trusted.min(self.leader)
    }

    /// Returns when to check a retention again that has `left_ms` left at [`Self::reached`].
    pub(super) fn after_retention(&self, left_ms: u64) -> WallTime {
        // A clock that is behind may be corrected at any time.
        let is_behind = self.trusted.0.saturating_sub(self.leader.0) > DAY_MS;
        self.after(if is_behind {
            left_ms.min(self.day.0)
        } else {
            left_ms
        })
    }

    pub(super) fn creation(
        &self,
        rows: &dyn Read,
        dated: Dated,
        date: WallTime,
    ) -> Result<Creation, StoreError> {
        let offset_ms = self
            .timeline
            .map_or(Ok(0), |timeline| timeline.offset_ms(rows, dated))?;
        Ok(Creation { date, offset_ms })
    }

    /// Returns when to perform an action, or to evaluate it again.
    pub(super) fn due(&self, when: ActionTime, created: Creation) -> WallTime {
        let date = when.due(created.date, self.day);
        let Some(timeline) = self.timeline else {
            return date;
        };
        let due = WallTime(date.0.saturating_add_signed(match when {
            ActionTime::Days(_) => created.offset_ms,
            ActionTime::Date(_) => timeline.date_offset_ms,
        }));
        // Clients were given the date, so the leader's clock must reach it too. That clock may be corrected at any time.
        match date.0.saturating_sub(self.leader.0) {
            0 => due,
            left_ms => due.max(self.after(left_ms.min(self.day.0))),
        }
    }

    /// Returns the date that the store expects, if the leader's clock is far from it.
    pub(super) fn expected_instead(&self) -> Option<WallTime> {
        let expected = match self.timeline {
            Some(_) => self.trusted,
            None => WallTime(
                self.ceiling
                    .at_time(self.cluster_time)
                    .0
                    .saturating_sub(HEADROOM_MS),
            ),
        };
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
        (is_due && !self.has_timeline()).then_some(Ceiling { wall, at })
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
