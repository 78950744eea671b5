//! Helpers shared by the object handlers: looking up an object, reading its spans, and encoding listing
//! positions.

use crate::call::Call;
use crate::error::{AdminError, Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use ullage_gateway::api::limits::FAT_CHUNKS_SHOWN_MAX;
use ullage_gateway_core::data::get::ObjectName;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::data::store::Store;
use ullage_model::ids::{VendorId, VersionId, VersionName};
use ullage_model::namespace::lookup::{LocatedSpan, UserObjectsCursor};
use ullage_model::namespace::rows::VersionRow;

/// Looks up the object version that `bucket`, `key` and `version` identify.
pub(super) async fn find_object(
    call: &Call,
    bucket: &str,
    key: &str,
    version: Option<&str>,
) -> Result<VersionRow> {
    let (bucket, name) = resolve_object_name(call, bucket, key, version).await?;
    let found = call.store.head(&bucket, &name).await?.found();
    Ok(found.ok_or_else(|| no_such_object(&bucket, &name))?.version)
}

/// Looks up the bucket and builds the object's name. Does not check that the object exists.
pub(super) async fn resolve_object_name(
    call: &Call,
    bucket: &str,
    key: &str,
    version: Option<&str>,
) -> Result<(Arc<Bucket>, ObjectName)> {
    let version = version.map(|text| {
        VersionName::parse(text).ok_or_else(|| AdminError::invalid("`version` is not a valid version ID"))
    });
    let bucket = call.store.settings_cache().bucket(bucket).await?;
    let name = ObjectName {
        bucket: bucket.bucket,
        key: key.to_owned(),
        version: version.transpose()?,
        request_id: 0,
    };
    Ok((bucket, name))
}

pub(super) fn no_such_object(bucket: &Bucket, name: &ObjectName) -> AdminError {
    AdminError::not_found(format!(
        "object {:?} does not exist in bucket {}",
        name.key, bucket.name
    ))
}

pub(super) fn too_many_chunks() -> AdminError {
    AdminError::invalid(format!(
        "the object has more than {FAT_CHUNKS_SHOWN_MAX} chunks, which is too many to return in one response"
    ))
}

pub(super) async fn vendor_names(call: &Call) -> Result<BTreeMap<VendorId, String>> {
    let vendors = call.store.vendors().await?.into_iter();
    Ok(vendors.map(|(row, _)| (row.vendor, row.name)).collect())
}

/// Iterates over an object's spans, one page of the FAT at a time.
pub(super) struct SpanPages<'a> {
    store: &'a Store,
    version: &'a VersionRow,
    offset: u64,
}

impl<'a> SpanPages<'a> {
    pub(super) fn of(store: &'a Store, version: &'a VersionRow) -> Self {
        // Inline objects have no chunks.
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

    /// Returns the next page, or `None` after the last one.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<LocatedSpan>>> {
        if self.offset >= self.version.bytes {
            return Ok(None);
        }
        let spans = self.store.locate(self.version, self.offset).await?;
        let end = spans
            .last()
            .map_or(self.offset, |span| span.offset.saturating_add(span.bytes));
        if end <= self.offset {
            return Err(AdminError::conflict(
                "the object was replaced while it was being inspected; try again",
            ));
        }
        self.offset = end;
        Ok(Some(spans))
    }
}

/// Encodes a position in an object listing as `bucket/` or `bucket/version/key`.
pub(super) fn object_position((bucket, within): UserObjectsCursor) -> String {
    match within {
        Some((key, version)) => format!("{bucket}/{version}/{key}"),
        None => format!("{bucket}/"),
    }
}

/// The inverse of [`object_position`].
pub(super) fn parse_position(text: &str) -> Option<UserObjectsCursor> {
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

pub(super) fn invalid_position() -> AdminError {
    AdminError::invalid("`after` is not a valid cursor for this listing")
}
