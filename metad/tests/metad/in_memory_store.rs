//! Compares the in-memory stores with the databases that they replace. The same calls must return the same
//! results, and a crash must preserve at least everything that a real disk would have synced.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::test_runner::{Config, TestRunner};
use std::ops::ControlFlow;
use std::path::Path;
use ullage_metad::Error;
use ullage_metad::store::{
    Budget, DataDirectory, LogDatabase, LogEntry, StateDatabase, StateWrite, States, Steps,
};
use ullage_metad_test_utils::{DiskBehaviour, MemoryDisk};
use ullage_model::store::{Change, Column, Direction, KeyRange, Read};

const COLUMNS: [Column; 3] = [Column::Live, Column::Inline, Column::System];
const CASES: u32 = 60;
const RAFT_ROWS: &[&str] = &["applied"];

fn disk(scratch: &Path) -> MemoryDisk {
    MemoryDisk::new(1, DiskBehaviour::default(), scratch.to_path_buf())
}

fn runner() -> TestRunner {
    TestRunner::new(Config {
        cases: CASES,
        ..Config::default()
    })
}

#[derive(Clone, Debug)]
enum LogOperation {
    Append(Vec<Vec<u8>>),
    Sync,
    Vote(Vec<u8>),
    Committed(Vec<u8>),
    Purge(Vec<u8>),
    Truncate(u64),
    Read(u64, u64, usize),
}

fn log_operation() -> impl Strategy<Value = LogOperation> {
    let mark = || vec(any::<u8>(), 0..5);
    prop_oneof![
        6 => vec(vec(any::<u8>(), 0..30), 1..6).prop_map(LogOperation::Append),
        3 => Just(LogOperation::Sync),
        1 => mark().prop_map(LogOperation::Vote),
        1 => mark().prop_map(LogOperation::Committed),
        1 => mark().prop_map(LogOperation::Purge),
        2 => (0..6_u64).prop_map(LogOperation::Truncate),
        4 => (0..30_u64, 0..10_u64, 0..200_usize).prop_map(|(from, count, max_bytes)| LogOperation::Read(from, count, max_bytes)),
    ]
}

fn append(log: &LogDatabase, payloads: &[Vec<u8>]) {
    let first_index = log.last().unwrap().map_or(0, |(index, _)| index + 1);
    let entries = (first_index..).zip(payloads).map(|(index, payload)| LogEntry {
        index,
        header: b"head",
        payload,
    });
    log.append(entries, None).unwrap();
}

/// Performs `operation`, and returns the entries that it read, if any.
fn apply_to_log(log: &LogDatabase, operation: &LogOperation) -> Vec<(u64, Bytes)> {
    match operation {
        LogOperation::Append(payloads) => append(log, payloads),
        LogOperation::Sync => log.sync().unwrap(),
        LogOperation::Vote(mark) => log.put_vote(mark).unwrap(),
        LogOperation::Committed(mark) => log.put_committed(mark).unwrap(),
        LogOperation::Purge(mark) => log.purge(mark).unwrap(),
        LogOperation::Truncate(from_end) => {
            let end = log.last().unwrap().map_or(0, |(index, _)| index + 1);
            log.truncate(end.saturating_sub(*from_end)).unwrap();
        }
        LogOperation::Read(from, count, max_bytes) => {
            return log.entries(*from..from + count, *max_bytes).unwrap();
        }
    }
    Vec::new()
}

type LogContents = (
    Option<u64>,
    Option<(u64, Bytes)>,
    [Option<Bytes>; 3],
    Vec<(u64, Bytes)>,
);

fn log_contents(log: &LogDatabase) -> LogContents {
    let marks = [
        log.vote().unwrap(),
        log.committed().unwrap(),
        log.purged().unwrap(),
    ];
    let all = log.entries(0..u64::MAX, usize::MAX).unwrap();
    (log.first().unwrap(), log.last().unwrap(), marks, all)
}

#[test]
fn in_memory_log_behaves_like_the_database() {
    let budget = Budget::new(8 << 20, 16 << 20);
    let check = |operations: Vec<LogOperation>| {
        let data_dir = tempfile::tempdir().unwrap();
        let database = LogDatabase::open(&data_dir.path().join("log"), &budget, Steps::default()).unwrap();
        let in_memory = LogDatabase::in_memory(&disk(data_dir.path()), Steps::default());
        for operation in &operations {
            assert_eq!(
                apply_to_log(&database, operation),
                apply_to_log(&in_memory, operation),
                "{operation:?}"
            );
            assert_eq!(
                log_contents(&database),
                log_contents(&in_memory),
                "after {operation:?}"
            );
        }
        Ok(())
    };
    runner().run(&vec(log_operation(), 1..40), check).unwrap();
}

#[test]
fn crash_keeps_the_synced_log_and_a_prefix_of_the_rest() {
    let check = |(operations, seed): (Vec<LogOperation>, u64)| {
        let data_dir = tempfile::tempdir().unwrap();
        let disk = MemoryDisk::new(seed, DiskBehaviour::default(), data_dir.path().to_path_buf());
        let log = LogDatabase::in_memory(&disk, Steps::default());
        // A crash may leave the log as it was at the last sync, or as it was after any later batch.
        let mut allowed = vec![log_contents(&log)];
        for operation in &operations {
            apply_to_log(&log, operation);
            let syncs = matches!(
                operation,
                LogOperation::Sync
                    | LogOperation::Vote(_)
                    | LogOperation::Purge(_)
                    | LogOperation::Truncate(_)
            );
            if syncs {
                allowed.clear();
            }
            allowed.push(log_contents(&log));
        }
        disk.crash();
        // Writes by a leftover task of the crashed node have no effect.
        append(&log, &[vec![0xee]]);
        log.sync().unwrap();
        let left = log_contents(&LogDatabase::in_memory(&disk, Steps::default()));
        assert!(
            allowed.contains(&left),
            "{left:?} is not one of the {} allowed states",
            allowed.len()
        );
        Ok(())
    };
    runner()
        .run(&(vec(log_operation(), 1..40), any::<u64>()), check)
        .unwrap();
}

#[test]
fn sync_covers_everything_written_before_it_began() {
    let data_dir = tempfile::tempdir().unwrap();
    let disk = disk(data_dir.path());
    let log = LogDatabase::in_memory(&disk, Steps::default());
    append(&log, &[b"before".to_vec()]);
    let written = log.written();
    append(&log, &[b"during".to_vec()]);
    log.sync_written(written).unwrap();
    disk.crash();
    let left = LogDatabase::in_memory(&disk, Steps::default());
    assert!(
        left.get(0).unwrap().is_some(),
        "a synced entry must survive the crash"
    );
}

#[derive(Clone, Debug)]
enum StateOperation {
    Write(Vec<Change>),
    Flush,
    Snapshot,
    Install,
    Reopen,
}

fn change() -> impl Strategy<Value = Change> {
    let column = (0..COLUMNS.len()).prop_map(|at| COLUMNS[at]);
    let key = vec(prop_oneof![Just(0_u8), Just(b'a'), Just(255)], 0..3).prop_map(Bytes::from);
    let value = prop_oneof![
        Just(None),
        vec(any::<u8>(), 0..40).prop_map(|value| Some(Bytes::from(value))),
    ];
    (column, key, value).prop_map(|(column, key, value)| Change { column, key, value })
}

fn state_operation() -> impl Strategy<Value = StateOperation> {
    prop_oneof![
        6 => vec(change(), 0..8).prop_map(StateOperation::Write),
        1 => Just(StateOperation::Flush),
        1 => Just(StateOperation::Snapshot),
        1 => Just(StateOperation::Install),
        1 => Just(StateOperation::Reopen),
    ]
}

fn rows(state: &impl Read, direction: Direction) -> Vec<(Column, Bytes, Bytes)> {
    let mut found = Vec::new();
    for column in COLUMNS {
        let visit = &mut |key: &[u8], value: &[u8]| {
            found.push((column, Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        };
        state.scan(column, &KeyRange::all(), direction, visit).unwrap();
    }
    found
}

fn all_rows(state: &StateDatabase) -> Vec<(Column, Bytes, Bytes)> {
    let mut all = rows(state, Direction::Forward);
    all.extend(rows(&state.snapshot(), Direction::Backward));
    let raft = state.raft_row("applied").unwrap().unwrap_or_default();
    all.push((Column::System, Bytes::from_static(b"raft row"), raft));
    all
}

fn write(states: &States, number: u64, changes: &[Change]) {
    let write = StateWrite {
        changes: changes.to_vec(),
        raft: vec![("applied", Bytes::copy_from_slice(&number.to_be_bytes()))],
    };
    states.current().write(&write).unwrap();
}

fn apply_to_state(states: &States, number: u64, operation: &StateOperation) {
    match operation {
        StateOperation::Write(changes) => write(states, number, changes),
        StateOperation::Flush | StateOperation::Reopen => states.current().flush().unwrap(),
        StateOperation::Snapshot => {
            let checkpoint = states.checkpoint(&states.current()).unwrap();
            assert!(states.publish(&checkpoint, |_, _| false).unwrap());
        }
        StateOperation::Install => {
            if let Some(snapshot) = states.snapshot() {
                states.install(&snapshot).unwrap();
            }
        }
    }
}

#[test]
fn in_memory_state_behaves_like_the_database() {
    let budget = Budget::new(8 << 20, 16 << 20);
    let check = |operations: Vec<StateOperation>| {
        let data_dir = tempfile::tempdir().unwrap();
        let disk = disk(&data_dir.path().join("twin"));
        let open = || {
            let path = data_dir.path().join("database");
            let database = States::open(&path, &budget, Steps::default(), RAFT_ROWS).unwrap();
            let in_memory = States::in_memory(&disk, Steps::default(), RAFT_ROWS).unwrap();
            (database, in_memory)
        };
        let (mut database, mut in_memory) = open();
        for (number, operation) in (1..).zip(&operations) {
            let old_states = (database.current(), in_memory.current());
            let before = all_rows(&old_states.1);
            apply_to_state(&database, number, operation);
            apply_to_state(&in_memory, number, operation);
            if matches!(operation, StateOperation::Install) {
                assert_eq!(
                    all_rows(&old_states.1),
                    before,
                    "a handle to the replaced state must still see the old rows"
                );
            }
            drop(old_states);
            if matches!(operation, StateOperation::Reopen) {
                drop((database, in_memory));
                (database, in_memory) = open();
            }
            assert_eq!(
                all_rows(&database.current()),
                all_rows(&in_memory.current()),
                "after {operation:?}"
            );
            let covered = |states: &States| states.snapshot().map(|found| found.raft_rows().to_vec());
            assert_eq!(covered(&database), covered(&in_memory));
        }
        Ok(())
    };
    // Run the cases in parallel, because they spend most of their time waiting for syncs.
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let mut runner = TestRunner::new(Config::with_cases(CASES / 4));
                runner.run(&vec(state_operation(), 1..30), check).unwrap();
            });
        }
    });
}

#[test]
fn checkpoint_includes_last_write_while_other_columns_are_flushing() {
    let data_dir = tempfile::tempdir().unwrap();
    let budget = Budget::new(8 << 20, 4 << 20);
    let states = States::open(data_dir.path(), &budget, Steps::default(), RAFT_ROWS).unwrap();
    let over_budget = [Change {
        column: Column::Live,
        key: Bytes::from_static(b"key"),
        value: Some(Bytes::from(vec![7; 8 << 20])),
    }];
    for number in 1..=4_u64 {
        write(&states, 0, &over_budget);
        // This triggers a flush of the preceding write.
        write(&states, number, &[]);
        let checkpoint = states.checkpoint(&states.current()).unwrap();
        assert_eq!(
            checkpoint.raft_rows()[0].as_deref(),
            Some(&number.to_be_bytes()[..])
        );
    }
}

#[test]
fn crash_keeps_the_state_as_of_the_last_flush() {
    let check = |operations: Vec<StateOperation>| {
        let data_dir = tempfile::tempdir().unwrap();
        let disk = disk(data_dir.path());
        let states = States::in_memory(&disk, Steps::default(), RAFT_ROWS).unwrap();
        let mut flushed = all_rows(&states.current());
        for (number, operation) in (1..).zip(&operations) {
            let nothing_to_install =
                states.snapshot().is_none() && matches!(operation, StateOperation::Install);
            apply_to_state(&states, number, operation);
            if !matches!(operation, StateOperation::Write(_)) && !nothing_to_install {
                flushed = all_rows(&states.current());
            }
        }
        let snapshot = states.snapshot().map(|found| found.raft_rows().to_vec());
        disk.crash();
        // A flush by a leftover task of the crashed node has no effect.
        states.current().flush().unwrap();
        let left = States::in_memory(&disk, Steps::default(), RAFT_ROWS).unwrap();
        assert_eq!(all_rows(&left.current()), flushed);
        assert_eq!(left.snapshot().map(|found| found.raft_rows().to_vec()), snapshot);
        Ok(())
    };
    runner().run(&vec(state_operation(), 1..30), check).unwrap();
}

#[test]
fn snapshot_can_be_transferred_as_files() {
    let data_dir = tempfile::tempdir().unwrap();
    let (one, other) = (
        disk(&data_dir.path().join("one")),
        disk(&data_dir.path().join("other")),
    );
    let from = States::in_memory(&one, Steps::default(), RAFT_ROWS).unwrap();
    let to = States::in_memory(&other, Steps::default(), RAFT_ROWS).unwrap();
    let change = Change {
        column: Column::Live,
        key: Bytes::from_static(b"key"),
        value: Some(Bytes::from_static(b"value")),
    };
    write(&from, 7, &[change]);
    let checkpoint = from.checkpoint(&from.current()).unwrap();
    from.publish(&checkpoint, |_, _| false).unwrap();
    let incoming = to.incoming().unwrap();
    for (name, length) in checkpoint.files().unwrap() {
        let length = usize::try_from(length).unwrap();
        incoming
            .write(&name, 0, &checkpoint.read(&name, 0, length).unwrap())
            .unwrap();
    }
    let received = to.received(incoming).unwrap();
    assert_eq!(received.raft_rows(), checkpoint.raft_rows());
    to.install(&received).unwrap();
    other.crash();
    let left = States::in_memory(&other, Steps::default(), RAFT_ROWS).unwrap();
    assert_eq!(all_rows(&left.current()), all_rows(&from.current()));
}

/// A node that has run before must not get a new identity just because its marker file is missing.
#[test]
fn disk_without_marker_file_is_reported_as_damaged() {
    let scratch = tempfile::tempdir().unwrap();
    let disk = disk(scratch.path());
    let mut random = |bytes: &mut [u8]| bytes.fill(7);
    let data = DataDirectory::open_member_in_memory(&disk, 0, &mut random).unwrap();
    drop(States::in_memory(&disk, Steps::default(), &[]).unwrap());
    drop(data);
    DataDirectory::open_member_in_memory(&disk, 0, &mut random).unwrap();
    std::fs::remove_dir_all(scratch.path().join("data")).unwrap();
    let opened = DataDirectory::open_member_in_memory(&disk, 0, &mut random);
    assert!(matches!(opened, Err(Error::Damaged { .. })));
}
