//! Decides where an old version belongs among the versions that its key has now. The plan and the command share this code.
//!
//! A permanently deleted version returns to its old position, with its old ID. A version that was current, but would now be
//! hidden there, is written in front of the others like a copy. Only a `null` version is ever replaced.

use super::{Batch, Item};
use crate::fat::checkout;
use crate::namespace::lifecycle::schedule;
use crate::namespace::lock::{self, Removal};
use crate::namespace::rows::{BucketRow, LiveRow, NullRow, VersionRow, Versioning};
use crate::namespace::version;
use crate::recovery_outcome::{Outcome, Skip};
use crate::step::Step;
use crate::store::StoreError;
use std::ops::ControlFlow::{self, Break, Continue};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// As the current version, with a new ID.
    InFront,
    /// With its old ID. It becomes current if it was current.
    InPlace,
    /// With its old ID, as a noncurrent version although it was current, because a newer object must stay current.
    BehindNewer,
}

impl Placement {
    pub(super) fn outcome(self) -> Outcome {
        match self {
            Self::InFront | Self::InPlace => Outcome::Recovered,
            Self::BehindNewer => Outcome::Skipped(Skip::Newer),
        }
    }

    pub(super) fn makes_current(self, item: &Item) -> bool {
        item.was_current && self != Self::BehindNewer
    }
}

/// Returns where to write the version, or the outcome if it is not to be written.
pub(super) fn evaluate(
    step: &Step<'_>,
    batch: &Batch,
    bucket: &BucketRow,
    item: &Item,
) -> Result<ControlFlow<Outcome, Placement>, StoreError> {
    let found = position(step, batch, bucket, item)?;
    let Continue(placement) = found else {
        return Ok(found);
    };
    let row = &item.row;
    let is_checked_out = |name| checkout::took(step, name, row.etag, row.version, batch.source_index);
    let is_locked = lock::check_removal(&row.metadata, Removal::at(batch.now), step.at.cluster_time).is_err();
    let is_erased_inline = match row.content.extent() {
        Some(extent) if row.content.is_inlined() => checkout::took_inline(step, extent.blob)?,
        _ => false,
    };
    let skip = if is_erased_inline || is_checked_out(&batch.source_name)? || is_checked_out(&bucket.name)? {
        Skip::CheckedOut
    } else if is_locked && lock::of_bucket(step, bucket.bucket)?.is_none() {
        Skip::NeedsLock
    } else if schedule::is_expired(step, bucket.bucket, &item.key, row, placement.makes_current(item))? {
        Skip::Expired
    } else {
        return Ok(found);
    };
    Ok(Break(Outcome::Skipped(skip)))
}

fn position(
    step: &Step<'_>,
    batch: &Batch,
    bucket: &BucketRow,
    item: &Item,
) -> Result<ControlFlow<Outcome, Placement>, StoreError> {
    let Item { key, row, .. } = item;
    let live = version::live(step, bucket.bucket, key)?;
    if item.was_current && live.as_ref().is_some_and(|live| is_same(live, row)) {
        return Ok(Break(Outcome::Unchanged));
    }
    let exists = version::of_id(step, bucket.bucket, key, row.version)?.is_some();
    // A version from before versioning was enabled sorts last, so that nothing older can be stored behind it.
    let has_place = !exists
        && bucket.versioning != Versioning::Off
        && !matches!(version::null_row(step, bucket.bucket, key)?, Some(NullRow::Here(last)) if last.version > row.version);
    if !item.was_current {
        return Ok(match (exists, has_place) {
            (true, _) => Break(Outcome::Unchanged),
            (_, true) => Continue(Placement::InPlace),
            _ => Break(Outcome::Skipped(Skip::Noncurrent)),
        });
    }
    Ok(if has_place && would_be_newest(step, bucket, item)? {
        Continue(Placement::InPlace)
    } else if live.is_none() || batch.overwrite {
        Continue(Placement::InFront)
    } else if has_place && bucket.versioning == Versioning::Enabled {
        Continue(Placement::BehindNewer)
    } else {
        Break(Outcome::Skipped(Skip::Newer))
    })
}

/// Returns whether the version's old ID sorts in front of all entries of its key.
pub(super) fn would_be_newest(step: &Step<'_>, bucket: &BucketRow, item: &Item) -> Result<bool, StoreError> {
    let newest = version::newest(step, bucket.bucket, &item.key, None)?;
    Ok(newest.is_none_or(|newest| newest.version().order < item.row.version.order))
}

/// A recovered version keeps the random half of its ID, and one that was renamed and renamed back keeps its date.
fn is_same(live: &LiveRow, old: &VersionRow) -> bool {
    live.etag == old.etag && (live.version.random == old.version.random || live.modified == old.modified)
}
