//! Confirms to each vendor how many of its bytes this gateway has received and verified.
//!
//! These are the bytes that [`super::transfers`] reports for the ledgers, but as a running total for each session and
//! vendor, which is safe to repeat. A total is sent only after it has grown. If a vendor stays unreachable, the
//! attempts end, and the confirmation of the session's next read from it includes what it missed.

use crate::cluster::agent_client::AgentClient;
use crate::limits::TRANSFER_REPORT_SHUTDOWN_TIMEOUT;
use futures::StreamExt as _;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Notify;
use ullage_model::ids::{SessionId, VendorId};
use ullage_protocol::chunk::DownloadConfirmation;

/// How long reads are collected before they are confirmed, and the delay before a retry.
const BATCH_INTERVAL: Duration = Duration::from_secs(5);
/// Enough for two minutes, in which a vendor can restart.
const ATTEMPTS: u32 = 24;
const CALLS_IN_FLIGHT: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Confirmations {
    totals: Mutex<BTreeMap<(SessionId, VendorId), Total>>,
    has_work: Notify,
}

#[derive(Debug, Default)]
struct Total {
    bytes: u64,
    /// Zero once the vendor has acknowledged `bytes`.
    attempts_left: u32,
}

impl Confirmations {
    pub(super) fn add(&self, session: SessionId, vendor: VendorId, bytes: u64) {
        let mut totals = self.totals.lock();
        let total = totals.entry((session, vendor)).or_default();
        total.bytes = total.bytes.saturating_add(bytes);
        total.attempts_left = ATTEMPTS;
        self.has_work.notify_one();
    }

    /// Runs until it is dropped. It has no timer while nothing is read.
    pub(super) async fn run(&self, agents: &dyn AgentClient, current_session: impl Fn() -> SessionId) {
        loop {
            self.has_work.notified().await;
            tokio::time::sleep(BATCH_INTERVAL).await;
            self.send_batch(agents).await;
            let current = current_session();
            self.totals
                .lock()
                .retain(|(session, _), total| *session == current || total.attempts_left > 0);
        }
    }

    pub(super) async fn send_at_shutdown(&self, agents: &dyn AgentClient) {
        let sending = tokio::time::timeout(TRANSFER_REPORT_SHUTDOWN_TIMEOUT, self.send_batch(agents));
        if sending.await.is_err() {
            tracing::info!("a vendor did not respond at shutdown; its last downloads remain unconfirmed");
        }
    }

    async fn send_batch(&self, agents: &dyn AgentClient) {
        futures::stream::iter(self.take_due())
            .for_each_concurrent(CALLS_IN_FLIGHT, |(vendor, confirmation)| {
                self.send(agents, vendor, confirmation)
            })
            .await;
    }

    /// Returns the unacknowledged totals, and counts an attempt for each.
    fn take_due(&self) -> Vec<(VendorId, DownloadConfirmation)> {
        let mut due = Vec::new();
        for (&(session, vendor), total) in &mut *self.totals.lock() {
            if total.attempts_left > 0 {
                total.attempts_left -= 1;
                let total_bytes = total.bytes;
                due.push((vendor, DownloadConfirmation { session, total_bytes }));
            }
        }
        due
    }

    async fn send(&self, agents: &dyn AgentClient, vendor: VendorId, confirmation: DownloadConfirmation) {
        if let Err(error) = agents.confirm_downloads(vendor, confirmation).await {
            // Probes and health checks report an unreachable vendor.
            tracing::debug!(%vendor, %error, "cannot confirm downloads to the vendor");
            self.has_work.notify_one();
        } else if let Some(total) = self.totals.lock().get_mut(&(confirmation.session, vendor))
            && total.bytes == confirmation.total_bytes
        {
            total.attempts_left = 0;
        }
    }
}
