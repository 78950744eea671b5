//! The lifecycle task queue, stored in `Column::Uploads`. Each task has a name and two rows:
//!
//! ```text
//!   Ld due(8) name → Task        names:  b bucket(8) v order(8) digest of the key(16)            a version
//!   Ln name        → due(8)              b bucket(8) u upload(8)                                 an upload
//!                                        s blob(16) | m manifest(8), class, 0, a version's name  a move
//! ```
//!
//! When several versions of a key are due at the same time, the oldest comes first. Its age is measured from
//! the creation of its successor, which must therefore still exist. Tasks are never queued for a time that
//! has already been reached, so a reader that has scanned the queue up to the present never has to go back.

use super::bucket_key;
use super::clock::Clock;
use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::ids::{BlobId, BucketId, Digest, ManifestId, UploadId, VersionId};
use crate::namespace::rows::{BlobStorage, Content};
use crate::step::{ReadRows, Step};
use crate::store::{Column, KeyRange, Read, StoreError, number_at_end};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Bound;

pub const BY_DUE: &[u8] = b"Ld";
pub const BY_NAME: &[u8] = b"Ln";

/// An item to evaluate when it becomes due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Task {
    /// A version or a delete marker.
    Version(VersionRef),
    Upload(BucketId, UploadId),
    /// Chunks that must follow their version into its new class.
    Move(Move),
}

versioned!(Task as "LifecycleTask");

/// Identifies a version or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRef {
    pub bucket: BucketId,
    pub key: String,
    pub version: VersionId,
}

/// See [`Task::Move`]. A move continues even if the rules are deleted. It ends when the version is found to
/// be deleted or in another class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub of: VersionRef,
    /// The version's content.
    pub content: SharedContent,
    /// The destination class.
    pub class: String,
    /// The byte offset in the version at which this round continues.
    pub offset: u64,
    /// Whether this round has skipped chunks because other references need them in their current class.
    pub left_out: bool,
    /// The number of earlier rounds.
    pub rounds: u32,
}

/// A set of chunks that several versions can reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SharedContent {
    /// The chunks of a blob.
    Blob(BlobId),
    /// The chunks of a manifest's extents.
    Manifest(ManifestId),
}

impl SharedContent {
    /// Returns `None` for content without chunks.
    pub(super) fn of(content: &Content) -> Option<Self> {
        match content {
            Content::Manifest(manifest) => Some(Self::Manifest(*manifest)),
            _ => content
                .extent()
                .filter(|it| it.storage != BlobStorage::Inline)
                .map(|it| Self::Blob(it.blob)),
        }
    }

    /// Returns the name prefix of the tasks that move this content to `class`.
    pub(super) fn moves_to(self, class: &str) -> Vec<u8> {
        let class = class.as_bytes();
        match self {
            Self::Blob(blob) => [b"s".as_slice(), &blob.to_bytes(), class, &[0]].concat(),
            Self::Manifest(manifest) => [b"m".as_slice(), &manifest.0.to_be_bytes(), class, &[0]].concat(),
        }
    }
}

impl VersionRef {
    pub fn new(bucket: BucketId, key: &str, version: VersionId) -> Self {
        Self {
            bucket,
            key: key.to_owned(),
            version,
        }
    }

    fn name(&self) -> Vec<u8> {
        let key = Digest::of(self.key.as_bytes());
        [
            &of_bucket(self.bucket)[..],
            b"v",
            &self.version.order.to_be_bytes(),
            &key.0[..16],
        ]
        .concat()
    }
}

impl Task {
    pub fn name(&self) -> Vec<u8> {
        match self {
            Self::Version(version) => version.name(),
            Self::Upload(bucket, upload) => [&of_bucket(*bucket)[..], b"u", &upload.0.to_be_bytes()].concat(),
            Self::Move(it) => [it.content.moves_to(&it.class), it.of.name()].concat(),
        }
    }
}

/// Returns the name prefix of a bucket's version and upload tasks.
pub(super) fn of_bucket(bucket: BucketId) -> Bytes {
    bucket_key(b"b", bucket)
}

pub fn due_key(due: WallTime, name: &[u8]) -> Bytes {
    [BY_DUE, &due.0.to_be_bytes(), name].concat().into()
}

pub(super) fn name_key(name: &[u8]) -> Bytes {
    [BY_NAME, name].concat().into()
}

/// The inverse of [`name_key`].
pub(super) fn name_in(key: &[u8]) -> &[u8] {
    key.strip_prefix(BY_NAME).unwrap_or(key)
}

/// Returns the key range of the tasks that are due, starting at the row key `from`.
pub(super) fn due(from: &Bytes, clock: &Clock) -> KeyRange {
    let end = due_key(clock.after(1), &[]);
    KeyRange {
        start: Bound::Included(from.clone().clamp(Bytes::from_static(BY_DUE), end.clone())),
        end: Bound::Excluded(end),
    }
}

/// Returns the due time of the task with this name, if it is queued.
pub fn due_of(rows: &dyn Read, name: &[u8]) -> Result<Option<WallTime>, StoreError> {
    let found = rows.get(Column::Uploads, &name_key(name))?;
    found.map(|bytes| last_number(&bytes).map(WallTime)).transpose()
}

pub(super) fn named(rows: &dyn Read, name: &[u8]) -> Result<Option<Task>, StoreError> {
    match due_of(rows, name)? {
        Some(due) => rows.row(Column::Uploads, &due_key(due, name)),
        None => Ok(None),
    }
}

/// Queues or reschedules a task for `due`, or removes it if `due` is `None`.
pub(super) fn set(
    step: &mut Step<'_>,
    clock: &Clock,
    task: &Task,
    due: Option<WallTime>,
) -> Result<(), StoreError> {
    let name = task.name();
    let soonest = clock.after(1);
    let Some(due) = due.map(|due| due.max(soonest)) else {
        return remove(step, &name);
    };
    match due_of(step, &name)? {
        Some(before) if before.max(soonest) == due => return Ok(()),
        Some(before) => step.delete(Column::Uploads, due_key(before, &name)),
        None => {}
    }
    step.put(Column::Uploads, due_key(due, &name), task);
    step.put_number(Column::Uploads, name_key(&name), due.0);
    Ok(())
}

pub(super) fn remove(step: &mut Step<'_>, name: &[u8]) -> Result<(), StoreError> {
    if let Some(due) = due_of(step, name)? {
        step.delete(Column::Uploads, due_key(due, name));
        step.delete(Column::Uploads, name_key(name));
    }
    Ok(())
}

/// Decodes the last 8 bytes as a number.
pub fn last_number(bytes: &[u8]) -> Result<u64, StoreError> {
    number_at_end(bytes, "a row of lifecycle rules")
}
