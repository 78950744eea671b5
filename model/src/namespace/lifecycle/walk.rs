//! Walks a bucket whose rules have changed and updates the lifecycle queue to match them, in bounded steps.
//! The walk runs in reverse key order, so that the older versions of a key are queued first.

use super::evaluate::RuleEvaluator;
use super::perform::Budget;
use super::{RULES, Rule, bucket_key, queue, schedule, state};
use crate::codec::versioned;
use crate::ids::{BucketId, UploadId};
use crate::namespace::rows::{NullRow, UploadRow, VersionEntry};
use crate::namespace::{keys, version};
use crate::step::{ReadRows, Step};
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// The key prefix in `Column::Buckets` of a bucket's [`Walk`]. The bucket id follows.
pub(super) const WALKS: &[u8] = b"Lw";

/// The progress of a walk over a bucket. The walk can outlive the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Walk {
    pub phase: Phase,
    /// The key of the last row that was processed in this phase.
    pub passed: Option<Bytes>,
    /// Set if the rules changed during the walk. The walk then finishes before it restarts, so that frequent
    /// changes cannot starve the first keys.
    pub again: bool,
}

versioned!(Walk as "LifecycleWalk");

/// The phases of a walk, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Removes the tasks of deleted rules.
    Forget,
    /// Schedules open uploads.
    Uploads,
    /// Schedules versions and delete markers.
    Versions,
}

impl Walk {
    fn at(phase: Phase) -> Self {
        Self {
            phase,
            passed: None,
            again: false,
        }
    }

    fn next_phase(&self) -> Option<Self> {
        match self.phase {
            Phase::Forget => Some(Self::at(Phase::Uploads)),
            Phase::Uploads => Some(Self {
                again: self.again,
                ..Self::at(Phase::Versions)
            }),
            Phase::Versions => self.again.then(|| Self::at(Phase::Uploads)),
        }
    }
}

pub fn of_bucket(rows: &dyn Read, bucket: BucketId) -> Result<Option<Walk>, StoreError> {
    rows.row(Column::Buckets, &bucket_key(WALKS, bucket))
}

pub(super) fn begin(step: &mut Step<'_>, bucket: BucketId) -> Result<(), StoreError> {
    let fresh = Walk::at(Phase::Uploads);
    let walk = match of_bucket(step, bucket)? {
        Some(walk) if walk != fresh => Walk { again: true, ..walk },
        _ => fresh,
    };
    step.put(Column::Buckets, bucket_key(WALKS, bucket), &walk);
    Ok(())
}

pub(super) fn begin_task_cleanup(step: &mut Step<'_>, bucket: BucketId) {
    step.put(
        Column::Buckets,
        bucket_key(WALKS, bucket),
        &Walk::at(Phase::Forget),
    );
}

/// Applies `LifecycleStep::BeginWalks`.
pub(super) fn begin_next(step: &mut Step<'_>) -> Result<(), StoreError> {
    let Some(from) = state::read(step)?.and_then(|state| state.walks_from) else {
        return Ok(());
    };
    let found = buckets(step, RULES, from, Budget::UNITS_PER_COMMAND + 1)?;
    for bucket in found.iter().take(Budget::UNITS_PER_COMMAND) {
        begin(step, *bucket)?;
    }
    state::change(step, |state| {
        state.walks_from = found.get(Budget::UNITS_PER_COMMAND).copied()
    })
}

/// Returns up to `limit` buckets that have a row under `prefix`, starting at `from`.
pub fn buckets(
    rows: &dyn Read,
    prefix: &[u8],
    from: BucketId,
    limit: usize,
) -> Result<Vec<BucketId>, StoreError> {
    let range = KeyRange::prefix(prefix).from(Bound::Included(bucket_key(prefix, from)));
    let found = rows.row_keys(Column::Buckets, &range, Direction::Forward, limit)?;
    found
        .iter()
        .map(|key| queue::last_number(key).map(BucketId))
        .collect()
}

/// Applies `LifecycleStep::Walk`.
pub(super) fn resume(step: &mut Step<'_>, bucket: BucketId) -> Result<(), StoreError> {
    let Some(mut walk) = of_bucket(step, bucket)? else {
        return Ok(());
    };
    let evaluator = RuleEvaluator::of(step, bucket)?;
    let mut budget = Budget::new();
    for row_key in next_row_keys(step, bucket, evaluator.as_ref(), &walk)? {
        match (walk.phase, &evaluator) {
            (Phase::Uploads, Some(evaluator)) => visit_upload(step, evaluator, &row_key)?,
            (Phase::Versions, Some(evaluator)) => visit_version(step, evaluator, &row_key, &mut budget)?,
            _ => queue::remove(step, queue::name_in(&row_key))?,
        }
        budget.spend(1);
        if budget.is_spent(step) {
            walk.passed = Some(row_key);
            step.put(Column::Buckets, bucket_key(WALKS, bucket), &walk);
            return Ok(());
        }
    }
    let next = evaluator.and(walk.next_phase());
    step.put_or_delete(Column::Buckets, bucket_key(WALKS, bucket), next.as_ref());
    Ok(())
}

/// Returns the keys of the next rows of a walk: enough to use up a full budget, unless the phase ends first.
fn next_row_keys(
    rows: &dyn Read,
    bucket: BucketId,
    evaluator: Option<&RuleEvaluator>,
    walk: &Walk,
) -> Result<Vec<Bytes>, StoreError> {
    let within = |acts: fn(&Rule) -> bool| {
        let rules = evaluator?
            .rules
            .rules
            .iter()
            .filter(|rule| rule.enabled && acts(rule));
        rules.map(Rule::prefix).reduce(common_prefix)
    };
    let (column, prefix) = match walk.phase {
        Phase::Forget => (Column::Uploads, Some(queue::name_key(&queue::of_bucket(bucket)))),
        Phase::Uploads => (
            Column::Uploads,
            within(|rule| rule.abort_days.is_some()).map(|it| keys::uploads_with_prefix(bucket, it)),
        ),
        Phase::Versions => (
            Column::Versions,
            within(Rule::acts_on_versions).map(|it| keys::versions_with_prefix(bucket, it).into()),
        ),
    };
    let Some(prefix) = prefix else {
        return Ok(Vec::new());
    };
    let mut range = KeyRange::prefix(&prefix);
    // A cursor outside the prefix was saved under earlier rules and is ignored.
    if let Some(passed) = walk.passed.as_ref().filter(|passed| passed.starts_with(&prefix)) {
        range.end = Bound::Excluded(passed.clone());
    }
    rows.row_keys(column, &range, Direction::Backward, Budget::UNITS_PER_COMMAND)
}

fn common_prefix<'a>(one: &'a str, other: &'a str) -> &'a str {
    let same = one.chars().zip(other.chars()).take_while(|(a, b)| a == b);
    &one[..same.map(|(it, _)| it.len_utf8()).sum::<usize>()]
}

fn visit_upload(step: &mut Step<'_>, evaluator: &RuleEvaluator, row_key: &[u8]) -> Result<(), StoreError> {
    let upload = UploadId(queue::last_number(row_key)?);
    let row: Option<UploadRow> = step.row(Column::Uploads, &keys::upload(upload))?;
    row.map_or(Ok(()), |row| schedule::upload(step, evaluator, &row))
}

fn visit_version(
    step: &mut Step<'_>,
    evaluator: &RuleEvaluator,
    row_key: &[u8],
    budget: &mut Budget,
) -> Result<(), StoreError> {
    let parsed = keys::parse_version(row_key)
        .ok_or_else(|| StoreError::Inconsistent("a version's row key is malformed".to_owned()))?;
    budget.spend_on(evaluator, &parsed.key);
    let entry: Option<VersionEntry> = match parsed.version {
        Some(_) => step.row(Column::Versions, row_key)?,
        None => match version::null_row(step, evaluator.bucket, &parsed.key)? {
            Some(NullRow::Here(row)) => Some(VersionEntry::Object(row)),
            Some(NullRow::At(_)) | None => None,
        },
    };
    entry.map_or(Ok(()), |entry| {
        schedule::entry(step, evaluator, &parsed.key, &entry)
    })
}
