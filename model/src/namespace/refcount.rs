//! Reference counting for the blobs and manifests that versions, parts and manifests refer to, and the
//! namespace's steps of garbage collection. A reference count that reaches 0 stays at 0, unless a bucket
//! recovery revives a blob that is still [`fat::retained`].

use crate::cluster_time::ClusterTime;
use crate::fat::garbage::Referrers;
use crate::fat::retained::{self, accounts};
use crate::fat::rows::InlineRow;
use crate::ids::{AccountId, BlobId, ManifestId, UploadId};
use crate::limits::{
    COMPLETED_UPLOAD_KEPT_MS, EXTENTS_PER_PAGE, PARTS_ROWS_PER_GC_STEP, REFERENCES_MAX, ROWS_PER_TICK,
};
use crate::namespace::keys;
use crate::namespace::rows::{
    BlobOwner, BlobRow, BlobStorage, Content, Extent, ManifestPage, ManifestParts, ManifestRow, PartRow,
    UploadRow, UploadState,
};
use crate::rejection::{BlobReason, Rejection};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Direction, KeyRange, Read, StoreError, number_at_end};
use crate::{fat, namespace};
use bytes::Bytes;
use std::ops::Bound;

/// The namespace as the FAT's garbage collection sees it.
pub(crate) struct Namespace;

impl Referrers for Namespace {
    /// Performs one bounded step of garbage-collecting a manifest, and returns whether there is more to do. The
    /// extent pages are deleted first, one per step, and each extent's blob loses a reference. The part rows
    /// follow, and finally the manifest's own row.
    fn collect_manifest_page(
        &self,
        step: &mut Step<'_>,
        manifest: ManifestId,
    ) -> Result<bool, TransitionError> {
        let range = KeyRange::prefix(&keys::manifest_pages(manifest));
        let pages: Vec<(Bytes, ManifestPage)> = step.rows(Column::Manifests, &range, 2)?;
        let more = pages.len() > 1;
        let checkout = fat::checkout::of_manifest(step, manifest)?;
        let account = accounts::recorded(step, &retained::keys::manifest_account(manifest))?;
        if let Some((key, page)) = pages.into_iter().next() {
            for extent in &page.extents {
                drop_blob_reference(step, extent.blob, account)?;
                if let Some(id) = checkout {
                    namespace::checkout::extent_dereferenced(step, id, extent)?;
                }
            }
            step.delete(Column::Manifests, key);
        }
        if more {
            return Ok(true);
        }
        let range = KeyRange::prefix(&keys::manifest_all_parts(manifest));
        let mut parts: Vec<(Bytes, ManifestParts)> =
            step.rows(Column::Manifests, &range, PARTS_ROWS_PER_GC_STEP + 1)?;
        let more = parts.len() > PARTS_ROWS_PER_GC_STEP;
        parts.truncate(PARTS_ROWS_PER_GC_STEP);
        for (key, _) in parts {
            step.delete(Column::Manifests, key);
        }
        if !more {
            step.delete(Column::Manifests, keys::manifest(manifest));
            step.delete_if_present(Column::Blobs, retained::keys::manifest_account(manifest))?;
            fat::checkout::on_manifest_deleted(step, manifest)?;
        }
        Ok(more)
    }

    /// Performs one bounded step of garbage-collecting a completed or aborted upload, and returns whether there
    /// is more to do. Deletes some of its parts, whose blobs each lose a reference. The row of a completed upload
    /// remains until [`expire_completed_uploads`] deletes it.
    fn collect_upload_page(&self, step: &mut Step<'_>, upload: UploadId) -> Result<bool, TransitionError> {
        let range = KeyRange::prefix(&keys::parts(upload));
        let mut parts: Vec<(Bytes, PartRow)> = step.rows(Column::Uploads, &range, EXTENTS_PER_PAGE + 1)?;
        let mut more = parts.len() > EXTENTS_PER_PAGE;
        parts.truncate(EXTENTS_PER_PAGE);
        let account = accounts::recorded(step, &retained::keys::upload_account(upload))?;
        let mut dropped = 0;
        for (key, part) in parts {
            if dropped >= EXTENTS_PER_PAGE {
                more = true;
                break;
            }
            for extent in &part.extents {
                drop_blob_reference(step, extent.blob, account)?;
            }
            dropped += part.extents.len();
            step.delete(Column::Uploads, key);
        }
        if !more {
            step.delete_if_present(Column::Blobs, retained::keys::upload_account(upload))?;
            let key = keys::upload(upload);
            let row: Option<UploadRow> = step.row(Column::Uploads, &key)?;
            if row.is_some_and(|row| !matches!(row.state, UploadState::Completed { .. })) {
                step.delete(Column::Uploads, key);
            }
        }
        Ok(more)
    }

    /// Deletes the row of a garbage-collected blob, if it has one, after its last chunk row was deleted.
    ///
    /// # Errors
    /// Fails if the store fails or the blob is still referenced.
    fn on_blob_deleted(&self, step: &mut Step<'_>, blob: BlobId) -> Result<(), TransitionError> {
        let key = keys::shared_blob(blob);
        if let Some(row) = step.row::<BlobRow>(Column::Blobs, &key)? {
            if row.references > 0 {
                return Err(
                    StoreError::Inconsistent(format!("{blob} is referenced, but was deleted")).into(),
                );
            }
            step.delete(Column::Blobs, key);
        }
        Ok(())
    }
}

/// Drops the reference to a version's content when the version is removed from a bucket of `account`.
pub fn removed_content(
    step: &mut Step<'_>,
    removed_content: &Content,
    account: AccountId,
) -> Result<(), StoreError> {
    match removed_content {
        Content::Empty => Ok(()),
        Content::Single(extent) => match extent.storage {
            BlobStorage::Inline => delete_inline(step, extent.blob, extent.blob_bytes),
            BlobStorage::Chunks(chunks) => retained::enqueue_blob(step, extent.blob, chunks, account),
        },
        Content::Manifest(manifest) => drop_manifest_reference(step, *manifest, account),
        Content::Shared(extent) => drop_blob_reference(step, extent.blob, account),
        Content::Held(extent, _) => free_inline_space(step, extent.blob_bytes),
    }
}

/// Turns a newly finalized blob into a shared blob with one reference.
pub(crate) fn share(step: &mut Step<'_>, extent: &Extent) -> Result<(), TransitionError> {
    let key = keys::shared_blob(extent.blob);
    if step.get(Column::Blobs, &key)?.is_some() {
        return Err(BlobReason::Exists.of(extent.blob).into());
    }
    let row = BlobRow {
        owner: BlobOwner::Shared,
        references: 1,
        storage: extent.storage,
        bytes: extent.blob_bytes,
        chunk_bytes: extent.chunk_bytes,
    };
    step.put(Column::Blobs, key, &row);
    Ok(())
}

/// Increments a reference count, unless it is at its limit.
fn increment(references: u32) -> Result<u32, Rejection> {
    match references {
        REFERENCES_MAX => Err(Rejection::TooManyReferences),
        references => Ok(references + 1),
    }
}

/// Adds a reference to a shared blob, which must already have at least one.
///
/// # Errors
/// Returns `TooManyReferences` if the count is at its limit.
pub(crate) fn add_blob_reference(step: &mut Step<'_>, blob: BlobId) -> Result<(), TransitionError> {
    let mut row = referenced_blob(step, blob)?;
    row.references = increment(row.references)?;
    step.put(Column::Blobs, keys::shared_blob(blob), &row);
    Ok(())
}

/// Drops a reference to a shared blob, and queues the blob for garbage collection if it was the last one. The
/// blob's row remains, with a count of 0, until its last chunk row is deleted.
pub(crate) fn drop_blob_reference(
    step: &mut Step<'_>,
    blob: BlobId,
    account: AccountId,
) -> Result<(), StoreError> {
    let mut row = referenced_blob(step, blob)?;
    row.references -= 1;
    let key = keys::shared_blob(blob);
    match row.storage {
        BlobStorage::Inline if row.references == 0 => {
            step.delete(Column::Blobs, key);
            return delete_inline(step, blob, row.bytes);
        }
        BlobStorage::Chunks(chunks) if row.references == 0 => {
            retained::enqueue_blob(step, blob, chunks, account)?
        }
        BlobStorage::Inline | BlobStorage::Chunks(_) => {}
    }
    step.put(Column::Blobs, key, &row);
    Ok(())
}

/// Returns the row of a shared blob, which must have at least one reference.
fn referenced_blob(step: &Step<'_>, blob: BlobId) -> Result<BlobRow, StoreError> {
    step.row::<BlobRow>(Column::Blobs, &keys::shared_blob(blob))?
        .filter(|row| row.references > 0)
        .ok_or_else(|| StoreError::Inconsistent(format!("{blob} is referenced, but has no reference count")))
}

/// Adds a reference to a manifest, which must already have at least one.
///
/// # Errors
/// Returns `TooManyReferences` if the count is at its limit.
pub(crate) fn add_manifest_reference(
    step: &mut Step<'_>,
    manifest: ManifestId,
) -> Result<(), TransitionError> {
    let mut row = referenced_manifest(step, manifest)?;
    row.references = increment(row.references)?;
    step.put(Column::Manifests, keys::manifest(manifest), &row);
    Ok(())
}

/// Returns the row of a manifest, which must have at least one reference.
pub(super) fn referenced_manifest(rows: &dyn Read, manifest: ManifestId) -> Result<ManifestRow, StoreError> {
    rows.row::<ManifestRow>(Column::Manifests, &keys::manifest(manifest))?
        .filter(|row| row.references > 0)
        .ok_or_else(|| {
            StoreError::Inconsistent(format!("{manifest} is referenced, but has no reference count"))
        })
}

fn drop_manifest_reference(
    step: &mut Step<'_>,
    manifest: ManifestId,
    account: AccountId,
) -> Result<(), StoreError> {
    let mut row = referenced_manifest(step, manifest)?;
    row.references -= 1;
    step.put(Column::Manifests, keys::manifest(manifest), &row);
    if row.references == 0 {
        enqueue_manifest(step, manifest, account)?;
    }
    Ok(())
}

/// Queues an unreferenced manifest. The blobs that only it refers to will be retained for `account`.
pub(super) fn enqueue_manifest(
    step: &mut Step<'_>,
    manifest: ManifestId,
    account: AccountId,
) -> Result<(), StoreError> {
    fat::garbage::enqueue_manifest(step, manifest);
    accounts::record(step, retained::keys::manifest_account(manifest), account)
}

/// Like [`enqueue_manifest`], for the parts of a completed or aborted upload.
pub(super) fn enqueue_upload(
    step: &mut Step<'_>,
    upload: UploadId,
    account: AccountId,
) -> Result<(), StoreError> {
    fat::garbage::enqueue_upload(step, upload);
    accounts::record(step, retained::keys::upload_account(upload), account)
}

/// Deletes inline data immediately, in the command that dropped the last reference.
fn delete_inline(step: &mut Step<'_>, blob: BlobId, plaintext_bytes: u64) -> Result<(), StoreError> {
    step.delete(Column::Inline, fat::keys::blob(blob));
    free_inline_space(step, plaintext_bytes)
}

/// Frees the space that inline data used.
pub(super) fn free_inline_space(step: &mut Step<'_>, plaintext_bytes: u64) -> Result<(), StoreError> {
    let mut settings: InlineRow = step.row(Column::System, fat::keys::INLINE)?.ok_or_else(|| {
        StoreError::Inconsistent("inline data exists, but the inline settings are missing".to_owned())
    })?;
    settings.used_bytes = settings.used_bytes.checked_sub(plaintext_bytes).ok_or_else(|| {
        StoreError::Inconsistent("more bytes are stored inline than are counted".to_owned())
    })?;
    step.put(Column::System, Bytes::from_static(fat::keys::INLINE), &settings);
    Ok(())
}

/// Deletes the rows of uploads that were completed at least `limits::COMPLETED_UPLOAD_KEPT_MS` before `now`.
/// Each upload has two rows, so one call handles up to `limits::ROWS_PER_TICK` / 2 uploads.
pub fn expire_completed_uploads(step: &mut Step<'_>, now: ClusterTime) -> Result<(), TransitionError> {
    let Some(until) = now.0.checked_sub(COMPLETED_UPLOAD_KEPT_MS) else {
        return Ok(());
    };
    let first = keys::completed_upload(ClusterTime(0), UploadId(0));
    let end_key = keys::completed_upload(ClusterTime(until.saturating_add(1)), UploadId(0));
    let range = KeyRange {
        start: Bound::Included(first),
        end: Bound::Excluded(end_key),
    };
    let due = step.row_keys(Column::Uploads, &range, Direction::Forward, ROWS_PER_TICK / 2)?;
    for key in due {
        let upload = UploadId(number_at_end(&key, "an upload's key")?);
        step.delete(Column::Uploads, keys::upload(upload));
        step.delete(Column::Uploads, key);
    }
    Ok(())
}
