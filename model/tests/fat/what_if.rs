//! What would be if …: the answer is what comes of it in earnest, and asking changes nothing.

use crate::scene::{Scene, raise};
use crate::support::{HDD, STANDARD, World, blob, chunk, class, device, registration};
use std::collections::BTreeMap;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::choice::{SpaceRequest, VendorLoad, choose_rows};
use ullage_model::fat::moves::Need;
use ullage_model::fat::rows::{ChunkLocation, ClassRow, PlacementConstraints, Verdict};
use ullage_model::fat::what_if::{WhatIf, WhatIfResult};
use ullage_model::fat::{query, what_if};
use ullage_model::ids::VendorId;
use ullage_model::limits::{CHUNK_BYTES_MIN, LEASE_MS, WHAT_IF_COPIES_MAX};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::units::disk_space;

/// Room that the chunks of [`Scene::store`] take.
fn small() -> u64 {
    disk_space(1000, 1)
}

fn chunk_room() -> u64 {
    disk_space(CHUNK_BYTES_MIN, 1)
}

fn ask(world: &World, class: &ClassRow, bytes: u64, without: &[VendorId]) -> WhatIfResult {
    let asked = WhatIf {
        class: class.clone(),
        bytes,
        without: without.to_vec(),
    };
    let before = world.rows.clone();
    let answer = what_if::evaluate(&world.rows, &asked).unwrap().unwrap();
    assert!(world.rows == before, "a question has changed something");
    answer
}

/// Stores whole chunks, each in a lease of its own as the leader chooses it, until there are `most` or no room is left.
fn store_whole(world: &mut World, most: u64) -> u64 {
    let session = world.session();
    let copies = query::class(&world.rows, STANDARD).unwrap().unwrap().copies as usize;
    for number in 0..most {
        let choice = SpaceRequest {
            class: STANDARD,
            bytes: chunk_room(),
            min_bytes: chunk_room(),
            avoid: &[],
            for_moves: false,
        };
        let chosen = choose_rows(&world.rows, &choice, &|_| VendorLoad::default()).unwrap();
        let Ok(mut rows) = chosen else { return number };
        rows.truncate(copies);
        let vendors: Vec<VendorId> = rows.iter().map(|(vendor, _, _)| *vendor).collect();
        let allocate = SessionCommand::Allocate {
            class: STANDARD.to_owned(),
            rows,
            duration_ms: LEASE_MS,
        };
        let Reply::Lease { lease, .. } = world.submit(session, allocate) else {
            panic!("no lease")
        };
        let slice = world.slice(
            blob(session, number),
            0,
            vec![chunk(lease, 0, CHUNK_BYTES_MIN, &vendors)],
        );
        assert_eq!(world.submit(session, slice), Reply::Done);
        assert_eq!(
            world.submit(session, SessionCommand::ReturnLease { lease }),
            Reply::Done
        );
        vendors.iter().for_each(|vendor| world.confirm_all(*vendor));
    }
    most
}

#[test]
fn bytes_lie_where_it_says_and_as_many_as_it_says() {
    let mut world = World::with_class(class(2, 0));
    let sizes = [60, 60, 30, 20];
    let vendor = |(at, chunks): (usize, &u64)| world.vendor(&format!("v{at}"), "", chunks * chunk_room());
    let vendors: Vec<VendorId> = sizes.iter().enumerate().map(vendor).collect();
    let standard = class(2, 0);
    let bytes = 40 * CHUNK_BYTES_MIN;
    let told = ask(&world, &standard, bytes, &[]);
    assert_eq!(told.short_bytes, 0);
    let told: BTreeMap<VendorId, u64> = told.places.iter().map(|it| (it.vendor, it.room)).collect();
    assert_eq!(told.values().sum::<u64>(), 80 * chunk_room());
    assert_eq!(store_whole(&mut world, 40), 40);
    for vendor in &vendors {
        let (used, told) = (
            world.room(*vendor).used,
            told.get(vendor).copied().unwrap_or_default(),
        );
        assert!(
            used.abs_diff(told) <= chunk_room(),
            "{vendor} has {used}, not {told}"
        );
    }
    // What does not fit is said, but for the little that reservations need beside.
    let told = ask(&world, &standard, 1 << 40, &[]);
    let fit = ((1 << 40) - told.short_bytes) / CHUNK_BYTES_MIN;
    let stored = store_whole(&mut world, 1000);
    assert!(
        (fit..=fit + 4).contains(&stored),
        "{stored} chunks have found room, not {fit}"
    );
}

/// Does in earnest what the leader would do for these chunks; the room that was filled by it.
fn move_all(scene: &mut Scene, places: &[ChunkLocation]) -> BTreeMap<VendorId, u64> {
    let mut to = BTreeMap::new();
    for place in places {
        while let Need::Copy {
            sources,
            targets,
            reason: why,
        } = scene.need(*place)
        {
            let add = scene.placed(*place, sources[0], targets[0], why);
            let (session, lease) = (add.session, add.copy.lease);
            assert_eq!(scene.world.decide(&Command::AddCopy(add)), Reply::Done);
            // Its lease has more room than it needs.
            let back = SessionCommand::ReturnLease { lease };
            assert_eq!(scene.world.submit(session, back), Reply::Done);
            scene.world.confirm_all(targets[0]);
            *to.entry(targets[0]).or_default() += small();
        }
    }
    to
}

fn drain(scene: &mut Scene, at: usize) {
    let drain = Command::DrainVendor {
        vendor: scene.vendors[at],
        drain: true,
        forced: false,
    };
    assert_eq!(scene.world.decide(&drain), Reply::Done);
}

/// What it says of vendors that leave is what their drain does.
fn check_drain(class: &ClassRow, zones: &[&str], stored: &[[usize; 2]], leaving: &[usize]) {
    let mut scene = Scene::new(class.clone(), zones);
    let places: Vec<ChunkLocation> = stored.iter().map(|at| scene.store(at)).collect();
    let vendors: Vec<VendorId> = scene.vendors.clone();
    // The leases of what was stored end, so that all room is free or used.
    let session = scene.session;
    for (lease, _) in query::recallable_leases(&scene.world.rows).unwrap() {
        let back = SessionCommand::ReturnLease { lease };
        assert_eq!(scene.world.submit(session, back), Reply::Done);
    }
    vendors.iter().for_each(|vendor| scene.world.confirm_all(*vendor));
    let without: Vec<VendorId> = leaving.iter().map(|at| vendors[*at]).collect();
    let told = ask(&scene.world, class, 0, &without).moves;
    leaving.iter().for_each(|at| drain(&mut scene, *at));
    scene.survey();
    let moved = move_all(&mut scene, &places);
    let context = format!("{stored:?} without {leaving:?}: {told:?}");
    assert_eq!(
        told.to.iter().copied().collect::<BTreeMap<_, _>>(),
        moved,
        "{context}"
    );
    let bytes: u64 = moved.values().sum();
    assert_eq!((told.bytes, told.copies), (bytes, bytes / small()), "{context}");
    let waits = |place: &&ChunkLocation| matches!(scene.need(**place), Need::Blocked(_));
    let waiting = places.iter().filter(waits).count() as u64;
    assert_eq!(
        told.short.iter().map(|(_, chunks)| chunks).sum::<u64>(),
        waiting,
        "{context}"
    );
    let is_sole = |at: &&[usize; 2]| at.iter().all(|at| leaving.contains(at));
    assert_eq!(
        told.sole,
        stored.iter().filter(is_sole).count() as u64,
        "{context}"
    );
    assert!(told.all);
}

#[test]
fn vendors_that_leave_are_emptied_as_it_says() {
    let stored = [[0, 1], [0, 1], [1, 2], [0, 3], [2, 3], [0, 2]];
    check_drain(&class(2, 0), &["", "", "", ""], &stored, &[0]);
    check_drain(&class(2, 0), &["", "", "", "", ""], &stored, &[0, 1]);
    check_drain(&class(2, 2), &["a", "b", "a", "b", "b"], &stored[..4], &[1]);
}

#[test]
fn what_nobody_could_take_over_is_said() {
    let scene = {
        let mut scene = Scene::new(class(2, 2), &["a", "b", "a"]);
        scene.store(&[0, 1]);
        scene.store(&[1, 2]);
        scene
    };
    let told = ask(&scene.world, &class(2, 2), 0, &[scene.vendors[1]]).moves;
    assert_eq!(
        (told.copies, told.sole, told.looked_at),
        (0, 0, 2),
        "nobody else is in zone b: {told:?}"
    );
    assert_eq!(told.short, [("no other eligible vendor is online".to_owned(), 2)]);
    // Two that leave need two others for the chunk that they share.
    let told = ask(&scene.world, &class(2, 0), 0, &scene.vendors[..2]).moves;
    assert_eq!((told.copies, told.sole), (1, 1), "{told:?}");
    assert_eq!(told.short.iter().map(|(_, chunks)| chunks).sum::<u64>(), 2);
}

#[test]
fn other_bounds_move_what_they_do_not_allow() {
    let mut scene = Scene::new(class(2, 0), &["a", "a", "b", "c"]);
    let places = [scene.store(&[0, 1]), scene.store(&[0, 2]), scene.store(&[2, 3])];
    let copies = |class: &ClassRow| ask(&scene.world, class, 0, &[]).moves.copies;
    assert_eq!(copies(&class(2, 0)), 0);
    assert_eq!(copies(&class(2, 2)), 1, "one chunk lies in one zone");
    assert_eq!(copies(&class(3, 0)), 3, "each needs another");
    let ssd = ClassRow {
        device_class: Some("ssd".to_owned()),
        ..class(2, 0)
    };
    let told = ask(&scene.world, &ssd, 0, &[]).moves;
    assert_eq!(
        (told.copies, told.short.len()),
        (0, 1),
        "nobody has any: {told:?}"
    );
    // As it is told, so it comes.
    let wanted = class(3, 3);
    let told = copies(&wanted);
    let set = Command::SetClassRow((&wanted).into());
    assert_eq!(scene.world.decide(&set), Reply::Done);
    scene.survey();
    let moved = move_all(&mut scene, &places);
    assert_eq!(moved.values().sum::<u64>() / small(), told);
}

/// What moves takes room on devices of its own class, whichever class is asked about.
#[test]
fn vendors_fill_up_by_the_class_of_what_is_moved() {
    let mut scene = Scene::new(class(1, 0), &["", ""]);
    for _ in 0..10 {
        scene.store(&[0]);
    }
    let few = Command::UpdateDevices {
        vendor: scene.vendors[1],
        devices: vec![device(0, HDD, 4 * small())],
    };
    assert_eq!(scene.world.decide(&few), Reply::Done);
    let fast = ClassRow {
        name: "FAST".to_owned(),
        device_class: Some("ssd".to_owned()),
        ..class(1, 0)
    };
    let moved = |class: &ClassRow| ask(&scene.world, class, 0, &scene.vendors[..1]).moves.copies;
    assert_eq!(moved(&class(1, 0)), 4);
    assert_eq!(moved(&fast), 4);
}

#[test]
fn each_vendor_is_told_the_rule_that_it_does_not_keep() {
    let mut world = World::with_class(class(1, 0));
    let mut vendor = |name: &str, region: &str, price: u64| {
        let mut request = registration(name, "", vec![device(0, HDD, 1 << 30)]);
        request.characteristics.region = region.to_owned();
        request.characteristics.price = price;
        match world.decide(&Command::RegisterVendor(request)) {
            Reply::Vendor(vendor) => vendor,
            reply => panic!("{reply:?}"),
        }
    };
    let good = vendor("good", "eu-west", 3000);
    let (dear, far) = (vendor("dear", "eu-west", 9000), vendor("far", "us-east", 3000));
    let wanted = ClassRow {
        name: "COLD".to_owned(),
        max_price: Some(5000),
        bounds: PlacementConstraints {
            regions: vec!["EU-*".to_owned()],
            ..PlacementConstraints::default()
        },
        ..class(1, 0)
    };
    let told = ask(&world, &wanted, 10 * CHUNK_BYTES_MIN, &[]);
    let expected = [
        (good, None),
        (dear, Some((Verdict::Dear, 9000))),
        (far, Some((Verdict::Region, 0))),
    ];
    assert_eq!(told.vendors, expected);
    let places = told.places.iter().map(|it| (it.vendor, it.room));
    assert_eq!(places.collect::<Vec<_>>(), [(good, 10 * chunk_room())]);
    assert!(told.places[0].month_micro > 0);
}

#[test]
fn what_cannot_be_is_refused() {
    let world = World::with_class(class(2, 0));
    let refusal = |class: ClassRow, without: &[u64]| {
        let asked = WhatIf {
            class,
            bytes: 0,
            without: without.iter().copied().map(VendorId).collect(),
        };
        what_if::evaluate(&world.rows, &asked).unwrap().unwrap_err()
    };
    assert_eq!(refusal(class(2, 0), &[99]), Rejection::NoSuchVendor(VendorId(99)));
    let words = refusal(class(2, 3), &[]).to_string();
    assert!(words.contains("more zones than copies"), "{words}");
}

/// However much is stored, a bounded part of it is looked at, and the numbers are about right.
#[test]
fn a_sample_stands_for_all() {
    const PER_LEASE: [u32; 4] = [3000, 100, 100, 3000];
    let mut world = World::with_class(class(1, 0));
    raise(&mut world);
    world.unchecked = true;
    let vendors = ["a", "b", "c"].map(|name| world.vendor(name, "", 1 << 40));
    let session = world.session();
    let mut blobs = 0;
    for chunks_of_lease in PER_LEASE {
        let lease = world.lease(session, &vendors[..1], 1 << 32);
        // Leases elsewhere come between.
        for _ in 0..50 {
            world.lease(session, &vendors[1..], 1 << 20);
        }
        for number in 0..chunks_of_lease {
            let only = vec![chunk(lease, number, 1000, &vendors[..1])];
            let slice = world.slice(blob(session, blobs), 0, only);
            assert_eq!(world.submit(session, slice), Reply::Done);
            blobs += 1;
        }
    }
    let all = u64::from(PER_LEASE.iter().sum::<u32>());
    assert!(all > WHAT_IF_COPIES_MAX as u64);
    let told = ask(&world, &class(1, 0), 0, &vendors[..1]).moves;
    assert!(!told.all);
    assert!(
        (1000..=WHAT_IF_COPIES_MAX as u64).contains(&told.looked_at),
        "{told:?}"
    );
    assert!(told.copies.abs_diff(all) <= all / 50, "{told:?}, not {all}");
    assert!(
        told.bytes.abs_diff(all * small()) <= all * small() / 50,
        "{told:?}"
    );
    assert_eq!(told.sole, told.copies, "each has one copy");
    // Both others take their part.
    assert!(
        told.to.len() == 2 && told.to.iter().all(|(_, bytes)| *bytes > told.bytes / 3),
        "{told:?}"
    );
}
