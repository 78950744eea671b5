//! Garbage collection: how copies leave the FAT.
//!
//! A blob, manifest or upload that loses its last reference joins the garbage queue, keyed by the log index
//! at which that happened. Collection takes entries from the front in bounded steps, and turns their copies
//! into deletion orders. When a vendor acknowledges an order, the copy is removed from its chunk row and its
//! space is freed. The chunk row is deleted with its last copy.
//!
//! The chunks of a [`retained`] blob are only marked here, and their deletion is ordered later.
//!
//! A read that started earlier may still need the data. A [`query::DeletionPermit`] therefore controls when
//! manifests are collected and when orders are sent to vendors. Revoked vendors get no orders, and their
//! copies are removed at once. Manifests and uploads belong to the namespace, which this module reaches
//! through [`Referrers`].

use crate::fat::rows::{ChunkLocation, DeletionOrderRow, DeletionReceipt, GarbageEntry, StoredChunk};
use crate::fat::space::{Holder, SpaceBatch};
use crate::fat::{checkout, chunks, keys, query, retained, vendor};
use crate::ids::{BlobId, CopyId, ManifestId, UploadId, VendorId};
use crate::limits::{CHECKOUT_COPIES_PER_BATCH, CHUNKS_PER_GC_STEP, COPIES_PER_BATCH};
use crate::rejection::ChunkReason;
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, StoreError};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

/// The steps of garbage collection that belong to the namespace. The FAT is the lower layer, so it reaches
/// them only through this trait.
pub(crate) trait Referrers {
    /// Collects one page of an unreferenced manifest, and returns whether more pages remain.
    fn collect_manifest_page(
        &self,
        step: &mut Step<'_>,
        manifest: ManifestId,
    ) -> Result<bool, TransitionError>;

    /// Collects some parts of a completed or aborted upload, and returns whether more parts remain.
    fn collect_upload_page(&self, step: &mut Step<'_>, upload: UploadId) -> Result<bool, TransitionError>;

    /// Called when the last chunk row of an unreferenced blob has been deleted.
    fn on_blob_deleted(&self, step: &mut Step<'_>, blob: BlobId) -> Result<(), TransitionError>;
}

/// Queues all `chunks` chunks of an unreferenced blob for garbage collection, without a deletion delay. Returns the
/// entry's number within the command.
pub fn enqueue_blob(step: &mut Step<'_>, blob: BlobId, chunks: u32) -> u32 {
    let released = step.at.cluster_time;
    enqueue(
        step,
        &GarbageEntry::Blob {
            blob,
            chunks,
            next: 0,
            released,
        },
    )
}

/// Queues an unreferenced manifest. Its pages are processed when it is collected.
pub fn enqueue_manifest(step: &mut Step<'_>, manifest: ManifestId) {
    let released = step.at.cluster_time;
    enqueue(step, &GarbageEntry::Manifest { manifest, released });
}

/// Queues the parts of a completed or aborted upload.
pub fn enqueue_upload(step: &mut Step<'_>, upload: UploadId) {
    let released = step.at.cluster_time;
    enqueue(step, &GarbageEntry::Upload { upload, released });
}

fn enqueue(step: &mut Step<'_>, item: &GarbageEntry) -> u32 {
    let number = step.next_garbage_number();
    step.put(
        Column::GarbageQueue,
        keys::garbage_entry(step.at.index, number),
        item,
    );
    number
}

/// Moves the cursor of an empty queue to the current command.
pub(super) fn advance_idle_cursor(step: &mut Step<'_>) -> Result<(), StoreError> {
    if query::garbage_entries(step, 1)?.is_empty() {
        let cursor = keys::garbage_entry(step.at.index, 0);
        step.put_bytes(Column::System, Bytes::from_static(keys::GARBAGE_CURSOR), cursor);
    }
    Ok(())
}

/// Runs one bounded step from the front of the queue: up to [`CHUNKS_PER_GC_STEP`] chunks of blobs, or one
/// page of a manifest or upload. Does nothing if the first entry may still have readers according to
/// `permit`.
pub(crate) fn collect(
    step: &mut Step<'_>,
    referrers: &impl Referrers,
    permit: &query::DeletionPermit,
) -> Result<Reply, TransitionError> {
    if !query::may_collect(step, permit)? {
        return Ok(Reply::Progress { more: false });
    }
    retained::erasing::raise_order_floor(step, permit)?;
    if retained::marking::collect_revived(step)? {
        return Ok(Reply::Progress {
            more: query::may_collect(step, permit)?,
        });
    }
    let items = query::garbage_entries(step, CHUNKS_PER_GC_STEP)?;
    let mut spaces = SpaceBatch::default();
    let mut budget = CHUNKS_PER_GC_STEP;
    let mut cursor = None;
    for (at, (key, item)) in items.into_iter().enumerate() {
        let finished = match item {
            GarbageEntry::Blob { blob, .. } if retained::blob(step, blob)?.is_none() => {
                collect_blob(step, referrers, &mut spaces, &key, item, &mut budget)?
            }
            GarbageEntry::Blob { .. } | GarbageEntry::Revived { .. } => {
                retained::marking::collect(step, &mut spaces, &key, item, &mut budget)?
            }
            // One page may change as many rows as a whole command, so it gets a command of its own.
            GarbageEntry::Manifest { .. } | GarbageEntry::Upload { .. } if at > 0 => {
                cursor = Some(key);
                break;
            }
            GarbageEntry::Manifest { manifest, .. } => {
                budget = 0;
                !referrers.collect_manifest_page(step, manifest)?
            }
            GarbageEntry::Upload { upload, .. } => {
                budget = 0;
                !referrers.collect_upload_page(step, upload)?
            }
        };
        cursor = Some(key.clone());
        if finished {
            step.delete(Column::GarbageQueue, key);
        }
        if budget == 0 {
            break;
        }
    }
    if let Some(key) = cursor {
        step.put_bytes(Column::System, Bytes::from_static(keys::GARBAGE_CURSOR), key);
    }
    spaces.write(step);
    Ok(Reply::Progress {
        more: query::may_collect(step, permit)?,
    })
}

/// Orders the deletion of a blob's next chunks, and returns whether they were the last ones.
fn collect_blob(
    step: &mut Step<'_>,
    referrers: &impl Referrers,
    spaces: &mut SpaceBatch,
    key: &Bytes,
    item: GarbageEntry,
    budget: &mut usize,
) -> Result<bool, TransitionError> {
    let GarbageEntry::Blob {
        blob,
        chunks,
        next,
        released,
    } = item
    else {
        return Ok(false);
    };
    // A blob without chunks also uses budget, so that a long run of them is bounded.
    *budget -= 1;
    if chunks == 0 {
        on_blob_deleted(step, referrers, blob)?;
        return Ok(true);
    }
    let index = query::garbage_index(key)?;
    let batch = u32::try_from(*budget + 1).unwrap_or(u32::MAX);
    let end = next.saturating_add(batch).min(chunks);
    let mut last_removed = None;
    let mut checkout_deletions =
        checkout::of_blob(step, blob)?.map(|id| (id, checkout::OrderedDeletions::default()));
    for chunk in next..end {
        let place = ChunkLocation { blob, index: chunk };
        let ordered = checkout_deletions.as_mut().map(|(_, ordered)| ordered);
        let stored = chunks::require(step, place)?;
        if order_deletion(step, spaces, (index, released), place, stored, ordered)? {
            last_removed = Some(chunk);
        }
    }
    if let Some((id, ordered)) = checkout_deletions {
        ordered.write(step, id)?;
    }
    *budget = (*budget + 1).saturating_sub(end.abs_diff(next) as usize);
    if end == chunks {
        // If all its copies were on revoked vendors, no acknowledgement will arrive.
        if let Some(last) = last_removed
            && !has_chunks(step, blob, last)?
        {
            on_blob_deleted(step, referrers, blob)?;
        }
        return Ok(true);
    }
    let rest = GarbageEntry::Blob {
        blob,
        chunks,
        next: end,
        released,
    };
    step.put(Column::GarbageQueue, key.clone(), &rest);
    Ok(false)
}

/// Orders the deletion of a chunk's copies. Returns whether the chunk row was deleted immediately because no
/// vendor needs an order.
pub(super) fn order_deletion(
    step: &mut Step<'_>,
    spaces: &mut SpaceBatch,
    released: (u64, crate::cluster_time::ClusterTime),
    place: ChunkLocation,
    mut chunk: StoredChunk,
    ordered: Option<&mut checkout::OrderedDeletions>,
) -> Result<bool, TransitionError> {
    let vendors: Vec<VendorId> = chunk.row.live_copies().map(|copy| copy.vendor).collect();
    for &vendor in &vendors {
        chunks::retire(step, spaces, released, place, &mut chunk, vendor)?;
    }
    if let Some(ordered) = ordered {
        ordered.add(&vendors, &chunk.row);
    }
    chunk.retained = None;
    let is_empty = chunk.row.copies.is_empty();
    chunks::put(step, place, chunk)?;
    if is_empty {
        step.delete(Column::Chunks, keys::chunk(place.blob, place.index));
    }
    Ok(is_empty)
}

/// Like [`acknowledge`], but also stores the vendor's deletion receipt for checkouts.
///
/// # Errors
/// The same as for [`acknowledge`], with a limit of [`CHECKOUT_COPIES_PER_BATCH`] copies. Also rejected if
/// the receipt lists more copies than any agent would sign at once.
pub(crate) fn acknowledge_signed(
    step: &mut Step<'_>,
    referrers: &impl Referrers,
    vendor: VendorId,
    copies: &[(u64, CopyId)],
    receipt: &DeletionReceipt,
) -> Result<Reply, TransitionError> {
    checkout::check_level(step)?;
    if copies.len() > CHECKOUT_COPIES_PER_BATCH || receipt.copies.len() > COPIES_PER_BATCH {
        return Err(ChunkReason::TooManyWithReceipt.into());
    }
    acknowledge(step, referrers, vendor, copies, Some(receipt))
}

/// Records a vendor's acknowledgement that it has durably deleted copies. This frees their space, and deletes
/// each chunk row that loses its last copy. Orders that were already acknowledged are skipped.
///
/// # Errors
/// Rejected if the vendor does not exist, or if there are more than [`COPIES_PER_BATCH`] copies.
pub(crate) fn acknowledge(
    step: &mut Step<'_>,
    referrers: &impl Referrers,
    vendor: VendorId,
    copies: &[(u64, CopyId)],
    receipt: Option<&DeletionReceipt>,
) -> Result<Reply, TransitionError> {
    vendor::require(step, vendor)?;
    if copies.len() > COPIES_PER_BATCH {
        return Err(ChunkReason::TooManyCopies.into());
    }
    let mut spaces = SpaceBatch::default();
    let mut shrunk: BTreeMap<BlobId, u32> = BTreeMap::new();
    let mut deleted = checkout::DeletedCopies::new(step)?;
    for &(index, copy) in copies {
        let key = keys::deletion_order(vendor, index, copy);
        let Some(order) = step.row::<DeletionOrderRow>(Column::DeletionOrders, &key)? else {
            continue;
        };
        step.delete(Column::DeletionOrders, key);
        step.delete(Column::Copies, keys::copy(vendor, copy));
        let from = (vendor, order.device_class.as_str());
        spaces.shift(step, from, order.space, Holder::Erasing, Holder::Free)?;
        if remove_copy(step, vendor, copy, order.place, &mut deleted)? {
            let last = shrunk.entry(order.place.blob).or_default();
            *last = order.place.index.max(*last);
        }
    }
    spaces.write(step);
    deleted.write(step, vendor, receipt)?;
    for (blob, last) in shrunk {
        if !has_chunks(step, blob, last)? {
            on_blob_deleted(step, referrers, blob)?;
        }
    }
    Ok(Reply::Done)
}

/// Returns whether a blob has chunk rows left. It checks after `last`, the row that was just deleted, first:
/// deletion runs from front to back, so a scan from the start would cross the same tombstones every time.
pub(super) fn has_chunks(step: &Step<'_>, blob: BlobId, last: u32) -> Result<bool, StoreError> {
    let all = KeyRange::prefix(&blob.to_bytes());
    let after_last = all.clone().from(Bound::Excluded(keys::chunk(blob, last)));
    for range in [after_last, all] {
        if !step.rows::<StoredChunk>(Column::Chunks, &range, 1)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Called when the last chunk of an unreferenced blob has been deleted.
pub(super) fn on_blob_deleted(
    step: &mut Step<'_>,
    referrers: &impl Referrers,
    blob: BlobId,
) -> Result<(), TransitionError> {
    referrers.on_blob_deleted(step, blob)?;
    checkout::on_blob_deleted(step, blob)?;
    retained::forget(step, blob)?;
    step.delete_if_present(Column::Blobs, retained::keys::blob_account(blob))?;
    Ok(())
}

/// Removes a copy from its chunk row, and returns whether that deleted the row.
fn remove_copy(
    step: &mut Step<'_>,
    vendor: VendorId,
    copy: CopyId,
    place: ChunkLocation,
    deleted: &mut checkout::DeletedCopies,
) -> Result<bool, TransitionError> {
    let mut chunk = chunks::require(step, place)?;
    deleted.add(place.blob, copy, &chunk.row);
    if let Some(at) = chunk.row.position(vendor, copy) {
        chunk.row.copies.remove(at);
    }
    if chunk.row.copies.is_empty() {
        step.delete(Column::Chunks, keys::chunk(place.blob, place.index));
        return Ok(true);
    }
    chunks::put(step, place, chunk)?;
    Ok(false)
}
