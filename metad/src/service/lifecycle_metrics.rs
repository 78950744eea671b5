//! Metrics on the progress of lifecycle rules, read from the state on each scrape.

use crate::node::Metad;
use prometheus::{IntGauge, IntGaugeVec};
use ullage_metrics::{GaugeSeries as _, metrics, to_i64};
use ullage_model::namespace::lifecycle;
use ullage_model::store::StoreError;

metrics! {
    pub(super) struct LifecycleMetrics {
        /// Actions performed by lifecycle rules since the store was created.
        ///
        /// `action` is `expired`, `noncurrent_expired`, `delete_markers_removed`, `uploads_aborted` or `transitioned`.
        #[metric("ullage_metad_lifecycle_actions", labels("action"))]
        actions: IntGaugeVec,
        /// Lifecycle work that is still pending, by kind.
        ///
        /// `of` is `due` for due tasks (up to 10,000), `walks` (bucket scans) or `transitions_pending`.
        #[metric("ullage_metad_lifecycle_backlog", labels("of"))]
        backlog: IntGaugeVec,
        /// Seconds by which the lifecycle clock lags the leader's clock.
        #[metric("ullage_metad_lifecycle_clock_behind_seconds")]
        clock_behind: IntGauge,
    }
}

impl LifecycleMetrics {
    pub(super) fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        let status = lifecycle::status(&metad.stale().snapshot())?.unwrap_or_default();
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
            gauge.set(&[label], value);
        }
        self.clock_behind.set(to_i64(status.clock_behind_ms / 1000));
        Ok(())
    }
}
