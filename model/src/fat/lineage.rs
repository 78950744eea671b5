//! Identifies the history of the metadata, so that a rollback to an older copy of it can be proven.
//!
//! Terms and log indexes repeat after a rollback. Each leadership therefore commits a random ID before it serves
//! requests, and a [`HistoryPosition`] pairs a log index with the ID that was in effect there. A history that has
//! another ID at that index, or that ends before it, has lost committed entries. A proven rollback is recorded
//! until a restore or recovery starts a new incarnation, which also starts an empty lineage.

use crate::codec::versioned;
use crate::ids::ClusterId;
use crate::levels::LINEAGE_LEVEL;
use crate::rejection::check_level;
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Positions from before this many leaderships can no longer be checked.
const LEADERSHIPS_MAX: usize = 256;
/// The prefix of both rows in `Column::System`.
pub(crate) const PREFIX: &[u8] = b"lineage/";
const LINEAGE: &[u8] = b"lineage/leaders";
/// The key of the [`RollbackRow`].
pub const ROLLBACK: &[u8] = b"lineage/rollback";

/// A committed log entry of one history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPosition {
    /// The random ID of the leadership.
    pub leadership: u64,
    pub index: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineageRow {
    /// Where each recent leadership began, oldest first.
    pub starts: Vec<HistoryPosition>,
    /// The last Raft term whose leader had compared its history with what vendors have seen.
    pub witnessed_term: u64,
}

/// The evidence that this history has lost committed entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackRow {
    /// The vendor or metadata node that has seen the lost history, as a phrase.
    pub witness: String,
    /// The log index that the lost history had reached at least.
    pub index: u64,
    /// The cluster of the lost history, if all metadata nodes started empty and founded this one in its place.
    pub replaced_cluster: Option<ClusterId>,
}

versioned!(LineageRow, RollbackRow);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LineageChange {
    /// Starts a leadership unless it is the current one, and raises [`LineageRow::witnessed_term`].
    Lead {
        leadership: u64,
        witnessed_term: u64,
    },
    RecordRollback(RollbackRow),
}

impl LineageRow {
    /// Returns `None` if `index` precedes the recorded leaderships.
    #[must_use]
    pub fn position(&self, index: u64) -> Option<HistoryPosition> {
        let start = self.starts.iter().rfind(|start| start.index <= index)?;
        Some(HistoryPosition { index, ..*start })
    }

    /// Returns whether this history, which ends at `last_index`, definitely does not include `seen`.
    #[must_use]
    pub fn lacks(&self, seen: HistoryPosition, last_index: u64) -> bool {
        match self.position(seen.index) {
            Some(ours) => ours != seen || seen.index > last_index,
            None => self.starts.len() < LEADERSHIPS_MAX,
        }
    }

    /// Records the start of a leadership, unless it is the current one.
    pub fn lead(&mut self, start: HistoryPosition) {
        if self
            .starts
            .last()
            .is_none_or(|last| last.leadership != start.leadership)
        {
            self.starts.push(start);
        }
        if self.starts.len() > LEADERSHIPS_MAX {
            self.starts.remove(0);
        }
    }
}

pub fn get(rows: &dyn Read) -> Result<LineageRow, StoreError> {
    Ok(rows.row(Column::System, LINEAGE)?.unwrap_or_default())
}

pub fn rollback(rows: &dyn Read) -> Result<Option<RollbackRow>, StoreError> {
    rows.row(Column::System, ROLLBACK)
}

pub(crate) fn change(step: &mut Step<'_>, change: &LineageChange) -> Result<Reply, TransitionError> {
    check_level(step.level, LINEAGE_LEVEL)?;
    match change {
        LineageChange::Lead {
            leadership,
            witnessed_term,
        } => {
            let mut row = get(step)?;
            row.lead(HistoryPosition {
                leadership: *leadership,
                index: step.at.index,
            });
            row.witnessed_term = row.witnessed_term.max(*witnessed_term);
            step.put(Column::System, Bytes::from_static(LINEAGE), &row);
        }
        LineageChange::RecordRollback(row) => step.put(Column::System, Bytes::from_static(ROLLBACK), row),
    }
    Ok(Reply::Done)
}

#[cfg(test)]
mod tests {
    use super::{HistoryPosition, LEADERSHIPS_MAX, LineageRow};

    #[test]
    fn lacks_positions_of_other_histories_but_not_expired_ones() {
        let at = |leadership, index| HistoryPosition { leadership, index };
        let mut row = LineageRow::default();
        row.lead(at(7, 10));
        row.lead(at(3, 20));
        for seen in [at(7, 10), at(7, 19), at(3, 20), at(3, 30)] {
            assert!(!row.lacks(seen, 30), "{seen:?}");
        }
        for seen in [at(7, 9), at(7, 20), at(4, 25), at(3, 31)] {
            assert!(row.lacks(seen, 30), "{seen:?}");
        }
        for index in 100..1000 {
            row.lead(at(index, index));
        }
        assert_eq!(row.starts.len(), LEADERSHIPS_MAX);
        assert!(!row.lacks(at(7, 19), 1000));
    }
}
