//! Relays request records from the gateways to operators. See [`ullage_protocol::trace`].

use super::gateway_calls::invalid;
use crate::leader::roster::gateway_sessions;
use crate::node::Metad;
use ullage_protocol::metad::MetadError;
use ullage_protocol::trace::{
    OpenTraces, TRACE_TTL_MS, TRACES_MAX, TraceReport, TraceRequest, TraceResponse,
};

impl Metad {
    /// Receives the records of the gateway with the instance number `gateway`.
    ///
    /// # Errors
    /// Fails if this node is not the leader.
    pub async fn report_traces(&self, gateway: u64, report: TraceReport) -> Result<OpenTraces, MetadError> {
        let leadership = self.leading().await?;
        let mut traces = leadership.soft.traces.lock();
        Ok(traces.report(gateway, report, self.clock().now()))
    }

    /// Opens or continues a trace.
    ///
    /// # Errors
    /// Fails if this node is not the leader, or if too many traces are open.
    pub async fn read_trace(&self, request: TraceRequest) -> Result<TraceResponse, MetadError> {
        let leadership = self.leading().await?;
        let sessions = gateway_sessions(&**self.stale())?.into_iter();
        let gateways = sessions.map(|row| (row.instance, row.gateway)).collect();
        let response = leadership
            .soft
            .traces
            .lock()
            .read(request, gateways, self.clock().now());
        response.ok_or_else(|| {
            invalid(&format!(
                "{TRACES_MAX} traces are already running. Stop one, and try again after {} s",
                TRACE_TTL_MS / 1000
            ))
        })
    }
}
