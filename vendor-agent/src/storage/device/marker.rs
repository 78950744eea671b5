//! The marker file of a device, which records its id and the vendor that owns it.

use super::data_dir::check_format;
use super::files::{create_directories, read_essential, read_json, sync_directory, write_json};
use crate::error::AgentError;
use serde::{Deserialize, Serialize};
use std::path::Path;
use ullage_files::file_system::is_system_entry;
use ullage_model::ids::DeviceId;

/// The name of the marker file in a device's directory.
pub const DEVICE_MARKER: &str = "ullage-device";
/// The next step when a device's marker is damaged.
const RECOVER_MARKER: &str = "Restart the vendor, which restores the marker if the device has a copy of it. \
    Otherwise correct the file, or remove the device from the settings";

/// The contents of a device's marker file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceMarker {
    pub format: u32,
    /// The device's id within its vendor.
    pub device: DeviceId,
    /// The vendor's public key, as hex.
    pub vendor_key: String,
}

/// Creates a device's directory and marker.
pub(crate) fn create_device(path: &Path, marker: &DeviceMarker) -> Result<(), AgentError> {
    create_directories(path)?;
    let marker_path = path.join(DEVICE_MARKER);
    match read_json::<DeviceMarker>(&marker_path)? {
        Some(found) => check_marker(path, &found, marker),
        None if has_entries(path)? => Err(AgentError::Foreign {
            path: path.to_owned(),
            reason: "a new device must be an empty directory".to_owned(),
        }),
        None => {
            write_json(&marker_path, marker)?;
            path.parent().map_or(Ok(()), sync_directory)
        }
    }
}

/// Reads the marker of the device at `path`, if it has one.
pub(crate) fn read_marker(path: &Path) -> Result<Option<DeviceMarker>, AgentError> {
    read_essential(&path.join(DEVICE_MARKER), RECOVER_MARKER)
}

/// Checks that a device's directory exists and belongs to this vendor, and that its disk can be read.
pub(crate) fn check_device(path: &Path, marker: &DeviceMarker, is_read_only: bool) -> Result<(), AgentError> {
    let mut found = read_marker(path);
    // The marker may be on a bad sector, and a read-only agent has not restored a damaged one.
    if is_read_only || matches!(found, Err(AgentError::File { .. })) {
        found =
            super::marker_copy::read_or_restore(path, &marker.vendor_key, Some(marker.device), is_read_only);
    }
    match found? {
        Some(found) => {
            check_marker(path, &found, marker)?;
            let file = path.join(DEVICE_MARKER);
            super::marker_copy::read_either(path, super::probe::read_medium)
                .map_err(AgentError::file("read", &file))
        }
        None => Err(crate::error::DeviceError::Gone {
            device: marker.device,
            reason: format!(
                "{} has no {DEVICE_MARKER} marker file; check that it is mounted",
                path.display()
            ),
        }
        .into()),
    }
}

fn check_marker(path: &Path, found: &DeviceMarker, expected: &DeviceMarker) -> Result<(), AgentError> {
    check_format(path, found.format)?;
    if found.vendor_key != expected.vendor_key || found.device != expected.device {
        return Err(AgentError::Foreign {
            path: path.to_owned(),
            reason: format!(
                "it is {} of the vendor with key {}, but {} of the vendor with key {} was expected",
                found.device, found.vendor_key, expected.device, expected.vendor_key
            ),
        });
    }
    Ok(())
}

fn has_entries(path: &Path) -> Result<bool, AgentError> {
    for entry in std::fs::read_dir(path).map_err(AgentError::file("list", path))? {
        let name = entry.map_err(AgentError::file("list", path))?.file_name();
        if !is_system_entry(&name) && !name.to_string_lossy().ends_with(".tmp") {
            return Ok(true);
        }
    }
    Ok(false)
}
