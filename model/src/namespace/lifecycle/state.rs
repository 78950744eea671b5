//! The lifecycle state that all buckets share, and the status that is reported to operators.

use super::clock::{Ceiling, Clock, Day};
use super::{RULES, queue, walk};
use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::fat;
use crate::ids::BucketId;
use crate::limits::BACKLOG_COUNTED_MAX;
use crate::step::{ReadRows, Step};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The key of the [`LifecycleState`] row in `Column::System`.
const STATE: &[u8] = b"L";

/// Created when the first lifecycle rules are configured.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifecycleState {
    pub day: Day,
    /// Limits how far the leader's clock is trusted.
    pub ceiling: Ceiling,
    /// After the length of a day has changed, the first bucket whose walk has not been started yet.
    pub walks_from: Option<BucketId>,
    /// The row key of the last task that was performed. The backlog is counted from here.
    pub performed_to: Bytes,
    /// The number of queued [`super::Move`] tasks.
    pub moves: u64,
    pub done: LifecycleCounters,
}

versioned!(LifecycleState);

/// Counts the actions of lifecycle rules since the store was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifecycleCounters {
    /// Current versions that were deleted, or hidden by a delete marker.
    pub expired: u64,
    /// Noncurrent versions that were deleted.
    pub noncurrent_expired: u64,
    pub delete_markers_removed: u64,
    pub uploads_aborted: u64,
    /// Versions that were transitioned to another class.
    pub transitioned: u64,
}

/// The progress of lifecycle processing. Counts of buckets and tasks are capped at
/// `limits::BACKLOG_COUNTED_MAX`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifecycleStatus {
    /// Buckets that have lifecycle rules.
    pub buckets: u64,
    /// Buckets that are being walked because their rules have changed.
    pub walks: u64,
    /// Tasks that are due.
    pub due: u64,
    /// Versions that have been transitioned while some of their chunks are still in the old class.
    pub transitions_pending: u64,
    /// How far the clock that lifecycle rules use lags behind the leader's clock.
    pub clock_behind_ms: u64,
    /// The length of a lifecycle day.
    pub day_ms: u64,
    pub done: LifecycleCounters,
}

/// Returns the progress of lifecycle processing, or `None` if no bucket has ever had rules.
pub fn status(rows: &dyn Read) -> Result<Option<LifecycleStatus>, StoreError> {
    let Some(state) = read(rows)? else { return Ok(None) };
    let clock = Clock::read(rows, fat::query::cluster_time(rows)?)?;
    Ok(Some(LifecycleStatus {
        buckets: rows.count_rows(Column::Buckets, &KeyRange::prefix(RULES), BACKLOG_COUNTED_MAX)?,
        walks: rows
            .count_rows(
                Column::Buckets,
                &KeyRange::prefix(walk::WALKS),
                BACKLOG_COUNTED_MAX,
            )?
            .max(state.walks_from.is_some().into()),
        due: rows.count_rows(
            Column::Uploads,
            &queue::due(&state.performed_to, &clock),
            BACKLOG_COUNTED_MAX,
        )?,
        transitions_pending: state.moves,
        clock_behind_ms: clock.leader.0.saturating_sub(clock.trusted.0),
        day_ms: state.day.0,
        done: state.done,
    }))
}

/// Returns the leader's date and the date that the store expects, if rules exist and the two are days apart.
pub fn unconfirmed_clock(rows: &dyn Read) -> Result<Option<(WallTime, WallTime)>, StoreError> {
    if rows.count_rows(Column::Buckets, &KeyRange::prefix(RULES), 1)? == 0 {
        return Ok(None);
    }
    let clock = Clock::read(rows, fat::query::cluster_time(rows)?)?;
    Ok(clock.expected_instead().map(|expected| (clock.leader, expected)))
}

pub fn read(rows: &dyn Read) -> Result<Option<LifecycleState>, StoreError> {
    rows.row(Column::System, STATE)
}

pub(super) fn change(
    step: &mut Step<'_>,
    change: impl FnOnce(&mut LifecycleState),
) -> Result<(), StoreError> {
    let mut state = read(step)?.unwrap_or_default();
    change(&mut state);
    step.put(Column::System, Bytes::from_static(STATE), &state);
    Ok(())
}
