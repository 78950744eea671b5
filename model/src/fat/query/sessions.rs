//! Queries about gateway sessions.

use crate::fat::rows::{SessionRow, SessionState};
use crate::ids::SessionId;
use crate::limits::MOVER_INSTANCE;
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError};

pub fn session(rows: &dyn Read, session: SessionId) -> Result<Option<SessionRow>, StoreError> {
    rows.row(Column::Sessions, &session.0.to_be_bytes())
}

/// Returns all stored sessions, live and ended.
pub fn sessions(rows: &dyn Read) -> Result<Vec<SessionRow>, StoreError> {
    rows.all_rows(Column::Sessions, b"")
}

/// Returns whether there are at least `number` sessions, live and ended.
pub fn has_sessions(rows: &dyn Read, number: usize) -> Result<bool, StoreError> {
    let number = number as u64;
    Ok(rows.count_rows(Column::Sessions, &KeyRange::all(), number)? >= number)
}

/// Returns the number of live gateway sessions.
pub fn live_sessions(rows: &dyn Read) -> Result<u64, StoreError> {
    let live = |row: &&SessionRow| row.state == SessionState::Live && row.instance != MOVER_INSTANCE;
    Ok(sessions(rows)?.iter().filter(live).map(|_| 1).sum())
}
