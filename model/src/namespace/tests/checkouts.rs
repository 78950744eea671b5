//! Checkouts: which copies are deleted, which are kept, and which vendors sign deletion receipts.

use super::world::{CHUNK, ROOT, World};
use crate::cluster_time::{ClusterTime, WallTime};
use crate::command::{Command, SessionCommand};
use crate::fat::query::{self, DeletionPermit};
use crate::fat::rows::{CheckoutCounts, CheckoutId, CheckoutLocation, CheckoutRow, DeletionReceipt};
use crate::fat::{checkout, keys};
use crate::ids::{CopyId, UserId, VendorId, VersionId, VersionName};
use crate::limits::{CHECKOUT_COPIES_PER_BATCH, CHECKOUT_KEPT_MS};
use crate::namespace::request::{Actor, CheckOut};
use crate::namespace::rows::Versioning;
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::signature::Signature;
use crate::store::{Column, Read as _};
use bytes::Bytes;

const KEY: &str = "wine";
const ID: CheckoutId = CheckoutId(7 << 100);

fn version(world: &World) -> VersionId {
    world
        .object(KEY)
        .expect("the object should exist")
        .version
        .version
}

fn checkout_command(world: &World, version: VersionId, id: CheckoutId) -> CheckOut {
    CheckOut {
        actor: ROOT,
        bucket: world.bucket,
        key: KEY.to_owned(),
        version,
        id,
        expires: ClusterTime(1000),
        now: WallTime(5),
    }
}

fn check_out(world: &mut World) {
    let check_out = checkout_command(world, version(world), ID);
    world.done(SessionCommand::CheckOut(check_out));
}

fn row(world: &World) -> CheckoutRow {
    checkout::get(&world.rows, ID)
        .expect("readable")
        .expect("remembered")
}

fn collect_garbage(world: &mut World) {
    let permit = DeletionPermit::ALL;
    while world.run(&Command::CollectGarbage { permit }) == (Reply::Progress { more: true }) {}
}

/// Has a vendor carry out all its deletion orders and sign receipts for them.
fn delete_copies(world: &mut World, vendor: u64) {
    let vendor = VendorId(vendor);
    loop {
        let limit = CHECKOUT_COPIES_PER_BATCH;
        let orders = query::deletion_orders_from(&world.rows, vendor, None, &DeletionPermit::ALL, limit)
            .expect("readable");
        if orders.is_empty() {
            return;
        }
        let copies: Vec<CopyId> = orders.iter().map(|(_, copy)| *copy).collect();
        let receipt = DeletionReceipt {
            copies,
            signature: Signature(Bytes::from_static(&[8; 64])),
        };
        let reply = world.run(&Command::AcknowledgeSigned {
            vendor,
            copies: orders,
            receipt,
        });
        assert_eq!(reply, Reply::Done);
    }
}

fn finish(world: &mut World) {
    collect_garbage(world);
    (1..=3).for_each(|vendor| delete_copies(world, vendor));
}

/// Returns the number of copies that vendors held, that they signed for, and that will never be signed for.
fn copies(row: &CheckoutRow) -> (u64, u64, u64) {
    let sum = |of: fn(&crate::fat::rows::CheckoutVendor) -> u64| row.vendors.iter().map(of).sum();
    (sum(|it| it.copies), sum(|it| it.signed), sum(|it| it.forgotten))
}

fn rejection(world: &mut World, command: CheckOut) -> Rejection {
    world.rejected(SessionCommand::CheckOut(command))
}

#[test]
fn every_vendor_with_a_copy_signs_a_deletion_receipt() {
    let mut world = World::upgraded();
    world.put(KEY, 1, 70 * CHUNK);
    check_out(&mut world);
    assert!(world.object(KEY).is_none());
    let initial = row(&world);
    assert_eq!(
        (initial.place, initial.open, initial.shared_bytes),
        (CheckoutLocation::Vendors, 1, 0)
    );
    collect_garbage(&mut world);
    assert_eq!(copies(&row(&world)), (140, 0, 0));
    delete_copies(&mut world, 1);
    let partial = row(&world);
    assert!(
        partial.open == 1 && partial.vendors[0].signed == partial.vendors[0].copies,
        "{partial:?}"
    );
    finish(&mut world);
    let done = row(&world);
    assert_eq!((done.open, copies(&done)), (0, (140, 140, 0)));
    let response = query::checkout(&world.rows, ID, None)
        .expect("readable")
        .expect("known");
    let named: usize = response.receipts.iter().map(|receipt| receipt.places.len()).sum();
    assert_eq!((named, response.vendors.len(), response.next), (140, 3, None));
    assert_eq!(world.count(Column::Chunks), 0);
}

#[test]
fn repeated_checkout_is_idempotent_and_rejected_for_another_user() {
    let mut world = World::upgraded();
    let version = world.put(KEY, 1, CHUNK);
    check_out(&mut world);
    let again = checkout_command(&world, version, ID);
    world.put(KEY, 2, CHUNK);
    world.done(SessionCommand::CheckOut(again.clone()));
    assert!(
        world.object(KEY).is_some(),
        "a version written after the checkout must be kept"
    );
    let other = Actor {
        user: UserId(9),
        ..ROOT
    };
    let by_other_user = CheckOut {
        actor: other,
        ..again.clone()
    };
    assert!(matches!(
        rejection(&mut world, by_other_user),
        Rejection::Invalid(_)
    ));
    let another = CheckOut {
        id: CheckoutId(1),
        ..again
    };
    assert_eq!(rejection(&mut world, another), Rejection::NoSuchVersion);
}

#[test]
fn expired_offer_deletes_nothing() {
    let mut world = World::upgraded();
    let version = world.put(KEY, 1, CHUNK);
    world.run(&Command::Tick {
        to: ClusterTime(1001),
    });
    let late = checkout_command(&world, version, ID);
    assert!(matches!(rejection(&mut world, late), Rejection::Invalid(_)));
    assert!(world.object(KEY).is_some());
    assert_eq!(
        checkout::counts(&world.rows).expect("readable"),
        CheckoutCounts::default()
    );
}

#[test]
fn checkout_completes_without_deleting_bytes_shared_with_a_copy() {
    let mut world = World::upgraded();
    for bytes in [100, 3 * CHUNK] {
        world.put(KEY, 1, bytes);
        let copy = world.copy(KEY, "copy");
        world.stored(SessionCommand::CopyObject(copy));
        let id = CheckoutId(u128::from(bytes));
        let command = checkout_command(&world, version(&world), id);
        world.done(SessionCommand::CheckOut(command));
        finish(&mut world);
        let done = checkout::get(&world.rows, id).expect("readable").expect("known");
        assert_eq!(
            (done.open, done.shared_bytes, copies(&done)),
            (0, bytes, (0, 0, 0))
        );
        assert_eq!(
            world
                .object("copy")
                .expect("the copy should still exist")
                .version
                .bytes,
            bytes
        );
    }
}

#[test]
fn multipart_checkout_keeps_parts_that_other_uploads_reference() {
    let mut world = World::upgraded();
    let upload = world.upload(KEY);
    let parts: Vec<_> = (1..=3)
        .map(|number| world.part(KEY, upload, number, u64::from(number), 10 * CHUNK))
        .collect();
    world.complete(KEY, upload, &parts, 1);
    let upload = world.upload("copy");
    let command = world.copy_part((KEY, 0, 10 * CHUNK), ("copy", upload), 1, 1);
    world.done(SessionCommand::CopyPart(command));
    check_out(&mut world);
    assert_eq!(row(&world).open, 1, "the manifest should still be open");
    finish(&mut world);
    let done = row(&world);
    assert_eq!(
        (done.open, done.shared_bytes, copies(&done)),
        (0, 10 * CHUNK, (40, 40, 0))
    );
}

#[test]
fn checkout_deletes_blob_that_the_object_references_twice() {
    let mut world = World::upgraded();
    world.put("source", 1, 20 * CHUNK);
    let upload = world.upload(KEY);
    let mut parts = Vec::new();
    for number in 1..=2 {
        let source = ("source", 0, 10 * CHUNK);
        let command = world.copy_part(source, (KEY, upload), number, u64::from(number));
        world.done(SessionCommand::CopyPart(command));
        parts.push(super::world::listed(number, u64::from(number)));
    }
    world.complete(KEY, upload, &parts, 1);
    world.delete("source");
    finish(&mut world);
    check_out(&mut world);
    finish(&mut world);
    let done = row(&world);
    assert_eq!((done.open, done.shared_bytes, copies(&done)), (0, 0, (40, 40, 0)));
}

#[test]
fn checkout_deletes_only_the_named_version() {
    let mut world = World::upgraded();
    world.set_versioning(Versioning::Enabled);
    let old = world.put(KEY, 1, CHUNK);
    let new = world.put(KEY, 2, CHUNK);
    let command = checkout_command(&world, old, ID);
    world.done(SessionCommand::CheckOut(command));
    assert_eq!(row(&world).name, Some(VersionName::Id(old)));
    assert_eq!(version(&world), new);
    world.delete(KEY);
    let command = checkout_command(&world, new, CheckoutId(2));
    world.done(SessionCommand::CheckOut(command));
    assert_eq!((world.usage().versions, world.usage().delete_markers), (0, 1));
}

#[test]
fn checkout_of_inline_object_involves_no_vendors() {
    let mut world = World::upgraded();
    for (bytes, place) in [
        (0, CheckoutLocation::Nowhere),
        (100, CheckoutLocation::Table),
        (4000, CheckoutLocation::Table),
    ] {
        world.put(KEY, 1, bytes);
        let id = CheckoutId(u128::from(bytes));
        let command = checkout_command(&world, version(&world), id);
        world.done(SessionCommand::CheckOut(command));
        let done = checkout::get(&world.rows, id).expect("readable").expect("known");
        assert_eq!((done.place, done.open, done.vendors.len()), (place, 0, 0));
    }
}

#[test]
fn checkout_completes_without_receipts_from_revoked_vendor() {
    let mut world = World::upgraded();
    world.put(KEY, 1, 9 * CHUNK);
    check_out(&mut world);
    collect_garbage(&mut world);
    let vendor = VendorId(2);
    assert_eq!(world.run(&Command::RevokeVendor { vendor }), Reply::Done);
    while world.run(&Command::ScanVendor { vendor }) == (Reply::Progress { more: true }) {}
    delete_copies(&mut world, 1);
    delete_copies(&mut world, 3);
    let done = row(&world);
    assert_eq!((done.open, copies(&done)), (0, (18, 12, 6)));
    assert_eq!(done.vendors[1].forgotten, 6);
}

#[test]
fn checkout_records_expire_and_late_receipts_are_harmless() {
    let mut world = World::upgraded();
    for (id, bytes) in [(1, 2 * CHUNK), (2, 600 * CHUNK)] {
        world.put(KEY, 1, bytes);
        let command = checkout_command(&world, version(&world), CheckoutId(id));
        world.done(SessionCommand::CheckOut(command));
        collect_garbage(&mut world);
        if id == 1 {
            (1..=3).for_each(|vendor| delete_copies(&mut world, vendor));
        }
    }
    delete_copies(&mut world, 1);
    assert_eq!(
        world.run(&Command::ForgetCheckouts),
        Reply::Progress { more: false }
    );
    assert_eq!(checkout::counts(&world.rows).expect("readable").kept, 2);
    world.run(&Command::Tick {
        to: ClusterTime(CHECKOUT_KEPT_MS),
    });
    while world.run(&Command::ForgetCheckouts) == (Reply::Progress { more: true }) {}
    let left = checkout::counts(&world.rows).expect("readable");
    assert_eq!((left.kept, left.receipt_copies, left.leaving), (0, 0, 1));
    finish(&mut world);
    assert_eq!(
        checkout::counts(&world.rows).expect("readable"),
        CheckoutCounts::default()
    );
    world.assert_nothing_stored();
}

#[test]
fn ordinary_delete_stores_no_receipts() {
    let mut world = World::upgraded();
    world.put(KEY, 1, 3 * CHUNK);
    world.delete(KEY);
    finish(&mut world);
    assert_eq!(
        world.rows.get(Column::System, keys::CHECKOUTS).expect("readable"),
        None
    );
    world.assert_nothing_stored();
}
