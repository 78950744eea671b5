//! Evaluates a set of backup files: what they can restore, when a full backup is due, and which history has expired.

use std::ops::Range;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::vendor_backup::{BackupFileRow, IdleLog};
use ullage_model::ids::Digest;

/// This many entries replay within seconds.
const CHAIN_ENTRIES_MIN: u64 = 100_000;
/// Replaying an entry takes much longer than loading a row, so a chain has one entry at most for this much of its full backup.
const FULL_BYTES_PER_ENTRY: u64 = 200;
/// Each leadership starts a file.
const CHAIN_FILES_MAX: usize = 512;
/// Bounds how long the names of deleted objects stay in the backup of a store that is rarely written to.
const CHAIN_SPAN_MS: u64 = 7 * 24 * 3_600_000;
const FILES_MAX: usize = 4096;

/// Files in the order of `after`.
#[derive(Debug)]
pub(crate) struct Catalog(pub(crate) Vec<BackupFileRow>);

/// A full backup, and the log files that continue it without a gap.
#[derive(Debug)]
pub(crate) struct FileChain {
    pub(crate) full: BackupFileRow,
    pub(crate) logs: Vec<BackupFileRow>,
}

impl Catalog {
    pub(crate) fn new(mut files: Vec<BackupFileRow>) -> Self {
        files.sort_unstable_by_key(|row| (row.after, row.last, row.created));
        Self(files)
    }

    pub(crate) fn fulls(&self) -> impl DoubleEndedIterator<Item = &BackupFileRow> {
        self.0.iter().filter(|file| file.is_full)
    }

    pub(crate) fn newest_chain(&self) -> Option<FileChain> {
        Some(self.chain(self.fulls().next_back()?, u64::MAX))
    }

    /// Returns `full` with the log files that continue it, up to the one that has the entry at `index`.
    pub(crate) fn chain(&self, full: &BackupFileRow, index: u64) -> FileChain {
        let mut chain = FileChain {
            full: *full,
            logs: Vec::new(),
        };
        for file in &self.0 {
            let end = chain.end().last;
            if end < index && (file.after..file.last).contains(&end) {
                chain.logs.push(*file);
            }
        }
        chain
    }

    /// Returns the time of the oldest full backup from which the history reaches the newest one without a gap.
    pub(crate) fn oldest_time(&self, idle: IdleLog) -> Option<WallTime> {
        let newest = self.fulls().next_back()?.last;
        let mut ranges = Vec::from_iter(self.0.iter().map(|file| (file.last, file.idle_after)));
        ranges.push((idle.last, idle.after));
        ranges.sort_unstable();
        let mut start = newest;
        for (last, after) in ranges.into_iter().rev() {
            if last >= start {
                start = start.min(after);
            }
        }
        self.fulls()
            .find(|full| full.last >= start)
            .map(|full| full.until)
    }

    /// Returns the nearest times that can be restored if writes around `time` were purged from the log before they were stored.
    pub(crate) fn gap_around(&self, time: WallTime, idle: IdleLog) -> Option<Range<WallTime>> {
        let next = self.fulls().find(|full| full.until > time)?;
        let mut end = self.fulls().rfind(|full| full.until <= time)?;
        for file in &self.0 {
            if (file.idle_after..file.last).contains(&end.last) {
                end = file;
            }
        }
        let is_idle = idle.after <= end.last && next.last <= idle.last;
        (!is_idle && end.last < next.last && end.until < time).then_some(end.until..next.until)
    }

    /// Returns the index of the oldest full backup to keep. The history reaches back to one that `is_old` if that fits in `bytes_max`, and
    /// always includes the newest chain.
    pub(crate) fn retention_start(
        &self,
        is_old: impl Fn(&BackupFileRow) -> bool,
        bytes_max: u64,
    ) -> Option<u64> {
        let mut start = None;
        let mut bytes = 0;
        for (count, file) in self.0.iter().rev().enumerate() {
            bytes += file.bytes;
            if start.is_some() && (bytes > bytes_max || count >= FILES_MAX) {
                break;
            }
            if file.is_full {
                start = Some(file.last);
                if is_old(file) {
                    break;
                }
            }
        }
        start
    }
}

impl FileChain {
    pub(crate) fn end(&self) -> &BackupFileRow {
        self.logs.last().unwrap_or(&self.full)
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &BackupFileRow> {
        std::iter::once(&self.full).chain(&self.logs)
    }

    pub(crate) fn has_keys(&self, keys: Digest) -> bool {
        self.files().all(|file| file.keys == keys)
    }

    /// Whether the log has outgrown the full backup. The cost of full backups then follows the write rate.
    pub(crate) fn is_outgrown(&self, log_bytes_min: u64) -> bool {
        // The first file may consist mostly of entries that the full backup includes.
        let new_bytes = |file: &BackupFileRow| {
            let entries = file.last - file.after.max(self.full.last);
            file.bytes.saturating_mul(entries) / (file.last - file.after)
        };
        self.logs.iter().map(new_bytes).sum::<u64>() > self.full.bytes.max(log_bytes_min)
            || self.end().last - self.full.last > chain_entries_max(self.full.bytes)
            || self.logs.len() > CHAIN_FILES_MAX
            || self.full.until.age_ms(self.end().until) > CHAIN_SPAN_MS
    }
}

/// Returns the number of log entries after which the next full backup is taken at the latest.
#[must_use]
pub fn chain_entries_max(full_bytes: u64) -> u64 {
    CHAIN_ENTRIES_MIN.max(full_bytes / FULL_BYTES_PER_ENTRY)
}

/// Whether `file` is part of the history that begins with the full backup at index `start`.
pub(crate) fn is_needed_from(file: &BackupFileRow, start: u64) -> bool {
    file.last > start || file.is_full && file.last == start
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An empty range is a full backup. Times equal indexes, and every file has 100 bytes.
    fn catalog(ranges: &[(u64, u64)]) -> Catalog {
        let file = |&(after, last): &(u64, u64)| BackupFileRow {
            is_full: after == last,
            after,
            idle_after: after,
            last,
            until: WallTime(last),
            bytes: 100,
            ..BackupFileRow::default()
        };
        Catalog(ranges.iter().map(file).collect())
    }

    #[test]
    fn history_ends_at_a_gap_unless_the_gap_was_idle() {
        let mut files = catalog(&[(10, 10), (10, 20), (28, 40), (30, 30), (40, 50), (51, 60)]);
        assert_eq!(files.newest_chain().unwrap().end().last, 50);
        assert_eq!(files.oldest_time(IdleLog::default()), Some(WallTime(30)));
        assert_eq!(
            files.oldest_time(IdleLog { after: 20, last: 28 }),
            Some(WallTime(10))
        );
        let gap = |files: &Catalog, time| files.gap_around(WallTime(time), IdleLog::default());
        assert_eq!(
            [20, 25, 30].map(|time| gap(&files, time)),
            [None, Some(WallTime(20)..WallTime(30)), None]
        );
        files.0[2].idle_after = 20;
        assert_eq!(gap(&files, 25), None);
        assert_eq!(files.oldest_time(IdleLog::default()), Some(WallTime(10)));
    }

    #[test]
    fn retention_spans_the_delay_within_the_budget_and_keeps_the_newest_chain() {
        let files = catalog(&[(10, 10), (10, 20), (20, 20), (20, 30), (30, 30), (30, 40)]);
        for (since, bytes, start) in [
            (19, 600, 10),
            (20, 600, 20),
            (99, 600, 30),
            (0, 599, 20),
            (0, 0, 30),
        ] {
            assert_eq!(
                files.retention_start(|full| full.until.0 <= since, bytes),
                Some(start)
            );
        }
        assert_eq!(files.0.iter().filter(|file| is_needed_from(file, 20)).count(), 4);
    }

    #[test]
    fn only_the_log_after_a_full_backup_outgrows_it() {
        let is_outgrown = |ranges: &[(u64, u64)]| catalog(ranges).newest_chain().unwrap().is_outgrown(150);
        assert!(is_outgrown(&[(10, 10), (10, 20), (20, 30)]));
        assert!(!is_outgrown(&[(0, 11), (10, 10), (11, 30)]));
        assert!(is_outgrown(&[(10, 10), (10, 200_000)]));
    }
}
