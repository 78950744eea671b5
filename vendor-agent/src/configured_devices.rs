//! Devices that come and go while the agent runs: a directory that vanishes (unmounted, pulled) takes its device
//! away at once; when it is back with its marker, the device is opened anew, replayed and in use again. Settings
//! that are read again bring and take away devices the same way. A device whose mount hung returns once its blocked
//! calls have ended.

use crate::agent::Agent;
use crate::config::DeviceConfig;
use crate::device::{DeviceError, data_dir};
use crate::devices::ToStart;
use crate::error::AgentError;
use crate::metrics::Metrics;
use crate::monitor::unresponsive;
use crate::opening::{check_devices, identify, marker, read_marker, replay_at};
use crate::sync::lock;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use ullage_model::ids::DeviceId;
use ullage_model::wire::agent::DeviceState;

/// How often the devices are looked at.
const PERIOD: Duration = Duration::from_secs(1);

/// A device of the settings.
pub(crate) struct Configured {
    config: DeviceConfig,
    id: DeviceId,
    /// The last reason why it did not come back, so that each is logged once.
    said: Option<String>,
}

impl Configured {
    /// Devices as they were opened, in the same order.
    pub(crate) fn all(configs: &[DeviceConfig], started: &[ToStart]) -> Vec<Self> {
        let both = configs.iter().zip(started);
        both.map(|(config, start)| Self::new(config.clone(), start.id))
            .collect()
    }

    /// Shows where `all` of them are.
    pub(crate) fn show(all: &[Self], metrics: &Metrics) {
        metrics.show_paths(all.iter().map(|known| (known.id, &known.config)));
    }

    fn new(config: DeviceConfig, id: DeviceId) -> Self {
        Self {
            config,
            id,
            said: None,
        }
    }
}

impl Agent {
    /// Takes over the devices of settings that were read again: what is not named any more is gone, what is new
    /// is made or opened, what has other settings is opened anew. What fails leaves the others as they are to
    /// be.
    ///
    /// # Errors
    /// The first that went wrong.
    pub async fn set_devices(self: &Arc<Self>, devices: Vec<DeviceConfig>) -> Result<(), AgentError> {
        check_devices(&devices)?;
        let mut wanted = self.wanted.lock().await;
        let (mut kept, changed): (Vec<Configured>, Vec<Configured>) = wanted
            .drain(..)
            .partition(|known| devices.contains(&known.config));
        let mut outcome = Ok(());
        for known in &changed {
            tracing::info!(device = %known.id, path = %known.config.path.display(), "device is taken out");
            // Whatever comes of it, the others are still watched.
            outcome = outcome.and(self.end(self.devices.retire(known.id)).await);
            // One that is only set otherwise is known until it is opened anew.
            if devices.iter().all(|config| config.path != known.config.path) {
                self.devices.forget(known.id);
            }
        }
        for config in devices {
            if kept.iter().any(|known| known.config == config) {
                continue;
            }
            let taken = kept.iter().map(|known| known.id).collect();
            match self.bring(config.clone(), taken).await {
                Ok(id) => kept.push(Configured::new(config, id)),
                Err(error) if outcome.is_ok() => outcome = Err(error),
                Err(error) => tracing::error!(path = %config.path.display(), %error, "device is not taken"),
            }
        }
        Configured::show(&kept, &self.metrics);
        *wanted = kept;
        outcome
    }

    /// Watches the devices; ends only by being dropped.
    pub(crate) async fn watch_devices_forever(self: &Arc<Self>) {
        let mut before = Vec::new();
        loop {
            sleep(PERIOD).await;
            self.recover_index().await;
            // Held from the look on: what it saw still holds when it is acted upon.
            let mut wanted = self.wanted.lock().await;
            let agent = Arc::clone(self);
            let looked = self.workers.blocking(move || agent.devices.reports()).await;
            let Ok(reports) = looked else { return };
            let states: Vec<(DeviceId, DeviceState)> = reports
                .iter()
                .map(|report| (report.device, report.state))
                .collect();
            if states != before {
                self.report.notify_one();
            }
            before = states;
            for known in wanted.iter_mut() {
                let gone = (known.id, DeviceState::Gone);
                if !before.contains(&gone) {
                    continue;
                }
                match self.bring_back(known).await {
                    Ok(()) => known.said = None,
                    // Not in place yet; that it is gone was said when it went.
                    Err(AgentError::Device(DeviceError::Gone { .. }) | AgentError::Unresponsive(_)) => {}
                    Err(error) => {
                        let error = error.to_string();
                        if known.said.as_ref() != Some(&error) {
                            tracing::warn!(device = %known.id, error, "a device that is gone cannot be taken back");
                            known.said = Some(error);
                        }
                    }
                }
            }
        }
    }

    /// Tries to write a degraded index to its disk.
    async fn recover_index(&self) {
        if !self.fat.is_degraded() {
            return;
        }
        let fat = Arc::clone(&self.fat);
        let recovered = self.workers.blocking(move || fat.recover()).await;
        if let Err(error) = recovered.and_then(|recovered| recovered) {
            tracing::warn!(%error, "the index still cannot be written");
        }
    }

    /// Opens a device that is gone anew, if it is in place again.
    async fn bring_back(self: &Arc<Self>, known: &Configured) -> Result<(), AgentError> {
        let agent = Arc::clone(self);
        let (path, id) = (known.config.path.clone(), known.id);
        if self.devices.is_hung(id) {
            self.end(self.devices.retire(id)).await?;
        }
        if self.devices.is_blocked(id) {
            return Err(unresponsive(id).into());
        }
        let in_place = move || {
            let expected = marker(id, &lock(&agent.data_dir));
            let checked = path.clone();
            agent
                .mounts
                .run(&path, move || data_dir::check_device(&checked, &expected))
        };
        self.workers.blocking(in_place).await??;
        self.end(self.devices.retire(id)).await?;
        self.bring(known.config.clone(), Vec::new()).await?;
        if self.devices.get(id).is_ok() {
            tracing::info!(device = %id, path = %known.config.path.display(), "device is back");
            // The replay may have found pieces of writes that were aborted.
            self.settle_soon();
        }
        Ok(())
    }

    /// Opens a device, replays it and puts it to use. Nothing else may have it open.
    async fn bring(
        self: &Arc<Self>,
        config: DeviceConfig,
        taken: Vec<DeviceId>,
    ) -> Result<DeviceId, AgentError> {
        let agent = Arc::clone(self);
        let opening = move || {
            // The data directory is never locked while the device's file system is accessed.
            let found = read_marker(&config, &agent.mounts);
            let name = &agent.config.name;
            let identified = identify(name, &config, found, &mut lock(&agent.data_dir), &taken)?;
            let id = identified.id();
            let start = if agent.devices.is_blocked(id) {
                let class = config.class.clone();
                ToStart {
                    id,
                    class,
                    device: None,
                }
            } else {
                identified.open(&agent.mounts)?
            };
            lock(&agent.data_dir).save_devices()?;
            let start = replay_at(&config.path, &agent.mounts, &agent.fat, start, &agent.metrics);
            agent.devices.put(start).map(|()| id)
        };
        self.workers.blocking(opening).await?
    }
}
