//! What-if queries: the prediction matches what really happens, and the query changes nothing.

use crate::fixture::{ClusterFixture, raise_to_repair_level};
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

/// Returns the disk space of one chunk written by [`ClusterFixture::store`].
fn small_chunk_space() -> u64 {
    disk_space(1000, 1)
}

fn full_chunk_space() -> u64 {
    disk_space(CHUNK_BYTES_MIN, 1)
}

fn predict(world: &World, class: &ClassRow, bytes: u64, without: &[VendorId]) -> WhatIfResult {
    let request = WhatIf {
        class: class.clone(),
        bytes,
        without: without.to_vec(),
    };
    let before = world.rows.clone();
    let result = what_if::evaluate(&world.rows, &request).unwrap().unwrap().result;
    assert!(world.rows == before, "a what-if query changed the table");
    result
}

/// Stores full-size chunks, each under its own lease on the vendors that the leader would choose, until
/// `max_chunks` are stored or space runs out. Returns the number stored.
fn store_full_chunks(world: &mut World, max_chunks: u64) -> u64 {
    let session = world.session();
    let copies = query::class(&world.rows, STANDARD).unwrap().unwrap().copies as usize;
    for number in 0..max_chunks {
        let choice = SpaceRequest {
            class: STANDARD,
            bytes: full_chunk_space(),
            min_bytes: full_chunk_space(),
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
            panic!("expected a lease")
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
        vendors.iter().for_each(|vendor| world.confirm_closes(*vendor));
    }
    max_chunks
}

#[test]
fn predicts_where_data_is_placed_and_how_much_fits() {
    let mut world = World::with_class(class(2, 0));
    let sizes = [60, 60, 30, 20];
    let vendor =
        |(at, chunks): (usize, &u64)| world.vendor(&format!("v{at}"), "", chunks * full_chunk_space());
    let vendors: Vec<VendorId> = sizes.iter().enumerate().map(vendor).collect();
    let standard = class(2, 0);
    let bytes = 40 * CHUNK_BYTES_MIN;
    let predicted = predict(&world, &standard, bytes, &[]);
    assert_eq!(predicted.short_bytes, 0);
    let predicted: BTreeMap<VendorId, u64> =
        predicted.places.iter().map(|it| (it.vendor, it.space)).collect();
    assert_eq!(predicted.values().sum::<u64>(), 80 * full_chunk_space());
    assert_eq!(store_full_chunks(&mut world, 40), 40);
    for vendor in &vendors {
        let (used, predicted) = (
            world.space(*vendor).used,
            predicted.get(vendor).copied().unwrap_or_default(),
        );
        assert!(
            used.abs_diff(predicted) <= full_chunk_space(),
            "{vendor} uses {used} bytes, but {predicted} were predicted"
        );
    }
    // The predicted shortfall is accurate, apart from the small margin that reservations need.
    let predicted = predict(&world, &standard, 1 << 40, &[]);
    let fit = ((1 << 40) - predicted.short_bytes) / CHUNK_BYTES_MIN;
    let stored = store_full_chunks(&mut world, 1000);
    assert!(
        (fit..=fit + 4).contains(&stored),
        "{stored} chunks fit, but {fit} were predicted"
    );
}

/// Performs the moves that the leader would make for these chunks. Returns the space that they filled on each
/// vendor.
fn move_all(cluster: &mut ClusterFixture, places: &[ChunkLocation]) -> BTreeMap<VendorId, u64> {
    let mut to = BTreeMap::new();
    for place in places {
        while let Need::Copy {
            sources,
            targets,
            reason: why,
            ..
        } = cluster.need(*place)
        {
            let add = cluster.add_copy_command(*place, sources[0], targets[0], why);
            let (session, lease) = (add.session, add.copy.lease);
            assert_eq!(cluster.world.decide(&Command::AddCopy(add)), Reply::Done);
            // The lease is larger than the copy, so return the rest.
            let return_lease = SessionCommand::ReturnLease { lease };
            assert_eq!(cluster.world.submit(session, return_lease), Reply::Done);
            cluster.world.confirm_closes(targets[0]);
            *to.entry(targets[0]).or_default() += small_chunk_space();
        }
    }
    to
}

fn drain(cluster: &mut ClusterFixture, at: usize) {
    let drain = Command::DrainVendor {
        vendor: cluster.vendors[at],
        drain: true,
        forced: false,
    };
    assert_eq!(cluster.world.decide(&drain), Reply::Done);
}

/// Checks that the prediction for removing the `leaving` vendors matches what draining them does.
fn check_drain(class: &ClassRow, zones: &[&str], stored: &[[usize; 2]], leaving: &[usize]) {
    let mut cluster = ClusterFixture::new(class.clone(), zones);
    let places: Vec<ChunkLocation> = stored.iter().map(|at| cluster.store(at)).collect();
    let vendors: Vec<VendorId> = cluster.vendors.clone();
    // Return the leases of the stored chunks, so that all space is either free or used.
    let session = cluster.session;
    for (lease, _) in query::recallable_leases(&cluster.world.rows).unwrap() {
        let return_lease = SessionCommand::ReturnLease { lease };
        assert_eq!(cluster.world.submit(session, return_lease), Reply::Done);
    }
    vendors
        .iter()
        .for_each(|vendor| cluster.world.confirm_closes(*vendor));
    let without: Vec<VendorId> = leaving.iter().map(|at| vendors[*at]).collect();
    let predicted = predict(&cluster.world, class, 0, &without).moves;
    leaving.iter().for_each(|at| drain(&mut cluster, *at));
    cluster.run_scans();
    let moved = move_all(&mut cluster, &places);
    let context = format!("{stored:?} without {leaving:?}: {predicted:?}");
    assert_eq!(
        predicted.to.iter().copied().collect::<BTreeMap<_, _>>(),
        moved,
        "{context}"
    );
    let bytes: u64 = moved.values().sum();
    assert_eq!(
        (predicted.bytes, predicted.copies),
        (bytes, bytes / small_chunk_space()),
        "{context}"
    );
    let waits = |place: &&ChunkLocation| matches!(cluster.need(**place), Need::Blocked(_));
    let waiting = places.iter().filter(waits).count() as u64;
    assert_eq!(
        predicted.short.iter().map(|(_, chunks)| chunks).sum::<u64>(),
        waiting,
        "{context}"
    );
    let is_sole = |at: &&[usize; 2]| at.iter().all(|at| leaving.contains(at));
    assert_eq!(
        predicted.sole,
        stored.iter().filter(is_sole).count() as u64,
        "{context}"
    );
    assert!(predicted.all);
}

#[test]
fn predicts_the_moves_of_a_drain() {
    let stored = [[0, 1], [0, 1], [1, 2], [0, 3], [2, 3], [0, 2]];
    check_drain(&class(2, 0), &["", "", "", ""], &stored, &[0]);
    check_drain(&class(2, 0), &["", "", "", "", ""], &stored, &[0, 1]);
    check_drain(&class(2, 2), &["a", "b", "a", "b", "b"], &stored[..4], &[1]);
}

#[test]
fn reports_copies_that_no_other_vendor_can_take() {
    let cluster = {
        let mut cluster = ClusterFixture::new(class(2, 2), &["a", "b", "a"]);
        cluster.store(&[0, 1]);
        cluster.store(&[1, 2]);
        cluster
    };
    let predicted = predict(&cluster.world, &class(2, 2), 0, &[cluster.vendors[1]]).moves;
    assert_eq!(
        (predicted.copies, predicted.sole, predicted.looked_at),
        (0, 0, 2),
        "zone b has no other vendor: {predicted:?}"
    );
    assert_eq!(
        predicted.short,
        [("no other eligible vendor is online".to_owned(), 2)]
    );
    // If two vendors leave, the chunk that they share needs two other vendors.
    let predicted = predict(&cluster.world, &class(2, 0), 0, &cluster.vendors[..2]).moves;
    assert_eq!((predicted.copies, predicted.sole), (1, 1), "{predicted:?}");
    assert_eq!(predicted.short.iter().map(|(_, chunks)| chunks).sum::<u64>(), 2);
}

#[test]
fn predicts_moves_for_changed_placement_constraints() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["a", "a", "b", "c"]);
    let places = [
        cluster.store(&[0, 1]),
        cluster.store(&[0, 2]),
        cluster.store(&[2, 3]),
    ];
    let copies = |class: &ClassRow| predict(&cluster.world, class, 0, &[]).moves.copies;
    assert_eq!(copies(&class(2, 0)), 0);
    assert_eq!(
        copies(&class(2, 2)),
        1,
        "one chunk has both copies in the same zone"
    );
    assert_eq!(copies(&class(3, 0)), 3, "each chunk needs a third copy");
    let ssd = ClassRow {
        device_class: Some("ssd".to_owned()),
        ..class(2, 0)
    };
    let predicted = predict(&cluster.world, &ssd, 0, &[]).moves;
    assert_eq!(
        (predicted.copies, predicted.short.len()),
        (0, 1),
        "no vendor has an SSD: {predicted:?}"
    );
    // The real moves match the prediction.
    let new_class = class(3, 3);
    let predicted = copies(&new_class);
    let set = Command::SetClassRow((&new_class).into());
    assert_eq!(cluster.world.decide(&set), Reply::Done);
    cluster.run_scans();
    let moved = move_all(&mut cluster, &places);
    assert_eq!(moved.values().sum::<u64>() / small_chunk_space(), predicted);
}

/// A moved chunk takes space on the devices of its own class, whichever class the query names.
#[test]
fn moved_chunks_take_space_according_to_their_own_class() {
    let mut cluster = ClusterFixture::new(class(1, 0), &["", ""]);
    for _ in 0..10 {
        cluster.store(&[0]);
    }
    let few = Command::UpdateDevices {
        vendor: cluster.vendors[1],
        devices: vec![device(0, HDD, 4 * small_chunk_space())],
    };
    assert_eq!(cluster.world.decide(&few), Reply::Done);
    let fast = ClassRow {
        name: "FAST".to_owned(),
        device_class: Some("ssd".to_owned()),
        ..class(1, 0)
    };
    let moved = |class: &ClassRow| {
        predict(&cluster.world, class, 0, &cluster.vendors[..1])
            .moves
            .copies
    };
    assert_eq!(moved(&class(1, 0)), 4);
    assert_eq!(moved(&fast), 4);
}

#[test]
fn reports_the_constraint_that_each_vendor_violates() {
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
    let (expensive, far) = (vendor("dear", "eu-west", 9000), vendor("far", "us-east", 3000));
    let new_class = ClassRow {
        name: "COLD".to_owned(),
        max_price: Some(5000),
        bounds: PlacementConstraints {
            regions: vec!["EU-*".to_owned()],
            ..PlacementConstraints::default()
        },
        ..class(1, 0)
    };
    let predicted = predict(&world, &new_class, 10 * CHUNK_BYTES_MIN, &[]);
    let expected = [
        (good, None),
        (expensive, Some((Verdict::TooExpensive, 9000))),
        (far, Some((Verdict::Region, 0))),
    ];
    assert_eq!(predicted.vendors, expected);
    let places = predicted.places.iter().map(|it| (it.vendor, it.space));
    assert_eq!(places.collect::<Vec<_>>(), [(good, 10 * full_chunk_space())]);
    assert!(predicted.places[0].month_micro > 0);
}

#[test]
fn rejects_unknown_vendor_and_invalid_class() {
    let world = World::with_class(class(2, 0));
    let rejection = |class: ClassRow, without: &[u64]| {
        let request = WhatIf {
            class,
            bytes: 0,
            without: without.iter().copied().map(VendorId).collect(),
        };
        what_if::evaluate(&world.rows, &request).unwrap().unwrap_err()
    };
    assert_eq!(
        rejection(class(2, 0), &[99]),
        Rejection::NoSuchVendor(VendorId(99))
    );
    let message = rejection(class(2, 3), &[]).to_string();
    assert!(message.contains("more zones than copies"), "{message}");
}

/// However much is stored, only a bounded sample is examined, and the estimates are close to the true
/// numbers.
#[test]
fn large_vendor_is_estimated_from_a_sample() {
    const PER_LEASE: [u32; 4] = [3000, 100, 100, 3000];
    let mut world = World::with_class(class(1, 0));
    raise_to_repair_level(&mut world);
    world.skip_invariants = true;
    let vendors = ["a", "b", "c"].map(|name| world.vendor(name, "", 1 << 40));
    let session = world.session();
    let mut blobs = 0;
    for chunks_of_lease in PER_LEASE {
        let lease = world.lease(session, &vendors[..1], 1 << 32);
        // Interleave leases on other vendors.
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
    let predicted = predict(&world, &class(1, 0), 0, &vendors[..1]).moves;
    assert!(!predicted.all);
    assert!(
        (1000..=WHAT_IF_COPIES_MAX as u64).contains(&predicted.looked_at),
        "{predicted:?}"
    );
    assert!(
        predicted.copies.abs_diff(all) <= all / 50,
        "predicted {predicted:?}, but there are {all} chunks"
    );
    assert!(
        predicted.bytes.abs_diff(all * small_chunk_space()) <= all * small_chunk_space() / 50,
        "{predicted:?}"
    );
    assert_eq!(predicted.sole, predicted.copies, "each chunk has only one copy");
    // Both remaining vendors receive a share.
    assert!(
        predicted.to.len() == 2 && predicted.to.iter().all(|(_, bytes)| *bytes > predicted.bytes / 3),
        "{predicted:?}"
    );
}
