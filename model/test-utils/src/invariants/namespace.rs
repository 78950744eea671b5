//! Invariants between the namespace's rows, which must hold after every command: reference counts match the
//! actual references, totals are exact, and everything that is stored has an owner.

use super::ensure;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use ullage_model::fat;
use ullage_model::fat::rows::{CopyState, GarbageEntry, InlineRow, StoredChunk};
use ullage_model::ids::{BlobId, BucketId, ManifestId, SessionId, UploadId, UserId, VersionName};
use ullage_model::limits::BUCKET_DOCUMENT_BYTES_MAX;
use ullage_model::namespace::import;
use ullage_model::namespace::keys::{self, VersionKey};
use ullage_model::namespace::recovery::staging;
use ullage_model::namespace::rows::{
    BlobOwner, BlobRow, BlobStorage, BucketDocumentKind, BucketDocumentRow, BucketRow, BucketUsageRow,
    Content, Extent, LiveRow, ManifestPage, ManifestParts, ManifestRow, NullRow, PartRow, UploadRow,
    UploadState, VersionEntry, VersionRow, Versioning,
};
use ullage_model::namespace::{blob, bucket, version};
use ullage_model::step::{ReadRows, decode_row};
use ullage_model::store::{Column, Direction, KeyRange, Read, StoreError};

/// Checks the whole namespace. It reads every row, so it is for tests and the simulator.
///
/// # Errors
/// Returns [`StoreError::Inconsistent`] with the violated invariant, or the error of the store.
pub(super) fn check(rows: &dyn Read) -> Result<(), StoreError> {
    let mut checker = NamespaceCheck::default();
    checker.garbage_queue(rows)?;
    checker.objects(rows)?;
    checker.uploads(rows)?;
    checker.manifests(rows)?;
    checker.blobs(rows)?;
    checker.usage(rows)?;
    checker.inlined(rows)?;
    checker.chunks(rows)
}

/// The entities and references that the check has found so far.
#[derive(Default)]
struct NamespaceCheck {
    /// The blobs, manifests and uploads in the garbage queue.
    garbage_blobs: BTreeSet<BlobId>,
    garbage_manifests: BTreeSet<ManifestId>,
    garbage_uploads: BTreeSet<UploadId>,
    /// The usage of each bucket, recomputed from its rows.
    usage: BTreeMap<BucketId, BucketUsageRow>,
    /// References to manifests by versions, and manifests that uploads are building.
    manifest_references: BTreeMap<ManifestId, u32>,
    building_manifests: BTreeMap<ManifestId, UploadId>,
    /// References to shared blobs by parts and extents.
    blob_references: BTreeMap<BlobId, u32>,
    /// Inlined blobs and their plaintext bytes.
    inlined: BTreeMap<BlobId, u64>,
    /// Plaintext bytes stored directly in version rows.
    in_row_bytes: u64,
    /// The blobs that own chunk rows, with their numbers of chunks.
    owned: BTreeMap<BlobId, u32>,
}

/// Calls `visit` with each row whose key starts with `prefix`.
fn each(
    rows: &dyn Read,
    column: Column,
    prefix: &[u8],
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut result = Ok(());
    rows.scan(
        column,
        &KeyRange::prefix(prefix),
        Direction::Forward,
        &mut |key, value| {
            result = visit(key, value);
            if result.is_ok() {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        },
    )?;
    result
}

/// Reads the big-endian `u64` at offset `at` in `key`.
fn number(key: &[u8], at: usize) -> Result<u64, StoreError> {
    key.get(at..at + 8)
        .and_then(|bytes| bytes.try_into().ok())
        .map(u64::from_be_bytes)
        .ok_or_else(|| {
            StoreError::Inconsistent(format!(
                "a key of {} bytes is too short for a number at offset {at}",
                key.len()
            ))
        })
}

impl NamespaceCheck {
    fn garbage_queue(&mut self, rows: &dyn Read) -> Result<(), StoreError> {
        each(rows, Column::GarbageQueue, &[], |_, value| {
            let (new, what) = match decode_row(Column::GarbageQueue, value)? {
                GarbageEntry::Blob { blob, .. } => (self.garbage_blobs.insert(blob), blob.to_string()),
                GarbageEntry::Revived { .. } => return Ok(()),
                GarbageEntry::Manifest { manifest, .. } => {
                    (self.garbage_manifests.insert(manifest), manifest.to_string())
                }
                GarbageEntry::Upload { upload, .. } => {
                    (self.garbage_uploads.insert(upload), upload.to_string())
                }
            };
            ensure(new, || format!("{what} is in the garbage queue twice"))
        })
    }

    /// Checks that the newest version of each key is live unless a delete marker is newer, that at most one
    /// version is `null`, and that a row points to the `null` version if it is not the live one.
    fn objects(&mut self, rows: &dyn Read) -> Result<(), StoreError> {
        let mut versioning = BTreeMap::new();
        each(rows, Column::Buckets, b"i", |_, value| {
            let row: BucketRow = decode_row(Column::Buckets, value)?;
            versioning.insert(row.bucket, row.versioning);
            Ok(())
        })?;
        // The expected live rows, and the expected rows that point to null versions, by row key.
        let mut live = BTreeMap::new();
        let mut imported = BTreeMap::new();
        let mut nulls = BTreeMap::new();
        let mut last: Option<(BucketId, String)> = None;
        let mut null_seen = false;
        version::scan(rows, &KeyRange::all(), |key, entry| {
            let VersionKey { bucket, key, version } = key;
            let is_last = version.is_none();
            let in_place = if is_last {
                entry.is_null()
            } else {
                version == Some(entry.version())
            };
            ensure(in_place, || {
                format!("{bucket}/{key}: a version is stored under the wrong key")
            })?;
            let is_newest = last.as_ref() != Some(&(bucket, key.clone()));
            let is_live = is_newest && matches!(entry, VersionEntry::Object(_));
            null_seen = !is_newest && null_seen;
            ensure(!(null_seen && entry.is_null()), || {
                format!("{bucket}/{key} has two null versions")
            })?;
            null_seen |= entry.is_null();
            let unversioned = versioning.get(&bucket) == Some(&Versioning::Off);
            ensure(!unversioned || is_live && is_last, || {
                format!("{bucket}/{key} has versions, but its bucket is unversioned")
            })?;
            if entry.is_null() && !is_last {
                nulls.insert(keys::null_version(bucket, &key), entry.version());
            }
            if let VersionName::Imported(id) = entry.name() {
                imported.insert(
                    import::keys::version(bucket, &key, id.lookup_id()),
                    entry.version(),
                );
            }
            let usage = self.usage.entry(bucket).or_default();
            match &entry {
                VersionEntry::Object(row) => {
                    usage.versions += 1;
                    usage.bytes += row.bytes;
                    if is_live {
                        usage.objects += 1;
                        live.insert(keys::live(bucket, &key), LiveRow::from(&**row));
                    }
                    self.content(rows, row)?;
                }
                VersionEntry::DeleteMarker(_) => usage.delete_markers += 1,
            }
            last = Some((bucket, key));
            Ok(ControlFlow::Continue(()))
        })?;
        each(rows, Column::Uploads, import::keys::VERSIONS, |key, value| {
            ensure(
                imported.remove(key) == Some(decode_row(Column::Uploads, value)?),
                || "an imported version ID points to the wrong version".to_owned(),
            )
        })?;
        ensure(imported.is_empty(), || {
            "an imported version ID is not in the index".to_owned()
        })?;
        each(rows, Column::Live, &[], |key, value| {
            let row: LiveRow = decode_row(Column::Live, value)?;
            ensure(live.remove(key) == Some(row), || {
                "a live row is not the newest version of its key".to_owned()
            })
        })?;
        ensure(live.is_empty(), || "a current version has no live row".to_owned())?;
        each(rows, Column::Versions, &[], |key, value| {
            if keys::parse_version(key).is_none_or(|key| key.version.is_some()) {
                return Ok(());
            }
            match decode_row(Column::Versions, value)? {
                NullRow::Here(_) => Ok(()),
                NullRow::At(id) => ensure(nulls.remove(key) == Some(id), || {
                    "a row points to a null version that does not exist".to_owned()
                }),
            }
        })?;
        ensure(nulls.is_empty(), || "no row points to a null version".to_owned())
    }

    fn content(&mut self, rows: &dyn Read, version: &VersionRow) -> Result<(), StoreError> {
        let bytes = match &version.content {
            Content::Empty => 0,
            Content::Single(extent) => {
                match extent.storage {
                    BlobStorage::Inline => self.inline(extent.blob, extent.blob_bytes)?,
                    BlobStorage::Chunks(chunks) => self.own(extent.blob, chunks)?,
                }
                extent.bytes
            }
            Content::Manifest(manifest) => {
                *self.manifest_references.entry(*manifest).or_default() += 1;
                let row: Option<ManifestRow> = rows.row(Column::Manifests, &keys::manifest(*manifest))?;
                row.map_or(0, |row| row.bytes)
            }
            Content::Shared(extent) => {
                self.refer(extent);
                extent.bytes
            }
            Content::Held(extent, sealed) => {
                self.in_row_bytes += extent.bytes;
                let is_whole = sealed.len() as u64 == ullage_model::units::stored_bytes(extent.blob_bytes);
                ensure(is_whole && extent.bytes == extent.blob_bytes, || {
                    format!(
                        "the inline data of version {} has the wrong length",
                        version.version
                    )
                })?;
                extent.bytes
            }
        };
        ensure(bytes == version.bytes, || {
            format!(
                "the size of version {} does not match its content",
                version.version
            )
        })
    }

    fn inline(&mut self, blob: BlobId, bytes: u64) -> Result<(), StoreError> {
        let twice = self.inlined.insert(blob, bytes);
        ensure(twice.is_none(), || format!("{blob} has two owners"))
    }

    fn own(&mut self, blob: BlobId, chunks: u32) -> Result<(), StoreError> {
        let twice = self.owned.insert(blob, chunks);
        ensure(twice.is_none(), || format!("{blob} has two owners"))
    }

    fn uploads(&mut self, rows: &dyn Read) -> Result<(), StoreError> {
        let mut index = BTreeSet::new();
        let mut open = BTreeMap::new();
        each(rows, Column::Uploads, b"u", |key, value| {
            let row: UploadRow = decode_row(Column::Uploads, value)?;
            ensure(*key == *keys::upload(row.upload), || {
                format!("{} is stored under the wrong key", row.upload)
            })?;
            if let UploadState::Completed { at, .. } = row.state {
                index.insert(keys::completed_upload(at, row.upload));
                return Ok(());
            }
            if let UploadState::Completing { manifest } = row.state {
                self.building_manifests.insert(manifest, row.upload);
            }
            open.insert(row.upload, (u64::from(row.extents_beyond), row.part_bytes));
            index.insert(keys::upload_in_bucket(row.bucket, &row.key, row.upload));
            let usage = self.usage.entry(row.bucket).or_default();
            usage.uploads += 1;
            usage.part_bytes += row.part_bytes;
            Ok(())
        })?;
        for prefix in [b"b", b"d"] {
            each(rows, Column::Uploads, prefix, |key, _| {
                ensure(index.remove(key), || {
                    "an entry in the upload index has no matching upload".to_owned()
                })
            })?;
        }
        ensure(index.is_empty(), || {
            "an upload is missing from the upload index".to_owned()
        })?;
        let mut sums: BTreeMap<UploadId, (u64, u64)> = BTreeMap::new();
        each(rows, Column::Uploads, b"p", |key, value| {
            let upload = UploadId(number(key, 1)?);
            ensure(
                open.contains_key(&upload) || self.garbage_uploads.contains(&upload),
                || format!("{upload} has a part, but is neither open nor in the garbage queue"),
            )?;
            let part: PartRow = decode_row(Column::Uploads, value)?;
            part.extents.iter().for_each(|extent| self.refer(extent));
            let (extents_beyond, bytes) = sums.entry(upload).or_default();
            *extents_beyond += part.extents.len().saturating_sub(1) as u64;
            *bytes += part.bytes();
            Ok(())
        })?;
        for (upload, counted) in open {
            let found = sums.remove(&upload).unwrap_or_default();
            ensure(counted == found, || {
                format!("{upload} records (additional extents, bytes) as {counted:?}, but has {found:?}")
            })?;
        }
        Ok(())
    }

    fn refer(&mut self, extent: &Extent) {
        *self.blob_references.entry(extent.blob).or_default() += 1;
    }

    /// Returns the number of parts and bytes of each manifest, and checks that the parts are contiguous.
    fn parts_of_manifests(rows: &dyn Read) -> Result<BTreeMap<ManifestId, (u32, u64)>, StoreError> {
        let mut found: BTreeMap<ManifestId, (u32, u64)> = BTreeMap::new();
        each(rows, Column::Manifests, b"n", |key, value| {
            let manifest = ManifestId(number(key, 1)?);
            let first = fat::keys::tail::<4>(key).map(u32::from_be_bytes);
            let row: ManifestParts = decode_row(Column::Manifests, value)?;
            let has_parts = found.contains_key(&manifest);
            let (parts, bytes) = found.entry(manifest).or_default();
            for (index, part) in (0..).zip(&row.parts) {
                // Garbage collection removes a manifest's parts from the front.
                let in_place = first.map(|first| first + index) == Some(*parts + 1) && part.offset == *bytes;
                ensure(in_place || !has_parts, || {
                    format!("the parts of {manifest} are not contiguous")
                })?;
                *parts = first.unwrap_or(0) + index;
                *bytes = part.offset + part.bytes;
            }
            Ok(())
        })?;
        Ok(found)
    }

    fn manifests(&mut self, rows: &dyn Read) -> Result<(), StoreError> {
        let mut parts = Self::parts_of_manifests(rows)?;
        let mut staged = BTreeSet::new();
        for (_, row) in staging::list(rows, usize::MAX)? {
            *self.manifest_references.entry(row.manifest).or_default() += 1;
            staged.insert(row.manifest);
        }
        let mut pages: BTreeMap<ManifestId, (u32, u64)> = BTreeMap::new();
        each(rows, Column::Manifests, b"p", |key, value| {
            let manifest = ManifestId(number(key, 1)?);
            let page: ManifestPage = decode_row(Column::Manifests, value)?;
            let released = self.garbage_manifests.contains(&manifest);
            let (extents, bytes) = pages.entry(manifest).or_default();
            // Garbage collection removes a manifest's pages from the front.
            ensure(released || number(key, 9)? == *bytes, || {
                format!("a page of {manifest} has the wrong offset")
            })?;
            for extent in &page.extents {
                *extents += 1;
                *bytes += extent.bytes;
                *self.blob_references.entry(extent.blob).or_default() += 1;
            }
            Ok(())
        })?;
        each(rows, Column::Manifests, b"m", |key, value| {
            let manifest = ManifestId(number(key, 1)?);
            let row: ManifestRow = decode_row(Column::Manifests, value)?;
            let references = self.manifest_references.remove(&manifest).unwrap_or(0);
            ensure(row.references == references, || {
                format!(
                    "{manifest} has a reference count of {}, but {references} references",
                    row.references
                )
            })?;
            let sums = pages.remove(&manifest).unwrap_or_default();
            let released = self.garbage_manifests.contains(&manifest);
            ensure(released || sums == (row.extents, row.bytes), || {
                format!("the pages of {manifest} do not add up to its totals")
            })?;
            let counted = parts.remove(&manifest).unwrap_or_default();
            ensure(
                released || staged.contains(&manifest) || counted == (row.parts, row.bytes),
                || format!("the parts of {manifest} do not add up to its totals"),
            )?;
            let building = self.building_manifests.remove(&manifest);
            let owner = row.building.map(|building| building.upload);
            let owned = match (references, released) {
                (0, false) => building.is_some() && building == owner,
                (0, true) => building.is_none(),
                (_, released) => !released && building.is_none() && owner.is_none(),
            };
            ensure(owned, || format!("{manifest} has no owner, or more than one"))
        })?;
        let dangling = self
            .manifest_references
            .keys()
            .chain(self.building_manifests.keys())
            .next();
        ensure(dangling.is_none(), || {
            format!("{dangling:?} is referenced but does not exist")
        })?;
        ensure(pages.is_empty() && parts.is_empty(), || {
            "there are pages or parts without a manifest".to_owned()
        })
    }

    fn blobs(&mut self, rows: &dyn Read) -> Result<(), StoreError> {
        each(rows, Column::Blobs, b"b", |key, value| {
            let id = blob::blob_of(key)?;
            let row: BlobRow = decode_row(Column::Blobs, value)?;
            ensure(
                row.owner == BlobOwner::Building(id.session) && row.references == 0,
                || format!("{id} is stored as a building blob, but has the wrong owner or is referenced"),
            )?;
            match row.storage {
                BlobStorage::Chunks(chunks) => self.own(id, chunks),
                BlobStorage::Inline => {
                    ensure(false, || format!("{id} is a building blob, but is stored inline"))
                }
            }
        })?;
        each(rows, Column::Blobs, b"s", |key, value| {
            let id = blob::blob_of(key)?;
            let row: BlobRow = decode_row(Column::Blobs, value)?;
            let references = self.blob_references.remove(&id).unwrap_or(0);
            ensure(
                row.owner == BlobOwner::Shared && row.references == references,
                || {
                    format!(
                        "{id} is not shared, or its reference count of {} does not match its {references} references",
                        row.references
                    )
                },
            )?;
            match row.storage {
                BlobStorage::Chunks(chunks) if references > 0 => self.own(id, chunks),
                BlobStorage::Inline if references > 0 => self.inline(id, row.bytes),
                BlobStorage::Chunks(_) => Ok(()),
                BlobStorage::Inline => {
                    ensure(false, || format!("{id} is stored inline but has no references"))
                }
            }
        })?;
        let dangling = self.blob_references.keys().next();
        ensure(dangling.is_none(), || {
            format!("{dangling:?} is referenced but does not exist")
        })
    }

    fn usage(&mut self, rows: &dyn Read) -> Result<(), StoreError> {
        let mut created: BTreeMap<UserId, u64> = BTreeMap::new();
        let mut buckets = BTreeSet::new();
        each(rows, Column::Buckets, b"i", |_, value| {
            let row: BucketRow = decode_row(Column::Buckets, value)?;
            *created.entry(row.creator).or_default() += 1;
            buckets.insert(row.bucket);
            let named = bucket::by_name(rows, &row.name)?;
            ensure(named.is_some_and(|named| named.bucket == row.bucket), || {
                format!("{} is missing from the bucket name index", row.bucket)
            })?;
            let usage: BucketUsageRow = rows
                .row(Column::Buckets, &keys::bucket_usage(row.bucket))?
                .unwrap_or_default();
            let counted = self.usage.remove(&row.bucket).unwrap_or_default();
            ensure(usage == counted, || {
                format!(
                    "the stored usage of {} is {usage:?}, but its rows add up to {counted:?}",
                    row.bucket
                )
            })
        })?;
        let missing_bucket = self.usage.keys().next();
        ensure(missing_bucket.is_none(), || {
            format!("{missing_bucket:?} does not exist, but has versions or uploads")
        })?;
        each(rows, Column::Buckets, b"d", |key, value| {
            let bucket = BucketId(number(key, 1)?);
            let kind = BucketDocumentKind::ALL
                .into_iter()
                .find(|kind| *key == *keys::bucket_document(bucket, *kind));
            ensure(kind.is_some() && buckets.contains(&bucket), || {
                format!("a document of {bucket} has an unknown kind, or its bucket does not exist")
            })?;
            let document: BucketDocumentRow = decode_row(Column::Buckets, value)?;
            ensure(
                (1..=BUCKET_DOCUMENT_BYTES_MAX).contains(&document.text.len()),
                || format!("a document of {bucket} is empty or too large"),
            )
        })?;
        each(rows, Column::Buckets, b"c", |key, _| {
            let user = UserId(number(key, 1)?);
            let counted = created.remove(&user).unwrap_or(0);
            let count = bucket::count_by_creator(rows, user)?;
            ensure(count == counted, || {
                format!("{user} created {counted} buckets, but the stored count is {count}")
            })
        })?;
        ensure(created.is_empty(), || {
            "a user has buckets but no stored bucket count".to_owned()
        })
    }

    fn inlined(&mut self, rows: &dyn Read) -> Result<(), StoreError> {
        let mut bytes = self.in_row_bytes;
        each(rows, Column::Inline, &[], |key, sealed| {
            let blob = BlobId {
                session: SessionId(number(key, 0)?),
                counter: number(key, 8)?,
            };
            let plaintext = self.inlined.remove(&blob);
            ensure(plaintext.is_some(), || format!("inline {blob} has no owner"))?;
            let plaintext = plaintext.unwrap_or_default();
            bytes += plaintext;
            ensure(
                sealed.len() as u64 == ullage_model::units::stored_bytes(plaintext),
                || format!("inline {blob} has the wrong length"),
            )
        })?;
        let lost = self.inlined.keys().next();
        ensure(lost.is_none(), || {
            format!("the data of inline {lost:?} is missing")
        })?;
        let settings: Option<InlineRow> = rows.row(Column::System, fat::keys::INLINE)?;
        let used = settings.map_or(0, |settings| settings.used_bytes);
        ensure(used == bytes, || {
            format!("the stored total of inline bytes is {used}, but the rows add up to {bytes}")
        })
    }

    /// Checks that every owned blob has all its chunk rows and that its good copies are not being deleted.
    /// Every other chunk row must belong to a garbage blob.
    fn chunks(&mut self, rows: &dyn Read) -> Result<(), StoreError> {
        let mut counted: BTreeMap<BlobId, u32> = BTreeMap::new();
        each(rows, Column::Chunks, &[], |key, value| {
            let blob = BlobId {
                session: SessionId(number(key, 0)?),
                counter: number(key, 8)?,
            };
            let row = decode_row::<StoredChunk>(Column::Chunks, value)?.row;
            if self.owned.contains_key(&blob) {
                ensure(!self.garbage_blobs.contains(&blob), || {
                    format!("{blob} is owned, but is also in the garbage queue")
                })?;
                *counted.entry(blob).or_default() += 1;
                let index = fat::keys::tail::<4>(key).map(u32::from_be_bytes);
                return ensure(
                    counted.get(&blob).copied() == index.map(|index| index + 1),
                    || format!("the chunks of {blob} are not contiguous"),
                );
            }
            let erasing = row.copies.iter().all(|copy| copy.state == CopyState::Deleting);
            let is_retained = fat::retained::blob(rows, blob)?.is_some();
            ensure(
                erasing || is_retained || self.garbage_blobs.contains(&blob),
                || format!("{blob} has a chunk, but is neither owned nor in the garbage queue"),
            )
        })?;
        ensure(counted == self.owned, || {
            let differs = self
                .owned
                .iter()
                .find(|(blob, chunks)| counted.get(blob) != Some(chunks));
            format!("a blob has the wrong number of chunks; expected {differs:?}")
        })
    }
}
