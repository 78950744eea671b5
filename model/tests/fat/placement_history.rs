//! The placement history, which records what happened to copies. `support::placement_history` checks after every command
//! that the copies at any earlier time can be reconstructed.

use crate::fixture::{ClusterFixture, raise_to};
use crate::ledgers::{DAY, HOUR, settle};
use crate::support::class;
use crate::support::placement_history::{copies_at, full_history};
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

/// Returns a cluster of three vendors with two copies per chunk. The time is noon.
fn cluster_at_noon() -> ClusterFixture {
    let mut fixture = ClusterFixture::new(class(2, 0), &["", "", ""]);
    raise_to(&mut fixture.world, FORMAT_LEVEL);
    settle(&mut fixture.world, DAY + 12 * HOUR);
    fixture
}

fn history_row(fixture: &ClusterFixture) -> PlacementHistoryRow {
    history::retained(&fixture.world.rows).unwrap()
}

fn events(fixture: &ClusterFixture, of: HistorySubject) -> Vec<EventRow> {
    full_history(&fixture.world.rows, of).events
}

fn now(fixture: &ClusterFixture) -> WallTime {
    ledger::now(&fixture.world.rows, fixture.world.now())
        .unwrap()
        .unwrap()
}

/// Damages a copy, re-replicates it to the vendor that has none, and deletes the damaged copy. Returns the
/// numbers of the old and the new vendor.
fn repair(fixture: &mut ClusterFixture, place: ChunkLocation) -> (usize, usize) {
    let from = fixture.chunk(place).row.copies[0].vendor;
    let from = fixture.vendors.iter().position(|it| *it == from).unwrap();
    fixture.damage(place, from);
    let to = fixture.replicate(place).unwrap();
    let vendor = fixture.vendors[from];
    fixture.world.acknowledge_deletions(vendor);
    (from, to)
}

#[test]
fn records_every_move_however_many_there_are() {
    let mut fixture = cluster_at_noon();
    let place = fixture.store(&[0, 1]);
    let of = HistorySubject::Chunk(place);
    let mut moves = Vec::new();
    while moves.len() < HISTORY_PAGE_EVENTS {
        fixture.world.advance_time(1000);
        let (_, to) = repair(&mut fixture, place);
        moves.push(fixture.vendors[to]);
    }
    let history = full_history(&fixture.world.rows, of);
    assert_eq!(history.moves.len(), MOVES_KEPT);
    let changes = history.events.iter().rev().flat_map(|event| &event.changes);
    let added = changes.filter_map(|change| match change {
        PlacementChange::Came { vendor, moved, .. } => {
            assert!(matches!(moved, Some((_, MoveReason::Repair))));
            Some(*vendor)
        }
        _ => None,
    });
    assert_eq!(added.collect::<Vec<_>>(), moves);
    assert!(history.events.iter().all(|event| event.at <= now(&fixture)));
}

#[test]
fn records_that_a_copy_was_lost_rather_than_damaged_and_that_it_was_found() {
    let mut fixture = cluster_at_noon();
    let place = fixture.store(&[0, 1]);
    let copy = fixture.copy(place, 0);
    let vendor = fixture.vendors[0];
    let lost = Command::ReportDamaged {
        vendor,
        copies: vec![DamagedCopy { copy, lost: true }],
    };
    assert_eq!(fixture.world.decide(&lost), Reply::Done);
    assert_eq!(fixture.world.decide(&lost), Reply::Done);
    let found = Command::ReportFound {
        vendor,
        copies: vec![copy],
    };
    assert_eq!(fixture.world.decide(&found), Reply::Done);
    let state_change = |was, is, lost| {
        vec![PlacementChange::Turned {
            vendor,
            lease: copy.lease,
            was,
            is,
            lost,
        }]
    };
    let changes = events(&fixture, HistorySubject::Chunk(place))
        .into_iter()
        .map(|event| event.changes);
    assert_eq!(
        changes.collect::<Vec<_>>(),
        [
            state_change(CopyState::Damaged, CopyState::Good, false),
            state_change(CopyState::Good, CopyState::Damaged, true)
        ]
    );
}

#[test]
fn vendor_state_change_is_one_event_regardless_of_its_number_of_copies() {
    let mut fixture = cluster_at_noon();
    let places: Vec<ChunkLocation> = (0..5).map(|_| fixture.store(&[0, 1])).collect();
    let vendor = fixture.vendors[0];
    let noon = now(&fixture);
    fixture.world.advance_time(HOUR);
    fixture.set_vendor_state(0, VendorState::Dead);
    assert_eq!(
        fixture.world.decide(&Command::DeclareVendorLost { vendor }),
        Reply::Done
    );
    fixture.run_scans();
    let declared_lost = now(&fixture);
    fixture.world.advance_time(HOUR);
    fixture.set_vendor_state(0, VendorState::Healthy);
    fixture.run_scans();
    assert_eq!(history_row(&fixture).events, 2);
    let name = |place| (vendor, fixture.copy(place, 0).lease);
    for place in places {
        let at = |time| copies_at(&fixture.world.rows, HistorySubject::Chunk(place), time)[&name(place)];
        assert_eq!(at(noon), CopyState::Good);
        assert_eq!(at(declared_lost), CopyState::Offline);
        assert_eq!(at(now(&fixture)), CopyState::Good);
    }
}

#[test]
fn storing_and_deleting_records_no_history() {
    let mut fixture = cluster_at_noon();
    let place = fixture.store(&[0, 1]);
    let blob = place.blob;
    let abandon = SessionCommand::AbandonBlob { blob };
    assert_eq!(fixture.world.submit(fixture.session, abandon), Reply::Done);
    fixture.world.collect_garbage();
    for vendor in fixture.vendors.clone() {
        fixture.world.acknowledge_deletions(vendor);
    }
    assert_eq!(history_row(&fixture), PlacementHistoryRow::default());
    assert!(events(&fixture, HistorySubject::Chunk(place)).is_empty());
}

#[test]
fn oldest_history_expires_first() {
    let mut fixture = cluster_at_noon();
    let place = fixture.store(&[0, 1]);
    repair(&mut fixture, place);
    let first = now(&fixture);
    let time = fixture.world.now();
    assert!(!history::is_due(&fixture.world.rows, time.plus(HISTORY_RETENTION_MS)).unwrap());
    fixture.world.advance_time(HISTORY_RETENTION_MS / 2);
    repair(&mut fixture, place);
    let before = history_row(&fixture).events;
    fixture.world.advance_time(HISTORY_RETENTION_MS / 2 + 1);
    assert!(history::is_due(&fixture.world.rows, fixture.world.now()).unwrap());
    let forget = Command::ExpireHistory;
    assert_eq!(fixture.world.decide(&forget), Reply::Progress { more: false });
    assert_eq!(history_row(&fixture).events, before / 2);
    assert_eq!(history::since(&fixture.world.rows).unwrap(), Some(first));
    assert_eq!(
        events(&fixture, HistorySubject::Chunk(place)).len() as u64,
        history_row(&fixture).events
    );
    fixture.world.advance_time(HISTORY_RETENTION_MS);
    assert_eq!(fixture.world.decide(&forget), Reply::Progress { more: false });
    assert_eq!(history_row(&fixture).events, 0);
    assert!(!history::is_due(&fixture.world.rows, fixture.world.now()).unwrap());
    repair(&mut fixture, place);
    assert_eq!(history::pages(&fixture.world.rows, &[]).unwrap(), []);
}

#[test]
fn temporarily_wrong_clock_hides_no_history() {
    let mut fixture = cluster_at_noon();
    // The history check after each command assumes that clocks are correct.
    fixture.world.skip_invariants = true;
    let place = fixture.store(&[0, 1]);
    let of = HistorySubject::Chunk(place);
    let noon = now(&fixture);
    let at_noon = copies_at(&fixture.world.rows, of, noon);
    fixture.world.advance_time(HOUR);
    repair(&mut fixture, place);
    let at_one = copies_at(&fixture.world.rows, of, now(&fixture));
    assert_ne!(at_noon, at_one);
    for wrong in [DAY + 365 * DAY_MS, DAY - 30 * DAY_MS] {
        fixture.world.advance_time(HOUR);
        let correct = now(&fixture).0;
        settle(&mut fixture.world, wrong);
        repair(&mut fixture, place);
        settle(&mut fixture.world, correct);
        assert_eq!(copies_at(&fixture.world.rows, of, noon), at_noon);
        assert_eq!(
            copies_at(&fixture.world.rows, of, WallTime(noon.0 + HOUR)),
            at_one
        );
        assert_eq!(history::since(&fixture.world.rows).unwrap(), Some(noon));
    }
    // Even the events recorded under a wrong clock expire on time.
    fixture.world.advance_time(HISTORY_RETENTION_MS + 1);
    assert_eq!(
        fixture.world.decide(&Command::ExpireHistory),
        Reply::Progress { more: false }
    );
    let two = WallTime(noon.0 + 2 * HOUR);
    assert_eq!(history::since(&fixture.world.rows).unwrap(), Some(two));
}

#[test]
fn no_history_is_recorded_below_its_format_level() {
    let mut fixture = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let place = fixture.store(&[0, 1]);
    repair(&mut fixture, place);
    assert_eq!(history_row(&fixture), PlacementHistoryRow::default());
    assert_eq!(history::since(&fixture.world.rows).unwrap(), None);
    assert!(
        fixture
            .world
            .rejected(&Command::ExpireHistory)
            .to_string()
            .contains("format level")
    );
    // The moves that are stored in the chunk's own row are still reported.
    raise_to(&mut fixture.world, FORMAT_LEVEL);
    settle(&mut fixture.world, DAY);
    assert_eq!(
        full_history(&fixture.world.rows, HistorySubject::Chunk(place))
            .moves
            .len(),
        1
    );
}
