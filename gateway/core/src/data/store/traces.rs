//! The calls that relay request records through the metadata leader. See [`ullage_protocol::trace`].

use super::Store;
use crate::error::Error;
use std::time::Duration;
use tokio::time::Instant;
use ullage_protocol::trace::{OpenTraces, TraceReport, TraceRequest, TraceResponse};

impl Store {
    /// Returns the name under which operators see this gateway.
    #[must_use]
    pub fn gateway_name(&self) -> &str {
        &self.engine.keeper.gateway
    }

    /// Returns when a periodic task should run next, so that an idle gateway wakes once for all of them.
    #[must_use]
    pub fn next_tick(&self, interval: Duration) -> Instant {
        self.engine.keeper.next_tick(interval)
    }

    /// Sends this gateway's records, and returns the traces to record for.
    pub async fn report_traces(&self, report: TraceReport) -> Result<OpenTraces, Error> {
        Ok(self.engine.context.metad.report_traces(report).await?)
    }

    /// Opens or continues a trace.
    pub async fn read_trace(&self, request: TraceRequest) -> Result<TraceResponse, Error> {
        Ok(self.engine.context.metad.read_trace(request).await?)
    }
}
