//! Copies at vendors that are not heard: what may be given up because of them, and what may not.

use crate::scene::{ROOM, Scene, raise};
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
fn of_copies_too_many_those_that_may_never_come_back_go_first() {
    let mut scene = Scene::new(class(2, 0), &[""]);
    // It has less room, and its copies would be the first to go otherwise.
    scene.vendors.push(scene.world.vendor("small", "", 32 << 20));
    let place = scene.store(&[0, 1]);
    scene.turn(0, VendorState::Dead);
    assert_eq!(
        scene.world.decide(&Command::SetClassRow((&class(1, 0)).into())),
        Reply::Done
    );
    scene.survey();
    let copies = scene.chunk(place).row.copies.into_iter();
    let good: Vec<VendorId> = copies
        .filter(|copy| copy.state == CopyState::Good)
        .map(|copy| copy.vendor)
        .collect();
    assert_eq!(good, [scene.vendors[1]]);
}

#[test]
fn a_forced_drain_gives_up_nothing_for_a_vendor_that_may_come_back() {
    let mut scene = Scene::new(class(3, 0), &["", "", "", ""]);
    let place = scene.store(&[0, 1, 2]);
    let vendor = scene.vendors[0];
    assert_eq!(scene.world.decide(&drain(vendor, true)), Reply::Done);
    scene.survey();
    scene.turn(3, VendorState::Stale);
    assert_eq!(scene.need(place), Need::Blocked(Obstacle::NoVendor));
    scene.turn(1, VendorState::Dead);
    let drop = Command::DropCopy {
        place,
        copy: scene.copy(place, 0),
        vendor,
    };
    let refused = scene.world.refused(&drop);
    assert!(
        matches!(refused, Rejection::Placement(_)),
        "one copy of three would be left that can be read: {refused}"
    );
}

#[test]
fn a_copy_does_not_count_at_a_vendor_that_has_died_since() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let place = scene.store(&[0, 1]);
    let source = (scene.copy(place, 0), scene.vendors[0]);
    let mut add = scene.placed(place, source, scene.vendors[2], MoveReason::Relief);
    add.instead_of = Some(scene.vendors[0]);
    scene.turn(2, VendorState::Dead);
    let refused = scene.world.refused(&Command::AddCopy(add));
    assert!(matches!(refused, Rejection::Placement(_)), "{refused}");
    assert_eq!(scene.health(place), Health::Full);
}

#[test]
fn the_only_copies_that_can_be_read_are_counted() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    scene.store(&[0, 1]);
    scene.store(&[1, 2]);
    let sole = |scene: &Scene, at: usize| sole_copies(&scene.world.rows, scene.vendors[at], None).unwrap();
    assert_eq!(sole(&scene, 0), (0, None));
    scene.turn(1, VendorState::Dead);
    assert_eq!(sole(&scene, 0), (1, None));
    assert_eq!(sole(&scene, 1), (0, None), "the others have them");
    scene.turn(2, VendorState::Dead);
    assert_eq!(sole(&scene, 1), (1, None));
}

/// What became of vendors while the cluster did not keep copies up is made up for.
#[test]
fn vendors_lost_before_the_upgrade_are_noticed_after_it() {
    let mut world = World::with_class(class(2, 0));
    let vendors: Vec<VendorId> = ["a", "b", "c"]
        .map(|name| world.vendor(name, "", 64 << 20))
        .to_vec();
    let session = world.session();
    let store = |world: &mut World, number: u32, at: &[VendorId]| {
        let lease = world.lease(session, at, ROOM);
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
    raise(&mut world);
    let plan = |world: &World, vendor| query::vendor_plan(&world.rows, vendor).unwrap();
    assert!(plan(&world, dead).silent.is_some(), "it can be given up");
    while matches!(
        world.decide(&Command::SweepVendor { vendor: revoked }),
        Reply::Progress { more: true }
    ) {}
    while matches!(
        world.decide(&Command::SurveyChunks),
        Reply::Progress { more: true }
    ) {}
    let counts = query::chunk_counts(&world.rows).unwrap();
    assert_eq!((counts.full, counts.last), (1, 1), "{counts:?}");
}

#[test]
fn nobody_waits_for_the_word_of_a_vendor_that_was_removed() {
    for revoked_first in [true, false] {
        let mut scene = Scene::new(class(2, 0), &["", "", ""]);
        let at = [scene.vendors[0], scene.vendors[1]];
        let lease = scene.world.lease(scene.session, &at, ROOM);
        let back = SessionCommand::ReturnLease { lease };
        assert_eq!(scene.world.submit(scene.session, back), Reply::Done);
        let revoke = Command::RevokeVendor { vendor: at[0] };
        if revoked_first {
            assert_eq!(scene.world.decide(&revoke), Reply::Done);
            scene.world.confirm_all(at[1]);
        } else {
            scene.world.confirm_all(at[1]);
            assert_eq!(scene.world.decide(&revoke), Reply::Done);
            scene.survey();
        }
        assert_eq!(query::lease(&scene.world.rows, lease).unwrap(), None);
        assert_eq!(scene.world.room(at[0]).leased, 0);
    }
}

/// A drained vendor gets no new lease, and the leases that name it are asked back.
#[test]
fn nothing_more_is_stored_at_a_drained_vendor() {
    let mut scene = Scene::new(class(2, 0), &["", "", "", ""]);
    let vendor = scene.vendors[0];
    let held = scene
        .world
        .lease(scene.session, &[vendor, scene.vendors[1]], ROOM);
    let other = scene
        .world
        .lease(scene.session, &[scene.vendors[1], scene.vendors[2]], ROOM);
    assert_eq!(scene.world.decide(&drain(vendor, false)), Reply::Done);
    let named = allocate(&[vendor, scene.vendors[1]], ROOM);
    let refused = scene.world.submit_refused(scene.session, named);
    assert!(matches!(refused, Rejection::Placement(_)), "{refused}");
    let due = |scene: &Scene| query::lease_to_recall(&scene.world.rows, &[vendor].into()).unwrap();
    assert_eq!(due(&scene), Some(held));
    assert_eq!(
        scene.world.decide(&Command::RecallLease { lease: held }),
        Reply::Done
    );
    assert_eq!(due(&scene), None, "{other} does not name it");
}

#[test]
fn only_absence_excuses_a_copy() {
    let load = |_: VendorId| VendorLoad::default();
    let chosen = |scene: &Scene, bytes| {
        let choice = SpaceRequest {
            class: &scene.world.placed().0,
            bytes,
            min_bytes: bytes,
            avoid: &[],
            for_moves: false,
        };
        choose_rows(&scene.world.rows, &choice, &load)
            .unwrap()
            .map(|rows| rows.len())
    };
    let mut scene = Scene::new(class(3, 0), &["", "", ""]);
    assert_eq!(chosen(&scene, ROOM), Ok(3));
    scene.turn(2, VendorState::Dead);
    assert_eq!(chosen(&scene, ROOM), Ok(2));
    scene.turn(1, VendorState::Dead);
    assert!(chosen(&scene, ROOM).unwrap_err().is_caused_by_offline_vendors());
    // One that is full is there.
    let mut scene = Scene::new(class(3, 0), &["", "", ""]);
    let full = vec![(scene.vendors[0], HDD.to_owned(), 64 << 20)];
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
        scene.world.decide(&Command::SetClassRow((&one).into())),
        Reply::Done
    );
    assert!(matches!(
        scene.world.submit(scene.session, lock),
        Reply::Lease { .. }
    ));
    let shortage = chosen(&scene, ROOM).unwrap_err();
    assert!(!shortage.is_caused_by_offline_vendors(), "{shortage}");
    // Nor does one excuse that was never there.
    let scene = Scene::new(class(3, 0), &["", ""]);
    assert!(chosen(&scene, ROOM).is_err());
}

#[test]
fn chunks_from_before_get_the_class_whose_promise_they_keep() {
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
        let rows = at.iter().map(|vendor| (*vendor, HDD.to_owned(), ROOM));
        let allocate = SessionCommand::Allocate {
            class: class.to_owned(),
            rows: rows.collect(),
            duration_ms: LEASE_MS,
        };
        let Reply::Lease { lease, .. } = world.submit(session, allocate) else {
            panic!("no lease")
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
    // Since then the rule of the third has changed.
    set(&mut world, "GOLD", 4, 0);
    raise(&mut world);
    while matches!(
        world.decide(&Command::SurveyChunks),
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
    assert_eq!(class_of(places[1]), world.placed().0);
    assert_eq!(class_of(places[2]), "GOLD", "no copy is taken from it");
}
