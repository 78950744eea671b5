//! File operations on the data directory of a standalone store or a node.

use crate::BadConfiguration;
use crate::admin::ENDPOINT_FILE;
use crate::keygen::write_private;
use anyhow::Context as _;
use std::fs::{self, File, TryLockError};
use std::path::Path;
use ullage_transport::fsync;

/// The copy of the Raft log's high-water mark that is kept outside `metad/`.
pub const HIGH_WATER_FILE: &str = "metad-high-water";

/// Fails if the directory contains unrelated files, so that the store does not take it over.
pub fn reject_foreign_files(root: &Path) -> anyhow::Result<()> {
    let entries = match fs::read_dir(root) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", root.display())),
    };
    if root.join("store.toml").exists() {
        return Ok(());
    }
    if root.join("metad").is_dir() && root.join("vendors").is_dir() {
        anyhow::bail!(BadConfiguration(format!(
            "{0}/store.toml is missing, although the directory contains a store\nWhat to do: check the disk, and create the file \
             with three lines: `vendors = N` for the number of directories in {0}/vendors, `devices_per_vendor = N` for the \
             number of directories d1, d2 and so on in each of them, and `device_capacity = BYTES`",
            root.display()
        )));
    }
    let known = [
        "lock",
        "kek",
        "kek.new",
        "credentials",
        "credentials.new",
        "store.new",
        ENDPOINT_FILE,
        "endpoint.new",
        "lost+found",
    ];
    for entry in entries {
        let name = entry
            .with_context(|| format!("cannot read {}", root.display()))?
            .file_name();
        if !known.iter().any(|known| name == *known) {
            anyhow::bail!(BadConfiguration(format!(
                "--data {}: the directory contains {}, which does not belong to Ullage; specify an empty or new directory",
                root.display(),
                name.display()
            )));
        }
    }
    Ok(())
}

/// Locks the directory until the returned file is dropped.
pub fn lock(root: &Path) -> anyhow::Result<File> {
    let path = root.join("lock");
    let file = File::options()
        .create(true)
        .write(true)
        .truncate(false)
        .open(&path);
    let file = file.with_context(|| format!("cannot open {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            anyhow::bail!(BadConfiguration(format!(
                "--data {}: the directory is in use by another process",
                root.display()
            )))
        }
        Err(TryLockError::Error(error)) => {
            Err(error).with_context(|| format!("cannot lock {}", path.display()))
        }
    }
}

/// Atomically and durably replaces a file that only its owner can read.
pub fn replace(path: &Path, text: &str) -> anyhow::Result<()> {
    let temporary = path.with_extension("new");
    remove(&temporary)?;
    write_private(&temporary, text.as_bytes())?;
    fs::rename(&temporary, path).with_context(|| format!("cannot replace {}", path.display()))?;
    sync_parent(path)
}

/// Durably creates a directory and its missing parents.
pub fn create_directories(path: &Path) -> anyhow::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }
    create_directories(path.parent().unwrap_or(Path::new("")))?;
    fs::create_dir(path).with_context(|| format!("cannot create {}", path.display()))?;
    sync_parent(path)
}

pub fn sync_parent(path: &Path) -> anyhow::Result<()> {
    fsync::parent_of(path).with_context(|| format!("cannot sync the directory of {}", path.display()))
}

/// Removes a temporary file that an interrupted start may have left behind.
pub fn remove(path: &Path) -> anyhow::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", path.display()))
        }
        _ => Ok(()),
    }
}
