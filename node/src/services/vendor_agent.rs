//! What every vendor agent needs from its process: the network, randomness, metrics and reloaded settings.

use super::signals;
use crate::{BadConfiguration, process_metrics};
use anyhow::Context;
use prometheus::Registry;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::network::TokioNetwork;
use ullage_transport::node_metrics::NodeMetrics;
use ullage_vendor_agent::{AgentError, Config, DeviceConfig, RunEnvironment};

/// Runs `ullage vendor-agent`. SIGHUP replaces its devices with those that `load_devices` returns.
pub fn run(
    config: Config,
    load_devices: impl Fn() -> anyhow::Result<Vec<DeviceConfig>> + Send + 'static,
) -> anyhow::Result<()> {
    signals::serve(|stop| async move {
        let mut environment = environment(DirectMetad::default())?;
        environment.new_devices = Some(reload_devices_on_sighup(&config, load_devices)?);
        let ended = ullage_vendor_agent::run(config, environment, stop).await;
        ended.map_err(explain)
    })
}

pub(crate) fn environment(direct_metad: DirectMetad) -> Result<RunEnvironment, AgentError> {
    let registry = process_metrics::registry("agent")?;
    Ok(RunEnvironment {
        direct_metad,
        ..RunEnvironment::real(Arc::new(TokioNetwork), Arc::new(random_bytes), registry)
    })
}

/// Returns the environment of a vendor in a node.
pub(crate) fn environment_in_node(
    direct_metad: DirectMetad,
    metrics: &NodeMetrics,
) -> Result<RunEnvironment, AgentError> {
    Ok(RunEnvironment {
        node_metrics: Some(metrics.clone()),
        ..environment(direct_metad)?
    })
}

/// Returns a registry whose series have the label `vendor_name`, which distinguishes the vendors in `DIR/vendors`.
pub(crate) fn named_registry(name: &str) -> prometheus::Result<Registry> {
    let labels = HashMap::from([("vendor_name".to_owned(), name.to_owned())]);
    Registry::new_custom(None, Some(labels))
}

/// Separates invalid settings from other failures, because their exit codes differ.
pub(crate) fn explain(error: AgentError) -> anyhow::Error {
    match error {
        AgentError::Config { .. }
        | AgentError::Trust(_)
        | AgentError::Listen { .. }
        | AgentError::Cloned { .. } => BadConfiguration(error.to_string()).into(),
        other => anyhow::Error::from(other).context("the vendor agent failed"),
    }
}

/// Returns random bytes from the operating system.
pub(crate) fn random_bytes() -> [u8; 32] {
    let mut bytes = [0; 32];
    rand::Rng::fill_bytes(&mut UnwrapErr(SysRng), &mut bytes);
    bytes
}

/// Reloads the settings on each SIGHUP, and publishes the device list, which begins as that of `config`.
pub(crate) fn reload_devices_on_sighup(
    config: &Config,
    load: impl Fn() -> anyhow::Result<Vec<DeviceConfig>> + Send + 'static,
) -> anyhow::Result<watch::Receiver<Vec<DeviceConfig>>> {
    let mut sighup = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
    let (sender, receiver) = watch::channel(config.device.clone());
    tokio::spawn(async move {
        while tokio::select! { signal = sighup.recv() => signal.is_some(), () = sender.closed() => false } {
            match load() {
                Ok(devices) => drop(sender.send_replace(devices)),
                Err(error) => tracing::error!(
                    "cannot reload the settings after SIGHUP; the devices are unchanged: {error:#}"
                ),
            }
        }
    });
    Ok(receiver)
}
