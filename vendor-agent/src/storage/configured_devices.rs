//! Handles devices that are added and removed while the agent runs.
//!
//! When a device's directory disappears, because it was unmounted or the disk was pulled, the device goes
//! offline immediately. When the directory is back with its marker, the device is reopened, replayed and
//! returned to service. A configuration reload adds and removes devices in the same way. A device whose mount
//! hung is reopened only after its blocked calls have returned.

use super::Storage;
use crate::config::{Config, DeviceConfig};
use crate::config_checks::check_devices;
use crate::error::{AgentError, DeviceError};
use crate::metrics::Metrics;
use crate::storage::device::data_dir::DataDir;
use crate::storage::device::lock::check_device_unused;
use crate::storage::device::marker::check_device;
use crate::storage::device::monitor::unresponsive;
use crate::storage::device::mounts::Mounts;
use crate::storage::devices::DeviceToStart;
use crate::storage::idleness::IDLE_POLL_INTERVAL;
use crate::storage::local_fat::LocalFat;
use crate::storage::opening::{identify, in_parallel, marker, open_devices, read_marker, replay_at};
use std::sync::Arc;
use std::time::Duration;
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::DeviceId;

/// How often the devices are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A device that is listed in the settings.
pub(crate) struct ConfiguredDevice {
    config: DeviceConfig,
    id: DeviceId,
}

impl ConfiguredDevice {
    /// Opens and replays the devices in `config` at startup. Blocks.
    pub(crate) fn open_all(
        config: &Config,
        data_dir: &mut DataDir,
        mounts: &Mounts,
        fat: &Arc<LocalFat>,
        metrics: &Arc<Metrics>,
    ) -> Result<(Vec<Self>, Vec<DeviceToStart>), AgentError> {
        data_dir.reserve_device_ids(fat.devices());
        let opened = open_devices(config, data_dir, mounts)?;
        let both = config.device.iter().zip(&opened);
        let all: Vec<Self> = both
            .map(|(device, start)| Self::new(device.clone(), start.id))
            .collect();
        Self::export_paths(&all, metrics);
        let both = config.device.iter().zip(opened);
        let replayed = in_parallel(both, |(device, start)| {
            replay_at(&device.path, mounts, fat, start, metrics)
        });
        Ok((all, replayed))
    }

    /// Exports the paths of `all` devices as metrics.
    fn export_paths(all: &[Self], metrics: &Metrics) {
        metrics.set_device_paths(all.iter().map(|known| (known.id, &known.config)));
    }

    fn new(config: DeviceConfig, id: DeviceId) -> Self {
        Self { config, id }
    }
}

/// Keeps the set of devices in service consistent with the settings and with the state of their mounts.
pub(crate) struct ConfiguredDevices {
    storage: Arc<Storage>,
    vendor: Arc<Config>,
    /// The configured devices. The lock is held while devices are opened or closed.
    configured: tokio::sync::Mutex<Vec<ConfiguredDevice>>,
    mounts: Mounts,
}

impl ConfiguredDevices {
    pub(crate) fn new(
        storage: Arc<Storage>,
        vendor: Arc<Config>,
        configured: Vec<ConfiguredDevice>,
        mounts: Mounts,
    ) -> Self {
        Self {
            storage,
            vendor,
            configured: tokio::sync::Mutex::new(configured),
            mounts,
        }
    }

    /// Applies reloaded device settings. Devices that are not listed any more are removed, new ones are
    /// created or opened, and those with changed settings are reopened. A failure on one device does not
    /// affect the others.
    ///
    /// # Errors
    /// Returns the first error.
    pub(crate) async fn set(&self, devices: Vec<DeviceConfig>) -> Result<(), AgentError> {
        check_devices(&devices)?;
        let mut configured = self.configured.lock().await;
        let (mut active, changed): (Vec<ConfiguredDevice>, Vec<ConfiguredDevice>) = configured
            .drain(..)
            .partition(|known| devices.contains(&known.config));
        let mut outcome = Ok(());
        for known in &changed {
            tracing::info!(device = %known.id, path = %known.config.path.display(), "taking device out of service");
            // Continue after an error, so that the other devices are still monitored.
            outcome = outcome.and(
                self.storage
                    .join_workers(self.storage.devices.retire(known.id))
                    .await,
            );
        }
        for config in &devices {
            if active.iter().any(|known| known.config == *config) {
                continue;
            }
            let taken = active.iter().map(|known| known.id).collect();
            match self.open_device(config.clone(), taken).await {
                Ok(id) => active.push(ConfiguredDevice::new(config.clone(), id)),
                Err(error) if outcome.is_ok() => outcome = Err(error),
                Err(error) => tracing::error!(path = %config.path.display(), %error, "cannot add device"),
            }
        }
        // This comes last, because the copies of a forgotten device are reported lost at once, and the device may
        // only have moved to another path.
        for known in changed {
            let is_listed = devices.iter().any(|config| config.path == known.config.path);
            if !is_listed && active.iter().all(|other| other.id != known.id) {
                self.storage.devices.forget(known.id);
            }
        }
        ConfiguredDevice::export_paths(&active, &self.storage.metrics);
        *configured = active;
        outcome
    }

    /// Monitors the devices until the future is dropped, and calls `on_return` whenever one is back in
    /// service.
    pub(crate) async fn watch_forever(&self, on_return: impl Fn() + Send) {
        let mut before = Vec::new();
        loop {
            self.storage
                .devices
                .idleness
                .pause(POLL_INTERVAL, IDLE_POLL_INTERVAL)
                .await;
            self.recover_index().await;
            // Lock before the check, so that its result is still valid when it is acted on.
            let configured = self.configured.lock().await;
            let result = self.storage.device_reports().await;
            let Ok(reports) = result else { return };
            let states: Vec<(DeviceId, DeviceState)> = reports
                .iter()
                .map(|report| (report.device, report.state))
                .collect();
            if states != before {
                self.storage.report.notify_one();
            }
            before = states;
            for known in configured.iter() {
                let gone = (known.id, DeviceState::Gone);
                if !before.contains(&gone) {
                    continue;
                }
                match self.reopen(known).await {
                    Ok(true) => on_return(),
                    Ok(false) => {}
                    Err(error) => {
                        let error = match error {
                            AgentError::Device(DeviceError::Gone { reason, .. }) => reason,
                            other => other.to_string(),
                        };
                        if self.storage.devices.set_offline_cause(known.id, &error) {
                            tracing::warn!(device = %known.id, error, "cannot reopen offline device");
                        }
                    }
                }
            }
        }
    }

    /// Tries to write a degraded index to its disk.
    async fn recover_index(&self) {
        if !self.storage.fat.is_degraded() {
            return;
        }
        let recovered = self.storage.blocking(|storage| storage.fat.recover()).await;
        if let Err(error) = recovered.and_then(|recovered| recovered) {
            tracing::warn!(%error, "the index still cannot be written");
        }
    }

    /// Reopens an offline device if its directory is available again. Returns whether it is in service.
    async fn reopen(&self, known: &ConfiguredDevice) -> Result<bool, AgentError> {
        let mounts = self.mounts.clone();
        let (path, id) = (known.config.path.clone(), known.id);
        // Close its files first, because the operator cannot unmount a failed disk while any are open.
        if self.storage.devices.get(id).is_ok() {
            self.storage.join_workers(self.storage.devices.retire(id)).await?;
        }
        if self.storage.devices.is_blocked(id) {
            return Err(unresponsive(id).into());
        }
        let is_read_only = self.vendor.is_read_only;
        let check_marker = move |storage: &Storage| {
            let expected = marker(id, &storage.data_dir.lock());
            let checked = path.clone();
            mounts.run(&path, move || {
                check_device(&checked, &expected, is_read_only).and_then(|()| check_device_unused(&checked))
            })
        };
        self.storage.blocking(check_marker).await??;
        self.open_device(known.config.clone(), Vec::new()).await?;
        let is_online = self.storage.devices.get(id).is_ok();
        if is_online {
            tracing::info!(device = %id, path = %known.config.path.display(), "device is back online");
        }
        Ok(is_online)
    }

    /// Opens a device, replays it and puts it into service. It must not be open anywhere else.
    async fn open_device(&self, config: DeviceConfig, taken: Vec<DeviceId>) -> Result<DeviceId, AgentError> {
        let vendor = Arc::clone(&self.vendor);
        let mounts = self.mounts.clone();
        let opening = move |storage: &Storage| {
            // The data directory is never locked while the device's file system is accessed.
            let found = read_marker(&config, &mounts);
            let identified = identify(&vendor, &config, found, &mut storage.data_dir.lock(), &taken)?;
            let id = identified.id();
            let start = if storage.devices.is_blocked(id) {
                let class = config.class.clone();
                DeviceToStart {
                    id,
                    class,
                    device: None,
                }
            } else {
                identified.open(&mounts)?
            };
            storage.data_dir.lock().save_devices()?;
            let start = replay_at(&config.path, &mounts, &storage.fat, start, &storage.metrics);
            storage.devices.put(start).map(|()| id)
        };
        self.storage.blocking(opening).await?
    }
}
