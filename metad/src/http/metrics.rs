//! Metrics for incoming calls.

use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use ullage_metrics::metrics;
use ullage_protocol::calls::METAD_CALLS;
use ullage_protocol::metad::MetadError;

/// The upper bounds of the call duration buckets, in seconds.
const SECONDS: [f64; 11] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 1.0, 5.0, 20.0,
];

metrics! {
    #[derive(Clone, Debug)]
    pub struct CallMetrics {
        /// Calls handled by this node, by route and result (the answer label).
        ///
        /// `answer` is `done`, `refused`, `no_room` (no space), `vendors_away` (offline), `overloaded`, `unavailable`,
        /// `not_leader` or `unknown`.
        #[metric("ullage_metad_calls_total", labels("route", "answer"))]
        calls: IntCounterVec,
        /// Time from a call's request headers to its response, by route. Includes receiving the body and waiting for the leader.
        ///
        /// A forwarded call counts on both nodes.
        #[metric("ullage_metad_call_duration_seconds", labels("route"), buckets = SECONDS)]
        durations: HistogramVec,
        /// Calls in flight.
        #[metric("ullage_metad_calls_in_flight")]
        pub(crate) in_flight: IntGauge,
        /// Total request bytes of the calls in flight.
        #[metric("ullage_metad_call_bytes_in_flight")]
        pub(super) in_flight_bytes: IntGauge,
        /// Calls rejected because too many calls or bytes were in flight, or because too many vendors enrolled at once.
        #[metric("ullage_metad_calls_not_admitted_total")]
        pub(super) not_admitted: IntCounter,
        /// Calls forwarded to the leader by this node.
        ///
        /// It grows if clients do not connect to the leader directly.
        #[metric("ullage_metad_calls_forwarded_total")]
        pub(super) forwarded: IntCounter,
    }
    internal {
        /// One histogram per route, resolved in advance so that no call contends for the lock of the whole
        /// vector.
        seconds: Arc<BTreeMap<&'static str, Histogram>> = Arc::new(by_route(&durations)),
    }
}

fn by_route(durations: &HistogramVec) -> BTreeMap<&'static str, Histogram> {
    METAD_CALLS
        .iter()
        .map(|call| (call.route.path, durations.with_label_values(&[call.route.path])))
        .collect()
}

impl CallMetrics {
    /// Records the duration of a call. Paths that are not routes of this service are ignored.
    pub(super) fn record_duration(&self, path: &str, record_duration: Duration) {
        if let Some(seconds) = self.seconds.get(path) {
            seconds.observe(record_duration.as_secs_f64());
        }
    }

    /// Counts a call by its result.
    pub(super) fn record_result<T>(&self, path: &str, result: &Result<T, MetadError>) {
        let label = match result {
            Ok(_) => "done",
            Err(MetadError::Refused(_) | MetadError::VendorInUse(_)) => "refused",
            Err(MetadError::NoSpace(_)) => "no_room",
            Err(MetadError::VendorsOffline(_)) => "vendors_away",
            Err(MetadError::Overloaded) => "overloaded",
            Err(MetadError::Unavailable(_)) => "unavailable",
            Err(MetadError::NotLeader { .. }) => "not_leader",
            Err(MetadError::Unknown(_)) => "unknown",
        };
        self.calls.with_label_values(&[path, label]).inc();
    }
}
