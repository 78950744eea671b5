//! A scratch state that is stored as its difference from a checkpoint of the node's own state.
//!
//! A bucket recovery needs the whole metadata of an earlier time, but most rows have not changed since. The checkpoint consists of hard
//! links, so only the other rows take space. Any checkpoint is correct, because loading compares it with every row of the backup.
//!
//! A second database holds the differing rows. A value there is [`PRESENT`] followed by the row, or is empty and hides the checkpoint's row.

use super::options::Budget;
use super::state::{StateDatabase, StateWrite};
use super::steps::Steps;
use crate::error::Error;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use std::path::Path;
use ullage_model::store::{Change, Column, Direction, KeyRange, Overlay, Read, StoreError, Visit};

const PRESENT: u8 = 1;
/// The disk is nearly full, so one flush must not take much of it.
const WRITE_BUFFER_BYTES: usize = 8 * 1024 * 1024;
const ROWS_PER_WRITE: usize = 4096;
/// A scan reads this many differing rows ahead.
const ROWS_PER_PAGE: usize = 64;

#[derive(Debug)]
pub(super) struct Delta {
    base: StateDatabase,
    pub(super) differences: StateDatabase,
    /// The last key of each column that has been loaded.
    loaded: Mutex<BTreeMap<Column, Bytes>>,
}

impl Delta {
    /// Creates its files in `directory`. It has the rows of `live` until a backup is loaded.
    pub(super) fn create(directory: &Path, live: &StateDatabase, budget: &Budget) -> Result<Self, Error> {
        std::fs::create_dir(directory).map_err(Error::io("create", directory))?;
        let base = directory.join("base");
        live.checkpoint(&base)?;
        let small = budget.with_own_write_buffers(WRITE_BUFFER_BYTES);
        Ok(Self {
            base: StateDatabase::open_read_only(&base, budget)?,
            differences: StateDatabase::open(&directory.join("differences"), &small, Steps::default())?,
            loaded: Mutex::default(),
        })
    }

    /// Loads `rows`, which must follow all earlier rows of their column in key order, and hides the rows between them.
    pub(super) fn load(&self, rows: &[Change]) -> Result<(), Error> {
        for rows in rows.chunk_by(|a, b| a.column == b.column) {
            let Change { column, key, .. } = &rows[rows.len() - 1];
            self.replace(*column, Bound::Included(key.clone()), rows)?;
            self.loaded.lock().insert(*column, key.clone());
        }
        Ok(())
    }

    /// Hides the rows after the last loaded one of each column.
    pub(super) fn finish_load(&self) -> Result<(), Error> {
        Column::ALL
            .into_iter()
            .try_for_each(|column| self.replace(column, Bound::Unbounded, &[]))
    }

    /// Makes `rows` the only ones from the last loaded key to `end`.
    fn replace(&self, column: Column, end: Bound<Bytes>, rows: &[Change]) -> Result<(), Error> {
        let loaded = self.loaded.lock().get(&column).cloned();
        let range = KeyRange {
            start: loaded.map_or(Bound::Unbounded, Bound::Excluded),
            end,
        };
        let mut rows = rows.iter().peekable();
        let mut changes = Vec::new();
        let mut written = Ok(());
        self.base
            .scan(column, &range, Direction::Forward, &mut |key, value| {
                while let Some(row) = rows.next_if(|row| &row.key[..] < key) {
                    changes.push(encode(row));
                }
                match rows.next_if(|row| &row.key[..] == key) {
                    Some(row) if row.value.as_deref() == Some(value) => {}
                    Some(row) => changes.push(encode(row)),
                    None => changes.push(Change {
                        column,
                        key: Bytes::copy_from_slice(key),
                        value: Some(Bytes::new()),
                    }),
                }
                if changes.len() >= ROWS_PER_WRITE {
                    written = self.store(std::mem::take(&mut changes));
                }
                match written {
                    Ok(()) => ControlFlow::Continue(()),
                    Err(_) => ControlFlow::Break(()),
                }
            })?;
        written?;
        changes.extend(rows.map(encode));
        self.store(changes)
    }

    /// The replayed log mostly writes rows that the checkpoint has too, and those take no space.
    pub(super) fn write(&self, write: &StateWrite) -> Result<(), Error> {
        let mut changes = Vec::with_capacity(write.changes.len());
        for change in &write.changes {
            changes.push(match self.base.get(change.column, &change.key)? == change.value {
                true => Change {
                    value: None,
                    ..change.clone()
                },
                false => encode(change),
            });
        }
        let raft = write.raft.clone();
        self.differences.write(&StateWrite { changes, raft })?;
        self.differences.remove_tombstones_if_needed().map(drop)
    }

    fn store(&self, changes: Vec<Change>) -> Result<(), Error> {
        let raft = Vec::new();
        self.differences.write(&StateWrite { changes, raft })
    }
}

impl Read for Delta {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.differences.get(column, key)? {
            Some(stored) => Ok(decode(&stored)),
            None => self.base.get(column, key),
        }
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        let mut rest = Some(range.clone());
        while let Some(mut range) = rest.take().filter(|range| !range.is_empty()) {
            let mut page = Vec::new();
            self.differences
                .scan(column, &range, direction, &mut |key, stored| {
                    page.push(Change {
                        column,
                        key: Bytes::copy_from_slice(key),
                        value: decode(stored),
                    });
                    match page.len() < ROWS_PER_PAGE {
                        true => ControlFlow::Continue(()),
                        false => ControlFlow::Break(()),
                    }
                })?;
            if let Some(last) = page.get(ROWS_PER_PAGE - 1) {
                rest = Some(split_after(&mut range, &last.key, direction));
            }
            let mut merged = Overlay::new(&self.base);
            merged.apply(page);
            merged.scan(column, &range, direction, &mut |key, value| {
                let flow = visit(key, value);
                rest.take_if(|_| flow.is_break());
                flow
            })?;
        }
        Ok(())
    }
}

/// Ends `range` at `key`, and returns the part that a scan in `direction` reaches later.
fn split_after(range: &mut KeyRange, key: &Bytes, direction: Direction) -> KeyRange {
    let mut rest = range.clone();
    let (end, start) = match direction {
        Direction::Forward => (&mut range.end, &mut rest.start),
        Direction::Backward => (&mut range.start, &mut rest.end),
    };
    *end = Bound::Included(key.clone());
    *start = Bound::Excluded(key.clone());
    rest
}

fn encode(change: &Change) -> Change {
    let stored = change
        .value
        .as_deref()
        .map(|value| [&[PRESENT][..], value].concat());
    Change {
        value: Some(stored.unwrap_or_default().into()),
        ..change.clone()
    }
}

fn decode(stored: &[u8]) -> Option<Bytes> {
    stored.strip_prefix(&[PRESENT]).map(Bytes::copy_from_slice)
}
