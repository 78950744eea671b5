//! Computes the MD5 of large bodies on other threads, while their requests receive and encrypt the next bytes.
//!
//! At most half of the cores hash at a time. While some of these slots are free, each body is hashed alone, which is fastest for its
//! client. Otherwise bodies wait with full queues, and the next free slot hashes them together in SIMD lanes.
//!
//! MD5 limits the speed of a single upload. While cores are spare, a job therefore continues with its body's next backlog, and the
//! hashing does not pause until the request has woken up and started another job.

use std::sync::{Arc, LazyLock};
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinHandle;
use ullage_gateway_core::spare_cores;
use ullage_s3_protocol::md5::Backlog;
use ullage_s3_protocol::{ErrorCode, Result};

static SLOTS: LazyLock<Semaphore> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Semaphore::new(cores.div_ceil(2))
});

/// The hashing of one body, which has at most one job at a time.
#[derive(Debug, Default)]
pub(crate) struct BackgroundMd5 {
    job: Option<JoinHandle<()>>,
    /// Notified when the job continues with another backlog.
    continued: Arc<Notify>,
}

impl BackgroundMd5 {
    /// Waits until `backlog` is being hashed.
    ///
    /// # Errors
    /// InternalError if the previous job failed, because the digest would then be wrong.
    pub(crate) async fn submit(&mut self, backlog: Backlog) -> Result<()> {
        if let Some(job) = &mut self.job {
            let outcome = tokio::select! {
                biased;
                outcome = job => outcome,
                () = self.continued.notified() => return Ok(()),
            };
            self.job = None;
            outcome.map_err(|_| ErrorCode::InternalError)?;
        }
        // Let the other uploads on this thread fill their queues, so that they can join the batch.
        tokio::task::yield_now().await;
        // The caller may stop polling while it commits chunks. A slot that it was given meanwhile would block all other uploads.
        self.job = tokio::spawn(start(backlog, Arc::clone(&self.continued)))
            .await
            .map_err(|_| ErrorCode::InternalError)?;
        Ok(())
    }
}

/// Waits for a slot and starts a job, unless another body's batch has taken the backlog.
async fn start(backlog: Backlog, continued: Arc<Notify>) -> Option<JoinHandle<()>> {
    // The semaphore is never closed.
    let slot = SLOTS.acquire().await.ok().filter(|_| backlog.is_due())?;
    let is_last_slot = SLOTS.available_permits() == 0;
    Some(tokio::task::spawn_blocking(move || {
        if is_last_slot {
            backlog.hash_in_batch();
        } else {
            backlog.hash_alone();
        }
        while backlog.is_due() && spare_cores::are_available() {
            continued.notify_one();
            backlog.hash_alone();
        }
        drop(slot);
    }))
}
