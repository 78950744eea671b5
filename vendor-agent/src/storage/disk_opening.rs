//! Opens the data directory of a vendor that is one disk of a node. The disk carries the vendor's key and copies, and may move
//! between machines, so the data directory may be missing or stale. Every access to the disk goes through [`Mounts`].

use super::device::clone_marker;
use super::device::data_dir::DataDir;
use super::device::data_dir::generation::{self, Generation};
use super::device::mounts::Mounts;
use super::opening;
use crate::config::Config;
use crate::error::AgentError;
use std::path::Path;

/// Opens the data directory before enrolment. An existing device is not written, because it may belong to another cluster. Blocks.
pub(crate) fn open_data_dir(
    config: &Config,
    device: &Path,
    mounts: &Mounts,
    key_seed: [u8; 32],
) -> Result<DataDir, AgentError> {
    let has_device = inspect(device, mounts, generation::has_device)?;
    let mut data_dir = DataDir::open(&config.data, |known| {
        let config = config.clone();
        mounts.run(device, move || {
            opening::choose_identity(&config, known, || key_seed)
        })
    })?;
    if !has_device && data_dir.identity()?.is_none() {
        // The disk gets the key before the cluster does. Otherwise losing the data directory in between would leave its name taken.
        opening::open_devices(config, &mut data_dir, mounts)?;
    }
    data_dir.discard_stale_index(inspect(device, mounts, generation::of_device)?)?;
    clone_marker::check(&config.data)?;
    Ok(data_dir)
}

/// Makes the index in `data_dir` the only one that matches `device`. This must precede opening either. Blocks.
///
/// Without a `new` generation, the device is only read, so every index that matches it stays valid.
pub(crate) fn start_generation(
    data_dir: &DataDir,
    device: &Path,
    mounts: &Mounts,
    new: Option<Generation>,
) -> Result<(), AgentError> {
    // The disk may have been elsewhere while the agent waited for its enrolment.
    let old = inspect(device, mounts, generation::of_device)?;
    data_dir.discard_stale_index(old)?;
    let Some(new) = new else {
        if let Some(old) = old {
            data_dir.save_generations([old, old]);
        }
        return Ok(());
    };
    data_dir.save_generations([old.unwrap_or(new), new]);
    let path = device.to_owned();
    if mounts.run(device, move || Ok(generation::store_on_device(&path, &new)))? {
        data_dir.save_generations([new, new]);
    }
    Ok(())
}

fn inspect<T: Send + 'static>(
    device: &Path,
    mounts: &Mounts,
    read: fn(&Path) -> Result<T, AgentError>,
) -> Result<T, AgentError> {
    let path = device.to_owned();
    mounts.run(device, move || read(&path))
}
