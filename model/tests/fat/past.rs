//! What is remembered of what happened to copies. That the copies of any time come back is checked after every command: see
//! `support::past`.

use crate::accounts::{DAY, HOUR, settle};
use crate::scene::{Scene, raise_to};
use crate::support::class;
use crate::support::past::{copies_at, whole};
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::fat::rows::{
    ChunkLocation, CopyState, EventRow, HistorySubject, MoveReason, PlacementChange, PlacementHistoryRow,
    VendorState,
};
use ullage_model::fat::{history, ledger};
use ullage_model::limits::{HISTORY_PAGE_EVENTS, HISTORY_RETENTION_MS, MOVES_KEPT};
use ullage_model::reply::Reply;

/// Two copies of each chunk at three vendors; it is noon.
fn begin() -> Scene {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    raise_to(&mut scene.world, FORMAT_LEVEL);
    settle(&mut scene.world, DAY + 12 * HOUR);
    scene
}

fn kept(scene: &Scene) -> PlacementHistoryRow {
    history::retained(&scene.world.rows).unwrap()
}

fn events(scene: &Scene, of: HistorySubject) -> Vec<EventRow> {
    whole(&scene.world.rows, of).events
}

fn now(scene: &Scene) -> WallTime {
    ledger::now(&scene.world.rows, scene.world.now())
        .unwrap()
        .unwrap()
}

/// A copy is damaged, made again at the vendor that has none, and erased.
fn repair(scene: &mut Scene, place: ChunkLocation) -> (usize, usize) {
    let from = scene.chunk(place).row.copies[0].vendor;
    let from = scene.vendors.iter().position(|it| *it == from).unwrap();
    scene.damage(place, from);
    let to = scene.give(place).unwrap();
    let vendor = scene.vendors[from];
    scene.world.erase_all(vendor);
    (from, to)
}

#[test]
fn every_move_is_remembered_whatever_their_number() {
    let mut scene = begin();
    let place = scene.store(&[0, 1]);
    let of = HistorySubject::Chunk(place);
    let mut moves = Vec::new();
    while moves.len() < HISTORY_PAGE_EVENTS {
        scene.world.pass(1000);
        let (_, to) = repair(&mut scene, place);
        moves.push(scene.vendors[to]);
    }
    let past = whole(&scene.world.rows, of);
    assert_eq!(past.moves.len(), MOVES_KEPT);
    let changes = past.events.iter().rev().flat_map(|event| &event.changes);
    let came = changes.filter_map(|change| match change {
        PlacementChange::Came { vendor, moved, .. } => {
            assert!(matches!(moved, Some((_, MoveReason::Repair))));
            Some(*vendor)
        }
        _ => None,
    });
    assert_eq!(came.collect::<Vec<_>>(), moves);
    assert!(past.events.iter().all(|event| event.at <= now(&scene)));
}

#[test]
fn a_lost_copy_is_told_from_a_damaged_one_and_comes_back() {
    let mut scene = begin();
    let place = scene.store(&[0, 1]);
    let copy = scene.copy(place, 0);
    let vendor = scene.vendors[0];
    let lost = Command::ReportDamaged {
        vendor,
        copies: vec![DamagedCopy { copy, lost: true }],
    };
    assert_eq!(scene.world.decide(&lost), Reply::Done);
    assert_eq!(scene.world.decide(&lost), Reply::Done);
    let found = Command::ReportFound {
        vendor,
        copies: vec![copy],
    };
    assert_eq!(scene.world.decide(&found), Reply::Done);
    let turned = |was, is, lost| {
        vec![PlacementChange::Turned {
            vendor,
            lease: copy.lease,
            was,
            is,
            lost,
        }]
    };
    let changes = events(&scene, HistorySubject::Chunk(place))
        .into_iter()
        .map(|event| event.changes);
    assert_eq!(
        changes.collect::<Vec<_>>(),
        [
            turned(CopyState::Damaged, CopyState::Good, false),
            turned(CopyState::Good, CopyState::Damaged, true)
        ]
    );
}

#[test]
fn what_becomes_of_a_vendor_is_one_event_however_many_copies_it_has() {
    let mut scene = begin();
    let places: Vec<ChunkLocation> = (0..5).map(|_| scene.store(&[0, 1])).collect();
    let vendor = scene.vendors[0];
    let noon = now(&scene);
    scene.world.pass(HOUR);
    scene.turn(0, VendorState::Dead);
    assert_eq!(scene.world.decide(&Command::GiveUpVendor { vendor }), Reply::Done);
    scene.survey();
    let given_up = now(&scene);
    scene.world.pass(HOUR);
    scene.turn(0, VendorState::Healthy);
    scene.survey();
    assert_eq!(kept(&scene).events, 2);
    let name = |place| (vendor, scene.copy(place, 0).lease);
    for place in places {
        let at = |time| copies_at(&scene.world.rows, HistorySubject::Chunk(place), time)[&name(place)];
        assert_eq!(at(noon), CopyState::Good);
        assert_eq!(at(given_up), CopyState::Away);
        assert_eq!(at(now(&scene)), CopyState::Good);
    }
}

#[test]
fn storing_and_deleting_leaves_nothing() {
    let mut scene = begin();
    let place = scene.store(&[0, 1]);
    let blob = place.blob;
    let abandon = SessionCommand::AbandonBlob { blob };
    assert_eq!(scene.world.submit(scene.session, abandon), Reply::Done);
    scene.world.drain();
    for vendor in scene.vendors.clone() {
        scene.world.erase_all(vendor);
    }
    assert_eq!(kept(&scene), PlacementHistoryRow::default());
    assert!(events(&scene, HistorySubject::Chunk(place)).is_empty());
}

#[test]
fn the_past_is_forgotten_from_its_beginning_on() {
    let mut scene = begin();
    let place = scene.store(&[0, 1]);
    repair(&mut scene, place);
    let first = now(&scene);
    let time = scene.world.now();
    assert!(!history::is_due(&scene.world.rows, time.plus(HISTORY_RETENTION_MS)).unwrap());
    scene.world.pass(HISTORY_RETENTION_MS / 2);
    repair(&mut scene, place);
    let before = kept(&scene).events;
    scene.world.pass(HISTORY_RETENTION_MS / 2 + 1);
    assert!(history::is_due(&scene.world.rows, scene.world.now()).unwrap());
    let forget = Command::ForgetPast;
    assert_eq!(scene.world.decide(&forget), Reply::Progress { more: false });
    assert_eq!(kept(&scene).events, before / 2);
    assert_eq!(history::since(&scene.world.rows).unwrap(), Some(first));
    assert_eq!(
        events(&scene, HistorySubject::Chunk(place)).len() as u64,
        kept(&scene).events
    );
    scene.world.pass(HISTORY_RETENTION_MS);
    assert_eq!(scene.world.decide(&forget), Reply::Progress { more: false });
    assert_eq!(kept(&scene).events, 0);
    assert!(!history::is_due(&scene.world.rows, scene.world.now()).unwrap());
    repair(&mut scene, place);
    assert_eq!(history::pages(&scene.world.rows, &[]).unwrap(), []);
}

#[test]
fn a_clock_that_is_wrong_for_a_while_hides_nothing() {
    let mut scene = begin();
    // What is noted after each command goes by clocks that are right.
    scene.world.unchecked = true;
    let place = scene.store(&[0, 1]);
    let of = HistorySubject::Chunk(place);
    let noon = now(&scene);
    let at_noon = copies_at(&scene.world.rows, of, noon);
    scene.world.pass(HOUR);
    repair(&mut scene, place);
    let at_one = copies_at(&scene.world.rows, of, now(&scene));
    assert_ne!(at_noon, at_one);
    for wrong in [DAY + 365 * DAY_MS, DAY - 30 * DAY_MS] {
        scene.world.pass(HOUR);
        let right = now(&scene).0;
        settle(&mut scene.world, wrong);
        repair(&mut scene, place);
        settle(&mut scene.world, right);
        assert_eq!(copies_at(&scene.world.rows, of, noon), at_noon);
        assert_eq!(copies_at(&scene.world.rows, of, WallTime(noon.0 + HOUR)), at_one);
        assert_eq!(history::since(&scene.world.rows).unwrap(), Some(noon));
    }
    // Even the last of them is forgotten in its time.
    scene.world.pass(HISTORY_RETENTION_MS + 1);
    assert_eq!(
        scene.world.decide(&Command::ForgetPast),
        Reply::Progress { more: false }
    );
    let two = WallTime(noon.0 + 2 * HOUR);
    assert_eq!(history::since(&scene.world.rows).unwrap(), Some(two));
}

#[test]
fn below_its_format_level_nothing_is_remembered() {
    let mut scene = Scene::new(class(2, 0), &["", "", ""]);
    let place = scene.store(&[0, 1]);
    repair(&mut scene, place);
    assert_eq!(kept(&scene), PlacementHistoryRow::default());
    assert_eq!(history::since(&scene.world.rows).unwrap(), None);
    assert!(
        scene
            .world
            .refused(&Command::ForgetPast)
            .to_string()
            .contains("format level")
    );
    // What the chunk's row has kept of it is told still.
    raise_to(&mut scene.world, FORMAT_LEVEL);
    settle(&mut scene.world, DAY);
    assert_eq!(
        whole(&scene.world.rows, HistorySubject::Chunk(place)).moves.len(),
        1
    );
}
