//! Keeps a second copy of each device's marker, and restores a damaged or missing marker from it at startup.
//!
//! The marker has no checksum, and a flipped bit can turn its id into another valid one. Under a wrong id, all
//! records would look like duplicates of another device's, and compaction would remove them. If the two files
//! have different ids, the id that the data directory has for the path decides.

use super::data_dir::FORMAT;
use super::files::{damaged, keep_evidence, read_json, write_json};
use super::marker::{DEVICE_MARKER, DeviceMarker, read_marker};
use crate::error::AgentError;
use std::io;
use std::path::Path;
use ullage_model::ids::DeviceId;

const MARKER_COPY: &str = "ullage-device-copy";

/// Ensures that the open device at `path` has a copy of its `marker`.
pub(crate) fn store(path: &Path, marker: &DeviceMarker) -> Result<(), AgentError> {
    if read_copy(path).as_ref() == Some(marker) {
        return Ok(());
    }
    write_json(&path.join(MARKER_COPY), marker)
}

/// Reads the marker at `path`, and restores it if necessary and if the copy belongs to the vendor with
/// `vendor_key`. `known` is the device that was last seen at that path. With `is_read_only`, the copy is returned without
/// restoring the marker.
pub(crate) fn read_or_restore(
    path: &Path,
    vendor_key: &str,
    known: Option<DeviceId>,
    is_read_only: bool,
) -> Result<Option<DeviceMarker>, AgentError> {
    let found = read_marker(path);
    let Some(copy) = read_copy(path).filter(|copy| copy.vendor_key == vendor_key) else {
        return found;
    };
    let marker_path = path.join(DEVICE_MARKER);
    match &found {
        Ok(Some(marker)) if marker.format > FORMAT => return found,
        Ok(Some(marker)) if marker.vendor_key == vendor_key => {
            if marker.device == copy.device || known == Some(marker.device) {
                return found;
            }
            if known != Some(copy.device) {
                let cause = format!(
                    "it names {}, but {MARKER_COPY} names {}",
                    marker.device, copy.device
                );
                return Err(damaged(
                    &marker_path,
                    &cause,
                    "Delete the file that has the wrong id",
                ));
            }
        }
        _ => {}
    }
    if is_read_only {
        return Ok(Some(copy));
    }
    keep_evidence(&marker_path);
    write_json(&marker_path, &copy)?;
    tracing::warn!(path = %marker_path.display(), "restored a damaged or missing device marker from its copy");
    Ok(Some(copy))
}

/// Applies `read` to the marker of the device at `path`, and then to its copy if that fails, because one bad
/// sector is not a failure of the disk.
pub(super) fn read_either(path: &Path, read: fn(&Path) -> io::Result<()>) -> io::Result<()> {
    read(&path.join(DEVICE_MARKER)).or_else(|error| read(&path.join(MARKER_COPY)).map_err(|_| error))
}

/// An unreadable copy is treated as missing, and is replaced when the device is opened.
pub(super) fn read_copy(path: &Path) -> Option<DeviceMarker> {
    read_json(&path.join(MARKER_COPY)).ok().flatten()
}
