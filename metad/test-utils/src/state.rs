//! The in-memory backend of the state and its snapshots.

use super::MemoryDisk;
use bytes::Bytes;
use parking_lot::Mutex;
use std::any::Any;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, Weak};
use ullage_metad_store::Error;
use ullage_metad_store::{Image, SimulatedState, StateWrite};
use ullage_model::store::{Change, Column, Direction, KeyRange, Memory, Read, StoreError, Visit};

/// This Raft row stands for a damaged block. Its value is 1 if a checksum covers the block.
const BAD_BLOCK: &str = "bad block";

/// The state at one instant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MemoryImage {
    rows: Memory,
    raft: BTreeMap<String, Bytes>,
}

/// A serialized row: the column name (`None` for Raft's own rows), the key and the value.
type SerializedRow = (Option<String>, Vec<u8>, Vec<u8>);

impl MemoryImage {
    pub(super) fn downcast(image: Arc<dyn Image>) -> Arc<Self> {
        let image: Arc<dyn Any + Send + Sync> = image;
        image.downcast().expect("the image comes from a MemoryDisk")
    }

    fn apply(&mut self, write: &StateWrite) {
        self.rows.apply(write.changes.iter().cloned());
        for (name, row) in &write.raft {
            self.raft.insert((*name).to_owned(), row.clone());
        }
    }

    /// The inverse of [`Image::to_bytes`].
    pub(super) fn from_bytes(bytes: &[u8]) -> Result<Self, StoreError> {
        let all: Vec<SerializedRow> =
            postcard::from_bytes(bytes).map_err(|error| damaged(&error.to_string()))?;
        let mut image = Self::default();
        for (column, key, row) in all {
            let Some(name) = column else {
                let name = String::from_utf8(key).map_err(|error| damaged(&error.to_string()))?;
                image.raft.insert(name, Bytes::from(row));
                continue;
            };
            let column = Column::ALL.into_iter().find(|column| column.name() == name);
            let column = column.ok_or_else(|| damaged("it has an unknown column"))?;
            image.rows.apply([Change {
                column,
                key: Bytes::from(key),
                value: Some(Bytes::from(row)),
            }]);
        }
        Ok(image)
    }
}

impl Image for MemoryImage {
    fn raft_row(&self, name: &str) -> Option<Bytes> {
        self.raft.get(name).cloned()
    }

    fn verify(&self, path: &Path) -> Result<(), Error> {
        match self.raft_row(BAD_BLOCK).as_deref() {
            Some([1]) => Err(Error::damaged(path, "block checksum mismatch")),
            _ => Ok(()),
        }
    }

    fn to_bytes(&self) -> Result<Vec<u8>, StoreError> {
        let mut all: Vec<SerializedRow> = Vec::new();
        for (name, row) in &self.raft {
            all.push((None, name.as_bytes().to_vec(), row.to_vec()));
        }
        for column in Column::ALL {
            let name = Some(column.name().to_owned());
            self.rows
                .scan(column, &KeyRange::all(), Direction::Forward, &mut |key, row| {
                    all.push((name.clone(), key.to_vec(), row.to_vec()));
                    ControlFlow::Continue(())
                })?;
        }
        postcard::to_vec(&all).map_err(|error| damaged(&error.to_string()))
    }
}

fn damaged(reason: &str) -> StoreError {
    StoreError::Failed {
        column: "a snapshot",
        reason: reason.to_owned(),
    }
}

/// The state on a simulated disk, as a crash would leave it.
#[derive(Clone, Debug, Default)]
pub(super) struct StateDisk {
    flushed: Arc<MemoryImage>,
    snapshot: Option<Arc<MemoryImage>>,
    /// Identifies the current handle. Writes through older handles are ignored.
    handle: u64,
    /// The unflushed state of the last handle.
    live: Weak<Mutex<Arc<MemoryImage>>>,
}

impl MemoryDisk {
    /// Returns the rows that the running node has applied, so that a simulation can compare replicas.
    #[must_use]
    pub fn applied_rows(&self) -> Option<Memory> {
        let live = self.lock().state.live.upgrade()?;
        Some(live.lock().rows.clone())
    }
}

impl StateDisk {
    /// Unflushed data exists only in the node's handle, so invalidating the handle discards it.
    pub(super) fn crash(&mut self) {
        self.handle += 1;
    }

    pub(super) fn restore(&mut self, earlier: &Self) {
        *self = Self {
            handle: self.handle + 1,
            ..earlier.clone()
        };
    }

    pub(super) fn corrupt(&mut self, is_detectable: bool) {
        let block = Bytes::from(vec![u8::from(is_detectable)]);
        Arc::make_mut(&mut self.flushed)
            .raft
            .insert(BAD_BLOCK.to_owned(), block);
    }

    pub(super) fn is_corrupt(&self) -> bool {
        self.flushed.raft.contains_key(BAD_BLOCK)
    }

    pub(super) fn is_snapshot_corrupt(&self) -> bool {
        self.snapshot
            .as_ref()
            .is_some_and(|image| image.raft.contains_key(BAD_BLOCK))
    }
}

/// A node's handle to the state on its disk. A state that was replaced stays readable through its handle.
#[derive(Debug)]
pub(super) struct MemoryState {
    disk: MemoryDisk,
    handle: u64,
    live: Arc<Mutex<Arc<MemoryImage>>>,
}

impl MemoryState {
    /// Opens the state as of the last flush.
    pub(super) fn open(disk: &MemoryDisk) -> Self {
        let mut locked = disk.lock();
        locked.state.handle += 1;
        let live = Arc::new(Mutex::new(Arc::clone(&locked.state.flushed)));
        locked.state.live = Arc::downgrade(&live);
        Self {
            disk: disk.clone(),
            handle: locked.state.handle,
            live,
        }
    }

    /// Returns the durable snapshot.
    pub(super) fn snapshot(disk: &MemoryDisk) -> Option<Arc<MemoryImage>> {
        disk.lock().state.snapshot.clone()
    }

    /// Makes `snapshot` the durable snapshot.
    pub(super) fn publish(disk: &MemoryDisk, snapshot: &Arc<MemoryImage>) {
        disk.lock().state.snapshot = Some(Arc::clone(snapshot));
    }

    /// Replaces the state and the snapshot in one durable step.
    pub(super) fn install(disk: &MemoryDisk, snapshot: &Arc<MemoryImage>) -> Self {
        {
            let mut disk = disk.lock();
            disk.state.snapshot = Some(Arc::clone(snapshot));
            disk.state.flushed = Arc::clone(snapshot);
        }
        Self::open(disk)
    }
}

impl SimulatedState for MemoryState {
    fn image(&self) -> Arc<dyn Image> {
        self.live.lock().clone()
    }

    fn write(&self, write: &StateWrite) {
        Arc::make_mut(&mut self.live.lock()).apply(write);
        let flushes = {
            let mut disk = self.disk.lock();
            let one_in = disk.behaviour.flush_one_in;
            one_in > 0 && disk.next_random().is_multiple_of(one_in)
        };
        if flushes {
            self.flush();
        }
    }

    fn flush(&self) {
        let mut live = self.live.lock();
        let mut disk = self.disk.lock();
        if disk.state.handle == self.handle {
            // A flush does not rewrite existing files.
            if let Some(block) = disk.state.flushed.raft_row(BAD_BLOCK) {
                Arc::make_mut(&mut live).raft.insert(BAD_BLOCK.to_owned(), block);
            }
            disk.state.flushed = Arc::clone(&live);
        }
    }
}

impl Read for MemoryImage {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.rows.get(column, key)
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.rows.scan(column, range, direction, visit)
    }
}
