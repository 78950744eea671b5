//! Queries about the garbage queue and the deletion orders that it produces. An entry's *garbage index* is
//! the log index at which it lost its last reference.

use super::scan_rows;
use crate::cluster_time::ClusterTime;
use crate::fat::keys;
use crate::fat::rows::{DeletionOrderRow, GarbageEntry};
use crate::ids::{CopyId, VendorId};
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::{Bound, ControlFlow};

/// Identifies the garbage that no reader can still be using.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionPermit {
    /// Garbage queued below this log index is safe, because the reads of every live session have passed it.
    pub below_index: u64,
    /// Garbage queued before this time is safe, because readers are not waited for any longer.
    pub released_before: ClusterTime,
}

impl DeletionPermit {
    /// Allows all garbage, as if there were no readers.
    pub const ALL: Self = Self {
        below_index: u64::MAX,
        released_before: ClusterTime(u64::MAX),
    };

    /// Returns whether garbage that was queued at log index `index` and time `released` can have no readers
    /// left.
    #[must_use]
    pub fn allows(&self, index: u64, released: ClusterTime) -> bool {
        index < self.below_index || released < self.released_before
    }
}

/// Returns up to `limit` of a vendor's deletion orders that `permit` allows, oldest first, as (garbage index,
/// copy). A caller that knows that no order before `first` remains avoids scanning the tombstones of
/// acknowledged orders.
pub fn deletion_orders_from(
    rows: &dyn Read,
    vendor: VendorId,
    first: Option<(u64, CopyId)>,
    permit: &DeletionPermit,
    limit: usize,
) -> Result<Vec<(u64, CopyId)>, StoreError> {
    let mut found = Vec::new();
    let mut range = KeyRange::prefix(&vendor.0.to_be_bytes());
    if let Some((index, copy)) = first {
        range = range.from(Bound::Included(keys::deletion_order(vendor, index, copy)));
    }
    scan_rows(
        rows,
        Column::DeletionOrders,
        &range,
        |key, row: DeletionOrderRow| {
            let (index, copy) = parse_deletion_order_key(key)?;
            // Index and time both increase along the queue, so all orders after the first blocked one are
            // blocked too.
            if !permit.allows(index, row.released) || found.len() >= limit {
                return Ok(ControlFlow::Break(()));
            }
            found.push((index, copy));
            Ok(ControlFlow::Continue(()))
        },
    )?;
    Ok(found)
}

/// Parses the garbage index and the copy from a deletion order's key.
pub fn parse_deletion_order_key(key: &[u8]) -> Result<(u64, CopyId), StoreError> {
    let copy = keys::tail::<{ CopyId::BYTES }>(key).map(|bytes| CopyId::from_bytes(&bytes));
    let index = key
        .get(8..16)
        .and_then(|bytes| bytes.try_into().ok())
        .map(u64::from_be_bytes);
    index
        .zip(copy)
        .ok_or_else(|| StoreError::Inconsistent("a deletion order's key is malformed".to_owned()))
}

/// Returns the first `limit` entries of the garbage queue with their keys.
pub fn garbage_entries(rows: &dyn Read, limit: usize) -> Result<Vec<(Bytes, GarbageEntry)>, StoreError> {
    rows.rows(Column::GarbageQueue, &garbage_range(rows)?, limit)
}

/// Returns the first `limit` revived blobs whose chunks are still marked. They have a queue of their own, because live
/// data must not wait behind a manifest's readers.
pub fn revived_entries(rows: &dyn Read, limit: usize) -> Result<Vec<(Bytes, GarbageEntry)>, StoreError> {
    let mut range = KeyRange::prefix(keys::REVIVED);
    if let Some(cursor) = rows.get(Column::System, keys::REVIVED_CURSOR)? {
        range = range.from(Bound::Included(cursor));
    }
    rows.rows(Column::Blobs, &range, limit)
}

/// Returns whether there is a revived blob, or the entry at the front of the garbage queue may be collected.
///
/// A manifest's pages locate an object's data, and the inline data that they reference is deleted with them.
/// Like copies, they must therefore stay until no reader can request them. Entries behind a blocked manifest
/// were queued later, so their copies would have to wait anyway.
pub fn may_collect(rows: &dyn Read, permit: &DeletionPermit) -> Result<bool, StoreError> {
    if !revived_entries(rows, 1)?.is_empty() {
        return Ok(true);
    }
    match garbage_entries(rows, 1)?.pop() {
        Some((key, GarbageEntry::Manifest { released, .. })) => {
            Ok(permit.allows(garbage_index(&key)?, released))
        }
        Some(_) => Ok(true),
        None => Ok(false),
    }
}

/// Returns the key range of the garbage queue from its cursor on, which avoids scanning the tombstones of
/// collected entries.
pub(super) fn garbage_range(rows: &dyn Read) -> Result<KeyRange, StoreError> {
    let cursor = rows.get(Column::System, keys::GARBAGE_CURSOR)?;
    Ok(cursor.map_or_else(KeyRange::all, |key| KeyRange::all().from(Bound::Included(key))))
}

/// Returns the garbage index below which the queue is empty, so that no deletion order with a lower index can
/// still come from it. Returns 0 if nothing has been collected yet.
pub fn collected_index(rows: &dyn Read) -> Result<u64, StoreError> {
    let cursor = rows.get(Column::System, keys::GARBAGE_CURSOR)?;
    cursor.map_or(Ok(0), |key| garbage_index(&key))
}

/// Parses the garbage index from a key of the garbage queue.
pub fn garbage_index(key: &[u8]) -> Result<u64, StoreError> {
    let index = key
        .get(..8)
        .and_then(|bytes| bytes.try_into().ok())
        .map(u64::from_be_bytes);
    index.ok_or_else(|| StoreError::Inconsistent("a garbage queue key is malformed".to_owned()))
}
