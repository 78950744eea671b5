//! Runs the gateway of a process.

use super::root_keys::RootKeyFiles;
use super::signals;
use crate::host_name::host_name;
use crate::{BadConfiguration, process_metrics};
use anyhow::Context as _;
use tokio_util::sync::CancellationToken;
use ullage_gateway::Environment;
use ullage_gateway::config::GatewayConfig;
use ullage_gateway_core::error::Error;
use ullage_transport::supervisor::Supervisor;

/// Runs `ullage gateway`.
pub fn run(config: GatewayConfig, key_files: RootKeyFiles) -> anyhow::Result<()> {
    let registry = process_metrics::registry("gateway")?;
    signals::serve(|stop| {
        let environment = Environment {
            registry,
            machine_name: host_name(),
            ..Environment::real()
        };
        serve(config, key_files, environment, stop)
    })
}

/// Runs a gateway until `stop` is cancelled or a background task panics.
pub(crate) async fn serve(
    config: GatewayConfig,
    key_files: RootKeyFiles,
    mut environment: Environment,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let root_keys = ullage_gateway::root_keys(&config)?;
    let kek_file = config.kek_file.clone().unwrap_or_default();
    let supervisor = Supervisor::default();
    key_files
        .watch(&supervisor, root_keys.clone())
        .context("cannot start the thread that reloads the root keys")?;
    environment.root_keys = Some(root_keys);
    let mut running = std::pin::pin!(ullage_gateway::run(
        config,
        environment,
        ullage_gateway_admin::start,
        stop.clone()
    ));
    let result = tokio::select! {
        result = &mut running => result,
        failure = supervisor.failed() => {
            stop.cancel();
            running.await.and(Err(Error::Task(failure)))
        }
    };
    result.map_err(|error| match error {
        Error::Config(_) | Error::Kek(_) => BadConfiguration(error.to_string()).into(),
        Error::Rejected(_) | Error::WrongKek(_) => anyhow::Error::from(error).context(format!(
            "cannot start the gateway with the key in {}",
            kek_file.display()
        )),
        other => anyhow::Error::from(other).context("the gateway failed"),
    })
}
