//! Requests the leader's approval before a shutdown.
//!
//! The other copies of this vendor's chunks may be on vendors that are currently offline. The agent therefore
//! keeps serving until the leader approves, but no longer than the shutdown timeout.

use crate::environment::MetadClient;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use ullage_protocol::repair::ShutdownApproval;

/// If no response arrives within this time on a local network, the agent assumes that there is no leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

/// The request for shutdown approval, and the latest response to it.
#[derive(Default)]
pub(crate) struct ApprovalState {
    requested: AtomicBool,
    response: Mutex<Option<ShutdownApproval>>,
    responded: Notify,
    /// Cancelled if the agent must stop without approval.
    pub(crate) skipped: CancellationToken,
}

impl ApprovalState {
    /// Returns whether heartbeats should request approval.
    pub(crate) fn is_requested(&self) -> bool {
        self.requested.load(Ordering::Relaxed)
    }

    /// Records the response to a heartbeat that requested approval.
    pub(crate) fn record_response(&self, response: Option<ShutdownApproval>) {
        *self.response.lock() = response;
        self.responded.notify_one();
    }

    /// Returns when the leader approves the shutdown, when no leader responds, or after `timeout`. `report`
    /// requests a heartbeat.
    pub(crate) async fn wait_for_approval(
        &self,
        timeout: Duration,
        metad: &dyn MetadClient,
        report: &Notify,
    ) {
        let deadline = Instant::now() + timeout;
        self.requested.store(true, Ordering::Relaxed);
        report.notify_one();
        let mut last_reason = None;
        loop {
            // A heartbeat may already be in flight, in which case only the next one carries the request.
            let response_deadline = deadline.min(Instant::now() + RESPONSE_TIMEOUT + 2 * metad.allowance());
            if timeout_at(response_deadline, self.responded.notified())
                .await
                .is_err()
            {
                let expired = Instant::now() >= deadline;
                let reason = if expired {
                    "shutdown timeout expired"
                } else {
                    "no response from the leader"
                };
                tracing::warn!(reason, "stopping without the leader's approval");
                return;
            }
            let Some(ShutdownApproval::NotYet(reason)) = self.response.lock().take() else {
                return;
            };
            if Instant::now() >= deadline {
                tracing::warn!(
                    reason,
                    "shutdown timeout expired; stopping without the leader's approval"
                );
                return;
            }
            if last_reason.as_ref() != Some(&reason) {
                tracing::warn!(reason, "shutting down: waiting for the leader's approval");
                last_reason = Some(reason);
            }
        }
    }
}
