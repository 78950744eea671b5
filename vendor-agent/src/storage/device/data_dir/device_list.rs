//! Assigns device ids, and remembers the path at which each device was last seen.

use super::{DEVICES, DataDir};
use crate::error::AgentError;
use crate::storage::device::files::{damaged, read_json, write_json};
use crate::storage::device::marker::{DEVICE_MARKER, DeviceMarker};
use std::path::{Path, PathBuf};
use ullage_model::ids::DeviceId;
use ullage_model::limits::DEVICES_PER_VENDOR;

impl DataDir {
    /// Returns the last known path of each device, ordered by id.
    pub(crate) fn device_paths(&self) -> Vec<(DeviceId, PathBuf)> {
        (0..).map(DeviceId).zip(self.devices.iter().cloned()).collect()
    }

    /// Keeps new devices from getting any of `ids`, which a lost or outdated device list may lack.
    pub(crate) fn reserve_device_ids(&mut self, ids: impl IntoIterator<Item = DeviceId>) {
        let following = ids
            .into_iter()
            .map(|id| id.0 as usize + 1)
            .filter(|next| *next <= DEVICES_PER_VENDOR);
        self.first_unused_id = following.fold(self.first_unused_id, usize::max);
    }

    /// Returns the id of the device at `path`, and whether the device is new. The id comes from its `marker`,
    /// because the directory may have been moved. Otherwise it is the id last seen at that path, or else the
    /// next unused one.
    ///
    /// # Errors
    /// Fails if the marker's id is out of range, or has changed to one that this vendor never assigned.
    pub fn device_id(
        &mut self,
        path: &Path,
        marker: Option<&DeviceMarker>,
    ) -> Result<(DeviceId, bool), AgentError> {
        let vendor_key = hex::encode(self.key.public_key().0);
        if let Some(marker) = marker
            && marker.vendor_key == vendor_key
        {
            let index = marker.device.0 as usize;
            if index >= DEVICES_PER_VENDOR {
                return Err(AgentError::Foreign {
                    path: path.to_owned(),
                    reason: format!("the device id {} in its marker is out of range", marker.device),
                });
            }
            if let Some(known) = self.known_device(path).filter(|_| index >= self.devices.len()) {
                let cause = format!(
                    "it names the unknown {}, but this path was {known}",
                    marker.device
                );
                let next_step = format!(
                    "Correct the id, or delete {} if that list is out of date",
                    self.path.join(DEVICES).display()
                );
                return Err(damaged(&path.join(DEVICE_MARKER), &cause, &next_step));
            }
            while self.devices.len() <= index {
                self.devices.push(PathBuf::new());
            }
            path.clone_into(&mut self.devices[index]);
            return Ok((marker.device, false));
        }
        if let Some(id) = self.known_device(path) {
            return Ok((id, false));
        }
        let index = self.devices.len().max(self.first_unused_id);
        self.devices.resize(index, PathBuf::new());
        self.devices.push(path.to_owned());
        Ok((DeviceId(u32::try_from(index).unwrap_or(u32::MAX)), true))
    }

    /// Returns the id of the device that was last seen at `path`.
    pub(crate) fn known_device(&self, path: &Path) -> Option<DeviceId> {
        let mut known = (0..).map(DeviceId).zip(&self.devices);
        known.find(|(_, known)| *known == path).map(|(id, _)| id)
    }

    /// Persists the list of devices. Call this after new devices have been created, so that a failed creation
    /// is retried.
    pub fn save_devices(&self) -> Result<(), AgentError> {
        let path = self.path.join(DEVICES);
        // A normal startup writes nothing, so that it succeeds on a full disk.
        if read_json::<Vec<PathBuf>>(&path).is_ok_and(|saved| saved.as_ref() == Some(&self.devices)) {
            return Ok(());
        }
        write_json(&path, &self.devices)
    }
}
