//! Rows that record checkouts: which object a user checked out, which vendors stored copies of it, and the
//! deletion receipts that those vendors signed.

use crate::checksum::Etag;
use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::ids::{CopyId, UserId, VendorId, VersionId, VersionName};
use crate::signature::Signature;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Identifies one checkout of an object by its user: 128 random bits, generated when the checkout is offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CheckoutId(pub u128);

impl fmt::Display for CheckoutId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl CheckoutId {
    /// Parses the `Display` format, and rejects any other spelling.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        let valid = text.len() == 32 && text.bytes().all(is_digit);
        u128::from_str_radix(text, 16).ok().filter(|_| valid).map(Self)
    }
}

/// Where the data of a checked-out object was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckoutLocation {
    /// The object was empty.
    Nowhere,
    /// Inline in the FAT.
    Table,
    /// In chunks on vendors.
    Vendors,
}

/// The record of an object that its user has checked out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckoutRow {
    /// The user who checked it out.
    pub user: UserId,
    /// The name of its bucket, which may have been deleted since.
    pub bucket: String,
    pub key: String,
    /// The version that was deleted.
    pub version: VersionId,
    /// The version's name in responses. `None` if the bucket never had versioning enabled.
    pub name: Option<VersionName>,
    pub etag: Etag,
    /// The plaintext size in bytes.
    pub bytes: u64,
    /// The wall-clock time of the checkout.
    pub released: WallTime,
    /// The cluster time of the checkout. The record expires `limits::CHECKOUT_KEPT_MS` later.
    pub since: ClusterTime,
    pub place: CheckoutLocation,
    /// Plaintext bytes that remain stored because copies of the object still refer to them.
    pub shared_bytes: u64,
    /// The number of its blobs and manifests that have not been deleted yet.
    pub open: u64,
    /// The vendors that stored copies of it, sorted by id.
    pub vendors: Vec<CheckoutVendor>,
}

/// The progress of deleting a checked-out object's copies from one vendor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckoutVendor {
    pub vendor: VendorId,
    /// The number of copies that the vendor stored.
    pub copies: u64,
    /// How many of those copies the vendor has signed a deletion receipt for.
    pub signed: u64,
    /// How many of those copies will never get a receipt, because the vendor was permanently removed.
    pub forgotten: u64,
}

/// A vendor's signature over a list of copies that it has deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionReceipt {
    /// All copies in the signed list, in order; at most `limits::COPIES_PER_BATCH`. The list may include
    /// other users' copies.
    pub copies: Vec<CopyId>,
    /// See `ullage_protocol::agent::CommandOutcome::Deleted`.
    pub signature: Signature,
}

/// A deletion receipt that is retained for the users whose copies it lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionReceiptRow {
    /// The vendor that signed it.
    pub vendor: VendorId,
    /// When it was received.
    pub since: ClusterTime,
    pub receipt: DeletionReceipt,
}

/// Identifies the copies in a receipt that belonged to one checked-out object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckoutReceiptRow {
    /// Their indexes in the receipt's list, in ascending order.
    pub places: Vec<u16>,
}

/// The bytes of a checked-out object that remain stored because their blob is still referenced. They are
/// tracked per blob, because other parts of the same object may yet drop the remaining references.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedBytesRow {
    /// In plaintext bytes.
    pub bytes: u64,
}

/// Counts of the stored checkout records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckoutCounts {
    /// Blobs and manifests that are being deleted and need deletion receipts. While this is 0, checkouts add
    /// no cost to ordinary deletions.
    pub leaving: u64,
    /// Checkout records.
    pub kept: u64,
    /// Copies listed in stored receipts.
    pub receipt_copies: u64,
}

versioned!(
    CheckoutRow,
    DeletionReceiptRow as "ErasureReceiptRow",
    CheckoutReceiptRow,
    SharedBytesRow,
    CheckoutCounts,
);
