//! Checkout records, which give a user proof that a checked-out object was deleted.
//!
//! The object's blobs go through ordinary garbage collection ([`super::garbage`]). This module records which
//! vendors held copies, and stores the deletion receipts that they sign, so that the user can fetch them.
//! Bytes that other objects still reference are counted as shared, and copies that no vendor signs for are
//! counted as forgotten.
//!
//! Each blob or manifest that needs receipts has a row that maps it to its [`CheckoutId`]. Garbage collection
//! looks for these rows only while at least one exists, so ordinary deletions cost nothing extra. Records and
//! receipts are pruned after `limits::CHECKOUT_KEPT_MS`, and the oldest receipts earlier if there are too
//! many.

use crate::checksum::Etag;
use crate::cluster_time::ClusterTime;
use crate::fat::keys;
use crate::fat::rows::{
    CheckoutCounts, CheckoutId, CheckoutReceiptRow, CheckoutRow, CheckoutVendor, ChunkRow, CopyState,
    DeletionReceipt, DeletionReceiptRow, SharedBytesRow,
};
use crate::ids::{BlobId, CopyId, ManifestId, VendorId, VersionId};
use crate::levels::{CHECKOUT_LEVEL, INLINE_CHECKOUT_LEVEL, RECOVERY_LEVEL};
use crate::limits::{CHECKOUT_KEPT_MS, CHECKOUT_RECEIPT_COPIES_MAX, CHECKOUT_ROWS_PER_STEP};
use crate::rejection;
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

pub(crate) fn check_level(step: &Step<'_>) -> Result<(), TransitionError> {
    Ok(rejection::check_level(step.level, CHECKOUT_LEVEL)?)
}

pub fn counts(rows: &dyn Read) -> Result<CheckoutCounts, StoreError> {
    let row = rows.row(Column::System, keys::CHECKOUTS)?;
    Ok(row.unwrap_or_default())
}

fn change_counts(
    step: &mut Step<'_>,
    change: impl FnOnce(&mut CheckoutCounts) -> Option<()>,
) -> Result<(), StoreError> {
    let mut row = counts(step)?;
    change(&mut row).ok_or_else(|| {
        StoreError::Inconsistent("more checkout rows were pruned than were counted".to_owned())
    })?;
    step.put(Column::System, Bytes::from_static(keys::CHECKOUTS), &row);
    Ok(())
}

pub fn get(rows: &dyn Read, id: CheckoutId) -> Result<Option<CheckoutRow>, StoreError> {
    rows.row(Column::Blobs, &keys::checkout(id))
}

/// Creates a checkout record, before any of its blobs are queued for deletion.
pub(crate) fn begin(step: &mut Step<'_>, id: CheckoutId, row: &CheckoutRow) -> Result<(), StoreError> {
    step.put(Column::Blobs, keys::checkout(id), row);
    step.put_bytes(Column::Blobs, keys::checkout_since(row.since, id), Bytes::new());
    if step.level >= RECOVERY_LEVEL {
        step.put_bytes(Column::Blobs, index_key(row), Bytes::new());
    }
    change_counts(step, |counts| {
        counts.kept += 1;
        Some(())
    })
}

/// Returns whether a checkout took `version`, which existed at log index `since`, out of the bucket with this name.
///
/// A rename, a copy and a recovery all give an object a new version ID, so a later version with the same ETag counts too.
pub(crate) fn took(
    rows: &dyn Read,
    bucket: &str,
    etag: Etag,
    version: VersionId,
    since: u64,
) -> Result<bool, StoreError> {
    if counts(rows)?.kept == 0 {
        return Ok(false);
    }
    let content = keys::checked_out_content(bucket, etag);
    let last = VersionId {
        order: since,
        random: u64::MAX,
    };
    let later = KeyRange::prefix(&content).from(Bound::Excluded(keys::checked_out(&content, last)));
    Ok(rows
        .get(Column::Blobs, &keys::checked_out(&content, version))?
        .is_some()
        || first_key(rows, &later)?.is_some())
}

/// Records that checkout `id` erases an inline blob. Unlike chunks, its bytes remain in the backups that a recovery reads.
pub(crate) fn record_inline(step: &mut Step<'_>, id: CheckoutId, blob: BlobId) {
    if step.level >= INLINE_CHECKOUT_LEVEL {
        let key = Bytes::from([&keys::checked_out_inline(blob)[..], &id.0.to_be_bytes()[..]].concat());
        step.put_bytes(Column::Blobs, key.clone(), Bytes::new());
        step.put_bytes(Column::Blobs, keys::checkout_inline(id), key);
    }
}

/// Returns whether a checkout in any bucket has erased this inline blob.
pub(crate) fn took_inline(rows: &dyn Read, blob: BlobId) -> Result<bool, StoreError> {
    Ok(counts(rows)?.kept > 0
        && first_key(rows, &KeyRange::prefix(&keys::checked_out_inline(blob)))?.is_some())
}

fn index_key(row: &CheckoutRow) -> Bytes {
    keys::checked_out(&keys::checked_out_content(&row.bucket, row.etag), row.version)
}

/// Updates a checkout record, unless it has been pruned.
fn change(
    step: &mut Step<'_>,
    id: CheckoutId,
    change: impl FnOnce(&mut CheckoutRow),
) -> Result<(), StoreError> {
    if let Some(mut row) = get(step, id)? {
        change(&mut row);
        step.put(Column::Blobs, keys::checkout(id), &row);
    }
    Ok(())
}

/// Returns the checkout that needs deletion receipts for this blob, if any.
pub fn of_blob(rows: &dyn Read, blob: BlobId) -> Result<Option<CheckoutId>, StoreError> {
    lookup(rows, &keys::checkout_blob(blob))
}

/// Returns the checkout that needs deletion receipts for this manifest, if any.
pub(crate) fn of_manifest(rows: &dyn Read, manifest: ManifestId) -> Result<Option<CheckoutId>, StoreError> {
    lookup(rows, &keys::checkout_manifest(manifest))
}

fn lookup(rows: &dyn Read, key: &[u8]) -> Result<Option<CheckoutId>, StoreError> {
    if counts(rows)?.leaving == 0 {
        return Ok(None);
    }
    rows.get(Column::Blobs, key)?.map(|id| parse_id(&id)).transpose()
}

/// Parses the id at the end of a value or key.
pub fn parse_id(bytes: &[u8]) -> Result<CheckoutId, StoreError> {
    let id = keys::tail::<16>(bytes).map(|id| CheckoutId(u128::from_be_bytes(id)));
    id.ok_or_else(|| StoreError::Inconsistent("a checkout's id is too short".to_owned()))
}

/// Records that a blob is being deleted for checkout `id`.
pub(crate) fn track_blob(step: &mut Step<'_>, id: CheckoutId, blob: BlobId) -> Result<(), StoreError> {
    // Bytes of this blob that were counted as shared are being deleted after all.
    let key = keys::checkout_shared(id, blob);
    if let Some(shared) = step.row::<SharedBytesRow>(Column::Blobs, &key)? {
        step.delete(Column::Blobs, key);
        change(step, id, |row| {
            row.shared_bytes = row.shared_bytes.saturating_sub(shared.bytes)
        })?;
    }
    super::retained::forget(step, blob)?;
    track(step, id, keys::checkout_blob(blob))
}

/// Records that a manifest is being deleted for checkout `id`.
pub(crate) fn track_manifest(
    step: &mut Step<'_>,
    id: CheckoutId,
    manifest: ManifestId,
) -> Result<(), StoreError> {
    track(step, id, keys::checkout_manifest(manifest))
}

fn track(step: &mut Step<'_>, id: CheckoutId, key: Bytes) -> Result<(), StoreError> {
    step.put_bytes(Column::Blobs, key, Bytes::copy_from_slice(&id.0.to_be_bytes()));
    change(step, id, |row| row.open += 1)?;
    change_counts(step, |counts| {
        counts.leaving += 1;
        Some(())
    })
}

/// Records bytes of a checked-out object that remain stored because something else references their blob.
pub(crate) fn record_shared_bytes(
    step: &mut Step<'_>,
    id: CheckoutId,
    (blob, bytes): (BlobId, u64),
) -> Result<(), StoreError> {
    let key = keys::checkout_shared(id, blob);
    let before = step.row::<SharedBytesRow>(Column::Blobs, &key)?;
    let row = SharedBytesRow {
        bytes: before.map_or(0, |row| row.bytes) + bytes,
    };
    step.put(Column::Blobs, key, &row);
    change(step, id, |row| row.shared_bytes += bytes)
}

/// Records that the last of a blob's chunks has been deleted.
pub(crate) fn on_blob_deleted(step: &mut Step<'_>, blob: BlobId) -> Result<(), StoreError> {
    untrack(step, keys::checkout_blob(blob))
}

/// Records that the last page of a manifest has been collected.
pub(crate) fn on_manifest_deleted(step: &mut Step<'_>, manifest: ManifestId) -> Result<(), StoreError> {
    untrack(step, keys::checkout_manifest(manifest))
}

fn untrack(step: &mut Step<'_>, key: Bytes) -> Result<(), StoreError> {
    let Some(id) = lookup(step, &key)? else {
        return Ok(());
    };
    step.delete(Column::Blobs, key);
    change(step, id, |row| row.open = row.open.saturating_sub(1))?;
    change_counts(step, |counts| {
        counts.leaving = counts.leaving.checked_sub(1)?;
        Some(())
    })
}

/// Counts, per vendor, the copies of a blob whose deletion was ordered.
#[derive(Debug, Default)]
pub(crate) struct OrderedDeletions(BTreeMap<VendorId, CheckoutVendor>);

impl OrderedDeletions {
    /// Counts the copies of a chunk whose deletion was just ordered. `holders` had copies before. A holder
    /// that is missing from the chunk's row got no deletion order, so its copy counts as forgotten. Copies
    /// that a conversion superseded also contain the object's data, so they need receipts too.
    pub(crate) fn add(&mut self, holders: &[VendorId], chunk: &ChunkRow) {
        for copy in &chunk.copies {
            self.entry(copy.vendor).copies += 1;
        }
        for vendor in holders {
            let mut current = chunk.copies.iter().filter(|copy| !copy.is_superseded());
            if current.all(|copy| copy.vendor != *vendor) {
                let entry = self.entry(*vendor);
                entry.copies += 1;
                entry.forgotten += 1;
            }
        }
    }

    fn entry(&mut self, vendor: VendorId) -> &mut CheckoutVendor {
        self.0.entry(vendor).or_insert_with(|| empty_entry(vendor))
    }

    /// Adds the counts to the record of checkout `id`.
    pub(crate) fn write(self, step: &mut Step<'_>, id: CheckoutId) -> Result<(), StoreError> {
        change(step, id, |row| {
            for more in self.0.into_values() {
                let entry = entry_of(&mut row.vendors, more.vendor);
                entry.copies += more.copies;
                entry.forgotten += more.forgotten;
            }
        })
    }
}

fn empty_entry(vendor: VendorId) -> CheckoutVendor {
    CheckoutVendor {
        vendor,
        copies: 0,
        signed: 0,
        forgotten: 0,
    }
}

fn entry_of(vendors: &mut Vec<CheckoutVendor>, vendor: VendorId) -> &mut CheckoutVendor {
    let at = vendors.partition_point(|entry| entry.vendor < vendor);
    if vendors.get(at).is_none_or(|entry| entry.vendor != vendor) {
        vendors.insert(at, empty_entry(vendor));
    }
    &mut vendors[at]
}

/// The copies that a vendor has deleted and that may belong to checkouts, by blob.
#[derive(Debug)]
pub(crate) struct DeletedCopies {
    has_checkouts: bool,
    copies: BTreeMap<BlobId, Vec<CopyId>>,
}

impl DeletedCopies {
    pub(crate) fn new(rows: &dyn Read) -> Result<Self, StoreError> {
        Ok(Self {
            has_checkouts: counts(rows)?.leaving > 0,
            copies: BTreeMap::new(),
        })
    }

    /// Records the removal of a copy. `chunk` is the row before the removal. A copy that was moved away
    /// before the checkout does not belong to it.
    pub(crate) fn add(&mut self, blob: BlobId, copy: CopyId, chunk: &ChunkRow) {
        if self.has_checkouts && chunk.copies.iter().all(|copy| copy.state == CopyState::Deleting) {
            self.copies.entry(blob).or_default().push(copy);
        }
    }

    /// Updates the checkout records, and stores the deletion receipt if the vendor signed one that lists
    /// their copies.
    pub(crate) fn write(
        self,
        step: &mut Step<'_>,
        vendor: VendorId,
        receipt: Option<&DeletionReceipt>,
    ) -> Result<(), StoreError> {
        let mut by_checkout: BTreeMap<CheckoutId, Vec<CopyId>> = BTreeMap::new();
        for (blob, copies) in self.copies {
            if let Some(id) = of_blob(step, blob)? {
                by_checkout.entry(id).or_default().extend(copies);
            }
        }
        let mut is_receipt_needed = false;
        for (id, copies) in by_checkout {
            if get(step, id)?.is_none() {
                continue;
            }
            let positions = receipt
                .map(|receipt| positions(receipt, &copies))
                .unwrap_or_default();
            let (all, signed) = (copies.len() as u64, positions.len() as u64);
            change(step, id, |row| {
                let entry = entry_of(&mut row.vendors, vendor);
                entry.signed += signed;
                entry.forgotten += all - signed;
            })?;
            if !positions.is_empty() {
                let key = keys::checkout_receipt(id, step.at.index);
                step.put(Column::Blobs, key, &CheckoutReceiptRow { places: positions });
                is_receipt_needed = true;
            }
        }
        match receipt.filter(|_| is_receipt_needed) {
            Some(receipt) => store_receipt(step, vendor, receipt),
            None => Ok(()),
        }
    }
}

/// Returns the sorted positions of `copies` in a receipt's list.
fn positions(receipt: &DeletionReceipt, copies: &[CopyId]) -> Vec<u16> {
    let by_copy: BTreeMap<CopyId, u16> = receipt.copies.iter().copied().zip(0..).collect();
    let mut positions: Vec<u16> = copies
        .iter()
        .filter_map(|copy| by_copy.get(copy).copied())
        .collect();
    positions.sort_unstable();
    positions
}

fn store_receipt(step: &mut Step<'_>, vendor: VendorId, receipt: &DeletionReceipt) -> Result<(), StoreError> {
    let row = DeletionReceiptRow {
        vendor,
        since: step.at.cluster_time,
        receipt: receipt.clone(),
    };
    step.put(Column::Blobs, keys::deletion_receipt(step.at.index), &row);
    change_counts(step, |counts| {
        counts.receipt_copies += receipt.copies.len() as u64;
        Some(())
    })
}

/// Returns whether any checkout record or receipt is due to be pruned at `now`.
pub fn is_due(rows: &dyn Read, now: ClusterTime) -> Result<bool, StoreError> {
    let counts = counts(rows)?;
    if counts.kept == 0 && counts.receipt_copies == 0 {
        return Ok(false);
    }
    Ok(oldest_due(rows, now)?.is_some() || receipt_due(rows, now)?.is_some())
}

fn is_expired(since: ClusterTime, now: ClusterTime) -> bool {
    since.plus(CHECKOUT_KEPT_MS) <= now
}

/// Returns the oldest checkout record, if it is due to be pruned.
fn oldest_due(rows: &dyn Read, now: ClusterTime) -> Result<Option<(Bytes, CheckoutId)>, StoreError> {
    let range = KeyRange::prefix(keys::CHECKOUTS_SINCE);
    let key = first_key(rows, &range)?;
    let Some(key) = key else { return Ok(None) };
    let since = key.get(2..10).and_then(|bytes| bytes.try_into().ok());
    let since = since.map(u64::from_be_bytes).map(ClusterTime);
    let since = since.ok_or_else(|| StoreError::Inconsistent("a checkout has no timestamp".to_owned()))?;
    let id = parse_id(&key)?;
    Ok(is_expired(since, now).then_some((key, id)))
}

/// Returns the oldest receipt, if it is due to be pruned.
fn receipt_due(rows: &dyn Read, now: ClusterTime) -> Result<Option<(Bytes, u64)>, StoreError> {
    let range = KeyRange::prefix(keys::DELETION_RECEIPTS);
    let first = rows.rows::<DeletionReceiptRow>(Column::Blobs, &range, 1)?.pop();
    let too_many = counts(rows)?.receipt_copies > CHECKOUT_RECEIPT_COPIES_MAX;
    Ok(first
        .filter(|(_, row)| too_many || is_expired(row.since, now))
        .map(|(key, row)| (key, row.receipt.copies.len() as u64)))
}

fn first_key(rows: &dyn Read, range: &KeyRange) -> Result<Option<Bytes>, StoreError> {
    Ok(rows.row_keys(Column::Blobs, range, Direction::Forward, 1)?.pop())
}

/// Runs one bounded step of pruning: removes expired checkout records and receipts, and the oldest receipts
/// if there are too many.
pub fn prune(step: &mut Step<'_>) -> Result<Reply, TransitionError> {
    check_level(step)?;
    let now = step.at.cluster_time;
    let mut budget = CHECKOUT_ROWS_PER_STEP;
    while budget > 0 {
        budget -= 1;
        let Some((key, copies)) = receipt_due(step, now)? else {
            break;
        };
        step.delete(Column::Blobs, key);
        change_counts(step, |counts| {
            counts.receipt_copies = counts.receipt_copies.checked_sub(copies)?;
            Some(())
        })?;
    }
    while budget > 0
        && let Some((key, id)) = oldest_due(step, now)?
    {
        if let Some(inline) = step.get(Column::Blobs, &keys::checkout_inline(id))? {
            step.delete(Column::Blobs, inline);
        }
        let of_checkout = KeyRange::prefix(&keys::of_checkout(id));
        let children = step.row_keys(Column::Blobs, &of_checkout, Direction::Forward, budget)?;
        budget -= children.len();
        for row in children {
            step.delete(Column::Blobs, row);
        }
        if budget == 0 {
            break;
        }
        budget -= 1;
        step.delete(Column::Blobs, key);
        if step.level >= RECOVERY_LEVEL
            && let Some(row) = get(step, id)?
        {
            step.delete(Column::Blobs, index_key(&row));
        }
        step.delete(Column::Blobs, keys::checkout(id));
        change_counts(step, |counts| {
            counts.kept = counts.kept.checked_sub(1)?;
            Some(())
        })?;
    }
    let more = is_due(step, now)?;
    Ok(Reply::Progress { more })
}
