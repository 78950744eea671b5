//! Atomically renames one object, or all objects under a prefix, in a single command. No data is moved.

use super::unversioned;
use crate::cluster_time::WallTime;
use crate::codec::encode_at;
use crate::ids::VersionId;
use crate::levels::{FEATURES_LEVEL, RECOVERY_LEVEL};
use crate::limits::ROWS_PER_COMMAND;
use crate::namespace::lifecycle::timeline::{self, Dated};
use crate::namespace::outbox::{self, Event};
use crate::namespace::request::{Actor, BucketRef};
use crate::namespace::rows::{BucketRow, Content, LiveRow, VersionEntry, VersionRow};
use crate::namespace::successor::Target;
use crate::namespace::{bounds, keys, refcount, version};
use crate::rejection::{EditProblem, Rejection};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange};
use serde::{Deserialize, Serialize};

/// The maximum number of objects in one rename. With lifecycle rules and events, each object changes up to 16
/// of the `limits::ROWS_PER_COMMAND` rows.
pub const RENAMES_MAX: usize = 200;

/// See [`super::EditCommand::Rename`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rename {
    pub actor: Actor,
    /// The bucket, with the settings version under which the gateway authorized the command.
    pub bucket: BucketRef,
    /// At most [`RENAMES_MAX`].
    pub objects: Vec<RenameEntry>,
    /// A prefix that must contain no objects after the rename.
    pub emptied: Option<String>,
    /// An idempotency token. It is stored with the objects so that a retry can be recognized.
    pub request: Option<[u8; 16]>,
    /// The random part of the new version IDs.
    pub random: u64,
    pub now: WallTime,
}

/// One object of a rename, in the state in which the gateway authorized it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenameEntry {
    /// The old key.
    pub from: String,
    /// The object's [`fingerprint`] when the gateway read it.
    pub seen: [u8; 32],
    /// The new key.
    pub to: String,
    /// The existing version at the new key, which is replaced.
    pub replaces: Option<VersionId>,
}

/// Returns a digest of everything about a version that conditions and policies can depend on. The tags of
/// many objects would not fit in a command.
#[must_use]
pub fn fingerprint(version: &VersionRow) -> [u8; 32] {
    let without_content = VersionRow {
        content: Content::Empty,
        ..version.clone()
    };
    // Encode at a fixed format level, so that every software release computes the same digest.
    blake3::hash(&encode_at(
        &VersionEntry::Object(Box::new(without_content)),
        FEATURES_LEVEL,
    ))
    .into()
}

pub(super) fn rename(step: &mut Step<'_>, request: &Rename) -> Result<Reply, TransitionError> {
    let bucket = unversioned(step, request.actor, request.bucket)?;
    timeline::record(step, Dated::Version(step.at.index), request.now)?;
    for (index, object) in request.objects.iter().enumerate() {
        if index == RENAMES_MAX || step.changed_rows() > ROWS_PER_COMMAND - ROWS_PER_COMMAND / 8 {
            return Err(EditProblem::TooManyObjects.into());
        }
        rename_one(step, &bucket, request, object)?;
    }
    if let Some(prefix) = &request.emptied {
        let under = KeyRange::prefix(&keys::live(bucket.bucket, prefix));
        if !step.rows::<LiveRow>(Column::Live, &under, 1)?.is_empty() {
            return Err(Rejection::SourceChanged.into());
        }
    }
    Ok(Reply::Done)
}

fn rename_one(
    step: &mut Step<'_>,
    bucket: &BucketRow,
    request: &Rename,
    object: &RenameEntry,
) -> Result<(), TransitionError> {
    bounds::check_key(&object.from)?;
    bounds::check_key(&object.to)?;
    let found = version::only(step, bucket.bucket, &object.from)?;
    let mut row = *found
        .filter(|row| fingerprint(row) == object.seen)
        .ok_or(Rejection::SourceChanged)?;
    let source = Target::find(step, bucket, &object.from)?;
    source.clear_keeping_content(step, &row)?.leave_empty(step)?;

    let target = Target::find(step, bucket, &object.to)?.without_quotas();
    if target.live().map(|live| live.version) != object.replaces {
        return Err(Rejection::SourceChanged.into());
    }
    timeline::keep_age(step, row.version)?;
    row.version = VersionId {
        order: step.at.index,
        random: request.random ^ row.version.random,
    };
    row.metadata
        .change_extras(|it| (it.renamed_by, it.replication) = (request.request, None));
    // A recovery of the old key could not find the exclusive owner of the blob.
    if step.level >= RECOVERY_LEVEL
        && let Content::Single(extent) = &row.content
    {
        refcount::share(step, extent)?;
        row.content = Content::Shared(extent.clone());
    }
    target.clear_all(step)?.put(step, row)?;

    for (key, event) in [(&object.from, Event::Delete), (&object.to, Event::Copy)] {
        let change = outbox::Change {
            key,
            version: None,
            event,
            user: Some(request.actor.user),
            now: Some(request.now),
        };
        outbox::record(step, bucket, &change)?;
    }
    Ok(())
}
