//! What follows from audits: for the copy, for the vendor, and for honest vendors nothing; and which copies are audited.

use crate::scene::{Scene, raise_to};
use crate::support::class;
use std::collections::BTreeSet;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::Command;
use ullage_model::fat::audit::{AUDITS_LEVEL, DISTRUST_POINTS};
use ullage_model::fat::rows::AuditOutcome::{self, CannotTell, NoPart, Offline, Passed, Slow, Wrong};
use ullage_model::fat::rows::{Audits, ChunkLocation, CopyState, Health, StandingRow};
use ullage_model::fat::{keys, query};
use ullage_model::ids::{ChunkId, CopyId, LeaseId, VendorId};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::store::{Change, Column, Read as _};

fn scene(vendors: usize) -> Scene {
    let mut scene = Scene::new(class(2, 0), &vec![""; vendors]);
    raise_to(&mut scene.world, FORMAT_LEVEL);
    scene.survey();
    scene
}

fn audited(vendor: VendorId, copy: CopyId, outcome: AuditOutcome) -> Command {
    Command::NoteAudit {
        vendor,
        copy,
        outcome,
    }
}

/// The vendor of this number is audited for a copy that it has.
fn audit(scene: &mut Scene, at: usize, place: ChunkLocation, outcome: AuditOutcome) {
    let command = audited(scene.vendors[at], scene.copy(place, at), outcome);
    assert_eq!(scene.world.decide(&command), Reply::Done);
}

fn standing(scene: &Scene, at: usize) -> StandingRow {
    query::standing(&scene.world.rows, scene.vendors[at]).unwrap()
}

fn is_drained(scene: &Scene, at: usize) -> bool {
    let plan = query::vendor_plan(&scene.world.rows, scene.vendors[at]).unwrap();
    plan.drain.is_some()
}

fn state(scene: &Scene, at: usize, place: ChunkLocation) -> Option<CopyState> {
    let chunk = scene.chunk(place).row;
    let mut copies = chunk.copies.iter();
    let found = copies.find(|copy| copy.vendor == scene.vendors[at]);
    found.map(|copy| copy.state)
}

#[test]
fn what_a_vendor_cannot_show_is_made_again_elsewhere_and_the_third_time_it_is_emptied() {
    let mut scene = scene(4);
    let places = [0; 4].map(|_| scene.store(&[0, 1]));
    for (number, place) in places.iter().take(3).enumerate() {
        assert!(!is_drained(&scene, 0), "after {number} wrong answers");
        audit(&mut scene, 0, *place, Wrong);
        assert_eq!(state(&scene, 0, *place), Some(CopyState::Damaged));
        assert_eq!(scene.health(*place), Health::Last);
        assert!(matches!(scene.give(*place), Some(2 | 3)));
        assert_eq!(scene.health(*place), Health::Full);
    }
    let failed = standing(&scene, 0);
    assert!(is_drained(&scene, 0) && failed.distrusted.is_some(), "{failed:?}");
    assert_eq!((failed.audits.wrong, failed.audits.passed), (3, 0));
    // The fourth copy was not looked at. It goes all the same.
    scene.survey();
    assert!(matches!(scene.give(places[3]), Some(2 | 3)));
    scene.world.erase_all(scene.vendors[0]);
    assert_eq!(scene.world.room(scene.vendors[0]).used, 0);
    assert_eq!(standing(&scene, 1), StandingRow::default());
}

#[test]
fn a_copy_that_the_vendor_is_not_to_have_any_more_counts_for_nothing() {
    let mut scene = scene(3);
    let place = scene.store(&[0, 1]);
    let (vendor, moved) = (scene.vendors[0], scene.copy(place, 0));
    let drain = |drain| Command::DrainVendor {
        vendor,
        drain,
        forced: false,
    };
    assert_eq!(scene.world.decide(&drain(true)), Reply::Done);
    scene.survey();
    assert_eq!(scene.give(place), Some(2));
    for outcome in [Wrong, Slow, CannotTell, Passed] {
        assert_eq!(
            scene.world.decide(&audited(vendor, moved, outcome)),
            Reply::Done,
            "ordered erased"
        );
    }
    scene.world.erase_all(vendor);
    assert_eq!(
        scene.world.decide(&audited(vendor, moved, Wrong)),
        Reply::Done,
        "erased"
    );
    let of_another = audited(vendor, scene.copy(place, 1), Wrong);
    assert_eq!(scene.world.decide(&of_another), Reply::Done);
    assert_eq!(standing(&scene, 0), StandingRow::default());
    assert_eq!(scene.health(place), Health::Full);
}

/// Between two audits of a vendor, in ms.
const EVERY: u64 = 900_000;

/// After how many audits a vendor is distrusted whose every `each`th has this outcome; none within 5000.
fn distrusted_after(each: u32, outcome: AuditOutcome) -> Option<u32> {
    let mut scene = scene(3);
    let place = scene.store(&[0, 1]);
    scene.world.unchecked = true;
    (1..=5000).find(|number| {
        scene.world.pass(EVERY);
        let outcome = if number % each == 0 { outcome } else { Passed };
        audit(&mut scene, 0, place, outcome);
        standing(&scene, 0).distrusted.is_some()
    })
}

#[test]
fn who_fails_now_and_then_stays_and_who_fails_often_does_not() {
    for (each, outcome) in [
        (1000, Wrong),
        (60, Wrong),
        (12, Slow),
        (5, CannotTell),
        (1, Offline),
    ] {
        assert_eq!(
            distrusted_after(each, outcome),
            None,
            "{outcome:?} each {each}th time"
        );
    }
    for (each, outcome, most) in [
        (1, Wrong, 3),
        (10, Wrong, 40),
        (40, Wrong, 400),
        (1, Slow, 12),
        (8, Slow, 400),
        (3, CannotTell, 400),
    ] {
        let after = distrusted_after(each, outcome);
        assert!(
            after.is_some_and(|after| after <= most),
            "{outcome:?} each {each}th time: {after:?}"
        );
    }
}

/// Numbers by chance, the same each time (splitmix64).
fn numbers(mut seed: u64) -> impl FnMut() -> u64 {
    move || {
        seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (seed ^ (seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

/// The first vendor has fifteen copies, and is asked for them as the leader does for `days`. What it does about a copy is up to `says`,
/// which is told the copy's number and that of the audit. When it is distrusted, if it is.
fn asked_for_days(days: u64, mut says: impl FnMut(usize, u64) -> AuditOutcome) -> Option<u64> {
    let mut scene = scene(4);
    let all: Vec<CopyId> = (0..15)
        .map(|_| {
            let place = scene.store(&[0, 1]);
            scene.copy(place, 0)
        })
        .collect();
    scene.world.unchecked = true;
    let (vendor, mut random) = (scene.vendors[0], numbers(3));
    (0..days * 96).find(|number| {
        scene.world.pass(EVERY);
        let rows = &scene.world.rows;
        let owed = query::challenged_copy(rows, vendor).unwrap();
        // One that is known to be damaged stands for others that are missing.
        let drawn = owed.or_else(|| query::random_copy(rows, vendor, &mut random).unwrap());
        let (copy, _) = drawn.unwrap();
        let at = all.iter().position(|known| *known == copy).unwrap();
        let command = audited(vendor, copy, says(at, *number));
        assert_eq!(scene.world.decide(&command), Reply::Done);
        standing(&scene, 0).distrusted.is_some()
    })
}

#[test]
fn excuses_and_silence_spare_nobody_who_lacks_copies() {
    let two_days = Some(2 * 96);
    for excuse in [CannotTell, Slow] {
        let lacks_all = asked_for_days(7, |_, _| excuse);
        assert!(
            lacks_all.is_some() && lacks_all < two_days,
            "{excuse:?}: {lacks_all:?}"
        );
        let lacks_a_fifth = asked_for_days(7, |copy, _| if copy % 5 == 0 { excuse } else { Passed });
        assert!(
            lacks_a_fifth.is_some() && lacks_a_fifth < two_days,
            "{excuse:?}: {lacks_a_fifth:?}"
        );
    }
}

#[test]
fn who_has_its_copies_is_trusted_whatever_happens_to_it() {
    let mut random = numbers(9);
    // It is restarted again and again, and every so often asked just then.
    let restarted = asked_for_days(30, |_, _| {
        if random().is_multiple_of(6) {
            CannotTell
        } else {
            Passed
        }
    });
    assert_eq!(restarted, None);
    // One of its two devices is away for half of each day.
    let away = |copy: usize, number: u64| copy.is_multiple_of(2) && number % 96 < 47;
    let away = asked_for_days(
        60,
        |copy, number| if away(copy, number) { CannotTell } else { Passed },
    );
    assert_eq!(away, None);
    // It is only there at night, and asked just when it goes.
    let night = asked_for_days(30, |_, number| match number % 96 {
        0 => CannotTell,
        1..60 => Offline,
        _ => Passed,
    });
    assert_eq!(night, None);
}

#[test]
fn a_copy_that_is_reported_lost_instead_of_shown_is_not_asked_for_any_more() {
    let mut scene = scene(4);
    let place = scene.store(&[0, 1]);
    let copy = scene.copy(place, 0);
    let owed = |scene: &Scene| query::challenged_copy(&scene.world.rows, scene.vendors[0]).unwrap();
    audit(&mut scene, 0, place, CannotTell);
    assert_eq!(owed(&scene).map(|(copy, _)| copy), Some(copy));
    audit(&mut scene, 0, place, CannotTell);
    let excused = standing(&scene, 0).points;
    scene.damage(place, 0);
    assert_eq!(owed(&scene), None);
    let after = standing(&scene, 0);
    assert!(
        after.points > excused && after.points < DISTRUST_POINTS / 8,
        "{after:?}"
    );
    // What nobody had asked for costs nothing.
    let other = scene.store(&[0, 1]);
    scene.damage(other, 0);
    assert_eq!(standing(&scene, 0), after);
}

#[test]
fn who_takes_no_part_is_known_by_that_until_it_does() {
    let mut scene = scene(3);
    let place = scene.store(&[0, 1]);
    audit(&mut scene, 0, place, NoPart);
    let first = standing(&scene, 0);
    assert!(
        first.no_part.is_some() && first.audits == Audits::default(),
        "{first:?}"
    );
    scene.world.pass(EVERY);
    audit(&mut scene, 0, place, NoPart);
    assert_eq!(standing(&scene, 0), first);
    audit(&mut scene, 0, place, Passed);
    assert_eq!(standing(&scene, 0).no_part, None);
}

#[test]
fn a_vendor_that_a_class_needs_is_kept_until_there_is_another_and_an_operator_may_trust_it_again() {
    let mut scene = scene(2);
    let place = scene.store(&[0, 1]);
    (0..12).for_each(|_| audit(&mut scene, 0, place, Slow));
    assert!(standing(&scene, 0).distrusted.is_some() && !is_drained(&scene, 0));
    let another = scene.world.vendor("another", "", 64 << 20);
    scene.vendors.push(another);
    audit(&mut scene, 0, place, Passed);
    assert!(
        is_drained(&scene, 0),
        "one good answer does not make it trustworthy"
    );
    let keep = Command::DrainVendor {
        vendor: scene.vendors[0],
        drain: false,
        forced: false,
    };
    assert_eq!(scene.world.decide(&keep), Reply::Done);
    audit(&mut scene, 0, place, Slow);
    let forgiven = standing(&scene, 0);
    assert!(
        !is_drained(&scene, 0) && forgiven.distrusted.is_none(),
        "{forgiven:?}"
    );
    assert_eq!(forgiven.audits.slow, 13, "what was counted stays");
}

#[test]
fn before_the_level_has_risen_and_of_who_was_shut_out_nothing_is_noted() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let place = scene.store(&[0, 1]);
    let command = audited(scene.vendors[0], scene.copy(place, 0), Wrong);
    raise_to(&mut scene.world, AUDITS_LEVEL - 1);
    assert!(matches!(scene.world.refused(&command), Rejection::Invalid(_)));
    raise_to(&mut scene.world, AUDITS_LEVEL);
    let vendor = scene.vendors[0];
    assert_eq!(scene.world.decide(&Command::RevokeVendor { vendor }), Reply::Done);
    scene.world.refused(&command);
    scene
        .world
        .refused(&audited(VendorId(99), CopyId::default(), Passed));
}

#[test]
fn every_copy_of_a_vendor_and_no_other_s_can_be_audited() {
    let mut scene = scene(3);
    let mut expected = BTreeSet::new();
    for number in 0..14 {
        let place = scene.store(&[0, 1 + number % 2]);
        expected.insert(scene.copy(place, 0));
    }
    let mut random = numbers(7);
    let rows = &scene.world.rows;
    let mut found = BTreeSet::new();
    for _ in 0..500 {
        let drawn = query::random_copy(rows, scene.vendors[0], &mut random).unwrap();
        let (copy, chunk) = drawn.unwrap();
        assert_eq!(copy.chunk, chunk.chunk);
        found.insert(copy);
    }
    assert_eq!(found, expected);
    let empty = scene.world.vendor("empty", "", 64 << 20);
    assert_eq!(
        query::random_copy(&scene.world.rows, empty, &mut random).unwrap(),
        None
    );
}

/// Of a thousand copies drawn, how many are of each lease. The vendor has so many copies under each, and no others.
fn drawn(leases: &[(u64, u32)]) -> Vec<usize> {
    let mut scene = scene(2);
    let (vendor, place) = (scene.vendors[0], scene.store(&[0, 1]));
    let key = keys::copy(vendor, scene.copy(place, 0));
    let value = scene.world.rows.get(Column::Copies, &key).unwrap();
    let change = |key, value| Change {
        column: Column::Copies,
        key,
        value,
    };
    scene.world.rows.apply([change(key, None)]);
    for (lease, copies) in leases {
        let lease = LeaseId(*lease);
        let copy = |counter| CopyId {
            chunk: ChunkId { lease, counter },
            lease,
        };
        let changes = (0..*copies).map(|counter| change(keys::copy(vendor, copy(counter)), value.clone()));
        scene.world.rows.apply(changes);
    }
    let mut random = numbers(11);
    let mut found = vec![0; leases.len()];
    for _ in 0..1000 {
        let (copy, _) = query::random_copy(&scene.world.rows, vendor, &mut random)
            .unwrap()
            .unwrap();
        let at = leases.iter().position(|(lease, _)| LeaseId(*lease) == copy.lease);
        found[at.unwrap()] += 1;
    }
    found
}

#[test]
fn copies_are_drawn_evenly_however_their_leases_are_numbered() {
    // One copy far behind all others; and one of the epoch after a restore.
    for last in [1005, 1 << 48 | 70_000] {
        let found = drawn(&[(5, 20_000), (last, 1)]);
        assert!(found[1] <= 2, "{found:?}");
    }
    let leases = [(3, 400), (4, 10), (60, 100), (61, 100), (900, 300), (5000, 90)];
    let found = drawn(&leases);
    for ((_, copies), found) in leases.iter().zip(&found) {
        // Of a thousand, so many are expected: four standard deviations around them.
        let (expected, most) = (f64::from(*copies), 4.0 * f64::from(*copies).sqrt());
        assert!((*found as f64 - expected).abs() <= most, "{leases:?}: {found}");
    }
}
