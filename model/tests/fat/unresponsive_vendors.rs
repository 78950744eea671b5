//! Copies on unresponsive vendors, and which copies may be dropped while those vendors are offline.

use crate::fixture::{ClusterFixture, LEASE_BYTES, raise_to_repair_level};
use crate::support::{HDD, World, allocate, blob, chunk, class};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::choice::{SpaceRequest, VendorLoad, choose_rows};
use ullage_model::fat::moves::{Need, Obstacle, sole_copies};
use ullage_model::fat::query;
use ullage_model::fat::rows::{ClassRow, CopyState, Health, MoveReason, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::limits::LEASE_MS;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;

fn drain(vendor: VendorId, forced: bool) -> Command {
    Command::DrainVendor {
        vendor,
        drain: true,
        forced,
    }
}

#[test]
fn surplus_copies_on_dead_vendors_are_dropped_first() {
    let mut fixture = ClusterFixture::new(class(2, 0), &[""]);
    // This vendor has less space, so its copies would otherwise be dropped first.
    fixture.vendors.push(fixture.world.vendor("small", "", 32 << 20));
    let place = fixture.store(&[0, 1]);
    fixture.set_vendor_state(0, VendorState::Dead);
    assert_eq!(
        fixture.world.decide(&Command::SetClassRow((&class(1, 0)).into())),
        Reply::Done
    );
    fixture.run_scans();
    let copies = fixture.chunk(place).row.copies.into_iter();
    let good: Vec<VendorId> = copies
        .filter(|copy| copy.state == CopyState::Good)
        .map(|copy| copy.vendor)
        .collect();
    assert_eq!(good, [fixture.vendors[1]]);
}

#[test]
fn forced_drain_drops_no_copy_while_an_offline_vendor_may_return() {
    let mut fixture = ClusterFixture::new(class(3, 0), &["", "", "", ""]);
    let place = fixture.store(&[0, 1, 2]);
    let vendor = fixture.vendors[0];
    assert_eq!(fixture.world.decide(&drain(vendor, true)), Reply::Done);
    fixture.run_scans();
    fixture.set_vendor_state(3, VendorState::Stale);
    assert_eq!(fixture.need(place), Need::Blocked(Obstacle::NoVendor));
    fixture.set_vendor_state(1, VendorState::Dead);
    let drop = Command::DropCopy {
        place,
        copy: fixture.copy(place, 0),
        vendor,
    };
    let rejected = fixture.world.rejected(&drop);
    assert!(
        matches!(rejected, Rejection::Placement(_)),
        "only one of three copies would remain readable: {rejected}"
    );
}

#[test]
fn rejects_new_copy_on_a_vendor_that_has_since_died() {
    let mut fixture = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let place = fixture.store(&[0, 1]);
    let source = (fixture.copy(place, 0), fixture.vendors[0]);
    let mut add = fixture.add_copy_command(place, source, fixture.vendors[2], MoveReason::Offload);
    add.instead_of = Some(fixture.vendors[0]);
    fixture.set_vendor_state(2, VendorState::Dead);
    let rejected = fixture.world.rejected(&Command::AddCopy(add));
    assert!(matches!(rejected, Rejection::Placement(_)), "{rejected}");
    assert_eq!(fixture.health(place), Health::Full);
}

#[test]
fn counts_chunks_whose_only_readable_copy_is_on_a_vendor() {
    let mut fixture = ClusterFixture::new(class(2, 0), &["", "", ""]);
    fixture.store(&[0, 1]);
    fixture.store(&[1, 2]);
    let sole = |fixture: &ClusterFixture, at: usize| {
        sole_copies(&fixture.world.rows, fixture.vendors[at], None).unwrap()
    };
    assert_eq!(sole(&fixture, 0), (0, None));
    for state in [VendorState::Stale, VendorState::Dead] {
        fixture.set_vendor_state(1, state);
        assert_eq!(sole(&fixture, 0), (1, None), "{state:?}");
    }
    assert_eq!(
        sole(&fixture, 1),
        (0, None),
        "the other vendors have readable copies"
    );
    fixture.set_vendor_state(2, VendorState::Dead);
    assert_eq!(sole(&fixture, 1), (1, None));
}

/// Vendors that were lost while the format level did not support repair are handled after the upgrade.
#[test]
fn vendors_lost_before_the_upgrade_are_detected_after_it() {
    let mut world = World::with_class(class(2, 0));
    let vendors: Vec<VendorId> = ["a", "b", "c"]
        .map(|name| world.vendor(name, "", 64 << 20))
        .to_vec();
    let session = world.session();
    let store = |world: &mut World, number: u32, at: &[VendorId]| {
        let lease = world.lease(session, at, LEASE_BYTES);
        let slice = world.slice(blob(session, number.into()), 0, vec![chunk(lease, 0, 1000, at)]);
        assert_eq!(world.submit(session, slice), Reply::Done);
    };
    store(&mut world, 0, &vendors[..2]);
    store(&mut world, 1, &vendors[1..]);
    let (dead, revoked) = (vendors[0], vendors[2]);
    let state = VendorState::Dead;
    assert_eq!(
        world.decide(&Command::SetVendorState { vendor: dead, state }),
        Reply::Done
    );
    assert_eq!(
        world.decide(&Command::RevokeVendor { vendor: revoked }),
        Reply::Done
    );
    raise_to_repair_level(&mut world);
    let plan = |world: &World, vendor| query::vendor_plan(&world.rows, vendor).unwrap();
    assert!(
        plan(&world, dead).silent.is_some(),
        "the vendor must be eligible to be declared lost"
    );
    while matches!(
        world.decide(&Command::ScanVendor { vendor: revoked }),
        Reply::Progress { more: true }
    ) {}
    while matches!(
        world.decide(&Command::ScanPlacement),
        Reply::Progress { more: true }
    ) {}
    let counts = query::chunk_counts(&world.rows).unwrap();
    assert_eq!((counts.full, counts.last), (1, 1), "{counts:?}");
}

#[test]
fn lease_close_does_not_wait_for_a_removed_vendor() {
    for revoked_first in [true, false] {
        let mut fixture = ClusterFixture::new(class(2, 0), &["", "", ""]);
        let at = [fixture.vendors[0], fixture.vendors[1]];
        let lease = fixture.world.lease(fixture.session, &at, LEASE_BYTES);
        let return_lease = SessionCommand::ReturnLease { lease };
        assert_eq!(fixture.world.submit(fixture.session, return_lease), Reply::Done);
        let revoke = Command::RevokeVendor { vendor: at[0] };
        if revoked_first {
            assert_eq!(fixture.world.decide(&revoke), Reply::Done);
            fixture.world.confirm_closes(at[1]);
        } else {
            fixture.world.confirm_closes(at[1]);
            assert_eq!(fixture.world.decide(&revoke), Reply::Done);
            fixture.run_scans();
        }
        assert_eq!(query::lease(&fixture.world.rows, lease).unwrap(), None);
        assert_eq!(fixture.world.space(at[0]).leased, 0);
    }
}

/// A draining vendor gets no new leases, and the leases that include it are recalled.
#[test]
fn draining_vendor_receives_no_new_data() {
    let mut fixture = ClusterFixture::new(class(2, 0), &["", "", "", ""]);
    let vendor = fixture.vendors[0];
    let lease_with_vendor = fixture
        .world
        .lease(fixture.session, &[vendor, fixture.vendors[1]], LEASE_BYTES);
    let other = fixture.world.lease(
        fixture.session,
        &[fixture.vendors[1], fixture.vendors[2]],
        LEASE_BYTES,
    );
    assert_eq!(fixture.world.decide(&drain(vendor, false)), Reply::Done);
    let named = allocate(&[vendor, fixture.vendors[1]], LEASE_BYTES);
    let rejected = fixture.world.submit_rejected(fixture.session, named);
    assert!(matches!(rejected, Rejection::Placement(_)), "{rejected}");
    let due =
        |fixture: &ClusterFixture| query::lease_to_recall(&fixture.world.rows, &[vendor].into()).unwrap();
    assert_eq!(due(&fixture), Some(lease_with_vendor));
    assert_eq!(
        fixture.world.decide(&Command::RecallLease {
            lease: lease_with_vendor
        }),
        Reply::Done
    );
    assert_eq!(due(&fixture), None, "{other} does not include the vendor");
}

#[test]
fn only_offline_vendors_allow_a_write_with_fewer_copies() {
    let load = |_: VendorId| VendorLoad::default();
    let chosen = |fixture: &ClusterFixture, bytes| {
        let choice = SpaceRequest {
            class: &fixture.world.class_ref().0,
            bytes,
            min_bytes: bytes,
            avoid: &[],
            for_moves: false,
        };
        choose_rows(&fixture.world.rows, &choice, &load)
            .unwrap()
            .map(|rows| rows.len())
    };
    let mut fixture = ClusterFixture::new(class(3, 0), &["", "", ""]);
    assert_eq!(chosen(&fixture, LEASE_BYTES), Ok(3));
    fixture.set_vendor_state(2, VendorState::Dead);
    assert_eq!(chosen(&fixture, LEASE_BYTES), Ok(2));
    fixture.set_vendor_state(1, VendorState::Dead);
    assert!(
        chosen(&fixture, LEASE_BYTES)
            .unwrap_err()
            .is_caused_by_offline_vendors()
    );
    // Removed vendors do not return.
    for vendor in [fixture.vendors[1], fixture.vendors[2]] {
        let reply = fixture.world.decide(&Command::RevokeVendor { vendor });
        assert_eq!(reply, Reply::Done);
    }
    let shortage = chosen(&fixture, LEASE_BYTES).unwrap_err();
    assert!(!shortage.is_caused_by_offline_vendors(), "{shortage}");
    // A full vendor does not count as offline.
    let mut fixture = ClusterFixture::new(class(3, 0), &["", "", ""]);
    let full = vec![(fixture.vendors[0], HDD.to_owned(), 64 << 20)];
    let lock = SessionCommand::Allocate {
        class: "one".to_owned(),
        rows: full,
        duration_ms: LEASE_MS,
    };
    let one = ClassRow {
        name: "one".to_owned(),
        ..class(1, 0)
    };
    assert_eq!(
        fixture.world.decide(&Command::SetClassRow((&one).into())),
        Reply::Done
    );
    assert!(matches!(
        fixture.world.submit(fixture.session, lock),
        Reply::Lease { .. }
    ));
    let shortage = chosen(&fixture, LEASE_BYTES).unwrap_err();
    assert!(!shortage.is_caused_by_offline_vendors(), "{shortage}");
    // Neither does a vendor that never existed.
    let fixture = ClusterFixture::new(class(3, 0), &["", ""]);
    assert!(chosen(&fixture, LEASE_BYTES).is_err());
}

#[test]
fn chunks_from_before_the_upgrade_get_the_class_whose_rules_they_meet() {
    let mut world = World::with_class(class(2, 0));
    let set = |world: &mut World, name: &str, copies, zones| {
        let row = ClassRow {
            name: name.to_owned(),
            ..class(copies, zones)
        };
        assert_eq!(world.decide(&Command::SetClass((&row).into())), Reply::Done);
    };
    set(&mut world, "GOLD", 3, 0);
    set(&mut world, "ZONES", 2, 2);
    let vendors = [("a", "x"), ("b", "y"), ("c", "x")].map(|(name, zone)| world.vendor(name, zone, 64 << 20));
    let session = world.session();
    let mut places = Vec::new();
    for (number, at) in [&[0, 1][..], &[0, 2], &[0, 1, 2]].into_iter().enumerate() {
        let at: Vec<VendorId> = at.iter().map(|at| vendors[*at]).collect();
        let class = if at.len() == 3 { "GOLD" } else { "STANDARD" };
        let rows = at.iter().map(|vendor| (*vendor, HDD.to_owned(), LEASE_BYTES));
        let allocate = SessionCommand::Allocate {
            class: class.to_owned(),
            rows: rows.collect(),
            duration_ms: LEASE_MS,
        };
        let Reply::Lease { lease, .. } = world.submit(session, allocate) else {
            panic!("the lease was not allocated")
        };
        let blob = blob(session, number as u64);
        let copies = vec![chunk(lease, 0, 1000, &at)];
        let mut slice = world.slice(blob, 0, copies);
        if let SessionCommand::Slice(of) = &mut slice {
            let row = query::class(&world.rows, class).unwrap().unwrap();
            of.class = (row.name, row.settings_version);
        }
        assert_eq!(world.submit(session, slice), Reply::Done);
        places.push(blob);
    }
    // The third chunk's class has changed since the chunk was stored.
    set(&mut world, "GOLD", 4, 0);
    raise_to_repair_level(&mut world);
    while matches!(
        world.decide(&Command::ScanPlacement),
        Reply::Progress { more: true }
    ) {}
    let class_of = |blob| {
        let place = ullage_model::fat::rows::ChunkLocation { blob, index: 0 };
        let chunk = ullage_model::fat::chunks::get(&world.rows, place)
            .unwrap()
            .unwrap();
        assert!(chunk.row.copies.iter().all(|copy| copy.state == CopyState::Good));
        chunk.class
    };
    assert_eq!(class_of(places[0]), "ZONES");
    assert_eq!(class_of(places[1]), world.class_ref().0);
    assert_eq!(class_of(places[2]), "GOLD", "the chunk must not lose a copy");
}
