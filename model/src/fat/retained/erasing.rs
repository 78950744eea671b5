//! Erases retained data, oldest first. Whole blobs *expire* when their delay has passed. Space is *reclaimed* from one
//! vendor and account at a time, so a chunk stays recoverable while other vendors have enough of it. Only a full metadata
//! disk makes an account lose whole chunks early. Data that the [`off_site`] copy holds does not expire, and loses only its local copies.
//!
//! A vendor's deletion orders are sorted by garbage index, and wait for the reads that started before it. With the
//! current index, a reclaim would wait for every running download. With the index of the deletion, it would land behind
//! the leader's cursor. These orders therefore get at least the *order floor*, a recent index that all readers have
//! passed, and the leader's cursor stays at or below it.

use super::{DelayRow, ExpiryEntry, RetainedBlob, keys, state, update};
use crate::cluster_time::ClusterTime;
use crate::fat::garbage::{self, Referrers};
use crate::fat::query::{self, DeletionPermit};
use crate::fat::rows::{ChunkLocation, CopyRow, CopyState};
use crate::fat::space::SpaceBatch;
use crate::fat::{chunks, off_site, off_site_queue};
use crate::ids::{AccountId, VendorId};
use crate::limits::CHUNKS_PER_SCAN_STEP;
use crate::rejection::ChunkReason;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use std::ops::Bound;

/// The next retained copies of a vendor.
#[derive(Debug, Default)]
pub struct OldestCopies {
    pub places: Vec<ChunkLocation>,
    /// The space that they occupy on the vendor.
    pub bytes: u64,
    /// Where the next search continues, or `None` if there was nothing left to examine.
    pub cursor: Option<Bytes>,
}

/// Returns the oldest retained copies of `account` after `cursor` that occupy `bytes`, or as many as one command can reclaim.
pub fn oldest_copies(
    rows: &dyn Read,
    (vendor, device_class): (VendorId, &str),
    account: AccountId,
    cursor: Option<Bytes>,
    bytes: u64,
) -> Result<OldestCopies, StoreError> {
    let range = copies_after(rows, (vendor, device_class), account, cursor)?;
    let mut found = OldestCopies::default();
    let off_site = off_site::get(rows)?;
    for (key, place) in rows.rows::<ChunkLocation>(Column::Blobs, &range, CHUNKS_PER_SCAN_STEP)? {
        let chunk = chunks::require(rows, place)?;
        if off_site.spares(&chunk) && chunk.row.off_site_copies().any(|copy| is_spared_on(copy, vendor)) {
            // The friend's later copies are held too.
            break;
        }
        found.cursor = Some(key);
        if super::blob_of_chunk(rows, place, &chunk)?.is_some() {
            let here = chunk.row.copies.iter().filter(|copy| is_kept_on(copy, vendor));
            found.bytes += here.map(|copy| chunk.row.copy_space(copy)).sum::<u64>();
            found.places.push(place);
        }
        if found.bytes >= bytes {
            break;
        }
    }
    Ok(found)
}

/// Returns how many copies `account` retains on a vendor and device class, counting no more than `limit`.
pub fn count_copies(
    rows: &dyn Read,
    pool: (VendorId, &str),
    account: AccountId,
    limit: usize,
) -> Result<usize, StoreError> {
    let range = copies_after(rows, pool, account, None)?;
    let count = rows.count_rows(Column::Blobs, &range, limit.max(1) as u64)?;
    Ok(usize::try_from(count).map_or(limit, |count| count.min(limit)))
}

fn copies_after(
    rows: &dyn Read,
    (vendor, device_class): (VendorId, &str),
    account: AccountId,
    cursor: Option<Bytes>,
) -> Result<KeyRange, StoreError> {
    let prefix = keys::copies_on(vendor, device_class, account);
    let start = keys::from_index(&prefix, state(rows)?.expired_below).max(cursor.unwrap_or_default());
    Ok(KeyRange::prefix(&prefix).from(Bound::Excluded(start)))
}

/// Returns the lowest garbage index that a deletion order can still get.
pub fn lowest_new_order(rows: &dyn Read) -> Result<u64, StoreError> {
    let floor = state(rows)?.order_floor.unwrap_or(u64::MAX);
    Ok(query::collected_index(rows)?.min(floor))
}

/// Returns when the oldest retained blob expires.
pub fn next_expiry(rows: &dyn Read) -> Result<Option<ClusterTime>, StoreError> {
    let state = state(rows)?;
    let oldest = oldest_blobs(rows, &state, 1)?.pop();
    let off_site = off_site::get(rows)?;
    Ok(oldest.map(|(_, row)| match off_site.holds(row.deletion.index) {
        true => ClusterTime(u64::MAX),
        false => expiry(&state, &row),
    }))
}

fn expiry(state: &DelayRow, row: &RetainedBlob) -> ClusterTime {
    let start = row.deletion.time.max(state.restored);
    start.plus(state.delay_ms).max(state.held_until)
}

fn oldest_blobs(
    rows: &dyn Read,
    state: &DelayRow,
    limit: usize,
) -> Result<Vec<(ExpiryEntry, RetainedBlob)>, StoreError> {
    let start = keys::from_index(keys::EXPIRY, state.expired_below);
    let range = KeyRange::prefix(keys::EXPIRY).from(Bound::Included(start));
    let mut found = Vec::new();
    for (_, entry) in rows.rows::<ExpiryEntry>(Column::Blobs, &range, limit)? {
        let missing = || {
            StoreError::Inconsistent(format!(
                "{} is queued for expiry, but is not retained",
                entry.blob
            ))
        };
        found.push((entry, super::blob(rows, entry.blob)?.ok_or_else(missing)?));
    }
    Ok(found)
}

pub(super) fn expire(
    step: &mut Step<'_>,
    referrers: &impl Referrers,
    permit: &DeletionPermit,
    is_early: bool,
) -> Result<(), TransitionError> {
    advance_cursors(step, permit)?;
    let state = state(step)?;
    let mut spaces = SpaceBatch::default();
    let mut budget = CHUNKS_PER_SCAN_STEP;
    for (ExpiryEntry { blob, mut next }, row) in oldest_blobs(step, &state, budget)? {
        let is_held = off_site::get(step)?.holds(row.deletion.index);
        if budget == 0 || is_held || !is_early && step.at.cluster_time < expiry(&state, &row) {
            break;
        }
        while next < row.chunks && budget > 0 {
            erase(
                step,
                referrers,
                &mut spaces,
                ChunkLocation { blob, index: next },
                None,
            )?;
            next += 1;
            budget -= 1;
        }
        if next == row.chunks {
            super::forget(step, blob)?;
        } else if super::blob(step, blob)?.is_some() {
            step.put(
                Column::Blobs,
                keys::expiry(&row.deletion),
                &ExpiryEntry { blob, next },
            );
        }
    }
    spaces.write(step);
    Ok(())
}

pub(super) fn reclaim(
    step: &mut Step<'_>,
    referrers: &impl Referrers,
    permit: &DeletionPermit,
    only: Option<VendorId>,
    places: &[ChunkLocation],
) -> Result<(), TransitionError> {
    if places.len() > CHUNKS_PER_SCAN_STEP {
        return Err(ChunkReason::TooManyToTrim.into());
    }
    advance_cursors(step, permit)?;
    let mut spaces = SpaceBatch::default();
    for place in places {
        erase(step, referrers, &mut spaces, *place, only)?;
    }
    spaces.write(step);
    Ok(())
}

/// Orders the deletion of a retained chunk's copies, or `only` of one vendor's. If the others could never be read
/// without that copy, they are deleted too.
fn erase(
    step: &mut Step<'_>,
    referrers: &impl Referrers,
    spaces: &mut SpaceBatch,
    place: ChunkLocation,
    only: Option<VendorId>,
) -> Result<(), TransitionError> {
    let Some(mut chunk) = chunks::get(step, place)? else {
        return Ok(());
    };
    let Some(row) = super::blob_of_chunk(step, place, &chunk)? else {
        return Ok(());
    };
    let floor = state(step)?.order_floor.unwrap_or_default();
    let released = (row.deletion.index.max(floor), row.deletion.time);
    let is_spared = off_site::get(step)?.spares(&chunk);
    if let Some(vendor) = only {
        if is_spared && chunk.row.off_site_copies().any(|copy| is_spared_on(copy, vendor)) {
            return Ok(());
        }
        chunks::retire(step, spaces, released, place, &mut chunk, vendor)?;
        // Offline and damaged copies count, because their vendor or device may return.
        if chunk.row.count_distinct(|copy| copy.state != CopyState::Deleting) >= chunk.row.needed() {
            return Ok(chunks::put(step, place, chunk)?);
        }
    }
    if is_spared {
        for vendor in Vec::from_iter(chunk.row.local_copies().map(|copy| copy.vendor)) {
            chunks::retire(step, spaces, released, place, &mut chunk, vendor)?;
        }
        return Ok(chunks::put(step, place, chunk)?);
    }
    off_site_queue::on_erase(step, place, &chunk)?;
    step.put(
        Column::Blobs,
        keys::blob(place.blob),
        &RetainedBlob {
            is_erased: true,
            ..row
        },
    );
    super::advance_horizon(step, &row.deletion)?;
    if garbage::order_deletion(step, spaces, released, place, chunk, None)?
        && !garbage::has_chunks(step, place.blob, place.index)?
    {
        garbage::on_blob_deleted(step, referrers, place.blob)?;
    }
    Ok(())
}

fn is_kept_on(copy: &CopyRow, vendor: VendorId) -> bool {
    copy.vendor == vendor && copy.state != CopyState::Deleting
}

fn is_spared_on(copy: &CopyRow, vendor: VendorId) -> bool {
    copy.vendor == vendor && copy.state.is_readable()
}

/// Moves the starts of the queues forward, so that scans do not cross the tombstones of earlier entries.
fn advance_cursors(step: &mut Step<'_>, permit: &DeletionPermit) -> Result<(), StoreError> {
    garbage::advance_idle_cursor(step)?;
    if let Some((_, oldest)) = oldest_blobs(step, &state(step)?, 1)?.pop() {
        update(step, |state| state.expired_below = oldest.deletion.index)?;
    }
    raise_order_floor(step, permit)
}

pub(crate) fn raise_order_floor(step: &mut Step<'_>, permit: &DeletionPermit) -> Result<(), StoreError> {
    let passed = permit.below_index.min(step.at.index).saturating_sub(1);
    update(step, |state| {
        state.order_floor = state.order_floor.map(|floor| floor.max(passed))
    })
}
