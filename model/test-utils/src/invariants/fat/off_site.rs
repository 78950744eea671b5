//! Invariants of the off-site copy: the totals match the queue, and a live chunk of a covered class has its copy or is queued.

use super::{CheckResult, Chunks, ensure};
use std::collections::BTreeMap;
use ullage_model::fat::off_site::{self, OffSiteRow, Round};
use ullage_model::fat::off_site_queue as queue;
use ullage_model::fat::rows::ChunkLocation;
use ullage_model::fat::{chunks, query};
use ullage_model::step::ReadRows as _;
use ullage_model::store::{Column, Direction, KeyRange, Read};

pub(super) fn check(rows: &dyn Read, all: &Chunks) -> CheckResult {
    let state = off_site::get(rows)?;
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
