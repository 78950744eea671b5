//! Keeps the lifecycle queue up to date from within the commands that change versions and uploads. Any change
//! that can make a task due earlier must call into this module; a change that only postpones a task need not.
//! Nothing is written for a bucket without rules.

use super::evaluate::RuleEvaluator;
use super::has_rules;
use super::queue::{self, Task, VersionRef};
use super::rules::Subject;
pub(crate) use super::transition::inherit;
use crate::ids::{BucketId, VersionId};
use crate::namespace::rows::{UploadRow, VersionEntry, VersionRow};
use crate::namespace::{keys, version};
use crate::step::Step;
use crate::store::{KeyRange, StoreError, stop_if};
use std::collections::BTreeSet;

/// Schedules a new version. Its live row must already have been written.
pub(crate) fn version_added(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
    row: &VersionRow,
) -> Result<(), StoreError> {
    inherit(step, bucket, key, row, &row.content)?;
    version_changed(step, bucket, key, row)
}

/// Reschedules a version after a change to its tags, lock, class or replication status. `row` is the new
/// state.
pub(crate) fn version_changed(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
    row: &VersionRow,
) -> Result<(), StoreError> {
    let Some(evaluator) = RuleEvaluator::of(step, bucket)? else {
        return Ok(());
    };
    let due = evaluator.object(step, key, row)?.due();
    queue::set(
        step,
        &evaluator.clock,
        &Task::Version(VersionRef::new(bucket, key, row.version)),
        due,
    )
}

/// Removes the task of a version or delete marker that was deleted.
pub(crate) fn version_removed(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
    version: VersionId,
) -> Result<(), StoreError> {
    if has_rules(step, bucket)? {
        queue::remove(step, &Task::Version(VersionRef::new(bucket, key, version)).name())?;
    }
    Ok(())
}

/// Reschedules a key's versions after it got a new newest entry. The live row must already be up to date.
///
/// The previous entry is now noncurrent, and for each rule that retains a number of noncurrent versions, one
/// more version exceeds that number. Changes at most three rows for each of these versions.
pub(crate) fn versions_superseded(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
) -> Result<(), StoreError> {
    let Some(evaluator) = evaluator_for_key(step, bucket, key)? else {
        return Ok(());
    };
    let mut positions: BTreeSet<usize> = evaluator
        .retained_counts(key)
        .map(|retained| retained + 1)
        .chain([0, 1])
        .collect();
    let (mut position, mut found) = (0, Vec::new());
    version::scan(
        step,
        &KeyRange::prefix(&keys::versions(bucket, key)),
        |_, entry| {
            let is_queued = position == 0 && matches!(entry, VersionEntry::Object(_));
            if positions.remove(&position) && !is_queued {
                found.push(entry);
            }
            position += 1;
            Ok(stop_if(positions.is_empty()))
        },
    )?;
    found.iter().try_for_each(|it| entry(step, &evaluator, key, it))
}

/// Reschedules the newest entry of a key after a deletion. It may be a version that is current again, or a
/// delete marker with no versions left behind it.
pub(crate) fn reschedule_newest(step: &mut Step<'_>, bucket: BucketId, key: &str) -> Result<(), StoreError> {
    let Some(evaluator) = evaluator_for_key(step, bucket, key)? else {
        return Ok(());
    };
    let newest = match version::live(step, bucket, key)? {
        Some(live) => version::of_id(step, bucket, key, live.version)?,
        None => version::newest(step, bucket, key, None)?,
    };
    newest.map_or(Ok(()), |it| entry(step, &evaluator, key, &it))
}

/// Returns whether the rules would expire `row` at once if it were stored.
pub(crate) fn is_expired(
    step: &Step<'_>,
    bucket: BucketId,
    key: &str,
    row: &VersionRow,
    is_current: bool,
) -> Result<bool, StoreError> {
    let Some(evaluator) = RuleEvaluator::of(step, bucket)? else {
        return Ok(false);
    };
    let expires = match is_current {
        true => evaluator.expiration(Subject::of(key, row), evaluator.creation(step, row)?),
        false => evaluator.object(step, key, row)?.expires,
    };
    let clock = evaluator.clock;
    let now = if clock.has_timeline() {
        clock.now
    } else {
        clock.leader
    };
    Ok(expires.is_some_and(|due| due <= now))
}

/// Returns how many different numbers of noncurrent versions the rules for `key` retain: 0 if none acts on such versions.
pub(crate) fn noncurrent_limits(step: &Step<'_>, bucket: BucketId, key: &str) -> Result<usize, StoreError> {
    let evaluator = RuleEvaluator::of(step, bucket)?;
    Ok(evaluator.map_or(0, |it| it.retained_counts(key).collect::<BTreeSet<_>>().len()))
}

pub(crate) fn upload_created(step: &mut Step<'_>, row: &UploadRow) -> Result<(), StoreError> {
    RuleEvaluator::of(step, row.bucket)?.map_or(Ok(()), |evaluator| upload(step, &evaluator, row))
}

/// Removes the task of an upload that was completed or aborted.
pub(crate) fn upload_closed(step: &mut Step<'_>, row: &UploadRow) -> Result<(), StoreError> {
    if has_rules(step, row.bucket)? {
        queue::remove(step, &Task::Upload(row.bucket, row.upload).name())?;
    }
    Ok(())
}

pub(super) fn entry(
    step: &mut Step<'_>,
    evaluator: &RuleEvaluator,
    key: &str,
    entry: &VersionEntry,
) -> Result<(), StoreError> {
    let due = evaluator.entry(step, key, entry)?.due();
    queue::set(
        step,
        &evaluator.clock,
        &Task::Version(VersionRef::new(evaluator.bucket, key, entry.version())),
        due,
    )
}

pub(super) fn upload(
    step: &mut Step<'_>,
    evaluator: &RuleEvaluator,
    row: &UploadRow,
) -> Result<(), StoreError> {
    let due = evaluator.upload(step, row)?;
    queue::set(step, &evaluator.clock, &Task::Upload(row.bucket, row.upload), due)
}

/// Returns an evaluator for the bucket's rules, if any of them can apply to versions of `key`.
fn evaluator_for_key(
    step: &Step<'_>,
    bucket: BucketId,
    key: &str,
) -> Result<Option<RuleEvaluator>, StoreError> {
    Ok(RuleEvaluator::of(step, bucket)?
        .filter(|evaluator| evaluator.rules.of_key(key).any(super::Rule::acts_on_versions)))
}
