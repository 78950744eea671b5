//! The RocksDB store must behave like the reference store. The same changes produce the same rows, whether
//! they are in memtables or SST files, and across restarts.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::test_runner::{Config, TestRunner};
use std::ops::{Bound, ControlFlow};
use std::time::{Duration, Instant};
use ullage_metad::store::{Budget, OpenState, StateWrite, States, Steps};
use ullage_model::codec::encode;
use ullage_model::fat::lineage::{ROLLBACK, RollbackRow};
use ullage_model::store::{Change, Column, Direction, KeyRange, Memory, Read, StoreError};

const COLUMNS: [Column; 3] = [Column::Live, Column::Inline, Column::System];

#[derive(Clone, Debug)]
enum Operation {
    Write(Vec<Change>),
    Flush,
    Reopen,
    Read(Column, Bytes),
    Scan(Column, KeyRange, Direction, usize),
}

fn key() -> impl Strategy<Value = Bytes> {
    // Use a few similar keys, including keys that are prefixes of each other and the lowest and highest byte
    // values.
    vec(prop_oneof![Just(0_u8), Just(1), Just(b'a'), Just(255)], 0..4).prop_map(Bytes::from)
}

fn column() -> impl Strategy<Value = Column> {
    (0..COLUMNS.len()).prop_map(|at| COLUMNS[at])
}

fn change() -> impl Strategy<Value = Change> {
    let value = prop_oneof![
        Just(None),
        vec(any::<u8>(), 0..40).prop_map(|value| Some(Bytes::from(value))),
        // Long enough to be stored in a blob file.
        (600..1500_usize, any::<u8>()).prop_map(|(length, byte)| Some(Bytes::from(vec![byte; length]))),
    ];
    (column(), key(), value).prop_map(|(column, key, value)| Change { column, key, value })
}

fn bound() -> impl Strategy<Value = Bound<Bytes>> {
    prop_oneof![
        Just(Bound::Unbounded),
        key().prop_map(Bound::Included),
        key().prop_map(Bound::Excluded),
    ]
}

fn operation() -> impl Strategy<Value = Operation> {
    let range = prop_oneof![
        (bound(), bound()).prop_map(|(start, end)| KeyRange { start, end }),
        key().prop_map(|prefix| KeyRange::prefix(&prefix)),
    ];
    let direction = prop_oneof![Just(Direction::Forward), Just(Direction::Backward)];
    prop_oneof![
        6 => vec(change(), 0..12).prop_map(Operation::Write),
        1 => Just(Operation::Flush),
        1 => Just(Operation::Reopen),
        4 => (column(), key()).prop_map(|(column, key)| Operation::Read(column, key)),
        8 => (column(), range, direction, 1..30_usize)
            .prop_map(|(column, range, direction, limit)| Operation::Scan(column, range, direction, limit)),
    ]
}

fn scan(
    rows: &impl Read,
    column: Column,
    range: &KeyRange,
    direction: Direction,
    limit: usize,
) -> Vec<(Bytes, Bytes)> {
    try_scan(rows, column, range, direction, limit).unwrap()
}

fn try_scan(
    rows: &impl Read,
    column: Column,
    range: &KeyRange,
    direction: Direction,
    limit: usize,
) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
    let mut found = Vec::new();
    let visit = &mut |key: &[u8], value: &[u8]| {
        found.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        if found.len() == limit {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    rows.scan(column, range, direction, visit)?;
    Ok(found)
}

/// A read from the cache may miss, but must never return anything other than `expected`.
fn assert_missed_or_equal<T: PartialEq + std::fmt::Debug>(result: Result<T, StoreError>, expected: &T) {
    if !matches!(result, Err(StoreError::NotCached)) {
        assert_eq!(&result.unwrap(), expected);
    }
}

fn write(state: &OpenState, changes: Vec<Change>) {
    state
        .write(&StateWrite {
            changes,
            raft: Vec::new(),
        })
        .unwrap();
}

#[test]
fn rollback_is_visible_after_a_write_a_restart_and_a_snapshot() {
    let budget = Budget::new(8 << 20, 16 << 20);
    let data_dir = tempfile::tempdir().unwrap();
    let open = || States::open(data_dir.path(), &budget, Steps::default(), &[]).unwrap();
    let row = Some(RollbackRow {
        witness: "vendor v1".to_owned(),
        index: 7,
        replaced_cluster: None,
    });
    let states = open();
    let without_row = states.checkpoint(&states.current()).unwrap();
    assert_eq!(states.current().rollback().unwrap(), None);
    let change = Change {
        column: Column::System,
        key: Bytes::from_static(ROLLBACK),
        value: row.as_ref().map(encode),
    };
    write(&states.current(), vec![change]);
    assert_eq!(states.current().rollback().unwrap(), row);
    let with_row = states.checkpoint(&states.current()).unwrap();
    assert_eq!(states.install(&without_row).unwrap().rollback().unwrap(), None);
    assert_eq!(states.install(&with_row).unwrap().rollback().unwrap(), row);
    drop(states);
    assert_eq!(open().current().rollback().unwrap(), row);
}

#[test]
fn small_scratch_behaves_like_the_reference_store() {
    let budget = Budget::new(8 << 20, 16 << 20);
    let mut runner = TestRunner::new(Config {
        cases: 6,
        ..Config::default()
    });
    let check = |(shared, only_live, only_past, operations): (
        Vec<Change>,
        Vec<Change>,
        Vec<Change>,
        Vec<Operation>,
    )| {
        let data_dir = tempfile::tempdir().unwrap();
        let states = States::open(data_dir.path(), &budget, Steps::default(), &[]).unwrap();
        write(&states.current(), [&shared[..], &only_live].concat());
        let seed = states.small_scratch("test").unwrap();
        write(&states.current(), only_past.clone());
        let mut memory = Memory::default();
        memory.apply([shared, only_past].concat());
        let all =
            |rows: &dyn Read, column, direction| scan(&rows, column, &KeyRange::all(), direction, usize::MAX);
        let mut load = seed.bulk_load();
        for column in COLUMNS {
            for block in all(&memory, column, Direction::Forward).chunks(7) {
                let rows = block.iter().cloned().map(|(key, value)| Change {
                    column,
                    key,
                    value: Some(value),
                });
                load.add(seed.rows(), rows.collect()).unwrap();
            }
        }
        load.flush(seed.rows()).unwrap();
        let rows = seed.rows();
        for operation in operations {
            match operation {
                Operation::Write(changes) => {
                    memory.apply(changes.clone());
                    let raft = Vec::new();
                    rows.write(&StateWrite { changes, raft }).unwrap();
                }
                Operation::Flush | Operation::Reopen => rows.flush().unwrap(),
                Operation::Read(column, key) => {
                    assert_eq!(rows.get(column, &key).unwrap(), memory.get(column, &key).unwrap());
                }
                Operation::Scan(column, range, direction, limit) => assert_eq!(
                    scan(rows, column, &range, direction, limit),
                    scan(&memory, column, &range, direction, limit)
                ),
            }
        }
        for column in COLUMNS {
            for direction in [Direction::Forward, Direction::Backward] {
                assert_eq!(all(rows, column, direction), all(&memory, column, direction));
            }
        }
        Ok(())
    };
    // Enough of the 85 possible keys differ that a scan needs a second page.
    let many = || vec(change(), 0..3000);
    let cases = (many(), many(), vec(change(), 0..100), vec(operation(), 0..40));
    runner.run(&cases, check).unwrap();
}

#[test]
fn small_scratch_takes_no_space_for_rows_that_the_state_has() {
    let budget = Budget::new(8 << 20, 16 << 20);
    let data_dir = tempfile::tempdir().unwrap();
    let states = States::open(data_dir.path(), &budget, Steps::default(), &[]).unwrap();
    let rows = (0..1000_u32).map(|number| Change {
        column: Column::Inline,
        key: number.to_be_bytes().to_vec().into(),
        value: Some(vec![1; 4096].into()),
    });
    let rows: Vec<_> = rows.collect();
    write(&states.current(), rows.clone());
    let seed = states.small_scratch("test").unwrap();
    let mut load = seed.bulk_load();
    load.add(seed.rows(), rows[..500].to_vec()).unwrap();
    load.flush(seed.rows()).unwrap();
    let changes = rows[500..].to_vec();
    let raft = Vec::new();
    seed.rows().write(&StateWrite { changes, raft }).unwrap();
    seed.rows().flush().unwrap();
    // This counts hard links once.
    let du = std::process::Command::new("du")
        .arg("-sb")
        .arg(data_dir.path())
        .output()
        .unwrap();
    let du = String::from_utf8(du.stdout).unwrap();
    let bytes: u64 = du.split_whitespace().next().unwrap().parse().unwrap();
    assert!((4_000_000..5_500_000).contains(&bytes), "{bytes}");
}

#[test]
fn behaves_like_the_reference_store() {
    let budget = Budget::new(8 << 20, 16 << 20);
    let mut runner = TestRunner::new(Config {
        cases: 40,
        ..Config::default()
    });
    let check = |operations: Vec<Operation>| {
        let data_dir = tempfile::tempdir().unwrap();
        let open = || States::open(data_dir.path(), &budget, Steps::default(), &[]).unwrap();
        let mut states = open();
        let mut memory = Memory::default();
        for operation in operations {
            let state = states.current();
            match operation {
                Operation::Write(changes) => {
                    let before = state.snapshot();
                    let before_write = scan(
                        &before,
                        Column::Live,
                        &KeyRange::all(),
                        Direction::Forward,
                        usize::MAX,
                    );
                    memory.apply(changes.clone());
                    write(&state, changes);
                    let after_write = scan(
                        &before,
                        Column::Live,
                        &KeyRange::all(),
                        Direction::Forward,
                        usize::MAX,
                    );
                    assert_eq!(before_write, after_write, "a snapshot must not see later writes");
                }
                Operation::Flush => state.flush().unwrap(),
                Operation::Reopen => {
                    drop(state);
                    drop(states);
                    states = open();
                }
                Operation::Read(column, key) => {
                    let expected = memory.get(column, &key).unwrap();
                    assert_missed_or_equal(state.cached_snapshot().get(column, &key), &expected);
                    assert_eq!(state.get(column, &key).unwrap(), expected);
                    assert_eq!(state.snapshot().get(column, &key).unwrap(), expected);
                }
                Operation::Scan(column, range, direction, limit) => {
                    let expected = scan(&memory, column, &range, direction, limit);
                    let cached = try_scan(&state.cached_snapshot(), column, &range, direction, limit);
                    assert_missed_or_equal(cached, &expected);
                    assert_eq!(
                        scan(&**state, column, &range, direction, limit),
                        expected,
                        "{range:?}"
                    );
                    assert_eq!(
                        scan(&state.snapshot(), column, &range, direction, limit),
                        expected,
                        "{range:?}"
                    );
                }
            }
        }
        Ok(())
    };
    runner.run(&vec(operation(), 1..60), check).unwrap();
}

#[test]
fn cached_snapshot_misses_rows_until_they_are_read_from_disk() {
    let data_dir = tempfile::tempdir().unwrap();
    let states = States::open(
        data_dir.path(),
        &Budget::new(32 << 20, 64 << 20),
        Steps::default(),
        &[],
    )
    .unwrap();
    let state = states.current();
    // Many blocks, and a blob file for the inline payloads.
    let value = Bytes::from(vec![7; 1000]);
    let key = |at: u32| Bytes::copy_from_slice(&at.to_be_bytes());
    for column in COLUMNS {
        let row = |at| Change {
            column,
            key: key(at),
            value: Some(value.clone()),
        };
        write(&state, (0..1000).map(row).collect());
        state.flush().unwrap();
        let get = |at| state.cached_snapshot().get(column, &key(at));
        let scan_cached = |direction| {
            try_scan(
                &state.cached_snapshot(),
                column,
                &KeyRange::all(),
                direction,
                usize::MAX,
            )
        };
        for at in [0, 500, 999] {
            assert!(matches!(get(at), Err(StoreError::NotCached)), "{column:?} {at}");
            state.get(column, &key(at)).unwrap();
            assert_eq!(get(at).unwrap().as_ref(), Some(&value));
        }
        // Both ends are cached, so these scans miss after their first row.
        for direction in [Direction::Forward, Direction::Backward] {
            assert!(
                matches!(scan_cached(direction), Err(StoreError::NotCached)),
                "{column:?} {direction:?}"
            );
        }
        let all = scan(&**state, column, &KeyRange::all(), Direction::Forward, usize::MAX);
        assert_missed_or_equal(scan_cached(Direction::Forward), &all);
    }
    assert_eq!(state.corruption(), None);
}

/// After a mass deletion, listing the few remaining rows must not scan all the tombstones.
#[test]
fn scans_stay_fast_after_mass_deletes() {
    const ROWS: u32 = 300_000;
    let data_dir = tempfile::tempdir().unwrap();
    let states = States::open(
        data_dir.path(),
        &Budget::new(32 << 20, 64 << 20),
        Steps::default(),
        &[],
    )
    .unwrap();
    let state = states.current();
    let row = |at: u32, value: Option<&'static [u8]>| Change {
        column: Column::Live,
        key: Bytes::from(format!("bucket/prefix/{at:08}")),
        value: value.map(Bytes::from_static),
    };
    for first in (0..ROWS).step_by(1000) {
        write(
            &state,
            (first..first + 1000).map(|at| row(at, Some(&[5; 100]))).collect(),
        );
    }
    let kept = |at: u32| at.is_multiple_of(ROWS / 10);
    for first in (0..ROWS).step_by(1000) {
        write(
            &state,
            (first..first + 1000)
                .filter(|at| !kept(*at))
                .map(|at| row(at, None))
                .collect(),
        );
    }
    let range = KeyRange::prefix(b"bucket/prefix/");
    let list = || {
        let start = Instant::now();
        let found = scan(&**state, Column::Live, &range, Direction::Forward, 1000);
        assert_eq!(found.len(), 10);
        start.elapsed()
    };
    let first = list();
    // In production, a background task calls this.
    assert!(
        state.remove_tombstones_if_needed().unwrap(),
        "this many tombstones in the memtable must trigger a flush"
    );
    assert!(!state.remove_tombstones_if_needed().unwrap());
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let took = list();
        if took < Duration::from_millis(5) {
            println!("first listing {first:?}, then {took:?}");
            return;
        }
        assert!(Instant::now() < deadline, "a listing still takes {took:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn repeated_scans_remove_the_tombstones_that_they_pass_over() {
    for (rows, column, direction, is_flushed) in [
        (1_000_u32, Column::Live, Direction::Forward, true),
        (1_000, Column::Versions, Direction::Backward, true),
        (10_000, Column::Live, Direction::Forward, false),
        (10_000, Column::Copies, Direction::Backward, false),
        (100_000, Column::Live, Direction::Forward, false),
    ] {
        let data_dir = tempfile::tempdir().unwrap();
        let budget = Budget::new(32 << 20, 64 << 20);
        let states = States::open(data_dir.path(), &budget, Steps::default(), &[]).unwrap();
        let state = states.current();
        let row = |at: u32, value: Option<&'static [u8]>| Change {
            column,
            key: Bytes::copy_from_slice(&at.to_be_bytes()),
            value: value.map(Bytes::from_static),
        };
        // Too few of the rows are deleted for RocksDB to compact a small file automatically.
        let is_deleted = |at: &u32| (250..rows + 250).contains(at) && *at != rows / 2;
        write(
            &state,
            (0..rows + 500).map(|at| row(at, Some(b"value"))).collect(),
        );
        write(
            &state,
            (0..rows + 500)
                .filter(is_deleted)
                .map(|at| row(at, None))
                .collect(),
        );
        if is_flushed {
            state.flush().unwrap();
        }
        let mut expected = Vec::from_iter((0..rows + 500).filter(|at| !is_deleted(at)));
        if direction == Direction::Backward {
            expected.reverse();
        }
        let meets_gap = || {
            let before = state.gaps_scanned();
            let mut found = Vec::new();
            let scanned = state.scan(column, &KeyRange::all(), direction, &mut |key, _| {
                found.push(u32::from_be_bytes(key.try_into().unwrap()));
                std::ops::ControlFlow::Continue(())
            });
            scanned.unwrap();
            assert_eq!(found, expected);
            state.gaps_scanned() > before
        };
        assert!(meets_gap());
        let deadline = Instant::now() + Duration::from_secs(60);
        while meets_gap() {
            assert!(
                Instant::now() < deadline,
                "{rows} tombstones remain in {column:?}"
            );
            state.remove_tombstones_if_needed().unwrap();
        }
    }
}
