//! Queries for checkout records and their deletion receipts.

use crate::fat::rows::{
    CheckoutId, CheckoutReceiptRow, CheckoutRow, DeletionOrderRow, DeletionReceipt, DeletionReceiptRow,
};
use crate::fat::{checkout, keys, query};
use crate::ids::{CopyId, VendorId};
use crate::limits::CHECKOUT_RECEIPTS_PER_PAGE;
use crate::signature::PublicKey;
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError, number_at_end};
use serde::{Deserialize, Serialize};

/// A checkout record with one page of its receipts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckoutPage {
    /// The object and the progress of its deletion.
    pub row: CheckoutRow,
    /// The names and keys of the vendors that held copies, where known.
    pub vendors: Vec<(VendorId, String, PublicKey)>,
    /// In the order in which they arrived.
    pub receipts: Vec<CheckoutReceipt>,
    /// Where to resume, if there are more.
    pub next: Option<u64>,
}

/// A deletion receipt, with the entries in it that belong to the object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckoutReceipt {
    /// The signer.
    pub vendor: VendorId,
    pub receipt: DeletionReceipt,
    /// The positions of the object's copies in the receipt's list, in ascending order.
    pub places: Vec<u16>,
}

/// Serves `Query::Checkout`: returns a checkout record with its receipts after `after`.
pub fn checkout(
    rows: &dyn Read,
    id: CheckoutId,
    after: Option<u64>,
) -> Result<Option<CheckoutPage>, StoreError> {
    let Some(row) = checkout::get(rows, id)? else {
        return Ok(None);
    };
    let range = KeyRange::prefix(&keys::checkout_receipts(id))
        .after(after.map(|after| keys::checkout_receipt(id, after)));
    let found = rows.rows::<CheckoutReceiptRow>(Column::Blobs, &range, CHECKOUT_RECEIPTS_PER_PAGE + 1)?;
    let more = found.len() > CHECKOUT_RECEIPTS_PER_PAGE;
    let (mut receipts, mut last) = (Vec::new(), None);
    for (key, link) in found.into_iter().take(CHECKOUT_RECEIPTS_PER_PAGE) {
        let index = number_at_end(&key, "a receipt's key")?;
        last = Some(index);
        // The oldest receipts are pruned early when there are too many.
        if let Some(kept) = rows.row::<DeletionReceiptRow>(Column::Blobs, &keys::deletion_receipt(index))? {
            receipts.push(CheckoutReceipt {
                vendor: kept.vendor,
                receipt: kept.receipt,
                places: link.places,
            });
        }
    }
    let mut vendors = Vec::with_capacity(row.vendors.len());
    for entry in &row.vendors {
        if let Some(vendor) = query::vendor(rows, entry.vendor)? {
            vendors.push((entry.vendor, vendor.name, vendor.public_key));
        }
    }
    Ok(Some(CheckoutPage {
        row,
        vendors,
        receipts,
        next: last.filter(|_| more),
    }))
}

/// A vendor's deletion orders, each with its garbage index.
pub type Orders = Vec<(u64, CopyId)>;

/// Splits a vendor's deletion orders into those that need a receipt for a checkout, and the rest.
pub fn partition_by_receipt(
    rows: &dyn Read,
    vendor: VendorId,
    orders: Orders,
) -> Result<(Orders, Orders), StoreError> {
    if checkout::counts(rows)?.leaving == 0 {
        return Ok((Vec::new(), orders));
    }
    let (mut wanted, mut others) = (Vec::new(), Vec::new());
    for (index, copy) in orders {
        let order: Option<DeletionOrderRow> =
            rows.row(Column::DeletionOrders, &keys::deletion_order(vendor, index, copy))?;
        let is_wanted = match order {
            Some(order) => checkout::of_blob(rows, order.place.blob)?.is_some(),
            None => false,
        };
        if is_wanted { &mut wanted } else { &mut others }.push((index, copy));
    }
    Ok((wanted, others))
}
