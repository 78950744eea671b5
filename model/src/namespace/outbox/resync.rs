//! Queues a bucket's existing versions for replication, in bounded steps that wait for space in the queues.
//!
//! The bucket's rows are scanned in reverse, so the versions of each key are visited oldest first. The
//! version that arrives last becomes current at the destination. Once a version is sent, all newer versions
//! of its key are therefore sent too, even if the destination already has them.

use super::{
    ConfigurationKind, ROWS_PER_RECORD, ReplicationRule, config, failures, keys, replica, require, target,
};
use crate::codec::versioned;
use crate::ids::{BucketId, TargetId};
use crate::limits::ROWS_PER_COMMAND;
use crate::namespace::keys::versions_with_prefix;
use crate::namespace::rows::{BucketRow, Replica, ReplicaState, VersionEntry};
use crate::namespace::version;
use crate::rejection::{FeatureReason, OutboxProblem, Rejection};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::Bound;

/// The maximum number of concurrent resyncs.
const RESYNCS_MAX: usize = 64;
/// The maximum number of version rows that one step examines.
const VERSIONS_PER_STEP: usize = 128;
/// A resync fills a queue only up to this many entries, or to half its limit if that is lower. This limits
/// how long new versions wait.
const BACKLOG_MAX: u64 = 1024;
const _: () = assert!(VERSIONS_PER_STEP * ROWS_PER_RECORD + 16 <= ROWS_PER_COMMAND);

/// The progress of a resync.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResyncRow {
    /// Whether versions that were already replicated are sent too.
    pub all: bool,
    /// The last row of `Column::Versions` that was examined.
    pub cursor: Option<Bytes>,
    /// The key of the last version that was examined.
    pub key: String,
    /// The targets that a version of that key was sent to.
    pub sent_to: BTreeSet<TargetId>,
    /// The number of versions and delete markers examined.
    pub seen: u64,
    /// How many of those were queued.
    pub queued: u64,
}

versioned!(ResyncRow);

/// A resync in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resync {
    pub bucket: BucketId,
    pub row: ResyncRow,
    /// Whether its queues have space for another step.
    pub is_due: bool,
}

pub(super) fn start(step: &mut Step<'_>, bucket: BucketId, all: bool) -> Result<(), TransitionError> {
    if !config::is_set(step, bucket, ConfigurationKind::Replication)? {
        return Err(OutboxProblem::NotReplicated.into());
    }
    let others = self::all(step)?.iter().filter(|it| it.bucket != bucket).count();
    require(
        others < RESYNCS_MAX,
        FeatureReason::TooManyResyncs { max: RESYNCS_MAX },
    )?;
    let row = match step.row::<ResyncRow>(Column::Buckets, &keys::resync(bucket))? {
        // Restarting could leave an old version of a key as the current one at the destination.
        Some(running) if !all => running,
        _ => ResyncRow {
            all,
            ..ResyncRow::default()
        },
    };
    if row.cursor.is_none() {
        failures::begin_resync(step, bucket)?;
    }
    step.put(Column::Buckets, keys::resync(bucket), &row);
    Ok(())
}

pub(super) fn resume(step: &mut Step<'_>, id: BucketId) -> Result<(), TransitionError> {
    let Some(mut resync) = step.row::<ResyncRow>(Column::Buckets, &keys::resync(id))? else {
        return Ok(());
    };
    let bucket = config::bucket_row(step, id)?.ok_or(Rejection::NoSuchBucket)?;
    let rules = config::replication(step, id)?;
    let limit = step_allowance(step, &rules)?;
    if limit == 0 {
        return Ok(());
    }
    let mut range = KeyRange::prefix(&versions_with_prefix(id, ""));
    if let Some(cursor) = &resync.cursor {
        range.end = Bound::Excluded(cursor.clone());
    }
    let page = step.raw_rows(Column::Versions, &range, Direction::Backward, limit)?;
    for (row_key, value) in &page {
        resync.cursor = Some(row_key.clone());
        let Some((parsed, entry)) = version::decode(row_key, value)? else {
            continue;
        };
        if parsed.key != resync.key {
            (resync.key, resync.sent_to) = (parsed.key, BTreeSet::new());
        }
        examine(step, &bucket, &rules, &mut resync, entry)?;
    }
    if page.len() < limit {
        step.delete(Column::Buckets, keys::resync(id));
        failures::finish_resync(step, id)?;
    } else {
        step.put(Column::Buckets, keys::resync(id), &resync);
    }
    Ok(())
}

fn examine(
    step: &mut Step<'_>,
    bucket: &BucketRow,
    rules: &[ReplicationRule],
    resync: &mut ResyncRow,
    mut entry: VersionEntry,
) -> Result<(), StoreError> {
    resync.seen = resync.seen.saturating_add(1);
    let mut planned = replica::transfers(rules, (bucket, &resync.key), &entry);
    let is_sent_anyway = |target: &TargetId| resync.all || resync.sent_to.contains(target);
    match &mut entry {
        VersionEntry::Object(row) => {
            let is_replica = row
                .metadata
                .extras()
                .replication
                .as_ref()
                .is_some_and(|it| it.is_replica);
            let is_missing = |target| {
                Replica::of(&row.metadata, target).map_or(!is_replica, |it| it.state == ReplicaState::Failed)
            };
            planned.retain(|(target, _)| is_sent_anyway(target) || is_missing(*target));
            // Clear the status for targets that the rules do not refer to, so that a failure there does not
            // outlast the resync.
            row.metadata.change_extras(|extras| {
                if let Some(replication) = &mut extras.replication {
                    replication
                        .replicas
                        .retain(|it| rules.iter().any(|rule| rule.target == it.target));
                }
            });
        }
        // A delete marker does not record whether it was replicated. Sending it again is harmless.
        VersionEntry::DeleteMarker(marker) => {
            let newest = version::newest(step, bucket.bucket, &resync.key, None)?;
            let is_newest = newest.is_some_and(|it| it.version() == marker.version);
            planned.retain(|(target, _)| is_sent_anyway(target) || is_newest);
        }
    }
    if planned.is_empty() {
        return Ok(());
    }
    resync.queued = resync.queued.saturating_add(1);
    resync.sent_to.extend(planned.iter().map(|(target, _)| *target));
    replica::enqueue(step, (bucket, &resync.key), entry, planned)
}

/// Returns how many versions the next step may queue.
fn step_allowance(rows: &dyn Read, rules: &[ReplicationRule]) -> Result<usize, StoreError> {
    let mut step_allowance = VERSIONS_PER_STEP;
    for id in rules.iter().map(|rule| rule.target).collect::<BTreeSet<_>>() {
        if let Some((target, queue)) = target::open(rows, id)? {
            let left = BACKLOG_MAX
                .min(target.queue_limit.div_ceil(2))
                .saturating_sub(queue.waiting);
            step_allowance = step_allowance.min(usize::try_from(left).unwrap_or(step_allowance));
        }
    }
    Ok(step_allowance)
}

pub(super) fn all(rows: &dyn Read) -> Result<Vec<Resync>, StoreError> {
    let mut resyncs = Vec::new();
    for (key, row) in rows.rows(Column::Buckets, &KeyRange::prefix(keys::RESYNCS), RESYNCS_MAX)? {
        let bucket = BucketId(keys::number(&key)?);
        let is_due = step_allowance(rows, &config::replication(rows, bucket)?)? > 0;
        resyncs.push(Resync { bucket, row, is_due });
    }
    Ok(resyncs)
}
