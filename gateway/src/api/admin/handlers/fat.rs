//! What the FAT says of a vendor, an object or a user, and what a vendor's local FAT says.

use super::{own_objects, users};
use crate::api::admin::Call;
use crate::api::admin::error::{AdminError, Result};
use crate::api::admin::fat_views::{
    Copies, FatChunk, FatCopyName, FatObject, LocalFatCopy, UserObject, UserObjects,
};
use crate::api::admin::past::{object_at, too_many};
use crate::api::limits::{ADMIN_PAGE_COPIES, ADMIN_PAGE_OBJECTS, FAT_CHUNKS_SHOWN_MAX};
use crate::cluster::local_fats::LocalFats;
use crate::data::get::ObjectName;
use crate::data::settings::Bucket;
use crate::data::store::{self, Store};
use crate::environment::Randomness;
use std::sync::Arc;
use ullage_model::ids::{CopyId, UserId, VendorId, VersionId, VersionName};
use ullage_model::namespace::rows::VersionRow;
use ullage_model::wire::metad::{LocatedSpan, UserObjectsAfter};

/// A page of a vendor's local FAT, as the vendor tells it.
pub(super) async fn local_fat(
    call: &Call,
    local_fats: &dyn LocalFats,
    vendor: VendorId,
) -> Result<Copies<LocalFatCopy>> {
    let after = after_copy(call)?;
    let page = local_fats.copies(vendor, after, ADMIN_PAGE_COPIES).await?;
    Ok(Copies {
        copies: page.copies.into_iter().map(LocalFatCopy::from).collect(),
        next: page.next.map(copy_position),
    })
}

/// A page of the copies that the FAT has at a vendor.
pub(super) async fn of_vendor(call: &Call, vendor: VendorId) -> Result<Copies<FatCopyName>> {
    let after = after_copy(call)?;
    let (copies, more) = call.store.copies(vendor, after, ADMIN_PAGE_COPIES).await?;
    let last = copies.last().map(|(copy, _)| *copy);
    Ok(Copies {
        copies: copies.into_iter().map(|(copy, _)| copy.into()).collect(),
        next: last.filter(|_| more).map(copy_position),
    })
}

/// All chunks of an object, page by page of the table: as they are, or as they were at the time that `at` names.
pub(super) async fn of_object(call: &Call) -> Result<FatObject> {
    if let Some(at) = call.parameter("at") {
        return object_at(call, at).await;
    }
    let (bucket, key) = (call.required("bucket")?, call.required("key")?);
    let version = object_named(call).await?;
    let mut shown = FatObject::new(bucket.to_owned(), key.to_owned(), &version);
    let mut pages = SpanPages::of(&call.store, &version);
    while let Some(spans) = pages.next().await? {
        shown.chunks.extend(spans.into_iter().filter_map(FatChunk::of));
        if shown.chunks.len() > FAT_CHUNKS_SHOWN_MAX {
            return Err(too_many());
        }
    }
    Ok(shown)
}

/// The way over an object's spans, a page of the table at a time.
pub(in crate::api::admin) struct SpanPages<'a> {
    store: &'a Store,
    version: &'a VersionRow,
    offset: u64,
}

impl<'a> SpanPages<'a> {
    pub(in crate::api::admin) fn of(store: &'a Store, version: &'a VersionRow) -> Self {
        // What is inlined has no chunks.
        let offset = match version.content.is_inlined() {
            true => version.bytes,
            false => 0,
        };
        Self {
            store,
            version,
            offset,
        }
    }

    /// The next page; `None` behind the last.
    pub(in crate::api::admin) async fn next(&mut self) -> Result<Option<Vec<LocatedSpan>>> {
        if self.offset >= self.version.bytes {
            return Ok(None);
        }
        let spans = self.store.locate(self.version, self.offset).await?;
        let end = spans
            .last()
            .map_or(self.offset, |span| span.offset.saturating_add(span.bytes));
        if end <= self.offset {
            return Err(AdminError::conflict(
                "the object was replaced while it was looked at; try again",
            ));
        }
        self.offset = end;
        Ok(Some(spans))
    }
}

/// A page of a user's objects.
pub(super) async fn of_user(call: &Call, random: &dyn Randomness) -> Result<UserObjects> {
    let user = user_asked_for(call).await?;
    if !call.caller.is_root() {
        return own_objects::page(call, random).await;
    }
    let page = call
        .store
        .user_objects(user, after_object(call)?, ADMIN_PAGE_OBJECTS);
    Ok(page_of_objects(page.await?))
}

/// A page of the objects with chunks of which no copy can be read now.
pub(super) async fn lost(call: &Call) -> Result<UserObjects> {
    let page = call
        .store
        .unreadable_objects(after_object(call)?, ADMIN_PAGE_OBJECTS);
    let (objects, next) = page.await?;
    Ok(UserObjects {
        objects: objects.into_iter().map(UserObject::from).collect(),
        next: next.map(object_position),
    })
}

fn page_of_objects((objects, next): store::UserObjects) -> UserObjects {
    let shown = objects
        .into_iter()
        .map(|(bucket, key, version)| UserObject::new(bucket, key, version));
    UserObjects {
        objects: shown.collect(),
        next: next.map(object_position),
    }
}

/// Whose FAT is meant: the caller's own, unless the root user names another.
async fn user_asked_for(call: &Call) -> Result<UserId> {
    let (user, name) = (call.caller.actor.user, &call.name);
    match call.parameter("user") {
        None => Ok(user),
        Some(asked) if asked == name => Ok(user),
        Some(asked) => {
            call.require_root()?;
            Ok(users::find(call, asked).await?.user)
        }
    }
}

/// The version that `bucket`, `key` and `version` name.
pub(in crate::api::admin) async fn object_named(call: &Call) -> Result<VersionRow> {
    let (bucket, name) = name_of_object(call).await?;
    let found = call.store.head(&bucket, &name).await?.found();
    Ok(found.ok_or_else(|| no_such(&bucket, &name))?.version)
}

/// What `bucket`, `key` and `version` name, in a bucket that there is.
pub(super) async fn name_of_object(call: &Call) -> Result<(Arc<Bucket>, ObjectName)> {
    let (bucket, key) = (call.required("bucket")?, call.required("key")?);
    let version = call.parameter("version").map(|text| {
        VersionName::parse(text).ok_or_else(|| AdminError::invalid("version does not name a version"))
    });
    let bucket = call.store.directory().bucket(bucket).await?;
    let name = ObjectName {
        bucket: bucket.bucket,
        key: key.to_owned(),
        version: version.transpose()?,
        request_id: 0,
    };
    Ok((bucket, name))
}

pub(super) fn no_such(bucket: &Bucket, name: &ObjectName) -> AdminError {
    AdminError::not_found(format!(
        "there is no object {:?} in bucket {}",
        name.key, bucket.name
    ))
}

/// Where a listing of objects goes on, as text: `bucket/`, or `bucket/version/key`.
pub(super) fn object_position((bucket, within): UserObjectsAfter) -> String {
    match within {
        Some((key, version)) => format!("{bucket}/{version}/{key}"),
        None => format!("{bucket}/"),
    }
}

/// Where a listing of objects is to go on.
fn after_object(call: &Call) -> Result<Option<UserObjectsAfter>> {
    let after = call
        .parameter("after")
        .map(|text| parse_position(text).ok_or_else(invalid_position));
    after.transpose()
}

pub(super) fn invalid_position() -> AdminError {
    AdminError::invalid("after is not a position of this listing")
}

/// The inverse of [`object_position`].
pub(super) fn parse_position(text: &str) -> Option<UserObjectsAfter> {
    let (bucket, within) = text.split_once('/')?;
    let within = match within {
        "" => None,
        within => {
            let (version, key) = within.split_once('/')?;
            Some((key.to_owned(), VersionId::parse(version)?))
        }
    };
    Some((bucket.to_owned(), within))
}

/// Where a listing of copies goes on, as text.
fn copy_position(copy: CopyId) -> String {
    hex::encode(copy.to_bytes())
}

/// Where a listing of copies is to go on: the inverse of [`copy_position`].
fn after_copy(call: &Call) -> Result<Option<CopyId>> {
    let Some(text) = call.parameter("after") else {
        return Ok(None);
    };
    let mut bytes = [0; CopyId::BYTES];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| invalid_position())?;
    Ok(Some(CopyId::from_bytes(&bytes)))
}
