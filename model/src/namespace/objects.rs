//! Finds object versions by scanning all buckets: those that a given user stored, or those that have lost or
//! unreadable chunks.

use crate::fat;
use crate::fat::offline::Offline;
use crate::fat::query::scan_rows;
use crate::fat::rows::{Health, StoredChunk};
use crate::fat::written_off::OfflineHolders;
use crate::ids::{UserId, VersionId};
use crate::limits::LIST_SCAN_ROWS_MAX;
use crate::namespace::keys::{self, VersionKey};
use crate::namespace::lookup::UserObjectsCursor;
use crate::namespace::rows::{
    BlobStorage, BucketRow, Content, Extent, ManifestPage, VersionEntry, VersionRow,
};
use crate::namespace::{bucket, version};
use crate::step::ReadRows;
use crate::store::{Column, Direction, KeyRange, Read, StoreError, after_prefix, stop_if};
use serde::{Deserialize, Serialize};
use std::ops::{Bound, ControlFlow};

/// The (bucket name, key, version) of each match, and the cursor for the next page.
pub type ObjectsPage = (Vec<(String, String, VersionRow)>, Option<UserObjectsCursor>);

/// Returns the versions that `user` stored, including noncurrent ones, ordered by bucket name. Examines at
/// most `limit` versions and delete markers, capped at `limits::LIST_SCAN_ROWS_MAX`. Each bucket also counts
/// as one.
pub fn of_user(
    rows: &dyn Read,
    user: UserId,
    after: Option<&UserObjectsCursor>,
    limit: usize,
) -> Result<ObjectsPage, StoreError> {
    walk(rows, after, limit, |version, _| Ok(version.creator == user))
}

/// A version of an object that cannot be read in full.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadableObject {
    pub bucket: String,
    pub key: String,
    /// The version's row, without inline data.
    pub version: VersionRow,
    /// Whether one of its chunks has no good copy left. It is false while one of its holders is merely offline,
    /// or while its copies are being searched for after a restore.
    pub is_lost: bool,
}

/// Returns the versions that have a chunk whose copies are all lost or offline, in the same order as [`of_user`]. Each extent of a
/// multipart object and each chunk that is read counts against `limit`.
pub fn unreadable(
    rows: &dyn Read,
    after: Option<&UserObjectsCursor>,
    limit: usize,
) -> Result<(Vec<UnreadableObject>, Option<UserObjectsCursor>), StoreError> {
    let offline = Offline::read(rows)?;
    let has_lost = is_any_lost(rows, &fat::keys::unhealthy_of(Health::Lost))?;
    if offline.is_empty() && !has_lost {
        return Ok((Vec::new(), None));
    }
    let holders = OfflineHolders::read(rows)?;
    let mut are_lost = Vec::new();
    let (found, next) = walk(rows, after, limit, |version, left| {
        let is_lost = has_lost && any_extents(rows, version, left, |extents, _| any_lost(rows, extents))?;
        let is_offline = |extents: &[Extent], left: &mut usize| {
            any_chunk(rows, extents, left, |chunk| offline.is_unreadable(&chunk.row))
        };
        let is_match = is_lost || (!offline.is_empty() && any_extents(rows, version, left, is_offline)?);
        let is_final = is_lost && !may_return(rows, version, &holders, left)?;
        are_lost.extend(is_match.then_some(is_final));
        Ok(is_match)
    })?;
    let found = found.into_iter().zip(are_lost);
    let is_searching = fat::restore::is_searching(rows)?;
    let objects = found.map(|((bucket, key, version), is_lost)| UnreadableObject {
        bucket,
        key,
        version,
        is_lost: is_lost && !is_searching,
    });
    Ok((objects.collect(), next))
}

/// Whether one of the `holders` may have a copy of a chunk of `version`.
pub(crate) fn may_return(
    rows: &dyn Read,
    version: &VersionRow,
    holders: &OfflineHolders,
    left: &mut usize,
) -> Result<bool, StoreError> {
    any_extents(rows, version, left, |extents, left| {
        any_chunk(rows, extents, left, |chunk| holders.may_hold(&chunk.row))
    })
}

/// Whether `version` needs a lost chunk that no offered copies can restore. Unlike the listings, this ignores the
/// chunks of a shared blob that are outside the version's range.
pub(crate) fn is_beyond_repair(rows: &dyn Read, version: &VersionRow) -> Result<bool, StoreError> {
    let is_gone = |chunk: &StoredChunk| {
        chunk.health == Health::Lost && fat::salvage::offered_layouts(&chunk.row, &chunk.salvage).is_empty()
    };
    any_extents(rows, version, &mut 0, |extents, left| {
        for extent in extents.chunks(1) {
            if any_lost(rows, extent)? && any_chunk(rows, extent, left, is_gone)? {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

/// Returns whether `test` holds for any page of the extents of `version`. The number of manifest extents read
/// is subtracted from `left`.
pub(crate) fn any_extents(
    rows: &dyn Read,
    version: &VersionRow,
    left: &mut usize,
    test: impl Fn(&[Extent], &mut usize) -> Result<bool, StoreError>,
) -> Result<bool, StoreError> {
    let Content::Manifest(manifest) = &version.content else {
        return test(version.content.extent().map_or(&[], std::slice::from_ref), left);
    };
    let mut holds = false;
    let range = KeyRange::prefix(&keys::manifest_pages(*manifest));
    scan_rows(rows, Column::Manifests, &range, |_, page: ManifestPage| {
        *left = left.saturating_sub(page.extents.len());
        holds = test(&page.extents, left)?;
        Ok(stop_if(holds))
    })?;
    Ok(holds)
}

/// Returns whether any of the extents covers a chunk for which `test` holds.
pub(crate) fn any_chunk(
    rows: &dyn Read,
    extents: &[Extent],
    left: &mut usize,
    test: impl Fn(&StoredChunk) -> bool,
) -> Result<bool, StoreError> {
    for place in extents.iter().flat_map(Extent::chunks) {
        *left = left.saturating_sub(1);
        if fat::chunks::get(rows, place)?.as_ref().is_some_and(&test) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether the blob of any of the extents has a lost chunk.
fn any_lost(rows: &dyn Read, extents: &[Extent]) -> Result<bool, StoreError> {
    for extent in extents {
        if extent.storage == BlobStorage::Inline {
            continue;
        }
        let lost = fat::keys::unhealthy_of(Health::Lost);
        if is_any_lost(rows, &[lost.as_ref(), extent.blob.to_bytes().as_slice()].concat())? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_any_lost(rows: &dyn Read, prefix: &[u8]) -> Result<bool, StoreError> {
    rows.has_rows(Column::Blobs, &KeyRange::prefix(prefix))
}

/// Returns the versions that `filter` accepts. The filter may charge additional rows to the remaining budget.
fn walk(
    rows: &dyn Read,
    after: Option<&UserObjectsCursor>,
    limit: usize,
    mut filter: impl FnMut(&VersionRow, &mut usize) -> Result<bool, StoreError>,
) -> Result<ObjectsPage, StoreError> {
    let mut left = limit.clamp(1, LIST_SCAN_ROWS_MAX);
    let mut found = Vec::new();
    let mut name = after.map_or_else(String::new, |(bucket, _)| bucket.clone());
    let mut within = after.and_then(|(_, within)| within.clone());
    let mut resumed = after.map(|(bucket, _)| bucket.clone());
    loop {
        let Some(bucket) = bucket_from(rows, &name)? else {
            return Ok((found, None));
        };
        if resumed.take().is_some_and(|resumed| resumed != bucket.name) {
            within = None;
        }
        if let Some(last) = walk_bucket(rows, &bucket, within.take(), (&mut left, &mut found), &mut filter)? {
            return Ok((found, Some((bucket.name, last))));
        }
        // Appending a NUL gives the next name in byte order.
        name = bucket.name + "\0";
        left = left.saturating_sub(1);
        if left == 0 {
            return Ok((found, Some((name, None))));
        }
    }
}

/// Returns the first bucket whose name is greater than or equal to `name`.
fn bucket_from(rows: &dyn Read, name: &str) -> Result<Option<BucketRow>, StoreError> {
    let range = KeyRange {
        start: Bound::Included(keys::bucket_by_name(name)),
        end: after_prefix(b"n").map_or(Bound::Unbounded, Bound::Excluded),
    };
    let first = rows
        .raw_rows(Column::Buckets, &range, Direction::Forward, 1)?
        .pop();
    first.map(|(_, id)| bucket::by_index(rows, &id)).transpose()
}

/// Adds the versions in `bucket` that `filter` accepts, examining at most `left` rows. If more rows may
/// remain, returns `Some` with the last version examined, or `Some(None)` if none was examined.
fn walk_bucket(
    rows: &dyn Read,
    bucket: &BucketRow,
    after: Option<(String, VersionId)>,
    (left, found): (&mut usize, &mut Vec<(String, String, VersionRow)>),
    mut filter: impl FnMut(&VersionRow, &mut usize) -> Result<bool, StoreError>,
) -> Result<Option<Option<(String, VersionId)>>, StoreError> {
    let mut range = KeyRange::prefix(&bucket.bucket.0.to_be_bytes());
    if let Some((key, version)) = &after {
        range = range.from(Bound::Excluded(keys::version(bucket.bucket, key, *version)));
    }
    let mut last = after;
    let mut more = false;
    version::scan(rows, &range, |VersionKey { key, .. }, entry| {
        // A `null` version can be stored after all other versions instead of under its id, so the range may
        // include it again.
        let is_after = |(last_key, last): &(String, _)| *last_key == key && *last == entry.version();
        if last.as_ref().is_some_and(is_after) {
            return Ok(ControlFlow::Continue(()));
        }
        if *left == 0 {
            more = true;
            return Ok(ControlFlow::Break(()));
        }
        *left -= 1;
        last = Some((key.clone(), entry.version()));
        if let VersionEntry::Object(version) = entry
            && filter(&version, left)?
        {
            found.push((bucket.name.clone(), key, version.without_bytes()));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(more.then_some(last))
}
