//! Spreads a background scan over time. Reading all vendors of a large cluster occupies a core for hundreds of
//! milliseconds, during which commits queue on a node with few cores. A low thread priority would avoid that too,
//! but would starve the scan on a busy node.

use bytes::Bytes;
use std::cell::Cell;
use std::time::{Duration, Instant};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::store::{Column, Direction, KeyRange, Read, StoreError, Visit};

/// The scan works for this long between two pauses.
const SLICE: Duration = Duration::from_micros(250);
const PAUSE: Duration = Duration::from_millis(1);

/// A reader that sleeps periodically. The caller must be on a blocking thread, and must not
/// hold a lock that requests need.
#[derive(Debug)]
pub struct Throttled<R> {
    rows: R,
    slice_started: Cell<Instant>,
    budget: Cell<Duration>,
}

impl<R> Throttled<R> {
    /// Reads run at full speed once the pauses have added up to `budget`.
    pub fn new(rows: R, budget: Duration) -> Self {
        Self {
            rows,
            slice_started: Cell::new(Instant::now()),
            budget: Cell::new(budget),
        }
    }

    fn pause_if_due(&self) {
        if self.budget.get().is_zero() || self.slice_started.get().elapsed() < SLICE {
            return;
        }
        let paused = Instant::now();
        std::thread::sleep(PAUSE);
        self.budget
            .set(self.budget.get().saturating_sub(paused.elapsed()));
        self.slice_started.set(Instant::now());
    }
}

impl<R: Read> Read for Throttled<R> {
    fn uncommitted_time(&self) -> ClusterTime {
        self.rows.uncommitted_time()
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.pause_if_due();
        self.rows.get(column, key)
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.pause_if_due();
        self.rows.scan(column, range, direction, &mut |key, value| {
            self.pause_if_due();
            visit(key, value)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Column, Instant, PAUSE, Read, SLICE, Throttled};
    use ullage_model::store::Memory;

    #[test]
    fn pauses_after_each_slice_until_the_budget_is_spent() {
        let rows = Throttled::new(Memory::default(), 3 * PAUSE);
        let read_pauses = || {
            std::thread::sleep(SLICE);
            let started = Instant::now();
            assert_eq!(rows.get(Column::Vendors, b"absent").unwrap(), None);
            rows.slice_started.get() >= started + PAUSE
        };
        let paused = [(); 4].map(|()| read_pauses());
        assert!(paused[0] && !paused[3], "{paused:?}");
    }
}
