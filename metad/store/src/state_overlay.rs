//! The state on a full disk: a read-only database, with the later writes in memory. That is as safe as RocksDB's memtables, because
//! no snapshot is taken meanwhile, so the log keeps every entry that the next start has to apply again.

use super::state::{StateDatabase, StateWrite, state_error};
use crate::error::Error;
use bytes::Bytes;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::sync::Arc;
use ullage_model::store::{Column, Direction, KeyRange, Overlay, Read, StoreError, Visit};

/// Bounds the memory, because a short command can delete thousands of rows.
const ROWS_MAX: usize = 2_000_000;

/// The state at one instant. A write copies it if a reader still uses it.
#[derive(Clone)]
pub(super) struct OverlaidState {
    pub(super) rows: Overlay<Stored>,
    raft: BTreeMap<&'static str, Bytes>,
}

impl OverlaidState {
    pub(super) fn new(stored: Arc<StateDatabase>) -> Self {
        Self {
            rows: Overlay::new(Stored(stored)),
            raft: BTreeMap::new(),
        }
    }

    pub(super) fn write(&mut self, write: &StateWrite) -> Result<(), Error> {
        if self.rows.changed_rows() > ROWS_MAX {
            return Err(state_error("write", Errno::NOSPC));
        }
        self.rows.apply(write.changes.iter().cloned());
        self.raft.extend(write.raft.iter().cloned());
        Ok(())
    }

    pub(super) fn raft_row(&self, name: &'static str) -> Result<Option<Bytes>, Error> {
        match self.raft.get(name) {
            Some(row) => Ok(Some(row.clone())),
            None => self.rows.base().0.raft_row(name),
        }
    }
}

#[derive(Clone)]
pub(super) struct Stored(Arc<StateDatabase>);

impl Read for Stored {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.0.get(column, key)
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.0.scan(column, range, direction, visit)
    }
}
