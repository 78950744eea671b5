//! Runs the metadata service of a process, and gives it its places in the stop order.

pub(crate) mod new_store;

use super::signals;
use crate::lifecycle::{Services, Stage};
use crate::{BadConfiguration, backups, process_metrics};
use prometheus::Registry;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use ullage_metad::Error;
use ullage_metad::clock::SystemClock;
use ullage_metad::config::{MetadFile, Surroundings};
use ullage_metad::server::{self, Environment, Standalone};
use ullage_metad::store::{Budget, Databases};
use ullage_transport::network::TokioNetwork;
use ullage_transport::startup::Step;

/// What the metadata service of a standalone store has in addition to its settings.
#[derive(Clone)]
pub(crate) struct Preset {
    pub(crate) standalone: Standalone,
    /// The memory that it shares with the vendors, unless the settings give it its own.
    pub(crate) budget: Option<Budget>,
}

/// Runs `ullage metad`.
pub fn run(settings: MetadFile) -> anyhow::Result<()> {
    let surroundings = Surroundings {
        cluster_data: new_store::check(&settings)?,
        ..Surroundings::default()
    };
    signals::serve(|stop| serve(settings, surroundings, None, stop))
}

/// Starts the service on `runtime`.
pub(crate) fn start(
    services: &mut Services,
    runtime: &Handle,
    settings: MetadFile,
    surroundings: Surroundings,
    preset: Option<Preset>,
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
        serve(settings, surroundings, preset, stop)
    });
}

async fn serve(
    settings: MetadFile,
    surroundings: Surroundings,
    preset: Option<Preset>,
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
            budget: preset.as_ref().and_then(|preset| preset.budget.clone()),
            data: None,
            databases: Databases::default(),
            surroundings: surroundings.clone(),
            backup: backup.clone(),
            // A standalone store exports the metrics of its process only once.
            registry: match preset {
                Some(_) => Registry::new(),
                None => process_metrics::registry("metad")?,
            },
            standalone: preset.as_ref().map(|preset| preset.standalone.clone()),
        })
    };
    let result = tokio::select! {
        biased;
        never = new_store::mark_secret(&settings.cluster_secret_file, &surroundings.key_shares), if preset.is_none() => match never {},
        result = server::run(&settings, &environment, stop) => result,
    };
    result.map_err(|error| match error {
        Error::Setting { .. } => BadConfiguration(error.to_string()).into(),
        other => anyhow::Error::from(other).context("the metadata node failed"),
    })
}
