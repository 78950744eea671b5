//! The row keys of the deletion delay. All except [`STATE`] and [`COUNT`] are in `Column::Blobs`.

use super::Deletion;
use crate::fat::keys;
use crate::fat::rows::{ChunkLocation, CopyRow};
use crate::ids::{AccountId, BlobId, ManifestId, UploadId, VendorId};
use bytes::Bytes;

/// `Column::System`: the `DelayRow`.
pub(crate) const STATE: &[u8] = b"deletion-delay";
/// `Column::System`: the two fields of the `RetainedCount` in 8 bytes each, while any chunk is retained.
pub(crate) const COUNT: &[u8] = b"retained-chunks";
/// Prefix of the `RetainedBlob` rows.
pub const BLOBS: &[u8] = b"k";
/// Prefix of the expiry queue.
pub const EXPIRY: &[u8] = b"q";
/// Prefix of the index of the first account's retained copies. The values are `ChunkLocation`s.
pub const COPIES: &[u8] = b"v";
/// Like [`COPIES`], for the other accounts.
pub const ACCOUNT_COPIES: &[u8] = b"w";
/// Prefix of the bytes that these accounts retain on each vendor.
pub const TOTALS: &[u8] = b"y";
/// Prefix of the accounts of retained blobs. A value is the log index of the deletion, and the account.
pub const BLOB_ACCOUNTS: &[u8] = b"ob";

pub(crate) fn blob(blob: BlobId) -> Bytes {
    [BLOBS, &blob.to_bytes()].concat().into()
}

/// [`EXPIRY`], then the key that the blob had in the garbage queue.
pub fn expiry(deletion: &Deletion) -> Bytes {
    [EXPIRY, &keys::garbage_entry(deletion.index, deletion.number)]
        .concat()
        .into()
}

pub fn blob_account(blob: BlobId) -> Bytes {
    [BLOB_ACCOUNTS, &blob.to_bytes()].concat().into()
}

/// Like [`blob_account`], for a manifest in the garbage queue.
pub(crate) fn manifest_account(manifest: ManifestId) -> Bytes {
    [&b"om"[..], &manifest.0.to_be_bytes()].concat().into()
}

/// Like [`blob_account`], for an upload in the garbage queue.
pub(crate) fn upload_account(upload: UploadId) -> Bytes {
    [&b"ou"[..], &upload.0.to_be_bytes()].concat().into()
}

/// [`TOTALS`], [`pool`].
pub(crate) fn totals_on(vendor: VendorId, device_class: &str) -> Bytes {
    [TOTALS, &pool(vendor, device_class)].concat().into()
}

/// [`totals_on`], account.
pub(crate) fn total(copy: &CopyRow, account: AccountId) -> Bytes {
    let prefix = totals_on(copy.vendor, &copy.device_class);
    [&prefix[..], &account.0.to_be_bytes()].concat().into()
}

/// [`COPIES`] and [`pool`], or [`ACCOUNT_COPIES`], [`pool`] and the account.
pub(crate) fn copies_on(vendor: VendorId, device_class: &str, account: AccountId) -> Bytes {
    let pool = pool(vendor, device_class);
    match account {
        AccountId::FIRST => [COPIES, &pool].concat().into(),
        _ => [ACCOUNT_COPIES, &pool, &account.0.to_be_bytes()].concat().into(),
    }
}

/// [`copies_on`], garbage index, chunk.
pub fn copy(copy: &CopyRow, account: AccountId, deletion: &Deletion, place: ChunkLocation) -> Bytes {
    let start = from_index(
        &copies_on(copy.vendor, &copy.device_class, account),
        deletion.index,
    );
    [start, keys::chunk(place.blob, place.index)].concat().into()
}

/// Sorts before the keys under `prefix` that have this garbage index or a greater one.
pub(crate) fn from_index(prefix: &[u8], index: u64) -> Bytes {
    [prefix, &index.to_be_bytes()].concat().into()
}

/// The vendor, and the device class with its length.
fn pool(vendor: VendorId, device_class: &str) -> Vec<u8> {
    let length = u16::try_from(device_class.len()).unwrap_or(u16::MAX);
    [
        &vendor.0.to_be_bytes()[..],
        &length.to_be_bytes(),
        device_class.as_bytes(),
    ]
    .concat()
}
