//! Lists open uploads. This works like listing objects ([`super::list`]), except that a key can have several
//! uploads.

use crate::ids::UploadId;
use crate::limits::LIST_PAGE_KEYS_MAX;
use crate::namespace::keys;
use crate::namespace::legacy::UploadRow3;
use crate::namespace::list::{common_prefix, seek_past};
use crate::namespace::lookup::{UploadsReply, UploadsRequest};
use crate::namespace::rows::UploadRow;
use crate::step::ReadRows;
use crate::store::{Column, Direction, KeyRange, Read, StoreError, number_at_end};
use bytes::Bytes;
use std::ops::Bound;

/// Lists the open uploads of a bucket by key, and within a key in order of creation. Visits at most `limit`
/// entries plus one row, with two reads for each.
///
/// # Errors
/// Fails if the store fails or an index row refers to a missing upload.
pub fn list(rows: &dyn Read, request: &UploadsRequest) -> Result<UploadsReply, StoreError> {
    let limit = request.limit.min(LIST_PAGE_KEYS_MAX);
    let mut reply = UploadsReply::default();
    if limit == 0 {
        return Ok(reply);
    }
    let prefix_range = KeyRange::prefix(&keys::uploads_with_prefix(request.bucket, &request.prefix));
    let mut last = None;
    let mut next = start(request);
    while let Some(bound) = next.take() {
        let Some(row) = first(rows, prefix_range.clone().from(bound))? else {
            break;
        };
        if reply.uploads.len() + reply.common_prefixes.len() == limit {
            reply.next = last;
            break;
        }
        match common_prefix(&request.prefix, &request.delimiter, &row.key) {
            Some(common) => {
                let common = common.to_owned();
                next = seek_past(&keys::uploads_with_prefix(request.bucket, &common));
                last = Some((common.clone(), None));
                reply.common_prefixes.push(common);
            }
            None => {
                let index = keys::upload_in_bucket(request.bucket, &row.key, row.upload);
                next = Some(Bound::Excluded(index));
                last = Some((row.key.clone(), Some(row.upload)));
                reply.uploads.push(UploadRow3::from(&row));
            }
        }
    }
    Ok(reply)
}

/// Returns the start of the scan, or `None` if no entry can follow.
fn start(request: &UploadsRequest) -> Option<Bound<Bytes>> {
    let bucket = request.bucket;
    let first = keys::uploads_with_prefix(bucket, &request.prefix);
    let Some((key, upload)) = &request.after else {
        return Some(Bound::Included(first));
    };
    if let Some(common) = common_prefix(&request.prefix, &request.delimiter, key) {
        return seek_past(&keys::uploads_with_prefix(bucket, common));
    }
    if key.as_str() < request.prefix.as_str() {
        return Some(Bound::Included(first));
    }
    let upload = upload.unwrap_or(UploadId(u64::MAX));
    Some(Bound::Excluded(keys::upload_in_bucket(bucket, key, upload)))
}

/// Returns the upload that the first index row in `range` refers to.
fn first(rows: &dyn Read, range: KeyRange) -> Result<Option<UploadRow>, StoreError> {
    let found = rows
        .row_keys(Column::Uploads, &range, Direction::Forward, 1)?
        .pop();
    let dangling =
        || StoreError::Inconsistent("an upload index row refers to an upload that does not exist".to_owned());
    let Some(key) = found else { return Ok(None) };
    let upload = UploadId(number_at_end(&key, "an upload index key")?);
    let row: Option<UploadRow> = rows.row(Column::Uploads, &keys::upload(upload))?;
    row.ok_or_else(dangling).map(Some)
}
