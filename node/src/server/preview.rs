//! What a node does for the preview of a restore, apart from its metadata service.
//!
//! Its own vendors run read-only, on the devices that they already have. A vendor in `DIR/vendors` keeps its data beside its devices,
//! so it gets a temporary data directory instead, and takes its key from the devices. When the preview ends, the process replaces
//! itself, so that every service starts as usual and nothing of the preview remains in memory.

use futures::future::join_all;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use tokio::time::sleep;
use ullage_files::detached::{self, TICK, unless_hung};
use ullage_vendor_agent::DeviceConfig;

/// The directory in `--data` with the temporary data directories.
const VENDORS: &str = "preview-vendors";

/// Waits until any of `devices` has been created and is mounted, and returns those. Calls `on_wait` while there is none.
pub(super) async fn until_any_exists(devices: &[DeviceConfig], on_wait: impl Fn()) -> Vec<DeviceConfig> {
    loop {
        let checks: Vec<_> = devices.iter().cloned().map(if_existing).collect();
        let existing: Vec<_> = join_all(checks).await.into_iter().flatten().collect();
        if !existing.is_empty() {
            return existing;
        }
        on_wait();
        sleep(TICK).await;
    }
}

async fn if_existing(device: DeviceConfig) -> Option<DeviceConfig> {
    let check = detached::run(device.path.clone(), |path| {
        path.join("ullage-device").try_exists()
    });
    matches!(unless_hung(check).await, Some(Ok(true))).then_some(device)
}

/// Returns the temporary data directory for the vendor in `DIR/vendors/vN`.
pub(super) fn data_directory(vendor: &Path) -> PathBuf {
    let vendors = vendor.parent().unwrap_or(vendor);
    vendors
        .with_file_name(VENDORS)
        .join(vendor.file_name().unwrap_or_default())
}

pub(super) fn delete_data_directories(root: &Path) {
    let path = root.join(VENDORS);
    if let Err(error) = std::fs::remove_dir_all(&path)
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot delete the temporary files of a preview");
    }
}

/// Replaces this process with the same command, and returns only if that fails. All files, locks and sockets close on `exec`.
pub(super) fn restart_process() -> anyhow::Error {
    tracing::warn!("the preview has ended; restarting");
    // The link also works if the file has been deleted or replaced, but it names the process "exe".
    let program = std::env::current_exe().ok().filter(|path| path.exists());
    let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
    let mut arguments = std::env::args_os();
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    anyhow::Error::from(command.args(arguments).exec())
        .context("cannot restart after the preview; run the same command again")
}
