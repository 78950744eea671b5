//! Lifecycle rules, which expire versions, transition them to other classes and abort uploads when they
//! become due.
//!
//! Commands that change a version or an upload maintain a queue of tasks ordered by due time, so finding due
//! work needs no scan. When a bucket's rules change, a *walk* scans the bucket in bounded steps and schedules
//! its versions and uploads.
//!
//! ```text
//!   a version or an upload changes ──schedule──▶ queue, by due time ──perform──▶ removed, given a delete marker, aborted,
//!   rules change ──walk, in steps──▶──┘                  ▲                       or transitioned (its chunks follow)
//!                                                        └── not due after all, or more to do ──┘
//! ```
//!
//! A queued task only records when to check. The action is decided at that time, from the current rules and
//! rows. A task may therefore be early or unnecessary, but must never be late or missing. [`StepPlanner`]
//! chooses the leader's next step.

pub mod clock;
pub mod evaluate;
mod perform;
mod planner;
pub mod queue;
mod rules;
pub(crate) mod schedule;
pub mod state;
pub mod timeline;
mod transition;
pub mod walk;

use crate::cluster_time::WallTime;
use crate::ids::BucketId;
use crate::levels::{CLOCK_CORRECTION_LEVEL, FEATURES_LEVEL, RUNNING_AGE_LEVEL};
use crate::namespace::request::{Actor, BucketRef};
use crate::namespace::{bucket, revalidate};
use crate::rejection::{self, LifecycleProblem};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use timeline::Dated;

pub use clock::{Ceiling, Day};
pub use planner::StepPlanner;
pub use queue::{Move, SharedContent, Task, VersionRef};
pub use rules::{
    ActionTime, BucketLifecycle, Expiration, Filter, FilterForm, Noncurrent, Rule, SmallObjects, Subject,
};
pub use state::{LifecycleCounters, LifecycleState, LifecycleStatus, status, unconfirmed_clock};
pub use walk::{Phase, Walk};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LifecycleCommand {
    /// Replaces or deletes the rules of a bucket. Returns `Reply::Done`.
    Configure {
        actor: Actor,
        /// The bucket, with the settings version under which the gateway authorized the command.
        bucket: BucketRef,
        /// The new rules, or `None` to delete them.
        rules: Option<BucketLifecycle>,
        /// According to the gateway's clock.
        now: WallTime,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LifecycleQuery {
    /// The progress of lifecycle processing.
    Status,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LifecycleResponse {
    /// `None` if no bucket ever had rules.
    Status(Option<LifecycleStatus>),
}

/// The steps that the leader proposes. Each returns `Reply::Done`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LifecycleStep {
    /// Changes the length of a day. All buckets with rules are then walked again.
    SetDay(Day),
    /// Starts the walks of the next buckets after the length of a day has changed.
    BeginWalks,
    /// Moves the [`Ceiling`] toward the leader's clock by a bounded amount.
    FollowClock,
    /// Continues the walk of a bucket.
    Walk(BucketId),
    /// Performs the next tasks that are due.
    Perform {
        /// The row key of the first task. Only tombstones precede it, and starting here avoids scanning them.
        from: Bytes,
    },
}

pub(crate) fn decide(step: &mut Step<'_>, command: &LifecycleCommand) -> Result<Reply, TransitionError> {
    let LifecycleCommand::Configure {
        actor,
        bucket,
        rules,
        now,
    } = command;
    let row = revalidate::check_write(step, *actor, *bucket)?;
    if let Some(rules) = rules {
        rules.check(step)?;
        if step.level >= RUNNING_AGE_LEVEL {
            timeline::start(step, *now)?;
            // The leader looks for lifecycle work only once this row exists.
            state::change(step, |_| ())?;
        } else {
            clock::confirm(step, *now)?;
        }
    }
    if of_bucket(step, row.bucket)? == *rules {
        return Ok(Reply::Done);
    }
    match rules {
        Some(rules) => {
            step.put(Column::Buckets, bucket_key(RULES, row.bucket), rules);
            walk::begin(step, row.bucket)?;
        }
        None => forget_bucket(step, row.bucket)?,
    }
    bucket::settings_changed(step, row)?;
    Ok(Reply::Done)
}

pub(crate) fn apply_step(step: &mut Step<'_>, due: &LifecycleStep) -> Result<Reply, TransitionError> {
    rejection::check_level(step.level, FEATURES_LEVEL)?;
    match due {
        LifecycleStep::SetDay(day) => clock::set_day(step, *day)?,
        LifecycleStep::BeginWalks => walk::begin_next(step)?,
        LifecycleStep::FollowClock => clock::follow(step)?,
        LifecycleStep::Walk(bucket) => walk::resume(step, *bucket)?,
        LifecycleStep::Perform { from } => perform::due_tasks(step, from)?,
    }
    Ok(Reply::Done)
}

pub(crate) fn respond(rows: &dyn Read, query: &LifecycleQuery) -> Result<LifecycleResponse, StoreError> {
    match query {
        LifecycleQuery::Status => status(rows).map(LifecycleResponse::Status),
    }
}

/// Records that a client creates a version or a delete marker at `date`.
pub(crate) fn date_version(
    step: &mut Step<'_>,
    bucket: BucketId,
    date: WallTime,
) -> Result<(), TransitionError> {
    check_clock(step, bucket)?;
    Ok(timeline::record(step, Dated::Version(step.at.index), date)?)
}

/// Without a timeline, rejects a write that would get its date from a clock that is far behind. The bucket's rules count from that date, and would
/// delete the object as soon as the clock is corrected.
pub(crate) fn check_clock(step: &Step<'_>, bucket: BucketId) -> Result<(), TransitionError> {
    if !(CLOCK_CORRECTION_LEVEL..RUNNING_AGE_LEVEL).contains(&step.level) || !has_rules(step, bucket)? {
        return Ok(());
    }
    let clock = clock::Clock::of(step)?;
    match clock.expected_instead() {
        Some(expected) if clock.leader < expected => Err(LifecycleProblem::ClockSetBack.into()),
        _ => Ok(()),
    }
}

/// Deletes a bucket's rules immediately. Its tasks are removed in later steps.
pub(crate) fn forget_bucket(step: &mut Step<'_>, bucket: BucketId) -> Result<(), TransitionError> {
    if has_rules(step, bucket)? {
        step.delete(Column::Buckets, bucket_key(RULES, bucket));
        walk::begin_task_cleanup(step, bucket);
    }
    Ok(())
}

/// A key prefix in `Column::Buckets`, followed by the bucket ID. The value is the bucket's rules.
pub const RULES: &[u8] = b"Lr";

pub fn of_bucket(rows: &dyn Read, bucket: BucketId) -> Result<Option<BucketLifecycle>, StoreError> {
    rows.row(Column::Buckets, &bucket_key(RULES, bucket))
}

pub fn has_rules(rows: &dyn Read, bucket: BucketId) -> Result<bool, StoreError> {
    Ok(rows.get(Column::Buckets, &bucket_key(RULES, bucket))?.is_some())
}

fn bucket_key(prefix: &[u8], bucket: BucketId) -> Bytes {
    [prefix, &bucket.0.to_be_bytes()].concat().into()
}
