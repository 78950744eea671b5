//! The row keys of the deletion delay. All except [`STATE`] are in `Column::Blobs`.

use super::Deletion;
use crate::fat::keys;
use crate::fat::rows::{ChunkLocation, CopyRow};
use crate::ids::{BlobId, VendorId};
use bytes::Bytes;

/// `Column::System`: the `DelayRow`.
pub(crate) const STATE: &[u8] = b"deletion-delay";
/// Prefix of the `RetainedBlob` rows.
pub(crate) const BLOBS: &[u8] = b"k";
/// Prefix of the expiry queue.
pub(crate) const EXPIRY: &[u8] = b"q";
/// Prefix of the index of retained copies. The values are `ChunkLocation`s.
pub(crate) const COPIES: &[u8] = b"v";

pub(crate) fn blob(blob: BlobId) -> Bytes {
    [BLOBS, &blob.to_bytes()].concat().into()
}

/// [`EXPIRY`], then the key that the blob had in the garbage queue.
pub(crate) fn expiry(deletion: &Deletion) -> Bytes {
    [EXPIRY, &keys::garbage_entry(deletion.index, deletion.number)]
        .concat()
        .into()
}

/// [`COPIES`], vendor, and the device class with its length.
pub(crate) fn copies_on(vendor: VendorId, device_class: &str) -> Bytes {
    let length = u16::try_from(device_class.len())
        .unwrap_or(u16::MAX)
        .to_be_bytes();
    [COPIES, &vendor.0.to_be_bytes(), &length, device_class.as_bytes()]
        .concat()
        .into()
}

/// [`copies_on`], garbage index, chunk.
pub(crate) fn copy(copy: &CopyRow, deletion: &Deletion, place: ChunkLocation) -> Bytes {
    let start = from_index(&copies_on(copy.vendor, &copy.device_class), deletion.index);
    [start, keys::chunk(place.blob, place.index)].concat().into()
}

/// Sorts before the keys under `prefix` that have this garbage index or a greater one.
pub(crate) fn from_index(prefix: &[u8], index: u64) -> Bytes {
    [prefix, &index.to_be_bytes()].concat().into()
}
