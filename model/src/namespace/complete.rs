//! Completion of multipart uploads.
//!
//! An upload can have too many parts for one command, so its manifest is built in slices. Each slice takes
//! its own references to the parts' blobs. One final command then turns the manifest into a version.
//!
//! The manifest records the upload's `generation` at the start of the completion. A part that is uploaded in
//! the meantime increments the generation, and the completion has to start over. The abandoned manifest is
//! dropped by the next completion or when the upload is aborted.

use crate::checksum::Checksum;
use crate::cluster_time::ClusterTime;
use crate::fat::cluster;
use crate::ids::{ManifestId, VersionId};
use crate::levels::LARGE_OBJECTS_LEVEL;
use crate::limits::{
    EXTENTS_PER_PAGE, EXTENTS_PER_VERSION, OBJECT_BYTES_MAX, OBJECT_BYTES_MAX_1, PART_BYTES_MIN,
    PARTS_PER_UPLOAD,
};
use crate::namespace::lifecycle::date_version;
use crate::namespace::request::{CompleteSlice, CompleteUpload, ListedPart};
use crate::namespace::rows::{
    Content, Extent, ManifestBuilding, ManifestPage, ManifestParts, ManifestRow, ObjectPart, PartRow,
    UploadRow, UploadState, VersionLabel, VersionRow,
};
use crate::namespace::successor::Target;
use crate::namespace::{bounds, bucket, keys, refcount, revalidate, upload, version};
use crate::rejection::{Rejection, SizeReason, UploadReason};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::Column;
use bytes::Bytes;

/// Adds the next listed parts to the manifest that is being built. Adds as many as fit in one page of
/// extents, but at least one. The reply lists the parts that were added.
///
/// Rejects with `PartsChanged` if the completion must start over, and with `InvalidPart`, `InvalidPartOrder`
/// or `PartTooSmall` for an invalid part list.
pub fn slice(step: &mut Step<'_>, slice: &CompleteSlice) -> Result<Reply, TransitionError> {
    revalidate::check_write(step, slice.actor, slice.bucket)?;
    let mut upload =
        upload::named(step, slice.bucket.bucket, &slice.key, slice.upload)?.ok_or(Rejection::NoSuchUpload)?;
    if let UploadState::Completed {
        version,
        name,
        etag,
        checksum,
        ..
    } = upload.state
    {
        return Ok(Reply::AlreadyCompleted {
            version,
            name,
            etag,
            checksum,
        });
    }
    if !(1..=EXTENTS_PER_PAGE).contains(&slice.parts.len()) {
        return Err(UploadReason::PartCount {
            count: slice.parts.len(),
        }
        .into());
    }
    let (manifest, mut row, mut building) = match slice.manifest {
        None => begin(step, &mut upload)?,
        Some(manifest) => resume(step, &upload, manifest)?,
    };
    if building.closed {
        return Err(UploadReason::ManifestClosed.into());
    }
    let mut extents = Vec::with_capacity(slice.parts.len());
    let mut added = Vec::with_capacity(slice.parts.len());
    let mut parts = Vec::with_capacity(slice.parts.len());
    let page_start = row.bytes;
    for (index, listed) in slice.parts.iter().enumerate() {
        let may_be_short = slice.last && index + 1 == slice.parts.len();
        let part = check_part(step, &upload, building.last_part, listed, may_be_short)?;
        if index > 0 && extents.len() + part.extents.len() > EXTENTS_PER_PAGE {
            break;
        }
        building.last_part = listed.number;
        let bytes = part.bytes();
        parts.push(ObjectPart {
            offset: row.bytes,
            bytes,
            checksum: part.checksum.clone(),
        });
        added.push((part.etag, part.checksum, bytes));
        row.bytes = row.bytes.saturating_add(bytes);
        for extent in part.extents {
            refcount::add_blob_reference(step, extent.blob)?;
            extents.push(extent);
        }
    }
    building.closed = slice.last && added.len() == slice.parts.len();
    row.building = Some(building);
    add_pages(step, manifest, &mut row, page_start, &extents)?;
    add_parts(step, manifest, &mut row, parts)?;
    step.put(Column::Manifests, keys::manifest(manifest), &row);
    Ok(Reply::Manifest {
        manifest,
        parts: added,
    })
}

/// Starts a new manifest. A manifest left by an earlier completion attempt is queued for garbage collection.
fn begin(
    step: &mut Step<'_>,
    upload: &mut UploadRow,
) -> Result<(ManifestId, ManifestRow, ManifestBuilding), TransitionError> {
    if let UploadState::Completing { manifest } = upload.state {
        let account = bucket::account(step, upload.bucket)?;
        refcount::enqueue_manifest(step, manifest, account)?;
    }
    let manifest = ManifestId(cluster::mint(step, |counters| &mut counters.manifest)?);
    upload.state = UploadState::Completing { manifest };
    step.put(Column::Uploads, keys::upload(upload.upload), upload);
    let building = ManifestBuilding {
        upload: upload.upload,
        generation: upload.generation,
        last_part: 0,
        closed: false,
    };
    let row = ManifestRow {
        building: Some(building),
        ..ManifestRow::default()
    };
    Ok((manifest, row, building))
}

/// Returns the manifest that is being built for this upload, or `PartsChanged` if a part was uploaded since
/// it was started.
fn resume(
    step: &Step<'_>,
    upload: &UploadRow,
    manifest: ManifestId,
) -> Result<(ManifestId, ManifestRow, ManifestBuilding), TransitionError> {
    if upload.state != (UploadState::Completing { manifest }) {
        return Err(Rejection::PartsChanged.into());
    }
    let row: Option<ManifestRow> = step.row(Column::Manifests, &keys::manifest(manifest))?;
    let building = row.as_ref().and_then(|row| row.building);
    match (row, building) {
        (Some(row), Some(building))
            if building.upload == upload.upload && building.generation == upload.generation =>
        {
            Ok((manifest, row, building))
        }
        _ => Err(Rejection::PartsChanged.into()),
    }
}

/// Returns a listed part after checking that it follows `last_part`, exists, matches the listed ETag and
/// checksum, and is large enough.
fn check_part(
    step: &Step<'_>,
    upload: &UploadRow,
    last_part: u32,
    listed: &ListedPart,
    may_be_short: bool,
) -> Result<PartRow, TransitionError> {
    let number = listed.number;
    if number <= last_part {
        return Err(Rejection::InvalidPartOrder.into());
    }
    if number > PARTS_PER_UPLOAD {
        return Err(Rejection::InvalidPart(number).into());
    }
    let part: PartRow = step
        .row(Column::Uploads, &keys::part(upload.upload, number))?
        .ok_or(Rejection::InvalidPart(number))?;
    let same_checksum = |expected| {
        part.checksum
            .as_ref()
            .is_some_and(|checksum: &Checksum| checksum.value == expected)
    };
    if part.etag != listed.etag || !listed.checksum.as_ref().is_none_or(same_checksum) {
        return Err(Rejection::InvalidPart(number).into());
    }
    let bytes = part.bytes();
    // Some stores accept smaller parts, and an import keeps their layout.
    let bytes_min = if step.importing.is_some() {
        1
    } else {
        PART_BYTES_MIN
    };
    if bytes < bytes_min && !may_be_short {
        return Err(Rejection::PartTooSmall { number, bytes }.into());
    }
    Ok(part)
}

/// Writes the slice's extents as pages, starting at byte `page_start`, and updates the manifest's extent
/// count.
pub(super) fn add_pages(
    step: &mut Step<'_>,
    manifest: ManifestId,
    row: &mut ManifestRow,
    mut page_start: u64,
    extents: &[Extent],
) -> Result<(), TransitionError> {
    let max_bytes = if step.level < LARGE_OBJECTS_LEVEL {
        OBJECT_BYTES_MAX_1
    } else {
        OBJECT_BYTES_MAX
    };
    if row.bytes > max_bytes {
        return Err(SizeReason::Object {
            bytes: row.bytes,
            max: max_bytes,
        }
        .into());
    }
    let total = row.extents as usize + extents.len();
    if total > EXTENTS_PER_VERSION {
        return Err(SizeReason::Extents { count: total }.into());
    }
    row.extents = u32::try_from(total).map_err(|_| SizeReason::ExtentsOverflow { count: total })?;
    for page in extents.chunks(EXTENTS_PER_PAGE) {
        let key = keys::manifest_page(manifest, page_start);
        let extents = page.to_vec();
        step.put(Column::Manifests, key, &ManifestPage { extents });
        page_start += page.iter().map(|extent| extent.bytes).sum::<u64>();
    }
    Ok(())
}

/// Writes the positions of the slice's parts, and updates the manifest's part count.
pub(super) fn add_parts(
    step: &mut Step<'_>,
    manifest: ManifestId,
    row: &mut ManifestRow,
    parts: Vec<ObjectPart>,
) -> Result<(), TransitionError> {
    let key = keys::manifest_parts(manifest, row.parts + 1);
    // Part numbers strictly increase, so the count is at most `limits::PARTS_PER_UPLOAD`.
    row.parts += u32::try_from(parts.len()).map_err(|_| SizeReason::PartsOverflow)?;
    step.put(Column::Manifests, key, &ManifestParts { parts });
    Ok(())
}

/// Turns a finished manifest into an object version. Returns the same reply again if the upload is already
/// completed.
///
/// Rejects with `PartsChanged` if the completion must start over. Write conditions and quotas are also
/// checked here.
pub fn complete(step: &mut Step<'_>, complete: &CompleteUpload) -> Result<Reply, TransitionError> {
    let bucket = complete.bucket.bucket;
    let key = complete.key.as_str();
    bounds::check_checksum(step.level, complete.checksum.as_ref())?;
    let bucket_row = revalidate::check_write(step, complete.actor, complete.bucket)?;
    let mut upload = upload::named(step, bucket, key, complete.upload)?.ok_or(Rejection::NoSuchUpload)?;
    if let UploadState::Completed {
        version,
        name,
        etag,
        checksum,
        ..
    } = upload.state
    {
        return Ok(Reply::Stored {
            version,
            name,
            etag,
            checksum,
        });
    }
    let (manifest, row, building) = resume(step, &upload, complete.manifest)?;
    if !building.closed {
        return Err(UploadReason::ManifestIncomplete.into());
    }
    if complete
        .expected_bytes
        .is_some_and(|expected| expected != row.bytes)
    {
        return Err(SizeReason::NotAsDeclared { bytes: row.bytes }.into());
    }
    date_version(step, bucket_row.bucket, complete.now)?;
    let target = Target::find(step, &bucket_row, key)?;
    version::check_conditions(step.level, target.live(), &complete.conditions)?;
    let cleared = target.clear_all(step)?.closing_upload(&upload);
    let new = VersionRow {
        version: VersionId {
            order: step.at.index,
            random: complete.random,
        },
        label: VersionLabel::null_if(bucket_row.versioning.writes_null()),
        creator: upload.creator,
        bytes: row.bytes,
        etag: complete.etag,
        modified: complete.now,
        class: upload.class.clone(),
        metadata: std::mem::take(&mut upload.metadata),
        checksum: complete.checksum.clone(),
        content: attach_manifest(step, manifest, row),
    };
    // Keep the encryption settings, which are needed to validate and respond to a repeated completion.
    upload
        .metadata
        .change_extras(|extras| extras.encryption.clone_from(&new.metadata.extras().encryption));
    let name = bucket_row.versioning.visible_name(new.name());
    let (version, etag, checksum) = (new.version, new.etag, new.checksum.clone());
    let reply = cleared.put(step, new)?;
    let at = step.at.cluster_time;
    upload.state = UploadState::Completed {
        version,
        name,
        etag,
        checksum,
        at,
    };
    finish(step, &upload, at)?;
    Ok(reply)
}

/// Transfers the manifest to the new version. A manifest without extents is deleted instead.
fn attach_manifest(step: &mut Step<'_>, manifest: ManifestId, mut row: ManifestRow) -> Content {
    let key = keys::manifest(manifest);
    if row.extents == 0 {
        // There is exactly one, empty part, because only the last part may be empty.
        step.delete(Column::Manifests, keys::manifest_parts(manifest, 1));
        step.delete(Column::Manifests, key);
        return Content::Empty;
    }
    row.references = 1;
    row.building = None;
    step.put(Column::Manifests, key, &row);
    Content::Manifest(manifest)
}

/// Keeps the upload's row as the record of its completion at time `at`. The metadata has moved to the
/// version.
fn finish(step: &mut Step<'_>, upload: &UploadRow, at: ClusterTime) -> Result<(), TransitionError> {
    step.put(Column::Uploads, keys::upload(upload.upload), upload);
    let index = keys::completed_upload(at, upload.upload);
    step.put_bytes(Column::Uploads, index, Bytes::new());
    Ok(upload::close(step, upload)?)
}
