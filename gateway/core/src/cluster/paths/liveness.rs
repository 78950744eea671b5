//! Checks whether a vendor's process responds, with one ping for all the writes that wait for it.

use super::PathTable;
use crate::cluster::agent_client::AgentClient;
use crate::environment::Clock;
use crate::limits::{WRITE_PING_INTERVAL, WRITE_PING_TIMEOUT};
use std::sync::Arc;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;

/// How long a vendor is the last choice for writes after a spare vendor was needed.
const WRITE_LAST: Duration = Duration::from_secs(10);
/// The timeout is counted in steps, so that a gateway that was itself paused or starved does not blame the vendor.
const TIMEOUT_STEPS: u32 = 10;

/// When the last ping ended, and whether it got a response. It is locked during a ping.
pub(super) type LastPing = Arc<tokio::sync::Mutex<Option<(MonotonicTime, bool)>>>;

impl PathTable {
    /// Returns whether `vendor` responds to a ping in time.
    pub async fn responds(&self, vendor: VendorId, agents: &dyn AgentClient, clock: &dyn Clock) -> bool {
        let last = Arc::clone(&self.paths.lock().entry(vendor).or_default().last_ping);
        let mut last = last.lock().await;
        if let Some((at, responded)) = *last
            && clock.monotonic().since(at) < WRITE_PING_INTERVAL
        {
            return responded;
        }
        let Some(ping) = agents.ping(vendor, WRITE_PING_TIMEOUT * TIMEOUT_STEPS) else {
            return true;
        };
        let timeout = async {
            for _ in 0..TIMEOUT_STEPS {
                tokio::time::sleep(WRITE_PING_TIMEOUT / TIMEOUT_STEPS).await;
            }
        };
        let responded = tokio::select! {
            biased;
            response = ping => response.is_ok(),
            () = timeout => false,
        };
        *last = Some((clock.monotonic(), responded));
        responded
    }

    /// Records that a copy for `vendor` was also sent to a spare vendor. That does not make it count as offline, which
    /// would let a short pause cause under-replicated writes.
    pub fn write_overtaken(&self, vendor: VendorId, now: MonotonicTime) {
        self.with(vendor, |path| path.write_last_until = now + WRITE_LAST);
    }
}
