//! Marks the buckets whose replication has failed, so that health can report them without scanning their versions.
//!
//! A failure sets the mark. A resync clears it only if it began after the last failure, because it may already have passed a version
//! that fails later. A version that the resync has queued sets the mark again if it fails again.

use super::{ConfigurationKind, config, keys};
use crate::ids::BucketId;
use crate::levels::FAILED_REPLICAS_LEVEL;
use crate::step::{ReadRows, Step};
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;

const NEEDS_RESYNC: &[u8] = &[0];
/// The running resync began after the last failure.
const RESYNCING: &[u8] = &[1];

pub(super) fn record(step: &mut Step<'_>, bucket: BucketId) -> Result<(), StoreError> {
    // A queued entry can outlive its bucket's configuration, and nothing could clear its mark.
    if step.level >= FAILED_REPLICAS_LEVEL && config::is_set(step, bucket, ConfigurationKind::Replication)? {
        step.put_bytes(Column::Buckets, keys::failure(bucket), NEEDS_RESYNC.into());
    }
    Ok(())
}

pub(super) fn begin_resync(step: &mut Step<'_>, bucket: BucketId) -> Result<(), StoreError> {
    if mark(step, bucket)?.is_some() {
        step.put_bytes(Column::Buckets, keys::failure(bucket), RESYNCING.into());
    }
    Ok(())
}

pub(super) fn finish_resync(step: &mut Step<'_>, bucket: BucketId) -> Result<(), StoreError> {
    if mark(step, bucket)?.as_deref() == Some(RESYNCING) {
        step.delete(Column::Buckets, keys::failure(bucket));
    }
    Ok(())
}

pub(super) fn forget(step: &mut Step<'_>, bucket: BucketId) -> Result<(), StoreError> {
    // Deleting an absent row would change the replicas' digest at released levels.
    step.delete_if_present(Column::Buckets, keys::failure(bucket))
}

fn mark(rows: &dyn Read, bucket: BucketId) -> Result<Option<Bytes>, StoreError> {
    rows.get(Column::Buckets, &keys::failure(bucket))
}

/// Returns the names of the buckets with failures that no resync has covered. Reads only in-memory rows.
pub fn failed_buckets(rows: &dyn Read) -> Result<Vec<String>, StoreError> {
    let range = KeyRange::prefix(keys::FAILURES);
    let mut names = Vec::new();
    for key in rows.row_keys(Column::Buckets, &range, Direction::Forward, usize::MAX)? {
        names.extend(config::bucket_row(rows, BucketId(keys::number(&key)?))?.map(|row| row.name));
    }
    Ok(names)
}
