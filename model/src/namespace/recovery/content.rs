//! Gives a recovered version a reference to its blobs, whichever owner they have now.
//!
//! A blob is shared, retained, or still owned by a single version. In the last case it has no row, and its owner must be found
//! to convert it. That owner has the recovered version's key and name, because the two commands that take a blob to another key,
//! a rename and a recovery, both make it shared.

use super::{Batch, Item};
use crate::fat::rows::InlineRow;
use crate::fat::{self, chunks, retained};
use crate::ids::BlobId;
use crate::namespace::rows::{BlobRow, BlobStorage, Content, Extent, VersionEntry, VersionRow};
use crate::namespace::{blob, bounds, copy, keys, refcount, version};
use crate::recovery_outcome::Skip;
use crate::rejection::InlineReason;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;

/// Why a version was not written. All changes for it are discarded.
pub(super) enum Failure {
    Skipped(Skip),
    /// Fails the whole command.
    Fatal(TransitionError),
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Fatal(error.into())
    }
}

impl From<TransitionError> for Failure {
    fn from(error: TransitionError) -> Self {
        match error {
            TransitionError::Rejected(rejection) => Self::Skipped(Skip::Rejected(Box::new(rejection))),
            TransitionError::Store(error) => error.into(),
        }
    }
}

/// Adds a reference to the blob of `extent`, which is shared afterwards.
pub(super) fn reference(
    step: &mut Step<'_>,
    batch: &Batch,
    item: &Item,
    extent: &Extent,
) -> Result<(), Failure> {
    bounds::check_wrapped_key(&extent.key).map_err(TransitionError::from)?;
    if let Some(owner) = exclusive_owner(step, batch, item)? {
        copy::share_own(step, batch.source, &item.key, &owner)?;
    }
    if is_shared(step, extent.blob)? {
        return Ok(refcount::add_blob_reference(step, extent.blob)?);
    }
    match extent.storage {
        BlobStorage::Inline => {
            let sealed = item.inline.as_ref().ok_or(Failure::Skipped(Skip::Erased))?;
            blob::put_inline(step, extent.blob, sealed)?;
            count_inline(step, extent)?;
        }
        BlobStorage::Chunks(chunks) => {
            if !retained::revive(step, extent.blob, chunks)? {
                return Err(Failure::Skipped(Skip::Erased));
            }
            // A blob that was shared still has its row, with a count of 0.
            step.delete(Column::Blobs, keys::shared_blob(extent.blob));
        }
    }
    Ok(refcount::share(step, extent)?)
}

/// Counts inline data. It may exceed the inline budget, because it cannot be stored anywhere else.
pub(super) fn count_inline(step: &mut Step<'_>, extent: &Extent) -> Result<(), TransitionError> {
    let settings: Option<InlineRow> = step.row(Column::System, fat::keys::INLINE)?;
    let mut settings = settings.ok_or(InlineReason::NotConfigured)?;
    settings.used_bytes = settings.used_bytes.saturating_add(extent.blob_bytes);
    step.put(Column::System, Bytes::from_static(fat::keys::INLINE), &settings);
    Ok(())
}

/// Returns why the data of `extent` cannot be read any more. Reads all its chunk rows, so commands do not call it.
pub(super) fn find_loss(
    live: &dyn Read,
    batch: &Batch,
    item: &Item,
    extent: &Extent,
) -> Result<Option<Skip>, StoreError> {
    let blob = extent.blob;
    let exists = extent.storage == BlobStorage::Inline
        || retained::blob(live, blob)?.is_some_and(|retained| !retained.is_erased)
        || is_shared(live, blob)?
        || exclusive_owner(live, batch, item)?.is_some();
    if !exists {
        return Ok(Some(Skip::Erased));
    }
    for place in extent.chunks() {
        let chunk = chunks::get(live, place)?.map(|chunk| chunk.row);
        if chunk.is_none_or(|row| !chunks::is_readable(&row)) {
            return Ok(Some(Skip::Lost));
        }
    }
    Ok(None)
}

fn is_shared(rows: &dyn Read, blob: BlobId) -> Result<bool, StoreError> {
    let row: Option<BlobRow> = rows.row(Column::Blobs, &keys::shared_blob(blob))?;
    Ok(row.is_some_and(|row| row.references > 0))
}

fn exclusive_owner(
    rows: &dyn Read,
    batch: &Batch,
    item: &Item,
) -> Result<Option<Box<VersionRow>>, StoreError> {
    let Content::Single(old) = &item.row.content else {
        return Ok(None);
    };
    let Some(VersionEntry::Object(row)) = version::named(rows, batch.source, &item.key, item.row.name())?
    else {
        return Ok(None);
    };
    let is_owner = matches!(&row.content, Content::Single(extent) if extent.blob == old.blob);
    Ok(is_owner.then_some(row))
}
