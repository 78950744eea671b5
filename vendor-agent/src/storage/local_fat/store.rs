//! The key-value store behind the index: an ordered map from keys to rows, in RocksDB or, for simulations, in
//! memory. It does not interpret the rows.

use super::disk::{Changes, Disk};
use super::{IndexMemory, LookupError};
use crate::error::AgentError;
use crate::storage::device::Wait;
use crate::storage::local_fat::rows::COPY_PREFIX;
use parking_lot::Mutex;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, Options, ReadOptions, ReadTier, SliceTransform,
    WriteBufferManager,
};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use ullage_files::file_system;

/// The write buffer of each index with [`IndexBackend::SharedCache`].
const SMALL_WRITE_BUFFER_BYTES: usize = 2 * 1024 * 1024;
/// Its first level is smaller in proportion, because every few flushes rewrite that level.
const SMALL_BASE_LEVEL_BYTES: u64 = 32 * 1024 * 1024;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// Selects the store for an index.
#[derive(Clone, Default)]
pub enum IndexBackend {
    /// A RocksDB in the agent's data directory, with its own memory budget.
    #[default]
    OnDisk,
    /// A RocksDB in the agent's data directory, with a memory budget that the whole process shares.
    SharedMemory(IndexMemory),
    /// The same for any number of agents, whose small write buffers are charged to one cache.
    SharedCache(Cache),
    InMemory(MemoryIndex),
}

impl IndexBackend {
    /// Returns the backend for agents that have `bytes` together.
    pub(crate) fn shared(self, bytes: usize) -> Self {
        match self {
            Self::OnDisk => Self::SharedCache(Cache::new_lru_cache(bytes)),
            other => other,
        }
    }
}

/// An in-memory index that outlives the agent that uses it, as a disk would. Clones share the same rows.
#[derive(Clone, Default)]
pub struct MemoryIndex(Arc<Mutex<MemoryRows>>);

#[derive(Default)]
struct MemoryRows {
    live: Rows,
    flushed: Rows,
}

impl MemoryIndex {
    /// Discards unflushed rows, as a crash would. A replay of the segments restores them.
    pub fn crash(&self) {
        let mut rows = self.0.lock();
        rows.live = rows.flushed.clone();
    }

    /// Returns an independent index with the flushed rows, like a snapshot of the disk.
    #[must_use]
    pub fn snapshot(&self) -> Self {
        let flushed = self.0.lock().flushed.clone();
        let live = flushed.clone();
        Self(Arc::new(Mutex::new(MemoryRows { live, flushed })))
    }
}

/// Changes that are applied atomically. `None` deletes a row.
#[derive(Default)]
pub(super) struct Batch(Changes);

impl Batch {
    pub(super) fn put(&mut self, key: impl AsRef<[u8]>, row: impl Into<Vec<u8>>) {
        self.0.insert(key.as_ref().to_vec(), Some(row.into()));
    }

    pub(super) fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.0.insert(key.as_ref().to_vec(), None);
    }

    /// Returns the changes to the rows whose keys start with `prefix`.
    pub(super) fn with_prefix<'a>(
        &'a self,
        prefix: &'a [u8],
    ) -> impl Iterator<Item = (&'a Vec<u8>, &'a Option<Vec<u8>>)> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let changes = self.0.range::<[u8], _>(from);
        changes.take_while(move |(key, _)| key.starts_with(prefix))
    }
}

/// Selects the rows to iterate over, and whether the iteration may block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Walk {
    /// All rows starting at the key. May block on disk I/O.
    Ordered,
    /// The rows that have the same copy prefix as the key.
    Copy(Wait),
}

pub(super) enum Store {
    Rocks(Box<Disk>),
    Memory(MemoryIndex),
}

impl Store {
    /// Opens the RocksDB at `path`, or creates a new one. A corrupt one is discarded, because it can be
    /// rebuilt from the segments.
    pub(super) fn on_disk(path: &Path, memory: &IndexMemory) -> Result<Self, AgentError> {
        Ok(Self::Rocks(Box::new(Disk::open(path, options(memory, path)?)?)))
    }

    /// Like [`Store::on_disk`]. The write buffers have no common limit, because RocksDB flushes only the database that is being
    /// written: once a dozen idle ones had used up that limit, it would flush after every write.
    pub(super) fn with_shared_cache(path: &Path, cache: &Cache) -> Result<Self, AgentError> {
        let memory = IndexMemory {
            cache: cache.clone(),
            write_buffers: WriteBufferManager::new_write_buffer_manager_with_cache(0, false, cache.clone()),
        };
        let mut options = options(&memory, path)?;
        options.set_write_buffer_size(SMALL_WRITE_BUFFER_BYTES);
        options.set_max_bytes_for_level_base(SMALL_BASE_LEVEL_BYTES);
        Ok(Self::Rocks(Box::new(Disk::open(path, options)?)))
    }

    /// Returns the RocksDB, or `None` if the rows are in memory.
    pub(super) fn disk(&self) -> Option<&Disk> {
        match self {
            Self::Rocks(disk) => Some(disk),
            Self::Memory(_) => None,
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, AgentError> {
        match self {
            Self::Rocks(disk) => disk.get(key),
            Self::Memory(memory) => Ok(memory.0.lock().live.get(key).cloned()),
        }
    }

    /// Passes the rows starting at `from` to `each`, in key order, until it returns false.
    pub(super) fn walk(
        &self,
        from: &[u8],
        walk: Walk,
        mut each: impl FnMut(&[u8], &[u8]) -> Result<bool, LookupError>,
    ) -> Result<(), LookupError> {
        let prefix = match walk {
            Walk::Ordered => &[],
            Walk::Copy(_) => from.get(..COPY_PREFIX).unwrap_or(from),
        };
        match self {
            Self::Rocks(disk) => {
                let may_wait = walk != Walk::Copy(Wait::Never);
                disk.walk(from, read_options(walk), may_wait, |key, row| {
                    Ok(key.starts_with(prefix) && each(key, row)?)
                })
            }
            Self::Memory(memory) => {
                let rows = memory.0.lock();
                for (key, row) in rows.live.range(from.to_vec()..) {
                    if !key.starts_with(prefix) || !each(key, row)? {
                        break;
                    }
                }
                Ok(())
            }
        }
    }

    /// Applies all changes of a batch. They survive a machine crash only after the next flush.
    pub(super) fn write(&self, batch: Batch) -> Result<(), AgentError> {
        match self {
            Self::Rocks(disk) => disk.write(batch.0),
            Self::Memory(memory) => {
                let mut rows = memory.0.lock();
                for (key, row) in batch.0 {
                    match row {
                        Some(row) => rows.live.insert(key, row),
                        None => rows.live.remove(&key),
                    };
                }
                Ok(())
            }
        }
    }

    pub(super) fn flush(&self) {
        match self {
            Self::Rocks(disk) => disk.flush(),
            Self::Memory(memory) => {
                let mut rows = memory.0.lock();
                rows.flushed = rows.live.clone();
            }
        }
    }
}

fn options(memory: &IndexMemory, path: &Path) -> Result<Options, AgentError> {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&memory.cache);
    table.set_bloom_filter(10.0, false);
    table.set_whole_key_filtering(false);
    table.set_cache_index_and_filter_blocks(true);
    // The whole filter of a table with a million copies is larger than a shard of the cache, so every lookup would read it again.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    let mut options = Options::default();
    // Btrfs does not free preallocated space when RocksDB truncates a file.
    let magic = file_system::magic(path).map_err(AgentError::file("query the file system of", path))?;
    if !file_system::frees_single_blocks(magic) {
        options = options
            .get_options_from_string("allow_fallocate=false")
            .map_err(|error| AgentError::Index(error.to_string()))?;
    }
    options.create_if_missing(true);
    options.set_block_based_table_factory(&table);
    options.set_prefix_extractor(SliceTransform::create_fixed_prefix(COPY_PREFIX));
    options.set_memtable_prefix_bloom_ratio(0.1);
    options.set_write_buffer_manager(&memory.write_buffers);
    options.set_write_buffer_size(16 * 1024 * 1024);
    options.set_max_background_jobs(2);
    options.set_keep_log_file_num(2);
    // Statistics in the log would wake the disk every ten minutes.
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_compression_type(rocksdb::DBCompressionType::Lz4);
    Ok(options)
}

fn read_options(walk: Walk) -> ReadOptions {
    let mut options = ReadOptions::default();
    match walk {
        Walk::Ordered => options.set_total_order_seek(true),
        Walk::Copy(wait) => {
            options.set_prefix_same_as_start(true);
            if wait == Wait::Never {
                options.set_read_tier(ReadTier::BlockCache);
            }
        }
    }
    options
}

#[cfg(test)]
mod tests {
    use super::{Batch, IndexMemory, MemoryIndex, Store, Walk};
    use crate::storage::device::Wait;

    fn bytes_read_by_this_thread() -> u64 {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        let bytes = counters.lines().find_map(|line| line.strip_prefix("rchar: "));
        bytes.unwrap().parse().unwrap()
    }

    fn keys(store: &Store, from: &[u8], walk: Walk) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        store
            .walk(from, walk, |key, _| {
                keys.push(key.to_vec());
                Ok(keys.len() < 3)
            })
            .unwrap();
        keys
    }

    #[test]
    fn rocksdb_and_memory_stores_return_same_results() {
        let temp_dir = tempfile::tempdir().unwrap();
        let stores = [
            Store::on_disk(temp_dir.path(), &IndexMemory::new(1 << 20)).unwrap(),
            Store::Memory(MemoryIndex::default()),
        ];
        let key = |copy: u8, tail: u8| [vec![b'c'; 20], vec![copy, tail]].concat();
        for store in &stores {
            let mut batch = Batch::default();
            for copy in 1..4 {
                batch.put(key(copy, 1), [copy]);
                batch.put(key(copy, 2), []);
            }
            batch.delete(key(2, 2));
            store.write(batch).unwrap();
        }
        let results = |store: &Store| {
            (
                store.get(&key(1, 1)).unwrap(),
                store.get(&key(2, 2)).unwrap(),
                keys(store, &key(1, 2), Walk::Ordered),
                keys(store, &key(2, 0)[..21], Walk::Copy(Wait::ForMedium)),
                keys(store, &key(3, 0)[..21], Walk::Copy(Wait::Never)),
                keys(store, b"d", Walk::Ordered),
            )
        };
        assert_eq!(results(&stores[0]), results(&stores[1]));
        assert_eq!(results(&stores[1]).2, [key(1, 2), key(2, 1), key(3, 1)]);
        assert_eq!(results(&stores[1]).3, [key(2, 1)]);
    }

    #[test]
    fn lookup_in_an_index_larger_than_the_cache_reads_a_few_blocks() {
        const COPIES: u32 = 600_000;
        const LOOKUPS: u32 = 1000;
        let temp_dir = tempfile::tempdir().unwrap();
        let key = |copy: u32, tail: &[u8]| [&[b'c'; 17][..], &copy.to_be_bytes(), tail].concat();
        let store = Store::on_disk(temp_dir.path(), &IndexMemory::new(256 << 20)).unwrap();
        for first in (0..COPIES).step_by(1000) {
            let mut batch = Batch::default();
            (first..first + 1000).for_each(|copy| batch.put(key(2 * copy, &[1]), []));
            store.write(batch).unwrap();
        }
        drop(store);
        // Only the filters of the first level are pinned, so the rows are moved below it.
        let options = super::options(&IndexMemory::new(256 << 20), temp_dir.path()).unwrap();
        let db = rocksdb::DB::open(&options, temp_dir.path()).unwrap();
        db.compact_range::<&[u8], &[u8]>(None, None);
        drop(db);

        let store = Store::on_disk(temp_dir.path(), &IndexMemory::new(256 << 10)).unwrap();
        let before = bytes_read_by_this_thread();
        for copy in (0..COPIES).step_by((COPIES / LOOKUPS) as usize) {
            let rows = |copy| keys(&store, &key(copy, &[]), Walk::Copy(Wait::ForMedium));
            assert_eq!(rows(2 * copy), [key(2 * copy, &[1])]);
            assert!(rows(2 * copy + 1).is_empty());
        }
        let bytes_per_lookup = (bytes_read_by_this_thread() - before) / u64::from(2 * LOOKUPS);
        assert!((1..65_536).contains(&bytes_per_lookup), "{bytes_per_lookup}");

        // A filter is split at arbitrary keys, and must not hide a copy at either side of a split.
        let is_found = |copy: u32| keys(&store, &key(2 * copy, &[]), Walk::Copy(Wait::ForMedium)).len() == 1;
        assert!((0..20_000).all(is_found));
    }

    #[test]
    fn crash_loses_unflushed_rows() {
        let memory = MemoryIndex::default();
        let store = Store::Memory(memory.clone());
        let put = |key: &[u8]| {
            let mut batch = Batch::default();
            batch.put(key, []);
            store.write(batch).unwrap();
        };
        put(b"a");
        store.flush();
        put(b"b");
        memory.crash();
        assert_eq!(keys(&store, b"", Walk::Ordered), [b"a"]);
    }
}
