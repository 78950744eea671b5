//! Invariants of the lifecycle queue, which must hold after every command.

use std::ops::ControlFlow;
use ullage_model::fat;
use ullage_model::ids::{BucketId, UploadId};
use ullage_model::namespace::lifecycle::clock::Clock;
use ullage_model::namespace::lifecycle::evaluate::RuleEvaluator;
use ullage_model::namespace::lifecycle::queue::{self, Task, VersionRef};
use ullage_model::namespace::lifecycle::{self, RULES, has_rules, state, walk};
use ullage_model::namespace::rows::UploadRow;
use ullage_model::namespace::{keys, version};
use ullage_model::step::ReadRows;
use ullage_model::store::{Column, Direction, KeyRange, Read, StoreError};

/// Checks that each task has both of its rows and an existing target, and that everything the rules will act
/// on has a task. Buckets with a walk in progress are exempt.
pub(super) fn check(rows: &dyn Read) -> Result<(), StoreError> {
    let Some(state) = state::read(rows)? else {
        return Ok(());
    };
    let tasks = rows.rows::<Task>(Column::Uploads, &KeyRange::prefix(queue::BY_DUE), usize::MAX)?;
    ensure(
        keys_with_prefix(rows, queue::BY_NAME)?.len() == tasks.len(),
        "the name index and the queue have different numbers of tasks",
    )?;
    let mut moves = 0;
    for (row_key, task) in &tasks {
        let name = task.name();
        let due = queue::due_of(rows, &name)?;
        ensure(
            due.is_some_and(|due| queue::due_key(due, &name) == *row_key),
            "a task has no matching entry in the name index",
        )?;
        let (bucket, exists) = match task {
            Task::Version(it) => (
                it.bucket,
                version::of_id(rows, it.bucket, &it.key, it.version)?.is_some(),
            ),
            Task::Upload(bucket, upload) => (
                *bucket,
                rows.get(Column::Uploads, &keys::upload(*upload))?.is_some(),
            ),
            Task::Move(_) => {
                moves += 1;
                continue;
            }
        };
        let is_needed = exists && has_rules(rows, bucket)?;
        ensure(
            is_needed || walk::of_bucket(rows, bucket)?.is_some(),
            "a task remains after its target or its bucket's rules were deleted",
        )?;
    }
    ensure(
        moves == state.moves,
        "the stored move count differs from the number of move tasks",
    )?;
    let clock = Clock::read(rows, fat::query::cluster_time(rows)?)?;
    for bucket in walk::buckets(rows, RULES, BucketId(0), usize::MAX)? {
        ensure(
            rows.get(Column::Buckets, &keys::bucket(bucket))?.is_some(),
            "rules exist for a deleted bucket",
        )?;
        if let (Some(rules), None) = (
            lifecycle::of_bucket(rows, bucket)?,
            walk::of_bucket(rows, bucket)?,
        ) {
            check_queued(rows, &RuleEvaluator { bucket, rules, clock })?;
        }
    }
    Ok(())
}

fn check_queued(rows: &dyn Read, evaluator: &RuleEvaluator) -> Result<(), StoreError> {
    let bucket = evaluator.bucket;
    let is_queued = |task: Task| {
        ensure(
            queue::due_of(rows, &task.name())?.is_some(),
            &format!("{task:?} is missing from the queue"),
        )
    };
    for row_key in keys_with_prefix(rows, &keys::uploads_in_bucket(bucket))? {
        let upload = UploadId(queue::last_number(&row_key)?);
        let row: Option<UploadRow> = rows.row(Column::Uploads, &keys::upload(upload))?;
        if let Some(row) = row
            && evaluator.upload(rows, &row)?.is_some()
        {
            is_queued(Task::Upload(bucket, upload))?;
        }
    }
    version::scan(
        rows,
        &KeyRange::prefix(&keys::versions_with_prefix(bucket, "")),
        |version_key, entry| {
            if evaluator.entry(rows, &version_key.key, &entry)?.due().is_some() {
                is_queued(Task::Version(VersionRef::new(
                    bucket,
                    &version_key.key,
                    entry.version(),
                )))?;
            }
            Ok(ControlFlow::Continue(()))
        },
    )
}

fn keys_with_prefix(rows: &dyn Read, prefix: &[u8]) -> Result<Vec<bytes::Bytes>, StoreError> {
    rows.row_keys(
        Column::Uploads,
        &KeyRange::prefix(prefix),
        Direction::Forward,
        usize::MAX,
    )
}

fn ensure(condition: bool, message: &str) -> Result<(), StoreError> {
    if condition {
        Ok(())
    } else {
        Err(StoreError::Inconsistent(format!("lifecycle: {message}")))
    }
}
