//! How an import's writes differ from those of clients.

use super::report::{self, ReportEntry, WARNINGS_SLOT};
use super::rows::Run;
use super::{buckets, index, job};
use crate::cluster_time::WallTime;
use crate::ids::{BucketId, SessionId, VersionId, VersionName};
use crate::levels::IMPORT_LEVEL;
use crate::namespace::lifecycle::{schedule, timeline};
use crate::namespace::rows::{BucketRow, LiveRow, Metadata, NullRow, VersionEntry, VersionLabel, Versioning};
use crate::namespace::{bounds, keys, lock, usage, version};
use crate::origin::{Importing, SourceVersion};
use crate::rejection::{ImportProblem, LockProblem, Rejection};
use crate::step::{Step, TransitionError};
use crate::store::Column;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// An ordinary command that an import submits for one of its buckets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportWrite {
    pub run: Run,
    /// Present if the command creates a version or a delete marker.
    pub version: Option<SourceVersion>,
    /// How that version differs from the source's. It is recorded atomically with the version.
    pub warning: Option<ReportEntry>,
    /// Kept in encoded form, so that decoding a command never recurses.
    pub(crate) command: Bytes,
}

/// Prepares `step` for the wrapped command.
pub(super) fn begin(
    step: &mut Step<'_>,
    session: SessionId,
    write: &ImportWrite,
) -> Result<(), TransitionError> {
    let mut job = job::claimed(step, session, write.run)?;
    let (import, version) = (write.run.import, write.version);
    if let Some(warning) = &write.warning {
        report::append(step, import, WARNINGS_SLOT, &mut job.warnings, warning);
        job::put(step, &job)?;
    }
    step.importing = Some(Importing { import, version });
    Ok(())
}

/// Checks that the command may change the bucket. If it imports a version, the returned row has the versioning state
/// under which the source created that version, because a key's history may span several states.
pub(crate) fn admit(step: &Step<'_>, mut bucket: BucketRow) -> Result<BucketRow, TransitionError> {
    let Some(importing) = &step.importing else {
        if step.level >= IMPORT_LEVEL && buckets::active(step, bucket.bucket)?.is_some() {
            return Err(ImportProblem::ReadOnly.into());
        }
        return Ok(bucket);
    };
    buckets::owned(step, importing.import, bucket.bucket)?;
    if let Some(version) = &importing.version {
        bucket.versioning = match (bucket.versioning, version.id) {
            (Versioning::Off, None) => Versioning::Off,
            (Versioning::Off, Some(_)) => return Err(ImportProblem::NeedsVersioning.into()),
            (_, None) => Versioning::Suspended,
            (_, Some(_)) => Versioning::Enabled,
        };
    }
    Ok(bucket)
}

/// Gives a new version or delete marker the ID and date that it has at the source, if it is being imported.
pub(crate) fn apply_source_version(
    step: &mut Step<'_>,
    (bucket, key, version): (BucketId, &str, VersionId),
    label: &mut VersionLabel,
    modified: &mut WallTime,
) -> Result<(), TransitionError> {
    let Some(source) = step.importing.and_then(|importing| importing.version) else {
        return Ok(());
    };
    *modified = source.modified;
    if let Some(id) = source.id {
        if index::resolve(step, bucket, key, id.lookup_id())?.is_some() {
            return Err(ImportProblem::DuplicateVersion.into());
        }
        index::insert(step, bucket, key, id, version);
        *label = VersionLabel::Imported(id);
    }
    Ok(())
}

pub(super) fn set_metadata(
    step: &mut Step<'_>,
    (bucket, key, name): (BucketId, &str, VersionName),
    metadata: &Metadata,
    now: WallTime,
) -> Result<(), TransitionError> {
    bounds::check_metadata(metadata)?;
    let new = metadata.extras();
    if (new.retention.is_some() || new.legal_hold.is_some()) && lock::of_bucket(step, bucket)?.is_none() {
        return Err(LockProblem::NotEnabled.into());
    }
    let mut row = version::for_update(step, bucket, key, Some(name), None)?;
    let old = std::mem::replace(&mut row.metadata, metadata.clone());
    row.metadata.change_extras(|extras| {
        extras.encryption.clone_from(&old.extras().encryption);
        extras.replication.clone_from(&old.extras().replication);
        extras.retention = new
            .retention
            .map(|it| it.with_cluster_deadline(now, step.at.cluster_time));
    });
    Ok(version::overwrite(step, bucket, key, row)?)
}

/// Moves an entry in front of the others by giving it this command's order. Clients see no change in its ID.
pub(super) fn make_newest(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
    name: VersionName,
) -> Result<(), TransitionError> {
    let mut entry = version::named(step, bucket, key, name)?.ok_or(Rejection::NoSuchVersion)?;
    if version::newest(step, bucket, key, None)?.is_some_and(|newest| newest.version() == entry.version()) {
        return Ok(());
    }
    let was_live = version::live(step, bucket, key)?.is_some();
    version::remove(step, bucket, key, &entry)?;
    schedule::version_removed(step, bucket, key, entry.version())?;
    timeline::keep_age(step, entry.version())?;
    let id = VersionId {
        order: step.at.index,
        ..entry.version()
    };
    match &mut entry {
        VersionEntry::Object(row) => {
            row.version = id;
            step.put(Column::Live, keys::live(bucket, key), &LiveRow::from(&**row));
        }
        VersionEntry::DeleteMarker(row) => {
            row.version = id;
            step.delete(Column::Live, keys::live(bucket, key));
        }
    }
    step.put(Column::Versions, keys::version(bucket, key, id), &entry);
    match entry.name() {
        VersionName::Null => step.put(
            Column::Versions,
            keys::null_version(bucket, key),
            &NullRow::At(id),
        ),
        VersionName::Imported(imported) => index::insert(step, bucket, key, imported, id),
        VersionName::Id(_) => {}
    }
    let is_live = matches!(entry, VersionEntry::Object(_));
    usage::change(step, bucket, |usage| {
        usage.objects = usage
            .objects
            .checked_sub(was_live.into())?
            .checked_add(is_live.into())?;
        Some(())
    })?;
    Ok(())
}
