//! The number of rows that a lifecycle pass reads must depend only on the work that is due. Deleted rows that
//! a scan skips are counted too, because RocksDB keeps a tombstone for each.

use super::{Store, expire, expire_noncurrent};
use bytes::Bytes;
use std::cell::Cell;
use std::ops::ControlFlow;
use ullage_model::command::Command;
use ullage_model::decide::decide;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::namespace::rows::Versioning;
use ullage_model::step::LogPosition;
use ullage_model::store::{Change, Column, Direction, KeyRange, Memory, Read, StoreError, Visit};

const TOMBSTONE: &[u8] = b"a row that was deleted";

/// A store that never compacts its tombstones, and counts the rows that would be read from disk.
struct CountingStore {
    rows: Memory,
    read: Cell<usize>,
}

impl CountingStore {
    fn count(&self, column: Column) {
        self.read.set(self.read.get() + usize::from(!column.is_hot()));
    }

    fn decide(&mut self, store: &mut Store, command: &Command) {
        let at = LogPosition {
            index: store.world.index + 1,
            cluster_time: store.world.now(),
        };
        let changes = decide(self, at, command).unwrap().changes.into_iter();
        self.rows.apply(changes.map(|it| Change {
            value: it.value.or(Some(Bytes::from_static(TOMBSTONE))),
            ..it
        }));
        store.world.decide(command);
    }

    /// Advances the time by `ms`, runs all due steps, and returns the number of rows that the leader and a
    /// replica read.
    fn run_pass(&mut self, store: &mut Store, mut ms: u64) -> usize {
        self.read.set(0);
        loop {
            let read = self.read.get();
            self.decide(
                store,
                &Command::Tick {
                    to: store.world.now().plus(ms),
                },
            );
            self.read.set(read);
            let Some(step) = store.planner.next(self, store.day).unwrap() else {
                return self.read.get();
            };
            self.decide(store, &Command::Lifecycle(step));
            ms = 1;
        }
    }
}

impl Read for CountingStore {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.count(column);
        Ok(self.rows.get(column, key)?.filter(|value| value != TOMBSTONE))
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.rows.scan(column, range, direction, &mut |key, value| {
            self.count(column);
            if value == TOMBSTONE {
                ControlFlow::Continue(())
            } else {
                visit(key, value)
            }
        })
    }
}

fn counting_store(store: &Store) -> CountingStore {
    CountingStore {
        rows: store.world.rows.clone(),
        read: Cell::new(0),
    }
}

#[test]
fn cost_of_expiring_100_objects_does_not_depend_on_bucket_size() {
    let read = [200, 10_000].map(|objects| {
        let mut store = Store::new(Versioning::Off);
        store.set_rules(&[expire("due/", 1), expire("", 365)]);
        for number in 0..objects {
            store.put(&format!(
                "{}/{number}",
                if number < 100 { "due" } else { "later" }
            ));
        }
        store.advance_and_run(0);
        let mut rows = counting_store(&store);
        let read = rows.run_pass(&mut store, 2 * DAY_MS);
        assert_eq!(store.status().done.expired, 100);
        assert_eq!(
            rows.run_pass(&mut store, 1000),
            0,
            "an idle leader must not read any rows"
        );
        read
    });
    println!("rows read: {read:?}");
    assert!(read[0] == read[1] && read[0] < 1500, "{read:?}");
}

#[test]
fn cost_per_version_does_not_depend_on_the_number_of_versions() {
    let read = [400, 4000].map(|versions| {
        let mut store = Store::new(Versioning::Enabled);
        for _ in 0..versions {
            store.put("key");
        }
        store.delete("key", None);
        store.set_rules(&[expire_noncurrent(1, Some(3)), expire("", 1)]);
        let read = counting_store(&store).run_pass(&mut store, 2 * DAY_MS);
        assert_eq!(store.versions("key").len(), 4);
        read / versions
    });
    println!("rows read per version: {read:?}");
    assert!(read[1] <= read[0] + 1 && read[0] < 40, "{read:?}");
}
