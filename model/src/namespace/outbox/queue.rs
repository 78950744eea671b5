//! A target's queue: its entries, the session that consumes it, and counts of delivered and failed entries.

use super::{Event, keys, replica, require};
use crate::checksum::Etag;
use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::fat;
use crate::fat::rows::SessionRow;
use crate::ids::{BucketId, SessionId, TargetId, UserId, VersionName};
use crate::limits::ROWS_PER_COMMAND;
use crate::namespace::rows::BucketRow;
use crate::origin::Origin;
use crate::rejection::{FeatureReason, OutboxProblem};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// The maximum number of entries in one response or acknowledgement.
pub const ENTRIES_PER_PAGE: usize = 256;
/// The maximum size of a failure reason or of a remote version id. Amazon S3's version ids can be this long.
pub const TEXT_BYTES_MAX: usize = 1024;
// Acknowledging an entry writes up to five rows: the entry, its version, its bucket's failure mark, a failure
// event and that event's queue.
const _: () = assert!(ENTRIES_PER_PAGE * 5 + 16 <= ROWS_PER_COMMAND);

/// The state of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRow {
    /// The number of the next entry.
    pub next: u64,
    /// The number of entries in the queue.
    pub waiting: u64,
    /// The total number of entries delivered.
    pub delivered: u64,
    /// The total number of entries that were abandoned, plus replicas that could not be queued because the
    /// queue was full.
    pub failed: u64,
    /// The session that consumes the queue. The claim is valid only while that session is live.
    pub claimed_by: Option<SessionId>,
    /// The error that is currently causing retries.
    pub error: Option<String>,
    /// The reason for the most recent failure counted in `failed`.
    pub last_failure: Option<String>,
    /// Whether the target was removed, in which case the queued entries are to be abandoned.
    pub is_removed: bool,
}

/// An item to deliver. Entries for the same key are delivered in the order of their numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The bucket may have been deleted since.
    pub bucket: BucketId,
    pub bucket_name: String,
    /// Empty for a test event.
    pub key: String,
    pub work: Work,
}

versioned!(QueueRow, Entry as "OutboxEntry");

/// The action that an entry requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Sends S3's test event with this time.
    Test(WallTime),
    Notify(Box<EventRecord>),
    /// Replicates a version, one of its attributes, or a delete marker.
    Replicate(VersionName, Transfer),
}

/// The data to replicate. It is always read at delivery time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transfer {
    /// The whole version.
    Object {
        /// The replica's storage class. `None` uses the destination's default.
        class: Option<String>,
        /// The destination's KMS key, if the source version uses SSE-KMS.
        kms_key: Option<String>,
    },
    Tags,
    Retention,
    LegalHold,
    DeleteMarker,
}

/// The contents of an event record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRecord {
    pub event: Event,
    /// The id of the rule that matched.
    pub rule: String,
    pub bucket_creator: UserId,
    /// The user who caused the event, or `None` if the store did.
    pub user: Option<UserId>,
    /// The time of the event, if the command included one.
    pub time: Option<WallTime>,
    /// The request that caused the event.
    pub origin: Option<Origin>,
    /// The affected version, if the bucket is versioned.
    pub version: Option<VersionName>,
    /// The size and ETag of that version, unless it has been deleted.
    pub object: Option<(u64, Etag)>,
    /// The epoch and log index of the command.
    pub sequencer: u64,
}

/// The result of delivering an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The target received the entry, or there is nothing left to send.
    Delivered,
    /// The target stored the version under this id.
    Stored(String),
    /// Delivery was abandoned for this reason.
    Failed(String),
}

pub(super) fn get(rows: &dyn Read, target: TargetId) -> Result<Option<QueueRow>, StoreError> {
    rows.row(Column::System, &keys::queue(target))
}

/// Writes the queue's row. If the target was removed and its queue is empty, deletes both instead.
pub(super) fn put(step: &mut Step<'_>, target: TargetId, queue: &QueueRow) {
    if queue.is_removed && queue.waiting == 0 {
        step.delete(Column::System, keys::queue(target));
        step.delete(Column::System, keys::target(target));
    } else {
        step.put(Column::System, keys::queue(target), queue);
    }
}

/// Appends an entry and returns its number. `queue` must be the row's current value.
pub(super) fn push(
    step: &mut Step<'_>,
    (target, mut queue): (TargetId, QueueRow),
    (bucket, key): (&BucketRow, &str),
    work: Work,
) -> u64 {
    let entry = Entry {
        bucket: bucket.bucket,
        bucket_name: bucket.name.clone(),
        key: key.to_owned(),
        work,
    };
    let number = queue.next;
    step.put(Column::Uploads, keys::entry(target, number), &entry);
    queue.next = number.saturating_add(1);
    queue.waiting = queue.waiting.saturating_add(1);
    put(step, target, &queue);
    number
}

pub(super) fn entries(
    rows: &dyn Read,
    target: TargetId,
    from: u64,
    limit: usize,
) -> Result<Vec<(u64, Entry)>, StoreError> {
    if get(rows, target)?.is_none_or(|queue| queue.waiting == 0 || queue.next <= from) {
        return Ok(Vec::new());
    }
    let range = KeyRange::prefix(&keys::entries(target)).from(Bound::Included(keys::entry(target, from)));
    let found = rows.rows::<Entry>(Column::Uploads, &range, limit.min(ENTRIES_PER_PAGE))?;
    found
        .into_iter()
        .map(|(key, entry)| Ok((keys::number(&key)?, entry)))
        .collect()
}

/// Returns the session that holds a valid claim on the queue.
pub(super) fn holder(rows: &dyn Read, queue: &QueueRow) -> Result<Option<SessionRow>, StoreError> {
    fat::session::claim_holder(rows, queue.claimed_by)
}

pub(super) fn claim(
    step: &mut Step<'_>,
    session: SessionId,
    target: TargetId,
) -> Result<(), TransitionError> {
    let mut queue = get(step, target)?.ok_or(OutboxProblem::NoSuchTarget)?;
    if holder(step, &queue)?.is_some_and(|it| it.session != session) {
        return Err(OutboxProblem::NotClaimed.into());
    }
    queue.claimed_by = Some(session);
    put(step, target, &queue);
    Ok(())
}

pub(super) fn release(
    step: &mut Step<'_>,
    session: SessionId,
    target: TargetId,
) -> Result<(), TransitionError> {
    let queue = claimed(step, session, target)?;
    put(
        step,
        target,
        &QueueRow {
            claimed_by: None,
            ..queue
        },
    );
    Ok(())
}

/// Removes the acknowledged entries. Entries that were already removed are ignored.
pub(super) fn acknowledge(
    step: &mut Step<'_>,
    session: SessionId,
    target: TargetId,
    outcomes: &[(u64, Outcome)],
    error: Option<&str>,
) -> Result<(), TransitionError> {
    let texts = outcomes.iter().filter_map(|(_, outcome)| match outcome {
        Outcome::Delivered => None,
        Outcome::Stored(text) | Outcome::Failed(text) => Some(text.as_str()),
    });
    require(
        outcomes.len() <= ENTRIES_PER_PAGE && texts.chain(error).all(|text| text.len() <= TEXT_BYTES_MAX),
        FeatureReason::AcknowledgementTooLarge,
    )?;
    // It is safe to hold this row across the loop. Replication failure events go to other queues, because no
    // target accepts both events and replicas.
    let mut queue = claimed(step, session, target)?;
    for (number, outcome) in outcomes {
        let key = keys::entry(target, *number);
        let Some(entry) = step.row::<Entry>(Column::Uploads, &key)? else {
            continue;
        };
        step.delete(Column::Uploads, key);
        queue.waiting = queue.waiting.saturating_sub(1);
        if let Outcome::Failed(reason) = outcome {
            queue.failed = queue.failed.saturating_add(1);
            queue.last_failure = Some(reason.clone());
        } else {
            queue.delivered = queue.delivered.saturating_add(1);
        }
        replica::record_outcome(step, target, (*number, &entry), outcome)?;
    }
    queue.error = error.map(str::to_owned);
    put(step, target, &queue);
    Ok(())
}

fn claimed(rows: &dyn Read, session: SessionId, target: TargetId) -> Result<QueueRow, TransitionError> {
    match get(rows, target)? {
        Some(queue) if queue.claimed_by == Some(session) => Ok(queue),
        Some(_) => Err(OutboxProblem::NotClaimed.into()),
        None => Err(OutboxProblem::NoSuchTarget.into()),
    }
}
