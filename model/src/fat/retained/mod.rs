//! The deletion delay: a blob that loses its last reference is *retained* before its copies are erased, so that a
//! restore to an earlier time or a bucket recovery still finds its data.
//!
//! The command that drops the reference writes a [`RetainedBlob`]. Garbage collection then marks the blob's chunks
//! instead of ordering their deletion ([`marking`]), which moves their space from `used` to `retained` and takes them
//! out of the chunk counts. The copies are erased when the delay has passed, or earlier on a vendor that needs the
//! space ([`erasing`]), beginning with the account that retains the most there ([`accounts`]).
//!
//! [`revive`] deletes the row, which protects the whole blob at once, and leaves the marks to garbage collection.
//! It takes revived blobs before any garbage, so the marks are gone before a second deletion of the blob is
//! collected. A mark alone therefore never allows a chunk to be erased: its blob's row must have the same [`Deletion`].

pub mod accounts;
pub mod count;
pub mod erasing;
pub mod keys;
pub(super) mod marking;

use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::fat::garbage::{self, Referrers};
use crate::fat::query::{self, DeletionPermit};
use crate::fat::rows::{ChunkLocation, Deletion, GarbageEntry, StoredChunk};
use crate::fat::{checkout, ledger, off_site};
use crate::ids::{AccountId, BlobId, VendorId};
use crate::levels::{DELETION_DELAY_LEVEL, LONG_DELAY_LEVEL, RETAINED_ACCOUNTS_LEVEL};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The delay of a new store.
pub const DELAY_MS_DEFAULT: u64 = LONG_DELAY_MS;
/// The default before [`LONG_DELAY_LEVEL`].
const SHORT_DELAY_MS: u64 = ledger::DAY_MS;
/// What that level makes of it. `decide` uses this value, so it cannot follow a later default.
const LONG_DELAY_MS: u64 = 14 * ledger::DAY_MS;
/// The longest delay that an operator may set. The metadata backups on vendors must span it.
pub const DELAY_MS_MAX: u64 = 30 * ledger::DAY_MS;

/// The cluster's deletion delay and the progress of erasing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelayRow {
    delay_ms: u64,
    /// The store is new, and the leader has yet to set its first delay.
    pub is_unset: bool,
    /// Nothing that was deleted after this time has been erased or lost.
    horizon: WallTime,
    /// Until this time, the delay should still cover data that has been erased or lost.
    pub short_until: ClusterTime,
    /// Nothing expires before this time.
    pub held_until: ClusterTime,
    /// When the metadata was last restored. Earlier deletions count their delay from here.
    pub restored: ClusterTime,
    /// The expiry queue is empty below this garbage index.
    pub expired_below: u64,
    /// The lowest garbage index that a new deletion order of a retained copy can have: see [`erasing`]. `None` until
    /// the store has a delay for the first time.
    order_floor: Option<u64>,
}

impl DelayRow {
    /// 0 if deleted data is erased at once.
    #[must_use]
    pub fn delay_ms(&self) -> u64 {
        self.delay_ms
    }

    /// Returns whether the store has ever had a delay, and so may hold retained data.
    #[must_use]
    pub fn was_enabled(&self) -> bool {
        self.order_floor.is_some()
    }
}

/// An unreferenced blob whose delay has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedBlob {
    pub chunks: u32,
    pub deletion: Deletion,
    /// At least one of its chunks has been erased, so it cannot be revived.
    pub is_erased: bool,
}

/// An entry of the expiry queue, which a blob joins when all its chunks are marked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiryEntry {
    pub blob: BlobId,
    /// The first chunk that has not expired yet.
    pub next: u32,
}

versioned!(DelayRow, RetainedBlob, ExpiryEntry);

/// The response to `Query::DeletionDelay`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelaySummary {
    pub delay_ms: u64,
    /// See [`horizon`].
    pub horizon: Option<WallTime>,
    /// The retained bytes of the vendors that have any.
    pub vendors: Vec<(VendorId, u64)>,
}

/// The commands of the deletion delay. They require format level 8.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetainedCommand {
    /// The new delay also applies to the data that is already retained.
    SetDelay { delay_ms: u64 },
    /// Like `SetDelay`, but only for a new store whose delay has never been set.
    SetFirstDelay { delay_ms: u64 },
    /// Stops expiry for at least this long from now. Space is still reclaimed.
    Hold { ttl_ms: u64 },
    /// Runs one bounded step of erasing the oldest blobs.
    Expire {
        permit: DeletionPermit,
        /// Erases them even if their delay has not passed.
        is_early: bool,
    },
    /// Erases one vendor's copies of up to `limits::CHUNKS_PER_SCAN_STEP` chunks. Chunks that are not retained are
    /// skipped.
    Reclaim {
        permit: DeletionPermit,
        vendor: VendorId,
        places: Vec<ChunkLocation>,
    },
    /// Like `Reclaim`, but erases the copies on all vendors. It requires format level 9.
    Erase {
        permit: DeletionPermit,
        places: Vec<ChunkLocation>,
    },
}

pub fn state(rows: &dyn Read) -> Result<DelayRow, StoreError> {
    Ok(rows.row(Column::System, keys::STATE)?.unwrap_or_default())
}

/// Returns the time since which all deleted data is retained, except checked-out objects. It is 0 if nothing has
/// ever been erased, and `None` without a delay.
pub fn horizon(rows: &dyn Read) -> Result<Option<WallTime>, StoreError> {
    let state = state(rows)?;
    Ok((state.delay_ms > 0).then_some(state.horizon))
}

pub fn summary(rows: &dyn Read) -> Result<DelaySummary, StoreError> {
    let state = state(rows)?;
    let mut vendors = Vec::new();
    if state.was_enabled() {
        for (row, spaces) in query::vendors(rows, query::Kinds::All)? {
            let bytes: u64 = spaces.iter().map(|(_, space)| space.retained).sum();
            vendors.extend((bytes > 0).then_some((row.vendor, bytes)));
        }
    }
    Ok(DelaySummary {
        delay_ms: state.delay_ms,
        horizon: horizon(rows)?,
        vendors,
    })
}

/// Returns the delay that replaces `delay_ms` when the format level is raised, if that changes it.
#[must_use]
pub fn raised_delay_ms(delay_ms: u64, from_level: u32, to_level: u32) -> Option<u64> {
    let reaches_level = from_level < LONG_DELAY_LEVEL && to_level >= LONG_DELAY_LEVEL;
    (reaches_level && delay_ms == SHORT_DELAY_MS).then_some(LONG_DELAY_MS)
}

pub fn blob(rows: &dyn Read, id: BlobId) -> Result<Option<RetainedBlob>, StoreError> {
    rows.row(Column::Blobs, &keys::blob(id))
}

/// Returns the row of the chunk's blob if the chunk is marked, and the blob has not been revived since.
pub fn blob_of_chunk(
    rows: &dyn Read,
    place: ChunkLocation,
    chunk: &StoredChunk,
) -> Result<Option<RetainedBlob>, StoreError> {
    let Some(deletion) = chunk.retained else {
        return Ok(None);
    };
    Ok(blob(rows, place.blob)?.filter(|row| row.deletion == deletion))
}

pub(crate) fn decide(
    step: &mut Step<'_>,
    referrers: &impl Referrers,
    command: &RetainedCommand,
) -> Result<Reply, TransitionError> {
    crate::rejection::check_level(step.level, DELETION_DELAY_LEVEL)?;
    match command {
        RetainedCommand::SetFirstDelay { .. } if !state(step)?.is_unset => {}
        RetainedCommand::SetDelay { delay_ms } | RetainedCommand::SetFirstDelay { delay_ms } => {
            set_delay(step, *delay_ms)?
        }
        RetainedCommand::Hold { ttl_ms } => hold(step, *ttl_ms)?,
        RetainedCommand::Expire { permit, is_early } => erasing::expire(step, referrers, permit, *is_early)?,
        RetainedCommand::Reclaim {
            permit,
            vendor,
            places,
        } => erasing::reclaim(step, referrers, permit, Some(*vendor), places)?,
        RetainedCommand::Erase { permit, places } => {
            crate::rejection::check_level(step.level, RETAINED_ACCOUNTS_LEVEL)?;
            erasing::reclaim(step, referrers, permit, None, places)?;
        }
    }
    Ok(Reply::Done)
}

fn set_delay(step: &mut Step<'_>, delay_ms: u64) -> Result<(), StoreError> {
    let now = date(step)?;
    let index = step.at.index;
    let has_erased = query::collected_index(step)? > 0 || !query::garbage_entries(step, 1)?.is_empty();
    update(step, |state| {
        if state.delay_ms == 0 && has_erased {
            state.horizon = now;
        }
        if delay_ms > 0 {
            state.order_floor.get_or_insert(index);
        }
        state.delay_ms = delay_ms.min(DELAY_MS_MAX);
        state.is_unset = false;
        state.short_until = ClusterTime::default();
    })
}

/// Prepares a store that may have no delay for retained data.
pub(super) fn enable(step: &mut Step<'_>) -> Result<(), StoreError> {
    let index = step.at.index;
    update(step, |state| {
        state.order_floor = state.order_floor.or(Some(index))
    })
}

/// See [`RetainedCommand::Hold`].
pub(crate) fn hold(step: &mut Step<'_>, ttl_ms: u64) -> Result<(), StoreError> {
    let until = step.at.cluster_time.plus(ttl_ms);
    update(step, |state| state.held_until = state.held_until.max(until))
}

/// Lets the leader set the first delay.
pub(super) fn on_new_store(step: &mut Step<'_>) -> Result<(), StoreError> {
    update(step, |state| state.is_unset = true)
}

/// Gives a store with the earlier default delay the current one.
pub(super) fn on_raised_level(step: &mut Step<'_>, from: u32, to: u32) -> Result<(), StoreError> {
    match raised_delay_ms(state(step)?.delay_ms, from, to) {
        Some(delay_ms) => set_delay(step, delay_ms),
        None => Ok(()),
    }
}

/// Restarts the delay of all retained data, because the operator may restore again, to another time.
pub(super) fn on_restore(step: &mut Step<'_>) -> Result<(), StoreError> {
    if !state(step)?.was_enabled() {
        return Ok(());
    }
    let now = step.at.cluster_time;
    update(step, |state| state.restored = now)
}

/// Queues an unreferenced blob for garbage collection. It is retained if the store has a delay or an off-site copy, unless it was
/// checked out.
pub(crate) fn enqueue_blob(
    step: &mut Step<'_>,
    id: BlobId,
    chunks: u32,
    account: AccountId,
) -> Result<(), StoreError> {
    let number = garbage::enqueue_blob(step, id, chunks);
    let is_delayed = state(step)?.delay_ms > 0 || off_site::get(step)?.is_enabled();
    if chunks == 0 || !is_delayed || checkout::of_blob(step, id)?.is_some() {
        return Ok(());
    }
    let deletion = Deletion {
        index: step.at.index,
        number,
        time: step.at.cluster_time,
        date: date(step)?,
    };
    let row = RetainedBlob {
        chunks,
        deletion,
        is_erased: false,
    };
    step.put(Column::Blobs, keys::blob(id), &row);
    accounts::record(step, keys::blob_account(id), account)
}

/// Ends the retention of a blob of `chunks` chunks, which the same command must reference. Changes three rows, or
/// returns `false` if the blob is not retained as a whole.
pub(crate) fn revive(step: &mut Step<'_>, id: BlobId, chunks: u32) -> Result<bool, StoreError> {
    let Some(RetainedBlob { deletion, .. }) =
        blob(step, id)?.filter(|row| !row.is_erased && row.chunks == chunks)
    else {
        return Ok(false);
    };
    step.delete(Column::Blobs, keys::blob(id));
    let queued = super::keys::garbage_entry(deletion.index, deletion.number);
    match step.get(Column::GarbageQueue, &queued)? {
        Some(_) => step.delete(Column::GarbageQueue, queued),
        None => step.delete(Column::Blobs, keys::expiry(&deletion)),
    }
    let position = super::keys::garbage_entry(step.at.index, step.next_garbage_number());
    step.put(
        Column::Blobs,
        [super::keys::REVIVED, &position].concat().into(),
        &GarbageEntry::Revived {
            blob: id,
            chunks,
            next: 0,
        },
    );
    Ok(true)
}

/// Deletes the rows that retain a blob, if it has any. None of its chunks may be marked with their deletion.
pub(super) fn forget(step: &mut Step<'_>, id: BlobId) -> Result<(), StoreError> {
    if let Some(row) = blob(step, id)? {
        step.delete(Column::Blobs, keys::blob(id));
        step.delete(Column::Blobs, keys::expiry(&row.deletion));
    }
    Ok(())
}

/// Records that data of `deletion` was erased or lost.
pub(super) fn advance_horizon(step: &mut Step<'_>, deletion: &Deletion) -> Result<(), StoreError> {
    // A date from a clock that was ahead must not keep the horizon in the future.
    let now = date(step)?;
    update(step, |state| {
        state.horizon = state.horizon.max(deletion.date).min(now);
        state.short_until = state.short_until.max(deletion.time.plus(state.delay_ms));
    })
}

fn date(step: &Step<'_>) -> Result<WallTime, StoreError> {
    Ok(ledger::now(step, step.at.cluster_time)?.unwrap_or_default())
}

fn update(step: &mut Step<'_>, change: impl FnOnce(&mut DelayRow)) -> Result<(), StoreError> {
    let before = state(step)?;
    let mut row = before;
    change(&mut row);
    if row != before {
        step.put(Column::System, Bytes::from_static(keys::STATE), &row);
    }
    Ok(())
}
