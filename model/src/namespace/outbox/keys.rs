//! Row keys of the outbox. Each ends with an 8-byte number.

use super::ConfigurationKind;
use crate::ids::{BucketId, TargetId};
use crate::store::{StoreError, number_at_end};
use bytes::Bytes;

/// The key prefix of targets in `Column::System`. The target id follows.
pub(super) const TARGETS: &[u8] = b"Ot";
/// The key prefix of rules in `Column::Buckets`. The kind and the bucket id follow.
pub(super) const RULES: &[u8] = b"Oc";
/// The key prefix of resyncs in `Column::Buckets`. The bucket id follows.
pub(super) const RESYNCS: &[u8] = b"Or";
/// The key prefix of the marks of failed replication in `Column::Buckets`. The bucket id follows.
pub(super) const FAILURES: &[u8] = b"Of";

fn numbered(prefix: &[u8], number: u64) -> Bytes {
    Bytes::from([prefix, &number.to_be_bytes()].concat())
}

/// Returns the number at the end of a key.
pub(super) fn number(key: &[u8]) -> Result<u64, StoreError> {
    number_at_end(key, "an outbox key")
}

pub(super) fn target(target: TargetId) -> Bytes {
    numbered(TARGETS, target.0)
}

/// The key of a target's queue state in `Column::System`.
pub(super) fn queue(target: TargetId) -> Bytes {
    numbered(b"Oq", target.0)
}

/// The key prefix of a queue's entries in `Column::Uploads`.
pub(super) fn entries(target: TargetId) -> Bytes {
    numbered(b"Oe", target.0)
}

pub(super) fn entry(target: TargetId, number: u64) -> Bytes {
    numbered(&entries(target), number)
}

/// The key of a configuration's rules in `Column::Buckets`, and of its document in `Column::Uploads`. The
/// document does not need to be in memory.
pub(super) fn configuration(bucket: BucketId, kind: ConfigurationKind) -> Bytes {
    match kind {
        ConfigurationKind::Notification => numbered(b"Ocn", bucket.0),
        ConfigurationKind::Replication => numbered(b"Ocr", bucket.0),
    }
}

pub(super) fn resync(bucket: BucketId) -> Bytes {
    numbered(RESYNCS, bucket.0)
}

pub(super) fn failure(bucket: BucketId) -> Bytes {
    numbered(FAILURES, bucket.0)
}
