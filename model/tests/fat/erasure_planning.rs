//! Space and health calculations for erasure-coded classes: the choice of lease rows, usable capacity,
//! reservations, drains, offline vendors and what-if queries.

use crate::fixture::{ClusterFixture, LEASE_BYTES, raise_to};
use crate::support::stripes::coded_class;
use crate::support::{STANDARD, blob, chunk, class};
use std::collections::BTreeMap;
use ullage_model::admin::AdminCommand;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::choice::{self, SpaceRequest, VendorLoad};
use ullage_model::fat::offline::{Offline, Position};
use ullage_model::fat::reservation::spread;
use ullage_model::fat::rows::{ClassRow, CopyKind, ErasureCode, Stripe, VendorState};
use ullage_model::fat::shortage::Shortage;
use ullage_model::fat::site::Site;
use ullage_model::fat::trust::Limit;
use ullage_model::fat::what_if::{self, Prediction, WhatIf};
use ullage_model::fat::{capacity, query};
use ullage_model::ids::Digest;
use ullage_model::levels::ERASURE_LEVEL;
use ullage_model::limits::CHUNK_BYTES_MIN;
use ullage_model::reply::Reply;
use ullage_model::units::{disk_space, stored_bytes};

const CHUNK: u64 = CHUNK_BYTES_MIN;
const SEVEN_ZONES: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];

/// Returns the space of one shard of a full chunk at 4+2.
fn shard_space() -> u64 {
    disk_space(CHUNK / 4, 1)
}

fn cluster(rule: ClassRow, zones: &[&str]) -> ClusterFixture {
    let mut cluster = ClusterFixture::new(class(2, 0), zones);
    raise_to(&mut cluster.world, ERASURE_LEVEL);
    let set = SessionCommand::Admin(Box::new(AdminCommand::SetClass(Box::new(rule))));
    assert_eq!(cluster.world.submit(cluster.session, set), Reply::Done);
    cluster.run_scans();
    cluster
}

/// Stores a full chunk at 4+2 on the first six vendors.
fn store_stripe(cluster: &mut ClusterFixture) {
    let (world, vendors) = (&mut cluster.world, &cluster.vendors[..6]);
    let lease = world.lease(cluster.session, vendors, LEASE_BYTES);
    let mut row = chunk(lease, 0, CHUNK, vendors);
    for (shard, copy) in (0..).zip(&mut row.copies) {
        copy.kind = CopyKind::Shard(shard);
    }
    row.stripe = Some(Box::new(Stripe {
        code: ErasureCode::CauchyGf256,
        shape: coded_class(4, 2).stripe_shape(CHUNK).unwrap(),
        digests: (0..6).map(|shard| Digest::of(&[shard])).collect(),
    }));
    let slice = world.slice(blob(cluster.session, 0), 0, vec![row]);
    assert_eq!(world.submit(cluster.session, slice), Reply::Done);
}

/// Chooses the rows of a lease, checks that `decide` accepts them, and returns their number.
fn lease_width(cluster: &mut ClusterFixture) -> Result<usize, Shortage> {
    let request = SpaceRequest {
        class: STANDARD,
        bytes: 2 * CHUNK,
        min_bytes: 2 * CHUNK,
        avoid: &[],
        for_moves: false,
    };
    let rows = choice::choose_rows(&cluster.world.rows, &request, &|_| VendorLoad::default()).unwrap()?;
    let vendors: Vec<_> = rows.iter().map(|row| row.0).collect();
    cluster.world.lease(cluster.session, &vendors, 2 * CHUNK);
    Ok(rows.len())
}

fn predict(cluster: &ClusterFixture, class: ClassRow, bytes: u64, without: &[usize]) -> Prediction {
    let without = without.iter().map(|at| cluster.vendors[*at]).collect();
    let scenario = WhatIf {
        class,
        bytes,
        without,
    };
    what_if::evaluate(&cluster.world.rows, &scenario)
        .unwrap()
        .unwrap()
}

#[test]
fn lease_narrows_to_the_write_quorum_of_copies_as_vendors_go_offline() {
    let mut cluster = cluster(coded_class(4, 2), &SEVEN_ZONES);
    for offline in 0..6 {
        assert_eq!(lease_width(&mut cluster), Ok(7 - offline));
        cluster.set_vendor_state(offline, VendorState::Stale);
    }
    assert!(
        lease_width(&mut cluster)
            .unwrap_err()
            .is_caused_by_offline_vendors()
    );
}

#[test]
fn lease_is_granted_in_a_cluster_that_is_too_small_for_a_full_stripe() {
    assert_eq!(
        lease_width(&mut cluster(coded_class(4, 2), &SEVEN_ZONES[..3])),
        Ok(3)
    );
    assert!(lease_width(&mut cluster(coded_class(4, 2), &SEVEN_ZONES[..2])).is_err());
}

#[test]
fn full_vendors_do_not_narrow_a_lease() {
    let mut cluster = cluster(coded_class(4, 2), &SEVEN_ZONES[..5]);
    cluster.world.vendor("full", "z", 1000);
    assert!(
        !lease_width(&mut cluster)
            .unwrap_err()
            .is_caused_by_offline_vendors()
    );
}

#[test]
fn outlook_names_the_zone_limit_unless_the_class_opts_out() {
    let outlook = |class: ClassRow, zones: &[&str]| {
        let cluster = cluster(class.clone(), zones);
        let outlook = choice::outlook(&cluster.world.rows, &class, &|_| VendorLoad::default()).unwrap();
        (outlook.is_writable, outlook.limit)
    };
    assert_eq!(
        outlook(coded_class(4, 2), &["a", "a", "b", "b", "c", "c"]),
        (true, None)
    );
    assert_eq!(
        outlook(coded_class(4, 2), &["a", "a", "a", "b", "b", "b"]),
        (true, Some(Limit::Zone(2)))
    );
    assert_eq!(
        outlook(coded_class(4, 2), &["a"; 6]),
        (false, Some(Limit::Zone(2)))
    );
    assert_eq!(
        outlook(
            ClassRow {
                zones: 1,
                ..coded_class(4, 2)
            },
            &["a"; 6]
        ),
        (true, None)
    );
}

#[test]
fn capacity_counts_shards_and_is_bounded_by_the_smallest_zone() {
    let chunks = |class: &ClassRow, vendors: &[(&'static str, u64)]| {
        let spaces = vendors.iter().map(|(zone, shards)| {
            let zone = (!zone.is_empty()).then_some(("", *zone));
            (
                Site {
                    zone,
                    ..Site::default()
                },
                shards * shard_space(),
            )
        });
        capacity::plaintext_of(class, capacity::space_per_copy(class, spaces)) / CHUNK
    };
    assert_eq!(chunks(&coded_class(4, 2), &[("", 60); 6]), 60);
    assert_eq!(chunks(&coded_class(4, 2), &[("", 60); 5]), 0);
    let uneven = [
        ("a", 60),
        ("a", 60),
        ("a", 60),
        ("b", 60),
        ("b", 60),
        ("c", 10),
        ("c", 10),
    ];
    assert_eq!(chunks(&coded_class(4, 2), &uneven), 10);
    assert_eq!(
        chunks(
            &ClassRow {
                zones: 1,
                ..coded_class(4, 2)
            },
            &uneven
        ),
        20
    );
    // A chunk of 1 MiB has at most eight data shards, so 12+2 needs only ten vendors.
    assert!(chunks(&coded_class(12, 2), &[("", 60); 10]) > 0);
    assert_eq!(
        capacity::total_space(&coded_class(4, 2), CHUNK),
        6 * shard_space()
    );
    assert_eq!(
        capacity::total_space(&coded_class(4, 2), 10_000),
        3 * disk_space(10_000, 1)
    );
}

#[test]
fn reserved_space_is_one_shard_per_vendor_within_the_zone_limit() {
    let zones = ["a", "a", "a", "a", "b", "b", "c", "c"];
    let (cluster, class) = (cluster(coded_class(4, 2), &zones), coded_class(4, 2));
    let per_shard = capacity::space_for(&class, 100 * CHUNK);
    assert_eq!(per_shard, 100 * shard_space());
    let load = |_| VendorLoad::default();
    let placed = spread::simulate_placement(&cluster.world.rows, &class, per_shard, &load).unwrap();
    assert_eq!(placed.shortfall, 0);
    let mut by_zone: BTreeMap<String, u64> = BTreeMap::new();
    for (vendor, _, bytes) in placed.rows {
        let row = query::vendor(&cluster.world.rows, vendor).unwrap().unwrap();
        *by_zone.entry(row.characteristics.zone).or_default() += bytes;
    }
    assert_eq!(by_zone.into_values().collect::<Vec<_>>(), [2 * per_shard; 3]);
}

#[test]
fn rejects_drain_that_leaves_too_few_zones_for_the_shards() {
    let mut cluster = cluster(coded_class(4, 2), &["a", "a", "a", "b", "b", "c", "c"]);
    let drain = |vendor| Command::DrainVendor {
        vendor,
        drain: true,
        forced: false,
    };
    cluster.world.rejected(&drain(cluster.vendors[6]));
    assert_eq!(cluster.world.decide(&drain(cluster.vendors[0])), Reply::Done);
}

#[test]
fn stripe_is_counted_once_as_unreadable_when_more_than_m_shards_are_offline() {
    let mut cluster = cluster(coded_class(4, 2), &SEVEN_ZONES);
    store_stripe(&mut cluster);
    // The first shard stays online, so the chunk must be counted at another one.
    for (at, expected) in [(5, 0), (3, 0), (1, 1), (2, 1)] {
        cluster.set_vendor_state(at, VendorState::Stale);
        let offline = Offline::read(&cluster.world.rows).unwrap();
        let (mut total, mut next) = (0, Some(Position::default()));
        while let Some(from) = next {
            let (found, after) = offline.count_unreadable(&cluster.world.rows, from, 10).unwrap();
            (total, next) = (total + found.unreadable, after);
        }
        assert_eq!(total, expected, "after vendor {at} went offline");
    }
}

#[test]
fn what_if_moves_one_shard_for_a_drain_and_reads_a_whole_chunk_for_a_loss() {
    let mut cluster = cluster(coded_class(4, 2), &SEVEN_ZONES);
    store_stripe(&mut cluster);
    let one = predict(&cluster, coded_class(4, 2), 0, &[2]);
    assert_eq!(one.result.moves.to, [(cluster.vendors[6], shard_space())]);
    assert_eq!(one.layout.repair_bytes, stored_bytes(CHUNK));
    assert_eq!(one.layout.converted_chunks, 0);
    assert_eq!(
        predict(&cluster, coded_class(4, 2), 0, &[1, 2]).result.moves.sole,
        0
    );
    assert_eq!(
        predict(&cluster, coded_class(4, 2), 0, &[1, 2, 3])
            .result
            .moves
            .sole,
        1
    );
}

#[test]
fn what_if_predicts_the_space_of_new_data_and_the_bytes_of_a_conversion() {
    let mut cluster = cluster(coded_class(4, 2), &SEVEN_ZONES);
    store_stripe(&mut cluster);
    let more = predict(&cluster, coded_class(4, 2), 40 * CHUNK, &[]);
    let space: u64 = more.result.places.iter().map(|place| place.space).sum();
    assert_eq!(space, 40 * 6 * shard_space());
    let replicated = predict(&cluster, class(3, 0), 0, &[]).layout;
    assert_eq!(replicated.converted_chunks, 1);
    assert_eq!(replicated.conversion_written_bytes, 3 * disk_space(CHUNK, 1));
    assert_eq!(replicated.conversion_freed_bytes, 6 * shard_space());
    assert!(more.layout.usable_bytes > replicated.usable_bytes * 19 / 10);
}
