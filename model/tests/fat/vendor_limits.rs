//! A vendor's own time before it is declared lost, and moves around vendors that are near their traffic limits.

use crate::scene::{Scene, raise_to};
use crate::support::class;
use ullage_model::command::Command;
use ullage_model::fat::lost_after::{self, LOST_AFTER_LEVEL, LOST_AFTER_MS_MAX, Timeouts};
use ullage_model::fat::moves::{self, Need, Obstacle, Vendors};
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorState;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::traffic::TrafficState;

/// The time that applies to the first vendor, and what is left of it.
fn times(scene: &Scene) -> Option<(u64, Option<u64>)> {
    let (rows, vendor) = (&scene.world.rows, scene.vendors[0]);
    let row = query::vendor(rows, vendor).unwrap().unwrap();
    let plan = query::vendor_plan(rows, vendor).unwrap();
    let timeouts = Timeouts {
        dead_ms: 1000,
        declare_lost_ms: 5000,
    };
    let found = lost_after::get(rows, (&row, &plan), timeouts, query::cluster_time(rows).unwrap());
    found.unwrap().map(|it| (it.offline_ms, it.remaining_ms))
}

#[test]
fn a_vendor_is_expected_back_until_its_own_time_has_passed_or_it_is_drained() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let vendor = scene.vendors[0];
    let set = |offline_ms| Command::SetLostAfter { vendor, offline_ms };
    assert!(matches!(scene.world.refused(&set(20_000)), Rejection::Invalid(_)));
    raise_to(&mut scene.world, LOST_AFTER_LEVEL);
    let too_long = set(LOST_AFTER_MS_MAX + 1);
    assert!(matches!(scene.world.refused(&too_long), Rejection::Invalid(_)));
    assert_eq!(scene.world.decide(&set(1)), Reply::Done);
    assert_eq!(
        times(&scene),
        Some((5000, None)),
        "never shorter than the cluster's"
    );

    assert_eq!(scene.world.decide(&set(20_000)), Reply::Done);
    scene.turn(0, VendorState::Dead);
    assert_eq!(times(&scene), Some((20_000, Some(19_000))));
    scene.world.pass(19_000);
    assert_eq!(times(&scene), Some((20_000, None)));

    scene.turn(0, VendorState::Healthy);
    scene.turn(0, VendorState::Dead);
    assert_eq!(
        times(&scene),
        Some((20_000, Some(19_000))),
        "each night counts alone"
    );
    let drain = Command::DrainVendor {
        vendor,
        drain: true,
        forced: true,
    };
    assert_eq!(scene.world.decide(&drain), Reply::Done);
    assert_eq!(times(&scene), Some((20_000, None)));
    assert_eq!(scene.world.decide(&set(0)), Reply::Done);
    assert_eq!(times(&scene), None);
}

#[test]
fn a_vendor_near_its_limit_is_no_target_and_one_at_its_limit_is_no_source() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let place = scene.store(&[0, 1]);
    scene.turn(1, VendorState::Dead);
    let vendor = scene.vendors[1];
    assert_eq!(scene.world.decide(&Command::GiveUpVendor { vendor }), Reply::Done);
    scene.survey();
    let need = |at: usize, state| {
        let mut vendors = Vendors::read(&scene.world.rows).unwrap();
        vendors.all[at].traffic = state;
        moves::next_step(&scene.world.rows, &vendors, &scene.chunk(place)).unwrap()
    };
    assert!(matches!(need(0, TrafficState::NearLimit), Need::Copy { .. }));
    assert_eq!(need(0, TrafficState::AtLimit), Need::Blocked(Obstacle::NoSource));
    assert_eq!(
        need(2, TrafficState::NearLimit),
        Need::Blocked(Obstacle::NoVendor)
    );
}
