//! Invariants of the off-site copy: the totals match the queue, and a live chunk of a covered class has its copy or is queued.
//! The data that stays at home is counted exactly.

use super::{CheckResult, Chunks, ensure};
use std::collections::BTreeMap;
use ullage_model::fat::off_site::{self, OffSiteRow, Round};
use ullage_model::fat::off_site_queue as queue;
use ullage_model::fat::rows::ChunkLocation;
use ullage_model::fat::{at_home, chunks, keys, query};
use ullage_model::step::ReadRows as _;
use ullage_model::store::{Column, Direction, KeyRange, Read};

pub(super) fn check(rows: &dyn Read, all: &Chunks) -> CheckResult {
    let state = off_site::get(rows)?;
    check_at_home(rows, &state, all)?;
    let mut counted = OffSiteRow {
        queued: 0,
        waiting_chunks: 0,
        waiting_bytes: 0,
        wanted_classes: rows
            .row_keys(
                Column::Blobs,
                &KeyRange::prefix(b"W"),
                Direction::Forward,
                usize::MAX,
            )?
            .len() as u64,
        round: state.round.map(|round| Round {
            waiting_chunks: 0,
            ..round
        }),
        ..state.clone()
    };
    let queued = queue::page(rows, None, usize::MAX)?.into_iter();
    let mut queued = BTreeMap::from_iter(queued.map(|(place, entry)| ((place.blob, place.index), entry)));
    let is_scanned = query::placement_scan(rows)?.is_none();
    for (key, chunk) in all {
        let entry = queued.remove(key);
        queue::count(
            &mut counted,
            entry,
            chunk.row.plaintext_bytes,
            u64::saturating_add,
        );
        let is_live = chunk.retained.is_none() && !chunks::is_released(&chunk.row);
        let (blob, index) = *key;
        let needs_copy =
            is_scanned && is_live && state.covers_chunk(rows, ChunkLocation { blob, index }, &chunk.class)?;
        ensure(
            !needs_copy || entry.is_some() || chunk.row.has_off_site_copy(),
            || format!("{chunk:?} has no off-site copy, and is not queued for one"),
        )?;
    }
    ensure(queued.is_empty() && counted == state, || {
        format!("the off-site queue adds up to {counted:?} and {queued:?}, but its row is {state:?}")
    })
}

fn check_at_home(rows: &dyn Read, state: &OffSiteRow, all: &Chunks) -> CheckResult {
    let row = at_home::get(rows)?;
    let is_counted = at_home::bytes(rows)?.is_some();
    let markers = rows.count_rows(Column::Blobs, &KeyRange::prefix(keys::AT_HOME_MARKERS), u64::MAX)?;
    let mut marked = Vec::new();
    for (&(blob, index), chunk) in all {
        let place = ChunkLocation { blob, index };
        let is_marked = markers > 0 && rows.get(Column::Blobs, &keys::at_home_marker(place))?.is_some();
        ensure(
            !is_counted || is_marked == at_home::is_at_home(rows, state, place, chunk)?,
            || format!("{chunk:?} has the wrong marker for data at home: {is_marked}"),
        )?;
        marked.extend(is_marked.then_some(chunk.row.plaintext_bytes));
    }
    ensure(
        markers == row.chunks
            && marked.len() as u64 == row.chunks
            && marked.iter().sum::<u64>() == row.bytes
            && row.opted_out.is_disjoint(&state.classes),
        || format!("{markers} markers have the sizes {marked:?}, but the rows are {row:?} and {state:?}"),
    )
}
