//! Vendors that leave at their owners' request, and the query for one vendor's earnings.

use crate::accounts::{DAY, settle};
use crate::scene::{Scene, raise_to};
use crate::support::ledger::accounts;
use crate::support::{HDD, class, device, registration};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::departure::DepartureChange::{self, Advance, Cancel, Request};
use ullage_model::fat::departure::{self, DEPARTURE_LEVEL};
use ullage_model::fat::ledger::{DAY_MS, amount};
use ullage_model::fat::rows::{AuditOutcome, ChunkLocation, ClosedPeriodRow, Health, VendorState};
use ullage_model::fat::{ledger, query};
use ullage_model::reply::Reply;

fn scene(vendors: usize) -> Scene {
    let mut scene = Scene::new(class(2, 0), &vec![""; vendors]);
    raise_to(&mut scene.world, DEPARTURE_LEVEL);
    scene.survey();
    scene
}

/// Changes the departure of the first vendor.
fn change(scene: &mut Scene, change: DepartureChange) {
    let vendor = scene.vendors[0];
    assert_eq!(
        scene.world.decide(&Command::ChangeDeparture { vendor, change }),
        Reply::Done
    );
    scene.survey();
}

fn operator_drains(scene: &mut Scene, drain: bool) {
    let (vendor, forced) = (scene.vendors[0], false);
    assert_eq!(
        scene.world.decide(&Command::DrainVendor {
            vendor,
            drain,
            forced
        }),
        Reply::Done
    );
}

fn fail_audit(scene: &mut Scene, place: ChunkLocation) {
    let (vendor, copy, outcome) = (scene.vendors[0], scene.copy(place, 0), AuditOutcome::Wrong);
    assert_eq!(
        scene.world.decide(&Command::NoteAudit {
            vendor,
            copy,
            outcome
        }),
        Reply::Done
    );
}

fn is_draining(scene: &Scene) -> bool {
    let plan = query::vendor_plan(&scene.world.rows, scene.vendors[0]).unwrap();
    plan.drain.is_some()
}

fn is_removed(scene: &mut Scene) -> bool {
    change(scene, Advance);
    let row = query::vendor(&scene.world.rows, scene.vendors[0]).unwrap();
    row.unwrap().state == VendorState::Revoked
}

fn return_leases(scene: &mut Scene) {
    for row in query::session_leases(&scene.world.rows, scene.session).unwrap() {
        let command = SessionCommand::ReturnLease { lease: row.lease };
        assert_eq!(scene.world.submit(scene.session, command), Reply::Done);
    }
}

#[test]
fn a_vendor_is_removed_only_when_its_copies_are_replaced_and_deleted() {
    let mut scene = scene(2);
    let place = scene.store(&[0, 1]);
    change(&mut scene, Request);
    assert!(
        !is_removed(&mut scene) && !is_draining(&scene),
        "the class needs it"
    );

    let replacement = scene.world.vendor("replacement", "", 64 << 20);
    scene.vendors.push(replacement);
    assert!(!is_removed(&mut scene) && is_draining(&scene));
    assert!(!is_removed(&mut scene), "it still has a copy");
    assert_eq!(scene.give(place), Some(2));
    return_leases(&mut scene);
    scene.world.confirm_all(scene.vendors[0]);
    assert!(!is_removed(&mut scene), "it has not deleted its copy");
    scene.world.erase_all(scene.vendors[0]);
    assert!(is_removed(&mut scene));
    assert_eq!(scene.health(place), Health::Full);
    assert!(departure::pending(&scene.world.rows).unwrap().is_empty());
}

#[test]
fn a_dead_vendor_leaves_without_confirming_but_not_while_a_lease_is_open() {
    let mut scene = scene(3);
    let place = scene.store(&[0, 1]);
    change(&mut scene, Request);
    scene.turn(0, VendorState::Dead);
    assert!(!is_removed(&mut scene));
    assert_eq!(scene.give(place), Some(2));
    assert!(!is_removed(&mut scene), "a gateway can still commit a copy there");
    return_leases(&mut scene);
    assert!(is_removed(&mut scene));
}

#[test]
fn an_owner_cancels_only_a_drain_that_the_owner_started() {
    let mut scene = scene(3);
    scene.store(&[0, 1]);
    change(&mut scene, Request);
    change(&mut scene, Cancel);
    assert!(!is_removed(&mut scene) && !is_draining(&scene));

    for operator_first in [true, false] {
        if operator_first {
            operator_drains(&mut scene, true);
        }
        change(&mut scene, Request);
        if !operator_first {
            operator_drains(&mut scene, true);
        }
        change(&mut scene, Cancel);
        assert!(is_draining(&scene));
        change(&mut scene, Request);
        operator_drains(&mut scene, false);
        assert!(
            !is_removed(&mut scene) && !is_draining(&scene),
            "the operator has cancelled"
        );
    }
}

#[test]
fn cancelling_neither_forgives_failed_audits_nor_ends_their_drain() {
    let mut scene = scene(3);
    let places = [0; 3].map(|_| scene.store(&[0, 1]));
    fail_audit(&mut scene, places[0]);
    fail_audit(&mut scene, places[1]);
    change(&mut scene, Request);
    change(&mut scene, Cancel);
    change(&mut scene, Request);
    fail_audit(&mut scene, places[2]);
    change(&mut scene, Cancel);
    assert!(is_draining(&scene));
}

#[test]
fn departures_need_format_level_7() {
    let mut scene = Scene::new(class(1, 0), &["", ""]);
    let (vendor, change) = (scene.vendors[0], Request);
    scene.world.refused(&Command::ChangeDeparture { vendor, change });
}

#[test]
fn earnings_are_the_vendors_own_accounts_in_bounded_pages() {
    let mut scene = scene(3);
    settle(&mut scene.world, DAY);
    let mut request = registration("paid", "", vec![device(0, HDD, 1 << 30)]);
    request.characteristics.price = 1_000_000_000_000_000;
    let Reply::Vendor(vendor) = scene.world.decide(&Command::RegisterVendor(request)) else {
        panic!("not registered");
    };
    scene.vendors.push(vendor);
    scene.store(&[0, 3]);
    // Only the wall clock leaps, so that no account is old enough to be forgotten.
    for day in 1..=520 {
        scene.world.pass(1000);
        settle(&mut scene.world, DAY + day * DAY_MS);
    }
    let (mut earned, mut pages, mut next) = (Vec::new(), 0, Some(WallTime(0)));
    while let Some(from) = next {
        let page = ledger::earnings(&scene.world.rows, vendor, from).unwrap();
        earned.extend(page.accounts.iter().map(|(_, amount)| u128::from(*amount)));
        (pages, next) = (pages + 1, page.next);
    }
    let owed = |row: &ClosedPeriodRow| row.held.iter().map(|held| amount(held.byte_ms, row.price)).sum();
    let (settled, open) = accounts(&scene.world.rows);
    let all = [settled, open].concat();
    let expected: Vec<u128> = all.iter().filter(|row| row.vendor == vendor).map(owed).collect();
    assert!(pages > 1 && expected[0] > 0, "{pages} pages, {expected:?}");
    assert_eq!(earned, expected);
}
