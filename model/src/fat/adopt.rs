//! Adoption of quarantined copies after a restore.
//!
//! Copies move while a cluster runs, so a restored FAT may expect them on vendors that have deleted them
//! since the backup. The vendors that now store them keep them in quarantine, because the FAT does not
//! reference them.
//!
//! A chunk id is never reused for different content, so a quarantined copy is as good as any other. Vendors
//! offer their copies of under-replicated chunks, and this module adds them to the chunk rows. An offer is
//! skipped if the digest does not match, the chunk already has enough copies, or the vendor has another copy
//! of it that must stay.
//!
//! Each shard of an erasure-coded chunk has its own id and digest, so a shard that was moved or rebuilt is
//! adopted in the same way, unless that shard already has a readable copy. Copies from a conversion after the
//! backup are left to [`super::salvage`]. An off-site copy is adopted if its chunk is queued for one.

use crate::fat::rows::{ChunkLocation, ChunkRow, CopyKind, CopyRow, CopyState, StoredChunk, VendorState};
use crate::fat::space::{Holder, SpaceBatch};
use crate::fat::{chunks, cluster, epoch, keys, query, salvage, vendor};
use crate::ids::{CopyId, Digest, Epoch, VendorId};
use crate::limits::{CHUNKS_PER_SCAN_STEP, PIECES_MAX};
use crate::rejection::{ChunkReason, PlacementReason};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};

/// A complete quarantined copy of an under-replicated chunk, as offered by its vendor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferedCopy {
    /// The location of the chunk's row, from [`query::UnderReplicatedChunk`].
    pub place: ChunkLocation,
    pub copy: CopyId,
    /// BLAKE3 of its stored bytes.
    pub digest: Digest,
    /// The device class whose space it occupies.
    pub device_class: String,
    /// The number of pieces that it was split into.
    pub pieces: u32,
}

/// Adds the copies in `offered` to their chunks' rows if they are quarantined and still needed. The others
/// are skipped, because another vendor may have offered a copy first.
///
/// # Errors
/// Rejected below the format level of backups, if the vendor is offline or revoked, or if more than
/// [`CHUNKS_PER_SCAN_STEP`] copies are offered.
pub fn adopt(
    step: &mut Step<'_>,
    vendor: VendorId,
    offered: &[OfferedCopy],
) -> Result<Reply, TransitionError> {
    epoch::check_level(step)?;
    if offered.len() > CHUNKS_PER_SCAN_STEP {
        return Err(ChunkReason::TooManyOffered.into());
    }
    let row = vendor::require_admitted(step, vendor)?;
    let state = query::vendor_plan(step, vendor)?.copy_state(&row);
    if row.state == VendorState::Dead || !state.is_readable() {
        return Err(PlacementReason::VendorOffline { vendor }.into());
    }
    // Copies from earlier epochs than these are being deleted.
    let quarantined = query::quarantine_ends(step)?..cluster::epoch(step)?;
    let mut spaces = SpaceBatch::default();
    for offer in offered {
        let indexed = step.get(Column::Copies, &keys::copy(vendor, offer.copy))?;
        if !quarantined.contains(&Epoch::of(offer.copy.lease.0)) || indexed.is_some() {
            continue;
        }
        let Some((mut chunk, kind)) = under_replicated_chunk(step, offer)? else {
            if query::spaces(step, vendor)?
                .iter()
                .any(|(name, _)| *name == offer.device_class)
            {
                salvage::note_offer(step, vendor, offer)?;
            }
            continue;
        };
        let has_space_row = spaces.get(step, vendor, &offer.device_class)?.is_some();
        if !has_space_row || !remove_conflicting_copy(step, &mut spaces, vendor, &mut chunk, &quarantined)? {
            continue;
        }
        let copy = CopyRow {
            vendor,
            lease: offer.copy.lease,
            device_class: offer.device_class.clone(),
            pieces: offer.pieces,
            score: 0,
            state,
            kind,
        };
        // The copy is already on disk, so its space is charged even if none is free.
        spaces.shift_copy(step, &chunk.row, &copy, Holder::Free, Holder::Used)?;
        step.put(Column::Copies, keys::copy(vendor, offer.copy), &offer.place);
        chunk.row.copies.push(copy);
        chunks::trim_surplus(step, &mut spaces, offer.place, chunk, None)?;
    }
    spaces.write(step);
    Ok(Reply::Done)
}

/// Returns the chunk that `offer` belongs to and the part of it that it contains, if the chunk needs it.
fn under_replicated_chunk(
    rows: &dyn Read,
    offer: &OfferedCopy,
) -> Result<Option<(StoredChunk, CopyKind)>, StoreError> {
    let is_complete = (1..=PIECES_MAX).contains(&offer.pieces);
    let Some(chunk) = chunks::get(rows, offer.place)?.filter(|_| is_complete) else {
        return Ok(None);
    };
    let off_site = chunk.row.off_site_contents();
    if (off_site.chunk, off_site.digest) == (offer.copy.chunk, offer.digest) {
        let is_queued = rows
            .get(Column::Blobs, &keys::off_site_entry(offer.place))?
            .is_some();
        return Ok((is_queued && chunk.retained.is_none()).then_some((chunk, CopyKind::OffSite)));
    }
    let shard = adoptable(&chunk.row).into_iter().find(|shard| {
        let contents = chunk.row.contents_of(*shard);
        contents.chunk == offer.copy.chunk && contents.digest == offer.digest
    });
    Ok(match shard {
        Some(shard) if chunks::health(rows, &chunk)?.lacks_copies() => Some((chunk, shard.into())),
        _ => None,
    })
}

/// Returns what an under-replicated chunk can adopt: its shards that have no readable copy, or a single
/// `None`, meaning a whole copy, if it is not erasure-coded.
pub(crate) fn adoptable(chunk: &ChunkRow) -> Vec<Option<u8>> {
    let Some(shape) = chunk.shape() else {
        return vec![None];
    };
    let is_missing = |shard: &Option<u8>| {
        let mut readable = chunk.copies.iter().filter(|copy| copy.state.is_readable());
        readable.all(|copy| copy.shard() != *shard)
    };
    (0..shape.shards()).map(Some).filter(is_missing).collect()
}

/// Returns whether `copy` is on `vendor` and belongs to the chunk's present layout. A vendor can hold only
/// one such copy, in addition to any that a conversion superseded.
pub(crate) fn occupies(copy: &CopyRow, vendor: VendorId) -> bool {
    copy.vendor == vendor && !copy.is_superseded()
}

/// Ensures that `vendor` has no other copy of the chunk. A damaged or lost copy from an earlier epoch is
/// removed from the FAT, which leaves any remains of it in quarantine. Returns `false` if the vendor has a
/// copy that must stay.
fn remove_conflicting_copy(
    step: &mut Step<'_>,
    spaces: &mut SpaceBatch,
    vendor: VendorId,
    chunk: &mut StoredChunk,
    quarantined: &std::ops::Range<Epoch>,
) -> Result<bool, StoreError> {
    let Some(at) = chunk.row.copies.iter().position(|copy| occupies(copy, vendor)) else {
        return Ok(true);
    };
    let other = &chunk.row.copies[at];
    if other.state != CopyState::Damaged || !quarantined.contains(&Epoch::of(other.lease.0)) {
        return Ok(false);
    }
    let other = chunk.row.copies.remove(at);
    spaces.shift_copy(step, &chunk.row, &other, Holder::Used, Holder::Free)?;
    step.delete(Column::Copies, keys::copy(vendor, chunk.row.copy_id(&other)));
    Ok(true)
}
