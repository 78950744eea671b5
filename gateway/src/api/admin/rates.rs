//! What this gateway's S3 listener has done since it started. Two answers of one gateway give rates.

use crate::api::context::ApiContext;
use crate::api::metrics::ServerMetrics;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

/// The answer of `GET /v1/rates`.
#[derive(Debug, Serialize)]
pub(super) struct Totals {
    /// Tells this process from other gateways behind the same address, and from itself before a restart.
    gateway: String,
    uptime_ms: u128,
    requests: u64,
    /// Those answered with a status of 500 or above, but for 501.
    errors: u64,
    received_bytes: u64,
    sent_bytes: u64,
}

/// Where [`Totals`] come from.
#[derive(Debug)]
pub(super) struct Counters {
    metrics: Arc<ServerMetrics>,
    gateway: u64,
    started: Duration,
}

impl Counters {
    pub(super) fn new(shared: &ApiContext, metrics: Arc<ServerMetrics>) -> Self {
        Self {
            metrics,
            gateway: shared.random.number(),
            started: shared.clock.monotonic(),
        }
    }

    pub(super) fn totals(&self, shared: &ApiContext) -> Totals {
        Totals {
            gateway: format!("{:016x}", self.gateway),
            uptime_ms: shared.clock.monotonic().saturating_sub(self.started).as_millis(),
            requests: self.metrics.requests_with(|_| true),
            errors: self
                .metrics
                .requests_with(|status| status.starts_with('5') && status != "501"),
            received_bytes: self.metrics.received.get(),
            sent_bytes: self.metrics.sent.get(),
        }
    }
}
