//! Server-side copies share the source's bytes, which are kept for as long as any version refers to them.

use super::world::{CHUNK, World, etag};
use crate::codec::encode;
use crate::command::{Command, SessionCommand};
use crate::namespace::request::{Conditions, EtagMatch};
use crate::namespace::rows::{BucketUsageRow, Content, Metadata};
use crate::rejection::Rejection;
use crate::store::Column;

const FROM: &str = "from";
const TO: &str = "to";

fn copy(world: &mut World, from: &str, to: &str) {
    let copy = world.copy(from, to);
    world.stored(SessionCommand::CopyObject(copy));
}

#[test]
fn copy_outlives_source_and_last_delete_frees_the_data() {
    for bytes in [0, 1, 4096, CHUNK + 1, 70 * CHUNK] {
        let mut world = World::new();
        world.put(FROM, 1, bytes);
        let chunks = world.count(Column::Chunks);
        // Inline data moves from the version's row into a row of its own once it is shared.
        let inlined = usize::from((1..=4096).contains(&bytes));
        copy(&mut world, FROM, TO);
        copy(&mut world, TO, "third");
        assert_eq!((world.usage().objects, world.usage().bytes), (3, 3 * bytes));
        assert_eq!(
            (world.count(Column::Inline), world.count(Column::Chunks)),
            (inlined, chunks)
        );
        for gone in [FROM, "third"] {
            assert!(world.delete(gone));
            world.collect_garbage();
            let left = world.object(TO).expect("the copy should still exist").version;
            assert_eq!((left.bytes, left.etag), (bytes, etag(1)));
            assert_eq!(
                (world.count(Column::Inline), world.count(Column::Chunks)),
                (inlined, chunks)
            );
        }
        assert!(world.delete(TO));
        world.collect_garbage();
        world.assert_nothing_stored();
        assert_eq!(world.usage(), BucketUsageRow::default());
    }
}

#[test]
fn copying_large_multipart_object_is_a_small_command() {
    let mut world = World::new();
    let upload = world.upload(FROM);
    let parts: Vec<_> = (1..=40)
        .map(|number| world.part(FROM, upload, number, u64::from(number), 20 * CHUNK))
        .collect();
    world.complete(FROM, upload, &parts, 1);
    let command = world.copy(FROM, TO);
    let bytes = encode(&Command::InSession {
        session: world.session,
        sequence: 1,
        command: SessionCommand::CopyObject(command.clone()),
    });
    assert!(bytes.len() < 1024, "{} bytes", bytes.len());
    world.stored(SessionCommand::CopyObject(command));
    assert!(world.changes.len() < 10, "{} rows changed", world.changes.len());
    assert!(world.delete(FROM));
    world.collect_garbage();
    assert_eq!(world.count(Column::Chunks), 800);
    assert!(world.delete(TO));
    world.collect_garbage();
    world.assert_nothing_stored();
}

#[test]
fn self_copy_changes_only_metadata() {
    let mut world = World::new();
    for bytes in [0, 100, CHUNK] {
        world.put(FROM, 1, bytes);
        let before = world.object(FROM).expect("stored").version;
        let mut same = world.copy(FROM, FROM);
        same.metadata = Metadata {
            user: vec![("colour".to_owned(), "red".to_owned())],
            ..Metadata::default()
        };
        let metadata = same.metadata.clone();
        world.stored(SessionCommand::CopyObject(same));
        let after = world.object(FROM).expect("stored").version;
        assert_eq!((after.content, after.metadata), (before.content, metadata));
        assert_ne!(after.version, before.version);
        assert_eq!(world.count(Column::Versions), 1);
        assert_eq!((world.usage().objects, world.usage().bytes), (1, bytes));
    }
    assert!(world.delete(FROM));
    world.collect_garbage();
    world.assert_nothing_stored();
}

#[test]
fn replaced_object_is_garbage_collected() {
    let mut world = World::new();
    world.put(TO, 1, 3 * CHUNK);
    world.put(FROM, 2, CHUNK);
    copy(&mut world, FROM, TO);
    world.collect_garbage();
    assert_eq!(world.count(Column::Chunks), 1);
    // Copy the copy back over its source. All three versions have referred to the same blob.
    copy(&mut world, TO, FROM);
    world.collect_garbage();
    let (from, to) = (world.object(FROM).expect("from"), world.object(TO).expect("to"));
    assert_eq!(from.version.content, to.version.content);
    assert!(matches!(to.version.content, Content::Shared(_)));
}

#[test]
fn rejects_copy_if_source_changed_after_it_was_read() {
    let mut world = World::new();
    world.put(FROM, 1, 100);
    let stale = world.copy(FROM, TO);
    world.put(FROM, 2, 100);
    assert_eq!(
        world.rejected(SessionCommand::CopyObject(stale)),
        Rejection::SourceChanged
    );
    let gone = world.copy(FROM, TO);
    assert!(world.delete(FROM));
    assert_eq!(
        world.rejected(SessionCommand::CopyObject(gone)),
        Rejection::SourceChanged
    );
    assert!(world.object(TO).is_none());
}

#[test]
fn conditions_apply_to_the_destination() {
    let mut world = World::new();
    world.put(FROM, 1, 100);
    world.put(TO, 2, 100);
    let mut only_new = world.copy(FROM, TO);
    only_new.conditions = Conditions {
        if_match: None,
        if_none_match: Some(EtagMatch::Any),
    };
    assert_eq!(
        world.rejected(SessionCommand::CopyObject(only_new)),
        Rejection::PreconditionFailed
    );
    let mut if_etag_matches = world.copy(FROM, TO);
    if_etag_matches.conditions = Conditions {
        if_match: Some(EtagMatch::OneOf(vec![etag(2).to_string()])),
        if_none_match: None,
    };
    world.stored(SessionCommand::CopyObject(if_etag_matches));
    assert_eq!(world.object(TO).expect("copied").version.etag, etag(1));
}

#[test]
fn cross_bucket_copy_counts_in_destination_bucket() {
    let mut world = World::new();
    world.put(FROM, 1, CHUNK);
    let other = world.make_bucket("second");
    let mut across = world.copy(FROM, TO);
    across.target = other;
    world.stored(SessionCommand::CopyObject(across));
    assert_eq!((world.usage().objects, world.usage().bytes), (1, CHUNK));
    let first = std::mem::replace(&mut world.bucket, other);
    assert_eq!((world.usage().objects, world.usage().bytes), (1, CHUNK));
    assert!(world.delete(TO));
    world.bucket = first;
    assert!(world.delete(FROM));
    world.collect_garbage();
    world.assert_nothing_stored();
}
