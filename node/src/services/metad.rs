//! Opens the metadata service of a process, and gives it its places in the stop order.
//!
//! A member of a cluster has a certificate and ports, and rebuilds a damaged replica while the process continues. The service of a standalone
//! store takes only direct calls. It has nothing to rebuild from, so its failure stops the process.

use super::signals;
use crate::lifecycle::{Services, Stage};
use crate::{BadConfiguration, backups, process_metrics};
use anyhow::Context as _;
use prometheus::Registry;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use ullage_metad::Error;
use ullage_metad::clock::SystemClock;
use ullage_metad::config::{MetadConfig, MetadFile, Surroundings};
use ullage_metad::node::Metad;
use ullage_metad::server::{self, Environment};
use ullage_metad::store::{Budget, Databases};
use ullage_transport::network::TokioNetwork;
use ullage_transport::startup::Step;
use ullage_vendor_agent::storage::local_fat::IndexMemory;

/// How often the health of a service that takes only direct calls is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs `ullage metad`.
pub fn run(settings: MetadFile) -> anyhow::Result<()> {
    signals::serve(|stop| serve(settings, Surroundings::default(), stop))
}

/// Starts a member of a cluster on `runtime`.
pub(crate) fn start(
    services: &mut Services,
    runtime: &Handle,
    settings: MetadFile,
    surroundings: Surroundings,
) {
    // The gateway may get a request before the service has begun to run.
    surroundings.startup.set(Step::Opening);
    let backup = surroundings.last_backup.clone();
    services.start(Stage::LastBackup, |stop| async move {
        stop.cancelled().await;
        backup.request().await;
        Ok(())
    });
    services.start_on(runtime, Stage::Metadata, |stop| {
        serve(settings, surroundings, stop)
    });
}

async fn serve(
    settings: MetadFile,
    surroundings: Surroundings,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let backup = backups::source::from_settings(&settings)?;
    let environment = || {
        Ok(Environment {
            network: Arc::new(TokioNetwork),
            clock: Arc::new(SystemClock::default()),
            wall: Arc::new(SystemTime::now),
            random: Box::new(UnwrapErr(SysRng)),
            raft_seed: None,
            budget: None,
            data: None,
            databases: Databases::default(),
            surroundings: surroundings.clone(),
            backup: backup.clone(),
            registry: process_metrics::registry("metad").map_err(|error| Error::Setting {
                key: "metrics",
                reason: error.to_string(),
            })?,
        })
    };
    let result = server::run(&settings, &environment, stop).await;
    result.map_err(|error| match error {
        Error::Setting { .. } => BadConfiguration(error.to_string()).into(),
        other => anyhow::Error::from(other).context("the metadata node failed"),
    })
}

/// Opens a service that takes only direct calls. It shares `memory` unless the settings give it its own.
pub(crate) async fn open_direct(
    settings: &MetadFile,
    mut config: MetadConfig,
    kek_file: &Path,
    memory: &IndexMemory,
    registry: &Registry,
) -> anyhow::Result<Arc<Metad>> {
    config.restore_from = backups::source::with_secret_file(settings, kek_file)?;
    let until = config.restore_from.as_ref().and_then(|source| source.until());
    if let Some(until) = until.filter(|_| settings.restore_in_place) {
        ullage_metad::store::prepare_restore_in_place(&config.data, until, false)?;
    }
    let budget = match settings.metadata_memory {
        Some(_) => Budget::new(config.cache_bytes, config.write_buffer_bytes),
        None => Budget::shared(memory.cache.clone(), memory.write_buffers.clone()),
    };
    let budget = budget.with_recent_rows(config.recent_bytes);
    let clock = Arc::new(SystemClock::default());
    Metad::start(config, budget, registry, clock, &mut UnwrapErr(SysRng))
        .await
        .context("cannot start the metadata service")
}

/// Watches the service that [`open_direct`] has returned, and stops it with the others.
pub(crate) fn start_direct(services: &mut Services, metad: Arc<Metad>) {
    services.start(Stage::LastBackup, |stop| watch(Arc::clone(&metad), stop));
    services.start(Stage::Metadata, |stop| async move {
        stop.cancelled().await;
        metad.shutdown().await;
        Ok(())
    });
}

/// Fails if the metadata service stops permanently, after which only a restart helps. Otherwise it finishes the backup at `stop`.
async fn watch(metad: Arc<Metad>, stop: CancellationToken) -> anyhow::Result<()> {
    while stop
        .run_until_cancelled(metad.pause(POLL_INTERVAL))
        .await
        .is_some()
    {
        anyhow::ensure!(
            metad.is_ready(),
            "the metadata service has stopped; find the cause in the log above, fix it, and restart the store"
        );
    }
    metad.await_last_backup().await;
    Ok(())
}
