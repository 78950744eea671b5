//! Writes a key's successor, which is a new version or a delete marker. This module determines which entry
//! the successor replaces and what happens to the previously current version. The change is atomic within one
//! command.
//!
//! ```text
//!              new version                        delete without a version
//!   Off        replaces the null version          removes the object
//!   Enabled    added to the old versions          delete marker added to the old versions
//!   Suspended  null, replaces the null version    null delete marker, replaces the null version
//! ```
//!
//! At most three rows of a key are read, however many versions it has, and only one in an unversioned bucket.
//! Lifecycle rules that retain a number of noncurrent versions add that many reads.

use crate::ids::{AccountId, BucketId};
use crate::namespace::lifecycle::schedule;
use crate::namespace::rows::{
    BucketRow, BucketUsageRow, Content, DeleteMarkerRow, LiveRow, NullRow, UploadRow, VersionEntry,
    VersionRow, Versioning,
};
use crate::namespace::usage::Quotas;
use crate::namespace::{import, keys, lock, refcount, usage, version};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};

/// A key that is about to get a successor.
#[derive(Debug)]
pub struct Target<'a> {
    bucket: BucketId,
    account: AccountId,
    versioning: Versioning,
    quotas: Quotas,
    key: &'a str,
    live: Option<LiveRow>,
    /// In an unversioned bucket, the key's only version.
    only: Option<Box<VersionRow>>,
}

impl<'a> Target<'a> {
    /// Reads the current state of the key.
    pub fn find(rows: &dyn Read, bucket: &BucketRow, key: &'a str) -> Result<Self, StoreError> {
        let versioning = bucket.versioning;
        let (live, only) = match versioning {
            Versioning::Off => {
                let only = version::only(rows, bucket.bucket, key)?;
                (only.as_deref().map(LiveRow::from), only)
            }
            Versioning::Enabled | Versioning::Suspended => (version::live(rows, bucket.bucket, key)?, None),
        };
        Ok(Self {
            bucket: bucket.bucket,
            account: bucket.account(),
            versioning,
            quotas: Quotas::of(bucket),
            key,
            live,
            only,
        })
    }

    /// Exempts the successor from the quotas, for bytes that the same command removed under another key.
    #[must_use]
    pub fn without_quotas(self) -> Self {
        Self {
            quotas: Quotas::default(),
            ..self
        }
    }

    /// Returns the key's current version.
    #[must_use]
    pub fn live(&self) -> Option<&LiveRow> {
        self.live.as_ref()
    }

    /// Returns whether the successor is a `null` version, and therefore replaces the existing one.
    #[must_use]
    pub fn successor_is_null(&self) -> bool {
        self.versioning.writes_null()
    }

    /// Returns the entry that the successor replaces.
    fn replaced(&mut self, rows: &dyn Read) -> Result<Option<VersionEntry>, StoreError> {
        match self.versioning {
            Versioning::Off => Ok(self.only.take().map(VersionEntry::Object)),
            Versioning::Enabled => Ok(None),
            Versioning::Suspended => version::null(rows, self.bucket, self.key),
        }
    }

    /// Removes the replaced entry and drops the reference to its content. `replaced` is the `null` version,
    /// with any content that the successor keeps taken out of it.
    pub fn clear(
        self,
        step: &mut Step<'_>,
        replaced: Option<&VersionEntry>,
    ) -> Result<ClearedKey<'a>, StoreError> {
        if let Some(replaced) = replaced {
            if self.versioning != Versioning::Off {
                version::remove(step, self.bucket, self.key, replaced)?;
            }
            schedule::version_removed(step, self.bucket, self.key, replaced.version())?;
            if let VersionEntry::Object(version) = replaced {
                refcount::removed_content(step, &version.content, self.account)?;
            }
        }
        let mut freed = BucketUsageRow::default();
        match replaced {
            Some(VersionEntry::Object(version)) => (freed.versions, freed.bytes) = (1, version.bytes),
            Some(VersionEntry::DeleteMarker(_)) => freed.delete_markers = 1,
            None => {}
        }
        Ok(ClearedKey { target: self, freed })
    }

    /// Like [`Target::clear`], but keeps the reference to the content of `row`, which another version takes over.
    pub fn clear_keeping_content(
        self,
        step: &mut Step<'_>,
        row: &VersionRow,
    ) -> Result<ClearedKey<'a>, StoreError> {
        let without_content = VersionRow {
            content: Content::Empty,
            ..row.clone()
        };
        self.clear(step, Some(&VersionEntry::Object(Box::new(without_content))))
    }

    /// Calls [`Target::clear`] for the whole replaced entry.
    pub fn clear_all(mut self, step: &mut Step<'_>) -> Result<ClearedKey<'a>, StoreError> {
        let replaced = self.replaced(step)?;
        self.clear(step, replaced.as_ref())
    }
}

/// A key whose replaced entry has been removed.
#[derive(Debug)]
pub struct ClearedKey<'a> {
    target: Target<'a>,
    /// The usage that was freed but has not been subtracted yet.
    freed: BucketUsageRow,
}

impl ClearedKey<'_> {
    /// Also subtracts the upload that the successor was created from, and its parts, from the usage.
    #[must_use]
    pub fn closing_upload(mut self, upload: &UploadRow) -> Self {
        (self.freed.uploads, self.freed.part_bytes) = (1, upload.part_bytes);
        self
    }

    /// Makes `row` the key's current version. Returns the reply to the write, which names `row` as it was passed in.
    ///
    /// # Errors
    /// Returns `QuotaExceeded` or `Limit` if a quota is exceeded. Also fails if the store fails or the usage
    /// counters are inconsistent.
    pub fn put(self, step: &mut Step<'_>, mut row: VersionRow) -> Result<Reply, TransitionError> {
        let reply = Reply::Stored {
            version: row.version,
            name: self.target.versioning.visible_name(row.name()),
            etag: row.etag,
            checksum: row.checksum.clone(),
        };
        lock::lock_new_version(step, self.target.bucket, &mut row)?;
        let version = (self.target.bucket, self.target.key, row.version);
        import::apply_source_version(step, version, &mut row.label, &mut row.modified)?;
        let quotas = self.target.quotas;
        let Target {
            bucket, key, live, ..
        } = &self.target;
        let (bucket, is_first, bytes) = (*bucket, live.is_none(), row.bytes);
        step.put(Column::Live, keys::live(bucket, key), &LiveRow::from(&row));
        schedule::version_added(step, bucket, key, &row)?;
        let (id, is_null, row) = (row.version, row.label.is_null(), Box::new(row));
        let null_key = keys::null_version(bucket, key);
        if self.target.versioning == Versioning::Off {
            step.put(Column::Versions, null_key, &NullRow::Here(row));
        } else {
            let row_key = keys::version(bucket, key, id);
            step.put(Column::Versions, row_key, &VersionEntry::Object(row));
            if is_null {
                step.put(Column::Versions, null_key, &NullRow::At(id));
            }
            schedule::versions_superseded(step, bucket, key)?;
        }
        let (before, after) = self.update_usage(step, |usage| {
            usage.objects = usage.objects.checked_add(u64::from(is_first))?;
            usage.versions = usage.versions.checked_add(1)?;
            usage.bytes = usage.bytes.checked_add(bytes)?;
            Some(())
        })?;
        quotas.check(step, &before, &after)?;
        Ok(reply)
    }

    /// Makes `row` the key's newest entry, which leaves the key without a current version.
    pub fn put_delete_marker(self, step: &mut Step<'_>, row: DeleteMarkerRow) -> Result<(), StoreError> {
        let Target { bucket, key, .. } = &self.target;
        let row_key = keys::version(*bucket, key, row.version);
        step.put(Column::Versions, row_key, &VersionEntry::DeleteMarker(row));
        if row.label.is_null() {
            let row_key = keys::null_version(*bucket, key);
            step.put(Column::Versions, row_key, &NullRow::At(row.version));
        }
        let (bucket, key) = (*bucket, *key);
        self.remove_live_row(step, |usage| {
            usage.delete_markers = usage.delete_markers.checked_add(1)?;
            Some(())
        })?;
        schedule::versions_superseded(step, bucket, key)
    }

    /// Leaves the key empty. Used in unversioned buckets.
    pub fn leave_empty(self, step: &mut Step<'_>) -> Result<(), StoreError> {
        let Target { bucket, key, .. } = &self.target;
        step.delete(Column::Versions, keys::null_version(*bucket, key));
        self.remove_live_row(step, |_| Some(()))
    }

    fn remove_live_row(
        self,
        step: &mut Step<'_>,
        added: impl FnOnce(&mut BucketUsageRow) -> Option<()>,
    ) -> Result<(), StoreError> {
        let Target {
            bucket, key, live, ..
        } = &self.target;
        let was_live = live.is_some();
        if was_live {
            step.delete(Column::Live, keys::live(*bucket, key));
        }
        self.update_usage(step, |usage| {
            usage.objects = usage.objects.checked_sub(u64::from(was_live))?;
            added(usage)
        })?;
        Ok(())
    }

    /// Subtracts the freed usage and applies `added`. Returns the usage before and after.
    fn update_usage(
        self,
        step: &mut Step<'_>,
        added: impl FnOnce(&mut BucketUsageRow) -> Option<()>,
    ) -> Result<(BucketUsageRow, BucketUsageRow), StoreError> {
        let freed = self.freed;
        usage::change(step, self.target.bucket, |usage| {
            usage.versions = usage.versions.checked_sub(freed.versions)?;
            usage.delete_markers = usage.delete_markers.checked_sub(freed.delete_markers)?;
            usage.bytes = usage.bytes.checked_sub(freed.bytes)?;
            usage.uploads = usage.uploads.checked_sub(freed.uploads)?;
            usage.part_bytes = usage.part_bytes.checked_sub(freed.part_bytes)?;
            added(usage)
        })
    }
}
