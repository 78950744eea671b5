//! A small row cache for a batch of queries. Most queries in a batch concern objects in one bucket, and each
//! of them reads that bucket's row.

use bytes::Bytes;
use std::cell::RefCell;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::store::{Column, Direction, KeyRange, Read, StoreError, Visit};

/// Maximum number of cached rows. It is small because they are searched linearly.
const ROWS_MAX: usize = 8;

/// A column, a key, and the row or `None` if it does not exist.
type CachedRow = (Column, Bytes, Option<Bytes>);

/// Wraps a consistent state and caches the first few rows that are read from its hot columns.
pub(super) struct BatchRowCache<'a, R> {
    below: &'a R,
    cached: RefCell<Vec<CachedRow>>,
}

impl<'a, R: Read> BatchRowCache<'a, R> {
    pub(super) fn new(below: &'a R) -> Self {
        Self {
            below,
            cached: RefCell::default(),
        }
    }
}

impl<R: Read> Read for BatchRowCache<'_, R> {
    fn uncommitted_time(&self) -> ClusterTime {
        self.below.uncommitted_time()
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if !column.is_hot() {
            return self.below.get(column, key);
        }
        let mut cached = self.cached.borrow_mut();
        if let Some((.., row)) = cached.iter().find(|(of, at, _)| *of == column && at == key) {
            return Ok(row.clone());
        }
        let row = self.below.get(column, key)?;
        if cached.len() < ROWS_MAX {
            cached.push((column, Bytes::copy_from_slice(key), row.clone()));
        }
        Ok(row)
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.below.scan(column, range, direction, visit)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::{BatchRowCache, ROWS_MAX};
    use bytes::Bytes;
    use std::cell::Cell;
    use ullage_model::store::{Change, Column, Direction, KeyRange, Memory, Read, StoreError, Visit};

    /// Counts row lookups.
    struct CountingState(Memory, Cell<usize>);

    impl Read for CountingState {
        fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
            self.1.set(self.1.get() + 1);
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

    #[test]
    fn reads_hot_rows_once_and_returns_correct_values() {
        let mut rows = Memory::default();
        let row = |column, key: &str| Change {
            column,
            key: Bytes::from(key.to_owned()),
            value: Some(Bytes::from(format!("{column:?} {key}"))),
        };
        rows.apply([
            row(Column::Buckets, "a"),
            row(Column::Users, "a"),
            row(Column::Live, "a"),
        ]);
        let counting = CountingState(rows, Cell::new(0));
        let cache = BatchRowCache::new(&counting);
        let lookups = |column, key: &str| {
            let before = counting.1.get();
            let value = cache.get(column, key.as_bytes()).unwrap();
            assert_eq!(value, counting.0.get(column, key.as_bytes()).unwrap());
            counting.1.get() - before
        };
        for (column, key) in [
            (Column::Buckets, "a"),
            (Column::Users, "a"),
            (Column::Buckets, "none"),
        ] {
            assert_eq!(
                (lookups(column, key), lookups(column, key)),
                (1, 0),
                "{column:?} {key}"
            );
        }
        assert_eq!((lookups(Column::Live, "a"), lookups(Column::Live, "a")), (1, 1));
        let total_lookups: usize = (0..2 * ROWS_MAX)
            .map(|key| lookups(Column::Buckets, &key.to_string()))
            .sum();
        assert_eq!(total_lookups, 2 * ROWS_MAX);
        assert_eq!(lookups(Column::Buckets, "a"), 0);
    }
}
