//! Totals for this gateway's S3 listener since it started. Clients compute rates from two responses of the
//! same gateway.

use crate::api::context::ApiContext;
use crate::api::metrics::ServerMetrics;
use std::sync::Arc;
use std::time::Duration;
use ullage_admin_api::gateway::RequestTotals;

/// The source of [`RequestTotals`].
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

    pub(super) fn totals(&self, shared: &ApiContext) -> RequestTotals {
        let uptime = shared.clock.monotonic().saturating_sub(self.started);
        RequestTotals {
            gateway: format!("{:016x}", self.gateway),
            uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX),
            requests: self.metrics.requests_with(|_| true),
            errors: self
                .metrics
                .requests_with(|status| status.starts_with('5') && status != "501"),
            received_bytes: self.metrics.received.get(),
            sent_bytes: self.metrics.sent.get(),
        }
    }
}
