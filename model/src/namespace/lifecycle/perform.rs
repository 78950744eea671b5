//! Performs lifecycle tasks that are due. Each task is re-evaluated in the command that acts on it.

use super::clock::Clock;
use super::evaluate::RuleEvaluator;
use super::queue::{self, Task, VersionRef};
use super::{schedule, state, timeline, transition};
use crate::ids::{UploadId, VersionId, VersionName};
use crate::limits::ROWS_PER_COMMAND;
use crate::namespace::lock::Removal;
use crate::namespace::outbox::{self, Event};
use crate::namespace::rows::{
    BucketRow, DeleteMarkerRow, LiveRow, UploadRow, UploadState, VersionEntry, VersionLabel, VersionRow,
    Versioning,
};
use crate::namespace::successor::Target;
use crate::namespace::{delete, keys, upload, version};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, StoreError};
use bytes::Bytes;

/// The remaining work that one command may do. It is limited because client commands wait behind it. A task,
/// a row of a walk and a chunk each cost one unit.
#[derive(Debug)]
pub(super) struct Budget(usize);

impl Budget {
    pub(super) const UNITS_PER_COMMAND: usize = 128;
    /// This many rules, or scanned rows, cost one additional unit.
    pub(super) const READS_PER_UNIT: usize = 32;

    pub(super) fn new() -> Self {
        Self(Self::UNITS_PER_COMMAND)
    }

    pub(super) fn spend(&mut self, units: usize) {
        self.0 = self.0.saturating_sub(units);
    }

    /// Charges for the reads that are needed to evaluate a version of `key`.
    pub(super) fn spend_on(&mut self, evaluator: &RuleEvaluator, key: &str) {
        self.spend(
            (evaluator.rules.rules.len() + evaluator.retained_counts(key).max().unwrap_or(0))
                / Self::READS_PER_UNIT,
        );
    }

    /// Stopping at half of the row limit is safe, because a single unit always changes fewer rows than that.
    pub(super) fn is_spent(&self, step: &Step<'_>) -> bool {
        self.0 == 0 || step.changed_rows() >= ROWS_PER_COMMAND / 2
    }
}

/// Applies `LifecycleStep::Perform`.
pub(super) fn due_tasks(step: &mut Step<'_>, from: &Bytes) -> Result<(), TransitionError> {
    let clock = Clock::of(step)?;
    let mut budget = Budget::new();
    for (row_key, task) in step.rows::<Task>(
        Column::Uploads,
        &queue::due(from, &clock),
        Budget::UNITS_PER_COMMAND,
    )? {
        queue::remove(step, &task.name())?;
        match task {
            Task::Version(version_ref) => process_version(step, &version_ref, &mut budget)?,
            Task::Upload(_, upload) => process_upload(step, upload)?,
            Task::Move(task) => transition::resume(step, task, &mut budget)?,
        }
        state::change(step, |state| state.performed_to = row_key)?;
        budget.spend(1);
        if budget.is_spent(step) {
            break;
        }
    }
    Ok(())
}

fn process_upload(step: &mut Step<'_>, upload: UploadId) -> Result<(), StoreError> {
    let row: Option<UploadRow> = step.row(Column::Uploads, &keys::upload(upload))?;
    let Some(row) = row.filter(|row| !matches!(row.state, UploadState::Completed { .. })) else {
        return Ok(());
    };
    let Some(evaluator) = RuleEvaluator::of(step, row.bucket)? else {
        return Ok(());
    };
    if evaluator
        .upload(step, &row)?
        .is_none_or(|due| due > evaluator.clock.now)
    {
        return schedule::upload(step, &evaluator, &row);
    }
    upload::discard(step, &row)?;
    state::change(step, |state| state.done.uploads_aborted += 1)
}

fn process_version(
    step: &mut Step<'_>,
    version_ref: &VersionRef,
    budget: &mut Budget,
) -> Result<(), TransitionError> {
    let key = version_ref.key.as_str();
    let (Some(evaluator), Some(bucket), Some(entry)) = (
        RuleEvaluator::of(step, version_ref.bucket)?,
        step.row::<BucketRow>(Column::Buckets, &keys::bucket(version_ref.bucket))?,
        version::of_id(step, version_ref.bucket, key, version_ref.version)?,
    ) else {
        return Ok(());
    };
    budget.spend_on(&evaluator, key);
    let now = evaluator.clock.now;
    let actions = evaluator.entry(step, key, &entry)?;
    let expires = actions.expires.is_some_and(|due| due <= now);
    let class = actions
        .transition
        .filter(|(due, _)| *due <= now)
        .map(|(_, class)| class);
    let live = version::live(step, version_ref.bucket, key)?;
    let is_current = live
        .as_ref()
        .is_some_and(|live| live.version == version_ref.version);
    let name = entry.name();
    // As in S3, permanent removal takes precedence over a transition, and a transition over creating a delete
    // marker.
    let (name, event) = match (entry, class) {
        (entry, _) if expires && (!is_current || bucket.versioning == Versioning::Off) => {
            delete::one_version(
                step,
                &bucket,
                key,
                name,
                live.as_ref(),
                Removal::at(evaluator.clock.reached()),
            )?;
            state::change(step, |state| match entry {
                VersionEntry::DeleteMarker(_) => state.done.delete_markers_removed += 1,
                VersionEntry::Object(_) if is_current => state.done.expired += 1,
                VersionEntry::Object(_) => state.done.noncurrent_expired += 1,
            })?;
            (name, Event::Expired)
        }
        (VersionEntry::Object(row), Some(class)) => {
            let row = VersionRow { class, ..*row };
            if is_current {
                step.put(
                    Column::Live,
                    keys::live(version_ref.bucket, key),
                    &LiveRow::from(&row),
                );
            }
            version::overwrite(step, version_ref.bucket, key, row.clone())?;
            transition::begin(step, version_ref, &row, budget)?;
            state::change(step, |state| state.done.transitioned += 1)?;
            (name, Event::Transition)
        }
        (VersionEntry::Object(row), None) if expires => (
            add_delete_marker(step, &bucket, key, &row, &evaluator.clock)?,
            Event::ExpiredMarkerCreated,
        ),
        (entry, _) => return Ok(schedule::entry(step, &evaluator, key, &entry)?),
    };
    let change = outbox::Change {
        key,
        version: bucket.versioning.visible_name(name),
        event,
        user: None,
        now: Some(evaluator.clock.date()),
    };
    outbox::record(step, &bucket, &change)
}

/// Adds a delete marker on top of the current version, and returns the marker's version name.
fn add_delete_marker(
    step: &mut Step<'_>,
    bucket: &BucketRow,
    key: &str,
    current: &VersionRow,
    clock: &Clock,
) -> Result<VersionName, StoreError> {
    let target = Target::find(step, bucket, key)?;
    let marker = DeleteMarkerRow {
        version: VersionId {
            order: step.at.index,
            random: !current.version.random,
        },
        label: VersionLabel::null_if(target.successor_is_null()),
        creator: current.creator,
        modified: clock.date().max(current.modified),
    };
    timeline::record(step, marker.version.into(), clock.date())?;
    target.clear_all(step)?.put_delete_marker(step, marker)?;
    state::change(step, |state| state.done.expired += 1)?;
    Ok(marker.name())
}
