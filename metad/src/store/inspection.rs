//! Opens both databases of a data directory without changing a file.

use super::log_inspection::InspectedLog;
use super::pointer::read_pointer;
use super::{Budget, LogDatabase, StateDatabase};
use crate::error::Error;
use std::path::Path;

const MEMORY_BYTES: usize = 16 << 20;

/// Returns `None` if either database was never created.
pub(crate) fn inspect(data: &Path) -> Result<Option<(StateDatabase, LogDatabase)>, Error> {
    let budget = Budget::new(MEMORY_BYTES, MEMORY_BYTES);
    let root = data.join("state");
    let path = root.join(format!(
        "db-{}",
        read_pointer(&root)?.map_or(1, |pointer| pointer.state)
    ));
    match InspectedLog::open(&data.join("raft-log"), &budget)?.log {
        Some(log) if path.exists() => Ok(Some((StateDatabase::open_read_only(&path, &budget)?, log))),
        _ => Ok(None),
    }
}
