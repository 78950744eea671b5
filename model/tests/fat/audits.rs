//! How audit results affect the copy and the vendor, that they never harm honest vendors, and how copies are
//! picked for audits.

use crate::fixture::{ClusterFixture, raise_to};
use crate::support::class;
use std::collections::BTreeSet;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::Command;
use ullage_model::fat::audit::DISTRUST_POINTS;
use ullage_model::fat::rows::AuditOutcome::{self, Inconclusive, NoPart, Offline, Passed, Slow, Wrong};
use ullage_model::fat::rows::{Audits, ChunkLocation, CopyState, Health, StandingRow};
use ullage_model::fat::{keys, query};
use ullage_model::ids::{ChunkId, CopyId, LeaseId, VendorId};
use ullage_model::levels::AUDITS_LEVEL;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::store::{Change, Column, Read as _};

fn fixture(vendors: usize) -> ClusterFixture {
    let mut fixture = ClusterFixture::new(class(2, 0), &vec![""; vendors]);
    raise_to(&mut fixture.world, FORMAT_LEVEL);
    fixture.run_scans();
    fixture
}

fn note_audit(vendor: VendorId, copy: CopyId, outcome: AuditOutcome) -> Command {
    Command::NoteAudit {
        vendor,
        copy,
        outcome,
    }
}

/// Records an audit of the copy that vendor number `at` has of the chunk at `place`.
fn audit(fixture: &mut ClusterFixture, at: usize, place: ChunkLocation, outcome: AuditOutcome) {
    let command = note_audit(fixture.vendors[at], fixture.copy(place, at), outcome);
    assert_eq!(fixture.world.decide(&command), Reply::Done);
}

fn standing(fixture: &ClusterFixture, at: usize) -> StandingRow {
    query::standing(&fixture.world.rows, fixture.vendors[at]).unwrap()
}

fn is_drained(fixture: &ClusterFixture, at: usize) -> bool {
    let plan = query::vendor_plan(&fixture.world.rows, fixture.vendors[at]).unwrap();
    plan.drain.is_some()
}

fn state(fixture: &ClusterFixture, at: usize, place: ChunkLocation) -> Option<CopyState> {
    let chunk = fixture.chunk(place).row;
    let mut copies = chunk.copies.iter();
    let found = copies.find(|copy| copy.vendor == fixture.vendors[at]);
    found.map(|copy| copy.state)
}

#[test]
fn failed_audit_triggers_repair_and_third_failure_drains_the_vendor() {
    let mut fixture = fixture(4);
    let places = [0; 4].map(|_| fixture.store(&[0, 1]));
    for (number, place) in places.iter().take(3).enumerate() {
        assert!(
            !is_drained(&fixture, 0),
            "drained after only {number} wrong proofs"
        );
        audit(&mut fixture, 0, *place, Wrong);
        assert_eq!(state(&fixture, 0, *place), Some(CopyState::Damaged));
        assert_eq!(fixture.health(*place), Health::Last);
        assert!(matches!(fixture.replicate(*place), Some(2 | 3)));
        assert_eq!(fixture.health(*place), Health::Full);
    }
    let failed = standing(&fixture, 0);
    assert!(
        is_drained(&fixture, 0) && failed.distrusted.is_some(),
        "{failed:?}"
    );
    assert_eq!((failed.audits.wrong, failed.audits.passed), (3, 0));
    // The fourth copy was never audited, but it is moved too.
    fixture.run_scans();
    assert!(matches!(fixture.replicate(places[3]), Some(2 | 3)));
    fixture.world.acknowledge_deletions(fixture.vendors[0]);
    assert_eq!(fixture.world.space(fixture.vendors[0]).used, 0);
    assert_eq!(standing(&fixture, 1), StandingRow::default());
}

#[test]
fn ignores_audit_of_a_copy_that_the_vendor_no_longer_has_to_store() {
    let mut fixture = fixture(3);
    let place = fixture.store(&[0, 1]);
    let (vendor, moved) = (fixture.vendors[0], fixture.copy(place, 0));
    let drain = |drain| Command::DrainVendor {
        vendor,
        drain,
        forced: false,
    };
    assert_eq!(fixture.world.decide(&drain(true)), Reply::Done);
    fixture.run_scans();
    assert_eq!(fixture.replicate(place), Some(2));
    for outcome in [Wrong, Slow, Inconclusive, Passed] {
        assert_eq!(
            fixture.world.decide(&note_audit(vendor, moved, outcome)),
            Reply::Done,
            "the copy's deletion has been ordered"
        );
    }
    fixture.world.acknowledge_deletions(vendor);
    assert_eq!(
        fixture.world.decide(&note_audit(vendor, moved, Wrong)),
        Reply::Done,
        "the copy has been deleted"
    );
    let other_vendors_copy = note_audit(vendor, fixture.copy(place, 1), Wrong);
    assert_eq!(fixture.world.decide(&other_vendors_copy), Reply::Done);
    assert_eq!(standing(&fixture, 0), StandingRow::default());
    assert_eq!(fixture.health(place), Health::Full);
}

/// Time between two audits of a vendor, in milliseconds.
const AUDIT_INTERVAL_MS: u64 = 900_000;

/// Returns the number of audits after which a vendor is distrusted if one in every `period` audits has
/// `outcome`, or `None` if it is still trusted after 5000.
fn distrusted_after(period: u32, outcome: AuditOutcome) -> Option<u32> {
    let mut fixture = fixture(3);
    let place = fixture.store(&[0, 1]);
    fixture.world.skip_invariants = true;
    (1..=5000).find(|number| {
        fixture.world.advance_time(AUDIT_INTERVAL_MS);
        let outcome = if number % period == 0 { outcome } else { Passed };
        audit(&mut fixture, 0, place, outcome);
        standing(&fixture, 0).distrusted.is_some()
    })
}

#[test]
fn occasional_audit_failures_are_tolerated_but_frequent_ones_are_not() {
    for (period, outcome) in [
        (1000, Wrong),
        (60, Wrong),
        (12, Slow),
        (5, Inconclusive),
        (1, Offline),
    ] {
        assert_eq!(
            distrusted_after(period, outcome),
            None,
            "{outcome:?} in one of every {period} audits"
        );
    }
    for (period, outcome, max_audits) in [
        (1, Wrong, 3),
        (10, Wrong, 40),
        (40, Wrong, 400),
        (1, Slow, 12),
        (8, Slow, 400),
        (3, Inconclusive, 400),
    ] {
        let after = distrusted_after(period, outcome);
        assert!(
            after.is_some_and(|after| after <= max_audits),
            "{outcome:?} in one of every {period} audits: distrusted after {after:?}"
        );
    }
}

/// Returns a deterministic random number generator (SplitMix64).
fn random_numbers(mut seed: u64) -> impl FnMut() -> u64 {
    move || {
        seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (seed ^ (seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

/// Gives the first vendor 15 copies and audits them for `days`, as the leader would. `outcome_of` is called
/// with the number of the copy and the number of the audit. Returns the number of the audit at which the
/// vendor becomes distrusted, if it does.
fn audit_for_days(days: u64, mut outcome_of: impl FnMut(usize, u64) -> AuditOutcome) -> Option<u64> {
    let mut fixture = fixture(4);
    let all: Vec<CopyId> = (0..15)
        .map(|_| {
            let place = fixture.store(&[0, 1]);
            fixture.copy(place, 0)
        })
        .collect();
    fixture.world.skip_invariants = true;
    let (vendor, mut random) = (fixture.vendors[0], random_numbers(3));
    (0..days * 96).find(|number| {
        fixture.world.advance_time(AUDIT_INTERVAL_MS);
        let rows = &fixture.world.rows;
        let owed = query::challenged_copy(rows, vendor).unwrap();
        // A copy that is known to be damaged stands in for other missing copies.
        let picked = owed.or_else(|| query::random_copy(rows, vendor, &mut random).unwrap());
        let (copy, _) = picked.unwrap();
        let at = all.iter().position(|known| *known == copy).unwrap();
        let command = note_audit(vendor, copy, outcome_of(at, *number));
        assert_eq!(fixture.world.decide(&command), Reply::Done);
        standing(&fixture, 0).distrusted.is_some()
    })
}

#[test]
fn inconclusive_or_slow_responses_do_not_protect_a_vendor_with_missing_copies() {
    let two_days = Some(2 * 96);
    for outcome in [Inconclusive, Slow] {
        let lacks_all = audit_for_days(7, |_, _| outcome);
        assert!(
            lacks_all.is_some() && lacks_all < two_days,
            "{outcome:?}: {lacks_all:?}"
        );
        let lacks_a_fifth = audit_for_days(7, |copy, _| if copy % 5 == 0 { outcome } else { Passed });
        assert!(
            lacks_a_fifth.is_some() && lacks_a_fifth < two_days,
            "{outcome:?}: {lacks_a_fifth:?}"
        );
    }
}

#[test]
fn vendor_with_all_its_copies_stays_trusted_despite_outages() {
    let mut random = random_numbers(9);
    // The vendor restarts frequently, and some audits coincide with a restart.
    let restarted = audit_for_days(30, |_, _| {
        if random().is_multiple_of(6) {
            Inconclusive
        } else {
            Passed
        }
    });
    assert_eq!(restarted, None);
    // One of the vendor's two devices is offline for half of each day.
    let device_offline = |copy: usize, number: u64| copy.is_multiple_of(2) && number % 96 < 47;
    let device_offline = audit_for_days(60, |copy, number| {
        if device_offline(copy, number) {
            Inconclusive
        } else {
            Passed
        }
    });
    assert_eq!(device_offline, None);
    // The vendor is online only at night, and is audited just as it goes offline.
    let night = audit_for_days(30, |_, number| match number % 96 {
        0 => Inconclusive,
        1..60 => Offline,
        _ => Passed,
    });
    assert_eq!(night, None);
}

#[test]
fn copy_reported_as_damaged_is_not_audited_again() {
    let mut fixture = fixture(4);
    let place = fixture.store(&[0, 1]);
    let copy = fixture.copy(place, 0);
    let owed =
        |fixture: &ClusterFixture| query::challenged_copy(&fixture.world.rows, fixture.vendors[0]).unwrap();
    audit(&mut fixture, 0, place, Inconclusive);
    assert_eq!(owed(&fixture).map(|(copy, _)| copy), Some(copy));
    audit(&mut fixture, 0, place, Inconclusive);
    let points_before = standing(&fixture, 0).points;
    fixture.damage(place, 0);
    assert_eq!(owed(&fixture), None);
    let after = standing(&fixture, 0);
    assert!(
        after.points > points_before && after.points < DISTRUST_POINTS / 8,
        "{after:?}"
    );
    // Reporting a copy that is not being audited carries no penalty.
    let other = fixture.store(&[0, 1]);
    fixture.damage(other, 0);
    assert_eq!(standing(&fixture, 0), after);
}

#[test]
fn vendor_is_marked_unauditable_until_it_passes_an_audit() {
    let mut fixture = fixture(3);
    let place = fixture.store(&[0, 1]);
    audit(&mut fixture, 0, place, NoPart);
    let first = standing(&fixture, 0);
    assert!(
        first.no_part.is_some() && first.audits == Audits::default(),
        "{first:?}"
    );
    fixture.world.advance_time(AUDIT_INTERVAL_MS);
    audit(&mut fixture, 0, place, NoPart);
    assert_eq!(standing(&fixture, 0), first);
    audit(&mut fixture, 0, place, Passed);
    assert_eq!(standing(&fixture, 0).no_part, None);
}

#[test]
fn distrusted_vendor_is_drained_once_replaceable_and_operator_can_trust_it_again() {
    let mut fixture = fixture(2);
    let place = fixture.store(&[0, 1]);
    (0..12).for_each(|_| audit(&mut fixture, 0, place, Slow));
    assert!(standing(&fixture, 0).distrusted.is_some() && !is_drained(&fixture, 0));
    let another = fixture.world.vendor("another", "", 64 << 20);
    fixture.vendors.push(another);
    audit(&mut fixture, 0, place, Passed);
    assert!(is_drained(&fixture, 0), "one passed audit must not restore trust");
    let keep = Command::DrainVendor {
        vendor: fixture.vendors[0],
        drain: false,
        forced: false,
    };
    assert_eq!(fixture.world.decide(&keep), Reply::Done);
    audit(&mut fixture, 0, place, Slow);
    let forgiven = standing(&fixture, 0);
    assert!(
        !is_drained(&fixture, 0) && forgiven.distrusted.is_none(),
        "{forgiven:?}"
    );
    assert_eq!(forgiven.audits.slow, 13, "the audit counts must be kept");
}

#[test]
fn rejects_audit_results_below_format_level_and_for_revoked_or_unknown_vendors() {
    let mut fixture = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let place = fixture.store(&[0, 1]);
    let command = note_audit(fixture.vendors[0], fixture.copy(place, 0), Wrong);
    raise_to(&mut fixture.world, AUDITS_LEVEL - 1);
    assert!(matches!(fixture.world.rejected(&command), Rejection::Invalid(_)));
    raise_to(&mut fixture.world, AUDITS_LEVEL);
    let vendor = fixture.vendors[0];
    assert_eq!(
        fixture.world.decide(&Command::RevokeVendor { vendor }),
        Reply::Done
    );
    fixture.world.rejected(&command);
    fixture
        .world
        .rejected(&note_audit(VendorId(99), CopyId::default(), Passed));
}

#[test]
fn audits_can_pick_every_copy_of_a_vendor_and_no_others() {
    let mut fixture = fixture(3);
    let mut expected = BTreeSet::new();
    for number in 0..14 {
        let place = fixture.store(&[0, 1 + number % 2]);
        expected.insert(fixture.copy(place, 0));
    }
    let mut random = random_numbers(7);
    let rows = &fixture.world.rows;
    let mut found = BTreeSet::new();
    for _ in 0..500 {
        let picked = query::random_copy(rows, fixture.vendors[0], &mut random).unwrap();
        let (copy, chunk) = picked.unwrap();
        assert_eq!(copy.chunk, chunk.chunk);
        found.insert(copy);
    }
    assert_eq!(found, expected);
    let empty = fixture.world.vendor("empty", "", 64 << 20);
    assert_eq!(
        query::random_copy(&fixture.world.rows, empty, &mut random).unwrap(),
        None
    );
}

/// Gives a vendor only the copies in `leases`, as pairs of lease id and number of copies. Picks 1000 copies
/// at random, and returns how many belong to each lease.
fn count_picks(leases: &[(u64, u32)]) -> Vec<usize> {
    let mut fixture = fixture(2);
    let (vendor, place) = (fixture.vendors[0], fixture.store(&[0, 1]));
    let key = keys::copy(vendor, fixture.copy(place, 0));
    let value = fixture.world.rows.get(Column::Copies, &key).unwrap();
    let change = |key, value| Change {
        column: Column::Copies,
        key,
        value,
    };
    fixture.world.rows.apply([change(key, None)]);
    for (lease, copies) in leases {
        let lease = LeaseId(*lease);
        let copy = |counter| CopyId {
            chunk: ChunkId { lease, counter },
            lease,
        };
        let changes = (0..*copies).map(|counter| change(keys::copy(vendor, copy(counter)), value.clone()));
        fixture.world.rows.apply(changes);
    }
    let mut random = random_numbers(11);
    let mut found = vec![0; leases.len()];
    for _ in 0..1000 {
        let (copy, _) = query::random_copy(&fixture.world.rows, vendor, &mut random)
            .unwrap()
            .unwrap();
        let at = leases.iter().position(|(lease, _)| LeaseId(*lease) == copy.lease);
        found[at.unwrap()] += 1;
    }
    found
}

#[test]
fn copies_are_picked_uniformly_regardless_of_lease_ids() {
    // A single copy has a much higher lease id than all others: once in the same epoch, and once in the epoch
    // after a restore.
    for last in [1005, 1 << 48 | 70_000] {
        let found = count_picks(&[(5, 20_000), (last, 1)]);
        assert!(found[1] <= 2, "{found:?}");
    }
    let leases = [(3, 400), (4, 10), (60, 100), (61, 100), (900, 300), (5000, 90)];
    let found = count_picks(&leases);
    for ((_, copies), found) in leases.iter().zip(&found) {
        // There are 1000 copies and 1000 picks, so the expected count is the number of copies. Allow four
        // standard deviations.
        let (expected, tolerance) = (f64::from(*copies), 4.0 * f64::from(*copies).sqrt());
        assert!(
            (*found as f64 - expected).abs() <= tolerance,
            "{leases:?}: {found}"
        );
    }
}
