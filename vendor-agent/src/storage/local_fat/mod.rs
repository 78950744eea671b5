//! The local FAT, which maps each piece of each copy to its location on this vendor's devices. It is an index
//! over the records in the segments, and is rebuilt from them if it is lost. It never decides what is stored
//! or deleted.
//!
//! The index is a RocksDB without a write-ahead log. All rows are in one column family, so a crash leaves a
//! prefix of the batches that were written. Each batch records the device position up to which the index is
//! complete, and startup replays the segments from there.

mod apply;
mod disk;
#[cfg(test)]
mod golden;
mod replay;
pub mod rows;
mod segments;
mod store;

pub use apply::IndexUpdate;
pub use store::{IndexBackend, MemoryIndex};

use crate::error::AgentError;
use crate::storage::device::record::ClosedState;
use crate::storage::device::{Position, Wait};
use disk::Disk;
use parking_lot::Mutex;
use rocksdb::{Cache, WriteBufferManager};
use rows::{
    ClosedRow, PieceRow, PositionRow, SegmentRow, TombstoneRow, copy_prefix, device_key, lease_key,
    parse_copy_key, segment_key,
};
use segments::DeviceSegments;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use store::{Batch, Store, Walk};
use ullage_model::codec::decode;
use ullage_model::ids::{CopyId, DeviceId, LeaseId};

/// Memory that the RocksDB instances of one process share.
#[derive(Clone)]
pub struct IndexMemory {
    /// The block cache.
    pub cache: Cache,
    /// Limits the memory for unflushed rows.
    pub write_buffers: WriteBufferManager,
}

impl IndexMemory {
    /// Creates a memory budget for one agent. `bytes` covers both the block cache and unflushed rows.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        let cache = Cache::new_lru_cache(bytes);
        let write_buffers =
            WriteBufferManager::new_write_buffer_manager_with_cache(bytes / 2, false, cache.clone());
        Self { cache, write_buffers }
    }
}

/// All rows of the local FAT for one copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyEntry {
    pub copy: CopyId,
    /// The pieces with their first frames, sorted by first frame.
    pub pieces: Vec<(u32, PieceRow)>,
    /// The tombstones, with the devices that store them.
    pub tombstones: Vec<(DeviceId, TombstoneRow)>,
    /// The devices that record a decision to keep the copy.
    pub kept: Vec<DeviceId>,
}

impl CopyEntry {
    /// Returns whether all pieces are present and no deletion has started.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.tombstones.is_empty()
            && self
                .pieces
                .first()
                .is_some_and(|(_, piece)| usize::from(piece.pieces) == self.pieces.len())
    }

    /// Returns whether only keep marks remain of the copy. The first release could leave such marks behind.
    fn has_only_keep_marks(&self) -> bool {
        self.pieces.is_empty() && self.tombstones.is_empty()
    }

    /// Returns the total size of the copy's records.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|(_, piece)| u64::from(piece.bytes)).sum()
    }
}

/// An error from a lookup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// The rows are not in memory and the caller must not block.
    #[error("the local FAT lookup would block on disk I/O")]
    WouldWait,
    /// The index failed.
    #[error("local FAT index: {0}")]
    Failed(String),
}

impl From<LookupError> for AgentError {
    fn from(error: LookupError) -> Self {
        AgentError::Index(match error {
            LookupError::Failed(cause) => cause,
            LookupError::WouldWait => error.to_string(),
        })
    }
}

impl From<rocksdb::Error> for LookupError {
    fn from(error: rocksdb::Error) -> Self {
        match error.kind() {
            rocksdb::ErrorKind::Incomplete => Self::WouldWait,
            _ => Self::Failed(error.into_string()),
        }
    }
}

impl From<rocksdb::Error> for AgentError {
    fn from(error: rocksdb::Error) -> Self {
        AgentError::Index(error.into_string())
    }
}

/// The index. Calls may block, except for lookups with [`Wait::Never`].
pub struct LocalFat {
    rows: Store,
    /// Held while a batch that depends on existing rows is built and written, including any disk reads. It is
    /// acquired before the other locks, and only where the caller may block.
    write_lock: Mutex<()>,
    /// The needed bytes of each segment. Never held during a read.
    segments: Mutex<BTreeMap<DeviceId, DeviceSegments>>,
    /// The leases whose copies have not all been evaluated, each with the number of batches that added pieces
    /// under it. Held only briefly, so that async callers may lock it.
    unevaluated: Mutex<BTreeMap<LeaseId, u64>>,
    /// See [`LocalFat::take_damaged_devices`].
    damaged_devices: Mutex<BTreeSet<DeviceId>>,
    replay_progress: Mutex<Option<replay::Progress>>,
}

impl LocalFat {
    /// Opens the index at `path`, or creates a new one. A corrupt index is discarded, because it can be
    /// rebuilt from the segments. `memory` is its memory budget, unless `backend` selects shared memory or an
    /// in-memory index.
    ///
    /// # Errors
    /// Fails if the files cannot be used.
    pub fn open(path: &Path, backend: &IndexBackend, memory: usize) -> Result<Self, AgentError> {
        let rows = match backend {
            IndexBackend::OnDisk => Store::on_disk(path, &IndexMemory::new(memory))?,
            IndexBackend::SharedMemory(shared) => Store::on_disk(path, shared)?,
            IndexBackend::SharedCache(cache) => Store::with_shared_cache(path, cache)?,
            IndexBackend::InMemory(memory) => Store::Memory(memory.clone()),
        };
        let fat = Self {
            rows,
            write_lock: Mutex::default(),
            segments: Mutex::default(),
            unevaluated: Mutex::default(),
            damaged_devices: Mutex::default(),
            replay_progress: Mutex::default(),
        };
        fat.load()?;
        Ok(fat)
    }

    fn load(&self) -> Result<(), AgentError> {
        let mut segments = self.segments.lock();
        let mut unevaluated = self.unevaluated.lock();
        let mut unreadable = 0;
        self.each_row(b"s", |key, row| {
            match (
                number32(key.get(1..5)),
                number64(key.get(5..13)),
                decode::<SegmentRow>(row).ok(),
            ) {
                (Some(device), Some(segment), Some(row)) => {
                    segments.entry(DeviceId(device)).or_default().insert(segment, row);
                }
                _ => unreadable += 1,
            }
        })?;
        if unreadable > 0 {
            // Skipping these rows is not safe, because a segment without a row is treated as containing
            // nothing needed.
            return Err(AgentError::Index(format!(
                "{unreadable} segment rows cannot be decoded; delete the index directory to rebuild the index"
            )));
        }
        self.each_row(b"l", |key, _| {
            if let Some(lease) = number64(key.get(1..9)) {
                unevaluated.insert(LeaseId(lease), 0);
            }
        })
    }

    fn each_row(&self, prefix: &[u8], mut each: impl FnMut(&[u8], &[u8])) -> Result<(), AgentError> {
        let walked = self.rows.walk(prefix, Walk::Ordered, |key, row| {
            let has_prefix = key.starts_with(prefix);
            if has_prefix {
                each(key, row);
            }
            Ok(has_prefix)
        });
        Ok(walked?)
    }

    /// Returns the error if the index has turned out to be damaged since it was opened.
    pub(crate) fn damage(&self) -> Option<String> {
        self.rows.disk()?.damage()
    }

    /// Returns the devices on which a replay has found damaged records since the last call.
    pub(crate) fn take_damaged_devices(&self) -> BTreeSet<DeviceId> {
        std::mem::take(&mut self.damaged_devices.lock())
    }

    /// Returns the position up to which the records of `device` are indexed.
    pub fn position(&self, device: DeviceId) -> Result<Option<Position>, AgentError> {
        let row = self.rows.get(&device_key(b'm', device))?;
        Ok(row
            .and_then(|row| decode::<PositionRow>(&row).ok())
            .map(|row| Position {
                segment: row.segment,
                offset: row.offset,
            }))
    }

    /// Returns the entry for `copy`, or `None` if it has no rows.
    ///
    /// # Errors
    /// Fails if the index fails, or if it would have to read from disk and `wait` forbids that.
    pub fn lookup(&self, copy: CopyId, wait: Wait) -> Result<Option<CopyEntry>, LookupError> {
        let mut entry = None;
        self.rows.walk(&copy_prefix(copy), Walk::Copy(wait), |key, row| {
            add_row(entry.get_or_insert_with(|| empty(copy)), key, row)?;
            Ok(true)
        })?;
        Ok(entry)
    }

    /// Returns at most `limit` copies after `after`, ordered by id (placement lease first).
    pub fn list(&self, after: Option<CopyId>, limit: usize) -> Result<Vec<CopyEntry>, AgentError> {
        self.list_from(&after.map_or_else(|| b"c".to_vec(), key_after), limit, |_| true)
    }

    /// Returns at most `limit` copies after `after` that were placed under `lease`.
    pub fn list_lease(
        &self,
        lease: LeaseId,
        after: Option<CopyId>,
        limit: usize,
    ) -> Result<Vec<CopyEntry>, AgentError> {
        let first = CopyId {
            lease,
            ..CopyId::default()
        };
        let key = after.map_or_else(|| copy_prefix(first).to_vec(), key_after);
        self.list_from(&key, limit, |copy| copy.lease == lease)
    }

    fn list_from(
        &self,
        key: &[u8],
        limit: usize,
        filter: impl Fn(CopyId) -> bool,
    ) -> Result<Vec<CopyEntry>, AgentError> {
        let mut entries: Vec<CopyEntry> = Vec::new();
        self.rows.walk(key, Walk::Ordered, |key, row| {
            let Some((copy, _, _)) = parse_copy_key(key).filter(|(copy, _, _)| filter(*copy)) else {
                return Ok(false);
            };
            if entries.last().is_none_or(|entry| entry.copy != copy) {
                entries.pop_if(|entry| entry.has_only_keep_marks());
                if entries.len() == limit {
                    return Ok(false);
                }
                entries.push(empty(copy));
            }
            if let Some(entry) = entries.last_mut() {
                add_row(entry, key, row)?;
            }
            Ok(true)
        })?;
        entries.pop_if(|entry| entry.has_only_keep_marks());
        Ok(entries)
    }

    /// Returns the leases whose copies have not all been evaluated, in order.
    #[must_use]
    pub fn unevaluated(&self) -> Vec<LeaseId> {
        self.unevaluated.lock().keys().copied().collect()
    }

    /// Returns whether copies under `lease` may still need to be evaluated.
    #[must_use]
    pub fn is_unevaluated(&self, lease: LeaseId) -> bool {
        self.unevaluated.lock().contains_key(&lease)
    }

    /// Returns the number of batches that have added pieces under `lease` since it was marked as evaluated or
    /// the index was opened.
    #[must_use]
    pub fn arrivals(&self, lease: LeaseId) -> u64 {
        self.unevaluated.lock().get(&lease).copied().unwrap_or_default()
    }

    /// Records that all copies under `lease` have been evaluated. `arrivals` must have been read before the
    /// copies were listed. Returns false if the replay of a device has added more in the meantime, because
    /// the listing may have missed them.
    pub fn mark_evaluated(&self, lease: LeaseId, arrivals: u64) -> Result<bool, AgentError> {
        let _guard = self.write_lock.lock();
        if self.arrivals(lease) != arrivals {
            return Ok(false);
        }
        self.unevaluated.lock().remove(&lease);
        let mut batch = Batch::default();
        batch.delete(lease_key(lease));
        self.rows.write(batch)?;
        Ok(true)
    }

    /// Returns the union of the closed leases that the devices have recorded.
    pub fn closed(&self) -> Result<ClosedState, AgentError> {
        let mut state = ClosedState::default();
        self.each_row(b"x", |_, row| {
            if let Ok(row) = decode::<ClosedRow>(row) {
                state.merge(&row.state);
            }
        })?;
        Ok(state)
    }

    /// Returns the newest record of closed leases on `device`.
    pub fn closed_row(&self, device: DeviceId) -> Result<Option<ClosedRow>, AgentError> {
        Ok(self
            .rows
            .get(&device_key(b'x', device))?
            .and_then(|row| decode(&row).ok()))
    }

    /// Deletes the row of a segment that was removed.
    pub fn forget_segment(&self, device: DeviceId, segment: u64) -> Result<(), AgentError> {
        let _guard = self.write_lock.lock();
        let mut rows = self.segments.lock();
        rows.entry(device).or_default().remove(segment);
        let mut batch = Batch::default();
        batch.delete(segment_key(device, segment));
        self.rows.write(batch)
    }

    /// Flushes the index to disk, so that startup has little to replay. If that fails, the index becomes
    /// degraded.
    pub fn flush(&self) {
        self.rows.flush();
    }

    /// Returns whether the index cannot be written to disk, so that changes are kept in memory. No new pieces
    /// should be stored in that state.
    #[must_use]
    pub fn is_degraded(&self) -> bool {
        self.rows.disk().is_some_and(Disk::is_degraded)
    }

    /// Returns whether a degraded index holds so many changes in memory that no more records may be written.
    #[must_use]
    pub fn is_backlogged(&self) -> bool {
        self.rows.disk().is_some_and(Disk::is_backlogged)
    }

    /// Tries to write a degraded index to disk.
    ///
    /// # Errors
    /// Fails if it still cannot be written.
    pub fn recover(&self) -> Result<(), AgentError> {
        let _guard = self.write_lock.lock();
        let degraded = self.rows.disk().filter(|disk| disk.is_degraded());
        degraded.map_or(Ok(()), Disk::recover)
    }
}

/// Returns a key that sorts after all rows of `copy`, and before those of the next copy.
fn key_after(copy: CopyId) -> Vec<u8> {
    [&copy_prefix(copy)[..], &[0xff; 6][..]].concat()
}

fn empty(copy: CopyId) -> CopyEntry {
    CopyEntry {
        copy,
        pieces: Vec::new(),
        tombstones: Vec::new(),
        kept: Vec::new(),
    }
}

fn add_row(entry: &mut CopyEntry, key: &[u8], row: &[u8]) -> Result<(), LookupError> {
    let copy = entry.copy;
    let decode_error = |error| LookupError::Failed(format!("cannot decode a row of {copy}: {error}"));
    match parse_copy_key(key) {
        Some((_, b'p', first_frame)) => {
            let row = decode(row).map_err(decode_error)?;
            entry.pieces.push((first_frame, row));
        }
        Some((_, b'e', device)) => {
            let row = decode(row).map_err(decode_error)?;
            entry.tombstones.push((DeviceId(device), row));
        }
        Some((_, b'k', device)) => entry.kept.push(DeviceId(device)),
        _ => {
            let unknown = format!("a row of {copy} has an unknown kind");
            return Err(LookupError::Failed(unknown));
        }
    }
    Ok(())
}

fn number32(bytes: Option<&[u8]>) -> Option<u32> {
    Some(u32::from_be_bytes(bytes?.try_into().ok()?))
}

fn number64(bytes: Option<&[u8]>) -> Option<u64> {
    Some(u64::from_be_bytes(bytes?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_queries_do_not_block_while_batch_is_written() {
        let temp_dir = tempfile::tempdir().unwrap();
        let fat = LocalFat::open(temp_dir.path(), &IndexBackend::OnDisk, 1 << 20).unwrap();
        let _guard = fat.write_lock.lock();
        assert!(!fat.is_unevaluated(LeaseId(1)));
        assert!(fat.unevaluated().is_empty());
        assert_eq!(fat.live_bytes(DeviceId(0)), 0);
    }
}
