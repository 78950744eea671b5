//! Creates and aborts multipart uploads, and stores their parts. Completion is in [`super::complete`].

use crate::checksum::{ChecksumAlgorithm, ChecksumKind, Etag};
use crate::cluster_time::WallTime;
use crate::fat::cluster;
use crate::ids::{BucketId, ReservationId, SessionId, UploadId, UploadRef};
use crate::limits::{EXTENTS_PER_VERSION, PARTS_PER_UPLOAD};
use crate::namespace::lifecycle::timeline::{self, Dated};
use crate::namespace::lifecycle::{check_clock, schedule};
use crate::namespace::request::{Actor, Body, BucketRef, FinalizePart};
use crate::namespace::rows::{BucketRow, Metadata, PartRow, UploadRow, UploadState};
use crate::namespace::{bounds, bucket, finalize, keys, refcount, revalidate, usage};
use crate::rejection::{self, Rejection, UploadReason};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;

/// The arguments of `SessionCommand::CreateUpload`.
#[derive(Clone, Copy, Debug)]
pub struct NewUpload<'a> {
    pub actor: Actor,
    pub bucket: BucketRef,
    pub key: &'a str,
    /// The random part of the upload id.
    pub random: u64,
    /// The name of the class.
    pub class: &'a str,
    /// The headers and metadata of the resulting object.
    pub metadata: &'a Metadata,
    /// The checksum algorithm and type of the resulting object.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    pub now: WallTime,
    /// The reservation that the parts are stored under.
    pub reservation: Option<ReservationId>,
}

/// Creates a multipart upload.
///
/// # Errors
/// `NoSuchBucket`, `StaleSettings`, `NoSuchClass`, `Invalid`, `Size`.
pub fn create(step: &mut Step<'_>, new: &NewUpload<'_>) -> Result<Reply, TransitionError> {
    bounds::check_key(new.key)?;
    bounds::check_metadata(new.metadata)?;
    if let Some((algorithm, _)) = new.checksum {
        rejection::check_level(step.level, algorithm.level())?;
    }
    revalidate::check_bucket(step, new.bucket)?;
    check_clock(step, new.bucket.bucket)?;
    revalidate::check_actor(step, new.actor)?;
    revalidate::check_class(step, new.class)?;
    let upload = UploadId(cluster::mint(step, |counters| &mut counters.upload)?);
    let row = UploadRow {
        upload,
        random: new.random,
        bucket: new.bucket.bucket,
        key: new.key.to_owned(),
        creator: new.actor.user,
        initiated: new.now,
        class: new.class.to_owned(),
        metadata: new.metadata.clone(),
        checksum: new.checksum,
        generation: 0,
        part_bytes: 0,
        extents_beyond: 0,
        state: UploadState::Open,
        reservation: new.reservation,
    };
    step.put(Column::Uploads, keys::upload(upload), &row);
    let index = keys::upload_in_bucket(row.bucket, new.key, upload);
    step.put_bytes(Column::Uploads, index, Bytes::new());
    timeline::record(step, Dated::Upload(upload), new.now)?;
    schedule::upload_created(step, &row)?;
    usage::change(step, row.bucket, |usage| {
        usage.uploads = usage.uploads.checked_add(1)?;
        Some(())
    })?;
    Ok(Reply::Upload(UploadRef {
        upload,
        random: new.random,
    }))
}

/// Stores or replaces an uploaded part. A completion that is in progress has to restart.
///
/// # Errors
/// `NoSuchBucket`, `StaleSettings`, `NoSuchUpload`, `Invalid`, `Size`, `Blob`, and any rejection from
/// committing the space.
pub fn finalize_part(
    step: &mut Step<'_>,
    session: SessionId,
    finalize: &FinalizePart,
) -> Result<Reply, TransitionError> {
    check_part_number(finalize.number)?;
    if !matches!(finalize.etag, Etag::Md5(_)) {
        return Err(UploadReason::PartEtag.into());
    }
    if matches!(finalize.body, Body::Inline { .. }) {
        return Err(UploadReason::InlinePart.into());
    }
    bounds::check_checksum(step.level, finalize.checksum.as_ref())?;
    let bucket = revalidate::check_write(step, finalize.actor, finalize.bucket)?;
    let upload = open(step, finalize.bucket, &finalize.key, finalize.upload)?;
    let content = finalize::store_body(step, session, &upload.class, &finalize.body)?;
    let extent = content.extent();
    if let Some(extent) = extent {
        refcount::share(step, extent)?;
    }
    let part = PartRow {
        extents: extent.cloned().into_iter().collect(),
        etag: finalize.etag,
        modified: finalize.now,
        checksum: finalize.checksum.clone(),
    };
    put_part(step, &bucket, upload, (finalize.number, &part))?;
    Ok(Reply::Done)
}

/// Stores `part` under this number. Its blob references must already be counted. The part that it replaces,
/// if any, drops its references.
///
/// # Errors
/// `TooManyExtents`, `QuotaExceeded`.
pub(crate) fn put_part(
    step: &mut Step<'_>,
    bucket: &BucketRow,
    mut upload: UploadRow,
    (number, part): (u32, &PartRow),
) -> Result<(), TransitionError> {
    const EXTRA_EXTENTS_MAX: usize = EXTENTS_PER_VERSION - PARTS_PER_UPLOAD as usize;
    let key = keys::part(upload.upload, number);
    let replaced: Option<PartRow> = step.row(Column::Uploads, &key)?;
    let replaced_bytes = replaced.as_ref().map_or(0, PartRow::bytes);
    let replaced = replaced.map(|part| part.extents).unwrap_or_default();
    for extent in &replaced {
        refcount::drop_blob_reference(step, extent.blob, bucket.account())?;
    }
    let extra_extents = (upload.extents_beyond as usize)
        .checked_sub(replaced.len().saturating_sub(1))
        .ok_or_else(|| {
            StoreError::Inconsistent(format!(
                "{} has more extents than its stored count",
                upload.upload
            ))
        })?
        + part.extents.len().saturating_sub(1);
    upload.extents_beyond = u32::try_from(extra_extents)
        .ok()
        .filter(|_| extra_extents <= EXTRA_EXTENTS_MAX)
        .ok_or(Rejection::TooManyExtents)?;
    upload.generation += 1;
    let updated_sum = |sum: u64| sum.checked_sub(replaced_bytes)?.checked_add(part.bytes());
    upload.part_bytes = updated_sum(upload.part_bytes).ok_or_else(|| {
        StoreError::Inconsistent(format!("{} has more bytes than its stored count", upload.upload))
    })?;
    step.put(Column::Uploads, key, part);
    step.put(Column::Uploads, keys::upload(upload.upload), &upload);
    let (before, after) = usage::change(step, bucket.bucket, |usage| {
        usage.part_bytes = updated_sum(usage.part_bytes)?;
        Some(())
    })?;
    usage::Quotas::of(bucket).check(step, &before, &after)
}

/// Rejects a part number that is out of range with `Invalid`.
pub(crate) fn check_part_number(number: u32) -> Result<(), Rejection> {
    if (1..=PARTS_PER_UPLOAD).contains(&number) {
        Ok(())
    } else {
        Err(UploadReason::PartNumber { number }.into())
    }
}

/// Aborts an upload. It disappears immediately, and its parts and any unfinished manifest are queued for
/// garbage collection.
///
/// # Errors
/// `NoSuchBucket`, `StaleSettings`, `NoSuchUpload` (also for a completed upload, whose object is kept).
pub fn abort(
    step: &mut Step<'_>,
    actor: Actor,
    bucket: BucketRef,
    key: &str,
    upload: UploadRef,
) -> Result<Reply, TransitionError> {
    revalidate::check_write(step, actor, bucket)?;
    let row = open(step, bucket, key, upload)?;
    discard(step, &row)?;
    Ok(Reply::Done)
}

/// Aborts an upload that is not completed, without checking the caller.
pub(crate) fn discard(step: &mut Step<'_>, row: &UploadRow) -> Result<(), StoreError> {
    if let UploadState::Completing { manifest } = row.state {
        let account = bucket::account(step, row.bucket)?;
        refcount::enqueue_manifest(step, manifest, account)?;
    }
    step.delete(Column::Uploads, keys::upload(row.upload));
    close(step, row)?;
    usage::change(step, row.bucket, |usage| {
        usage.uploads = usage.uploads.checked_sub(1)?;
        usage.part_bytes = usage.part_bytes.checked_sub(row.part_bytes)?;
        Some(())
    })?;
    Ok(())
}

/// Removes an upload from its bucket's index and queues its parts for garbage collection. The caller must
/// update the upload's row and the bucket's usage.
pub(crate) fn close(step: &mut Step<'_>, row: &UploadRow) -> Result<(), StoreError> {
    let index = keys::upload_in_bucket(row.bucket, &row.key, row.upload);
    step.delete(Column::Uploads, index);
    let account = bucket::account(step, row.bucket)?;
    refcount::enqueue_upload(step, row.upload, account)?;
    schedule::upload_closed(step, row)
}

/// Returns the upload only if its number, random part, bucket and key all match.
pub fn named(
    rows: &dyn Read,
    bucket: BucketId,
    key: &str,
    named: UploadRef,
) -> Result<Option<UploadRow>, StoreError> {
    let row: Option<UploadRow> = rows.row(Column::Uploads, &keys::upload(named.upload))?;
    Ok(row.filter(|row| row.random == named.random && row.bucket == bucket && row.key == key))
}

/// Like [`named`], but rejects a missing or completed upload with `NoSuchUpload`.
pub(crate) fn open(
    step: &Step<'_>,
    bucket: BucketRef,
    key: &str,
    upload: UploadRef,
) -> Result<UploadRow, TransitionError> {
    match named(step, bucket.bucket, key, upload)? {
        Some(row) if !matches!(row.state, UploadState::Completed { .. }) => Ok(row),
        _ => Err(Rejection::NoSuchUpload.into()),
    }
}
