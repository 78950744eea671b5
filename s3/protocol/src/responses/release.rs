//! Responses about checked-out objects: the result of ReleaseObject, and the document with the vendors'
//! deletion receipts.

use super::Reply;
use crate::time::UnixMs;
use crate::xml::XmlWriter;
use bytes::Bytes;
use http::{StatusCode, header};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use ullage_model::codec;
use ullage_model::fat::query::{CheckoutPage, CheckoutReceipt};
use ullage_model::fat::rows::{CheckoutId, CheckoutLocation, CheckoutRow, CheckoutVendor};
use ullage_model::ids::{ClusterId, VendorId};
use ullage_protocol::agent::{DELETION_CONTEXT, DeletedCopies};

/// The document type by which `ullage verify` recognises the document.
const DOCUMENT_TYPE: &str = "erasure receipts";
/// The version of the document format.
const VERSION: u32 = 1;

/// Returns the number of copies for which the vendor has not yet signed a deletion receipt.
fn pending_copies(vendor: &CheckoutVendor) -> u64 {
    vendor.copies.saturating_sub(vendor.signed + vendor.forgotten)
}

/// Returns whether the checkout has no outstanding work.
fn is_finished(row: &CheckoutRow) -> bool {
    row.open == 0
}

fn state(row: &CheckoutRow) -> &'static str {
    if is_finished(row) { "done" } else { "erasing" }
}

/// Returns a human-readable summary of the deletion's progress.
fn summary(row: &CheckoutRow) -> String {
    let deleted = match row.name {
        Some(name) => {
            format!("Version {name} has been permanently deleted; other versions of the key are unaffected.")
        }
        None => "The object has been deleted.".to_owned(),
    };
    let (bytes, shared) = (row.bytes, row.shared_bytes);
    let retained = match row.place {
        CheckoutLocation::Nowhere => {
            return format!("{deleted} It was empty, so there are no deletion receipts.");
        }
        _ if shared > 0 && shared == bytes => {
            return format!(
                "{deleted} Its data is retained because copies of the object still refer to it, so no deletion receipts will be issued."
            );
        }
        CheckoutLocation::Table => {
            return format!(
                "{deleted} Its data was stored inline in the metadata and not on vendors, so there are no deletion receipts."
            );
        }
        CheckoutLocation::Vendors if shared > 0 => {
            format!(" {shared} of its {bytes} bytes are retained because other objects refer to them.")
        }
        CheckoutLocation::Vendors => String::new(),
    };
    let sum = |of: fn(&CheckoutVendor) -> u64| row.vendors.iter().map(of).sum::<u64>();
    let (copies, signed, forgotten) = (sum(|it| it.copies), sum(|it| it.signed), sum(|it| it.forgotten));
    let signed = match (is_finished(row), copies) {
        (true, _) => {
            format!("Vendors have signed deletion receipts for {signed} of {copies} copies of its chunks.")
        }
        (false, 0) => {
            "Its copies will be deleted once reads that were already in progress have finished.".to_owned()
        }
        (false, _) => {
            format!(
                "Vendors have signed deletion receipts for {signed} copies of its chunks; the rest are pending."
            )
        }
    };
    let lost = match forgotten {
        0 => String::new(),
        _ => {
            format!(" {forgotten} copies have no receipts because their vendors were removed from the store.")
        }
    };
    format!("{deleted}{retained} {signed}{lost}")
}

/// Builds the ReleaseObject response.
pub fn released(id: CheckoutId, row: &CheckoutRow) -> Reply {
    Reply::xml(XmlWriter::document("ReleaseObjectResult", |xml| {
        xml.text("Release", &id.to_string());
        xml.text("Bucket", &row.bucket);
        xml.text("Key", &row.key);
        if let Some(name) = row.name {
            xml.text("VersionId", &name.to_string());
        }
        xml.text("State", state(row));
        xml.text("Size", &row.bytes.to_string());
        xml.text("SizeThatStays", &row.shared_bytes.to_string());
        xml.text("Message", &summary(row));
    }))
}

/// Builds the document with the deletion receipts that have been received so far for a checkout.
pub fn receipts(
    cluster: ClusterId,
    id: CheckoutId,
    page: &CheckoutPage,
    rechecks: &BTreeMap<VendorId, DeletionRecheck>,
) -> Reply {
    let row = &page.row;
    let vendor = |entry: &CheckoutVendor| {
        let details = page.vendors.iter().find(|(vendor, ..)| *vendor == entry.vendor);
        json!({
            "vendor": entry.vendor.0,
            "name": details.map(|(_, name, _)| name),
            "public_key": details.map(|(_, _, key)| hex::encode(key.0)),
            "copies": entry.copies,
            "signed": entry.signed,
            "waiting": pending_copies(entry),
            "not_asked": entry.forgotten,
            "asked_again": rechecks.get(&entry.vendor).map(|recheck| match recheck {
                DeletionRecheck::Deleted => "gone",
                DeletionRecheck::StillPresent => "still there",
                DeletionRecheck::Unknown => "not reached",
            }),
        })
    };
    let document = json!({
        "ullage": DOCUMENT_TYPE,
        "version": VERSION,
        "cluster": cluster.to_string(),
        "release": id.to_string(),
        "bucket": row.bucket,
        "key": row.key,
        "version_id": row.name.map(|name| name.to_string()),
        "etag": row.etag.to_string(),
        "bytes": row.bytes,
        "bytes_that_stay": row.shared_bytes,
        "released": UnixMs(row.released.0).iso8601(),
        "state": state(row),
        "about": summary(row),
        "vendors": row.vendors.iter().map(vendor).collect::<Vec<Value>>(),
        "receipts": page.receipts.iter().map(|receipt| receipt_json(cluster, receipt)).collect::<Vec<Value>>(),
        "next": page.next.map(|next| next.to_string()),
    });
    let mut reply = Reply::empty(StatusCode::OK);
    reply.set(header::CONTENT_TYPE, "application/json");
    reply.body = Bytes::from(format!("{document:#}\n"));
    reply
}

fn receipt_json(cluster: ClusterId, it: &CheckoutReceipt) -> Value {
    let list = DeletedCopies {
        cluster,
        vendor: it.vendor,
        copies: it.receipt.copies.clone(),
    };
    let copies = it
        .places
        .iter()
        .filter_map(|at| list.copies.get(usize::from(*at)));
    json!({
        "vendor": it.vendor.0,
        "copies": copies.map(ToString::to_string).collect::<Vec<String>>(),
        "signed": hex::encode([DELETION_CONTEXT, &codec::encode(&list)].concat()),
        "signature": hex::encode(&it.receipt.signature.0),
    })
}

/// The result of requesting a copy from a vendor that has signed a deletion receipt for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionRecheck {
    /// The vendor reports that it does not have the copy.
    Deleted,
    /// The vendor still returns the data.
    StillPresent,
    /// The check was inconclusive.
    Unknown,
}
