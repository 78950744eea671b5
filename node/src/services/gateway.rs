//! Runs a gateway that is part of a cluster.

use super::root_keys::RootKeyFiles;
use crate::BadConfiguration;
use anyhow::Context as _;
use tokio_util::sync::CancellationToken;
use ullage_gateway::Environment;
use ullage_gateway::config::GatewayConfig;
use ullage_gateway_core::error::Error;
use ullage_transport::supervisor::Supervisor;

/// Runs a gateway until `stop` is cancelled or a background task panics.
pub async fn serve(
    config: GatewayConfig,
    key_files: RootKeyFiles,
    mut environment: Environment,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let root_keys = ullage_gateway::root_keys(&config)?;
    let supervisor = Supervisor::default();
    key_files
        .watch(&supervisor, root_keys.clone())
        .context("cannot start the thread that reloads the root keys")?;
    environment.root_keys = Some(root_keys);
    let mut running = std::pin::pin!(ullage_gateway::run(config, environment, stop.clone()));
    let result = tokio::select! {
        result = &mut running => result,
        failure = supervisor.failed() => {
            stop.cancel();
            running.await.and(Err(Error::Task(failure)))
        }
    };
    result.map_err(|error| match error {
        Error::Config(_) | Error::Kek(_) => BadConfiguration(error.to_string()).into(),
        other => anyhow::Error::from(other).context("the gateway failed"),
    })
}
