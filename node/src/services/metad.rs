//! Runs a metadata node that is part of a cluster.

use crate::{BadConfiguration, backups, process_metrics};
use rand::TryRngCore;
use rand::rngs::OsRng;
use std::sync::Arc;
use std::time::SystemTime;
use tokio_util::sync::CancellationToken;
use ullage_metad::Error;
use ullage_metad::clock::SystemClock;
use ullage_metad::config::{MetadFile, Surroundings};
use ullage_metad::server::{self, Environment};
use ullage_metad::store::Databases;
use ullage_transport::network::TokioNetwork;

/// Runs a metadata node until `stop` is cancelled.
pub async fn serve(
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
            random: Box::new(OsRng.unwrap_err()),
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
