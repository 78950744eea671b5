//! Finds the copies that a vendor lacks when it starts or a device returns, because either may be an old snapshot or a clone. Until
//! the leader has committed these losses, heartbeats report the vendor as uncompared, and its copies do not count as protection.
//!
//! If the index was rolled back or rebuilt, it differs from the FAT. If only a device was rolled back, the index points beyond the
//! end of its segments, whose IDs are never reused. Neither check reads a segment or deletes anything.

use super::compare::{Comparer, INITIAL_DELAY, PAGE, READY_POLL_INTERVAL, REPORT_PAUSE, URGENT_RETRY};
use crate::error::AgentError;
use crate::storage::Storage;
use crate::storage::local_fat::CopyEntry;
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

pub(crate) struct ReturnCheck {
    pub(super) comparer: Arc<Comparer>,
    /// The number of requests that no completed check covers. The start is the first.
    pub(super) requests: watch::Sender<u64>,
    pub(super) report: Arc<Notify>,
}

impl ReturnCheck {
    pub(crate) fn request(&self) {
        self.requests.send_modify(|requests| *requests += 1);
    }

    pub(crate) fn is_pending(&self) -> bool {
        *self.requests.borrow() > 0
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(&self) {
        // A device that the index lacks gets time to be mounted, because all its copies would be reported lost.
        let mount_deadline = Instant::now() + INITIAL_DELAY;
        while self.comparer.may_miss_copies() && Instant::now() < mount_deadline {
            sleep(READY_POLL_INTERVAL).await;
        }
        let mut requests = self.requests.subscribe();
        let mut retries = 0;
        while requests.wait_for(|requests| *requests > 0).await.is_ok() {
            let covered = *requests.borrow();
            match Box::pin(self.check()).await {
                Ok(true) => {
                    retries = 0;
                    self.requests.send_modify(|requests| *requests -= covered);
                    self.report.notify_one();
                }
                Ok(false) => sleep(READY_POLL_INTERVAL).await,
                Err(error) => {
                    tracing::warn!(%error, "cannot check whether this vendor lacks copies; retrying");
                    sleep(URGENT_RETRY.delay(retries)).await;
                    retries = retries.saturating_add(1);
                }
            }
        }
    }

    /// Returns false if the vendor is not ready.
    async fn check(&self) -> Result<bool, AgentError> {
        let Some(unindexed) = self.comparer.find_missing().await? else {
            return Ok(false);
        };
        let missing = unindexed + self.find_truncated().await?;
        if missing > 0 {
            tracing::warn!(
                missing,
                "this vendor lacks copies, which will be rebuilt; its disks may have been rolled back"
            );
        }
        let damage = &self.comparer.storage.damage;
        for damaged in damage.damaged() {
            while damage.is_pending(damaged.copy) {
                sleep(REPORT_PAUSE).await;
            }
        }
        Ok(true)
    }

    /// Reports the indexed copies that their segments no longer contain, and returns their number.
    async fn find_truncated(&self) -> Result<u64, AgentError> {
        let storage = &self.comparer.storage;
        let (mut after, mut truncated) = (None, 0);
        loop {
            let page = storage.list(after, PAGE).await?;
            let Some(last) = page.last() else {
                return Ok(truncated);
            };
            after = Some(last.copy);
            let select = move |storage: &Storage| {
                Vec::from_iter(page.into_iter().filter(|entry| is_truncated(storage, entry)))
            };
            for entry in storage.blocking(select).await? {
                // Compaction may have moved the copy since it was listed.
                if storage
                    .find(entry.copy)
                    .await?
                    .is_some_and(|now| now.is_complete() && now.pieces == entry.pieces)
                {
                    self.comparer.report_lost(entry.copy).await;
                    truncated += 1;
                }
            }
        }
    }
}

/// The pieces on an offline device are checked when it returns.
fn is_truncated(storage: &Storage, entry: &CopyEntry) -> bool {
    entry.pieces.iter().any(|(_, piece)| {
        let open = storage.devices.get(piece.device);
        open.is_ok_and(|open| {
            !open
                .device
                .has_segment_of(piece.segment, u64::from(piece.offset) + 1)
        })
    })
}
