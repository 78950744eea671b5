//! The document with the deletion receipts of a release, which the S3 port returns and `ullage verify` checks.
//!
//! The types name only the fields that a checkout reads. All other fields are kept in `other`, so that the saved file has
//! everything that the gateway sent.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// A whole document, or one page of it.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Document {
    pub(super) release: String,
    pub(super) bucket: String,
    pub(super) key: String,
    /// `erasing` or `done`.
    state: String,
    /// A human-readable description of the state.
    pub(super) about: String,
    pub(super) vendors: Vec<Vendor>,
    receipts: Vec<Receipt>,
    /// The cursor of the next page.
    pub(super) next: Option<String>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

/// A vendor that stored copies of the object.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Vendor {
    vendor: u64,
    pub(super) name: Option<String>,
    pub(super) copies: u64,
    pub(super) signed: u64,
    pub(super) waiting: u64,
    /// `gone`, `still there` or `not reached`, if the gateway requested a deleted copy again for this page.
    pub(super) asked_again: Option<String>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

/// A receipt. Its signature and copies identify it.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Receipt {
    #[serde(skip_serializing_if = "Option::is_none")]
    signature: Option<String>,
    copies: Value,
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl Document {
    /// Returns whether all receipts have arrived.
    pub(super) fn is_done(&self) -> bool {
        self.state == "done"
    }

    /// Merges the earlier pages into this page. If any page reports that a vendor still has a copy, the
    /// result reports it too.
    pub(super) fn prepend(&mut self, mut earlier: Self) {
        earlier.receipts.append(&mut self.receipts);
        self.receipts = earlier.receipts;
        for vendor in &mut self.vendors {
            if let Some(same) = earlier.vendors.iter().find(|it| it.vendor == vendor.vendor)
                && (same.still_has_copy() || vendor.asked_again.is_none())
            {
                vendor.asked_again.clone_from(&same.asked_again);
            }
        }
    }

    /// Adds the receipts of `saved` that this document lacks.
    pub(super) fn keep_receipts_of(&mut self, saved: Self) {
        let identity = |receipt: &Receipt| (receipt.signature.clone(), receipt.copies.to_string());
        let known: BTreeSet<_> = self.receipts.iter().map(identity).collect();
        let receipts = saved.receipts.into_iter();
        self.receipts
            .extend(receipts.filter(|receipt| !known.contains(&identity(receipt))));
    }
}

impl Vendor {
    /// Returns whether the vendor served a copy after signing that it had deleted the copy.
    pub(super) fn still_has_copy(&self) -> bool {
        self.asked_again.as_deref() == Some("still there")
    }
}
