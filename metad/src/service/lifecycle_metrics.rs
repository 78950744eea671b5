//! Metrics on the progress of lifecycle rules, read from the state on each scrape.

use crate::node::Metad;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, IntGaugeVec, Opts, Registry};
use std::sync::{Arc, Weak};
use ullage_model::namespace::lifecycle::{self, LifecycleStatus};

/// Reads a node's state on each scrape, without keeping the node alive.
struct LifecycleCollector {
    metad: Weak<Metad>,
    actions: IntGaugeVec,
    backlog: IntGaugeVec,
    clock_behind: IntGauge,
}

/// Registers the lifecycle metrics of `metad`.
pub(super) fn register(metad: &Arc<Metad>, registry: &Registry) -> prometheus::Result<()> {
    let named = |name: &str, help: &str| Opts::new(format!("ullage_metad_lifecycle_{name}"), help);
    registry.register(Box::new(LifecycleCollector {
        metad: Arc::downgrade(metad),
        actions: IntGaugeVec::new(
            named(
                "actions",
                "Actions performed by lifecycle rules since the store was created.",
            ),
            &["action"],
        )?,
        backlog: IntGaugeVec::new(
            named("backlog", "Lifecycle work that is still pending, by kind."),
            &["of"],
        )?,
        clock_behind: IntGauge::with_opts(named(
            "clock_behind_seconds",
            "Seconds by which the lifecycle clock lags the leader's clock.",
        ))?,
    }))
}

impl LifecycleCollector {
    fn all(&self) -> [&dyn Collector; 3] {
        [&self.actions, &self.backlog, &self.clock_behind]
    }

    fn set(&self, status: &LifecycleStatus) {
        let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        let done = &status.done;
        for (gauge, label, value) in [
            (&self.actions, "expired", done.expired),
            (&self.actions, "noncurrent_expired", done.noncurrent_expired),
            (
                &self.actions,
                "delete_markers_removed",
                done.delete_markers_removed,
            ),
            (&self.actions, "uploads_aborted", done.uploads_aborted),
            (&self.actions, "transitioned", done.transitioned),
            (&self.backlog, "due", status.due),
            (&self.backlog, "walks", status.walks),
            (&self.backlog, "transitions_pending", status.transitions_pending),
        ] {
            gauge.with_label_values(&[label]).set(signed(value));
        }
        self.clock_behind.set(signed(status.clock_behind_ms / 1000));
    }
}

impl Collector for LifecycleCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.all().into_iter().flat_map(Collector::desc).collect()
    }

    /// Returns no metrics if the node has stopped or its state cannot be read, rather than reporting unknown
    /// values.
    fn collect(&self) -> Vec<MetricFamily> {
        let Some(metad) = self.metad.upgrade() else {
            return Vec::new();
        };
        let state = metad.stale();
        match lifecycle::status(&state.snapshot()) {
            Ok(status) => self.set(&status.unwrap_or_default()),
            Err(error) => {
                tracing::error!(%error, "cannot read the lifecycle status for metrics");
                return Vec::new();
            }
        }
        self.all().into_iter().flat_map(Collector::collect).collect()
    }
}
