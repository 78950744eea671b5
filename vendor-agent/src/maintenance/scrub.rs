//! The scrubber: rereads every copy at a configured rate, and records damaged ones for the next heartbeat.

use crate::data_path::read::Reader;
use crate::error::AgentError;
use crate::storage::Storage;
use crate::storage::local_fat::CopyEntry;
use crate::sync::{Shared, lock};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_protocol::repair::ScrubState;

/// The number of copies per listing.
const PAGE: usize = 64;

/// The scrubber's progress.
#[derive(Debug, Default)]
pub(crate) struct ScrubberProgress {
    finished: Option<Instant>,
    copies: u64,
}

/// Verifies all copies periodically.
pub(crate) struct Scrubber {
    pub(super) progress: Shared<ScrubberProgress>,
    pub(super) storage: Arc<Storage>,
    pub(super) reader: Arc<Reader>,
    /// Bytes per second; 0 disables the periodic scrub.
    pub(super) rate: u64,
    /// The time between two scrubs.
    pub(super) pause: Duration,
}

impl Scrubber {
    /// The progress for the next heartbeat.
    pub(crate) fn state(&self) -> ScrubState {
        let progress = lock(&self.progress);
        ScrubState {
            finished_ago_s: progress.finished.map(|finished| finished.elapsed().as_secs()),
            copies: progress.copies,
        }
    }

    /// Scrubs periodically, until it is dropped.
    pub(crate) async fn run(&self) {
        if self.rate == 0 {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(self.pause).await;
            match self.scrub_once(self.rate).await {
                Ok(damaged) => tracing::info!(damaged, "scrub completed"),
                Err(error) => tracing::warn!(%error, "scrub failed; retrying after the next pause"),
            }
        }
    }

    /// Rereads every copy once, at no more than `rate` bytes per second. Returns how many are damaged or
    /// lost.
    ///
    /// # Errors
    /// If the local FAT cannot be listed.
    pub(crate) async fn scrub_once(&self, rate: u64) -> Result<u64, AgentError> {
        let mut after = None;
        let mut damaged = 0;
        loop {
            let page = self.storage.list(after, PAGE).await?;
            let Some(last) = page.last() else {
                let finished = Some(Instant::now());
                *lock(&self.progress) = ScrubberProgress { finished, copies: 0 };
                return Ok(damaged);
            };
            after = Some(last.copy);
            for entry in page.iter().filter(|entry| entry.tombstones.is_empty()) {
                lock(&self.progress).copies += 1;
                let (bytes, bad) = match self.reader.verify_copy(entry).await {
                    Ok(bytes) => (bytes, None),
                    Err(bad) => (0, Some(bad)),
                };
                if let Some((device, lost)) = bad
                    && self.is_unchanged(entry).await?
                {
                    damaged += 1;
                    self.storage.damage.record_read_failure(device, entry.copy, lost);
                }
                let pause = bytes as f64 / rate.max(1) as f64;
                if pause > 0.001 {
                    tokio::time::sleep(Duration::from_secs_f64(pause.min(10.0))).await;
                }
            }
        }
    }

    /// Whether `entry` has been neither moved by compaction nor deleted since it was listed.
    async fn is_unchanged(&self, entry: &CopyEntry) -> Result<bool, AgentError> {
        let found = self.storage.find(entry.copy).await?;
        Ok(found.as_ref() == Some(entry))
    }
}
