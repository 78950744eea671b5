//! What became of copies, noted after every command, and what the table says of it later.

use std::collections::BTreeMap;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::history::HistoryPage;
use ullage_model::fat::rows::{ChunkLocation, CopyRow, CopyState, HistorySubject, StoredChunk};
use ullage_model::fat::{history, ledger, query};
use ullage_model::ids::{BlobId, ChunkId, LeaseId, SessionId, VendorId};
use ullage_model::step::decode_row;
use ullage_model::store::{Column, Direction, KeyRange, Memory, Read};

/// Times that are remembered here.
const NOTED: usize = 24;

/// Copies of a chunk by vendor and lease.
pub type Copies = BTreeMap<(VendorId, LeaseId), CopyState>;

/// Copies of chunks that live, at the times that a clock has shown.
#[derive(Clone, Debug, Default)]
pub struct Notes(BTreeMap<WallTime, BTreeMap<HistorySubject, (ChunkId, Copies)>>);

/// All that is remembered of a past, the last events first.
pub fn whole(rows: &Memory, of: HistorySubject) -> HistoryPage {
    let mut whole = history::pages(rows, &[(of, None)]).unwrap().remove(0);
    while whole.next.is_some() {
        let page = history::pages(rows, &[(of, whole.next)]).unwrap().remove(0);
        whole.events.extend(page.events);
        whole.next = page.next;
    }
    whole
}

/// What the table says that the copies of a chunk were at `time`.
pub fn copies_at(rows: &Memory, of: HistorySubject, time: WallTime) -> Copies {
    let state = |copy: CopyRow| {
        let vendor = whole(rows, HistorySubject::Vendor(copy.vendor));
        let state = history::state_at(copy.state, &vendor, time);
        ((copy.vendor, copy.lease), state)
    };
    let copies = history::copies_at(&whole(rows, of), time).into_iter();
    copies.map(state).collect()
}

/// The copies of chunks that something refers to, as they are.
fn living(rows: &Memory) -> BTreeMap<HistorySubject, (ChunkId, Copies)> {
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
                    CopyState::Damaged | CopyState::Erasing => copy.state,
                    _ => plan.copy_state(&row),
                }
            };
            let copies = chunk.row.copies.iter();
            let copies: Copies = copies
                .map(|copy| ((copy.vendor, copy.lease), state(copy)))
                .collect();
            if copies.values().any(|state| *state != CopyState::Erasing) {
                let place = HistorySubject::Chunk(place(key));
                found.insert(place, (chunk.row.chunk, copies));
            }
            std::ops::ControlFlow::Continue(())
        },
    )
    .unwrap();
    found
}

/// The place in a key of chunk rows.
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

impl Notes {
    /// A command was applied: notes how copies are, and when time has passed checks what is remembered of all times before.
    pub fn note(&mut self, rows: &Memory) {
        let now = ledger::now(rows, query::cluster_time(rows).unwrap()).unwrap();
        let Some((now, _)) = now.zip(history::since(rows).unwrap()) else {
            return;
        };
        let is_new = !self.0.contains_key(&now);
        self.0.insert(now, living(rows));
        if is_new {
            self.check(rows);
        }
        while self.0.len() > NOTED {
            self.0.pop_first();
        }
    }

    /// What the table remembers is what was noted.
    pub fn check(&self, rows: &Memory) {
        let since = history::since(rows).unwrap();
        let living = living(rows);
        for (time, noted) in self.0.iter().filter(|(time, _)| Some(**time) >= since) {
            for (of, (chunk, copies)) in noted {
                if living.get(of).is_some_and(|(now, _)| now == chunk) {
                    let remembered = copies_at(rows, *of, *time);
                    assert_eq!(&remembered, copies, "{of:?} at {time:?}: {:#?}", whole(rows, *of));
                }
            }
        }
    }
}
