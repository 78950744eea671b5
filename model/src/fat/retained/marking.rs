//! Marks the chunks of retained blobs, and unmarks those of revived ones. Unless it is being deleted, each copy of a
//! marked chunk is counted in its vendor's `retained` space and listed in the index of retained copies.

use super::{Deletion, ExpiryEntry, accounts, keys};
use crate::fat::cluster::STANDARD;
use crate::fat::keys::REVIVED_CURSOR;
use crate::fat::rows::{ChunkLocation, ChunkRow, CopyRow, GarbageEntry};
use crate::fat::space::{Holder, SpaceBatch};
use crate::fat::{chunks, query};
use crate::limits::CHUNKS_PER_GC_STEP;
use crate::step::Step;
use crate::store::{Column, StoreError};
use bytes::Bytes;

/// Runs one bounded step of unmarking revived blobs. Returns `false` if there are none.
pub(crate) fn collect_revived(step: &mut Step<'_>) -> Result<bool, StoreError> {
    let mut spaces = SpaceBatch::default();
    let mut budget = CHUNKS_PER_GC_STEP;
    for (key, entry) in query::revived_entries(step, budget)? {
        if collect(step, &mut spaces, &key, entry, &mut budget)? {
            step.delete(Column::Blobs, key.clone());
        }
        step.put_bytes(Column::System, Bytes::from_static(REVIVED_CURSOR), key);
        if budget == 0 {
            break;
        }
    }
    spaces.write(step);
    Ok(budget < CHUNKS_PER_GC_STEP)
}

/// Processes the queue entry of a retained or revived blob for up to `budget` chunks. Returns whether they
/// were the last ones.
pub(crate) fn collect(
    step: &mut Step<'_>,
    spaces: &mut SpaceBatch,
    key: &Bytes,
    mut entry: GarbageEntry,
    budget: &mut usize,
) -> Result<bool, StoreError> {
    let is_revived = matches!(entry, GarbageEntry::Revived { .. });
    let (GarbageEntry::Blob {
        blob, chunks, next, ..
    }
    | GarbageEntry::Revived { blob, chunks, next }) = &mut entry
    else {
        return Ok(false);
    };
    let blob = *blob;
    let mark = super::blob(step, blob)?
        .filter(|_| !is_revived)
        .map(|row| row.deletion);
    while *next < *chunks && *budget > 0 {
        set_mark(step, spaces, ChunkLocation { blob, index: *next }, mark)?;
        *next += 1;
        *budget -= 1;
    }
    if *next < *chunks {
        let column = if is_revived {
            Column::Blobs
        } else {
            Column::GarbageQueue
        };
        step.put(column, key.clone(), &entry);
        return Ok(false);
    }
    if let Some(deletion) = mark {
        step.put(
            Column::Blobs,
            keys::expiry(&deletion),
            &ExpiryEntry { blob, next: 0 },
        );
    }
    Ok(true)
}

fn set_mark(
    step: &mut Step<'_>,
    spaces: &mut SpaceBatch,
    place: ChunkLocation,
    mark: Option<Deletion>,
) -> Result<(), StoreError> {
    let mut chunk = chunks::require(step, place)?;
    if chunk.retained == mark {
        return Ok(());
    }
    for copy in chunk.row.live_copies() {
        if let Some(before) = &chunk.retained {
            unmark_copy(step, spaces, before, place, &chunk.row, copy)?;
        }
        if let Some(deletion) = &mark {
            mark_copy(step, spaces, deletion, place, &chunk.row, copy)?;
        }
    }
    // Retained chunks do not prevent the deletion of their class.
    if !chunk.class.is_empty() && query::class(step, &chunk.class)?.is_none() {
        STANDARD.clone_into(&mut chunk.class);
    }
    chunk.retained = mark;
    chunks::write(step, place, chunk)
}

/// Moves a copy from its vendor's used space to the retained space.
pub(crate) fn mark_copy(
    step: &mut Step<'_>,
    spaces: &mut SpaceBatch,
    deletion: &Deletion,
    place: ChunkLocation,
    chunk: &ChunkRow,
    copy: &CopyRow,
) -> Result<(), StoreError> {
    let account = accounts::of_mark(step, place.blob, deletion)?;
    accounts::change_total(step, account, copy, |total| {
        total.checked_add(chunk.copy_space(copy))
    })?;
    step.put(Column::Blobs, keys::copy(copy, account, deletion, place), &place);
    spaces.shift_copy(step, chunk, copy, Holder::Used, Holder::Retained)
}

/// The inverse of [`mark_copy`].
pub(crate) fn unmark_copy(
    step: &mut Step<'_>,
    spaces: &mut SpaceBatch,
    deletion: &Deletion,
    place: ChunkLocation,
    chunk: &ChunkRow,
    copy: &CopyRow,
) -> Result<(), StoreError> {
    let account = accounts::of_mark(step, place.blob, deletion)?;
    accounts::change_total(step, account, copy, |total| {
        total.checked_sub(chunk.copy_space(copy))
    })?;
    step.delete(Column::Blobs, keys::copy(copy, account, deletion, place));
    spaces.shift_copy(step, chunk, copy, Holder::Retained, Holder::Used)
}
