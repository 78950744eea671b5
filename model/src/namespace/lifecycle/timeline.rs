//! Measures the age of versions and uploads without trusting any wall clock.
//!
//! A clock that has jumped ahead looks the same as a store that was switched off, and a clock that is behind gives new objects old
//! dates. From [`RUNNING_AGE_LEVEL`], rules therefore use *running time*: cluster time, shifted so that it starts at the date on which
//! the store reached that level. The queue is ordered by it.
//!
//! A version stores only the date that its gateway gave it. Its *offset* converts that date to running time. The offset changes only
//! when the store has been stopped or a clock has been set, so it is stored once for each range of versions, in a [`Mark`].
//!
//! Rules that name a date use the *trusted date*, which also advances only with cluster time. [`ConfirmDate`] sets it. Only that command
//! can also count the time for which the store was stopped.

use super::clock::Clock;
use super::state;
use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::fat::cluster;
use crate::ids::{BucketId, UploadId, VersionId};
use crate::levels::RUNNING_AGE_LEVEL;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// The key of the [`Timeline`] in `Column::System`.
const TIMELINE: &[u8] = b"Lt";
/// Cluster time advances in ticks, and gateways' clocks differ. An age may be overestimated by this much, as a retention may.
const EARLY_MAX_MS: i64 = 60_000;
/// An age may be underestimated by this much, so that short stops need no mark.
const LATE_MAX_MS: i64 = 3_600_000;

/// The operator's statement that the date is right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmDate {
    pub now: WallTime,
    /// Whether the existing versions and uploads are as old as their dates say.
    pub counts_downtime: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// Running time minus cluster time. It never changes.
    pub running_ms: i64,
    /// Running time minus the trusted date.
    pub date_offset_ms: i64,
    pub versions: Series,
    pub uploads: Series,
}

/// The marks of all versions, which are numbered by log index, or of all uploads, which are numbered by ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    /// A copy of the last mark and its first number, so that a write reads no row from the disk.
    pub latest: Mark,
    pub latest_from: u64,
    /// Below this number, the operator has confirmed that the offset is at most `confirmed_offset_ms`.
    pub confirmed_below: u64,
    pub confirmed_offset_ms: i64,
}

/// Applies from the number in its key up to the next mark. Before the first mark, running time and dates were equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Running time minus the dates that were assigned.
    pub offset_ms: i64,
    /// Whether those dates were before the trusted date. They are then known to be wrong, whatever the operator confirms.
    pub is_backdated: bool,
}

versioned!(Timeline as "LifecycleTimeline", Mark as "LifecycleMark");

/// Something whose age a rule may depend on.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Dated {
    /// The versions and delete markers that the command at this log index has created.
    Version(u64),
    Upload(UploadId),
}

impl From<VersionId> for Dated {
    fn from(version: VersionId) -> Self {
        Self::Version(version.order)
    }
}

impl Dated {
    fn number(self) -> u64 {
        match self {
            Self::Version(number) | Self::Upload(UploadId(number)) => number,
        }
    }

    /// The prefix of its marks in `Column::Uploads`.
    fn prefix(self) -> &'static [u8] {
        match self {
            Self::Version(_) => b"Lv",
            Self::Upload(_) => b"Lu",
        }
    }

    fn key(self) -> Bytes {
        [self.prefix(), &self.number().to_be_bytes()].concat().into()
    }
}

impl Timeline {
    /// Returns `None` below [`RUNNING_AGE_LEVEL`], and in a new store until its first object or rule.
    pub(super) fn read(rows: &dyn Read) -> Result<Option<Self>, StoreError> {
        rows.row(Column::System, TIMELINE)
    }

    pub(super) fn running_time(&self, time: ClusterTime) -> WallTime {
        WallTime(time.0.saturating_add_signed(self.running_ms))
    }

    pub(super) fn trusted_date(&self, time: ClusterTime) -> WallTime {
        WallTime(
            self.running_time(time)
                .0
                .saturating_sub_signed(self.date_offset_ms),
        )
    }

    /// Returns what must be added to the date of `dated` to get the running time at which it was created.
    pub(super) fn offset_ms(&self, rows: &dyn Read, dated: Dated) -> Result<i64, StoreError> {
        let series = self.series(dated);
        let mark = if dated.number() >= series.latest_from {
            series.latest
        } else {
            let mut range = KeyRange::prefix(dated.prefix());
            range.end = Bound::Included(dated.key());
            let found = rows.last_row::<Mark>(Column::Uploads, &range)?;
            found.map(|(_, mark)| mark).unwrap_or_default()
        };
        Ok(
            match dated.number() < series.confirmed_below && !mark.is_backdated {
                true => mark.offset_ms.min(series.confirmed_offset_ms),
                false => mark.offset_ms,
            },
        )
    }

    fn series(&self, dated: Dated) -> Series {
        match dated {
            Dated::Version(_) => self.versions,
            Dated::Upload(_) => self.uploads,
        }
    }

    fn offset_of_date(&self, date: WallTime, time: ClusterTime) -> i64 {
        difference_ms(self.running_time(time).0, date.0)
    }

    fn add_mark(mut self, step: &mut Step<'_>, dated: Dated, offset_ms: i64) {
        let mark = Mark {
            offset_ms,
            is_backdated: offset_ms > self.date_offset_ms.saturating_add(LATE_MAX_MS),
        };
        let series = match dated {
            Dated::Version(_) => &mut self.versions,
            Dated::Upload(_) => &mut self.uploads,
        };
        (series.latest, series.latest_from) = (mark, dated.number());
        step.put(Column::Uploads, dated.key(), &mark);
        self.write(step);
    }

    fn write(&self, step: &mut Step<'_>) {
        step.put(Column::System, Bytes::from_static(TIMELINE), self);
    }
}

/// Starts the running time of an upgraded store at the time up to which its rules have run, so that the queue stays valid.
pub(crate) fn on_level_raised(step: &mut Step<'_>) -> Result<(), StoreError> {
    let clock = Clock::of(step)?;
    if state::read(step)?.is_some() {
        start(step, clock.now)?;
    } else if clock.leader != WallTime::default() {
        start(step, clock.leader)?;
    }
    Ok(())
}

/// Returns the timeline, which starts at `date` if there is none yet.
pub(super) fn start(step: &mut Step<'_>, date: WallTime) -> Result<Timeline, StoreError> {
    Ok(Timeline::read(step)?.unwrap_or_else(|| {
        let timeline = Timeline {
            running_ms: difference_ms(date.0, step.at.cluster_time.0),
            ..Timeline::default()
        };
        timeline.write(step);
        timeline
    }))
}

/// Records that `dated` is created now, at `date` according to the gateway. This must precede its scheduling.
pub(crate) fn record(step: &mut Step<'_>, dated: Dated, date: WallTime) -> Result<(), StoreError> {
    if step.level < RUNNING_AGE_LEVEL {
        return Ok(());
    }
    let timeline = start(step, date)?;
    let series = timeline.series(dated);
    let mut offset_ms = timeline.offset_of_date(date, step.at.cluster_time);
    // An imported version keeps its source's date, so a clock that is ahead would make it older.
    if step.importing.is_some() {
        offset_ms = offset_ms.max(timeline.date_offset_ms);
    }
    let change_ms = offset_ms.saturating_sub(series.latest.offset_ms);
    // The same command may already have raised the offset for another version.
    let may_lower = series.latest_from != dated.number();
    if change_ms > EARLY_MAX_MS || (may_lower && change_ms < -LATE_MAX_MS) {
        timeline.add_mark(step, dated, offset_ms);
    }
    Ok(())
}

/// Ensures that a version does not become older when this command gives it a new ID but keeps its date. It must not precede [`record`].
pub(crate) fn keep_age(step: &mut Step<'_>, earlier: VersionId) -> Result<(), StoreError> {
    let Some(timeline) = Timeline::read(step)? else {
        return Ok(());
    };
    let offset_ms = timeline.offset_ms(step, earlier.into())?;
    if offset_ms > timeline.versions.latest.offset_ms {
        timeline.add_mark(step, Dated::Version(step.at.index), offset_ms);
    }
    Ok(())
}

pub(crate) fn confirm(step: &mut Step<'_>, command: ConfirmDate) -> Result<(), TransitionError> {
    let mut timeline = start(step, command.now)?;
    let offset_ms = timeline.offset_of_date(command.now, step.at.cluster_time);
    timeline.date_offset_ms = offset_ms;
    if command.counts_downtime {
        let next_upload = cluster::mint(step, |counters| &mut counters.upload)?;
        for (series, next) in [
            (&mut timeline.versions, step.at.index),
            (&mut timeline.uploads, next_upload),
        ] {
            (series.confirmed_below, series.confirmed_offset_ms) = (next, offset_ms);
        }
    }
    timeline.write(step);
    // Tasks may be due earlier now.
    if state::read(step)?.is_some() {
        state::change(step, |state| state.walks_from = Some(BucketId(0)))?;
    }
    Ok(())
}

fn difference_ms(one: u64, other: u64) -> i64 {
    let saturated = if one > other { i64::MAX } else { i64::MIN };
    one.checked_signed_diff(other).unwrap_or(saturated)
}
