//! Scans a key range of the state, and measures the first long run of deleted rows in it for [`super::tombstones`].
//!
//! RocksDB is compiled without its counters of skipped entries, but it can stop an iterator that skips too many. The scan then
//! continues with a second iterator on the same snapshot. A cache miss in [`ReadTier::BlockCache`] stops both iterators with the same
//! error, `Incomplete`, which the scan returns.

use bytes::Bytes;
use rocksdb::{ColumnFamily, DBRawIterator, ErrorKind, ReadOptions, ReadTier, Snapshot};
use std::ops::Bound;
use std::time::{Duration, Instant};
use ullage_model::store::{Direction, KeyRange, Visit};

/// The readahead size for backward scans. Forward scans use RocksDB's automatic readahead.
const READAHEAD_BYTES: usize = 256 * 1024;
/// Skipping fewer entries than this between two rows costs about as much as starting a scan.
const GAP_ENTRIES_MIN: u64 = 128;

/// A range that has many deleted rows and no live one.
#[derive(Debug)]
pub(super) struct Gap {
    pub(super) range: KeyRange,
    pub(super) skip_time: Duration,
}

pub(super) fn scan(
    snapshot: &Snapshot<'_>,
    tier: ReadTier,
    family: &ColumnFamily,
    range: &KeyRange,
    direction: Direction,
    visit: &mut Visit<'_>,
) -> Result<Option<Gap>, rocksdb::Error> {
    let seek = |range: &KeyRange, skipped_max: u64| {
        debug_assert!(!range.is_empty(), "an empty range has no bounds");
        let mut options = bounded(range, direction);
        options.set_read_tier(tier);
        options.set_max_skippable_internal_keys(skipped_max);
        let mut rows = snapshot.raw_iterator_cf_opt(family, options);
        match direction {
            Direction::Forward => rows.seek_to_first(),
            Direction::Backward => rows.seek_to_last(),
        }
        rows
    };
    let mut last_key = None;
    match visit_rows(seek(range, GAP_ENTRIES_MIN), direction, visit, &mut last_key) {
        Err(error) if error.kind() == ErrorKind::Incomplete => (),
        result => return result.map(|()| None),
    }
    let mut range = range.clone();
    match (last_key, direction) {
        (Some(key), Direction::Forward) => range.start = Bound::Excluded(Bytes::from(key)),
        (Some(key), Direction::Backward) => range.end = Bound::Excluded(Bytes::from(key)),
        (None, _) => (),
    }
    if range.is_empty() {
        return Ok(None);
    }
    let started = Instant::now();
    let rows = seek(&range, u64::MAX);
    let skip_time = started.elapsed();
    match (rows.key().map(Bytes::copy_from_slice), direction) {
        (Some(key), Direction::Forward) => range.end = Bound::Excluded(key),
        (Some(key), Direction::Backward) => range.start = Bound::Excluded(key),
        (None, _) => (),
    }
    visit_rows(rows, direction, visit, &mut None)?;
    Ok(Some(Gap { range, skip_time }))
}

fn visit_rows(
    mut rows: DBRawIterator<'_>,
    direction: Direction,
    visit: &mut Visit<'_>,
    last_key: &mut Option<Vec<u8>>,
) -> Result<(), rocksdb::Error> {
    while let Some((key, value)) = rows.item() {
        if visit(key, value).is_break() {
            return Ok(());
        }
        key.clone_into(last_key.get_or_insert_default());
        match direction {
            Direction::Forward => rows.next(),
            Direction::Backward => rows.prev(),
        }
    }
    rows.status()
}

/// Returns read options whose bounds cover exactly the keys of `range`. The successor of a key in byte order
/// is that key with a zero byte appended.
fn bounded(range: &KeyRange, direction: Direction) -> ReadOptions {
    let successor = |key: &Bytes| [key.as_ref(), &[0]].concat();
    let mut options = ReadOptions::default();
    match &range.start {
        Bound::Included(key) => options.set_iterate_lower_bound(key.as_ref()),
        Bound::Excluded(key) => options.set_iterate_lower_bound(successor(key)),
        Bound::Unbounded => (),
    }
    match &range.end {
        Bound::Included(key) => options.set_iterate_upper_bound(successor(key)),
        Bound::Excluded(key) => options.set_iterate_upper_bound(key.as_ref()),
        Bound::Unbounded => (),
    }
    if direction == Direction::Forward {
        // Readahead grows with the scan up to RocksDB's limit, and stops at the upper bound.
        options.set_auto_readahead_size(true);
    } else {
        options.set_readahead_size(READAHEAD_BYTES);
    }
    options
}
