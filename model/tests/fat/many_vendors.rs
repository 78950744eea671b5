//! The limit on vendors, and placement from samples in large clusters.

use crate::fixture::{ClusterFixture, raise_to};
use crate::support::{STANDARD, World, class, registration};
use std::collections::BTreeSet;
use ullage_model::command::Command;
use ullage_model::decide::decide;
use ullage_model::fat::choice::{SpaceRequest, VendorLoad, choose_rows_among};
use ullage_model::fat::moves::{Need, Vendors};
use ullage_model::ids::{Digest, VendorId};
use ullage_model::limits::{SMALL_CLUSTER_VENDORS, VENDORS_MAX};
use ullage_model::rejection::{Rejection, VendorReason};
use ullage_model::reply::Reply;
use ullage_model::signature::PublicKey;
use ullage_model::step::LogPosition;

const VENDORS: usize = 2 * SMALL_CLUSTER_VENDORS;

/// Returns the number of vendors that could register, and the first rejection. Skips the invariant checks,
/// which would take quadratic time.
fn fill(level: u32) -> (u64, Rejection) {
    let mut world = World::with_class(class(2, 0));
    raise_to(&mut world, level);
    let rejected = (0..=VENDORS_MAX).find_map(|number| {
        let mut request = registration(&format!("v{number}"), "a", Vec::new());
        request.public_key = PublicKey(Digest::of(&number.to_le_bytes()).0);
        let at = LogPosition {
            index: world.index + 1 + number,
            cluster_time: world.now(),
        };
        let decided = decide(&world.rows, at, &Command::RegisterVendor(request)).unwrap();
        world.rows.apply(decided.changes);
        match decided.reply {
            Reply::Refused(rejection) => Some((number, rejection)),
            _ => None,
        }
    });
    rejected.unwrap()
}

#[test]
fn vendor_limit_rises_at_level_7() {
    assert_eq!(
        fill(6),
        (4096, Rejection::Invalid("more than 4096 vendors".to_owned()))
    );
    assert_eq!(fill(7), (VENDORS_MAX, VendorReason::TooManyVendors.into()));
}

/// Stores a chunk on the first two vendors, damages the second copy, and returns the targets for its repair.
fn repair_targets(cluster: &mut ClusterFixture) -> Vec<VendorId> {
    let place = cluster.store(&[0, 1]);
    cluster.damage(place, 1);
    match cluster.need(place) {
        Need::Copy { targets, .. } => targets,
        other => panic!("{other:?}"),
    }
}

#[test]
fn repairs_use_bounded_samples_that_cover_the_cluster() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["a"; VENDORS]);
    let mut seen = BTreeSet::new();
    for _ in 0..16 {
        let targets = repair_targets(&mut cluster);
        assert!(targets.len() <= SMALL_CLUSTER_VENDORS);
        seen.extend(targets);
    }
    assert_eq!(seen.len(), VENDORS - 2);
}

#[test]
fn sample_that_lacks_a_required_zone_is_not_used() {
    let (mut zones, class) = (["a"; VENDORS], class(2, 2));
    zones[1..3].fill("rare");
    let mut cluster = ClusterFixture::new(class.clone(), &zones);
    for _ in 0..16 {
        assert_eq!(repair_targets(&mut cluster), [cluster.vendors[2]]);
    }
    let request = SpaceRequest {
        class: STANDARD,
        bytes: 1,
        min_bytes: 1,
        avoid: &cluster.vendors[1..2],
        for_moves: false,
    };
    let (rows, mut outcomes) = (&cluster.world.rows, BTreeSet::new());
    for seed in 0..16 {
        let sample = Vendors::read(rows)
            .unwrap()
            .sample_for_lease(&class, &request, seed);
        let chosen = choose_rows_among(rows, &class, &sample, &request, &|_| VendorLoad::default()).unwrap();
        assert_eq!(chosen.is_some(), sample.contains(&cluster.vendors[2]));
        outcomes.insert(chosen.is_some());
    }
    assert_eq!(outcomes.len(), 2);
}
