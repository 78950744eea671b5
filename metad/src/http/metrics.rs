//! Metrics for incoming calls.

use super::ROUTES;
use crate::error::Error;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use ullage_protocol::metad::MetadError;

/// The upper bounds of the call duration buckets, in seconds.
const SECONDS: [f64; 11] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 1.0, 5.0, 20.0,
];

#[derive(Clone, Debug)]
pub struct CallMetrics {
    calls: IntCounterVec,
    /// One histogram per route, resolved in advance so that no call contends for the lock of the whole
    /// vector.
    seconds: Arc<BTreeMap<&'static str, Histogram>>,
    pub(crate) in_flight: IntGauge,
    pub(super) in_flight_bytes: IntGauge,
    pub(super) not_admitted: IntCounter,
    pub(super) forwarded: IntCounter,
}

impl CallMetrics {
    /// Creates the metrics and registers them in `registry`.
    ///
    /// # Errors
    /// Fails if they are already registered.
    pub fn new(registry: &Registry) -> Result<Self, Error> {
        let create = || -> prometheus::Result<Self> {
            let seconds = HistogramVec::new(
                HistogramOpts::new(
                    "ullage_metad_call_duration_seconds",
                    "Time from a call's request headers to its response, by route. Includes receiving the body and waiting for the leader.",
                )
                .buckets(SECONDS.to_vec()),
                &["route"],
            )?;
            let metrics = Self {
                seconds: Arc::new(
                    ROUTES
                        .iter()
                        .map(|route| (route.path, seconds.with_label_values(&[route.path])))
                        .collect(),
                ),
                calls: IntCounterVec::new(
                    Opts::new(
                        "ullage_metad_calls_total",
                        "Calls handled by this node, by route and result (the answer label).",
                    ),
                    &["route", "answer"],
                )?,
                in_flight: IntGauge::new("ullage_metad_calls_in_flight", "Calls in flight.")?,
                in_flight_bytes: IntGauge::new(
                    "ullage_metad_call_bytes_in_flight",
                    "Total request bytes of the calls in flight.",
                )?,
                not_admitted: IntCounter::new(
                    "ullage_metad_calls_not_admitted_total",
                    "Calls rejected because too many calls or bytes were in flight, or because too many vendors enrolled at once.",
                )?,
                forwarded: IntCounter::new(
                    "ullage_metad_calls_forwarded_total",
                    "Calls forwarded to the leader by this node.",
                )?,
            };
            registry.register(Box::new(seconds))?;
            registry.register(Box::new(metrics.calls.clone()))?;
            registry.register(Box::new(metrics.in_flight.clone()))?;
            registry.register(Box::new(metrics.in_flight_bytes.clone()))?;
            registry.register(Box::new(metrics.not_admitted.clone()))?;
            registry.register(Box::new(metrics.forwarded.clone()))?;
            Ok(metrics)
        };
        create().map_err(|error| Error::Setting {
            key: "metrics",
            reason: error.to_string(),
        })
    }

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
