//! The chunks whose off-site copy must be sent or moved. Every write of a chunk's row updates its entry.
//!
//! A live chunk of a covered class is queued until it has a good copy at a suitable friend. A deleted chunk stays queued only if it
//! was live when the running round began. If such a chunk can no longer be read, the round is cancelled, and the next one does not
//! need it. A client therefore never waits for space that only the round would keep.

use crate::codec::versioned;
use crate::fat::off_site::{Moment, OffSiteRow, get, lease_rule, rule_for, update, withdraw};
use crate::fat::rows::{ChunkLocation, CopyRow, CopyState, StoredChunk, VendorRow};
use crate::fat::{at_home, chunks, keys, placement, placement_scan, query};
use crate::ids::VendorId;
use crate::levels::OFF_SITE_LEVEL;
use crate::step::{ReadRows, Step};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OffSiteEntry {
    /// The chunk has needed a copy since this log index. It is 0 if the copy was lost, because the index is then unknown.
    Missing { since: u64 },
    /// The copy must move to another friend, or is no longer wanted.
    Misplaced,
}

versioned!(OffSiteEntry);

impl OffSiteEntry {
    /// Whether a round that began `at` waits for the chunk.
    #[must_use]
    pub fn delays(self, at: Moment) -> bool {
        matches!(self, Self::Missing { since } if since <= at.index)
    }

    /// Whether that round also needs `chunk`, to which the entry belongs. The chunk may have been deleted before the round began.
    #[must_use]
    pub fn is_awaited(self, at: Moment, chunk: &StoredChunk) -> bool {
        self.delays(at) && was_live(chunk, at)
    }
}

fn was_live(chunk: &StoredChunk, at: Moment) -> bool {
    chunk.retained.is_none_or(|deletion| at.index < deletion.index)
}

/// Returns up to `limit` entries after `after`. The order of their chunks is roughly that in which they were written.
pub fn page(
    rows: &dyn Read,
    after: Option<ChunkLocation>,
    limit: usize,
) -> Result<Vec<(ChunkLocation, OffSiteEntry)>, StoreError> {
    let range = KeyRange::prefix(keys::OFF_SITE_QUEUE).after(after.map(keys::off_site_entry));
    let mut found = Vec::new();
    for (key, entry) in rows.rows(Column::Blobs, &range, limit)? {
        found.push((
            placement_scan::parse_chunk_key(&key[keys::OFF_SITE_QUEUE.len()..])?,
            entry,
        ));
    }
    Ok(found)
}

/// Returns the vendors whose off-site copies of `chunk` are not needed: all if its class is not covered, and all but one if it has a
/// well-placed copy. That one is not on `instead_of` if there is a choice. A damaged copy goes once its friend can take a new one.
pub fn surplus(
    rows: &dyn Read,
    place: ChunkLocation,
    chunk: &StoredChunk,
    instead_of: Option<VendorId>,
) -> Result<Vec<VendorId>, StoreError> {
    let mut copies = Vec::from_iter(chunk.row.off_site_copies());
    if copies.is_empty() {
        return Ok(Vec::new());
    }
    let is_covered = get(rows)?.covers_chunk(rows, place, &chunk.class)?;
    let placed = well_placed(rows, chunk)?;
    let kept = placed.iter().max_by_key(|vendor| Some(**vendor) != instead_of);
    let is_local = chunk.row.is_locally_readable();
    let mut surplus = Vec::new();
    copies.retain(|copy| copy.state != CopyState::Deleting);
    for copy in copies {
        let is_surplus = match kept {
            _ if !is_covered => is_local,
            Some(kept) => copy.vendor != *kept,
            None => is_local && is_replaceable(rows, copy)?,
        };
        surplus.extend(is_surplus.then_some(copy.vendor));
    }
    Ok(surplus)
}

/// A copy that is damaged because its device is missing may return with it.
fn is_replaceable(rows: &dyn Read, copy: &CopyRow) -> Result<bool, StoreError> {
    let has_device = |row: VendorRow| placement::has_devices_for(&lease_rule(), &row);
    Ok(copy.state == CopyState::Damaged && query::vendor(rows, copy.vendor)?.is_some_and(has_device))
}

/// Returns the suitable friends that have a good off-site copy of `chunk`.
fn well_placed(rows: &dyn Read, chunk: &StoredChunk) -> Result<Vec<VendorId>, StoreError> {
    let mut vendors = Vec::new();
    for copy in chunk.row.off_site_copies() {
        if copy.state == CopyState::Good
            && let Some(class) = query::class(rows, &chunk.class)?
            && let Some(row) = query::vendor(rows, copy.vendor)?
            && placement::check_price_and_region(&rule_for(&class), &row).is_ok()
        {
            vendors.push(copy.vendor);
        }
    }
    Ok(vendors)
}

/// Updates the entry of a chunk that is about to be written, and withdraws the point if the chunk has lost a copy that it may need.
pub(crate) fn on_write(
    step: &mut Step<'_>,
    place: ChunkLocation,
    chunk: &StoredChunk,
) -> Result<(), StoreError> {
    if step.level < OFF_SITE_LEVEL {
        return Ok(());
    }
    let state = get(step)?;
    for class in state.classes_wanted_for(step, place)? {
        if class == chunk.class || chunks::is_released(&chunk.row) {
            delete_wanted_class(step, place, &class)?;
        }
    }
    at_home::on_write(step, &state, place, chunk)?;
    let has_copies = chunk
        .row
        .off_site_copies()
        .any(|copy| copy.state != CopyState::Deleting);
    if !state.is_enabled() && state.queued == 0 && !has_copies {
        return Ok(());
    }
    let key = keys::off_site_entry(place);
    let before: Option<OffSiteEntry> = step.row(Column::Blobs, &key)?;
    let mut entry = None;
    if !chunks::is_released(&chunk.row) && state.covers_chunk(step, place, &chunk.class)? {
        entry = Some(OffSiteEntry::Missing { since: step.at.index });
        if chunk.row.has_off_site_copy() {
            entry = well_placed(step, chunk)?
                .is_empty()
                .then_some(OffSiteEntry::Misplaced);
        } else if matches!(before, Some(OffSiteEntry::Missing { .. })) {
            entry = before;
        } else if has_copies {
            entry = Some(OffSiteEntry::Missing { since: 0 });
            if state.point.is_some_and(|point| was_live(chunk, point.at)) {
                withdraw(step)?;
            }
        }
    } else if has_copies {
        entry = Some(OffSiteEntry::Misplaced);
    }
    let mut cancels_round = false;
    if chunk.retained.is_some() {
        entry = entry.filter(|entry| state.round.is_some_and(|round| entry.is_awaited(round.at, chunk)));
        cancels_round = entry.take_if(|_| !chunk.row.is_locally_readable()).is_some();
    }
    if entry == before && !cancels_round {
        return Ok(());
    }
    step.put_or_delete(Column::Blobs, key, entry.as_ref());
    let (bytes, now) = (chunk.row.plaintext_bytes, step.at.cluster_time);
    update(step, |state| {
        count(state, before, bytes, u64::saturating_sub);
        count(state, entry, bytes, u64::saturating_add);
        if state.is_enabled() && state.waiting_chunks > 0 {
            state.behind_since.get_or_insert(now);
        }
        state.round.take_if(|_| cancels_round);
    })
}

/// Records that an object in `class` shares `chunk`, which has another class. It is kept off-site if either class is.
pub(crate) fn want_class(
    step: &mut Step<'_>,
    place: ChunkLocation,
    chunk: &StoredChunk,
    class: &str,
) -> Result<(), StoreError> {
    let key = keys::wanted_class(place, class);
    if step.level < OFF_SITE_LEVEL
        || step
            .get(Column::Blobs, &key)?
            .is_some_and(|value| value.is_empty())
    {
        return Ok(());
    }
    put_wanted_class(step, place, class, Bytes::new())?;
    on_write(step, place, chunk)
}

/// `value` is empty, unless the row is temporary: see [`super::off_site_transition`].
pub(super) fn put_wanted_class(
    step: &mut Step<'_>,
    place: ChunkLocation,
    class: &str,
    value: Bytes,
) -> Result<(), StoreError> {
    let key = keys::wanted_class(place, class);
    let is_new = step.get(Column::Blobs, &key)?.is_none();
    step.put_bytes(Column::Blobs, key, value);
    update(step, |state| state.wanted_classes += u64::from(is_new))
}

pub(super) fn delete_wanted_class(
    step: &mut Step<'_>,
    place: ChunkLocation,
    class: &str,
) -> Result<(), StoreError> {
    step.delete(Column::Blobs, keys::wanted_class(place, class));
    update(step, |state| {
        state.wanted_classes = state.wanted_classes.saturating_sub(1)
    })
}

/// Cancels the round if it still waits for the chunk at `place`, which is about to be erased.
pub(crate) fn on_erase(
    step: &mut Step<'_>,
    place: ChunkLocation,
    chunk: &StoredChunk,
) -> Result<(), StoreError> {
    if let Some(round) = get(step)?.round
        && let Some(entry) = step.row::<OffSiteEntry>(Column::Blobs, &keys::off_site_entry(place))?
        && entry.is_awaited(round.at, chunk)
    {
        update(step, |state| state.round = None)?;
    }
    Ok(())
}

/// Adds `entry`, whose chunk has `bytes`, to the totals, or subtracts it.
pub fn count(state: &mut OffSiteRow, entry: Option<OffSiteEntry>, bytes: u64, change: fn(u64, u64) -> u64) {
    let Some(entry) = entry else { return };
    state.queued = change(state.queued, 1);
    if entry != OffSiteEntry::Misplaced {
        state.waiting_chunks = change(state.waiting_chunks, 1);
        state.waiting_bytes = change(state.waiting_bytes, bytes);
    }
    if let Some(round) = state.round.as_mut().filter(|round| entry.delays(round.at)) {
        round.waiting_chunks = change(round.waiting_chunks, 1);
    }
}
