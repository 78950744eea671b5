//! The data that has no [off-site copy](super::off_site), because its class has opted out.
//!
//! While the copy is on, every live chunk that it does not cover has a marker row, so that each write of a chunk's row can correct the
//! total. A change of the covered classes reaches the markers through the placement scan.

use crate::codec::versioned;
use crate::fat::off_site::{self, OffSiteRow};
use crate::fat::rows::{ChunkLocation, StoredChunk};
use crate::fat::{chunks, keys, placement_scan, query};
use crate::levels::STORE_WIDE_OFF_SITE_LEVEL;
use crate::step::{ReadRows, Step};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AtHomeRow {
    /// The classes that turning the copy on leaves out.
    pub opted_out: BTreeSet<String>,
    /// The number of markers, and the plaintext bytes of their chunks.
    pub chunks: u64,
    pub bytes: u64,
}

versioned!(AtHomeRow);

pub fn get(rows: &dyn Read) -> Result<AtHomeRow, StoreError> {
    Ok(rows.row(Column::System, keys::AT_HOME)?.unwrap_or_default())
}

/// Returns the size of the data that stays at home, or `None` if it has not been counted.
pub fn bytes(rows: &dyn Read) -> Result<Option<u64>, StoreError> {
    let has_level = query::cluster(rows)?.is_some_and(|row| row.format_level >= STORE_WIDE_OFF_SITE_LEVEL);
    let is_counted = has_level && off_site::get(rows)?.is_enabled() && query::placement_scan(rows)?.is_none();
    Ok(is_counted.then_some(get(rows)?.bytes))
}

/// Whether `chunk` must have a marker.
pub fn is_at_home(
    rows: &dyn Read,
    state: &OffSiteRow,
    place: ChunkLocation,
    chunk: &StoredChunk,
) -> Result<bool, StoreError> {
    Ok(state.is_enabled()
        && chunk.retained.is_none()
        && !chunks::is_released(&chunk.row)
        && !state.covers_chunk(rows, place, &chunk.class)?)
}

/// Updates the marker of a chunk that is about to be written.
pub(super) fn on_write(
    step: &mut Step<'_>,
    state: &OffSiteRow,
    place: ChunkLocation,
    chunk: &StoredChunk,
) -> Result<(), StoreError> {
    if step.level < STORE_WIDE_OFF_SITE_LEVEL {
        return Ok(());
    }
    let key = keys::at_home_marker(place);
    let was_at_home = get(step)?.chunks > 0 && step.get(Column::Blobs, &key)?.is_some();
    let change: fn(u64, u64) -> u64 = match (was_at_home, is_at_home(step, state, place, chunk)?) {
        (false, true) => {
            step.put_bytes(Column::Blobs, key, Bytes::new());
            u64::saturating_add
        }
        (true, false) => {
            step.delete(Column::Blobs, key);
            u64::saturating_sub
        }
        _ => return Ok(()),
    };
    update(step, |row| {
        row.chunks = change(row.chunks, 1);
        row.bytes = change(row.bytes, chunk.row.plaintext_bytes);
    })
}

/// Records the classes that an earlier release did not cover as opted out, and starts to count their data.
pub(super) fn on_upgrade(step: &mut Step<'_>) -> Result<(), StoreError> {
    let state = off_site::get(step)?;
    let mut uncovered = BTreeSet::from_iter(query::classes(step)?.into_iter().map(|class| class.name));
    uncovered.retain(|name| !state.classes.contains(name));
    if state.is_enabled() && !uncovered.is_empty() {
        update(step, |row| row.opted_out = uncovered)?;
        placement_scan::begin(step)?;
    }
    Ok(())
}

pub(super) fn update(step: &mut Step<'_>, change: impl FnOnce(&mut AtHomeRow)) -> Result<(), StoreError> {
    let before = get(step)?;
    let mut row = before.clone();
    change(&mut row);
    if row != before {
        step.put(Column::System, Bytes::from_static(keys::AT_HOME), &row);
    }
    Ok(())
}
