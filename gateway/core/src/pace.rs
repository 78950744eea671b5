//! Measures how well a client keeps up with sending a request body.
//!
//! A body has no deadline: only a client that sends nothing for [`CLIENT_IDLE_TIMEOUT`] has failed. The *lag*
//! identifies the clients to drop when others need their memory or connections. It grows while the gateway waits
//! for the client, and each [`BODY_BYTES_PER_S_MIN`] received take a second off it. It is never negative, so a
//! fast start does not excuse a later stall.

use crate::limits::{BODY_BYTES_PER_S_MIN, BODY_LAG_MAX, CLIENT_IDLE_TIMEOUT, PRESSURE_POLL_INTERVAL};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

#[derive(Debug)]
pub struct Pace {
    lag: Duration,
    idle: Duration,
    check_at: Instant,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            lag: Duration::ZERO,
            idle: Duration::ZERO,
            check_at: Instant::now() + PRESSURE_POLL_INTERVAL,
        }
    }
}

impl Pace {
    /// Waits for `next`. Returns `None` once per [`PRESSURE_POLL_INTERVAL`] if it is not ready, so that the caller can
    /// decide whether to keep waiting.
    pub async fn wait<T>(&mut self, next: impl Future<Output = T>) -> Option<T> {
        let began = Instant::now();
        let outcome = timeout_at(self.check_at, next).await.ok();
        // Any further delay was the gateway's own.
        let waited = began.elapsed().min(PRESSURE_POLL_INTERVAL);
        self.idle += waited;
        // The limit lets a client that has become faster catch up.
        self.lag = (self.lag + waited).min(2 * BODY_LAG_MAX);
        if outcome.is_none() {
            self.check_at = Instant::now() + PRESSURE_POLL_INTERVAL;
        }
        outcome
    }

    pub fn received(&mut self, bytes: usize) {
        let credit = Duration::from_micros(bytes as u64 * 1_000_000 / BODY_BYTES_PER_S_MIN);
        self.lag = self.lag.saturating_sub(credit);
        self.idle = Duration::ZERO;
    }

    #[must_use]
    pub fn lag(&self) -> Duration {
        self.lag
    }

    #[must_use]
    pub fn has_timed_out(&self) -> bool {
        self.idle >= CLIENT_IDLE_TIMEOUT
    }
}
