//! Inventory reports. Each gateway claims due inventories one at a time, and generates their reports.

mod files;
mod report;

use super::context::WorkerContext;
use super::report_metrics::ReportMetrics;
use report::ReportOutcome;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;
use tracing::{debug, info, warn};
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::reports::FAILURE_BYTES_MAX;
use ullage_model::reply::ReportsReply;

/// How often a gateway checks for due inventories.
const POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Generates reports until the future is dropped.
pub(super) async fn run(shared: &WorkerContext, due: &Notify, metrics: &ReportMetrics) {
    loop {
        tokio::select! {
        () = due.notified() => {}
        () = sleep(POLL_INTERVAL) => {}
        }
        if let Some(store) = shared.host.serving()
            && let Err(error) = generate_all_due(shared, metrics, store).await
        {
            debug!(%error, "cannot claim or finish an inventory; it remains due");
        }
    }
}

async fn generate_all_due(
    shared: &WorkerContext,
    metrics: &ReportMetrics,
    store: &Store,
) -> Result<(), Error> {
    while let Some(ReportsReply::Claimed {
        run,
        bucket,
        document,
    }) = store.claim_inventory().await?
    {
        let id = run.inventory.id.as_str();
        let failure = match Box::pin(report::generate(shared, metrics, store, &run, &bucket, &document)).await
        {
            Ok(ReportOutcome::Complete) => {
                info!(bucket, id, "wrote an inventory report");
                metrics.inventories_written.inc();
                None
            }
            Ok(ReportOutcome::ClaimLost) => continue,
            Err(error) => {
                warn!(bucket, id, %error, "cannot write an inventory report; will retry later");
                metrics.inventories_failed.inc();
                // A character takes at most four bytes.
                Some(error.to_string().chars().take(FAILURE_BYTES_MAX / 4).collect())
            }
        };
        store.finish_inventory(run, failure).await?;
    }
    Ok(())
}
