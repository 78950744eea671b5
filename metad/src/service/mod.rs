//! The metadata service's API, independent of transport: one object whose methods handle the calls of
//! gateways ([`gateway_calls`]), the calls of vendor agents ([`registration`], [`heartbeats`] and
//! [`copy_checks`]), and cluster membership ([`member_calls`]).

mod active_agent;
mod alerts;
mod allocate;
mod backup_polls;
mod backups;
mod batch_cache;
pub(crate) mod ca_keeper;
mod collector;
mod copy_checks;
mod deletion_orders;
mod deletions;
mod device_updates;
mod directory;
mod disk_metrics;
mod disks;
mod first_layout;
mod gateway_calls;
mod gateway_vendors;
mod heartbeat_state;
mod heartbeats;
mod joining;
mod leave;
mod ledger_metrics;
mod lifecycle_metrics;
mod member_calls;
mod moves;
mod off_site_check;
mod off_site_metrics;
mod offers;
mod owner_calls;
mod prices;
mod queries;
mod reachability;
mod recovery;
mod registration;
mod repair_status;
mod reserve;
mod reserved_space;
mod restore;
mod scrubs;
mod secret_rotation;
mod stalls;
mod traces;
mod traffic_metrics;
mod usable_space;
mod vendor_backup;
mod vendor_backup_metrics;
mod vendor_series;
mod witnesses;

pub use vendor_backup::BackupPin;

use crate::config::MetadConfig;
use crate::error::Error;
use crate::node::{Metad, MetadParts};
use crate::{health, tasks};
use disk_metrics::DiskMetrics;
use futures::future::BoxFuture;
use ledger_metrics::LedgerMetrics;
use lifecycle_metrics::LifecycleMetrics;
use off_site_metrics::OffSiteMetrics;
use stalls::StallMetrics;
use std::sync::Arc;
use std::time::Duration;
use traffic_metrics::TrafficMetrics;
use ullage_protocol::metad::MetadError;
use vendor_backup_metrics::BackupMetrics;

/// How long a single node may take to become the leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

impl Metad {
    /// Waits until a node without peers has taken over as the leader. On a slow disk that may take several attempts. An attempt has no
    /// timeout, because it may have to back up and raise the metadata of an older release.
    ///
    /// # Errors
    /// Fails if the raise does, or if the node stops or is not elected in time.
    pub async fn wait_for_leadership(&self) -> Result<(), Error> {
        let mut first_failure = None;
        loop {
            match Box::pin(self.take_over()).await {
                Ok(_) => return Ok(()),
                Err(
                    Error::NotLeader { .. }
                    | Error::LeaderNotReady
                    | Error::ReadUnconfirmed { .. }
                    | Error::OutcomeUnknown { .. },
                ) if first_failure
                    .get_or_insert_with(tokio::time::Instant::now)
                    .elapsed()
                    < ELECTION_TIMEOUT => {}
                Err(error) => return Err(error),
            }
            if let Some(reason) = self.failure() {
                return Err(Error::Stopped { reason });
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Opens the node in `parts.data` and starts its background tasks. The node may not belong to a cluster
    /// or know a leader yet; see [`Metad::is_ready`].
    ///
    /// # Errors
    /// Fails if the data directory is rejected, damaged or in use, or the log cannot be recovered.
    pub fn assemble(config: MetadConfig, parts: MetadParts<'_>) -> BoxFuture<'_, Result<Arc<Self>, Error>> {
        Box::pin(async move {
            let registry = parts.registry;
            let metad = Self::open(config, parts).await?;
            collector::register(&metad, registry)?;
            metad.export_on_scrape(registry, "the disks", DiskMetrics::read)?;
            metad.export_on_scrape(registry, "the vendor ledgers", LedgerMetrics::read)?;
            metad.export_on_scrape(registry, "the lifecycle status", LifecycleMetrics::read)?;
            metad.export_on_scrape(registry, "the write stalls", StallMetrics::read)?;
            metad.export_on_scrape(registry, "the vendors' traffic", TrafficMetrics::read)?;
            metad.export_on_scrape(registry, "the backup on vendors", BackupMetrics::read)?;
            metad.export_on_scrape(registry, "the off-site copy", OffSiteMetrics::read)?;
            health::register_metric(&metad, registry)?;
            metad.spawn_until_stopped("cluster time", tasks::clock::run(Arc::clone(&metad)));
            metad.spawn_until_stopped("health checks", health::run(Arc::clone(&metad)));
            if metad.is_preview() {
                return Ok(metad);
            }
            metad.spawn_until_stopped("leader tasks", tasks::run(Arc::clone(&metad)));
            metad.spawn_until_stopped("backup on vendors", tasks::vendor_backup::run(Arc::clone(&metad)));
            metad
                .tasks
                .spawn("roster", Arc::clone(&metad).keep_roster_fresh());
            let scratch = Arc::clone(&metad).keep_scratch();
            metad.tasks.spawn("bucket recovery", scratch);
            if metad.space.is_enabled() {
                let watch = Arc::clone(&metad.space)
                    .watch(Arc::clone(&metad.proposer.activity), metad.stop.subscribe());
                metad.tasks.spawn("free space watch", watch);
            }
            Ok(metad)
        })
    }

    /// Starts a background task, which is dropped when the node stops.
    fn spawn_until_stopped(&self, name: &str, work: impl Future<Output = ()> + Send + 'static) {
        let (mut stop, work) = (self.stop.subscribe(), Box::pin(work));
        self.tasks.spawn(name, async move {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stopped| *stopped) => {}
                () = work => {}
            }
        });
    }
}

/// Returns the error for a failed read of the local state. Nothing was changed.
pub(crate) fn unavailable(error: impl std::fmt::Display) -> MetadError {
    MetadError::Unavailable(error.to_string())
}
