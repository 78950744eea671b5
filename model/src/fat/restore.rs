//! The record of the restore or recovery that founded this incarnation.
//!
//! Restored metadata may list copies that were deleted or moved later, so its chunk counts cannot be trusted until
//! the vendors have checked their copies. The row is part of the restored state, so every leader knows this from its
//! first response on. It is written at any format level, because earlier releases never read it.

use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::fat::rows::BackupRow;
use crate::fat::{keys, query};
use crate::levels::RESTORE_CHECK_LEVEL;
use crate::rejection::check_level;
use crate::reply::Reply;
use crate::step::{LogPosition, ReadRows, Step, TransitionError};
use crate::store::{Change, Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

const KEY: &[u8] = b"last-restore";
const ACCEPTED_KEY: &[u8] = b"accepted-restore";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRow {
    /// When the new incarnation was founded, in Unix ms.
    pub founded: u64,
    pub origin: RestoreOrigin,
    /// The vendors have checked their copies, and every chunk that could be found has been.
    pub is_checked: bool,
}

/// The state from which an incarnation started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOrigin {
    /// Identifies the incarnation that the state belonged to.
    pub founded: WallTime,
    pub index: u64,
    /// The time that the restore reached.
    pub time: WallTime,
    /// The state is that of a surviving node, and not of a backup.
    pub is_recovery: bool,
    /// The vendors that could not be queried for backups.
    pub unasked: Vec<String>,
    /// Only for a restore from vendors: the newest incarnation and log index that they knew of.
    pub newest_seen: Option<(WallTime, u64)>,
}

/// The preview that the operator accepted last. It outlasts later recoveries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedRow {
    pub id: String,
    /// The source and time that the settings requested. The same settings request nothing any more.
    pub request: String,
    /// The number of the preview's own incarnation. A state that still has this number has yet to found the accepted one.
    pub preview_founded: u64,
    pub origin: RestoreOrigin,
}

versioned!(RestoreRow, AcceptedRow);

pub fn accepted(rows: &dyn Read) -> Result<Option<AcceptedRow>, StoreError> {
    rows.row(Column::System, ACCEPTED_KEY)
}

#[must_use]
pub fn record_acceptance(row: &AcceptedRow) -> Change {
    Change {
        column: Column::System,
        key: Bytes::from_static(ACCEPTED_KEY),
        value: Some(crate::codec::encode(row)),
    }
}

/// Returns `None` if this incarnation is the first, or was founded by a release that kept an older row.
pub fn last(rows: &dyn Read) -> Result<Option<RestoreRow>, StoreError> {
    let Some(row) = rows.row::<RestoreRow>(Column::System, KEY)? else {
        return Ok(None);
    };
    Ok((row.founded == query::incarnation(rows)?.founded).then_some(row))
}

/// Whether a leader has to check the restored chunks. Below [`RESTORE_CHECK_LEVEL`] the result cannot be recorded, so
/// every leader repeats the check until the operator ends the quarantine.
pub fn needs_check(rows: &dyn Read) -> Result<bool, StoreError> {
    let (Some(row), Some(cluster)) = (last(rows)?, query::cluster(rows)?) else {
        return Ok(false);
    };
    let can_record = cluster.format_level >= RESTORE_CHECK_LEVEL;
    Ok(!row.is_checked && (can_record || query::quarantine_ends(rows)? < cluster.epoch))
}

/// Whether the rows show that chunks which count as lost may still be found.
pub(crate) fn is_searching(rows: &dyn Read) -> Result<bool, StoreError> {
    let can_record = query::cluster(rows)?.is_some_and(|row| row.format_level >= RESTORE_CHECK_LEVEL);
    Ok(can_record && needs_check(rows)?)
}

/// Returns the changes that record a restore. `rows` must already include those of [`super::epoch::begin`].
pub fn record(rows: &dyn Read, origin: RestoreOrigin) -> Result<Vec<Change>, StoreError> {
    let at = LogPosition {
        index: origin.index,
        cluster_time: query::cluster_time(rows)?,
    };
    let level = query::cluster(rows)?.map_or(1, |row| row.format_level);
    let mut step = Step::new(rows, at, level);
    // A backup is recorded when it is complete, so it never contains its own record.
    let is_external = !origin.is_recovery && origin.newest_seen.is_none();
    if is_external && query::backup_time(rows)? < Some(origin.time) {
        let row = BackupRow { time: origin.time };
        step.put(Column::System, Bytes::from_static(keys::BACKUP), &row);
    }
    let row = RestoreRow {
        founded: query::incarnation(rows)?.founded,
        origin,
        is_checked: false,
    };
    step.put(Column::System, Bytes::from_static(KEY), &row);
    Ok(step.into_changes())
}

pub(crate) fn finish_check(step: &mut Step<'_>) -> Result<Reply, TransitionError> {
    check_level(step.level, RESTORE_CHECK_LEVEL)?;
    if let Some(mut row) = last(step)? {
        row.is_checked = true;
        step.put(Column::System, Bytes::from_static(KEY), &row);
    }
    Ok(Reply::Done)
}
