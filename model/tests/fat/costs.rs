//! Counts the rows that the most common commands read and write, because every replica pays for each row.
//! `--nocapture` prints the counts.

use crate::fixture::raise_to;
use crate::support::{STANDARD, World, blob, sealed};
use bytes::Bytes;
use std::cell::RefCell;
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::decide::decide;
use ullage_model::ids::{KekId, SessionId};
use ullage_model::namespace::request::{Actor, Body, BucketRef, Conditions, DeleteObject, FinalizeObject};
use ullage_model::namespace::rows::{BucketAccess, Metadata, ROOT_USER, WrappedKey};
use ullage_model::reply::Reply;
use ullage_model::step::LogPosition;
use ullage_model::store::{Column, Direction, KeyRange, Memory, Read, StoreError, Visit};

const ROOT: Actor = Actor {
    user: ROOT_USER,
    settings_version: 0,
};

/// Wraps the rows, and records the column of each read.
struct RecordingReader<'a>(&'a Memory, RefCell<Vec<Column>>);

impl Read for RecordingReader<'_> {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.1.borrow_mut().push(column);
        self.0.get(column, key)
    }

    fn scan(&self, column: Column, _: &KeyRange, _: Direction, _: &mut Visit<'_>) -> Result<(), StoreError> {
        panic!("unexpected scan of {column:?}")
    }
}

/// Decides `command`, and checks that the only rows on disk that it touches are those of its outcome and its
/// key.
fn decide_and_check_cost(world: &mut World, session: SessionId, name: &str, command: SessionCommand) {
    let sequence = world.next_sequence(session);
    let command = Command::InSession {
        session,
        sequence,
        command,
    };
    let at = LogPosition {
        index: world.index + 1,
        cluster_time: world.now(),
    };
    let rows = RecordingReader(&world.rows, RefCell::default());
    let changes = decide(&rows, at, &command).unwrap().changes;
    let split_hot =
        |columns: Vec<Column>| -> (Vec<_>, Vec<_>) { columns.into_iter().partition(|it| it.is_hot()) };
    let (read_hot, read) = split_hot(rows.1.take());
    let (written_hot, written) = split_hot(changes.iter().map(|it| it.column).collect());
    let bytes: usize = changes
        .iter()
        .map(|it| it.key.len() + it.value.as_ref().map_or(0, Bytes::len))
        .sum();
    println!(
        "{name}: in-memory rows read {read_hot:?}, written {written_hot:?}; {bytes} bytes written in total"
    );
    assert_eq!(read, [Column::Outcomes, Column::Versions], "{name}");
    assert_eq!(
        written,
        [Column::Outcomes, Column::Live, Column::Versions],
        "{name}"
    );
    world.decide(&command);
}

#[test]
fn small_put_or_delete_needs_two_database_reads_and_three_writes() {
    let mut world = World::new(2);
    raise_to(&mut world, FORMAT_LEVEL);
    let (session, now) = (world.session(), WallTime(1));
    let create = SessionCommand::CreateBucket {
        actor: ROOT,
        name: "bucket".to_owned(),
        region: String::new(),
        access: BucketAccess::default(),
        now,
    };
    let Reply::Bucket(bucket) = world.submit(session, create) else {
        panic!("the bucket was not created")
    };
    let row = ullage_model::namespace::bucket::by_name(&world.rows, "bucket")
        .unwrap()
        .unwrap();
    let bucket = BucketRef {
        bucket,
        settings_version: row.settings_version,
    };
    for (number, name) in (0..).zip(["a new key", "overwriting"]) {
        let put = FinalizeObject {
            actor: ROOT,
            bucket,
            key: "key".to_owned(),
            conditions: Conditions::default(),
            random: number,
            now,
            etag: Etag::Md5([7; 16]),
            checksum: None,
            class: STANDARD.to_owned(),
            metadata: Metadata::default(),
            body: Body::Inline {
                blob: blob(session, number),
                plaintext_bytes: 100,
                sealed: sealed(116),
                key: WrappedKey {
                    kek: KekId(1),
                    bytes: Bytes::from_static(&[1; 48]),
                },
            },
        };
        decide_and_check_cost(&mut world, session, name, SessionCommand::FinalizeObject(put));
    }
    let delete = DeleteObject {
        actor: ROOT,
        bucket,
        key: "key".to_owned(),
        version: None,
        conditions: Conditions::default(),
        random: 0,
        now,
    };
    decide_and_check_cost(
        &mut world,
        session,
        "deleting",
        SessionCommand::DeleteObject(delete),
    );
}
