//! Vendors that leave at their owners' request, and the query for one vendor's earnings.

use crate::fixture::{ClusterFixture, raise_to};
use crate::ledgers::{DAY, settle};
use crate::support::ledger::ledger_periods;
use crate::support::{HDD, class, device, registration};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::departure;
use ullage_model::fat::departure::DepartureChange::{self, Advance, Cancel, Replace, Request};
use ullage_model::fat::ledger::{DAY_MS, amount};
use ullage_model::fat::rows::{
    AuditOutcome, ChunkLocation, ClosedPeriodRow, DiskLocation, Health, VendorState,
};
use ullage_model::fat::{ledger, query};
use ullage_model::levels::{DEPARTURE_LEVEL, DISKS_LEVEL};
use ullage_model::reply::Reply;

fn fixture(vendors: usize) -> ClusterFixture {
    let mut fixture = ClusterFixture::new(class(2, 0), &vec![""; vendors]);
    raise_to(&mut fixture.world, DEPARTURE_LEVEL);
    fixture.run_scans();
    fixture
}

/// Applies `change` to the departure of the first vendor.
fn change(fixture: &mut ClusterFixture, change: DepartureChange) {
    let vendor = fixture.vendors[0];
    assert_eq!(
        fixture.world.decide(&Command::ChangeDeparture { vendor, change }),
        Reply::Done
    );
    fixture.run_scans();
}

fn operator_drains(fixture: &mut ClusterFixture, drain: bool) {
    let (vendor, forced) = (fixture.vendors[0], false);
    assert_eq!(
        fixture.world.decide(&Command::DrainVendor {
            vendor,
            drain,
            forced
        }),
        Reply::Done
    );
}

fn fail_audit(fixture: &mut ClusterFixture, place: ChunkLocation) {
    let (vendor, copy, outcome) = (fixture.vendors[0], fixture.copy(place, 0), AuditOutcome::Wrong);
    assert_eq!(
        fixture.world.decide(&Command::NoteAudit {
            vendor,
            copy,
            outcome
        }),
        Reply::Done
    );
}

fn is_draining(fixture: &ClusterFixture) -> bool {
    let plan = query::vendor_plan(&fixture.world.rows, fixture.vendors[0]).unwrap();
    plan.drain.is_some()
}

fn is_removed(fixture: &mut ClusterFixture) -> bool {
    change(fixture, Advance);
    let row = query::vendor(&fixture.world.rows, fixture.vendors[0]).unwrap();
    row.unwrap().state == VendorState::Revoked
}

fn return_leases(fixture: &mut ClusterFixture) {
    for row in query::session_leases(&fixture.world.rows, fixture.session).unwrap() {
        let command = SessionCommand::ReturnLease { lease: row.lease };
        assert_eq!(fixture.world.submit(fixture.session, command), Reply::Done);
    }
}

#[test]
fn vendor_is_removed_only_when_its_copies_are_replaced_and_deleted() {
    let mut fixture = fixture(2);
    let place = fixture.store(&[0, 1]);
    change(&mut fixture, Request);
    assert!(
        !is_removed(&mut fixture) && !is_draining(&fixture),
        "the class needs the vendor"
    );

    let replacement = fixture.world.vendor("replacement", "", 64 << 20);
    fixture.vendors.push(replacement);
    assert!(!is_removed(&mut fixture) && is_draining(&fixture));
    assert!(!is_removed(&mut fixture), "the vendor still has a copy");
    assert_eq!(fixture.replicate(place), Some(2));
    return_leases(&mut fixture);
    fixture.world.confirm_closes(fixture.vendors[0]);
    assert!(!is_removed(&mut fixture), "the vendor has not deleted its copy");
    fixture.world.acknowledge_deletions(fixture.vendors[0]);
    assert!(is_removed(&mut fixture));
    assert_eq!(fixture.health(place), Health::Full);
    assert!(departure::pending(&fixture.world.rows).unwrap().is_empty());
}

#[test]
fn only_a_new_disk_replaces_an_offline_one_which_stays_while_it_has_a_copy() {
    let mount = |fixture: &mut ClusterFixture, name: &str, path: &str| {
        let mut request = registration(name, "", vec![device(1, HDD, 64 << 20)]);
        request.characteristics.location = DiskLocation { machine: "m", path }.in_rack("");
        let Reply::Vendor(vendor) = fixture.world.decide(&Command::RegisterVendor(request)) else {
            panic!("{name} was rejected");
        };
        if !fixture.vendors.contains(&vendor) {
            fixture.vendors.push(vendor);
        }
        fixture.run_scans();
    };
    let advance = |fixture: &mut ClusterFixture| {
        change(fixture, Replace);
        query::vendor(&fixture.world.rows, fixture.vendors[0])
            .unwrap()
            .unwrap()
            .state
    };
    let fixture = &mut fixture(0);
    raise_to(&mut fixture.world, DISKS_LEVEL);
    mount(fixture, "old", "/a");
    mount(fixture, "other", "/b");
    let place = fixture.store(&[0, 1]);
    return_leases(fixture);

    fixture.set_vendor_state(0, VendorState::Stale);
    mount(fixture, "other", "/a");
    assert_eq!(advance(fixture), VendorState::Stale, "half of a swap");
    mount(fixture, "other", "/b");
    mount(fixture, "new", "/a");
    mount(fixture, "old", "/c");
    fixture.set_vendor_state(0, VendorState::Stale);
    assert_eq!(advance(fixture), VendorState::Stale, "it has returned since");

    mount(fixture, "newer", "/c");
    assert_eq!([advance(fixture), advance(fixture)], [VendorState::Dead; 2]);
    assert!(fixture.replicate(place).is_some());
    assert_eq!(advance(fixture), VendorState::Revoked);
}

#[test]
fn dead_vendor_leaves_without_confirming_but_not_while_a_lease_is_open() {
    let mut fixture = fixture(3);
    let place = fixture.store(&[0, 1]);
    change(&mut fixture, Request);
    fixture.set_vendor_state(0, VendorState::Dead);
    assert!(!is_removed(&mut fixture));
    assert_eq!(fixture.replicate(place), Some(2));
    assert!(
        !is_removed(&mut fixture),
        "a gateway can still commit a copy there"
    );
    return_leases(&mut fixture);
    assert!(is_removed(&mut fixture));
}

#[test]
fn owner_can_cancel_only_a_drain_that_the_owner_started() {
    let mut fixture = fixture(3);
    fixture.store(&[0, 1]);
    change(&mut fixture, Request);
    change(&mut fixture, Cancel);
    assert!(!is_removed(&mut fixture) && !is_draining(&fixture));

    for operator_first in [true, false] {
        if operator_first {
            operator_drains(&mut fixture, true);
        }
        change(&mut fixture, Request);
        if !operator_first {
            operator_drains(&mut fixture, true);
        }
        change(&mut fixture, Cancel);
        assert!(is_draining(&fixture));
        change(&mut fixture, Request);
        operator_drains(&mut fixture, false);
        assert!(
            !is_removed(&mut fixture) && !is_draining(&fixture),
            "the operator has cancelled the departure"
        );
    }
}

#[test]
fn cancelling_neither_forgives_failed_audits_nor_ends_their_drain() {
    let mut fixture = fixture(3);
    let places = [0; 3].map(|_| fixture.store(&[0, 1]));
    fail_audit(&mut fixture, places[0]);
    fail_audit(&mut fixture, places[1]);
    change(&mut fixture, Request);
    change(&mut fixture, Cancel);
    change(&mut fixture, Request);
    fail_audit(&mut fixture, places[2]);
    change(&mut fixture, Cancel);
    assert!(is_draining(&fixture));
}

#[test]
fn departures_need_format_level_7() {
    let mut fixture = ClusterFixture::new(class(1, 0), &["", ""]);
    let (vendor, change) = (fixture.vendors[0], Request);
    fixture
        .world
        .rejected(&Command::ChangeDeparture { vendor, change });
}

#[test]
fn earnings_list_the_vendors_own_ledger_periods_in_bounded_pages() {
    let mut fixture = fixture(3);
    settle(&mut fixture.world, DAY);
    let mut request = registration("paid", "", vec![device(0, HDD, 1 << 30)]);
    request.characteristics.price = 1_000_000_000_000_000;
    let Reply::Vendor(vendor) = fixture.world.decide(&Command::RegisterVendor(request)) else {
        panic!("the vendor was not registered");
    };
    fixture.vendors.push(vendor);
    fixture.store(&[0, 3]);
    // Only the wall clock jumps, so that no ledger period becomes old enough to expire.
    for day in 1..=520 {
        fixture.world.advance_time(1000);
        settle(&mut fixture.world, DAY + day * DAY_MS);
    }
    let (mut earned, mut pages, mut next) = (Vec::new(), 0, Some(WallTime(0)));
    while let Some(from) = next {
        let page = ledger::earnings(&fixture.world.rows, vendor, from).unwrap();
        earned.extend(page.accounts.iter().map(|(_, amount)| u128::from(*amount)));
        (pages, next) = (pages + 1, page.next);
    }
    let owed = |row: &ClosedPeriodRow| row.held.iter().map(|held| amount(held.byte_ms, row.price)).sum();
    let (settled, open) = ledger_periods(&fixture.world.rows);
    let all = [settled, open].concat();
    let expected: Vec<u128> = all.iter().filter(|row| row.vendor == vendor).map(owed).collect();
    assert!(pages > 1 && expected[0] > 0, "{pages} pages, {expected:?}");
    assert_eq!(earned, expected);
}
