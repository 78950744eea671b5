//! Queries of the FAT by vendor, object or user, and of a vendor's local FAT.

use super::lost_objects::delete as delete_lost;
use super::objects::{
    SpanPages, find_object, invalid_position, object_position, parse_position, too_many_chunks,
};
use super::{own_objects, point_in_time, users};
use crate::call::{Call, Handler, handler};
use crate::error::Result;
use ullage_admin_api::Access;
use ullage_admin_api::fat::{
    DeleteLostObjects, FatChunk, FatCopyPage, FatObject, GetFatObject, Lease, ListFatCopies, ListLeases,
    ListLocalCopies, ListLostObjects, ListUserObjects, ListedObject, LocalCopy, LocalCopyPage, ObjectPage,
};
use ullage_gateway::api::limits::{ADMIN_PAGE_COPIES, ADMIN_PAGE_OBJECTS, FAT_CHUNKS_SHOWN_MAX};
use ullage_model::ids::CopyId;
use ullage_model::namespace::identity::ROOT_NAME;
use ullage_model::namespace::lookup::UserObjectsCursor;
use ullage_model::namespace::rows::ROOT_USER;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(GetFatObject => object),
    handler!(ListUserObjects => user_objects),
    handler!(ListLostObjects => lost_objects),
    handler!(DeleteLostObjects => delete_lost),
    handler!(ListFatCopies => fat_copies),
    handler!(ListLocalCopies => local_copies),
    handler!(ListLeases => leases),
];

async fn object(call: &Call, request: GetFatObject) -> Result<FatObject> {
    if let Some(at) = &request.at {
        return point_in_time::object_at(call, &request, at).await;
    }
    let version = find_object(call, &request.bucket, &request.key, request.version.as_deref()).await?;
    let mut fat_object = FatObject::new(request.bucket, request.key, &version);
    let mut pages = SpanPages::of(&call.store, &version);
    while let Some(spans) = pages.next().await? {
        fat_object
            .chunks
            .extend(spans.into_iter().filter_map(FatChunk::of));
        if fat_object.chunks.len() > FAT_CHUNKS_SHOWN_MAX {
            return Err(too_many_chunks());
        }
    }
    Ok(fat_object)
}

async fn user_objects(call: &Call, request: ListUserObjects) -> Result<ObjectPage> {
    let user = match &request.user {
        Some(name) if *name != call.name => {
            call.require(Access::Read)?;
            match name.as_str() {
                ROOT_NAME => ROOT_USER,
                name => users::find(call, name).await?.user,
            }
        }
        _ => call.user,
    };
    if !call.caller.is_root() {
        return own_objects::page(call, request.after.as_deref()).await;
    }
    let after = after_object(request.after)?;
    let (objects, next) = call.store.user_objects(user, after, ADMIN_PAGE_OBJECTS).await?;
    let objects = objects
        .into_iter()
        .map(|(bucket, key, version)| ListedObject::new(bucket, key, version));
    Ok(ObjectPage {
        objects: objects.collect(),
        next: next.map(object_position),
    })
}

async fn lost_objects(call: &Call, request: ListLostObjects) -> Result<ObjectPage> {
    let after = after_object(request.after)?;
    let (objects, next) = call.store.unreadable_objects(after, ADMIN_PAGE_OBJECTS).await?;
    Ok(ObjectPage {
        objects: objects.into_iter().map(ListedObject::from).collect(),
        next: next.map(object_position),
    })
}

async fn fat_copies(call: &Call, request: ListFatCopies) -> Result<FatCopyPage> {
    let after = after_copy(request.after)?;
    let (copies, more) = call
        .store
        .copies(request.vendor, after, ADMIN_PAGE_COPIES)
        .await?;
    let last = copies.last().map(|(copy, _)| *copy);
    Ok(FatCopyPage {
        copies: copies.into_iter().map(|(copy, _)| copy.into()).collect(),
        next: last.filter(|_| more).map(copy_position),
    })
}

async fn local_copies(call: &Call, request: ListLocalCopies) -> Result<LocalCopyPage> {
    let after = after_copy(request.after)?;
    let page = call
        .local_fats
        .copies(request.vendor, after, ADMIN_PAGE_COPIES)
        .await?;
    let copies = page
        .copies
        .iter()
        .map(|it| LocalCopy::new(it.copy, it.plaintext_bytes, &it.devices, it.complete));
    Ok(LocalCopyPage {
        copies: copies.collect(),
        next: page.next.map(copy_position),
    })
}

async fn leases(call: &Call, _: ListLeases) -> Result<Vec<Lease>> {
    let now = call.store.status().await?.cluster_time;
    let rows = call.store.leases().await?.into_iter();
    Ok(rows.map(|(row, of)| Lease::new(row, of, now)).collect())
}

/// Parses the pagination cursor of an object listing.
pub(super) fn after_object(after: Option<String>) -> Result<Option<UserObjectsCursor>> {
    after
        .map(|text| parse_position(&text).ok_or_else(invalid_position))
        .transpose()
}

/// Encodes the pagination cursor of a copy listing.
fn copy_position(copy: CopyId) -> String {
    hex::encode(copy.to_bytes())
}

/// Parses the pagination cursor of a copy listing. The inverse of [`copy_position`].
fn after_copy(after: Option<String>) -> Result<Option<CopyId>> {
    let Some(text) = after else {
        return Ok(None);
    };
    let mut bytes = [0; CopyId::BYTES];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| invalid_position())?;
    Ok(Some(CopyId::from_bytes(&bytes)))
}
