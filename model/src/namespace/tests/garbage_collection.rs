//! Reference counting and garbage collection of data that has several references.

use super::world::{CHUNK, World};
use crate::cluster_time::ClusterTime;
use crate::codec::FORMAT_LEVEL;
use crate::command::{Command, SessionCommand};
use crate::fat::garbage::Referrers as _;
use crate::fat::query::{self, DeletionPermit};
use crate::limits::PART_BYTES_MIN;
use crate::namespace::refcount;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, StoreError};

#[test]
fn deletes_chunks_only_when_no_part_or_version_references_them() {
    let mut world = World::new();
    let upload = world.upload("key");
    let parts = [
        world.part("key", upload, 1, 1, PART_BYTES_MIN),
        world.part("key", upload, 2, 2, CHUNK),
    ];
    world.complete("key", upload, &parts, 3);
    // Delete the version before the parts are garbage-collected.
    world.delete("key");
    assert_eq!(world.count(Column::DeletionOrders), 0);
    // The upload is first in the queue. Its parts drop their references, but the manifest still holds its
    // own.
    assert_eq!(
        world.run(&Command::CollectGarbage {
            permit: DeletionPermit::ALL
        }),
        Reply::Progress { more: true }
    );
    assert_eq!(
        (world.count(Column::DeletionOrders), world.count(Column::Chunks)),
        (0, 3)
    );
    world.collect_garbage();
    world.assert_nothing_stored();
}

#[test]
fn unreferenced_manifest_is_never_revived() {
    let mut world = World::new();
    let upload = world.upload("key");
    let part = world.part("key", upload, 1, 1, CHUNK);
    let old = world.begin_complete("key", upload, std::slice::from_ref(&part));
    let new = world.begin_complete("key", upload, std::slice::from_ref(&part));
    let complete = world.complete_upload("key", upload, old, 1);
    let rejection = world.rejected(SessionCommand::CompleteUpload(complete));
    assert_eq!(rejection, crate::rejection::Rejection::PartsChanged);
    let complete = world.complete_upload("key", upload, new, 1);
    world.stored(SessionCommand::CompleteUpload(complete));
    world.collect_garbage();
    assert_eq!(world.count(Column::Chunks), 1);
}

#[test]
fn manifest_is_not_collected_while_a_reader_may_request_its_pages() {
    let mut world = World::new();
    let upload = world.upload("key");
    let part = world.part("key", upload, 1, 1, CHUNK);
    world.complete("key", upload, &[part], 1);
    let may_drain = |world: &World, below_index, released_before| {
        let permit = DeletionPermit {
            below_index,
            released_before: ClusterTime(released_before),
        };
        query::may_collect(&world.rows, &permit).expect("readable")
    };
    assert!(
        may_drain(&world, 0, 0),
        "an upload's parts have no readers and can be collected at once"
    );
    world.collect_garbage();
    assert!(
        !may_drain(&world, u64::MAX, u64::MAX),
        "the garbage queue should be empty"
    );
    world.put("single", 2, CHUNK);
    world.delete("single");
    assert!(
        may_drain(&world, 0, 0),
        "a blob can be collected at once, because its deletion orders wait for readers"
    );
    world.collect_garbage();
    world.delete("key");
    let (deleted_at, now) = (world.at.index, world.at.cluster_time.0);
    assert!(
        !may_drain(&world, deleted_at, now),
        "a read may have started before the delete"
    );
    // A command that was proposed before the manifest was queued must not collect it.
    let permit = DeletionPermit {
        below_index: deleted_at,
        released_before: ClusterTime(now),
    };
    let nothing = Reply::Progress { more: false };
    assert_eq!(world.run(&Command::CollectGarbage { permit }), nothing);
    assert_eq!(world.count(Column::GarbageQueue), 1);
    assert!(
        may_drain(&world, deleted_at + 1, now),
        "all reads started after the delete"
    );
    assert!(
        may_drain(&world, 0, now + 1),
        "the wait for readers has timed out"
    );
}

#[test]
fn deleting_row_of_referenced_blob_is_an_inconsistency() {
    let mut world = World::new();
    let upload = world.upload("key");
    world.part("key", upload, 1, 1, CHUNK);
    let blob =
        crate::namespace::blob::blob_of(&world.keys(Column::Blobs)[0]).expect("the key should be a blob key");
    let mut step = Step::new(&world.rows, world.at, FORMAT_LEVEL);
    let gone = refcount::Namespace.on_blob_deleted(&mut step, blob);
    assert!(matches!(
        gone,
        Err(TransitionError::Store(StoreError::Inconsistent(_)))
    ));
}

#[test]
fn collecting_missing_manifest_or_upload_is_a_no_op() {
    let world = World::new();
    let mut step = Step::new(&world.rows, world.at, FORMAT_LEVEL);
    let more = refcount::Namespace
        .collect_manifest_page(&mut step, crate::ids::ManifestId(5))
        .expect("drained");
    assert!(!more);
    let more = refcount::Namespace
        .collect_upload_page(&mut step, crate::ids::UploadId(5))
        .expect("drained");
    assert!(!more);
}
