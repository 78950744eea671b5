//! A vendor's own timeout before it is declared lost, and how moves avoid vendors that are near their traffic
//! limits.

use crate::fixture::{ClusterFixture, raise_to};
use crate::support::class;
use ullage_model::command::Command;
use ullage_model::fat::lost_after::{self, LOST_AFTER_MS_MAX, Timeouts};
use ullage_model::fat::moves::{self, Need, Obstacle, Vendors};
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorState;
use ullage_model::levels::LOST_AFTER_LEVEL;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::traffic::TrafficState;

/// Returns the first vendor's effective timeout and the time that remains of it, in milliseconds.
fn lost_after_times(cluster: &ClusterFixture) -> Option<(u64, Option<u64>)> {
    let (rows, vendor) = (&cluster.world.rows, cluster.vendors[0]);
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
fn vendor_is_expected_back_until_its_own_timeout_expires_or_it_is_drained() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let vendor = cluster.vendors[0];
    let set = |offline_ms| Command::SetLostAfter { vendor, offline_ms };
    assert!(matches!(
        cluster.world.rejected(&set(20_000)),
        Rejection::Invalid(_)
    ));
    raise_to(&mut cluster.world, LOST_AFTER_LEVEL);
    let too_long = set(LOST_AFTER_MS_MAX + 1);
    assert!(matches!(cluster.world.rejected(&too_long), Rejection::Invalid(_)));
    assert_eq!(cluster.world.decide(&set(1)), Reply::Done);
    assert_eq!(
        lost_after_times(&cluster),
        Some((5000, None)),
        "the timeout is never shorter than the cluster's"
    );

    assert_eq!(cluster.world.decide(&set(20_000)), Reply::Done);
    cluster.set_vendor_state(0, VendorState::Dead);
    assert_eq!(lost_after_times(&cluster), Some((20_000, Some(19_000))));
    cluster.world.advance_time(19_000);
    assert_eq!(lost_after_times(&cluster), Some((20_000, None)));

    cluster.set_vendor_state(0, VendorState::Healthy);
    cluster.set_vendor_state(0, VendorState::Dead);
    assert_eq!(
        lost_after_times(&cluster),
        Some((20_000, Some(19_000))),
        "the timeout restarts with each outage"
    );
    let drain = Command::DrainVendor {
        vendor,
        drain: true,
        forced: true,
    };
    assert_eq!(cluster.world.decide(&drain), Reply::Done);
    assert_eq!(lost_after_times(&cluster), Some((20_000, None)));
    assert_eq!(cluster.world.decide(&set(0)), Reply::Done);
    assert_eq!(lost_after_times(&cluster), None);
}

#[test]
fn vendor_near_its_limit_is_not_a_target_and_at_its_limit_is_not_a_source() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let place = cluster.store(&[0, 1]);
    cluster.declare_lost(1);
    let need = |at: usize, state| {
        let mut vendors = Vendors::read(&cluster.world.rows).unwrap();
        vendors.all[at].traffic = state;
        moves::next_step(&cluster.world.rows, &vendors, &cluster.chunk(place)).unwrap()
    };
    assert!(matches!(need(0, TrafficState::NearLimit), Need::Copy { .. }));
    assert_eq!(need(0, TrafficState::AtLimit), Need::Blocked(Obstacle::NoSource));
    assert_eq!(
        need(2, TrafficState::NearLimit),
        Need::Blocked(Obstacle::NoVendor)
    );
}
