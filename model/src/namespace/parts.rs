//! Looks up the parts of a multipart object, singly or a page at a time.

use crate::checksum::Etag;
use crate::fat;
use crate::ids::ManifestId;
use crate::limits::LIST_PAGE_KEYS_MAX;
use crate::namespace::keys;
use crate::namespace::lookup::LocatedPart;
use crate::namespace::rows::{Content, ManifestParts, ManifestRow, ObjectPart, VersionRow};
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError};
use std::ops::Bound;

/// Returns the part with this number, or `None` if it does not exist. An object that is not a multipart
/// object is its own part 1.
///
/// # Errors
/// Fails if the store fails or a part that the manifest counts is missing.
pub fn one(rows: &dyn Read, version: &VersionRow, number: u32) -> Result<Option<LocatedPart>, StoreError> {
    if number == 0 {
        return Ok(None);
    }
    let Content::Manifest(manifest) = &version.content else {
        let whole = ObjectPart {
            offset: 0,
            bytes: version.bytes,
            checksum: None,
        };
        // An upload with a single empty part has no manifest.
        let of = matches!(
            (&version.content, version.etag),
            (Content::Empty, Etag::Multipart(..))
        )
        .then_some(1);
        return Ok((number == 1).then_some(LocatedPart { part: whole, of }));
    };
    let row: Option<ManifestRow> = rows.row(Column::Manifests, &keys::manifest(*manifest))?;
    let count = row.map_or(0, |row| row.parts);
    if number > count {
        return Ok(None);
    }
    let (first, found) = row_containing(rows, *manifest, number)?;
    let part = found.parts.into_iter().nth((number - first) as usize);
    let part = part.ok_or_else(|| StoreError::Inconsistent(format!("{manifest} has no part {number}")))?;
    Ok(Some(LocatedPart {
        part,
        of: Some(count),
    }))
}

/// Returns the parts of a manifest after number `after`, and the total number of parts. Returns at most
/// `limit` parts, capped at `limits::LIST_PAGE_KEYS_MAX`. If the manifest has been deleted, returns no parts
/// and a total of 0.
///
/// # Errors
/// Fails if the store fails or a part that the manifest counts is missing.
pub fn page(
    rows: &dyn Read,
    manifest: ManifestId,
    after: u32,
    limit: usize,
) -> Result<(Vec<ObjectPart>, u32), StoreError> {
    let row: Option<ManifestRow> = rows.row(Column::Manifests, &keys::manifest(manifest))?;
    let count = row.filter(|row| row.references > 0).map_or(0, |row| row.parts);
    let limit = limit
        .min(LIST_PAGE_KEYS_MAX)
        .min(count.saturating_sub(after) as usize);
    let mut found = Vec::with_capacity(limit);
    let mut next = after.saturating_add(1);
    while found.len() < limit {
        let (first, row) = row_containing(rows, manifest, next)?;
        let skipped = (next - first) as usize;
        let before = found.len();
        found.extend(row.parts.into_iter().skip(skipped).take(limit - before));
        if found.len() == before {
            return Err(StoreError::Inconsistent(format!("{manifest} has no part {next}")));
        }
        next += u32::try_from(found.len() - before).unwrap_or(u32::MAX);
    }
    Ok((found, count))
}

/// Returns the row that contains part `number`, together with the number of its first part.
fn row_containing(
    rows: &dyn Read,
    manifest: ManifestId,
    number: u32,
) -> Result<(u32, ManifestParts), StoreError> {
    let range = KeyRange {
        start: Bound::Included(keys::manifest_parts(manifest, 0)),
        end: Bound::Included(keys::manifest_parts(manifest, number)),
    };
    let found = rows.last_row(Column::Manifests, &range)?;
    let numbered = found.and_then(|(key, row)| Some((fat::keys::tail::<4>(&key)?, row)));
    let (first, row) =
        numbered.ok_or_else(|| StoreError::Inconsistent(format!("{manifest} has no part {number}")))?;
    Ok((u32::from_be_bytes(first), row))
}
