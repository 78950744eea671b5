//! Reads of buckets, objects, uploads and users for [`crate::query`]. [`super::locate`] finds the bytes of an
//! object, and [`super::list`] lists keys.

use crate::fat;
use crate::ids::{BucketId, UserId, VersionName};
use crate::limits::{LIST_PAGE_KEYS_MAX, LIST_SCAN_ROWS_MAX};
use crate::namespace::lookup::{ByteRange, LocatedObject, ObjectLookup, PageSize, UploadedPart};
use crate::namespace::rows::{
    AccessKeyRow, BucketRow, BucketUsageRow, PartRow, UploadRow, UploadState, UserRow, VersionEntry,
    Versioning,
};
use crate::namespace::{bucket, keys, locate, version};
use crate::step::ReadRows;
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use std::ops::Bound;

/// Returns the current or the named version of a key, with the first page of its locations.
///
/// # Errors
/// Fails if the store fails or the version's bytes cannot be located.
pub fn object(
    rows: &dyn Read,
    bucket: BucketId,
    key: &str,
    name: Option<VersionName>,
    range: Option<(ByteRange, PageSize)>,
) -> Result<ObjectLookup, StoreError> {
    let entry = match name {
        Some(name) => version::named(rows, bucket, key, name)?,
        None => newest(rows, bucket, key)?,
    };
    let version = match entry {
        None => return Ok(ObjectLookup::Nothing),
        Some(VersionEntry::DeleteMarker(marker)) => return Ok(ObjectLookup::DeleteMarker(marker)),
        Some(VersionEntry::Object(version)) => *version,
    };
    let (spans, part) = match range {
        Some((range, page)) => locate::version(rows, &version, range, page)?,
        None => (Vec::new(), None),
    };
    let version = version.without_bytes();
    Ok(ObjectLookup::Object(Box::new(LocatedObject {
        version,
        spans,
        part,
    })))
}

/// Returns the newest version or delete marker of a key.
fn newest(rows: &dyn Read, bucket: BucketId, key: &str) -> Result<Option<VersionEntry>, StoreError> {
    let row: Option<BucketRow> = rows.row(Column::Buckets, &keys::bucket(bucket))?;
    if row.map(|row| row.versioning).unwrap_or_default() == Versioning::Off {
        return Ok(version::only(rows, bucket, key)?.map(VersionEntry::Object));
    }
    match version::live(rows, bucket, key)? {
        Some(live) => {
            let current = version::current(rows, bucket, key, &live)?;
            Ok(Some(VersionEntry::Object(Box::new(current))))
        }
        None => version::newest(rows, bucket, key, None),
    }
}

/// Returns the buckets whose names follow `after`, in name order, and whether there are more. Returns at most
/// `limit` buckets, capped at `limits::LIST_SCAN_ROWS_MAX`.
pub(crate) fn buckets(
    rows: &dyn Read,
    index: impl Fn(&str) -> Bytes,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<(Vec<BucketRow>, bool), StoreError> {
    let limit = limit.min(LIST_SCAN_ROWS_MAX);
    let after = after.filter(|after| *after >= prefix).map(&index);
    let range = KeyRange::prefix(&index(prefix)).after(after);
    let mut ids = rows.raw_rows(Column::Buckets, &range, Direction::Forward, limit + 1)?;
    let more = limit > 0 && ids.len() > limit;
    ids.truncate(limit);
    let found = ids.iter().map(|(_, id)| bucket::by_index(rows, id));
    Ok((found.collect::<Result<_, _>>()?, more))
}

/// Returns the parts after number `after` of an upload that is not completed, and whether there are more.
/// Returns at most `limit` parts, capped at `limits::LIST_SCAN_ROWS_MAX`.
pub(crate) fn upload_parts(
    rows: &dyn Read,
    upload: &UploadRow,
    after: u32,
    limit: usize,
) -> Result<(Vec<UploadedPart>, bool), StoreError> {
    let limit = limit.min(LIST_SCAN_ROWS_MAX);
    if limit == 0 || matches!(upload.state, UploadState::Completed { .. }) {
        return Ok((Vec::new(), false));
    }
    let range =
        KeyRange::prefix(&keys::parts(upload.upload)).from(Bound::Excluded(keys::part(upload.upload, after)));
    let mut found: Vec<(Bytes, PartRow)> = rows.rows(Column::Uploads, &range, limit + 1)?;
    let more = found.len() > limit;
    found.truncate(limit);
    let numbered = found.into_iter().map(|(key, row)| {
        let number = fat::keys::tail::<4>(&key)
            .ok_or_else(|| StoreError::Inconsistent("a part's key is too short".to_owned()))?;
        Ok(UploadedPart {
            number: u32::from_be_bytes(number),
            bytes: row.bytes(),
            etag: row.etag,
            modified: row.modified,
            checksum: row.checksum,
        })
    });
    Ok((numbered.collect::<Result<_, StoreError>>()?, more))
}

pub fn usage(rows: &dyn Read, buckets: &[BucketId]) -> Result<Vec<BucketUsageRow>, StoreError> {
    let of = |bucket: &BucketId| {
        let row = rows.row(Column::Buckets, &keys::bucket_usage(*bucket))?;
        Ok(row.unwrap_or_default())
    };
    buckets.iter().take(LIST_PAGE_KEYS_MAX).map(of).collect()
}

pub(crate) fn users(rows: &dyn Read) -> Result<Vec<UserRow>, StoreError> {
    rows.all_rows(Column::Users, keys::USERS)
}

pub(crate) fn access_keys(rows: &dyn Read) -> Result<Vec<(String, UserId)>, StoreError> {
    let found: Vec<(Bytes, AccessKeyRow)> = rows.rows(Column::Users, &KeyRange::prefix(b"k"), usize::MAX)?;
    let named = found
        .into_iter()
        .map(|(key, row)| Ok((text(&key, 1)?.to_owned(), row.user)));
    named.collect()
}

/// Returns the text in a row key, starting at byte `at`.
fn text(key: &[u8], at: usize) -> Result<&str, StoreError> {
    key.get(at..)
        .and_then(|text| std::str::from_utf8(text).ok())
        .ok_or_else(|| StoreError::Inconsistent("a key is not UTF-8".to_owned()))
}
