//! Measures a device's directory without a lock, so the agent may be running.

use crate::error::AgentError;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The unit of `st_blocks`.
const STAT_BLOCK_BYTES: u64 = 512;

/// Returns the disk space of the segments in the directory `device`, as `du` counts it. That includes garbage, and the preallocated
/// end of the newest segment.
///
/// # Errors
/// Fails if the segments cannot be listed.
pub fn segment_bytes(device: &Path) -> Result<u64, AgentError> {
    let segments = device.join("segments");
    let mut total = 0;
    for entry in std::fs::read_dir(&segments).map_err(AgentError::file("list", &segments))? {
        match entry.and_then(|entry| entry.metadata()) {
            Ok(file) => total += file.blocks() * STAT_BLOCK_BYTES,
            // Compaction has removed it since it was listed.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(AgentError::file("list", &segments)(error)),
        }
    }
    Ok(total)
}
