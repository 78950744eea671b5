//! What every vendor agent needs from its process: the network, randomness, metrics and reloaded settings.

use crate::{BadConfiguration, process_metrics};
use anyhow::Context;
use rand::TryRngCore;
use rand::rngs::OsRng;
use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::network::TokioNetwork;
use ullage_vendor_agent::{AgentError, DeviceConfig, Randomness, RunEnvironment};

pub fn environment(direct_metad: DirectMetad) -> anyhow::Result<RunEnvironment> {
    let random: Randomness = Arc::new(random_bytes);
    let registry = process_metrics::registry("agent")?;
    Ok(RunEnvironment {
        direct_metad,
        ..RunEnvironment::real(Arc::new(TokioNetwork), random, registry)
    })
}

/// Separates invalid settings from other failures, because their exit codes differ.
pub fn explain(error: AgentError) -> anyhow::Error {
    match error {
        AgentError::Config { .. }
        | AgentError::Trust(_)
        | AgentError::Listen { .. }
        | AgentError::Cloned { .. } => BadConfiguration(error.to_string()).into(),
        other => anyhow::Error::from(other).context("the vendor agent failed"),
    }
}

/// Returns random bytes from the operating system.
pub fn random_bytes() -> [u8; 32] {
    let mut bytes = [0; 32];
    rand::RngCore::fill_bytes(&mut OsRng.unwrap_err(), &mut bytes);
    bytes
}

/// Reloads the settings on each SIGHUP, and sends the new device list to the returned channel.
pub fn reload_devices_on_sighup(
    load: impl Fn() -> anyhow::Result<Vec<DeviceConfig>> + Send + 'static,
) -> anyhow::Result<mpsc::Receiver<Vec<DeviceConfig>>> {
    let mut sighup = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        while tokio::select! { signal = sighup.recv() => signal.is_some(), () = sender.closed() => false } {
            match load() {
                Ok(devices) => {
                    if sender.send(devices).await.is_err() {
                        return;
                    }
                }
                Err(error) => tracing::error!(
                    "cannot reload the settings after SIGHUP; the devices are unchanged: {error:#}"
                ),
            }
        }
    });
    Ok(receiver)
}
