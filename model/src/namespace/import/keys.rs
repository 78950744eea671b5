//! Row keys of imports. Rows whose number grows with the data are in `Column::Uploads`, which is not held in memory.

use crate::ids::{BucketId, ImportId, VersionId};
use crate::namespace::keys::versions;
use bytes::Bytes;

/// `Column::System`: the prefix of [`import`].
pub(crate) const IMPORTS: &[u8] = b"Ms";
/// `Column::Buckets`: the prefix of [`bucket`].
pub(super) const BUCKETS: &[u8] = b"Mb";
/// `Column::Uploads`: the prefix of [`version`].
pub const VERSIONS: &[u8] = b"Mv";

pub(super) fn import(import: ImportId) -> Bytes {
    [IMPORTS, &import.0.to_be_bytes()].concat().into()
}

/// `Column::System`: the state of an import.
pub(super) fn job(import: ImportId) -> Bytes {
    [b"Mj".as_slice(), &import.0.to_be_bytes()].concat().into()
}

pub(super) fn bucket(bucket: BucketId) -> Bytes {
    [BUCKETS, &bucket.0.to_be_bytes()].concat().into()
}

/// `Column::Uploads`: the prefix of an import's report entries.
pub(super) fn report(import: ImportId) -> Vec<u8> {
    [b"Mr".as_slice(), &import.0.to_be_bytes()].concat()
}

pub(super) fn report_entry(import: ImportId, slot: u8, number: u64) -> Bytes {
    [report(import).as_slice(), &[slot], &number.to_be_bytes()]
        .concat()
        .into()
}

/// The prefix of [`version`] for one object key.
pub(super) fn versions_of_key(bucket: BucketId, key: &str) -> Vec<u8> {
    [VERSIONS, &versions(bucket, key)].concat()
}

pub fn version(bucket: BucketId, key: &str, lookup_id: VersionId) -> Bytes {
    let mut bytes = versions_of_key(bucket, key);
    bytes.extend_from_slice(&lookup_id.order.to_be_bytes());
    bytes.extend_from_slice(&lookup_id.random.to_be_bytes());
    bytes.into()
}
