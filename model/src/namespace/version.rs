//! Looks up the versions of a key (the current one, a named one or the newest) and checks preconditions
//! against them. The code that adds and deletes versions is in [`super::successor`] and [`super::delete`].
//!
//! A key's versions and delete markers are stored as rows, newest first. The newest is current unless it is a
//! delete marker. At most one of them is `null`, and the key's last row either holds it or points to it. In
//! an unversioned bucket that row is the key's only one, and each new version overwrites it. Any version can
//! therefore be found by reading one or two rows, however many versions there are.

use crate::ids::{BucketId, VersionId, VersionName};
use crate::namespace::import::index;
use crate::namespace::keys::{self, VersionKey};
use crate::namespace::lifecycle::schedule;
use crate::namespace::request::{Conditions, EtagMatch, ObservedVersion};
use crate::namespace::rows::{BucketRow, LiveRow, NullRow, VersionEntry, VersionRow};
use crate::rejection::{self, Rejection};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError, decode_row};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use std::ops::{Bound, ControlFlow};

/// Returns the live row of a key.
pub fn live(rows: &dyn Read, bucket: BucketId, key: &str) -> Result<Option<LiveRow>, StoreError> {
    rows.row(Column::Live, &keys::live(bucket, key))
}

/// Returns the only version of a key in a bucket that never had versioning enabled.
///
/// # Errors
/// Fails if the store fails or the key's rows are inconsistent.
pub fn only(rows: &dyn Read, bucket: BucketId, key: &str) -> Result<Option<Box<VersionRow>>, StoreError> {
    match null_row(rows, bucket, key)? {
        None => Ok(None),
        Some(NullRow::Here(version)) => Ok(Some(version)),
        Some(NullRow::At(version)) => Err(StoreError::Inconsistent(format!(
            "{bucket} is unversioned, but {version} is one of several versions of a key"
        ))),
    }
}

/// Returns the version that a live row points to.
///
/// # Errors
/// Fails if the store fails or the version is missing.
pub fn current(
    rows: &dyn Read,
    bucket: BucketId,
    key: &str,
    live: &LiveRow,
) -> Result<VersionRow, StoreError> {
    let found = if live.label.is_null() {
        null(rows, bucket, key)?
    } else {
        entry(rows, bucket, key, live.version)?
    };
    match found {
        Some(VersionEntry::Object(version)) if version.version == live.version => Ok(*version),
        _ => Err(StoreError::Inconsistent(format!(
            "{bucket} has no version {}",
            live.version
        ))),
    }
}

/// Returns the version or delete marker with this id, even if clients see it as `null`.
pub fn of_id(
    rows: &dyn Read,
    bucket: BucketId,
    key: &str,
    version: VersionId,
) -> Result<Option<VersionEntry>, StoreError> {
    match entry(rows, bucket, key, version)? {
        Some(entry) => Ok(Some(entry)),
        None => Ok(null(rows, bucket, key)?.filter(|null| null.version() == version)),
    }
}

/// Returns the version or delete marker that is stored under this id. Does not check the key's `null` row.
fn entry(
    rows: &dyn Read,
    bucket: BucketId,
    key: &str,
    version: VersionId,
) -> Result<Option<VersionEntry>, StoreError> {
    rows.row(Column::Versions, &keys::version(bucket, key, version))
}

/// Returns the version or delete marker that clients know by this name.
pub fn named(
    rows: &dyn Read,
    bucket: BucketId,
    key: &str,
    name: VersionName,
) -> Result<Option<VersionEntry>, StoreError> {
    let lookup_id = match name {
        VersionName::Null => return null(rows, bucket, key),
        VersionName::Imported(id) => id.lookup_id(),
        VersionName::Id(version) => match entry(rows, bucket, key, version)? {
            Some(entry) => return Ok((!entry.is_null()).then_some(entry)),
            None => version,
        },
    };
    match index::resolve(rows, bucket, key, lookup_id)? {
        Some(version) => entry(rows, bucket, key, version),
        None => Ok(None),
    }
}

/// Returns the version that a command is about to change in place: the named one, or else the current one.
///
/// # Errors
/// Returns `NoSuchKey` if there is no current version, `NoSuchVersion` if the named version does not exist,
/// `DeleteMarker` if it is a delete marker, and `StaleSettings` if it differs from the version that the
/// gateway saw.
pub fn for_update(
    rows: &dyn Read,
    bucket: BucketId,
    key: &str,
    name: Option<VersionName>,
    seen: Option<&ObservedVersion>,
) -> Result<VersionRow, TransitionError> {
    let found = match name {
        None => {
            let live = live(rows, bucket, key)?.ok_or(Rejection::NoSuchKey)?;
            current(rows, bucket, key, &live)?
        }
        Some(name) => match named(rows, bucket, key, name)? {
            Some(VersionEntry::Object(version)) => *version,
            Some(VersionEntry::DeleteMarker(_)) => return Err(Rejection::DeleteMarker.into()),
            None => return Err(Rejection::NoSuchVersion.into()),
        },
    };
    let is_unchanged =
        |seen: &ObservedVersion| seen.version == found.version && seen.tags == found.metadata.tags;
    if !seen.is_none_or(is_unchanged) {
        return Err(Rejection::StaleSettings.into());
    }
    Ok(found)
}

/// Returns the last row of a key, which holds its `null` version or points to its `null` version or delete
/// marker.
pub fn null_row(rows: &dyn Read, bucket: BucketId, key: &str) -> Result<Option<NullRow>, StoreError> {
    rows.row(Column::Versions, &keys::null_version(bucket, key))
}

/// Returns the key's `null` version or delete marker.
pub fn null(rows: &dyn Read, bucket: BucketId, key: &str) -> Result<Option<VersionEntry>, StoreError> {
    match null_row(rows, bucket, key)? {
        None => Ok(None),
        Some(NullRow::Here(version)) => Ok(Some(VersionEntry::Object(version))),
        Some(NullRow::At(version)) => entry(rows, bucket, key, version)?
            .ok_or_else(|| StoreError::Inconsistent(format!("{bucket} has no null version {version}")))
            .map(Some),
    }
}

/// Overwrites an existing version with its changed row.
pub fn overwrite(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
    row: VersionRow,
) -> Result<(), StoreError> {
    schedule::version_changed(step, bucket, key, &row)?;
    let is_last = row.label.is_null() && matches!(null_row(step, bucket, key)?, Some(NullRow::Here(_)));
    let (id, row) = (row.version, Box::new(row));
    if is_last {
        let row_key = keys::null_version(bucket, key);
        step.put(Column::Versions, row_key, &NullRow::Here(row));
    } else {
        let row_key = keys::version(bucket, key, id);
        step.put(Column::Versions, row_key, &VersionEntry::Object(row));
    }
    Ok(())
}

/// Overwrites a version whose metadata a client has changed, and returns the reply for that client.
pub(crate) fn save_change(
    step: &mut Step<'_>,
    bucket: &BucketRow,
    key: &str,
    row: VersionRow,
) -> Result<Reply, TransitionError> {
    let (version, name) = (row.version, bucket.versioning.visible_name(row.name()));
    overwrite(step, bucket.bucket, key, row)?;
    Ok(Reply::Changed { version, name })
}

/// Deletes the rows of an existing version or delete marker.
pub fn remove(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
    removed: &VersionEntry,
) -> Result<(), StoreError> {
    let is_last = removed.is_null() && matches!(null_row(step, bucket, key)?, Some(NullRow::Here(_)));
    if !is_last {
        step.delete(Column::Versions, keys::version(bucket, key, removed.version()));
    }
    if let VersionName::Imported(id) = removed.name() {
        index::remove(step, bucket, key, id);
    }
    if removed.is_null() {
        step.delete(Column::Versions, keys::null_version(bucket, key));
    }
    Ok(())
}

/// Returns the newest version or delete marker of a key. If `older_than` is given, only older entries are
/// considered.
pub fn newest(
    rows: &dyn Read,
    bucket: BucketId,
    key: &str,
    older_than: Option<VersionId>,
) -> Result<Option<VersionEntry>, StoreError> {
    let start = match older_than {
        Some(older_than) => Bound::Excluded(keys::version(bucket, key, older_than)),
        None => Bound::Included(Bytes::from(keys::versions(bucket, key))),
    };
    let range = KeyRange {
        start,
        end: Bound::Included(keys::null_version(bucket, key)),
    };
    let mut found = None;
    scan(rows, &range, |_, entry| {
        found = Some(entry);
        Ok(ControlFlow::Break(()))
    })?;
    Ok(found)
}

/// Visits the versions and delete markers of `range` in order until `visit` breaks. Rows that only point to a
/// `null` version are skipped.
pub fn scan(
    rows: &dyn Read,
    range: &KeyRange,
    mut visit: impl FnMut(VersionKey, VersionEntry) -> Result<ControlFlow<()>, StoreError>,
) -> Result<(), StoreError> {
    rows.try_scan(Column::Versions, range, |key, value| match decode(key, value)? {
        Some((key, entry)) => visit(key, entry),
        None => Ok(ControlFlow::Continue(())),
    })
}

/// Decodes a row of `Column::Versions`. Returns `None` if it only points to a `null` version.
pub(crate) fn decode(key: &[u8], value: &[u8]) -> Result<Option<(VersionKey, VersionEntry)>, StoreError> {
    let key = keys::parse_version(key)
        .ok_or_else(|| StoreError::Inconsistent("a version's row key is malformed".to_owned()))?;
    if key.version.is_some() {
        return Ok(Some((key, decode_row(Column::Versions, value)?)));
    }
    Ok(match decode_row(Column::Versions, value)? {
        NullRow::Here(version) => Some((key, VersionEntry::Object(version))),
        NullRow::At(_) => None,
    })
}

/// Checks S3 preconditions against the current version. A key whose newest entry is a delete marker has no
/// current version.
///
/// # Errors
/// Returns `NoSuchKey` if a match is required and the key does not exist, `PreconditionFailed` if a condition
/// fails otherwise, and `Invalid` if the cluster's format `level` does not support the condition.
pub fn check_conditions(
    level: u32,
    live: Option<&LiveRow>,
    conditions: &Conditions,
) -> Result<(), Rejection> {
    rejection::check_level(level, conditions.level())?;
    match (&conditions.if_match, live) {
        (Some(condition), Some(live)) if !matches(condition, live) => {
            return Err(Rejection::PreconditionFailed);
        }
        (Some(EtagMatch::Like(attributes)), None) if !attributes.exists => {}
        (Some(_), None) => return Err(Rejection::NoSuchKey),
        _ => {}
    }
    match (&conditions.if_none_match, live) {
        (Some(excluded), Some(live)) if matches(excluded, live) => Err(Rejection::PreconditionFailed),
        _ => Ok(()),
    }
}

fn matches(condition: &EtagMatch, live: &LiveRow) -> bool {
    let has_one = |etags: &Vec<String>| etags.contains(&live.etag.to_string());
    match condition {
        EtagMatch::Any => true,
        EtagMatch::OneOf(etags) => has_one(etags),
        EtagMatch::Like(attributes) => {
            attributes.etags.as_ref().is_none_or(has_one)
                && attributes.bytes.is_none_or(|bytes| bytes == live.bytes)
                && attributes
                    .modified_seconds
                    .is_none_or(|seconds| seconds == live.modified.0 / 1000)
        }
    }
}
