//! Checkout: a user takes an object out of the store. The exact version that the user downloaded is
//! permanently deleted, and the vendors that stored its copies must sign deletion receipts
//! ([`crate::fat::checkout`]).

use crate::fat;
use crate::fat::rows::{CheckoutId, CheckoutLocation, CheckoutRow};
use crate::ids::BlobId;
use crate::namespace::lock::Removal;
use crate::namespace::request::CheckOut;
use crate::namespace::rows::{BlobRow, BlobStorage, Content, Extent, ManifestRow, VersionEntry, VersionRow};
use crate::namespace::{bounds, delete, keys, outbox, revalidate, version};
use crate::rejection::{ObjectReason, Rejection};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};

/// Releases an object that the user has downloaded. Repeating the command changes nothing and returns the
/// same reply.
///
/// Rejects with `Invalid` if the offer has expired or was for another user or version, and with
/// `NoSuchVersion` if the version has been deleted.
pub fn release(step: &mut Step<'_>, command: &CheckOut) -> Result<Reply, TransitionError> {
    fat::checkout::check_level(step)?;
    bounds::check_key(&command.key)?;
    if let Some(existing) = fat::checkout::get(step, command.id)? {
        if (existing.user, existing.version) == (command.actor.user, command.version) {
            return Ok(Reply::Done);
        }
        return Err(ObjectReason::OfferMismatch.into());
    }
    if step.at.cluster_time > command.expires {
        return Err(ObjectReason::OfferExpired.into());
    }
    let bucket = revalidate::check_write(step, command.actor, command.bucket)?;
    let found = version::of_id(step, bucket.bucket, &command.key, command.version)?;
    let Some(VersionEntry::Object(object)) = found else {
        return Err(Rejection::NoSuchVersion.into());
    };
    let row = CheckoutRow {
        user: command.actor.user,
        bucket: bucket.name.clone(),
        key: command.key.clone(),
        version: object.version,
        name: bucket.versioning.visible_name(object.name()),
        etag: object.etag,
        bytes: object.bytes,
        released: command.now,
        since: step.at.cluster_time,
        place: storage_location(&object),
        shared_bytes: 0,
        open: 0,
        vendors: Vec::new(),
    };
    fat::checkout::begin(step, command.id, &row)?;
    track_content(step, command.id, &object)?;
    let live = version::live(step, bucket.bucket, &command.key)?;
    delete::one_version(
        step,
        &bucket,
        &command.key,
        object.name(),
        live.as_ref(),
        Removal::at(command.now),
    )?;
    let change = outbox::Change {
        key: &command.key,
        version: row.name,
        event: outbox::Event::Delete,
        user: Some(command.actor.user),
        now: Some(command.now),
    };
    outbox::record(step, &bucket, &change)?;
    Ok(Reply::Done)
}

fn storage_location(object: &VersionRow) -> CheckoutLocation {
    match &object.content {
        Content::Empty => CheckoutLocation::Nowhere,
        content if content.is_inlined() => CheckoutLocation::Table,
        _ => CheckoutLocation::Vendors,
    }
}

/// Records in the checkout which data will be deleted because the object holds the last reference to it, and
/// which data remains because it is shared.
fn track_content(step: &mut Step<'_>, id: CheckoutId, object: &VersionRow) -> Result<(), StoreError> {
    match &object.content {
        Content::Empty => Ok(()),
        Content::Single(extent) | Content::Held(extent, _) => track_blob(step, id, extent),
        Content::Shared(extent) => match references(step, extent.blob)? {
            0 | 1 => track_blob(step, id, extent),
            _ => fat::checkout::record_shared_bytes(step, id, (extent.blob, extent.bytes)),
        },
        Content::Manifest(manifest) => {
            let row: Option<ManifestRow> = step.row(Column::Manifests, &keys::manifest(*manifest))?;
            match row.map_or(0, |row| row.references) {
                0 | 1 => fat::checkout::track_manifest(step, id, *manifest),
                _ => fat::checkout::record_shared_bytes(step, id, (BlobId::default(), object.bytes)),
            }
        }
    }
}

/// Inline bytes are deleted by the command itself, so there is no vendor to wait for.
fn track_blob(step: &mut Step<'_>, id: CheckoutId, extent: &Extent) -> Result<(), StoreError> {
    match extent.storage {
        BlobStorage::Inline => {
            fat::checkout::record_inline(step, id, extent.blob);
            Ok(())
        }
        BlobStorage::Chunks(_) => fat::checkout::track_blob(step, id, extent.blob),
    }
}

fn references(rows: &dyn Read, blob: BlobId) -> Result<u32, StoreError> {
    let row: Option<BlobRow> = rows.row(Column::Blobs, &keys::shared_blob(blob))?;
    Ok(row.map_or(0, |row| row.references))
}

/// Called when a manifest that is being deleted for checkout `id` has dropped its reference to an extent. The
/// extent's blob is also deleted, unless it has other references.
pub(crate) fn extent_dereferenced(
    step: &mut Step<'_>,
    id: CheckoutId,
    extent: &Extent,
) -> Result<(), StoreError> {
    match references(step, extent.blob)? {
        0 => track_blob(step, id, extent),
        _ => fat::checkout::record_shared_bytes(step, id, (extent.blob, extent.bytes)),
    }
}
