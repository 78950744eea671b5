//! Blobs that are being written.
//!
//! A long body is committed in slices while it uploads. The slices accumulate in a building blob, which
//! belongs to the gateway's session and is invisible to readers. Finalizing commits the last chunks and turns
//! the blob into an extent that a version or a part owns. A small blob can be stored inline in the FAT
//! instead.

use crate::fat;
use crate::fat::rows::{ChunkLocation, ChunkNote, ChunkRow, InlineRow};
use crate::ids::{AccountId, BlobId, SessionId};
use crate::limits::{
    CHUNK_BYTES_MAX, CHUNKS_PER_SLICE, FRAME_BYTES, IN_ROW_BYTES_MAX, INLINE_BYTES_MAX, PART_BYTES_MAX,
};
use crate::namespace::request::SliceCommand;
use crate::namespace::rows::{BlobOwner, BlobRow, BlobStorage, Content, Extent, WrappedKey};
use crate::namespace::{bounds, keys};
use crate::rejection::{BlobReason, InlineReason, Rejection, SizeReason, UploadReason};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use crate::units::stored_bytes;
use bytes::Bytes;

/// Commits the next chunks of a long body and their space, as part of a building blob of `session`.
///
/// Rejects with `Blob` if the blob belongs to another session or the slice is out of order. Also passes on
/// rejections from committing the space.
pub fn slice(
    step: &mut Step<'_>,
    session: SessionId,
    slice: &SliceCommand,
    notes: &[ChunkNote],
) -> Result<Reply, TransitionError> {
    let batch = ChunkBatch {
        blob: slice.blob,
        first: slice.first,
        chunk_bytes: slice.chunk_bytes,
        chunks: &slice.chunks,
        notes,
        class: &slice.class,
    };
    if batch.chunks.is_empty() {
        return Err(UploadReason::EmptySlice.into());
    }
    let (chunks, bytes) = commit(step, session, &batch)?;
    let row = BlobRow {
        owner: BlobOwner::Building(session),
        references: 0,
        storage: BlobStorage::Chunks(chunks),
        bytes,
        chunk_bytes: batch.chunk_bytes,
    };
    step.put(Column::Blobs, keys::building_blob(batch.blob), &row);
    Ok(Reply::Done)
}

/// Abandons a building blob of `session` and queues its chunks for garbage collection. Does nothing if the
/// blob is not building.
///
/// Rejects with `Blob` if the blob belongs to another session.
pub fn abandon(step: &mut Step<'_>, session: SessionId, blob: BlobId) -> Result<Reply, TransitionError> {
    check_session(session, blob)?;
    let key = keys::building_blob(blob);
    if let Some(row) = step.row::<BlobRow>(Column::Blobs, &key)? {
        let BlobStorage::Chunks(chunks) = row.storage else {
            return Err(
                StoreError::Inconsistent(format!("{blob} is a building blob, but is stored inline")).into(),
            );
        };
        step.delete(Column::Blobs, key);
        // A write that a restore interrupted may have finished in the lost history, and a second restore may need it.
        if crate::ids::Epoch::of(session.0) < fat::query::incarnation(step)?.epoch {
            fat::retained::enqueue_blob(step, blob, chunks, AccountId::FIRST)?;
        } else {
            fat::garbage::enqueue_blob(step, blob, chunks);
        }
    }
    Ok(Reply::Done)
}

/// Returns up to `limit` building blobs of `session`.
pub fn building_of_session(
    rows: &dyn Read,
    session: SessionId,
    limit: usize,
) -> Result<Vec<BlobId>, StoreError> {
    let range = KeyRange::prefix(&keys::building_blobs(session));
    let found = rows.rows::<BlobRow>(Column::Blobs, &range, limit)?;
    found.iter().map(|(key, _)| blob_of(key)).collect()
}

/// Parses the blob ID from a key of `Column::Blobs`.
pub fn blob_of(key: &[u8]) -> Result<BlobId, StoreError> {
    let too_short = || StoreError::Inconsistent(format!("a blob's key is too short: {} bytes", key.len()));
    let id = key.get(1..).and_then(|rest| rest.first_chunk::<16>());
    id.map(BlobId::from_bytes).ok_or_else(too_short)
}

/// Chunks that follow those already committed.
#[derive(Debug)]
pub(crate) struct ChunkBatch<'a> {
    pub blob: BlobId,
    /// The number of chunks already committed, which is also the index of the first chunk in this batch.
    pub first: u32,
    /// Plaintext bytes of every chunk except the blob's last.
    pub chunk_bytes: u64,
    pub chunks: &'a [ChunkRow],
    /// The placement notes to record for each chunk. Empty if the gateway sent none.
    pub notes: &'a [ChunkNote],
    /// The class under which the chunks were placed, and its settings version.
    pub class: &'a (String, u64),
}

/// Commits the last chunks of a blob and returns the extent that covers all of it. Deletes the building row
/// if there were slices. The caller takes ownership of the blob. `declared` is the plaintext size of the whole blob.
pub(crate) fn finish(
    step: &mut Step<'_>,
    session: SessionId,
    last: &ChunkBatch<'_>,
    declared: u64,
    key: &WrappedKey,
) -> Result<Extent, TransitionError> {
    bounds::check_wrapped_key(key)?;
    let blob = last.blob;
    if last.chunks.is_empty() && last.first == 0 {
        return Err(UploadReason::NoChunks.into());
    }
    let (chunks, bytes) = commit(step, session, last)?;
    if bytes != declared {
        return Err(BlobReason::Length { bytes, declared }.of(blob).into());
    }
    if last.first > 0 {
        step.delete(Column::Blobs, keys::building_blob(blob));
    }
    Ok(Extent {
        blob,
        offset: 0,
        bytes,
        blob_bytes: bytes,
        chunk_bytes: last.chunk_bytes,
        storage: BlobStorage::Chunks(chunks),
        key: key.clone(),
    })
}

/// Stores a small blob inline in the FAT and returns its content. The smallest blobs are embedded in the
/// version's row.
///
/// Rejects with `NotInlined` if the inline settings do not allow it. The gateway then stores the blob on
/// vendors instead.
pub(crate) fn inline(
    step: &mut Step<'_>,
    session: SessionId,
    blob: BlobId,
    plaintext_bytes: u64,
    sealed: &Bytes,
    key: &WrappedKey,
) -> Result<Content, TransitionError> {
    check_session(session, blob)?;
    bounds::check_wrapped_key(key)?;
    if plaintext_bytes == 0 || sealed.len() as u64 != stored_bytes(plaintext_bytes) {
        return Err(UploadReason::InlineLength {
            sealed: sealed.len(),
            plaintext: plaintext_bytes,
        }
        .into());
    }
    let mut settings: InlineRow = step
        .row(Column::System, fat::keys::INLINE)?
        .ok_or(InlineReason::NotConfigured)?;
    let cap = settings.cap_bytes.min(INLINE_BYTES_MAX);
    if plaintext_bytes > cap {
        return Err(InlineReason::TooLarge {
            bytes: plaintext_bytes,
            max: cap,
        }
        .into());
    }
    settings.used_bytes = settings.used_bytes.saturating_add(plaintext_bytes);
    if settings.used_bytes > settings.budget_bytes {
        return Err(InlineReason::BudgetExhausted.into());
    }
    step.put(Column::System, Bytes::from_static(fat::keys::INLINE), &settings);
    let extent = Extent {
        blob,
        offset: 0,
        bytes: plaintext_bytes,
        blob_bytes: plaintext_bytes,
        chunk_bytes: 0,
        storage: BlobStorage::Inline,
        key: key.clone(),
    };
    if sealed.len() <= IN_ROW_BYTES_MAX {
        return Ok(Content::Held(extent, sealed.clone()));
    }
    put_inline(step, blob, sealed)?;
    Ok(Content::Single(extent))
}

/// Stores inline bytes in their own row. Rejects with `Blob` if the blob already has one.
pub(crate) fn put_inline(step: &mut Step<'_>, blob: BlobId, sealed: &Bytes) -> Result<(), TransitionError> {
    let row = fat::keys::blob(blob);
    if step.get(Column::Inline, &row)?.is_some() {
        return Err(BlobReason::Exists.of(blob).into());
    }
    step.put_bytes(Column::Inline, row, sealed.clone());
    Ok(())
}

/// Commits a batch of chunks. Returns the blob's total number of chunks and bytes, including the batch.
fn commit(
    step: &mut Step<'_>,
    session: SessionId,
    batch: &ChunkBatch<'_>,
) -> Result<(u32, u64), TransitionError> {
    let blob = batch.blob;
    check_session(session, blob)?;
    if batch.chunks.len() > CHUNKS_PER_SLICE {
        return Err(UploadReason::TooManyChunks {
            count: batch.chunks.len(),
        }
        .into());
    }
    let before = committed_bytes(step, batch)?;
    let mut bytes = before;
    for chunk in batch.chunks {
        // Offset calculations require every chunk except the last to be exactly `chunk_bytes` long, and the
        // last to be no longer.
        if !bytes.is_multiple_of(batch.chunk_bytes)
            || !(1..=batch.chunk_bytes).contains(&chunk.plaintext_bytes)
        {
            return Err(BlobReason::ChunkLength {
                bytes: chunk.plaintext_bytes,
            }
            .of(blob)
            .into());
        }
        bytes += chunk.plaintext_bytes;
    }
    if bytes > PART_BYTES_MAX {
        return Err(SizeReason::Part { bytes }.into());
    }
    if !batch.chunks.is_empty() {
        let place = ChunkLocation {
            blob,
            index: batch.first,
        };
        fat::commit::commit_chunks(step, session, batch.class, place, batch.chunks, batch.notes)?;
    }
    let chunks =
        u32::try_from(bytes.div_ceil(batch.chunk_bytes)).map_err(|_| SizeReason::ChunksOverflow {
            chunk_bytes: batch.chunk_bytes,
        })?;
    Ok((chunks, bytes))
}

/// Checks that `batch` continues the blob, and returns the plaintext bytes committed before it.
fn committed_bytes(step: &Step<'_>, batch: &ChunkBatch<'_>) -> Result<u64, TransitionError> {
    let reject = |reason: BlobReason| TransitionError::from(reason.of(batch.blob));
    let whole_frames = batch.chunk_bytes.is_multiple_of(FRAME_BYTES);
    if !(1..=CHUNK_BYTES_MAX).contains(&batch.chunk_bytes) || !whole_frames {
        return Err(UploadReason::ChunkSize {
            bytes: batch.chunk_bytes,
        }
        .into());
    }
    if batch.first == 0 {
        // A blob's first chunk row exists from its first slice until the chunk is deleted.
        return match step.get(Column::Chunks, &fat::keys::chunk(batch.blob, 0))? {
            None => Ok(0),
            Some(_) => Err(reject(BlobReason::AlreadyStarted)),
        };
    }
    let Some(row) = step.row::<BlobRow>(Column::Blobs, &keys::building_blob(batch.blob))? else {
        return Err(reject(BlobReason::NotBuilding));
    };
    let committed = match row.storage {
        BlobStorage::Chunks(chunks) => Some(chunks),
        BlobStorage::Inline => None,
    };
    if committed != Some(batch.first) {
        return Err(reject(BlobReason::OutOfOrder {
            committed,
            first: batch.first,
        }));
    }
    if row.chunk_bytes != batch.chunk_bytes {
        return Err(reject(BlobReason::ChunkSizeChanged {
            expected: row.chunk_bytes,
            found: batch.chunk_bytes,
        }));
    }
    Ok(row.bytes)
}

fn check_session(session: SessionId, blob: BlobId) -> Result<(), Rejection> {
    if blob.session == session {
        Ok(())
    } else {
        Err(BlobReason::OtherSession { session }.of(blob))
    }
}
