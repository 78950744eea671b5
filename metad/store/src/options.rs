//! RocksDB options for the databases' use of memory and disk.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, DBRecoveryMode,
    DataBlockIndexType, LogLevel, Options, WriteBufferManager,
};
use rustix::process::{Resource, getrlimit};
use std::path::Path;
use ullage_files::file_system;
use ullage_model::store::Column;

/// The log's memtable is switched and flushed to an SST file at this size.
const LOG_WRITE_BUFFER_BYTES: usize = 16 * 1024 * 1024;
/// Memtable size of each state column. The shared write buffer manager limits their sum.
const STATE_WRITE_BUFFER_BYTES: usize = 32 * 1024 * 1024;
/// Number of LSM levels per column.
const LEVELS: usize = 7;
/// Numbers of L0 files at which a column of user keys is compacted, at which writes are slowed, and at which
/// they are stopped. For this and the next two values, see docs/internals/decisions/performance.md.
const L0_FILE_TRIGGERS: FileTriggers = FileTriggers {
    compacted: 8,
    slowed: 32,
    stopped: 48,
};
struct FileTriggers {
    compacted: i32,
    slowed: i32,
    stopped: i32,
}
/// The size ratio between consecutive levels of such a column.
const LEVEL_GROWTH: f64 = 5.0;
/// Maximum size of the base level, into which L0 files are compacted. It is about their total size.
const BASE_LEVEL_BYTES: u64 = 192 * 1024 * 1024;
/// A memtable's allocation unit. It is small because each of about twenty columns holds at least one.
const ARENA_BYTES: usize = 128 * 1024;
/// Inline payloads of at least this size are stored in blob files. For smaller ones, the pointer would cost
/// as much as the payload.
const MIN_BLOB_BYTES: u64 = 512;
/// A blob file is closed at this size.
const BLOB_FILE_BYTES: u64 = 64 * 1024 * 1024;
/// A compaction rewrites the live payloads in this fraction of the blob files, oldest first.
pub(super) const BLOB_AGE_CUTOFF: f64 = 0.25;
/// Keys per bucket in a data block's hash index.
const BLOCK_HASH_RATIO: f64 = 0.75;
/// The fraction of a memtable's size that its Bloom filter uses: about ten bits for each of half a million
/// keys.
const MEMTABLE_FILTER_RATIO: f64 = 0.02;
/// The size of the sliding window in which an SST file's tombstones are counted.
const DELETION_WINDOW_ENTRIES: usize = 4096;
/// This many tombstones in one window mark the file for compaction, so that scans do not have to skip over
/// them.
const DELETION_TRIGGER_ENTRIES: usize = 3072;
/// This fraction of tombstones in a whole file also marks it. Overwritten rows leave one tombstone each,
/// which makes up half of a file.
const DELETION_RATIO: f64 = 0.75;
/// An SST file that was not compacted for any other reason is compacted after this long, which rewrites the
/// whole state.
const PERIODIC_COMPACTION_SECONDS: u64 = 30 * 24 * 3600;
/// The same for inline payloads. Only compaction frees their blob files, and their total size is limited.
const INLINE_COMPACTION_SECONDS: u64 = 24 * 3600;
/// Compaction splits its output into files of this size.
const TABLE_FILE_BYTES: u64 = 64 * 1024 * 1024;
/// Every snapshot copies and reads the manifest, which is a log of all flushes and compactions. It is
/// rewritten at this size, unless the list of live files needs more.
const MANIFEST_BYTES: usize = 1024 * 1024;
/// The minimum and maximum number of SST files that the state keeps open.
const OPEN_FILES: Bounds = Bounds {
    min: 512,
    max: 65_536,
};
struct Bounds {
    min: i32,
    max: i32,
}
/// The minimum and maximum number of concurrent flushes and compactions.
const BACKGROUND_JOBS: Bounds = Bounds { min: 3, max: 16 };
/// The column family that holds Raft's own rows in the state database.
pub(super) const RAFT_COLUMN: &str = "raft";
/// The column family that holds the vote, commit and purge markers in the log database.
pub(super) const MARKS_COLUMN: &str = "marks";

/// Memory that all databases of one process share.
#[derive(Clone, derive_more::Debug)]
#[debug("Budget {{ cache_bytes: {}, write_buffer_bytes: {} }}", self.cache_bytes(), self.write_buffer_bytes())]
pub struct Budget {
    cache: Cache,
    write_buffers: WriteBufferManager,
    recent_bytes: usize,
}

impl Budget {
    /// Creates a budget with a block cache and a memtable limit, both in bytes, and no cache for recent rows.
    #[must_use]
    pub fn new(cache_bytes: usize, write_buffer_bytes: usize) -> Self {
        Self::shared(
            Cache::new_hyper_clock_cache(cache_bytes, 0),
            WriteBufferManager::new_write_buffer_manager(write_buffer_bytes, false),
        )
    }

    /// Shares the cache and write buffer manager of another service in this process.
    #[must_use]
    pub fn shared(cache: Cache, write_buffers: WriteBufferManager) -> Self {
        Self {
            cache,
            write_buffers,
            recent_bytes: 0,
        }
    }

    /// Adds a cache of `bytes` for recently written rows.
    #[must_use]
    pub fn with_recent_rows(self, bytes: usize) -> Self {
        Self {
            recent_bytes: bytes,
            ..self
        }
    }

    /// Returns a budget with the same block cache, and a separate limit for its memtables.
    pub(super) fn with_own_write_buffers(&self, bytes: usize) -> Self {
        Self::shared(
            self.cache.clone(),
            WriteBufferManager::new_write_buffer_manager(bytes, false),
        )
    }

    /// Returns the size limit of the cache of recently written rows.
    #[must_use]
    pub fn recent_bytes(&self) -> usize {
        self.recent_bytes
    }

    /// Returns the current size of the memtables.
    #[must_use]
    pub fn write_buffer_bytes(&self) -> usize {
        self.write_buffers.get_usage()
    }

    pub(super) fn write_buffer_limit(&self) -> usize {
        self.write_buffers.get_buffer_size()
    }

    /// Returns the current size of the block cache.
    #[must_use]
    pub fn cache_bytes(&self) -> usize {
        self.cache.get_usage()
    }
}

/// Adapts `options` to the file system of `path`. Btrfs does not free preallocated space when RocksDB truncates a file.
pub(super) fn for_path(mut options: Options, path: &Path) -> Result<Options, rocksdb::Error> {
    // If the path cannot be inspected, opening the database reports that.
    match file_system::magic(path) {
        Ok(magic) if !file_system::frees_single_blocks(magic) => {
            options.get_options_from_string("allow_fallocate=false")
        }
        _ => Ok(options),
    }
}

fn database(budget: &Budget) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_write_buffer_manager(&budget.write_buffers);
    options.set_max_background_jobs(2);
    options.set_max_open_files(OPEN_FILES.min);
    options.set_max_manifest_file_size(MANIFEST_BYTES);
    // Otherwise the reader that last used an obsolete file deletes it, and that reader may be applying the log.
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_skip_stats_update_on_db_open(true);
    options.set_bytes_per_sync(1024 * 1024);
    options.set_log_level(LogLevel::Warn);
    options.set_max_log_file_size(1024 * 1024);
    options.set_keep_log_file_num(2);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options
}

/// Returns the table options for columns that are read by key range.
fn table_options(budget: &Budget) -> BlockBasedOptions {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&budget.cache);
    blocks.set_block_size(8 * 1024);
    blocks.set_format_version(5);
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_cache_index_and_filter_blocks_with_high_priority(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    blocks
}

/// Returns the table options for columns that are also read by key.
fn lookup_table_options(budget: &Budget) -> BlockBasedOptions {
    let mut blocks = table_options(budget);
    blocks.set_bloom_filter(10.0, false);
    // A hash index in each block avoids most of the binary search.
    blocks.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);
    blocks.set_data_block_hash_ratio(BLOCK_HASH_RATIO);
    blocks
}

/// Returns the table options for columns that grow with the number of objects. Their filters and indexes may
/// outgrow the cache. They are partitioned, so that a miss reads 4 KiB instead of a file's whole filter.
fn large_table_options(budget: &Budget) -> BlockBasedOptions {
    let mut blocks = lookup_table_options(budget);
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_pin_top_level_index_and_filter(true);
    blocks
}

fn column(budget: &Budget, write_buffer_bytes: usize) -> Options {
    let mut options = Options::default();
    options.set_block_based_table_factory(&lookup_table_options(budget));
    options.set_compression_type(DBCompressionType::Lz4);
    // L0 is not compressed, because freshly flushed data is read most often and soon rewritten.
    let mut levels = [DBCompressionType::Lz4; LEVELS];
    levels[0] = DBCompressionType::None;
    options.set_compression_per_level(&levels);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_write_buffer_size(write_buffer_bytes);
    options.set_max_write_buffer_number(4);
    options.set_arena_block_size(ARENA_BYTES);
    options.set_target_file_size_base(TABLE_FILE_BYTES);
    options
}

/// Options of the log database.
pub(super) fn log(budget: &Budget) -> Options {
    let mut options = database(budget);
    // Replay the WAL up to the first damaged record, because a power failure can leave arbitrary data after
    // the last sync. `raft::log_check` has ruled out that this drops synced records.
    // WAL files are not recycled: a recycled file has old data after its end, which cannot be
    // distinguished from damage in the middle, and RocksDB's own notes mention a hole found with this
    // recovery mode. In interleaved benchmarks with 64 clients and with 1, recycling made no difference
    // beyond noise.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_max_total_wal_size(LOG_WAL_BYTES_MAX);
    // Detect on open if a closed WAL file is missing, or shorter than when it was synced.
    options.set_track_and_verify_wals_in_manifest(true);
    options
}

/// Options for writing the log database in `path`. WAL files and the L0 files that they become are freed later than their entries are
/// purged, so a small file system gets small ones.
pub(super) fn log_in(path: &Path, budget: &Budget) -> Result<Options, rocksdb::Error> {
    let mut options = log(budget);
    // If the parent cannot be inspected, opening the database reports that.
    if let Some(Ok(space)) = path.parent().map(file_system::space) {
        let bytes = space.capacity_bytes / CAPACITY_PER_LOG_WAL;
        options.set_max_total_wal_size(bytes.clamp(LOG_WAL_BYTES_MIN, LOG_WAL_BYTES_MAX));
    }
    for_path(options, path)
}

/// Column families of the log database.
pub(super) fn log_columns(budget: &Budget) -> Vec<ColumnFamilyDescriptor> {
    let mut entries = column(budget, LOG_WRITE_BUFFER_BYTES);
    // Entries are read sequentially or by an index that exists, so neither Bloom filters nor hash indexes
    // would help.
    entries.set_block_based_table_factory(&table_options(budget));
    // Entries arrive in key order, so their files move down the levels without being rewritten. Their large
    // payloads are encrypted and would not compress.
    entries.set_compression_per_level(&[DBCompressionType::None; LEVELS]);
    // The markers keep their column's memtable alive, and with it old WAL files, so the total WAL size is
    // limited.
    let marks = column(budget, 1024 * 1024);
    vec![
        ColumnFamilyDescriptor::new(rocksdb::DEFAULT_COLUMN_FAMILY_NAME, entries),
        ColumnFamilyDescriptor::new(MARKS_COLUMN, marks),
    ]
}

/// Maximum total size of the log's WAL files before the column that holds the oldest one is flushed.
const LOG_WAL_BYTES_MAX: u64 = 4 * LOG_WRITE_BUFFER_BYTES as u64;
const LOG_WAL_BYTES_MIN: u64 = 1024 * 1024;
const CAPACITY_PER_LOG_WAL: u64 = 128;

/// Options of the state database.
pub(super) fn state(budget: &Budget) -> Options {
    let mut options = database(budget);
    // There is no WAL, so all columns must be flushed atomically.
    options.set_atomic_flush(true);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    options.set_max_background_jobs(clamped(cores as u64, BACKGROUND_JOBS));
    // Most file descriptors are left for connections.
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    options.set_max_open_files(clamped(descriptors / 4, OPEN_FILES));
    options
}

fn clamped(value: u64, Bounds { min, max }: Bounds) -> i32 {
    i32::try_from(value).unwrap_or(max).clamp(min, max)
}

/// Whether scans pass over deleted rows in this column. Inline payloads are only read by key, and outcomes
/// are removed starting from a marker.
pub(super) fn is_scanned(column: Column) -> bool {
    !matches!(column, Column::Inline | Column::Outcomes)
}

/// User keys arrive in random order, so compacting L0 rewrites the whole level below it. With RocksDB's
/// defaults and 10^7 rows, each row is rewritten 9 to 25 times.
fn compact_rarely(options: &mut Options) {
    let FileTriggers {
        compacted,
        slowed,
        stopped,
    } = L0_FILE_TRIGGERS;
    options.set_level_zero_file_num_compaction_trigger(compacted);
    options.set_level_zero_slowdown_writes_trigger(slowed);
    options.set_level_zero_stop_writes_trigger(stopped);
    options.set_max_bytes_for_level_base(BASE_LEVEL_BYTES);
    options.set_max_bytes_for_level_multiplier(LEVEL_GROWTH);
}

/// The column families that must be opened to read Raft's own rows in the state database.
pub(super) fn raft_columns(budget: &Budget) -> Vec<ColumnFamilyDescriptor> {
    vec![
        ColumnFamilyDescriptor::new(rocksdb::DEFAULT_COLUMN_FAMILY_NAME, column(budget, 1024 * 1024)),
        ColumnFamilyDescriptor::new(RAFT_COLUMN, column(budget, 1024 * 1024)),
    ]
}

/// Column families of the state database.
pub(super) fn state_columns(budget: &Budget) -> Vec<ColumnFamilyDescriptor> {
    let mut columns = raft_columns(budget);
    columns
        .extend(Column::ALL.map(|name| ColumnFamilyDescriptor::new(name.name(), state_column(budget, name))));
    columns
}

pub(super) fn state_column(budget: &Budget, name: Column) -> Options {
    let mut options = column(budget, STATE_WRITE_BUFFER_BYTES);
    if !name.is_hot() {
        options.set_block_based_table_factory(&large_table_options(budget));
    }
    if is_scanned(name) {
        options.add_compact_on_deletion_collector_factory(
            DELETION_WINDOW_ENTRIES,
            DELETION_TRIGGER_ENTRIES,
            DELETION_RATIO,
        );
    }
    options.set_periodic_compaction_seconds(PERIODIC_COMPACTION_SECONDS);
    // Nearly every command looks up a row in these columns that does not exist.
    if matches!(
        name,
        Column::Live | Column::Versions | Column::Blobs | Column::Inline | Column::Chunks | Column::Copies
    ) {
        options.set_memtable_whole_key_filtering(true);
        options.set_memtable_prefix_bloom_ratio(MEMTABLE_FILTER_RATIO);
    }
    if name == Column::Inline {
        options.set_periodic_compaction_seconds(INLINE_COMPACTION_SECONDS);
        options.set_enable_blob_files(true);
        options.set_min_blob_size(MIN_BLOB_BYTES);
        options.set_blob_file_size(BLOB_FILE_BYTES);
        options.set_blob_cache(&budget.cache);
        options.set_enable_blob_gc(true);
        options.set_blob_gc_age_cutoff(BLOB_AGE_CUTOFF);
        options.set_blob_gc_force_threshold(0.5);
    }
    if matches!(name, Column::Live | Column::Versions) {
        compact_rarely(&mut options);
    }
    options
}
