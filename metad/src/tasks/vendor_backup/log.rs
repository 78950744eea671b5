//! Appends the committed log to the backup.
//!
//! The entries of an idle cluster are only scanned. They are stored together with the next write, so the log has no gap. If they
//! have been purged by then, the log continues after them, which makes a full backup due.

use super::{OpenFile, RETRY_DELAY, WriteError, Writer, key_set};
use crate::backup::LogSegment;
use crate::leader::vendor_backup::{File, HolderCopy, LogPosition};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::fat::vendor_backup::{BackupFileRow, IdleLog, VendorBackupChange};

/// Leaves time for an election within the promised lag of 10 seconds.
const READ_INTERVAL: Duration = Duration::from_secs(2);
/// A node with mirrors is the only voter, so it needs no time for an election. Each segment costs every holder a sync.
const MIRRORED_READ_INTERVAL: Duration = Duration::from_secs(6);
/// A new holder copies the open file before it can store new segments.
const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Beyond these two limits, the entries wait in the Raft log instead of in memory.
const PENDING_BYTES_MAX: u64 = 16 * 1024 * 1024;
const PENDING_SEGMENTS_MAX: usize = 64;
/// The scan of an idle log is recorded this often, so that the next leader need not repeat it.
const IDLE_ENTRIES_PER_RECORD: u64 = 1024;

#[derive(Default)]
struct LogCursor {
    /// The end of what has been read. `None` until the first read if there is no backup.
    position: Option<LogPosition>,
    file: Option<OpenFile>,
    /// The segments that a quorum has not stored yet, oldest first.
    pending: VecDeque<PendingLogSegment>,
    recorded_idle: u64,
    /// `None` if more entries are waiting.
    next_read: Option<Instant>,
}

#[derive(Clone, Copy)]
struct PendingLogSegment {
    file: BackupFileRow,
    position: LogPosition,
}

impl Writer<'_> {
    pub(super) async fn keep_storing_log(&self, idle: IdleLog) {
        let mut cursor = LogCursor {
            position: self.recorded_position(idle),
            ..LogCursor::default()
        };
        self.backup.update(|state| {
            state.log = cursor.position;
            state.off_site.last_write = cursor.position.map_or(0, |position| position.scanned);
        });
        loop {
            let result = self.advance_log(&mut cursor).await;
            if self.report("store the log", result) {
                self.wait().await;
            } else {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Returns where the previous leader stopped.
    fn recorded_position(&self, idle: IdleLog) -> Option<LogPosition> {
        let state = self.backup.lock();
        let rows = || state.files.values().map(|file| file.row);
        let last_log = rows().filter(|row| !row.is_full).max_by_key(|row| row.last);
        let end = last_log.or_else(|| rows().min_by_key(|row| row.last))?;
        Some(LogPosition {
            stored: end.last,
            scanned: if (idle.after..idle.last).contains(&end.last) {
                idle.last
            } else {
                end.last
            },
            time: end.until,
        })
    }

    async fn advance_log(&self, cursor: &mut LogCursor) -> Result<(), WriteError> {
        loop {
            self.record_stored_segments(cursor).await?;
            if !self.is_read_due(cursor) {
                return Ok(());
            }
            Box::pin(self.read_log(cursor)).await?;
        }
    }

    fn is_read_due(&self, cursor: &LogCursor) -> bool {
        let state = self.backup.lock();
        let logs = state.files.values().filter(|file| !file.row.is_full);
        let is_requested = cursor
            .position
            .is_some_and(|position| position.scanned < state.flush_index);
        (is_requested || cursor.next_read.is_none_or(|due| due <= Instant::now()))
            && state.chosen().any(HolderCopy::is_reachable)
            && cursor.pending.len() < PENDING_SEGMENTS_MAX
            && logs.map(|file| file.length - file.row.bytes).sum::<u64>() < PENDING_BYTES_MAX
    }

    async fn record_stored_segments(&self, cursor: &mut LogCursor) -> Result<(), WriteError> {
        while let Some(PendingLogSegment { file, position }) = cursor.pending.front().copied() {
            if !self.backup.lock().is_readable(file.id) {
                self.rewind(cursor);
                break;
            }
            if self.backup.lock().quorum_length(file.id) < file.bytes {
                break;
            }
            self.record_file(file).await?;
            cursor.pending.pop_front();
            self.backup.lock().log = Some(position);
            self.publish();
        }
        Ok(())
    }

    /// Discards the pending segments, so that they are read again into a new file. No holder can append to a file whose start is lost.
    fn rewind(&self, cursor: &mut LogCursor) {
        let mut state = self.backup.lock();
        for PendingLogSegment { file, .. } in cursor.pending.drain(..) {
            match state.files.get_mut(&file.id).filter(|file| file.row.bytes > 0) {
                Some(recorded) => {
                    let read_failures = recorded.read_failures;
                    *recorded = File::new(recorded.row);
                    recorded.read_failures = read_failures;
                }
                None => state.remove_file(file.id),
            }
        }
        cursor.position = state.log;
        cursor.file = None;
        cursor.next_read = None;
    }

    async fn read_log(&self, cursor: &mut LogCursor) -> Result<(), WriteError> {
        let is_mirrored = !self.metad.recovery.mirror_status().current.is_empty();
        let next_read = Instant::now()
            + if is_mirrored {
                MIRRORED_READ_INTERVAL
            } else {
                READ_INTERVAL
            };
        let started = self.metad.clock().wall();
        let scanned = cursor.position.map(|position| position.scanned);
        let Some(segment) = self.metad.log_segment(scanned).await? else {
            tracing::warn!(
                "the log was purged before it was backed up to the vendors; taking a new full backup"
            );
            cursor.position = None;
            cursor.file = None;
            return Ok(());
        };
        let (is_idle, last_write, mut segment) = self
            .metad
            .run_blocking(move || (segment.is_idle(), segment.last_write(), segment))
            .await?;
        // The entries before a first read are unknown.
        if let Some(index) = last_write.or(scanned.is_none().then_some(segment.last())) {
            self.backup.lock().off_site.last_write = index;
        }
        let stored = cursor.position.map_or(segment.last(), |position| position.stored);
        if !is_idle && stored < segment.header.after {
            match self.metad.log_segment(Some(stored)).await? {
                Some(with_idle_entries) => segment = with_idle_entries,
                None => cursor.file = None,
            }
        }
        let is_current = segment.is_current();
        let position = LogPosition {
            stored: if is_idle { stored } else { segment.last() },
            scanned: segment.last(),
            time: if is_current {
                started
            } else {
                started.min(segment.header.time_ms)
            },
        };
        if !is_idle {
            let file = self.append_segment(cursor, segment, stored).await?;
            cursor.pending.push_back(PendingLogSegment { file, position });
        } else if let Some(last) = cursor.pending.back_mut() {
            last.position = position;
        } else {
            if position.scanned >= cursor.recorded_idle.max(stored) + IDLE_ENTRIES_PER_RECORD {
                self.commit(VendorBackupChange::RecordIdle(position.idle()))
                    .await?;
                cursor.recorded_idle = position.scanned;
            }
            self.backup.lock().log = Some(position);
            self.publish();
        }
        cursor.position = Some(position);
        cursor.next_read = is_current.then_some(next_read);
        Ok(())
    }

    /// Returns the row of the file that now ends with `segment`. `stored` is the last index of the previous segment.
    async fn append_segment(
        &self,
        cursor: &mut LogCursor,
        segment: LogSegment,
        stored: u64,
    ) -> Result<BackupFileRow, WriteError> {
        let row = BackupFileRow {
            after: segment.header.after,
            idle_after: stored,
            last: segment.last(),
            created: segment.header.time_ms,
            ..BackupFileRow::default()
        };
        let encoded = self.metad.run_blocking(move || segment.encode()).await??;
        let keys = self.keys();
        let needs_new_file = std::mem::take(&mut self.backup.lock().needs_new_log_file);
        let open = match cursor.file.take() {
            Some(open)
                if !needs_new_file && open.row.bytes < FILE_BYTES_MAX && open.row.keys == key_set(&keys) =>
            {
                open
            }
            _ => self.create(&keys, row)?,
        };
        let mut open = self.append(open, encoded, true).await?;
        open.row.last = row.last;
        open.row.until = row.created;
        Ok(cursor.file.insert(open).row)
    }
}
