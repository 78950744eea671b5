//! The deletion delay: what is retained, and when it is erased.

use super::world::{CHUNK, ROOT, World};
use crate::cluster_time::{ClusterTime, WallTime};
use crate::command::{Command, SessionCommand};
use crate::fat::damage::DamagedCopy;
use crate::fat::epoch;
use crate::fat::ledger::DAY_MS;
use crate::fat::query::{self, DeletionPermit};
use crate::fat::retained::{self, RetainedCommand, accounts, erasing};
use crate::fat::rows::{AuditOutcome, CheckoutId, ChunkCounts, ChunkLocation, StandingRow};
use crate::ids::{AccountId, BlobId, UserId, VendorId};
use crate::levels::LONG_DELAY_LEVEL;
use crate::namespace::blob::blob_of;
use crate::namespace::request::CheckOut;
use crate::namespace::rows::BucketRow;
use crate::reply::Reply;
use crate::step::{ReadRows, Step};
use crate::store::Column;
use std::collections::BTreeMap;

const DELAY_MS: u64 = 1000;
const PERMIT: DeletionPermit = DeletionPermit::ALL;
const DATE: u64 = 1_800_000_000_000;

fn world() -> World {
    let mut world = World::upgraded();
    assert_eq!(
        retained::state(&world.rows).unwrap(),
        retained::DelayRow::default()
    );
    world.run(&Command::CloseLedgerPeriods { now: WallTime(DATE) });
    run(&mut world, RetainedCommand::SetDelay { delay_ms: DELAY_MS });
    world
}

fn run(world: &mut World, command: RetainedCommand) {
    assert_eq!(world.run(&Command::Retained(command)), Reply::Done);
}

/// Advances the time, erases what is due, and returns the number of chunks that are left.
fn chunks_at(world: &mut World, time: u64) -> usize {
    world.collect_garbage();
    world.run(&Command::Tick {
        to: ClusterTime(time),
    });
    for _ in 0..3 {
        run(
            world,
            RetainedCommand::Expire {
                permit: PERMIT,
                is_early: false,
            },
        );
    }
    world.collect_garbage();
    world.count(Column::Chunks)
}

fn last_retained(world: &World) -> BlobId {
    let keys = world.keys(Column::Blobs);
    blob_of(
        keys.iter()
            .rfind(|key| key.starts_with(retained::keys::BLOBS))
            .unwrap(),
    )
    .unwrap()
}

fn put_multipart(world: &mut World, key: &str) {
    let upload = world.upload(key);
    let part = world.part(key, upload, 1, 1, 2 * CHUNK);
    world.complete(key, upload, &[part], 1);
}

fn start_blob(world: &mut World) -> BlobId {
    let blob = world.blob();
    let chunks = world.chunk_rows(CHUNK);
    let slice = world.slice(blob, 0, chunks);
    world.submit(slice);
    blob
}

fn horizon(world: &World) -> u64 {
    retained::horizon(&world.rows).unwrap().unwrap().0
}

#[test]
fn finalizing_raises_only_the_earlier_default_delay() {
    for (before_ms, after_ms) in [(DAY_MS, 14 * DAY_MS), (0, 0), (2 * DAY_MS, 2 * DAY_MS)] {
        let mut world = World::new();
        let delay_ms = |world: &World| retained::state(&world.rows).unwrap().delay_ms();
        world.raise_to(LONG_DELAY_LEVEL - 2);
        run(&mut world, RetainedCommand::SetDelay { delay_ms: before_ms });
        world.raise_to(LONG_DELAY_LEVEL - 1);
        assert_eq!(delay_ms(&world), before_ms);
        world.raise_to(LONG_DELAY_LEVEL);
        assert_eq!(delay_ms(&world), after_ms);
        run(&mut world, RetainedCommand::SetDelay { delay_ms: DAY_MS });
        world.raise_to(LONG_DELAY_LEVEL);
        assert_eq!(delay_ms(&world), DAY_MS);
    }
}

#[test]
fn only_writes_beyond_a_second_copy_and_the_allowance_are_excessive() {
    const ALLOWANCE: u64 = 3;
    let mut world = world();
    let is_excessive = |world: &mut World| {
        world.collect_garbage();
        retained::count::is_excessive(&world.rows, ALLOWANCE).unwrap()
    };
    for _ in 0..2 {
        world.put("large", 1, 10 * CHUNK);
        world.delete("large");
        assert!(!is_excessive(&mut world));
    }
    world.put("small", 1, ALLOWANCE * CHUNK);
    assert!(!is_excessive(&mut world));
    world.put("more", 1, CHUNK);
    assert!(is_excessive(&mut world));
    assert_eq!(chunks_at(&mut world, DELAY_MS), 4);
    assert_eq!(retained::count::get(&world.rows).unwrap().live_peak, 0);
}

#[test]
fn objects_and_parts_are_retained_until_the_delay_and_a_hold_have_ended() {
    let mut world = world();
    world.put("large", 1, 150 * CHUNK);
    world.delete("large");
    let blob = start_blob(&mut world);
    world.done(SessionCommand::AbandonBlob { blob });
    assert_eq!(chunks_at(&mut world, 500), 150);
    put_multipart(&mut world, "parts");
    world.delete("parts");
    let upload = world.upload("aborted");
    world.part("aborted", upload, 1, 1, CHUNK);
    world.submit(world.abort("aborted", upload));
    assert_eq!(chunks_at(&mut world, 999), 153);
    assert_eq!(query::chunk_counts(&world.rows).unwrap(), ChunkCounts::default());
    assert_eq!(retained::count::get(&world.rows).unwrap().chunks, 153);
    assert_eq!(horizon(&world), 0);
    assert_eq!(chunks_at(&mut world, 1000), 3);
    assert_eq!(retained::count::get(&world.rows).unwrap().chunks, 3);
    run(&mut world, RetainedCommand::Hold { ttl_ms: 1000 });
    assert_eq!(chunks_at(&mut world, 1999), 3);
    assert_eq!(chunks_at(&mut world, 2000), 0);
    assert_eq!(horizon(&world), DATE + 500);
    world.assert_nothing_stored();
}

#[test]
fn checkout_erases_plain_multipart_and_formerly_shared_objects_at_once() {
    let mut world = world();
    world.put("plain", 1, CHUNK);
    world.put("shared", 2, CHUNK);
    put_multipart(&mut world, "parts");
    for key in ["shared", "parts"] {
        let copy = world.copy(key, "copy");
        world.stored(SessionCommand::CopyObject(copy));
        world.delete("copy");
    }
    for (id, key) in (1..).zip(["plain", "shared", "parts"]) {
        world.done(SessionCommand::CheckOut(CheckOut {
            actor: ROOT,
            bucket: world.bucket,
            key: key.to_owned(),
            version: world.object(key).unwrap().version.version,
            id: CheckoutId(id),
            expires: ClusterTime(1000),
            now: WallTime(5),
        }));
    }
    assert_eq!(chunks_at(&mut world, 1), 0);
    assert_eq!(horizon(&world), 0);
}

#[test]
fn reclaiming_erases_one_vendors_oldest_copies_without_waiting_for_later_reads() {
    let mut world = world();
    let mut blobs = Vec::new();
    for time in [100, 200] {
        world.put("key", time, 3 * CHUNK);
        world.delete("key");
        blobs.push(last_retained(&world));
        chunks_at(&mut world, time);
    }
    let permit = DeletionPermit {
        below_index: world.at.index,
        released_before: ClusterTime(0),
    };
    for vendor in [VendorId(1), VendorId(2)] {
        assert!(!retained::blob(&world.rows, blobs[0]).unwrap().unwrap().is_erased);
        assert_eq!(horizon(&world), 0);
        let (device_class, space) = query::spaces(&world.rows, vendor).unwrap().remove(0);
        let oldest = erasing::oldest_copies(
            &world.rows,
            (vendor, &device_class),
            AccountId::FIRST,
            None,
            space.retained / 2,
        );
        let places = oldest.unwrap().places;
        let cursor = erasing::lowest_new_order(&world.rows).unwrap();
        run(
            &mut world,
            RetainedCommand::Reclaim {
                permit,
                vendor,
                places,
            },
        );
        let orders = query::deletion_orders_from(&world.rows, vendor, None, &permit, 10).unwrap();
        assert_eq!(orders.len(), 2);
        assert!(orders.iter().all(|(index, _)| *index >= cursor));
    }
    assert!(retained::blob(&world.rows, blobs[0]).unwrap().unwrap().is_erased);
    assert!(!retained::blob(&world.rows, blobs[1]).unwrap().unwrap().is_erased);
    assert_eq!(horizon(&world), DATE);
    assert_eq!(chunks_at(&mut world, 1100), 0);
}

#[test]
fn objects_manifests_and_parts_are_charged_to_the_account_of_their_bucket() {
    let mut world = world();
    world.put("key", 1, CHUNK);
    world.delete("key");
    world.collect_garbage();
    let totals = |world: &World| {
        let mut sums: BTreeMap<AccountId, u64> = BTreeMap::new();
        for (row, spaces) in query::vendors(&world.rows, query::Kinds::All).unwrap() {
            for (account, bytes) in accounts::totals(&world.rows, (row.vendor, &spaces[0].0)).unwrap() {
                *sums.entry(account).or_default() += bytes;
            }
        }
        Vec::from_iter(sums)
    };
    let chunk_bytes = totals(&world)[0].1;

    // The invariants would miss the rows of the new creator.
    world.checks_invariants = false;
    let key = crate::namespace::keys::bucket(world.bucket.bucket);
    let mut bucket: BucketRow = world.rows.row(Column::Buckets, &key).unwrap().unwrap();
    bucket.creator = UserId((1 << 63) | (7 << 32));
    world.set_row(Column::Buckets, key, &bucket);
    world.put("key", 1, CHUNK);
    put_multipart(&mut world, "key");
    world.delete("key");
    let upload = world.upload("aborted");
    world.part("aborted", upload, 1, 1, CHUNK);
    world.part("aborted", upload, 1, 2, CHUNK);
    world.submit(world.abort("aborted", upload));
    world.collect_garbage();
    assert_eq!(
        totals(&world),
        [(AccountId::FIRST, chunk_bytes), (AccountId(7), 5 * chunk_bytes)]
    );
    assert_eq!(chunks_at(&mut world, DELAY_MS), 0);
    world.assert_nothing_stored();
}

#[test]
fn marks_of_an_earlier_deletion_do_not_allow_erasing_a_revived_blob() {
    for collected_steps in 0..3 {
        let mut world = world();
        world.put("key", 1, 150 * CHUNK);
        world.delete("key");
        let blob = last_retained(&world);
        for _ in 0..collected_steps {
            world.run(&Command::CollectGarbage { permit: PERMIT });
        }
        world.run(&Command::Tick { to: ClusterTime(500) });
        let mut step = Step::new(&world.rows, world.at, crate::levels::RETAINED_ACCOUNTS_LEVEL);
        assert!(retained::revive(&mut step, blob, 150).unwrap());
        retained::enqueue_blob(&mut step, blob, 150, AccountId(7)).unwrap();
        let changes = step.into_changes();
        world.rows.apply(changes);
        for vendor in (1..=3).map(VendorId) {
            let places = vec![ChunkLocation { blob, index: 0 }];
            run(
                &mut world,
                RetainedCommand::Reclaim {
                    permit: PERMIT,
                    vendor,
                    places,
                },
            );
        }
        assert_eq!(chunks_at(&mut world, 1499), 150);
        assert_eq!(chunks_at(&mut world, 1500), 0);
    }
}

#[test]
fn restore_restarts_the_delay_and_tolerates_retained_copies_that_are_gone() {
    let mut world = world();
    world.put("key", 1, 3 * CHUNK);
    world.delete("key");
    start_blob(&mut world);
    chunks_at(&mut world, 900);
    let restored = epoch::begin(&world.rows, world.at.index, WallTime(DATE)).unwrap();
    world.rows.apply(restored.changes);
    world.at.index = restored.index;
    let abandon = Command::AbandonStep {
        session: world.session,
    };
    while world.run(&abandon) == (Reply::Progress { more: true }) {}
    assert_eq!(chunks_at(&mut world, 1899), 4);
    for vendor in (1..=3).map(VendorId) {
        for (copy, _) in query::copies(&world.rows, vendor, None, 10).unwrap().0 {
            let outcome = AuditOutcome::Wrong;
            world.run(&Command::NoteAudit {
                vendor,
                copy,
                outcome,
            });
            let copies = vec![DamagedCopy { copy, lost: true }];
            world.run(&Command::ReportDamaged { vendor, copies });
        }
        assert_eq!(
            query::standing(&world.rows, vendor).unwrap(),
            StandingRow::default()
        );
    }
    assert_eq!(query::chunk_counts(&world.rows).unwrap(), ChunkCounts::default());
    assert_eq!(horizon(&world), DATE + 900);
    assert_eq!(chunks_at(&mut world, 1900), 0);
}
