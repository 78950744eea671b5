//! Invariants of checkout records: the counts are exact, and no related row outlives its checkout.

use super::{CheckResult, each, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use ullage_model::fat::rows::{CheckoutId, CheckoutReceiptRow, CheckoutRow, DeletionReceiptRow};
use ullage_model::fat::{checkout, keys};
use ullage_model::ids::BlobId;
use ullage_model::store::{Column, Direction, KeyRange, Read, StoreError};

/// Checks all checkout rows. `blobs` contains the blobs that have chunks.
pub(super) fn check(rows: &dyn Read, blobs: &BTreeSet<BlobId>) -> CheckResult {
    let mut leaving: BTreeMap<CheckoutId, u64> = BTreeMap::new();
    let mut all = 0;
    for prefix in [b"tb".as_slice(), b"tm"] {
        for (key, id) in raw_rows(rows, prefix)? {
            all += 1;
            *leaving.entry(checkout::parse_id(&id)?).or_default() += 1;
            if prefix == b"tb" {
                let is_there = blobs.iter().any(|blob| keys::checkout_blob(*blob) == key);
                ensure(is_there, || {
                    "a checkout is waiting for receipts for a blob that no longer exists".to_owned()
                })?;
            }
        }
    }
    let mut kept = 0;
    each(
        rows,
        Column::Blobs,
        &KeyRange::prefix(b"tc"),
        |key, row: CheckoutRow| {
            let id = checkout::parse_id(key)?;
            kept += 1;
            let open = leaving.get(&id).copied().unwrap_or_default();
            ensure(row.open == open, || {
                format!(
                    "checkout {id} is waiting for {} blobs and manifests, but {open} are being deleted",
                    row.open
                )
            })?;
            ensure(row.shared_bytes <= row.bytes, || {
                format!("checkout {id} has more shared bytes than total bytes")
            })?;
            for vendor in &row.vendors {
                let accounted = vendor.signed + vendor.forgotten;
                ensure(
                    accounted <= vendor.copies && (row.open > 0 || accounted == vendor.copies),
                    || format!("checkout {id} has inconsistent copy counts: {vendor:?}"),
                )?;
            }
            let since = keys::checkout_since(row.since, id);
            ensure(rows.get(Column::Blobs, &since)?.is_some(), || {
                format!("checkout {id} is missing from the expiry index")
            })
        },
    )?;
    let by_age = raw_rows(rows, keys::CHECKOUTS_SINCE)?.len() as u64;
    let mut copies = 0;
    each(
        rows,
        Column::Blobs,
        &KeyRange::prefix(keys::DELETION_RECEIPTS),
        |_, row: DeletionReceiptRow| {
            copies += row.receipt.copies.len() as u64;
            Ok(())
        },
    )?;
    for (key, id) in raw_rows(rows, b"tx")? {
        let owner = key.get(2..18).map(checkout::parse_id).transpose()?;
        let is_there = owner.is_some_and(|id| matches!(checkout::get(rows, id), Ok(Some(_))));
        ensure(is_there && !id.is_empty(), || {
            "a row belongs to a checkout that no longer exists".to_owned()
        })?;
        if key.get(18) == Some(&b'r') {
            let row: CheckoutReceiptRow = ullage_model::step::decode_row(Column::Blobs, &id)?;
            ensure(row.places.is_sorted() && !row.places.is_empty(), || {
                "a receipt's list of a checkout's copies is empty or unsorted".to_owned()
            })?;
        }
    }
    for (key, _) in raw_rows(rows, b"ti")? {
        let listed = rows.get(Column::Blobs, &keys::checkout_inline(checkout::parse_id(&key)?))?;
        ensure(listed.is_some_and(|listed| listed == key), || {
            "an inline blob belongs to a checkout that no longer exists".to_owned()
        })?;
    }
    let counts = checkout::counts(rows)?;
    ensure(
        (counts.leaving, counts.kept, counts.receipt_copies) == (all, kept, copies) && by_age == kept,
        || {
            format!(
                "the stored counts are {counts:?}, but there are {all} pending deletions, {kept} checkouts \
         ({by_age} in the expiry index) and {copies} copies in receipts"
            )
        },
    )
}

/// A key and its value.
type RawRow = (Vec<u8>, Vec<u8>);

/// Returns the rows with this prefix, without decoding them.
fn raw_rows(rows: &dyn Read, prefix: &[u8]) -> Result<Vec<RawRow>, StoreError> {
    let mut found = Vec::new();
    let range = KeyRange::prefix(prefix);
    rows.scan(Column::Blobs, &range, Direction::Forward, &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    })?;
    Ok(found)
}
