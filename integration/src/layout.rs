//! The layout of a standalone server's data directory. When the layout changes, this is the only test code to
//! update.

use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::process::visit_files;

/// Returns the metadata service's directory.
#[must_use]
pub fn metad(data: &Path) -> PathBuf {
    data.join("metad")
}

/// Returns the directory that contains one subdirectory for each vendor.
#[must_use]
pub fn vendors(data: &Path) -> PathBuf {
    data.join("vendors")
}

/// Returns the path of the key-encryption key.
#[must_use]
pub fn kek(data: &Path) -> PathBuf {
    data.join("kek")
}

/// Returns the path of the root credentials.
#[must_use]
pub fn credentials(data: &Path) -> PathBuf {
    data.join("credentials")
}

/// Returns the vendors' directories, sorted.
///
/// # Errors
/// If their parent directory cannot be read.
pub fn vendor_directories(data: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let all = vendors(data);
    let entries = std::fs::read_dir(&all).with_context(|| format!("read {}", all.display()))?;
    let mut found: Vec<_> = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
        .collect();
    found.sort();
    Ok(found)
}

/// Returns every segment file under a directory.
#[must_use]
pub fn segment_files(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    visit_files(directory, &mut |path| {
        if path.extension().is_some_and(|extension| extension == "seg") {
            found.push(path.to_owned());
        }
    });
    found
}
