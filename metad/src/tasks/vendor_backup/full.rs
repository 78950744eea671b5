//! Takes a full backup when the log has outgrown the last one, the keys have changed, or the stored log continues no full backup.

use super::{OpenFile, SLOW_BACKOFF, WriteError, Writer, key_set};
use crate::backup::vendors::RECORD_PLAINTEXT_BYTES;
use crate::leader::vendor_backup::{HolderCopy, READ_ATTEMPTS};
use bytes::{Bytes, BytesMut};
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::fat::vendor_backup::BackupFileRow;

/// How long a missing file may take to appear, because holders reconnect one by one after an election.
const MISSING_FILE_GRACE: Duration = Duration::from_secs(3);
/// How far the backup is produced ahead of the quorum.
const WINDOW_BYTES: u64 = 4 * 1024 * 1024;
/// A backup that makes no progress is aborted, because its snapshot keeps overwritten rows on disk.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const ACTIVITY: &str = "take a full backup";

impl Writer<'_> {
    pub(super) async fn keep_taking_full_backups(&self) {
        let mut failures = 0;
        let mut broken_since = None;
        loop {
            if !self.is_full_backup_due(&mut broken_since) {
                self.report(ACTIVITY, Ok(()));
                self.wait().await;
            } else if self.report(ACTIVITY, Box::pin(self.take_full_backup()).await) {
                failures = 0;
                broken_since = None;
            } else {
                sleep(SLOW_BACKOFF.delay(failures)).await;
                failures += 1;
            }
        }
    }

    fn is_full_backup_due(&self, broken_since: &mut Option<Instant>) -> bool {
        let keys = key_set(&self.metad.backup_keys());
        let state = self.backup.lock();
        let since = broken_since.take().unwrap_or_else(Instant::now);
        // The log must start first, so that it overlaps the full backup.
        if state.log.is_none() || !state.chosen().any(HolderCopy::is_reachable) {
            return false;
        }
        if let Some(chain) = state.current_chain() {
            // The chain may start at an older full backup, which some holders have already dropped.
            let mut newer = state
                .files
                .values()
                .filter(|file| file.row.is_full && file.row.last > chain.full.last);
            let is_newest_lost = newer.any(|file| file.read_failures >= READ_ATTEMPTS);
            return is_newest_lost || !chain.has_keys(keys) || chain.is_outgrown(state.log_bytes_min);
        }
        *broken_since = Some(since);
        !state.files.values().any(|file| file.row.is_full) || since.elapsed() >= MISSING_FILE_GRACE
    }

    async fn take_full_backup(&self) -> Result<(), WriteError> {
        let keys = self.keys_with_history().await;
        // The log before this backup can then expire as whole files.
        self.backup.lock().needs_new_log_file = true;
        let (header, blocks) = self.metad.full_backup().await?;
        let row = BackupFileRow {
            is_full: true,
            after: header.log_index,
            idle_after: header.log_index,
            last: header.log_index,
            created: header.time_ms,
            until: header.time_ms,
            ..BackupFileRow::default()
        };
        let open = self.create(&keys, row)?;
        *self.newest_key.lock() = Some(open.sealer.key().clone());
        let id = open.row.id;
        let result = self.store_blocks(open, blocks).await;
        if result.is_err() {
            self.backup.lock().remove_file(id);
        }
        self.publish();
        result
    }

    async fn store_blocks(
        &self,
        mut open: OpenFile,
        mut blocks: BoxStream<'static, std::io::Result<Bytes>>,
    ) -> Result<(), WriteError> {
        let is_routine = self.backup.lock().current_chain().is_some();
        let mut started = Instant::now();
        let mut unsealed = BytesMut::new();
        while let Some(block) = blocks.try_next().await? {
            // A block is slightly longer than a record, and its remainder alone would cost every holder another sync.
            unsealed.extend_from_slice(&block);
            while unsealed.len() >= RECORD_PLAINTEXT_BYTES {
                let record = unsealed.split_to(RECORD_PLAINTEXT_BYTES).freeze();
                open = self.append(open, record, false).await?;
            }
            if is_routine {
                // Half a core at most, so that requests are not slowed down.
                sleep(started.elapsed()).await;
            }
            self.wait_for_quorum(open.row.id, open.row.bytes.saturating_sub(WINDOW_BYTES))
                .await?;
            started = Instant::now();
        }
        drop(blocks);
        let row = self.append(open, unsealed.freeze(), true).await?.row;
        self.wait_for_quorum(row.id, row.bytes).await?;
        self.record_file(row).await?;
        tracing::info!(
            bytes = row.bytes,
            log_index = row.last,
            "stored a full backup of the metadata on the vendors"
        );
        Ok(())
    }

    async fn wait_for_quorum(&self, id: u64, length: u64) -> Result<(), WriteError> {
        let mut reached = 0;
        let mut progressed = Instant::now();
        loop {
            let stored = self.backup.lock().quorum_length(id);
            if stored >= length {
                return Ok(());
            }
            if stored > reached {
                reached = stored;
                progressed = Instant::now();
            }
            if progressed.elapsed() > STALL_TIMEOUT || !self.backup.lock().is_readable(id) {
                return Err(WriteError::Other("too few holders accept it".to_owned()));
            }
            self.wait().await;
        }
    }
}
