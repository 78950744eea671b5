//! Opens devices and replays them into the local FAT, at startup and when a device is added to a running
//! agent.

use crate::config::{Config, DeviceConfig};
use crate::error::{AgentError, DeviceError};
use crate::metrics::{DeviceErrorKind, Metrics};
use crate::storage::device::Device;
use crate::storage::device::data_dir;
use crate::storage::device::data_dir::DataDir;
use crate::storage::device::directory::{DirectoryDevice, DirectoryOptions};
use crate::storage::device::key_copy;
use crate::storage::device::key_copy::{Identity, KeyCopy};
use crate::storage::device::lock::check_device_unused;
use crate::storage::device::marker::{self, DeviceMarker};
use crate::storage::device::marker_copy;
use crate::storage::device::mounts::Mounts;
use crate::storage::devices::DeviceToStart;
use crate::storage::local_fat::LocalFat;
use std::path::Path;
use std::sync::Arc;
use ullage_model::ids::DeviceId;
use ullage_protocol::ed25519::SigningKey;

/// Chooses the identity for a data directory that has never been bound to a vendor id. In order of
/// preference, that is the identity on the devices, the `known` key from an earlier startup, or a new key
/// from `seed`. The devices come first because the earlier startup may have happened before the disks were
/// mounted.
///
/// # Errors
/// The same as [`key_copy::recover_identity`], and also if a device is in use or its file system hangs.
pub(crate) fn choose_identity(
    config: &Config,
    known: Option<SigningKey>,
    seed: impl FnOnce() -> [u8; 32],
) -> Result<Identity, AgentError> {
    let paths = || config.device.iter().map(|device| device.path.as_path());
    let mounts = Mounts::default();
    let inspect = |device: &DeviceConfig| {
        let path = device.path.clone();
        mounts.run(&device.path, move || {
            check_device_unused(&path).and_then(|()| marker::read_marker(&path))
        })
    };
    for marker in in_parallel(&config.device, inspect) {
        if let Err(error @ (AgentError::Unresponsive(_) | AgentError::DeviceInUse(_))) = marker {
            return Err(error);
        }
    }
    // The name of a disk contains its machine and path, which may have changed.
    let name = config.disk.is_none().then_some(config.name.as_str());
    match known {
        Some(key) if !key_copy::belongs_to_other_vendor(&key.public_key(), paths()) => {
            Ok(Identity::from(key))
        }
        _ => {
            let recovered = key_copy::recover_identity(name, paths())?;
            // A read-only agent may have a temporary data directory.
            if recovered.is_some() && !config.is_read_only {
                tracing::warn!(
                    data = %config.data.display(),
                    "the data directory has no vendor identity, but the devices do; recovering the vendor from the key stored on them"
                );
            }
            Ok(recovered.unwrap_or_else(|| Identity::new(&seed())))
        }
    }
}

/// The result of reading a device's marker.
pub(crate) type MarkerResult = Result<Option<DeviceMarker>, AgentError>;

/// Reads the marker in the directory of `config`, unless its file system hangs.
pub(crate) fn read_marker(config: &DeviceConfig, mounts: &Mounts) -> MarkerResult {
    let path = config.path.clone();
    mounts.run(&config.path, move || marker::read_marker(&path))
}

/// Runs `work` for all devices at once, so that slow disks and hung mounts delay startup only once.
pub(super) fn in_parallel<D: Send, T: Send>(
    devices: impl IntoIterator<Item = D>,
    work: impl Fn(D) -> T + Sync,
) -> Vec<T> {
    let span = &tracing::Span::current();
    let work = &work;
    std::thread::scope(|scope| {
        let start = |device| scope.spawn(move || span.in_scope(|| work(device)));
        let threads: Vec<_> = devices.into_iter().map(start).collect();
        let results = threads.into_iter().map(std::thread::ScopedJoinHandle::join);
        results
            .map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Opens the configured devices. A known device that cannot be opened counts as offline, and the agent starts
/// without it.
pub(crate) fn open_devices(
    vendor: &Config,
    data_dir: &mut DataDir,
    mounts: &Mounts,
) -> Result<Vec<DeviceToStart>, AgentError> {
    let markers = in_parallel(&vendor.device, |config| {
        let path = config.path.clone();
        let vendor_key = hex::encode(data_dir.key().public_key().0);
        let known = data_dir.known_device(&path);
        let is_read_only = vendor.is_read_only;
        mounts.run(&config.path, move || {
            marker_copy::read_or_restore(&path, &vendor_key, known, is_read_only)
        })
    });
    data_dir.reserve_device_ids(markers.iter().flatten().flatten().map(|marker| marker.device));
    let mut identified = Vec::new();
    for (config, found) in vendor.device.iter().zip(markers) {
        let taken: Vec<DeviceId> = identified.iter().map(IdentifiedDevice::id).collect();
        identified.push(identify(vendor, config, found, data_dir, &taken)?);
    }
    // A preview recovers the vendor from the devices that are mounted. A new device could take the id of one that is not.
    if let Some(new) = identified.iter().find(|device| device.is_new)
        && data_dir.identity()?.is_none()
        && data_dir.credentials()?.is_some()
    {
        return Err(key_copy::missing_device(&new.config.path));
    }
    // New devices are created in order, so that two paths to one directory cannot both succeed.
    let opened: Result<Vec<DeviceToStart>, AgentError> = match identified.iter().any(|device| device.is_new) {
        true => identified.into_iter().map(|device| device.open(mounts)).collect(),
        false => in_parallel(identified, |device| device.open(mounts))
            .into_iter()
            .collect(),
    };
    let devices = opened?;
    data_dir.save_devices()?;
    Ok(devices)
}

/// Everything that is needed to open a device without access to the data directory.
pub(crate) struct IdentifiedDevice {
    config: DeviceConfig,
    marker: DeviceMarker,
    is_new: bool,
    is_read_only: bool,
    key_copy: KeyCopy,
    /// The error from reading its marker, if any.
    failure: Option<AgentError>,
}

/// Determines which device of `vendor` is at the path in `config`. Its id must not be in
/// `taken`. The device's file system is not accessed.
pub(crate) fn identify(
    vendor: &Config,
    config: &DeviceConfig,
    found: MarkerResult,
    data_dir: &mut DataDir,
    taken: &[DeviceId],
) -> Result<IdentifiedDevice, AgentError> {
    let is_known = data_dir.known_device(&config.path).is_some();
    let (found, failure) = match found {
        Ok(found) => (found, None),
        Err(error @ (AgentError::Unresponsive(_) | AgentError::File { .. })) if is_known => {
            (None, Some(error))
        }
        Err(error) => return Err(error),
    };
    let (id, is_new) = data_dir.device_id(&config.path, found.as_ref())?;
    if taken.contains(&id) {
        return Err(AgentError::Foreign {
            path: config.path.clone(),
            reason: format!("it is {id}, but another configured path is the same device"),
        });
    }
    Ok(IdentifiedDevice {
        config: config.clone(),
        marker: marker(id, data_dir),
        is_new,
        is_read_only: vendor.is_read_only,
        key_copy: KeyCopy::of(&vendor.name, data_dir)?,
        failure,
    })
}

impl IdentifiedDevice {
    pub(crate) fn id(&self) -> DeviceId {
        self.marker.device
    }

    /// Opens the device. A known device that cannot be opened is returned as offline.
    pub(crate) fn open(self, mounts: &Mounts) -> Result<DeviceToStart, AgentError> {
        let Self {
            config,
            marker,
            is_new,
            is_read_only,
            key_copy,
            failure,
        } = self;
        let (id, path, class) = (marker.device, config.path.clone(), config.class.clone());
        let open = move || {
            let opened = DirectoryDevice::open(DirectoryOptions {
                keep_free: config.keep_free,
                neighbours: config.neighbours.clone(),
                is_read_only,
                ..DirectoryOptions::new(config.path.clone(), marker.clone(), is_new, config.capacity)
            })?;
            // A device that is full or read-only can still serve reads.
            if !is_read_only
                && let Err(error) = key_copy
                    .store(&config.path)
                    .and_then(|()| marker_copy::store(&config.path, &marker))
            {
                tracing::warn!(device = %id, %error, "cannot store a copy of the vendor's key or of the marker on the device");
            }
            Ok(Arc::new(opened) as Arc<dyn Device>)
        };
        let device = match failure.map_or_else(|| mounts.run(&path, open), Err) {
            Ok(device) => Some(device),
            Err(error @ (AgentError::Foreign { .. } | AgentError::Device(DeviceError::Unusable { .. }))) => {
                return Err(error);
            }
            Err(error) if is_new => return Err(error),
            Err(error) => {
                tracing::error!(device = %id, path = %path.display(), %error, "cannot open device");
                None
            }
        };
        Ok(DeviceToStart { id, class, device })
    }
}

/// Returns the expected marker of this vendor's device `id`.
pub(crate) fn marker(id: DeviceId, data_dir: &DataDir) -> DeviceMarker {
    DeviceMarker {
        format: data_dir::FORMAT,
        device: id,
        vendor_key: hex::encode(data_dir.key().public_key().0),
    }
}

/// Like [`replay`], for the device at `path`. The device also counts as offline if its file system hangs.
pub(crate) fn replay_at(
    path: &Path,
    mounts: &Mounts,
    fat: &Arc<LocalFat>,
    start: DeviceToStart,
    metrics: &Arc<Metrics>,
) -> DeviceToStart {
    if start.device.is_none() {
        return start;
    }
    let (id, class) = (start.id, start.class.clone());
    let (fat, metrics) = (Arc::clone(fat), Arc::clone(metrics));
    let watched = mounts.clone();
    let replayed = mounts.run(path, move || {
        Ok(replay_until(&fat, start, &metrics, &|| watched.is_stopping()))
    });
    replayed.unwrap_or_else(|error| {
        tracing::error!(device = %id, %error, "cannot replay device");
        DeviceToStart {
            id,
            class,
            device: None,
        }
    })
}

/// Brings the index up to date with a device. A device that cannot be read counts as offline.
pub(crate) fn replay(fat: &LocalFat, start: DeviceToStart, metrics: &Metrics) -> DeviceToStart {
    replay_until(fat, start, metrics, &|| false)
}

fn replay_until(
    fat: &LocalFat,
    mut start: DeviceToStart,
    metrics: &Metrics,
    is_stopping: &dyn Fn() -> bool,
) -> DeviceToStart {
    let Some(device) = &start.device else { return start };
    match fat.replay(device.as_ref(), is_stopping) {
        Ok(summary) => {
            tracing::info!(device = %start.id, records = summary.records, "replayed device");
            if summary.unreadable > 0 {
                metrics.count_device_error(start.id, DeviceErrorKind::Read);
                tracing::warn!(device = %start.id, "replay skipped bad sectors; scrubbing the device to find the copies that they held");
            }
            if summary.damaged_bytes > 0 {
                metrics.replay_damaged_bytes.inc_by(summary.damaged_bytes);
                tracing::error!(device = %start.id, bytes = summary.damaged_bytes, "replay found damaged bytes between records");
            }
        }
        Err(AgentError::Stopped) => start.device = None,
        Err(error) => {
            tracing::error!(device = %start.id, %error, "cannot replay device");
            start.device = None;
        }
    }
    start
}
