//! Server-side copy of an object within the FAT. The copy references the same data, which is kept until its
//! last reference is dropped. No data is read or transferred.

use crate::ids::{BucketId, VersionId};
use crate::levels::RECOVERY_LEVEL;
use crate::namespace::lifecycle::date_version;
use crate::namespace::request::{CopyObject, CopySource};
use crate::namespace::rows::{Content, VersionEntry, VersionLabel, VersionRow};
use crate::namespace::successor::Target;
use crate::namespace::{blob, bounds, keys, refcount, revalidate, version};
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read as _};

/// Creates a version of the target key that references the data of the source version that the gateway read.
/// The version that it replaces is queued for garbage collection in the same command.
///
/// Unless the request specified a version ID, the source version must still be current, or the copy is
/// rejected with `SourceChanged`. Source and target may be the same key. The replaced version may then be the
/// source itself, in which case its content is kept under the new headers.
pub fn object(step: &mut Step<'_>, copy: &CopyObject) -> Result<Reply, TransitionError> {
    bounds::check_key(&copy.key)?;
    bounds::check_key(&copy.source_key)?;
    bounds::check_metadata(&copy.metadata)?;
    bounds::check_checksum(step.level, copy.checksum.as_ref())?;
    revalidate::check_source_bucket(step, copy.source)?;
    let bucket = revalidate::check_write(step, copy.actor, copy.target)?;
    date_version(step, bucket.bucket, copy.now)?;
    let target = Target::find(step, &bucket, &copy.key)?;
    version::check_conditions(step.level, target.live(), &copy.conditions)?;
    let source = source(step, copy.source.bucket, &copy.source_key, &copy.version)?;
    let to_itself = copy.source.bucket == bucket.bucket && copy.source_key == copy.key;
    let (content, cleared) = if to_itself && source.label.is_null() && target.successor_is_null() {
        let cleared = target.clear_keeping_content(step, &source)?;
        (source.content, cleared)
    } else {
        let content = share(step, copy.source.bucket, &copy.source_key, &source)?;
        (content, target.clear_all(step)?)
    };
    let row = VersionRow {
        version: VersionId {
            order: step.at.index,
            random: copy.random,
        },
        label: VersionLabel::null_if(bucket.versioning.writes_null()),
        creator: copy.actor.user,
        bytes: source.bytes,
        etag: source.etag,
        modified: copy.now,
        // The data does not move, so the copy keeps the source's class.
        class: source.class,
        metadata: copy.metadata.clone(),
        checksum: copy.checksum.clone().or(source.checksum),
        content,
    };
    cleared.put(step, row)
}

/// Returns the version to copy, or `SourceChanged` if it is not what the gateway read.
pub(crate) fn source(
    step: &Step<'_>,
    bucket: BucketId,
    key: &str,
    source: &CopySource,
) -> Result<VersionRow, TransitionError> {
    let (id, current, class) = match source {
        CopySource::Current(id) => (*id, true, None),
        CopySource::Named(id) => (*id, false, None),
        CopySource::InClass {
            version,
            current,
            class,
        } => (*version, *current, Some(class)),
    };
    if current && version::live(step, bucket, key)?.is_none_or(|live| live.version != id) {
        return Err(Rejection::SourceChanged.into());
    }
    match version::of_id(step, bucket, key, id)? {
        Some(VersionEntry::Object(row)) if class.is_none_or(|class| *class == row.class) => Ok(*row),
        _ => Err(Rejection::SourceChanged.into()),
    }
}

/// Adds a reference to the source's data and returns the content for the new version. A blob that the source
/// owned exclusively gets a row that counts both references.
fn share(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
    source: &VersionRow,
) -> Result<Content, TransitionError> {
    match &source.content {
        Content::Empty => {}
        Content::Single(extent) | Content::Held(extent, _) => {
            share_own(step, bucket, key, source)?;
            refcount::add_blob_reference(step, extent.blob)?;
            return Ok(Content::Shared(extent.clone()));
        }
        Content::Shared(extent) => refcount::add_blob_reference(step, extent.blob)?,
        Content::Manifest(manifest) => refcount::add_manifest_reference(step, *manifest)?,
    }
    Ok(source.content.clone())
}

/// If the version owns its blob exclusively, converts it to a shared blob that the version references.
pub(crate) fn share_own(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
    source: &VersionRow,
) -> Result<(), TransitionError> {
    let extent = match &source.content {
        Content::Single(extent) => {
            refcount::share(step, extent)?;
            extent
        }
        // After a recovery several versions can hold the same blob, and another one may have shared it.
        Content::Held(extent, _)
            if step.level >= RECOVERY_LEVEL
                && step
                    .get(Column::Blobs, &keys::shared_blob(extent.blob))?
                    .is_some() =>
        {
            refcount::add_blob_reference(step, extent.blob)?;
            refcount::free_inline_space(step, extent.blob_bytes)?;
            extent
        }
        Content::Held(extent, sealed) => {
            blob::put_inline(step, extent.blob, sealed)?;
            refcount::share(step, extent)?;
            extent
        }
        Content::Empty | Content::Manifest(_) | Content::Shared(_) => return Ok(()),
    };
    let shared = VersionRow {
        content: Content::Shared(extent.clone()),
        ..source.clone()
    };
    version::overwrite(step, bucket, key, shared)?;
    Ok(())
}
