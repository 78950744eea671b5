//! The index from an imported version ID to the version's own ID. An entry exists as long as its version, and
//! outlives the import.

use super::keys;
use crate::codec::versioned;
use crate::ids::{BucketId, ImportedVersionId, VersionId};
use crate::step::{ReadRows, Step};
use crate::store::{Column, KeyRange, Read, StoreError};

versioned!(VersionId);

pub(crate) fn resolve(
    rows: &dyn Read,
    bucket: BucketId,
    key: &str,
    lookup_id: VersionId,
) -> Result<Option<VersionId>, StoreError> {
    rows.row(Column::Uploads, &keys::version(bucket, key, lookup_id))
}

/// Returns whether any version of the key has an imported ID.
pub(crate) fn has_key(rows: &dyn Read, bucket: BucketId, key: &str) -> Result<bool, StoreError> {
    let range = KeyRange::prefix(&keys::versions_of_key(bucket, key));
    Ok(!rows.rows::<VersionId>(Column::Uploads, &range, 1)?.is_empty())
}

pub(crate) fn insert(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
    id: ImportedVersionId,
    version: VersionId,
) {
    step.put(
        Column::Uploads,
        keys::version(bucket, key, id.lookup_id()),
        &version,
    );
}

pub(crate) fn remove(step: &mut Step<'_>, bucket: BucketId, key: &str, id: ImportedVersionId) {
    step.delete(Column::Uploads, keys::version(bucket, key, id.lookup_id()));
}
