//! Copies that are kept up: what is counted and queued, what becomes of a vendor's copies, what a move checks.

use crate::scene::{ROOM, Scene, raise};
use crate::support::{World, blob, chunk, class};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::copies::AddCopy;
use ullage_model::fat::moves::{Need, Obstacle};
use ullage_model::fat::query;
use ullage_model::fat::query::{CompareReply, CompareRequest, copies_digest};
use ullage_model::fat::rows::{ChunkCounts, CopyState, Health, MoveReason, VendorState};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;

#[test]
pub fn a_write_may_be_short_and_gets_its_copy_later() {
    let mut scene = Scene::new(class(3, 0), &["", "", "", ""]);
    let whole = scene.store(&[0, 1, 2]);
    let short = scene.store(&[0, 1]);
    assert_eq!(
        (scene.health(whole), scene.health(short)),
        (Health::Full, Health::Degraded)
    );
    let one = {
        let lease = scene
            .world
            .lease(scene.session, &[scene.vendors[0], scene.vendors[1]], ROOM);
        let named = blob(scene.session, 99);
        scene
            .world
            .slice(named, 0, vec![chunk(lease, 0, 1000, &[scene.vendors[0]])])
    };
    let refused = scene.world.submit_refused(scene.session, one);
    assert!(
        matches!(refused, Rejection::Placement(_)),
        "one copy of three: {refused}"
    );
    assert!(matches!(scene.give(short), Some(2 | 3)));
    assert_eq!(scene.health(short), Health::Full);
    assert_eq!(
        scene.counts(),
        ChunkCounts {
            full: 2,
            ..ChunkCounts::default()
        }
    );
    let moves = scene.chunk(short).moves;
    assert_eq!(moves.len(), 1);
    assert_eq!(moves[0].why, MoveReason::Repair);
}

#[test]
pub fn before_the_level_has_risen_all_is_as_it_was() {
    let mut world = World::with_class(class(3, 0));
    let vendors: Vec<VendorId> = ["a", "b", "c"]
        .map(|name| world.vendor(name, "", 64 << 20))
        .to_vec();
    let session = world.session();
    let lease = world.lease(session, &vendors, ROOM);
    let short = world.slice(blob(session, 0), 0, vec![chunk(lease, 0, 1000, &vendors[..2])]);
    assert!(matches!(
        world.submit_refused(session, short),
        Rejection::Placement(_)
    ));
    let whole = world.slice(blob(session, 0), 0, vec![chunk(lease, 1, 1000, &vendors)]);
    assert_eq!(world.submit(session, whole), Reply::Done);
    for command in [
        Command::SurveyChunks,
        Command::SweepVendor { vendor: vendors[0] },
        Command::DrainVendor {
            vendor: vendors[0],
            drain: true,
            forced: true,
        },
    ] {
        assert!(
            matches!(world.refused(&command), Rejection::Invalid(_)),
            "{command:?}"
        );
    }
    raise(&mut world);
    assert_eq!(query::chunk_counts(&world.rows).unwrap(), ChunkCounts::default());
    assert_eq!(
        world.decide(&Command::SurveyChunks),
        Reply::Progress { more: false }
    );
    assert_eq!(
        query::chunk_counts(&world.rows).unwrap().full,
        1,
        "it has found its class"
    );
}

#[test]
pub fn silence_is_no_loss_until_a_vendor_is_given_up() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let place = scene.store(&[0, 1]);
    let vendor = scene.vendors[1];
    assert!(matches!(
        scene.world.refused(&Command::GiveUpVendor { vendor }),
        Rejection::Invalid(_)
    ));
    scene.turn(1, VendorState::Dead);
    scene.survey();
    assert_eq!(scene.health(place), Health::Full);
    assert_eq!(scene.need(place), Need::Nothing);
    let away = |life_ms| Command::MaintainVendor { vendor, life_ms };
    assert_eq!(scene.world.decide(&away(10_000)), Reply::Done);
    assert!(matches!(
        scene.world.refused(&Command::GiveUpVendor { vendor }),
        Rejection::Invalid(_)
    ));
    scene.world.pass(10_000);
    assert_eq!(scene.world.decide(&Command::GiveUpVendor { vendor }), Reply::Done);
    scene.survey();
    assert_eq!(scene.health(place), Health::Last);
    assert_eq!(scene.give(place), Some(2));
    assert_eq!(scene.health(place), Health::Full);
    // It comes back with a copy that nobody needs any more.
    scene.turn(1, VendorState::Healthy);
    scene.survey();
    scene.world.erase_all(vendor);
    assert_eq!(scene.world.room(vendor).used, 0);
    assert_eq!(scene.chunk(place).row.copies.len(), 2);
}

#[test]
pub fn a_vendor_that_returns_stops_what_has_not_begun() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let place = scene.store(&[0, 1]);
    scene.turn(1, VendorState::Dead);
    let vendor = scene.vendors[1];
    assert_eq!(scene.world.decide(&Command::GiveUpVendor { vendor }), Reply::Done);
    scene.survey();
    assert_eq!(scene.health(place), Health::Last);
    scene.turn(1, VendorState::Healthy);
    scene.survey();
    assert_eq!(
        (scene.health(place), scene.need(place)),
        (Health::Full, Need::Nothing)
    );
}

#[test]
pub fn a_vendor_that_returned_and_lost_copies_is_believed_before_it_is_swept() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let place = scene.store(&[0, 1]);
    scene.turn(1, VendorState::Dead);
    let vendor = scene.vendors[1];
    assert_eq!(scene.world.decide(&Command::GiveUpVendor { vendor }), Reply::Done);
    scene.survey();
    scene.turn(1, VendorState::Healthy);
    scene.damage(place, 1);
    scene.survey();
    assert_eq!(
        scene.health(place),
        Health::Last,
        "what it said of its copy holds"
    );
}

#[test]
pub fn a_drained_vendor_ends_up_empty_and_a_class_is_not_broken() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let places = [scene.store(&[0, 1]), scene.store(&[0, 2]), scene.store(&[1, 2])];
    let drain = |vendor, forced| Command::DrainVendor {
        vendor,
        drain: true,
        forced,
    };
    let first = scene.vendors[0];
    assert_eq!(scene.world.decide(&drain(first, false)), Reply::Done);
    scene.survey();
    assert_eq!(scene.counts().misplaced, 2);
    let second = scene.vendors[1];
    let refused = scene.world.refused(&drain(second, false));
    assert!(
        matches!(refused, Rejection::Placement(_)),
        "one vendor is too few: {refused}"
    );
    for place in places {
        while scene.give(place).is_some() {}
        assert_eq!(scene.health(place), Health::Full);
    }
    scene.world.erase_all(first);
    assert_eq!(scene.world.room(first).used, 0);
    assert!(
        scene
            .chunk(places[0])
            .moves
            .iter()
            .all(|note| note.why == MoveReason::Drain)
    );
    // Cancelled, it is as any other.
    let cancel = Command::DrainVendor {
        vendor: first,
        drain: false,
        forced: false,
    };
    assert_eq!(scene.world.decide(&cancel), Reply::Done);
    scene.survey();
    assert_eq!(query::vendor_plans(&scene.world.rows).unwrap(), []);
}

#[test]
pub fn a_forced_drain_leaves_the_least_copies() {
    let mut scene = Scene::new(class(3, 0), &["", "", ""]);
    let place = scene.store(&[0, 1, 2]);
    let vendor = scene.vendors[0];
    let forced = Command::DrainVendor {
        vendor,
        drain: true,
        forced: true,
    };
    assert_eq!(scene.world.decide(&forced), Reply::Done);
    scene.survey();
    let Need::DropCopy { copy, vendor: at } = scene.need(place) else {
        panic!("{:?}", scene.need(place))
    };
    assert_eq!(at, vendor);
    let give = Command::DropCopy { place, copy, vendor };
    assert_eq!(scene.world.decide(&give), Reply::Done);
    assert_eq!(scene.health(place), Health::Degraded);
    assert!(matches!(scene.need(place), Need::Blocked(_)));
    let other = Command::DropCopy {
        place,
        copy: scene.copy(place, 1),
        vendor: scene.vendors[1],
    };
    assert!(
        matches!(scene.world.refused(&other), Rejection::Placement(_)),
        "a good one is needed"
    );
    let second = Command::DrainVendor {
        vendor: scene.vendors[1],
        drain: true,
        forced: true,
    };
    assert_eq!(scene.world.decide(&second), Reply::Done);
    scene.survey();
    assert!(
        matches!(scene.world.refused(&other), Rejection::Placement(_)),
        "it is one of the least"
    );
}

#[test]
pub fn a_damaged_copy_gives_way_where_nobody_else_can_have_one() {
    let mut scene = Scene::new(class(2, 0), &["", ""]);
    let place = scene.store(&[0, 1]);
    scene.damage(place, 1);
    assert_eq!(scene.health(place), Health::Last);
    let Need::DropCopy { copy, vendor } = scene.need(place) else {
        panic!("{:?}", scene.need(place))
    };
    assert_eq!(
        scene.world.decide(&Command::DropCopy { place, copy, vendor }),
        Reply::Done
    );
    assert_eq!(
        scene.need(place),
        Need::Blocked(Obstacle::NoVendor),
        "it must be erased first"
    );
    scene.world.erase_all(vendor);
    assert_eq!(scene.give(place), Some(1));
    assert_eq!(scene.health(place), Health::Full);
    // The last copy that can be read never gives way.
    scene.damage(place, 0);
    scene.damage(place, 1);
    assert_eq!(scene.health(place), Health::Lost);
    let last = Command::DropCopy {
        place,
        copy: scene.copy(place, 0),
        vendor: scene.vendors[0],
    };
    assert!(matches!(scene.world.refused(&last), Rejection::Placement(_)));
    assert_eq!(scene.need(place), Need::Blocked(Obstacle::NoSource));
}

#[test]
pub fn a_removed_vendor_is_forgotten() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let place = scene.store(&[0, 1]);
    let vendor = scene.vendors[1];
    assert_eq!(scene.world.decide(&Command::RevokeVendor { vendor }), Reply::Done);
    scene.survey();
    assert_eq!(scene.health(place), Health::Last);
    assert_eq!(scene.give(place), Some(2));
    let room = scene.world.room(vendor);
    assert_eq!((room.used, room.erasing), (0, 0), "nobody waits for its word");
    assert_eq!(scene.chunk(place).row.copies.len(), 2);
}

#[test]
pub fn a_move_is_checked_where_it_counts() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let place = scene.store(&[0, 1]);
    scene.damage(place, 1);
    let source = (scene.copy(place, 0), scene.vendors[0]);
    let twice = scene.placed(place, source, scene.vendors[0], MoveReason::Repair);
    scene.world.refused(&Command::AddCopy(twice));
    assert_eq!(scene.health(place), Health::Last, "where there is one");
    let good = scene.placed(place, source, scene.vendors[2], MoveReason::Repair);
    let from_bad = AddCopy {
        source: (scene.copy(place, 1), scene.vendors[1]),
        ..good.clone()
    };
    let of_a_gateway = AddCopy {
        session: scene.session,
        ..good.clone()
    };
    for (what, bad) in [("from a damaged copy", from_bad), ("by a gateway", of_a_gateway)] {
        scene.world.refused(&Command::AddCopy(bad));
        assert_eq!(scene.health(place), Health::Last, "{what}");
    }
    // Under a closed lease a copy never counts: its vendor erases it.
    let lease = good.copy.lease;
    assert_eq!(
        scene
            .world
            .submit(good.session, SessionCommand::ReturnLease { lease }),
        Reply::Done
    );
    let late = scene.world.refused(&Command::AddCopy(good));
    assert_eq!(late, Rejection::LeaseClosed(lease));
    // A released chunk gets none.
    let again = scene.placed(place, source, scene.vendors[2], MoveReason::Repair);
    let blob = place.blob;
    assert_eq!(
        scene
            .world
            .submit(scene.session, SessionCommand::AbandonBlob { blob }),
        Reply::Done
    );
    scene.world.drain();
    assert!(matches!(
        scene.world.refused(&Command::AddCopy(again)),
        Rejection::Invalid(_)
    ));
    assert_eq!(scene.counts(), ChunkCounts::default());
}

#[test]
pub fn a_changed_class_is_carried_out_on_what_is_stored() {
    let mut scene = Scene::new(class(2, 0), &["a", "a", "b", "c"]);
    let place = scene.store(&[0, 1]);
    assert_eq!(
        scene.world.decide(&Command::SetClassRow((&class(3, 2)).into())),
        Reply::Done
    );
    scene.survey();
    assert_eq!(scene.health(place), Health::Degraded);
    assert!(matches!(scene.give(place), Some(2 | 3)), "in another zone");
    assert_eq!(scene.health(place), Health::Full);
    // The copies in other zones would be the first to go, if zones did not count.
    let others = [scene.vendors[2], scene.vendors[3]];
    scene.world.lease(scene.session, &others, 8 * ROOM);
    assert_eq!(
        scene.world.decide(&Command::SetClassRow((&class(2, 2)).into())),
        Reply::Done
    );
    scene.survey();
    let good = |scene: &Scene| {
        let copies = scene.chunk(place).row.copies;
        copies
            .into_iter()
            .filter(|copy| copy.state == CopyState::Good)
            .collect::<Vec<_>>()
    };
    assert_eq!(good(&scene).len(), 2, "one too many has gone");
    assert!(
        good(&scene).iter().any(|copy| copy.vendor > scene.vendors[1]),
        "not that in the other zone"
    );
}

#[test]
pub fn what_lacks_is_said() {
    let mut scene = Scene::new(class(2, 2), &["a", "b", "a"]);
    let place = scene.store(&[0, 1]);
    scene.turn(1, VendorState::Dead);
    let vendor = scene.vendors[1];
    assert_eq!(scene.world.decide(&Command::GiveUpVendor { vendor }), Reply::Done);
    scene.survey();
    // Better two copies in one zone than one copy.
    assert_eq!(scene.give(place), Some(2));
    assert_eq!(scene.health(place), Health::Misplaced);
    assert_eq!(scene.need(place), Need::Blocked(Obstacle::NoVendor));
    scene.vendors.push(scene.world.vendor("small", "c", 100));
    assert_eq!(
        scene.need(place),
        Need::Blocked(Obstacle::NoSpace(vec!["c".to_owned()]))
    );
    assert_eq!(
        Obstacle::NoSpace(vec!["c".to_owned()]).to_string(),
        "not enough free space in zone c"
    );
}

#[test]
pub fn both_tables_are_compared_by_digest() {
    let mut scene = Scene::new(class(1, 0), &[""]);
    let vendor = scene.vendors[0];
    let places = [scene.store(&[0]), scene.store(&[0]), scene.store(&[0])];
    let mut copies = places.map(|place| scene.copy(place, 0));
    let ask = |scene: &Scene, copies: &[CopyId], after, until| {
        let request = CompareRequest {
            vendor,
            after,
            until,
            copies: copies.len() as u64,
            digest: copies_digest(copies),
            open: false,
        };
        query::compare(&scene.world.rows, &request).unwrap()
    };
    let open = |scene: &Scene| {
        let request = CompareRequest {
            vendor,
            after: None,
            until: None,
            copies: 0,
            digest: copies_digest(&[]),
            open: true,
        };
        query::compare(&scene.world.rows, &request).unwrap()
    };
    assert_eq!(
        ask(&scene, &[], None, None),
        CompareReply::Same,
        "their leases are open"
    );
    assert_eq!(open(&scene), CompareReply::These(copies.to_vec()));
    let session = scene.session;
    assert_eq!(scene.world.decide(&Command::EndSession { session }), Reply::Done);
    while !matches!(
        scene.world.decide(&Command::AbandonStep { session }),
        Reply::Progress { more: false }
    ) {}
    // The blobs were being built, and went with their session: but for those ordered erased the tables are the same.
    assert_eq!(ask(&scene, &copies, None, None), CompareReply::Same);
    assert_eq!(open(&scene), CompareReply::Same);
    assert_eq!(
        ask(&scene, &copies[..2], None, None),
        CompareReply::These(copies.to_vec())
    );
    assert_eq!(
        ask(&scene, &copies[1..], Some(copies[0]), None),
        CompareReply::Same
    );
    assert_eq!(
        ask(&scene, &copies[..1], None, Some(copies[0])),
        CompareReply::Same
    );
    copies.swap(0, 1);
    assert!(
        matches!(ask(&scene, &copies, None, None), CompareReply::These(_)),
        "in another order"
    );
    scene.world.drain();
    assert_eq!(ask(&scene, &[], None, None), CompareReply::Same);
}
