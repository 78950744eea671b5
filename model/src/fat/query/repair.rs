//! Queries for repair and rebalancing: chunk health, vendor plans, and the comparison of a vendor's local FAT
//! with the FAT.

use super::{by_vendor, closed_leases, cluster, copies, deletion_orders_from, vendor as vendor_row};
use crate::codec::versioned;
use crate::fat::query::DeletionPermit;
use crate::fat::rows::{
    ChunkCounts, ChunkLocation, CopyRow, CopyState, Health, PlacementScanRow, Selection, UnhealthyRow,
    VendorPlan,
};
use crate::fat::{adopt, chunks, keys, off_site_queue, placement_scan, salvage};
use crate::ids::{ChunkId, CopyId, Digest, Epoch, VendorId};
use crate::levels::ERASURE_LEVEL;
use crate::limits::{COPIES_PER_BATCH, LIST_SCAN_ROWS_MAX, LOCATE_PAGE_CHUNKS};
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A chunk that has fewer readable copies than its class requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnderReplicatedChunk {
    /// The location of its row.
    pub place: ChunkLocation,
    /// The id that vendors know: that of the chunk, or of a missing shard if the chunk is erasure-coded.
    /// A lost chunk is also listed under its [`salvage::wildcard_id`].
    pub chunk: ChunkId,
}

/// A cursor into the list of under-replicated chunks, which is sorted by health and then by row location.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnderReplicatedCursor {
    /// The health of the last chunk listed.
    pub health: Health,
    /// The location of its row.
    pub place: ChunkLocation,
}

/// A request to check whether the FAT and a vendor's local FAT list the same copies in a range. It covers
/// either the copies under closed leases or those under all other leases. Copies whose deletion was ordered
/// are always excluded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareRequest {
    pub vendor: VendorId,
    /// The exclusive start of the range. `None` starts at the first copy.
    pub after: Option<CopyId>,
    /// The inclusive end of the range. `None` extends to the last copy.
    pub until: Option<CopyId>,
    /// The number of copies that the vendor has in the range.
    pub copies: u64,
    /// See [`copies_digest`].
    pub digest: Digest,
    /// Compares the copies under leases that are not closed, instead of those under closed leases.
    pub open: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareReply {
    /// Both sides list the same copies.
    Same,
    /// The lists differ, and there are too many copies to return. The vendor should split the range.
    Differs,
    /// The lists differ, and these are the FAT's copies, at most `limits::COPIES_PER_BATCH`. The vendor
    /// checks for the ones that it lacks and reports them lost. It requests verdicts for its copies that are
    /// not listed.
    These(Vec<CopyId>),
}

versioned!(CompareRequest = 2, CompareReply);

/// Returns the digest that both sides compare: BLAKE3 of the copy ids in order.
#[must_use]
pub fn copies_digest<'a>(copies: impl IntoIterator<Item = &'a CopyId>) -> Digest {
    let names: Vec<u8> = copies.into_iter().flat_map(|copy| copy.to_bytes()).collect();
    Digest::of(&names)
}

/// Returns the chunk counts by health.
pub fn chunk_counts(rows: &dyn Read) -> Result<ChunkCounts, StoreError> {
    Ok(rows.row(Column::System, keys::CHUNK_COUNTS)?.unwrap_or_default())
}

/// Returns the number of chunks whose layout differs from that of their class.
pub fn unconverted_count(rows: &dyn Read) -> Result<u64, StoreError> {
    Ok(crate::fat::conversion::state(rows)?.queued)
}

/// Returns the placement scan in progress, if any.
pub fn placement_scan(rows: &dyn Read) -> Result<Option<PlacementScanRow>, StoreError> {
    rows.row(Column::System, keys::PLACEMENT_SCAN)
}

/// Returns a vendor's plan, which is the default if none is stored.
pub fn vendor_plan(rows: &dyn Read, vendor: VendorId) -> Result<VendorPlan, StoreError> {
    Ok(rows
        .row(Column::Vendors, &keys::vendor_plan(vendor))?
        .unwrap_or_default())
}

/// Returns the vendors that have a stored plan.
pub fn vendor_plans(rows: &dyn Read) -> Result<Vec<(VendorId, VendorPlan)>, StoreError> {
    by_vendor(rows, Column::Vendors, keys::VENDOR_PLANS)
}

/// Returns the location of the chunk row of a copy on `vendor`.
pub fn copy_place(
    rows: &dyn Read,
    vendor: VendorId,
    copy: CopyId,
) -> Result<Option<ChunkLocation>, StoreError> {
    rows.row(Column::Copies, &keys::copy(vendor, copy))
}

/// Returns up to `limit` chunks with this health after `after`, sorted by row location.
pub fn unhealthy(
    rows: &dyn Read,
    health: Health,
    after: Option<ChunkLocation>,
    limit: usize,
) -> Result<Vec<(ChunkLocation, UnhealthyRow)>, StoreError> {
    let range = KeyRange::prefix(&keys::unhealthy_of(health))
        .after(after.map(|after| keys::unhealthy(health, after)));
    let found: Vec<(Bytes, UnhealthyRow)> = rows.rows(Column::Blobs, &range, limit)?;
    let placed = found.into_iter().map(|(key, row)| {
        let place = key
            .get(2..)
            .ok_or_else(|| StoreError::Inconsistent("a blob's key is too short".to_owned()))?;
        Ok((placement_scan::parse_chunk_key(place)?, row))
    });
    placed.collect()
}

/// Returns under-replicated chunks that have no good copy on `vendor`, most urgent first, starting after
/// `after`. An erasure-coded chunk has one entry for each missing shard. Examines up to `limit` chunks, and
/// returns where to resume if there may be more. There are at most `limit` entries, unless they all belong to
/// one chunk.
pub fn under_replicated(
    rows: &dyn Read,
    vendor: VendorId,
    after: Option<UnderReplicatedCursor>,
    limit: usize,
) -> Result<(Vec<UnderReplicatedChunk>, Option<UnderReplicatedCursor>), StoreError> {
    let (mut found, mut left, mut cursor) = (Vec::new(), limit, None);
    if left == 0 {
        return Ok((found, None));
    }
    if vendor_row(rows, vendor)?.is_some_and(|row| row.characteristics.is_off_site()) {
        return without_off_site_copy(rows, after, limit);
    }
    let may_be_converted = cluster(rows)?.is_some_and(|row| row.format_level >= ERASURE_LEVEL);
    let is_remaining =
        |health: &Health| health.lacks_copies() && after.is_none_or(|after| *health >= after.health);
    for health in Health::UNHEALTHY.into_iter().filter(is_remaining) {
        let from = after
            .filter(|after| after.health == health)
            .map(|after| after.place);
        let page = unhealthy(rows, health, from, left)?;
        left -= page.len();
        for (place, _) in page {
            let is_on_vendor =
                |copy: &CopyRow| adopt::occupies(copy, vendor) && copy.state != CopyState::Damaged;
            if let Some(chunk) = chunks::get(rows, place)?.map(|stored| stored.row) {
                let mut wanted = Vec::new();
                if !chunk.copies.iter().any(is_on_vendor) {
                    let missing = adopt::adoptable(&chunk).into_iter();
                    wanted.extend(missing.map(|shard| chunk.contents_of(shard).chunk));
                }
                if health == Health::Lost && may_be_converted {
                    wanted.push(salvage::wildcard_id(&chunk.digest));
                }
                if !found.is_empty() && found.len() + wanted.len() > limit {
                    return Ok((found, cursor));
                }
                found.extend(
                    wanted
                        .into_iter()
                        .map(|chunk| UnderReplicatedChunk { place, chunk }),
                );
            }
            cursor = Some(UnderReplicatedCursor { health, place });
        }
        if left == 0 {
            return Ok((found, cursor));
        }
    }
    Ok((found, None))
}

/// Implements [`under_replicated`] for a friend. The health in its cursor has no meaning.
fn without_off_site_copy(
    rows: &dyn Read,
    after: Option<UnderReplicatedCursor>,
    limit: usize,
) -> Result<(Vec<UnderReplicatedChunk>, Option<UnderReplicatedCursor>), StoreError> {
    let mut found = Vec::new();
    for (place, _) in off_site_queue::page(rows, after.map(|after| after.place), limit)? {
        let chunk = chunks::require(rows, place)?.row.off_site_contents().chunk;
        found.push(UnderReplicatedChunk { place, chunk });
    }
    let last = found.last().filter(|_| found.len() == limit);
    let next = last.map(|last| UnderReplicatedCursor {
        health: Health::Lost,
        place: last.place,
    });
    Ok((found, next))
}

/// Returns how the vendors of chunks were selected.
pub fn selections(rows: &dyn Read, places: &[ChunkLocation]) -> Result<Vec<Vec<Selection>>, StoreError> {
    let of = |place: &ChunkLocation| {
        Ok(chunks::get(rows, *place)?.map_or_else(Vec::new, |chunk| chunk.selections))
    };
    places.iter().take(LOCATE_PAGE_CHUNKS).map(of).collect()
}

/// Compares a range of a vendor's local FAT with the FAT. See [`CompareRequest`].
pub fn compare(rows: &dyn Read, request: &CompareRequest) -> Result<CompareReply, StoreError> {
    let vendor = request.vendor;
    let (found, more) = copies(rows, vendor, request.after, LIST_SCAN_ROWS_MAX)?;
    // Compare ids as bytes, which is the order of both tables.
    let inside = |copy: &CopyId| {
        request
            .until
            .is_none_or(|until| copy.to_bytes() <= until.to_bytes())
    };
    let reaches_end = !more || found.last().is_some_and(|(copy, _)| !inside(copy));
    if !reaches_end {
        return Ok(CompareReply::Differs);
    }
    let ordered = deletion_orders_from(rows, vendor, None, &DeletionPermit::ALL, LIST_SCAN_ROWS_MAX)?;
    let ordered: BTreeSet<CopyId> = ordered.into_iter().map(|(_, copy)| copy).collect();
    let (epoch, closed) = (cluster(rows)?.map(|row| row.epoch), closed_leases(rows)?);
    // Leases from an earlier epoch count as closed, because no copies are written under them.
    let is_closed = |copy: &CopyId| Some(Epoch::of(copy.lease.0)) != epoch || closed.is_closed(copy.lease);
    let counted: Vec<CopyId> = found
        .into_iter()
        .map(|(copy, _)| copy)
        .filter(|copy| inside(copy) && is_closed(copy) != request.open && !ordered.contains(copy))
        .collect();
    Ok(
        if counted.len() as u64 == request.copies && copies_digest(&counted) == request.digest {
            CompareReply::Same
        } else if counted.len() > COPIES_PER_BATCH {
            CompareReply::Differs
        } else {
            CompareReply::These(counted)
        },
    )
}
