//! Locates the databases of a data directory before it is opened. They are RocksDB's files, except in a simulation.

use super::log_inspection::InspectedLog;
use super::pointer::read_pointer;
use super::{Budget, LogDatabase, SimulatedDisk, StateDatabase, States, Steps};
use crate::error::Error;
use std::path::Path;
use std::sync::Arc;

const INSPECTION_MEMORY_BYTES: usize = 16 << 20;
const CREATION_MEMORY_BYTES: usize = 64 << 20;

/// Returns the simulated disk of a data directory. The disk must follow the entry `raft-log` when that is moved.
type FindDisk = dyn Fn(&Path) -> Arc<dyn SimulatedDisk> + Send + Sync;

#[derive(Clone, Default)]
pub struct Databases(pub Option<Arc<FindDisk>>);

impl Databases {
    /// Whether operations on them may block; see [`super::run_blocking`].
    pub fn blocks(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn memory_disk(&self, data: &Path) -> Option<Arc<dyn SimulatedDisk>> {
        self.0.as_ref().map(|find| find(data))
    }

    /// Opens both databases without changing a file. Returns `None` if either was never created.
    pub fn inspect(&self, data: &Path) -> Result<Option<(StateDatabase, LogDatabase)>, Error> {
        if let Some(disk) = self.memory_disk(data) {
            let state = StateDatabase::in_memory(disk.open_state(), Steps::default());
            return Ok(Some((state, LogDatabase::in_memory(&*disk, Steps::default()))));
        }
        let budget = Budget::new(INSPECTION_MEMORY_BYTES, INSPECTION_MEMORY_BYTES);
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

    /// Creates both databases in the empty directory `data`. `rows` is as for [`States::open`].
    pub fn create(&self, data: &Path, rows: &'static [&'static str]) -> Result<(LogDatabase, States), Error> {
        if let Some(disk) = self.memory_disk(data) {
            let log = LogDatabase::in_memory(&*disk, Steps::default());
            return Ok((log, States::in_memory(&*disk, Steps::default(), rows)?));
        }
        let budget = Budget::new(CREATION_MEMORY_BYTES, CREATION_MEMORY_BYTES);
        let log = LogDatabase::open(&data.join("raft-log"), &budget, Steps::default())?;
        Ok((
            log,
            States::open(&data.join("state"), &budget, Steps::default(), rows)?,
        ))
    }
}
