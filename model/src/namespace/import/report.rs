//! The lists of what an import could not copy, or copied with a change.
//!
//! Every pass lists its problems from scratch. It overwrites the entries of one of three *slots*, while the other two
//! keep the results of the last copy and the last check. No rows need to be deleted between passes. Warnings arise
//! only once, when a version is stored, and accumulate in a fourth slot.

use super::rows::{JobRow, Pass};
use super::{job, keys};
use crate::codec::versioned;
use crate::ids::ImportId;
use crate::step::{ReadRows, Step};
use crate::store::{Column, KeyRange, Read, StoreError};
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// The maximum number of entries in one command or response.
pub const ENTRIES_PER_PAGE: usize = 200;
const TEXT_BYTES_MAX: usize = 1024;
pub(super) const WARNINGS_SLOT: u8 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportList {
    /// The problems of the pass with this number. The list is empty if that pass is no longer recorded.
    Problems(u64),
    Warnings,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportEntry {
    pub bucket: String,
    /// Empty if the entry concerns the bucket.
    pub key: String,
    /// Empty unless the entry concerns one version.
    pub version_id: String,
    pub reason: String,
}

versioned!(ReportEntry as "ImportReportEntry");

impl ReportEntry {
    /// Truncates overlong texts, which come from the source.
    #[must_use]
    pub fn new(bucket: &str, key: &str, version_id: &str, reason: &str) -> Self {
        let [bucket, key, version_id, reason] = [bucket, key, version_id, reason].map(truncated);
        Self {
            bucket,
            key,
            version_id,
            reason,
        }
    }
}

pub(super) fn truncated(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

/// Returns a slot that no complete pass uses.
pub(super) fn free_slot(job: &JobRow) -> u8 {
    let is_free = |slot: &u8| {
        job.last_copy
            .iter()
            .chain(&job.last_check)
            .all(|pass| pass.slot != *slot)
    };
    (0..WARNINGS_SLOT).find(is_free).unwrap_or_default()
}

/// Appends an entry to the list in `slot`, and increments its `length`.
pub(super) fn append(step: &mut Step<'_>, import: ImportId, slot: u8, length: &mut u64, entry: &ReportEntry) {
    let entry = ReportEntry::new(&entry.bucket, &entry.key, &entry.version_id, &entry.reason);
    step.put(Column::Uploads, keys::report_entry(import, slot, *length), &entry);
    *length = length.saturating_add(1);
}

pub(super) fn page(
    rows: &dyn Read,
    import: ImportId,
    list: ReportList,
    from: u64,
) -> Result<(Vec<ReportEntry>, u64), StoreError> {
    let location = job::get(rows, import)?.and_then(|job| match list {
        ReportList::Warnings => Some((WARNINGS_SLOT, job.warnings)),
        ReportList::Problems(number) => {
            let mut passes = [job.pass, job.last_copy, job.last_check].into_iter().flatten();
            let Pass { slot, problems, .. } = passes.find(|pass| pass.number == number)?;
            Some((slot, problems))
        }
    });
    let (slot, length) = location.unwrap_or_default();
    if from >= length {
        return Ok((Vec::new(), length));
    }
    let range = KeyRange {
        start: Bound::Included(keys::report_entry(import, slot, from)),
        end: Bound::Excluded(keys::report_entry(import, slot, length)),
    };
    let entries = rows.rows(Column::Uploads, &range, ENTRIES_PER_PAGE)?;
    Ok((entries.into_iter().map(|(_, entry)| entry).collect(), length))
}
