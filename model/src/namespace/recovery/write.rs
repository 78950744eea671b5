//! Writes a batch of recovered versions. Each one is written completely or not at all, whatever happens to the others.

use super::content::{self, Failure};
use super::placement::{self, Placement};
use super::{Batch, Item, staging};
use crate::fat::{self, cluster::STANDARD};
use crate::ids::{VersionId, VersionName};
use crate::limits::ROWS_PER_COMMAND;
use crate::namespace::lifecycle::schedule;
use crate::namespace::lifecycle::timeline::{self, Dated};
use crate::namespace::lock::{self, Removal};
use crate::namespace::rows::{
    BucketRow, Content, DeleteMarkerRow, LiveRow, NullRow, ROOT_USER, VersionEntry, VersionLabel, VersionRow,
    Versioning,
};
use crate::namespace::successor::Target;
use crate::namespace::usage::{self, Quotas};
use crate::namespace::{bounds, delete, import, keys, outbox, revalidate, version};
use crate::recovery_outcome::{Outcome, Skip};
use crate::rejection::EditProblem;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::Column;
use std::ops::ControlFlow;

/// The most rows that a batch may change. The rest is left for the command's outcome.
pub(super) const ROWS_MAX: usize = ROWS_PER_COMMAND - 64;

pub(super) fn batch(step: &mut Step<'_>, batch: &Batch) -> Result<Vec<Outcome>, TransitionError> {
    let bucket = revalidate::check_bucket(step, batch.destination)?;
    timeline::record(step, Dated::Version(step.at.index), batch.now)?;
    let mut outcomes = Vec::new();
    for item in &batch.items {
        bounds::check_key(&item.key)?;
        outcomes.push(match step.attempt(|step| recover(step, batch, &bucket, item)) {
            Ok(outcome) => outcome,
            Err(Failure::Skipped(skip)) => Outcome::Skipped(skip),
            Err(Failure::Fatal(error)) => return Err(error),
        });
        if step.changed_rows().max(outcomes.len()) > ROWS_MAX {
            return Err(EditProblem::TooManyObjects.into());
        }
    }
    Ok(outcomes)
}

fn recover(step: &mut Step<'_>, batch: &Batch, bucket: &BucketRow, item: &Item) -> Result<Outcome, Failure> {
    if !item.is_consistent(step.at.index) {
        return Err(Failure::Skipped(Skip::Damaged));
    }
    let placement = match placement::evaluate(step, batch, bucket, item)? {
        ControlFlow::Continue(placement) => placement,
        ControlFlow::Break(outcome) => return Ok(outcome),
    };
    let mut row = item.row.clone();
    // The content comes first, because the version that is replaced may hold the last reference to it.
    match &item.row.content {
        Content::Empty => {}
        Content::Held(extent, _) => content::count_inline(step, extent)?,
        Content::Single(extent) | Content::Shared(extent) => {
            content::reference(step, batch, item, extent)?;
            row.content = Content::Shared(extent.clone());
        }
        Content::Manifest(_) => match staging::extend(step, batch, item)? {
            Some(manifest) => row.content = Content::Manifest(manifest),
            None => return Ok(Outcome::Pending),
        },
    }
    if fat::query::class(step, &row.class)?.is_none() {
        STANDARD.clone_into(&mut row.class);
    }
    if lock::of_bucket(step, bucket.bucket)?.is_none() {
        // The placement has checked that neither is in force.
        row.metadata
            .change_extras(|it| (it.retention, it.legal_hold) = (None, None));
    }
    let usage_key = keys::bucket_usage(bucket.bucket);
    let before = step.row(Column::Buckets, &usage_key)?.unwrap_or_default();
    if placement == Placement::InFront {
        move_to_front(step, batch, bucket, &item.key, &mut row)?;
    } else if version::named(step, bucket.bucket, &item.key, row.name())?.is_some() {
        row.label = VersionLabel::Generated;
    }
    let is_current = placement.makes_current(item);
    if !is_current && placement::would_be_newest(step, bucket, item)? {
        hide(step, batch, bucket, item)?;
    }
    let change = outbox::Change {
        key: &item.key,
        version: bucket.versioning.visible_name(row.name()),
        event: outbox::Event::Copy,
        user: Some(ROOT_USER),
        now: Some(batch.now),
    };
    insert(step, bucket, &item.key, row, is_current)?;
    let after = step.row(Column::Buckets, &usage_key)?.unwrap_or_default();
    Quotas::of(bucket).check(step, &before, &after)?;
    // A replication target would make a noncurrent version current.
    if is_current {
        outbox::record(step, bucket, &change)?;
    }
    Ok(placement.outcome())
}

/// Gives `row` the ID of a new write, and removes the `null` entry that such a write replaces.
fn move_to_front(
    step: &mut Step<'_>,
    batch: &Batch,
    bucket: &BucketRow,
    key: &str,
    row: &mut VersionRow,
) -> Result<(), TransitionError> {
    let live = version::live(step, bucket.bucket, key)?;
    // A PUT would also replace a noncurrent `null` version, but the operator has not asked for that.
    let has_noncurrent_null = live.as_ref().is_none_or(|live| !live.label.is_null())
        && matches!(
            version::null(step, bucket.bucket, key)?,
            Some(VersionEntry::Object(_))
        );
    let earlier = row.version;
    row.version.order = step.at.index;
    row.label = VersionLabel::null_if(bucket.versioning.writes_null() && !has_noncurrent_null);
    if row.label.is_null() {
        delete::one_version(
            step,
            bucket,
            key,
            VersionName::Null,
            live.as_ref(),
            Removal::at(batch.now),
        )?;
    }
    // A version is noncurrent since the date of its successor, so an old date would make the displaced one expire early.
    if bucket.versioning != Versioning::Off && schedule::noncurrent_limits(step, bucket.bucket, key)? > 0 {
        row.modified = batch.now;
    } else {
        timeline::keep_age(step, earlier)?;
    }
    Ok(())
}

/// Adds a delete marker, so that a version that was noncurrent does not become current.
fn hide(step: &mut Step<'_>, batch: &Batch, bucket: &BucketRow, item: &Item) -> Result<(), Failure> {
    let target = Target::find(step, bucket, &item.key)?;
    if target.live().is_some() {
        return Err(Failure::Skipped(Skip::Noncurrent));
    }
    let marker = DeleteMarkerRow {
        version: VersionId {
            order: step.at.index,
            ..item.row.version
        },
        label: VersionLabel::Generated,
        creator: ROOT_USER,
        modified: batch.now,
    };
    Ok(target.clear(step, None)?.put_delete_marker(step, marker)?)
}

/// Stores `row` at the position of its ID. Unlike a client's write, this keeps its retention as it is.
fn insert(
    step: &mut Step<'_>,
    bucket: &BucketRow,
    key: &str,
    row: VersionRow,
    is_current: bool,
) -> Result<(), TransitionError> {
    let id = bucket.bucket;
    let is_new_object = is_current && version::live(step, id, key)?.is_none();
    usage::change(step, id, |usage| {
        usage.objects = usage.objects.checked_add(is_new_object.into())?;
        usage.versions = usage.versions.checked_add(1)?;
        // The quota check rejects a sum that is this large.
        usage.bytes = usage.bytes.saturating_add(row.bytes);
        Some(())
    })?;
    if is_current {
        step.put(Column::Live, keys::live(id, key), &LiveRow::from(&row));
    }
    schedule::version_added(step, id, key, &row)?;
    let null_key = keys::null_version(id, key);
    if bucket.versioning == Versioning::Off {
        step.put(Column::Versions, null_key, &NullRow::Here(Box::new(row)));
        return Ok(());
    }
    match row.label {
        VersionLabel::Generated => {}
        VersionLabel::Null => step.put(Column::Versions, null_key, &NullRow::At(row.version)),
        VersionLabel::Imported(imported) => import::index::insert(step, id, key, imported, row.version),
    }
    let row_key = keys::version(id, key, row.version);
    step.put(Column::Versions, row_key, &VersionEntry::Object(Box::new(row)));
    Ok(schedule::versions_superseded(step, id, key)?)
}
