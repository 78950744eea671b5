//! Metrics of the listeners. The handles for each operation are cached, so that requests do not wait for the
//! registry's lock. The data path's metrics are in [`ullage_gateway_core::metrics`].

use http::StatusCode;
use prometheus::core::Collector as _;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};
use std::collections::HashMap;
use std::sync::OnceLock;
use std::time::Duration;
use ullage_metrics::{GaugeSeries as _, metrics};
use ullage_s3_protocol::S3Error;
use ullage_s3_protocol::refusal::Refusal;

/// Upper bounds of the histogram buckets for request durations, in seconds.
const SECONDS: [f64; 16] = [
    0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 20.0, 60.0,
];
/// Additional buckets for durations that depend on the client's speed.
const LONG_SECONDS: [f64; 2] = [300.0, 1800.0];
/// The label for requests whose operation could not be determined.
const UNKNOWN: &str = "Unknown";
/// Statuses whose counters are cached. The others are looked up on each request.
const STATUSES: [u16; 16] = [
    200, 204, 206, 304, 400, 403, 404, 405, 409, 411, 412, 416, 500, 501, 503, 507,
];

metrics! {
    /// The metrics of one gateway's listeners.
    #[derive(Debug)]
    pub struct ServerMetrics {
        /// S3 requests served, by operation and HTTP status.
        #[metric("ullage_gateway_requests_total", labels("operation", "status"))]
        requests: IntCounterVec,
        /// Time from receiving the request headers to sending the response headers.
        #[metric("ullage_gateway_request_duration_seconds", labels("operation"), buckets = SECONDS)]
        durations: HistogramVec,
        /// Time from receiving the headers of an object GET to sending the last byte of the response.
        ///
        /// It grows with slow clients.
        #[metric("ullage_gateway_get_last_byte_seconds", buckets = [&SECONDS[..], &LONG_SECONDS].concat())]
        pub(crate) last_byte: Histogram,
        /// S3 requests in progress.
        #[metric("ullage_gateway_requests_in_flight")]
        pub(crate) in_flight: IntGauge,
        /// S3 requests whose client disconnected before the response was complete.
        #[metric("ullage_gateway_requests_cancelled_total")]
        pub(crate) cancelled: IntCounter,
        /// S3 requests rejected for reasons other than their content, such as authentication, quotas or overload, by reason.
        ///
        /// `reason` is `signature` (also unknown keys), `clock`, `denied`, `quota`, `rate_limit` or a [server-side
        /// reason](../runbooks/S3SlowDown.md).
        #[metric("ullage_gateway_refusals_total", labels("reason" = refusal_labels()))]
        refusals: IntCounterVec,
        /// Open connections by listener.
        #[metric("ullage_gateway_connections", labels("listener" = ["s3", "admin"]))]
        connections: IntGaugeVec,
        /// Maximum number of open connections, by listener.
        ///
        /// It follows the limit on open files. Further connections wait.
        #[metric("ullage_gateway_connections_max", labels("listener"))]
        connections_max: IntGaugeVec,
        /// Bytes of request bodies received, by listener.
        ///
        /// They are counted before decoding.
        #[metric("ullage_gateway_http_received_bytes_total", labels("listener" = ["s3", "admin"]))]
        received_by_listener: IntCounterVec,
        /// Bytes of response bodies sent by the S3 listener.
        #[metric("ullage_gateway_http_sent_bytes_total")]
        pub sent: IntCounter,
    }
    internal {
        operations: HashMap<&'static str, OnceLock<OperationMetrics>> = HashMap::new(),
        unknown: OnceLock<OperationMetrics> = OnceLock::new(),
        pub received: IntCounter = received_by_listener.with_label_values(&["s3"]),
        pub admin_received: IntCounter = received_by_listener.with_label_values(&["admin"]),
        pub(crate) s3_connections: IntGauge = connections.with_label_values(&["s3"]),
        pub(crate) admin_connections: IntGauge = connections.with_label_values(&["admin"]),
    }
}

fn refusal_labels() -> Vec<&'static str> {
    Refusal::ALL.iter().map(|refusal| refusal.label()).collect()
}

#[derive(Debug)]
struct OperationMetrics {
    name: &'static str,
    seconds: Histogram,
    statuses: [OnceLock<IntCounter>; STATUSES.len()],
}

impl ServerMetrics {
    /// Registers the metrics. `connections_max` is the connection limit of each listener, and `operations`
    /// lists all values of the `operation` label.
    ///
    /// # Errors
    /// Fails if `registry` already has metrics with these names.
    pub fn new(
        registry: &Registry,
        connections_max: &[(&str, usize)],
        operations: &[&'static str],
    ) -> prometheus::Result<Self> {
        let mut metrics = Self::register(registry)?;
        metrics.operations = operations.iter().map(|name| (*name, OnceLock::new())).collect();
        for &(listener, limit) in connections_max {
            metrics.connections_max.set(&[listener], limit as u64);
        }
        Ok(metrics)
    }

    /// Records a request whose response is about to be sent.
    pub(crate) fn record_response(
        &self,
        operation: Option<&'static str>,
        status: StatusCode,
        duration: Duration,
    ) {
        let handles = match operation.map(|name| (name, self.operations.get(name))) {
            Some((name, Some(cell))) => cell.get_or_init(|| self.operation_metrics(name)),
            _ => self.unknown.get_or_init(|| self.operation_metrics(UNKNOWN)),
        };
        handles.seconds.observe(duration.as_secs_f64());
        let counter = |status: &str| self.requests.with_label_values(&[handles.name, status]);
        match STATUSES.iter().position(|known| *known == status.as_u16()) {
            Some(index) => handles.statuses[index]
                .get_or_init(|| counter(status.as_str()))
                .inc(),
            None => counter(status.as_str()).inc(),
        }
    }

    /// Counts a request that failed with `error`, if its cause is one of the tracked rejection reasons.
    pub fn record_rejection(&self, error: &S3Error) {
        if let Some(refusal) = error.refusal() {
            self.refusals.with_label_values(&[refusal.label()]).inc();
        }
    }

    /// Returns the number of requests whose three-digit response status satisfies `matches_status`.
    pub fn requests_with(&self, matches_status: impl Fn(&str) -> bool) -> u64 {
        let mut sum = 0;
        for family in self.requests.collect() {
            for metric in family.get_metric() {
                if let [operation, status] = metric.get_label()
                    && matches_status(status.value())
                {
                    sum += self
                        .requests
                        .with_label_values(&[operation.value(), status.value()])
                        .get();
                }
            }
        }
        sum
    }

    fn operation_metrics(&self, name: &'static str) -> OperationMetrics {
        OperationMetrics {
            name,
            seconds: self.durations.with_label_values(&[name]),
            statuses: std::array::from_fn(|_| OnceLock::new()),
        }
    }
}

/// Counts a request as cancelled if it is dropped before [`CancellationGuard::disarm`] is called.
#[derive(Debug)]
pub struct CancellationGuard(Option<IntCounter>);

impl CancellationGuard {
    pub(crate) fn new(cancelled: &IntCounter) -> Self {
        Self(Some(cancelled.clone()))
    }

    /// Marks the request as finished, successfully or not, rather than abandoned by its client.
    pub(crate) fn disarm(&mut self) {
        self.0 = None;
    }
}

impl Drop for CancellationGuard {
    fn drop(&mut self) {
        if let Some(cancelled) = self.0.take() {
            cancelled.inc();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::s3::pipeline::operation_names;

    #[test]
    fn each_operation_has_one_cached_handle_and_is_counted_by_status() {
        let metrics = ServerMetrics::new(&Registry::new(), &[], &operation_names()).unwrap();
        assert_eq!(metrics.operations.len(), operation_names().len());
        metrics.record_response(Some("GetObject"), StatusCode::OK, Duration::from_millis(1));
        metrics.record_response(Some("GetObject"), StatusCode::IM_A_TEAPOT, Duration::ZERO);
        metrics.record_response(None, StatusCode::BAD_REQUEST, Duration::ZERO);
        let count = |operation, status| metrics.requests.with_label_values(&[operation, status]).get();
        assert_eq!(
            (
                count("GetObject", "200"),
                count("GetObject", "418"),
                count(UNKNOWN, "400")
            ),
            (1, 1, 1)
        );
    }
}
