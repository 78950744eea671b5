//! Durable file operations: syncing files and directories, atomic replacement, and hard-linking a database's
//! files.

use crate::error::Error;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use ullage_files::atomic::AtomicFile;
use ullage_files::file_system::is_drive_error;
use ullage_files::fsync;
use ullage_files::whole_file;

/// Syncs a directory, which makes its entries durable.
pub(super) fn sync_directory(path: &Path) -> Result<(), Error> {
    fsync::directory(path).map_err(Error::io("sync", path))
}

/// Syncs every file in a directory, then the directory and its parent.
pub(super) fn sync_tree(path: &Path) -> Result<(), Error> {
    for file in list(path)? {
        File::open(&file)
            .and_then(|opened| opened.sync_all())
            .map_err(Error::io("sync", &file))?;
    }
    sync_directory(path)?;
    path.parent().map_or(Ok(()), sync_directory)
}

/// Creates a directory if it does not exist, and makes its entry in the parent durable.
pub fn make_directory(path: &Path) -> Result<(), Error> {
    fs::create_dir_all(path).map_err(Error::io("create", path))?;
    path.parent().map_or(Ok(()), sync_directory)
}

/// Atomically and durably replaces a file.
pub fn replace(path: &Path, content: &[u8]) -> Result<(), Error> {
    let file = AtomicFile::new(path, path.with_extension("new"));
    file.write(content).map_err(Error::io("write", path))
}

/// Reads a text file, if it exists. Invalid UTF-8 is replaced, so that the caller's parser reports it as damage.
pub(super) fn read_text(path: &Path) -> Result<Option<String>, Error> {
    Ok(read(path)?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// Reads a file, if it exists. An unreadable sector or an impossible size counts as damage.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    match whole_file::read(path, whole_file::SMALL) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if is_drive_error(&error) || error.kind() == std::io::ErrorKind::FileTooLarge => {
            Err(Error::damaged(path, error.to_string()))
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io("read", path)(error)),
    }
}

/// Returns the paths in a directory, sorted.
pub(super) fn list(path: &Path) -> Result<Vec<PathBuf>, Error> {
    let entries = fs::read_dir(path).map_err(Error::io("list", path))?;
    let mut paths = entries
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<Vec<_>, _>>()
        .map_err(Error::io("list", path))?;
    paths.sort();
    Ok(paths)
}

/// Returns the name of the file at `path`, and its length in bytes.
pub(super) fn name_and_length(path: &Path) -> Result<(String, u64), Error> {
    let found = fs::metadata(path).map_err(Error::io("inspect", path))?;
    let name = path.file_name().unwrap_or_default();
    Ok((name.to_string_lossy().into_owned(), found.len()))
}

/// Whether a file is part of a database's data. The lock file and RocksDB's info logs are not.
pub(super) fn is_database_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name != "LOCK" && !name.starts_with("LOG")
}

/// Whether a database file never changes once it is written.
pub(super) fn is_immutable(path: &Path) -> bool {
    path.extension()
        .is_some_and(|kind| kind == "sst" || kind == "blob")
}

/// Clones the database in `from` into `to`. Immutable files (SST and blob files) are hard-linked and the
/// others are copied. `first` is called after the first file.
pub(super) fn link_database(
    from: &Path,
    to: &Path,
    mut first: impl FnMut() -> Result<(), Error>,
) -> Result<(), Error> {
    fs::create_dir(to).map_err(Error::io("create", to))?;
    for (index, file) in list(from)?
        .iter()
        .filter(|file| is_database_file(file))
        .enumerate()
    {
        let Some(name) = file.file_name() else { continue };
        if is_immutable(file) {
            fs::hard_link(file, to.join(name)).map_err(Error::io("link", file))?;
        } else {
            fs::copy(file, to.join(name)).map_err(Error::io("copy", file))?;
        }
        if index == 0 {
            first()?;
        }
    }
    Ok(())
}

/// Removes a directory recursively. A missing directory is not an error.
pub(super) fn remove_tree(path: &Path) -> Result<(), Error> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(Error::io("remove", path)(error)),
        _ => Ok(()),
    }
}
