//! Removes the tombstones that slow down listings and the polling of queues.
//!
//! A scan passes over every deleted row until a compaction drops it, and a store with few writes may not compact for weeks. Scans
//! therefore report the time that they lose. When that adds up to the duration of the column's previous removal, the range is
//! compacted. Removals thus take about as much time as the scans have lost, however large the store is.
//!
//! A mass deletion does not wait for scans. Its memtable is flushed, and RocksDB then compacts files that are dense with tombstones.

use super::options;
use super::scan::Gap;
use super::state::{StateDatabase, family, state_error};
use crate::error::Error;
use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::{BottommostLevelCompaction, CompactOptions, DB, properties};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use ullage_model::store::{Change, Column, KeyRange};

/// Maximum number of tombstones in a memtable that holds little else. Scanning them takes about a
/// millisecond.
const TOMBSTONES_ALONE_MAX: u64 = 4096;
/// Maximum number of tombstones in a memtable that also holds live rows. Scanning them takes about ten times
/// as long.
const TOMBSTONES_AMONG_ROWS_MAX: u64 = 32_768;
const DELETIONS_PER_CHECK: usize = 1024;
/// The estimate for a column's first removal, and the minimum for later ones.
const REMOVAL_TIME_MIN: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Tombstones {
    columns: Mutex<BTreeMap<Column, Costs>>,
    unchecked_deletions: AtomicUsize,
    check_due: Arc<Notify>,
    gaps_scanned: AtomicUsize,
}

#[derive(Default)]
struct Costs {
    /// The time that scans have lost since the last removal.
    lost: Duration,
    last_removal: Duration,
    /// The gap with which `lost` reached the limit. A gap's chance to be that one is proportional to its cost.
    due: Option<KeyRange>,
}

impl Tombstones {
    pub(super) fn record_write(&self, changes: &[Change]) {
        let deletions = changes
            .iter()
            .filter(|it| it.value.is_none() && options::is_scanned(it.column))
            .count();
        if self.unchecked_deletions.fetch_add(deletions, Ordering::Relaxed) + deletions >= DELETIONS_PER_CHECK
        {
            self.unchecked_deletions.store(0, Ordering::Relaxed);
            self.check_due.notify_one();
        }
    }

    pub(super) fn record_scan(&self, column: Column, gap: Option<Gap>) {
        let Some(gap) = gap.filter(|_| options::is_scanned(column)) else {
            return;
        };
        self.gaps_scanned.fetch_add(1, Ordering::Relaxed);
        let mut columns = self.columns.lock();
        let costs = columns.entry(column).or_default();
        costs.lost += gap.skip_time;
        if costs.due.is_none() && costs.lost >= costs.last_removal.max(REMOVAL_TIME_MIN) {
            costs.due = Some(gap.range);
            self.check_due.notify_one();
        }
    }
}

impl StateDatabase {
    /// Returns how many scans have passed over a long run of deleted rows.
    #[must_use]
    pub fn gaps_scanned(&self) -> usize {
        self.tombstones.gaps_scanned.load(Ordering::Relaxed)
    }

    /// Waits until [`Self::remove_tombstones_if_needed`] may have work. The future does not keep the database open.
    pub fn tombstone_check_due(&self) -> impl Future<Output = ()> + use<> {
        let due = Arc::clone(&self.tombstones.check_due);
        async move { due.notified().await }
    }

    /// Returns whether it flushed or compacted anything. It blocks until that is done.
    pub fn remove_tombstones_if_needed(&self) -> Result<bool, Error> {
        let Some(db) = self.rocks() else { return Ok(false) };
        let mut has_worked = self.flush_mass_deletion(db)?;
        for column in Column::ALL {
            let due = self
                .tombstones
                .columns
                .lock()
                .get(&column)
                .and_then(|costs| costs.due.clone());
            let Some(range) = due else { continue };
            let mut options = CompactOptions::default();
            options.set_exclusive_manual_compaction(false);
            // Otherwise a file that overlaps no other is moved to the last level with its tombstones.
            options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
            let started = Instant::now();
            // This flushes the memtables first if necessary. An I/O error fails the next write, as for any compaction.
            db.compact_range_cf_opt(
                family(db, column.name())?,
                key_of(range.start),
                key_of(range.end),
                &options,
            );
            let last_removal = started.elapsed();
            tracing::debug!(column = column.name(), took = ?last_removal, "compacted a range of deleted rows");
            self.tombstones.columns.lock().insert(
                column,
                Costs {
                    last_removal,
                    ..Costs::default()
                },
            );
            has_worked = true;
        }
        Ok(has_worked)
    }

    fn flush_mass_deletion(&self, db: &DB) -> Result<bool, Error> {
        for column in Column::ALL
            .into_iter()
            .filter(|column| options::is_scanned(*column))
        {
            let family = family(db, column.name())?;
            let property = |name| {
                let value = db.property_int_value_cf(family, name);
                value
                    .map(Option::unwrap_or_default)
                    .map_err(|error| state_error("inspect", error))
            };
            let deletions = property(properties::NUM_DELETES_ACTIVE_MEM_TABLE)?;
            let entries = property(properties::NUM_ENTRIES_ACTIVE_MEM_TABLE)?;
            // Rows that are constantly overwritten leave one tombstone each. Flushing because of those would
            // write the same rows over and over.
            let mostly_tombstones = deletions > entries - entries / 4;
            if deletions >= TOMBSTONES_AMONG_ROWS_MAX
                || (deletions >= TOMBSTONES_ALONE_MAX && mostly_tombstones)
            {
                self.flush_once()?;
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn key_of(bound: Bound<Bytes>) -> Option<Bytes> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}
