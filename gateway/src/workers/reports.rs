//! Access logs and inventories, the objects that the gateway itself writes into buckets.

use super::access_log::{self, AccessLogs};
use super::context::WorkerContext;
use super::inventory;
use super::report_metrics::ReportMetrics;
use prometheus::Registry;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use ullage_transport::supervisor::Supervisor;

/// The state that request handlers share with the background tasks.
#[derive(Debug)]
pub(crate) struct Reports {
    /// Notified when an inventory is configured through this gateway.
    pub(crate) inventory_due: Notify,
    /// Access log records that have not been written yet.
    pub(crate) logs: AccessLogs,
    metrics: ReportMetrics,
}

impl Reports {
    /// Access logs will be written every `log_interval`.
    ///
    /// # Errors
    /// Fails if the metrics are already in `registry`.
    pub(crate) fn new(registry: &Registry, log_interval: Duration) -> prometheus::Result<Self> {
        let metrics = ReportMetrics::register(registry)?;
        Ok(Self {
            inventory_due: Notify::new(),
            logs: AccessLogs::new(log_interval, metrics.clone()),
            metrics,
        })
    }
}

/// The tasks run until `ended` signals that all requests have finished, and their log records are written. An
/// inventory that is still in progress is left to other gateways.
pub(crate) fn start_workers(
    shared: Arc<WorkerContext>,
    reports: Arc<Reports>,
    ended: CancellationToken,
    tasks: &Supervisor,
) {
    tasks.spawn("access logs", {
        let (shared, reports, ended) = (Arc::clone(&shared), Arc::clone(&reports), ended.clone());
        async move { access_log::run(&shared, &reports.logs, ended).await }
    });
    tasks.spawn("inventories", async move {
        let inventories = inventory::run(&shared, &reports.inventory_due, &reports.metrics);
        ended.run_until_cancelled(Box::pin(inventories)).await;
    });
}
