//! A write-through cache of the rows that are read while entries are applied. It holds all rows of the hot
//! columns, which nearly every command reads, and recently written rows of the other columns. It also knows
//! which outcome rows do not exist.

use super::outcome_filter::OutcomeFilter;
use super::recent::RecentRows;
use bytes::Bytes;
use std::ops::ControlFlow;
use ullage_model::store::{Change, Column, Direction, KeyRange, Memory, Read, StoreError, Visit};

/// All rows of the hot columns, and recently written rows of the others.
#[derive(Debug, Default)]
pub struct HotRows {
    rows: Memory,
    recent: RecentRows,
    decided: OutcomeFilter,
}

impl HotRows {
    /// Loads all hot columns of `state`. Up to `recent_bytes` of the other columns are cached later, as they
    /// are written.
    pub fn load(state: &impl Read, recent_bytes: usize) -> Result<Self, StoreError> {
        let mut rows = Memory::default();
        for column in Column::ALL.into_iter().filter(|column| column.is_hot()) {
            state.scan(column, &KeyRange::all(), Direction::Forward, &mut |key, value| {
                let (key, value) = (Bytes::copy_from_slice(key), Some(Bytes::copy_from_slice(value)));
                rows.apply([Change { column, key, value }]);
                ControlFlow::Continue(())
            })?;
        }
        Ok(Self {
            rows,
            recent: RecentRows::new(recent_bytes),
            decided: OutcomeFilter::load(state)?,
        })
    }

    /// Updates the cache with changes that were written to the database.
    pub fn write_through(&mut self, changes: impl IntoIterator<Item = Change>) {
        for change in changes {
            self.decided.apply(&change);
            if change.column.is_hot() {
                self.rows.apply([detached(change)]);
            } else {
                self.recent.write_through(change);
            }
        }
    }
}

/// Copies a change's bytes, so that it does not keep alive the larger buffers that they were sliced from.
fn detached(change: Change) -> Change {
    let copy = |bytes: Bytes| Bytes::copy_from_slice(&bytes);
    Change {
        column: change.column,
        key: copy(change.key),
        value: change.value.map(copy),
    }
}

/// The view of the state that entries are applied to. Hot columns and recent rows come from memory, and
/// everything else from `below`.
pub struct HotRead<'a, R> {
    pub hot: &'a HotRows,
    pub below: &'a R,
}

impl<R: Read> Read for HotRead<'_, R> {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if column.is_hot() {
            return self.hot.rows.get(column, key);
        }
        if column == Column::Outcomes && !self.hot.decided.may_have(key) {
            return Ok(None);
        }
        match self.hot.recent.get(column, key) {
            Some(row) => Ok(Some(row)),
            None => self.below.get(column, key),
        }
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        if column.is_hot() {
            self.hot.rows.scan(column, range, direction, visit)
        } else {
            self.below.scan(column, range, direction, visit)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(column: Column, key: &'static str, value: Option<&'static str>) -> Change {
        Change {
            column,
            key: Bytes::from(key),
            value: value.map(Bytes::from),
        }
    }

    #[test]
    fn serves_hot_and_recent_rows_from_cache_and_others_from_database() {
        let mut below = Memory::default();
        below.apply([
            row(Column::System, "a", Some("1")),
            row(Column::Live, "a", Some("2")),
        ]);
        let mut hot = HotRows::load(&below, 1 << 20).unwrap();
        hot.write_through([
            row(Column::System, "a", None),
            row(Column::Live, "a", None),
            row(Column::Live, "b", Some("3")),
        ]);
        let read = HotRead {
            hot: &hot,
            below: &below,
        };
        assert_eq!(read.get(Column::System, b"a").unwrap(), None);
        assert_eq!(read.get(Column::Live, b"a").unwrap(), Some(Bytes::from("2")));
        assert_eq!(read.get(Column::Live, b"b").unwrap(), Some(Bytes::from("3")));
    }
}
