//! Turns a change to an object into queue entries, within the command that makes the change.

use super::ConfigurationKind::{Notification, Replication};
use super::{DESTINATIONS_MAX, EventRecord, Work, config, queue, replica, target};
use crate::cluster_time::WallTime;
use crate::fat;
use crate::ids::{BucketId, UserId, VersionName};
use crate::namespace::rows::{BucketRow, VersionEntry};
use crate::namespace::version;
use crate::origin::Origin;
use crate::rejection::{OutboxProblem, Rejection};
use crate::step::{Step, TransitionError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The maximum number of rows that recording one change writes: an entry and a queue row for the event and
/// for each destination, plus the version.
pub const ROWS_PER_RECORD: usize = 2 * (1 + DESTINATIONS_MAX) + 1;

/// An event that happened to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// Created by a PUT.
    Put,
    /// Created by a form POST.
    Post,
    /// Created by a copy.
    Copy,
    /// Created by completing a multipart upload.
    Complete,
    /// A version or delete marker was permanently deleted.
    Delete,
    DeleteMarkerCreated,
    TaggingPut,
    TaggingDelete,
    AclPut,
    RetentionPut,
    LegalHoldPut,
    /// A lifecycle rule permanently deleted a version or delete marker.
    Expired,
    /// A lifecycle rule created a delete marker.
    ExpiredMarkerCreated,
    /// A lifecycle rule changed the object's class.
    Transition,
    /// Replication of the object was abandoned.
    ReplicationFailed,
}

/// A change that has been written.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    pub key: &'a str,
    /// The version id as shown in responses. `None` if versioning was never enabled on the bucket.
    pub version: Option<VersionName>,
    pub event: Event,
    /// The user who made the change, or `None` if the store did.
    pub user: Option<UserId>,
    /// The time of the change, if the command includes one.
    pub now: Option<WallTime>,
}

/// Wraps a command with its origin, because the command layouts have no field for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandWithOrigin {
    pub origin: Origin,
    /// Kept in encoded form, so that decoding a command never recurses.
    pub(crate) command: Bytes,
}

/// Like [`record`], for a caller that has only the bucket's id. The bucket's row is not read if the command
/// has no origin and the bucket has neither notifications nor replication.
pub(crate) fn record_if_configured(
    step: &mut Step<'_>,
    id: BucketId,
    change: &Change<'_>,
) -> Result<(), TransitionError> {
    if step.origin.is_none()
        && !config::is_set(step, id, Notification)?
        && !config::is_set(step, id, Replication)?
    {
        return Ok(());
    }
    let bucket = config::bucket_row(step, id)?.ok_or(Rejection::NoSuchBucket)?;
    record(step, &bucket, change)
}

/// Queues the notifications and replication that the bucket's rules require after a change. If the bucket has
/// no rules, only in-memory rows are read.
///
/// # Errors
/// Returns `QueueFull` if the event of a user's change does not fit in the queue. The store's own changes may
/// exceed the queue's limit, because there are only a few of them per existing version.
pub(crate) fn record(
    step: &mut Step<'_>,
    bucket: &BucketRow,
    change: &Change<'_>,
) -> Result<(), TransitionError> {
    notify(step, bucket, change)?;
    Ok(replica::replicate_change(step, bucket, change)?)
}

pub(super) fn notify(
    step: &mut Step<'_>,
    bucket: &BucketRow,
    change: &Change<'_>,
) -> Result<(), TransitionError> {
    let Change {
        key,
        version,
        event,
        user,
        now,
    } = *change;
    let rule = config::notification(step, bucket.bucket)?
        .into_iter()
        .find(|rule| {
            rule.events.contains(&event) && key.starts_with(&rule.prefix) && key.ends_with(&rule.suffix)
        });
    let Some(rule) = rule else { return Ok(()) };
    let Some((target, queue)) = target::open(step, rule.target)? else {
        return Ok(());
    };
    if queue.waiting >= target.queue_limit && user.is_some() {
        return Err(OutboxProblem::QueueFull(target.name).into());
    }
    let object = match version::named(step, bucket.bucket, key, version.unwrap_or(VersionName::Null))? {
        Some(VersionEntry::Object(row)) => Some((row.bytes, row.etag)),
        _ => None,
    };
    let notice = EventRecord {
        event,
        rule: rule.id,
        bucket_creator: bucket.creator,
        user,
        time: now.or(step.origin.map(|origin| origin.time)),
        origin: step.origin,
        version,
        object,
        sequencer: fat::epoch::id_of_command(step)?,
    };
    queue::push(
        step,
        (rule.target, queue),
        (bucket, key),
        Work::Notify(Box::new(notice)),
    );
    Ok(())
}
