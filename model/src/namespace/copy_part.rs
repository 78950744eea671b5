//! Server-side copy of an object's byte range into a part of an upload. The part references the same blobs,
//! which are kept until their last reference is dropped. No data is read or transferred.

use crate::checksum::Etag;
use crate::ids::ManifestId;
use crate::levels::FEATURES_LEVEL;
use crate::limits::{EXTENTS_PER_PART, PART_BYTES_MAX};
use crate::namespace::request::CopyPart;
use crate::namespace::rows::{BlobStorage, Content, Extent, PartRow, VersionRow};
use crate::namespace::{bounds, copy, locate, refcount, revalidate, upload};
use crate::rejection::{Rejection, SizeReason, UploadReason};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{StoreError, stop_if};
use std::ops::{ControlFlow, Range};

/// Creates or replaces a part from a range of the source version that the gateway read.
///
/// Unless the request specified a version ID, the source version must still be current, or the copy is
/// rejected with `SourceChanged`. The source and the upload must have the same class, because the data does
/// not move. Rejects with `TooManyExtents` if the range spans too many extents.
pub fn copy(step: &mut Step<'_>, command: &CopyPart) -> Result<Reply, TransitionError> {
    upload::check_part_number(command.number)?;
    if !matches!(command.etag, Etag::Md5(_)) {
        return Err(UploadReason::CopiedPartEtag.into());
    }
    bounds::check_key(&command.source_key)?;
    bounds::check_checksum(step.level, command.checksum.as_ref())?;
    revalidate::check_source_bucket(step, command.source)?;
    let target = revalidate::check_write(step, command.actor, command.target)?;
    let upload = upload::open(step, command.target, &command.key, command.upload)?;
    let bucket = command.source.bucket;
    let source = copy::source(step, bucket, &command.source_key, &command.version)?;
    if source.class != upload.class {
        // A lifecycle rule may have changed the class since the gateway read the source.
        if step.level >= FEATURES_LEVEL {
            return Err(Rejection::SourceChanged.into());
        }
        return Err(UploadReason::CopiedPartClass {
            source_class: source.class.clone(),
            upload_class: upload.class.clone(),
        }
        .into());
    }
    let extents = extents(step, &source, range(&source, command)?)?;
    copy::share_own(step, bucket, &command.source_key, &source)?;
    for extent in &extents {
        refcount::add_blob_reference(step, extent.blob)?;
    }
    let part = PartRow {
        extents,
        etag: command.etag,
        modified: command.now,
        checksum: command.checksum.clone(),
    };
    upload::put_part(step, &target, upload, (command.number, &part))?;
    Ok(Reply::Done)
}

/// Validates and returns the byte range to copy.
fn range(source: &VersionRow, command: &CopyPart) -> Result<Range<u64>, Rejection> {
    let end = command
        .first
        .checked_add(command.bytes)
        .filter(|end| *end <= source.bytes)
        .ok_or(UploadReason::RangeBeyondSource)?;
    if command.bytes > PART_BYTES_MAX {
        return Err(SizeReason::Part { bytes: command.bytes }.into());
    }
    if command.bytes == 0 && source.bytes > 0 {
        return Err(UploadReason::EmptyRange.into());
    }
    Ok(command.first..end)
}

/// Returns the extents that cover a byte range of a version.
fn extents(
    step: &Step<'_>,
    source: &VersionRow,
    byte_range: Range<u64>,
) -> Result<Vec<Extent>, TransitionError> {
    let extents = match &source.content {
        Content::Empty => Vec::new(),
        Content::Single(extent) | Content::Shared(extent) | Content::Held(extent, _) => {
            clip_extent(extent, 0, &byte_range).into_iter().collect()
        }
        Content::Manifest(manifest) => extents_in_manifest(step, *manifest, &byte_range)?,
    };
    if extents.iter().any(|extent| extent.storage == BlobStorage::Inline) {
        return Err(UploadReason::InlinePart.into());
    }
    let bytes: u64 = extents.iter().map(|extent| extent.bytes).sum();
    if bytes != byte_range.end - byte_range.start {
        let message = format!(
            "the extents of version {} do not cover the requested range",
            source.version
        );
        return Err(StoreError::Inconsistent(message).into());
    }
    Ok(extents)
}

fn extents_in_manifest(
    step: &Step<'_>,
    manifest: ManifestId,
    byte_range: &Range<u64>,
) -> Result<Vec<Extent>, TransitionError> {
    let mut found = Vec::new();
    let mut too_many = false;
    locate::manifest_extents(step, manifest, byte_range.start, |start, extent| {
        if start >= byte_range.end {
            return Ok(ControlFlow::Break(()));
        }
        found.extend(clip_extent(extent, start, byte_range));
        too_many = found.len() > EXTENTS_PER_PART;
        Ok(stop_if(too_many))
    })?;
    if too_many {
        return Err(Rejection::TooManyExtents.into());
    }
    Ok(found)
}

/// Returns the part of an extent that overlaps `byte_range`. The extent begins at byte `start` of the object.
fn clip_extent(extent: &Extent, start: u64, byte_range: &Range<u64>) -> Option<Extent> {
    let first = byte_range.start.max(start);
    let end = byte_range.end.min(start + extent.bytes);
    (first < end).then(|| Extent {
        offset: extent.offset + (first - start),
        bytes: end - first,
        ..extent.clone()
    })
}
