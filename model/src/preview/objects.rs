//! Counts the objects of a restored state, and compares them with those of a later one.

use super::access::Access;
use super::sentences::Subject;
use super::{Comparer, DELETED};
use crate::fat::rows::{CopyRow, CopyState, StoredChunk};
use crate::ids::{VendorId, VersionId};
use crate::namespace::keys::VersionKey;
use crate::namespace::objects::{any_chunk, any_extents};
use crate::namespace::off_site_check::object_name;
use crate::namespace::rows::{Extras, VersionEntry};
use crate::namespace::version;
use crate::retention::Mode;
use crate::step::ReadRows;
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::{BTreeSet, VecDeque};
use std::ops::ControlFlow;

const PAGE_ROWS: usize = 512;

const WRITTEN: &str = "Accepting discards the later writes to {count}: {names}.";
const RETENTIONS: &str = "Accepting discards the retention added or extended since on {count}: {names}. If it was intended, set it \
    again with `aws s3api put-object-retention`.";
const LEGAL_HOLDS: &str = "Accepting discards the legal hold placed since on {count}: {names}. If it was intended, place it again \
    with `aws s3api put-object-legal-hold`.";

/// Every version of an object counts, but no delete marker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectCounts {
    pub total: u64,
    pub unreadable: u64,
}

/// Counts object versions. One is unreadable if the `present` vendors hold too few copies or shards of one of its chunks.
/// Off-site copies count, and so do those of a vendor that was declared lost but has returned.
pub fn count_objects(rows: &dyn Read, present: &BTreeSet<VendorId>) -> Result<ObjectCounts, StoreError> {
    let is_held = |copy: &CopyRow| {
        present.contains(&copy.vendor) && (copy.state.is_readable() || copy.state == CopyState::Offline)
    };
    let is_unreadable = |chunk: &StoredChunk| !chunk.row.is_readable_from(is_held);
    let mut counts = ObjectCounts::default();
    version::scan(rows, &KeyRange::all(), |_, entry| {
        if let VersionEntry::Object(row) = entry {
            let lacks_chunk = any_extents(rows, &row, &mut 0, |extents, left| {
                any_chunk(rows, extents, left, is_unreadable)
            })?;
            counts.total += 1;
            counts.unreadable += u64::from(lacks_chunk);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(counts)
}

impl Comparer<'_> {
    /// Merges the rows of both states in key order, and decodes only those that differ.
    pub(super) fn compare_objects(&mut self) -> Result<(), StoreError> {
        let mut restored = Cursor::after(self.restored, None)?;
        let mut later = Cursor::after(self.later, None)?;
        loop {
            let order = match (restored.page.front(), later.page.front()) {
                (Some((key, _)), Some((later_key, _))) => key.cmp(later_key),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return Ok(()),
            };
            let differs = restored.page.front() != later.page.front();
            if order.is_le()
                && let Some((key, value)) = restored.pop()?
                && differs
                && let Some((name, entry)) = version::decode(&key, &value)?
            {
                self.compare_restored_version(&name, &entry)?;
            }
            if order.is_ge()
                && let Some((key, value)) = later.pop()?
                && differs
                && let Some((name, entry)) = version::decode(&key, &value)?
            {
                self.compare_later_version(&name, &entry)?;
            }
        }
    }

    fn compare_restored_version(
        &mut self,
        name: &VersionKey,
        entry: &VersionEntry,
    ) -> Result<(), StoreError> {
        let subject = Subject::new("object", &object_name(self.restored, name)?);
        let VersionEntry::Object(row) = entry else {
            if hides(self.restored, self.later, name, entry.version())? {
                self.discarded.add(WRITTEN, &subject);
            }
            return Ok(());
        };
        // A `null` version is overwritten in place, so its successor has another ID.
        let successor = match version::of_id(self.later, name.bucket, &name.key, row.version)? {
            None if entry.is_null() => version::null(self.later, name.bucket, &name.key)?,
            same => same,
        };
        let later_access = if let Some(VersionEntry::Object(now)) = successor {
            self.compare_locks(&subject, row.metadata.extras(), now.metadata.extras());
            Access::of_object(&now.metadata)
        } else {
            self.discarded.add(DELETED, &subject);
            Access::default()
        };
        self.compare_access(&subject, &Access::of_object(&row.metadata), &later_access);
        Ok(())
    }

    fn compare_later_version(&mut self, name: &VersionKey, entry: &VersionEntry) -> Result<(), StoreError> {
        let is_new = version::of_id(self.restored, name.bucket, &name.key, entry.version())?.is_none();
        let template = match entry {
            VersionEntry::Object(_) if is_new => WRITTEN,
            VersionEntry::DeleteMarker(_) if hides(self.later, self.restored, name, entry.version())? => {
                DELETED
            }
            _ => return Ok(()),
        };
        self.discarded
            .add(template, &Subject::new("object", &object_name(self.later, name)?));
        Ok(())
    }

    fn compare_locks(&mut self, subject: &Subject, restored: &Extras, later: &Extras) {
        let is_extended = later.retention.is_some_and(|now| {
            restored.retention.is_none_or(|before| {
                now.until > before.until || (before.mode, now.mode) == (Mode::Governance, Mode::Compliance)
            })
        });
        if is_extended {
            self.discarded.add(RETENTIONS, subject);
        }
        if later.legal_hold == Some(true) && restored.legal_hold != Some(true) {
            self.discarded.add(LEGAL_HOLDS, subject);
        }
    }
}

/// Whether `marker` is the newest entry of a key in `rows`, and hides the version that is current in `other`.
fn hides(
    rows: &dyn Read,
    other: &dyn Read,
    name: &VersionKey,
    marker: VersionId,
) -> Result<bool, StoreError> {
    let Some(live) = version::live(other, name.bucket, &name.key)? else {
        return Ok(false);
    };
    let newest = version::newest(rows, name.bucket, &name.key, None)?;
    Ok(newest.is_some_and(|newest| newest.version() == marker)
        && version::of_id(rows, name.bucket, &name.key, live.version)?.is_some())
}

/// A position in `Column::Versions`. Its page is empty only at the end.
struct Cursor<'a> {
    rows: &'a dyn Read,
    page: VecDeque<(Bytes, Bytes)>,
}

impl<'a> Cursor<'a> {
    fn after(rows: &'a dyn Read, key: Option<Bytes>) -> Result<Self, StoreError> {
        let range = KeyRange::all().after(key);
        let page = rows
            .raw_rows(Column::Versions, &range, Direction::Forward, PAGE_ROWS)?
            .into();
        Ok(Self { rows, page })
    }

    fn pop(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        let row = self.page.pop_front();
        if let Some((key, _)) = &row
            && self.page.is_empty()
        {
            *self = Self::after(self.rows, Some(key.clone()))?;
        }
        Ok(row)
    }
}
