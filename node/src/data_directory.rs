//! File operations on the data directory of a standalone store or a node.

use crate::BadConfiguration;
use crate::endpoint::ENDPOINT_FILE;
use anyhow::Context as _;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use ullage_files::atomic::AtomicFile;
use ullage_files::directory_lock::{DirectoryLock, LOCK_FILE};
use ullage_files::file_system::{self, is_system_entry};
use ullage_files::vfs::{Backend as _, Os};
use ullage_files::{fsync, whole_file};

/// The copy of the Raft log's high-water mark that is kept outside `metad/`.
pub const HIGH_WATER_FILE: &str = "metad-high-water";
pub const ROOT_KEYS_CHECKED_FILE: &str = "root-keys-checked";
/// Exists while the key that a standalone store has generated has had no metadata, so that an interrupted first start can be repeated.
pub(crate) const FIRST_START_FILE: &str = "first-start";
/// Subdirectories in which volumes may be mounted before the first start.
const VOLUMES: [&str; 4] = ["metad", "vendor", "vendors", "device"];

/// Fails if the directory contains unrelated files, so that the store does not take it over. The entries that lead to the
/// `configured` paths are allowed.
pub fn reject_foreign_files(root: &Path, configured: &[PathBuf]) -> anyhow::Result<()> {
    let entries = match fs::read_dir(root) {
        Ok(entries) => entries,
        Err(_) if root.starts_with("~") => anyhow::bail!(BadConfiguration(format!(
            "--data {}: `~` is not expanded; write the full path",
            root.display()
        ))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", root.display())),
    };
    if root.join("store.toml").exists() {
        return Ok(());
    }
    if root.join("metad").is_dir() && has_files(&root.join("vendors")) {
        anyhow::bail!(BadConfiguration(format!(
            "{0}/store.toml is missing, although the directory contains a store\nWhat to do: check the disk, and create the file \
             with three lines: `vendors = N` for the number of directories in {0}/vendors, `devices_per_vendor = N` for the \
             number of directories d1, d2 and so on in each of them, and `device_capacity = BYTES`",
            root.display()
        )));
    }
    let known = [
        "lock",
        FIRST_START_FILE,
        "first-start.new",
        "kek",
        "kek.new",
        "credentials",
        "credentials.new",
        "store.new",
        ENDPOINT_FILE,
        "endpoint.new",
        ROOT_KEYS_CHECKED_FILE,
        "root-keys-checked.new",
    ];
    for entry in entries {
        let name = entry
            .with_context(|| format!("cannot read {}", root.display()))?
            .file_name();
        let is_empty_volume = VOLUMES.iter().any(|volume| name == *volume) && !has_files(&root.join(&name));
        let path = std::path::absolute(root.join(&name))?;
        let is_configured = configured.iter().any(|it| it.starts_with(&path));
        if !is_empty_volume
            && !is_configured
            && !is_system_entry(&name)
            && !known.iter().any(|known| name == *known)
        {
            anyhow::bail!(BadConfiguration(format!(
                "--data {}: the directory contains {}, which does not belong to Ullage; specify an empty or new directory",
                root.display(),
                name.display()
            )));
        }
    }
    Ok(())
}

/// Whether `path` holds anything but directories and the entries of a new volume. What cannot be listed counts as a file.
pub fn has_files(path: &Path) -> bool {
    let is_unused = |entry: fs::DirEntry| {
        is_system_entry(&entry.file_name())
            || (entry.file_type().is_ok_and(|kind| kind.is_dir()) && !has_files(&entry.path()))
    };
    match fs::read_dir(path) {
        Ok(mut entries) => !entries.all(|entry| entry.is_ok_and(is_unused)),
        Err(error) => error.kind() != std::io::ErrorKind::NotFound,
    }
}

/// Whether the directory of a standalone store's vendor has files. This hangs if its file system does, but not if only a device does.
pub fn is_vendor_present(directory: PathBuf) -> bool {
    // Unlike the calls below, this one is never served from a cache. An error is a response too.
    let _ = file_system::space(&directory);
    directory.join("key").exists() || has_files(&directory)
}

/// Like [`has_files`], but a file system that hangs counts as a file too.
pub fn may_have_files(path: PathBuf) -> bool {
    !ullage_files::detached::run_all(vec![path], |path| has_files(&path))
        .is_ok_and(|found| found == [Some(false)])
}

/// Makes a key that the store created private again after Kubernetes' `fsGroup` has changed its mode to 660. A missing file or any
/// other mode is left for the key's reader to report.
pub fn revoke_group_access(key: &Path) -> anyhow::Result<()> {
    if fs::metadata(key).is_ok_and(|found| found.permissions().mode() & 0o777 == 0o660) {
        fs::set_permissions(key, fs::Permissions::from_mode(0o600)).with_context(|| {
            format!(
                "cannot make {} private; run Ullage as the file's owner",
                key.display()
            )
        })?;
        tracing::warn!(path = %key.display(), "the key was accessible to its group; changed its mode to 600");
    }
    Ok(())
}

pub fn lock(root: &Path) -> anyhow::Result<DirectoryLock> {
    let lock = DirectoryLock::try_acquire(root)
        .with_context(|| format!("cannot lock {}", root.join(LOCK_FILE).display()))?;
    let root = root.display();
    lock.ok_or_else(|| {
        BadConfiguration(format!(
            "--data {root}: the directory is in use by another process"
        ))
        .into()
    })
}

/// Atomically and durably replaces a file that only its owner can read. An unchanged one is kept, so that a start needs no space.
pub fn replace(path: &Path, text: &str) -> anyhow::Result<()> {
    if whole_file::read(path, whole_file::SMALL).is_ok_and(|stored| stored == text.as_bytes()) {
        return sync_parent(path);
    }
    let file = AtomicFile::new(path, path.with_extension("new")).private();
    file.stage(&mut |output| output.write_all(text.as_bytes()))
        .and_then(|()| fsync::parent_of(path))
        .and_then(|()| file.commit())
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Durably creates a directory and its missing parents.
pub fn create_directories(path: &Path) -> anyhow::Result<()> {
    fsync::create_directories(path).with_context(|| format!("cannot create {}", path.display()))
}

pub fn sync_parent(path: &Path) -> anyhow::Result<()> {
    fsync::parent_of(path).with_context(|| format!("cannot sync the directory of {}", path.display()))
}

/// Removes a temporary file that an interrupted start may have left behind.
pub fn remove(path: &Path) -> anyhow::Result<()> {
    Os.remove_if_present(path)
        .with_context(|| format!("cannot remove {}", path.display()))
}
