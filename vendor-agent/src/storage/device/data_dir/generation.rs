//! Detects that a disk was used with another data directory, or that one of the two was restored from a backup.
//!
//! A replay cannot bring such an index up to date, because compaction has removed records that the index never saw. Each start
//! therefore writes a random *generation* to both the device and the data directory, and an index whose generation differs is
//! rebuilt. While the device is being written, the data directory lists the old and the new generation, so a crash costs no rebuild.
//!
//! Both files are overwritten in place, which also works on a full disk. A torn or damaged file only causes a rebuild.

use super::DataDir;
use super::identity::ignore_not_found;
use crate::error::AgentError;
use crate::storage::device::clone_marker;
use crate::storage::device::files::sync_directory;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use ullage_files::file_system::is_drive_error;
use ullage_files::whole_file;

const ON_DEVICE: &str = "ullage-generation";
const IN_DATA_DIR: &str = "generation";

pub(crate) type Generation = [u8; 32];

/// Returns whether a device has been created at `device`.
///
/// # Errors
/// Fails if the parent directory is missing, so that no device is created on an empty mount point.
pub(crate) fn has_device(device: &Path) -> Result<bool, AgentError> {
    let parent = device.parent().unwrap_or(device);
    std::fs::metadata(parent).map_err(AgentError::file("open", parent))?;
    device
        .join("segments")
        .try_exists()
        .map_err(AgentError::file("open", device))
}

/// Returns the generation of `device`, if it has one.
///
/// # Errors
/// Fails if the device is missing or has failed, which must not cost it its index.
pub(crate) fn of_device(device: &Path) -> Result<Option<Generation>, AgentError> {
    let generation = read(&device.join(ON_DEVICE)).first_chunk().copied();
    let segments = device.join("segments");
    let listed = std::fs::read_dir(&segments).and_then(|mut entries| entries.next().transpose());
    listed.map_err(AgentError::file("list", segments))?;
    Ok(generation)
}

/// Returns whether `generation` was stored. A device that is full or read-only can still serve reads.
pub(crate) fn store_on_device(device: &Path, generation: &Generation) -> bool {
    let Err(error) = overwrite(device, ON_DEVICE, generation) else {
        return true;
    };
    // No index may match a device that can still be changed. If the file cannot be removed, neither can a segment.
    let removed = std::fs::remove_file(device.join(ON_DEVICE));
    tracing::warn!(%error, ?removed, "cannot record this start on the disk; its index may be rebuilt at the next start");
    false
}

impl DataDir {
    /// Discards the index, which must be closed, unless it matches the device's generation.
    pub(crate) fn discard_stale_index(&self, on_device: Option<Generation>) -> Result<(), AgentError> {
        let saved = read(&self.path.join(IN_DATA_DIR));
        let index = self.index_path();
        let matches =
            |generation: Generation| saved.chunks(generation.len()).any(|saved| saved == generation);
        if on_device.is_some_and(matches) || !index.try_exists().map_err(AgentError::file("open", &index))? {
            return Ok(());
        }
        tracing::warn!(index = %index.display(), "the disk was last used with another index; rebuilding the index from the disk");
        // An earlier rejection as a clone may have concerned another copy of the disk.
        let marker = self.path.join(clone_marker::FILE);
        ignore_not_found(std::fs::remove_file(&marker)).map_err(AgentError::file("delete", marker))?;
        std::fs::remove_dir_all(&index).map_err(AgentError::file("delete", index))?;
        sync_directory(&self.path)
    }

    /// Records the generations that the index matches. A full data directory must not keep the disk from serving reads.
    pub(crate) fn save_generations(&self, generations: [Generation; 2]) {
        if let Err(error) = overwrite(&self.path, IN_DATA_DIR, generations.as_flattened()) {
            tracing::warn!(%error, "cannot record this start of the disk; its index may be rebuilt at the next start");
        }
    }
}

/// An unreadable file counts as empty, because one bad sector is not a failure of the disk.
fn read(path: &Path) -> Vec<u8> {
    whole_file::read(path, whole_file::SMALL).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(%error, "cannot read {}", path.display());
        }
        Vec::new()
    })
}

fn overwrite(directory: &Path, name: &str, bytes: &[u8]) -> Result<(), AgentError> {
    let path = directory.join(name);
    let write = || {
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)?;
        file.write_all_at(bytes, 0).or_else(|error| {
            // Overwriting a part of a block first reads it.
            if !is_drive_error(&error) {
                return Err(error);
            }
            file.set_len(0)?;
            file.write_all_at(bytes, 0)
        })?;
        file.sync_all()
    };
    write().map_err(AgentError::file("write", &path))?;
    sync_directory(directory)
}
