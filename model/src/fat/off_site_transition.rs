//! Keeps the off-site copy of a chunk that a lifecycle rule has moved into a class that stays at home, for as long as that of a deleted one.
//!
//! The chunk goes on wanting its old class, as if an object in that class still shared it. An entry in a queue, which is ordered by log index,
//! ends that once the point has passed the transition, and either the deletion delay is over or the friends need the space. The wanted row
//! holds the same index, so that an old entry ends neither the hold of a later transition, nor the claim of an object that shares the chunk.

use crate::cluster_time::ClusterTime;
use crate::codec::versioned;
use crate::fat::rows::{ChunkLocation, StoredChunk};
use crate::fat::space::SpaceBatch;
use crate::fat::{chunks, keys, off_site, off_site_queue, retained};
use crate::levels::STORE_WIDE_OFF_SITE_LEVEL;
use crate::limits::CHUNKS_PER_SCAN_STEP;
use crate::step::{ReadRows, Step};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// An entry changes a few more rows than a chunk in a placement scan.
const ENTRIES_PER_STEP: usize = CHUNKS_PER_SCAN_STEP / 2;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransitionEntry {
    pub index: u64,
    pub time: ClusterTime,
    pub place: ChunkLocation,
    /// The class that the chunk has left.
    pub class: String,
}

versioned!(TransitionEntry);

/// Keeps the copy of `chunk`, which has just left `old_class`, if only that class covered it.
pub(crate) fn keep_copy(
    step: &mut Step<'_>,
    place: ChunkLocation,
    chunk: &StoredChunk,
    old_class: String,
) -> Result<(), StoreError> {
    let state = off_site::get(step)?;
    if step.level < STORE_WIDE_OFF_SITE_LEVEL
        || !chunk.row.has_off_site_copy()
        || !state.covers(step, &old_class)?
        || state.covers(step, &chunk.class)?
    {
        return Ok(());
    }
    let index = step.at.index;
    off_site_queue::put_wanted_class(step, place, &old_class, stamp(index))?;
    if step.get(Column::System, keys::TRANSITIONS_CURSOR)?.is_none() {
        put_cursor(step, index);
    }
    let entry = TransitionEntry {
        index,
        time: step.at.cluster_time,
        place,
        class: old_class,
    };
    step.put(
        Column::Blobs,
        keys::transition(index, place, &entry.class),
        &entry,
    );
    Ok(())
}

/// Whether [`release`] would make progress at `now`.
pub fn is_due(rows: &dyn Read, now: ClusterTime, is_early: bool) -> Result<bool, StoreError> {
    match oldest(rows, 1)?.first() {
        Some((_, entry)) => has_ended(rows, entry, now, is_early),
        None => Ok(false),
    }
}

/// Runs one bounded step of deleting the oldest copies. With `is_early`, their deletion delay need not be over.
pub(super) fn release(step: &mut Step<'_>, is_early: bool) -> Result<(), StoreError> {
    let mut spaces = SpaceBatch::default();
    for (key, entry) in oldest(step, ENTRIES_PER_STEP)? {
        if !has_ended(step, &entry, step.at.cluster_time, is_early)? {
            break;
        }
        step.delete(Column::Blobs, key);
        put_cursor(step, entry.index);
        let wanted = keys::wanted_class(entry.place, &entry.class);
        if step.get(Column::Blobs, &wanted)? == Some(stamp(entry.index)) {
            off_site_queue::delete_wanted_class(step, entry.place, &entry.class)?;
            let chunk = chunks::require(step, entry.place)?;
            chunks::trim_surplus(step, &mut spaces, entry.place, chunk, None)?;
        }
    }
    spaces.write(step);
    if oldest(step, 1)?.is_empty() {
        step.delete(Column::System, Bytes::from_static(keys::TRANSITIONS_CURSOR));
    }
    Ok(())
}

fn has_ended(
    rows: &dyn Read,
    entry: &TransitionEntry,
    now: ClusterTime,
    is_early: bool,
) -> Result<bool, StoreError> {
    let has_expired = now >= entry.time.plus(retained::state(rows)?.delay_ms());
    Ok(!off_site::get(rows)?.holds(entry.index) && (is_early || has_expired))
}

/// Starts at the cursor, so that the scan does not cross the tombstones of earlier entries.
fn oldest(rows: &dyn Read, limit: usize) -> Result<Vec<(Bytes, TransitionEntry)>, StoreError> {
    let Some(cursor) = rows.get(Column::System, keys::TRANSITIONS_CURSOR)? else {
        return Ok(Vec::new());
    };
    let start = Bytes::from([keys::TRANSITIONS, &cursor[..]].concat());
    let range = KeyRange::prefix(keys::TRANSITIONS).from(Bound::Included(start));
    rows.rows(Column::Blobs, &range, limit)
}

fn put_cursor(step: &mut Step<'_>, index: u64) {
    step.put_number(Column::System, keys::TRANSITIONS_CURSOR.into(), index);
}

fn stamp(index: u64) -> Bytes {
    Bytes::copy_from_slice(&index.to_be_bytes())
}
