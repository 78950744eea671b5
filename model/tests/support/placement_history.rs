//! Takes a snapshot of all copies after every command, and checks that the placement history later reproduces
//! it.

use std::collections::BTreeMap;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::history::HistoryPage;
use ullage_model::fat::rows::{ChunkLocation, CopyRow, CopyState, HistorySubject, StoredChunk};
use ullage_model::fat::{history, ledger, query};
use ullage_model::ids::{BlobId, ChunkId, LeaseId, SessionId, VendorId};
use ullage_model::step::decode_row;
use ullage_model::store::{Column, Direction, KeyRange, Memory, Read};

/// The number of snapshots that are kept.
const SNAPSHOTS_MAX: usize = 24;

/// The copies of a chunk, by vendor and lease.
pub type Copies = BTreeMap<(VendorId, LeaseId), CopyState>;

/// The copies of all live chunks at each recorded wall clock time.
#[derive(Clone, Debug, Default)]
pub struct CopySnapshots(BTreeMap<WallTime, BTreeMap<HistorySubject, (ChunkId, Copies)>>);

/// Returns the complete history of a chunk or vendor, newest event first.
pub fn full_history(rows: &Memory, subject: HistorySubject) -> HistoryPage {
    let mut full_history = history::pages(rows, &[(subject, None)]).unwrap().remove(0);
    while full_history.next.is_some() {
        let page = history::pages(rows, &[(subject, full_history.next)])
            .unwrap()
            .remove(0);
        full_history.events.extend(page.events);
        full_history.next = page.next;
    }
    full_history
}

/// Returns the copies of a chunk at `time`, according to the placement history.
pub fn copies_at(rows: &Memory, subject: HistorySubject, time: WallTime) -> Copies {
    let state = |copy: CopyRow| {
        let vendor = full_history(rows, HistorySubject::Vendor(copy.vendor));
        let state = history::state_at(copy.state, &vendor, time);
        ((copy.vendor, copy.lease), state)
    };
    let copies = history::copies_at(&full_history(rows, subject), time).into_iter();
    copies.map(state).collect()
}

/// Returns the current copies of all chunks that are still referenced.
fn live_chunks(rows: &Memory) -> BTreeMap<HistorySubject, (ChunkId, Copies)> {
    let mut found = BTreeMap::new();
    rows.scan(
        Column::Chunks,
        &KeyRange::all(),
        Direction::Forward,
        &mut |key, value| {
            let chunk: StoredChunk = decode_row(Column::Chunks, value).unwrap();
            let state = |copy: &CopyRow| {
                let row = query::vendor(rows, copy.vendor).unwrap().unwrap();
                let plan = query::vendor_plan(rows, copy.vendor).unwrap();
                match copy.state {
                    CopyState::Damaged | CopyState::Deleting => copy.state,
                    _ => plan.copy_state(&row),
                }
            };
            let copies = chunk.row.copies.iter();
            let copies: Copies = copies
                .map(|copy| ((copy.vendor, copy.lease), state(copy)))
                .collect();
            if copies.values().any(|state| *state != CopyState::Deleting) {
                let place = HistorySubject::Chunk(place(key));
                found.insert(place, (chunk.row.chunk, copies));
            }
            std::ops::ControlFlow::Continue(())
        },
    )
    .unwrap();
    found
}

/// Parses the key of a chunk row.
fn place(key: &[u8]) -> ChunkLocation {
    let number = |at: usize| u64::from_be_bytes(key[at..at + 8].try_into().unwrap());
    ChunkLocation {
        blob: BlobId {
            session: SessionId(number(0)),
            counter: number(8),
        },
        index: u32::from_be_bytes(key[16..].try_into().unwrap()),
    }
}

impl CopySnapshots {
    /// Must be called after every command. Takes a snapshot and, if time has advanced, checks the history
    /// against all snapshots.
    pub fn record(&mut self, rows: &Memory) {
        let now = ledger::now(rows, query::cluster_time(rows).unwrap()).unwrap();
        let Some((now, _)) = now.zip(history::since(rows).unwrap()) else {
            return;
        };
        let is_new = !self.0.contains_key(&now);
        self.0.insert(now, live_chunks(rows));
        if is_new {
            self.check(rows);
        }
        while self.0.len() > SNAPSHOTS_MAX {
            self.0.pop_first();
        }
    }

    /// Checks that the placement history matches the snapshots.
    pub fn check(&self, rows: &Memory) {
        let since = history::since(rows).unwrap();
        let current = live_chunks(rows);
        for (time, snapshot) in self.0.iter().filter(|(time, _)| Some(**time) >= since) {
            for (subject, (chunk, copies)) in snapshot {
                if current.get(subject).is_some_and(|(now, _)| now == chunk) {
                    let reconstructed = copies_at(rows, *subject, *time);
                    assert_eq!(
                        &reconstructed,
                        copies,
                        "{subject:?} at {time:?}: {:#?}",
                        full_history(rows, *subject)
                    );
                }
            }
        }
    }
}
