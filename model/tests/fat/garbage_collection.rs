//! Garbage collection: draining the garbage queue, deletion orders and their acknowledgements, and damage
//! reports.

use crate::support::{World, blob, chunk};
use bytes::Bytes;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::query::{self, DeletionPermit};
use ullage_model::fat::rows::{ChunkRow, CopyState, StoredChunk};
use ullage_model::fat::{keys, rows::ChunkLocation};
use ullage_model::ids::{CopyId, LeaseId, SessionId, VendorId};
use ullage_model::limits::{CHUNK_BYTES_MIN, CHUNKS_PER_GC_STEP, CHUNKS_PER_SLICE, COPIES_PER_BATCH};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::step::ReadRows;
use ullage_model::store::{Change, Column};
use ullage_model::units::disk_space;

/// Returns a cluster of two vendors that both store a blob of `chunks` chunks.
fn cluster_with_blob(chunks: u32) -> (World, SessionId, LeaseId, [VendorId; 2]) {
    let mut world = World::new(2);
    let vendors = [world.vendor("a", "x", 1 << 40), world.vendor("b", "x", 1 << 40)];
    let session = world.session();
    let lease = world.lease(session, &vendors, 1 << 39);
    let all: Vec<ChunkRow> = (0..chunks)
        .map(|at| chunk(lease, at, CHUNK_BYTES_MIN, &vendors))
        .collect();
    let mut first = 0;
    for slice in all.chunks(CHUNKS_PER_SLICE) {
        let command = world.slice(blob(session, 0), first, slice.to_vec());
        assert_eq!(world.submit(session, command), Reply::Done);
        first += u32::try_from(slice.len()).unwrap();
    }
    (world, session, lease, vendors)
}

fn abandon(world: &mut World, session: SessionId) {
    let command = SessionCommand::AbandonBlob {
        blob: blob(session, 0),
    };
    assert_eq!(world.submit(session, command), Reply::Done);
}

#[test]
fn space_moves_from_used_to_pending_deletion_to_free() {
    let (mut world, session, _, [a, b]) = cluster_with_blob(1);
    let bytes = disk_space(CHUNK_BYTES_MIN, 1);
    abandon(&mut world, session);
    assert!(query::may_collect(&world.rows, &DeletionPermit::ALL).unwrap());
    assert_eq!(world.space(a).used, bytes);
    world.collect_garbage();
    assert!(!query::may_collect(&world.rows, &DeletionPermit::ALL).unwrap());
    for vendor in [a, b] {
        assert_eq!(
            (world.space(vendor).used, world.space(vendor).deleting),
            (0, bytes)
        );
    }
    world.acknowledge_deletions(a);
    assert_eq!((world.space(a).deleting, world.space(b).deleting), (0, bytes));
    let row: Option<StoredChunk> = world
        .rows
        .row(Column::Chunks, &keys::chunk(blob(session, 0), 0))
        .unwrap();
    assert_eq!(
        row.unwrap().row.copies.len(),
        1,
        "the chunk row must remain until the last vendor has acknowledged the deletion"
    );
    world.acknowledge_deletions(b);
    let row: Option<StoredChunk> = world
        .rows
        .row(Column::Chunks, &keys::chunk(blob(session, 0), 0))
        .unwrap();
    assert_eq!(row, None);
}

#[test]
fn garbage_queue_is_scanned_only_from_the_drained_index() {
    let chunks = u32::try_from(CHUNKS_PER_GC_STEP).unwrap() + 1;
    let (mut world, session, lease, [a, b]) = cluster_with_blob(chunks);
    assert_eq!(query::collected_index(&world.rows).unwrap(), 0);
    abandon(&mut world, session);
    let garbage_index = world.index;
    let more = world.decide(&Command::CollectGarbage {
        permit: DeletionPermit::ALL,
    });
    assert_eq!(more, Reply::Progress { more: true });
    assert_eq!(query::collected_index(&world.rows).unwrap(), garbage_index);
    world.collect_garbage();
    assert_eq!(query::collected_index(&world.rows).unwrap(), garbage_index);

    // Rows before the drained index are never scanned, so not even this malformed one is seen.
    let before = |value| Change {
        column: Column::GarbageQueue,
        key: keys::garbage_entry(garbage_index - 1, 0),
        value,
    };
    world
        .rows
        .apply([before(Some(Bytes::from_static(b"no such row")))]);
    assert!(!query::may_collect(&world.rows, &DeletionPermit::ALL).unwrap());
    assert_eq!(query::garbage_entries(&world.rows, 9).unwrap(), []);
    world.rows.apply([before(None)]);

    let rows = vec![chunk(lease, chunks, CHUNK_BYTES_MIN, &[a, b])];
    let slice = world.slice(blob(session, 1), 0, rows);
    assert_eq!(world.submit(session, slice), Reply::Done);
    let blob = blob(session, 1);
    assert_eq!(
        world.submit(session, SessionCommand::AbandonBlob { blob }),
        Reply::Done
    );
    assert!(query::may_collect(&world.rows, &DeletionPermit::ALL).unwrap());
    world.collect_garbage();
    let newest = (world.index - 1, CopyId::default());
    let orders = query::deletion_orders_from(&world.rows, a, Some(newest), &DeletionPermit::ALL, 9).unwrap();
    assert_eq!(
        orders.len(),
        1,
        "the other copies became garbage at an earlier index"
    );
}

#[test]
fn garbage_queue_is_drained_in_bounded_steps() {
    let chunks = u32::try_from(CHUNKS_PER_GC_STEP).unwrap() * 2 + 1;
    let (mut world, session, _, [a, b]) = cluster_with_blob(chunks);
    abandon(&mut world, session);
    let orders = |world: &World| query::counts(&world.rows, u64::MAX).unwrap().deletion_orders;
    for (more, ordered) in [(true, 256), (true, 512), (false, 514)] {
        assert_eq!(
            world.decide(&Command::CollectGarbage {
                permit: DeletionPermit::ALL
            }),
            Reply::Progress { more }
        );
        assert_eq!(orders(&world), ordered);
    }
    assert_eq!(
        world.decide(&Command::CollectGarbage {
            permit: DeletionPermit::ALL
        }),
        Reply::Progress { more: false }
    );
    world.acknowledge_deletions(a);
    world.acknowledge_deletions(b);
    assert_eq!(orders(&world), 0);
    assert_eq!(world.space(a).deleting, 0);
}

#[test]
fn one_step_collects_many_small_blobs() {
    let (mut world, session, lease, vendors) = cluster_with_blob(1);
    for counter in 1..20 {
        let chunk = chunk(lease, counter, 10, &vendors);
        let slice = world.slice(blob(session, counter.into()), 0, vec![chunk]);
        assert_eq!(world.submit(session, slice), Reply::Done);
    }
    assert_eq!(world.decide(&Command::EndSession { session }), Reply::Done);
    world.abandon(session);
    assert_eq!(
        world.decide(&Command::CollectGarbage {
            permit: DeletionPermit::ALL
        }),
        Reply::Progress { more: false }
    );
    assert_eq!(query::counts(&world.rows, 1000).unwrap().deletion_orders, 40);
}

#[test]
fn deletion_orders_wait_for_readers_or_for_an_hour() {
    let (mut world, session, lease, [a, _]) = cluster_with_blob(2);
    abandon(&mut world, session);
    let garbage_index = world.index;
    world.advance_time(1000);
    world.collect_garbage();
    let orders = |below_index, before| {
        let permit = DeletionPermit {
            below_index,
            released_before: ClusterTime(before),
        };
        query::deletion_orders_from(&world.rows, a, None, &permit, 9).unwrap()
    };
    let name = |counter| CopyId {
        chunk: chunk(lease, counter, 1, &[]).chunk,
        lease,
    };
    let all = [(garbage_index, name(0)), (garbage_index, name(1))];
    assert_eq!(orders(garbage_index, 0), []);
    assert_eq!(orders(garbage_index + 1, 0), all);
    assert_eq!(orders(0, 1), all);
    assert_eq!(
        query::deletion_orders_from(&world.rows, a, None, &DeletionPermit::ALL, 1).unwrap(),
        all[..1]
    );
}

#[test]
fn observed_index_of_a_session_only_advances_and_stays_within_the_log() {
    let mut world = World::new(1);
    let session = world.session();
    let observed = |world: &World| {
        query::session(&world.rows, session)
            .unwrap()
            .unwrap()
            .observed_index
    };
    let opened = world.index;
    assert_eq!(observed(&world), opened);
    let renew = |observed_index| Command::RenewSession {
        session,
        acknowledged_below: 0,
        observed_index,
    };
    for _ in 0..5 {
        world.advance_time(1);
    }
    world.decide(&renew(opened + 3));
    assert_eq!(observed(&world), opened + 3);
    world.decide(&renew(opened + 1));
    assert_eq!(observed(&world), opened + 3);
    world.decide(&renew(u64::MAX));
    assert_eq!(observed(&world), world.index);
}

#[test]
fn acknowledgements_without_a_matching_order_change_nothing() {
    let (mut world, session, lease, [a, b]) = cluster_with_blob(1);
    let name = CopyId {
        chunk: chunk(lease, 0, 1, &[]).chunk,
        lease,
    };
    let early = Command::AcknowledgeDeleted {
        vendor: a,
        copies: vec![(world.index, name)],
    };
    assert_eq!(world.decide(&early), Reply::Done);
    assert_eq!(world.space(a).used, disk_space(CHUNK_BYTES_MIN, 1));
    abandon(&mut world, session);
    world.collect_garbage();
    let orders = query::deletion_orders_from(&world.rows, a, None, &DeletionPermit::ALL, 9).unwrap();
    let twice = [orders.clone(), orders.clone()].concat();
    let command = Command::AcknowledgeDeleted {
        vendor: a,
        copies: twice,
    };
    assert_eq!(world.decide(&command), Reply::Done);
    assert_eq!(world.decide(&command), Reply::Done);
    assert_eq!(
        (world.space(a).deleting, world.space(b).deleting),
        (0, disk_space(CHUNK_BYTES_MIN, 1))
    );
    let many = vec![orders[0]; COPIES_PER_BATCH + 1];
    let too_many = Command::AcknowledgeDeleted {
        vendor: a,
        copies: many,
    };
    assert!(matches!(world.rejected(&too_many), Rejection::Invalid(_)));
}

#[test]
fn damage_report_marks_only_the_named_copy_and_can_be_withdrawn() {
    let (mut world, session, lease, [a, b]) = cluster_with_blob(1);
    let copy = CopyId {
        chunk: chunk(lease, 0, 1, &[]).chunk,
        lease,
    };
    let unknown_copy = CopyId {
        lease: LeaseId(99),
        ..copy
    };
    let report = |copy| Command::ReportDamaged {
        vendor: a,
        copies: vec![DamagedCopy { copy, lost: true }],
    };
    let states = |world: &World| {
        let row: Option<StoredChunk> = world
            .rows
            .row(Column::Chunks, &keys::chunk(blob(session, 0), 0))
            .unwrap();
        row.unwrap()
            .row
            .copies
            .iter()
            .map(|copy| (copy.vendor, copy.state))
            .collect::<Vec<_>>()
    };
    assert_eq!(world.decide(&report(unknown_copy)), Reply::Done);
    assert_eq!(states(&world), [(a, CopyState::Good), (b, CopyState::Good)]);
    assert_eq!(world.decide(&report(copy)), Reply::Done);
    assert_eq!(states(&world), [(a, CopyState::Damaged), (b, CopyState::Good)]);
    let found = |copy| Command::ReportFound {
        vendor: a,
        copies: vec![copy],
    };
    for _ in 0..2 {
        assert_eq!(world.decide(&found(unknown_copy)), Reply::Done);
        assert_eq!(world.decide(&found(copy)), Reply::Done);
        assert_eq!(states(&world), [(a, CopyState::Good), (b, CopyState::Good)]);
    }
    assert_eq!(world.decide(&report(copy)), Reply::Done);
    abandon(&mut world, session);
    world.collect_garbage();
    assert_eq!(world.decide(&report(copy)), Reply::Done);
    assert_eq!(world.decide(&found(copy)), Reply::Done);
    assert_eq!(
        states(&world),
        [(a, CopyState::Deleting), (b, CopyState::Deleting)]
    );
    let place: Option<ChunkLocation> = world.rows.row(Column::Copies, &keys::copy(a, copy)).unwrap();
    assert!(
        place.is_some(),
        "the copy must stay in the index until its deletion is acknowledged"
    );
}
