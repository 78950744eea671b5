//! The device's own record of its last complete scrub. It is used only if the data directory has none, so an error in this
//! file never takes the device out of service.

use super::DirectoryDevice;
use crate::error::AgentError;
use crate::storage::device::WritePurpose;
use crate::storage::device::files::{read_json, write_json};
use std::path::Path;

const FILE: &str = "ullage-scrubbed";

pub(super) fn read(device: &Path) -> Option<u64> {
    read_json(&device.join(FILE)).unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot read the date of the device's last scrub; the next scrub replaces it");
        None
    })
}

pub(super) fn write(device: &DirectoryDevice, ended_s: u64) -> Result<(), AgentError> {
    device.check_online();
    device.check_writable(WritePurpose::Maintenance)?;
    write_json(&device.options.path.join(FILE), &ended_s)
}
