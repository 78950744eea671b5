//! Answers to gateways' questions, each from one consistent state. Where an object's bytes are is
//! [`super::locate`]'s, listing [`super::list`]'s, and the FAT answers for itself.

use crate::fat;
use crate::fat::rows::{ClassRow1, CopyPlace, RoomRow, RoomRow1, Selection};
use crate::ids::{BucketId, UserId, VersionName};
use crate::limits::{LIST_PAGE_KEYS_MAX, LIST_SCAN_ROWS_MAX};
use crate::namespace::keys;
use crate::namespace::rows::{
    AccessKeyRow, BucketRow, BucketUsageRow, PartRow, UploadRow, UploadRow3, UploadState, UserRow,
    VersionEntry, Versioning,
};
use crate::namespace::{
    bucket, document, encryption, features, grants, identity, lifecycle, list, list_uploads, list_versions,
    locate, objects, outbox, parts, reports, tenant_limits, upload, user, version,
};
use crate::step::ReadRows;
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use crate::wire::metad::{
    Answer, BucketSettings, ByteRange, Found, ObjectAnswer, PageSize, Query, UploadedPart,
};
use crate::wire::trust::TrustQuery;
use bytes::Bytes;
use std::ops::{Bound, ControlFlow};

/// Answers `query`.
///
/// # Errors
/// When the store fails or its rows contradict each other.
pub fn answer(rows: &impl Read, query: &Query) -> Result<Answer, StoreError> {
    Ok(match query {
        Query::Reservations { owner, only } => {
            let states = fat::reservation::states(rows, *owner, *only)?;
            Answer::Reservations(states, fat::query::cluster_time(rows)?)
        }
        Query::AccessKey(access_key) => Answer::AccessKey(user::by_access_key(rows, access_key)?),
        Query::Bucket(name) => bucket_settings(rows, name)?,
        Query::BucketDocument { bucket, kind } => {
            Answer::BucketDocument(document::get(rows, *bucket, *kind)?)
        }
        Query::Buckets { prefix, after, limit } => {
            let (found, more) = buckets(rows, keys::bucket_by_name, prefix, after.as_deref(), *limit)?;
            Answer::Buckets(found, more)
        }
        Query::Object {
            bucket,
            key,
            version,
            range,
        } => Answer::Object(object(rows, *bucket, key, *version, *range)?),
        Query::Locate {
            source,
            offset,
            bytes,
        } => Answer::Located(locate::source(rows, source, *offset, *bytes)?),
        Query::List(request) => Answer::List(list::list(rows, request)?),
        Query::Upload { bucket, key, upload } => {
            let found = upload::named(rows, *bucket, key, *upload)?;
            Answer::Upload(found.as_ref().map(UploadRow3::from))
        }
        Query::WholeUpload { bucket, key, upload } => {
            Answer::WholeUpload(upload::named(rows, *bucket, key, *upload)?)
        }
        Query::Parts { upload, after, limit } => {
            let upload_row: Option<UploadRow> = rows.row(Column::Uploads, &keys::upload(upload.upload))?;
            let (found, more) = match upload_row {
                Some(row) if row.random == upload.random => upload_parts(rows, &row, *after, *limit)?,
                _ => (Vec::new(), false),
            };
            Answer::Parts(found, more)
        }
        Query::Uploads(request) => Answer::Uploads(list_uploads::list(rows, request)?),
        Query::Versions(request) => Answer::Versions(list_versions::list(rows, request)?),
        Query::ObjectParts {
            manifest,
            after,
            limit,
        } => {
            let (found, count) = parts::page(rows, *manifest, *after, *limit)?;
            Answer::ObjectParts(found, count)
        }
        Query::UsersNamed(names) => Answer::UsersNamed(users_named(rows, names)?),
        Query::Users => Answer::Users(users(rows)?),
        Query::AccessKeys => Answer::AccessKeys(access_keys(rows)?),
        Query::Leases => Answer::Leases(fat::query::leases(rows)?),
        Query::Vendors => {
            let of_level_1 = |rooms: Vec<(String, RoomRow)>| {
                let rooms = rooms.into_iter();
                rooms.map(|(name, room)| (name, RoomRow1::from(&room))).collect()
            };
            let vendors = fat::query::vendors(rows)?.into_iter();
            Answer::Vendors(vendors.map(|(row, rooms)| (row, of_level_1(rooms))).collect())
        }
        Query::Rooms => Answer::Rooms(fat::query::vendors(rows)?),
        Query::Classes => Answer::Classes(fat::query::classes(rows)?.iter().map(ClassRow1::from).collect()),
        Query::Past(asked) => Answer::Past(fat::query::past(rows, asked)?, fat::past::since(rows)?),
        Query::Moves(places) => Answer::Moves(fat::query::moves(rows, places)?),
        Query::WhatIf(asked) => {
            Answer::WhatIf(fat::what_if::answer_before_level_7(rows, asked)?.map(Box::new))
        }
        Query::Selections(places) => Answer::Selections(selections_before_level_7(rows, places)?),
        Query::Trust(asked) => trust(rows, asked)?,
        Query::SoleCopies { vendor, after } => {
            let (sole, next) = fat::moves::sole_copies(rows, *vendor, *after)?;
            Answer::SoleCopies(sole, next)
        }
        Query::Settled {
            from,
            to,
            after,
            limit,
        } => {
            let limit = (*limit).min(LIST_PAGE_KEYS_MAX);
            let (settled, next) = fat::query::settled_accounts(rows, (*from, *to), after.clone(), limit)?;
            let open = match next {
                None => fat::query::open_accounts(rows)?,
                Some(_) => Vec::new(),
            };
            Answer::Settled { settled, next, open }
        }
        Query::Identity(asked) => Answer::Identity(Box::new(identity::answer(rows, asked)?)),
        Query::Grants(asked) => Answer::Grants(Box::new(grants::answer(rows, asked)?)),
        Query::Encryption(asked) => Answer::Encryption(Box::new(encryption::answer(rows, asked)?)),
        Query::Lifecycle(asked) => Answer::Lifecycle(Box::new(lifecycle::answer(rows, asked)?)),
        Query::Outbox(asked) => Answer::Outbox(Box::new(outbox::answer(rows, asked)?)),
        Query::Reports(asked) => Answer::Reports(Box::new(reports::answer(rows, asked)?)),
        Query::Limits(asked) => Answer::Limits(Box::new(tenant_limits::answer(rows, asked)?)),
        Query::MoveControls => Answer::MoveControls(fat::move_controls::get(rows)?),
        Query::Prices => Answer::Prices(crate::admin::prices::prices(rows)?),
        Query::Standings => Answer::Standings(fat::query::standings(rows)?),
        Query::Usage(buckets) => Answer::Usage(usage(rows, buckets)?),
        Query::UserObjects { user, after, limit } => {
            let (found, next) = objects::of_user(rows, *user, after.as_ref(), *limit)?;
            Answer::UserObjects(found, next)
        }
        Query::LostObjects { after, limit } => {
            let (found, next) = objects::lost(rows, after.as_ref(), *limit)?;
            Answer::UserObjects(found, next)
        }
        Query::UnreadableObjects { after, limit } => {
            let (found, next) = objects::unreadable(rows, after.as_ref(), *limit)?;
            Answer::UnreadableObjects(found, next)
        }
        Query::Checkout { id, after } => {
            Answer::Checkout(fat::query::checkout(rows, *id, *after)?.map(Box::new))
        }
        Query::Copies { vendor, after, limit } => {
            let (found, more) = fat::query::copies(rows, *vendor, *after, *limit)?;
            Answer::Copies(found, more)
        }
    })
}

fn bucket_settings(rows: &impl Read, name: &str) -> Result<Answer, StoreError> {
    let Some(row) = bucket::by_name(rows, name)? else {
        return Ok(Answer::Bucket(None));
    };
    let documents = document::judged_by(rows, row.bucket)?;
    let features = features::of_bucket(rows, row.bucket)?;
    let settings = BucketSettings { row, documents };
    Ok(if features == features::BucketFeatures::default() {
        Answer::Bucket(Some(settings))
    } else {
        Answer::BucketWithFeatures(settings, Box::new(features))
    })
}

/// The current version of a key or the one named, with the first page of where its bytes are.
///
/// # Errors
/// When the store fails or bytes of a version are nowhere.
pub fn object(
    rows: &impl Read,
    bucket: BucketId,
    key: &str,
    name: Option<VersionName>,
    range: Option<(ByteRange, PageSize)>,
) -> Result<Found, StoreError> {
    let entry = match name {
        Some(name) => version::named(rows, bucket, key, name)?,
        None => newest(rows, bucket, key)?,
    };
    let version = match entry {
        None => return Ok(Found::Nothing),
        Some(VersionEntry::DeleteMarker(marker)) => return Ok(Found::DeleteMarker(marker)),
        Some(VersionEntry::Object(version)) => *version,
    };
    let (spans, part) = match range {
        Some((range, page)) => locate::version(rows, &version, range, page)?,
        None => (Vec::new(), None),
    };
    let version = version.without_bytes();
    Ok(Found::Object(Box::new(ObjectAnswer { version, spans, part })))
}

/// The newest version or delete marker of a key.
fn newest(rows: &impl Read, bucket: BucketId, key: &str) -> Result<Option<VersionEntry>, StoreError> {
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

/// Buckets by name from behind `after`, at most `limit` (and `limits::LIST_SCAN_ROWS_MAX`), and whether
/// there are more.
pub(super) fn buckets(
    rows: &impl Read,
    index: impl Fn(&str) -> Bytes,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<(Vec<BucketRow>, bool), StoreError> {
    let limit = limit.min(LIST_SCAN_ROWS_MAX);
    let mut range = KeyRange::prefix(&index(prefix));
    if let Some(after) = after.filter(|after| *after >= prefix) {
        range = range.from(Bound::Excluded(index(after)));
    }
    let mut ids = Vec::new();
    rows.scan(Column::Buckets, &range, Direction::Forward, &mut |_, id| {
        ids.push(Bytes::copy_from_slice(id));
        if ids.len() > limit {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    })?;
    let more = limit > 0 && ids.len() > limit;
    ids.truncate(limit);
    let found = ids.iter().map(|id| bucket::by_index(rows, id));
    Ok((found.collect::<Result<_, _>>()?, more))
}

/// Parts of an upload that is not completed, behind number `after`, at most `limit` (and
/// `limits::LIST_SCAN_ROWS_MAX`), and whether there are more.
fn upload_parts(
    rows: &impl Read,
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
            .ok_or_else(|| StoreError::Inconsistent("a key of parts is too short".to_owned()))?;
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

fn trust(rows: &impl Read, asked: &TrustQuery) -> Result<Answer, StoreError> {
    Ok(match asked {
        TrustQuery::Vendors => Answer::Trust(fat::query::vendors_trust(rows)?),
        TrustQuery::WhatIf(asked) => Answer::WhatIf(fat::what_if::answer(rows, asked)?.map(Box::new)),
        TrustQuery::Selections(places) => Answer::Selections(fat::query::selections(rows, places)?),
    })
}

fn selections_before_level_7(
    rows: &impl Read,
    places: &[CopyPlace],
) -> Result<Vec<Vec<Selection>>, StoreError> {
    let mut selections = fat::query::selections(rows, places)?;
    selections.iter_mut().flatten().for_each(Selection::downgrade);
    Ok(selections)
}

fn usage(rows: &impl Read, buckets: &[BucketId]) -> Result<Vec<BucketUsageRow>, StoreError> {
    let of = |bucket: &BucketId| {
        let row = rows.row(Column::Buckets, &keys::bucket_usage(*bucket))?;
        Ok(row.unwrap_or_default())
    };
    buckets.iter().take(LIST_PAGE_KEYS_MAX).map(of).collect()
}

fn users_named(rows: &impl Read, names: &[String]) -> Result<Vec<bool>, StoreError> {
    let is_known = |name: &String| Ok(rows.get(Column::Users, &keys::user_by_name(name))?.is_some());
    names.iter().take(LIST_PAGE_KEYS_MAX).map(is_known).collect()
}

fn users(rows: &impl Read) -> Result<Vec<UserRow>, StoreError> {
    let found = rows.rows(Column::Users, &KeyRange::prefix(b"i"), usize::MAX)?;
    Ok(found.into_iter().map(|(_, row)| row).collect())
}

fn access_keys(rows: &impl Read) -> Result<Vec<(String, UserId)>, StoreError> {
    let found: Vec<(Bytes, AccessKeyRow)> = rows.rows(Column::Users, &KeyRange::prefix(b"k"), usize::MAX)?;
    let named = found
        .into_iter()
        .map(|(key, row)| Ok((text(&key, 1)?.to_owned(), row.user)));
    named.collect()
}

/// The text in a row's key from byte `at` on.
fn text(key: &[u8], at: usize) -> Result<&str, StoreError> {
    key.get(at..)
        .and_then(|text| std::str::from_utf8(text).ok())
        .ok_or_else(|| StoreError::Inconsistent("a key is not UTF-8".to_owned()))
}
