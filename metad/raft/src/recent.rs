//! A write-through cache of recently written rows of the large columns. A command that soon rewrites such a
//! row, for example by overwriting an object that was just stored, is decided without a database lookup.
//!
//! Only writes add rows. The cache has two generations: when the young one reaches half of the size limit,
//! the old one is evicted and the young one takes its place. A cached row always matches the database.

use bytes::Bytes;
use std::collections::{HashMap, hash_map};
use std::mem;
use ullage_model::store::{Change, Column};

/// Larger rows are not cached.
const ROW_BYTES_MAX: usize = 4 * 1024;
/// Approximate size of a row in addition to its key and value: two handles in a partly empty hash table, and
/// allocator rounding.
const ROW_OVERHEAD_BYTES: usize = 160;

/// Rows of an evicted generation that are freed per written row. Freeing all of them at once would stall
/// apply. At this rate they are gone when the young generation is half full.
const ROWS_FREED_PER_WRITE: usize = 2;

/// The cached columns: those in which commands look up rows by key that usually exist.
const CACHED_COLUMNS: [Column; 2] = [Column::Live, Column::Versions];

/// One generation of rows, indexed by the column's position in [`CACHED_COLUMNS`].
#[derive(Debug, Default)]
struct Generation {
    rows: [HashMap<Bytes, Bytes>; CACHED_COLUMNS.len()],
    bytes: usize,
}

impl Generation {
    /// Returns an empty generation with the capacity to hold as many rows as `like`.
    fn with_capacity_of(like: &Self) -> Self {
        let table = |rows: &HashMap<Bytes, Bytes>| HashMap::with_capacity(rows.len());
        Self {
            rows: like.rows.each_ref().map(table),
            bytes: 0,
        }
    }

    fn insert(&mut self, column: usize, key: Bytes, value: Bytes) {
        self.bytes += row_size(&key, &value);
        let (key_bytes, replaced) = (key.len(), self.rows[column].insert(key, value));
        if let Some(replaced) = replaced {
            self.bytes -= key_bytes + replaced.len() + ROW_OVERHEAD_BYTES;
        }
    }

    fn remove(&mut self, column: usize, key: &Bytes) {
        if let Some(removed) = self.rows[column].remove(key) {
            self.bytes -= row_size(key, &removed);
        }
    }
}

fn row_size(key: &Bytes, value: &Bytes) -> usize {
    key.len() + value.len() + ROW_OVERHEAD_BYTES
}

fn column_slot(column: Column) -> Option<usize> {
    CACHED_COLUMNS.iter().position(|cached| *cached == column)
}

/// A cache of recently written rows.
#[derive(Debug, Default)]
pub(super) struct RecentRows {
    young: Generation,
    old: Generation,
    /// Evicted rows that have not been freed yet.
    evicted: Vec<hash_map::IntoIter<Bytes, Bytes>>,
    bytes_max: usize,
}

impl RecentRows {
    /// Creates an empty cache that holds approximately `bytes_max` bytes at most.
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            ..Self::default()
        }
    }

    /// Returns the row at `key` if it is cached. On a miss, the caller must read the database.
    pub(super) fn get(&self, column: Column, key: &[u8]) -> Option<Bytes> {
        let slot = column_slot(column)?;
        let found = self.young.rows[slot].get(key);
        found.or_else(|| self.old.rows[slot].get(key)).cloned()
    }

    /// Updates the cache with a change that was written to the database.
    pub(super) fn write_through(&mut self, change: Change) {
        let Some(slot) = column_slot(change.column).filter(|_| self.bytes_max > 0) else {
            return;
        };
        self.free_evicted_rows();
        let row = change.value.filter(|row| row.len() <= ROW_BYTES_MAX);
        let Some(row) = row else {
            self.young.remove(slot, &change.key);
            self.old.remove(slot, &change.key);
            return;
        };
        // This shadows any copy of the row in the old generation.
        self.young.insert(slot, change.key, row);
        if self.young.bytes > self.bytes_max / 2 {
            let next = Generation::with_capacity_of(&self.young);
            let evicted = mem::replace(&mut self.old, mem::replace(&mut self.young, next));
            self.evicted = evicted.rows.into_iter().map(HashMap::into_iter).collect();
        }
    }

    fn free_evicted_rows(&mut self) {
        for _ in 0..ROWS_FREED_PER_WRITE {
            while let Some(rows) = self.evicted.last_mut() {
                if rows.next().is_some() {
                    break;
                }
                self.evicted.pop();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ROW_BYTES_MAX, RecentRows};
    use bytes::Bytes;
    use ullage_model::store::{Change, Column, Memory, Read};

    const BYTES_MAX: usize = 64 * 1024;

    /// A deterministic pseudo-random number generator.
    fn next(state: &mut u64) -> usize {
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(*state >> 33).unwrap()
    }

    #[test]
    fn cached_rows_match_latest_write() {
        let (mut recent, mut all) = (RecentRows::new(BYTES_MAX), Memory::default());
        let (mut state, mut found) = (1, 0);
        for step in 0..50_000_usize {
            let column = [Column::Live, Column::Versions, Column::Inline][next(&mut state) % 3];
            let key = |number: usize| Bytes::from(format!("key {}", number % 400));
            let value = match next(&mut state) % 8 {
                0 => None,
                1 => Some(vec![7; ROW_BYTES_MAX + next(&mut state) % 2]),
                _ => Some(format!("row {step}").into_bytes()),
            };
            let (key, value) = (key(next(&mut state)), value.map(Bytes::from));
            let change = Change { column, key, value };
            all.apply([change.clone()]);
            let cacheable = change
                .value
                .as_ref()
                .is_some_and(|row| row.len() <= ROW_BYTES_MAX);
            recent.write_through(change.clone());
            assert!(recent.young.bytes + recent.old.bytes <= BYTES_MAX + 2 * ROW_BYTES_MAX);
            let (column, key) = (change.column, change.key);
            if column != Column::Inline {
                assert_eq!(recent.get(column, &key).is_some(), cacheable, "step {step}");
            }
            let probe_key = Bytes::from(format!("key {}", next(&mut state) % 400));
            if let Some(row) = recent.get(column, &probe_key) {
                found += 1;
                assert_eq!(Some(row), all.get(column, &probe_key).unwrap(), "step {step}");
            }
        }
        assert!(found > 1000, "only {found} cache hits");
    }
}
