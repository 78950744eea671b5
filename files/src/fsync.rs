//! Makes directory entries durable. Syncing a file does not sync its name: after a file is created, renamed
//! or removed, a power failure can undo the change until the directory has been synced too.

use std::fs::File;
use std::io;
use std::path::Path;

/// Syncs the entries of the directory at `path`. An empty path, which is the parent of a bare file name,
/// means the working directory.
///
/// # Errors
/// If the directory cannot be opened or synced.
pub fn directory(path: &Path) -> io::Result<()> {
    let path = if path.as_os_str().is_empty() {
        Path::new(".")
    } else {
        path
    };
    open_directory(&File::open(path)?)
}

/// Like [`directory`], but needs no new file descriptor.
///
/// # Errors
/// If the sync fails. SMB and some other network file systems do not implement the call, because their server
/// applies each change to a directory before it responds. That is not an error.
pub fn open_directory(directory: &File) -> io::Result<()> {
    directory.sync_all().or_else(|error| match error.kind() {
        io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported => Ok(()),
        _ => Err(error),
    })
}

/// Syncs the directory that contains `path`. The root directory has no parent, so nothing is synced for it.
///
/// # Errors
/// See [`directory`].
pub fn parent_of(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), directory)
}

/// Creates a directory and its missing parents, and makes their entries durable.
///
/// # Errors
/// If a directory cannot be created or synced.
pub fn create_directories(path: &Path) -> io::Result<()> {
    let is_missing = |ancestor: &&Path| !ancestor.as_os_str().is_empty() && !ancestor.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    std::fs::create_dir_all(path)?;
    missing.into_iter().rev().try_for_each(parent_of)
}

#[cfg(test)]
mod tests {
    use super::{directory, parent_of};
    use std::io::ErrorKind;
    use std::path::Path;

    #[test]
    fn bare_file_name_syncs_working_directory() {
        parent_of(Path::new("file")).unwrap();
    }

    #[test]
    fn accepts_file_system_without_directory_sync() {
        let rejected = std::fs::File::open("/proc").unwrap().sync_all();
        assert_eq!(rejected.unwrap_err().kind(), ErrorKind::InvalidInput);
        directory(Path::new("/proc")).unwrap();
    }

    #[test]
    fn reports_missing_directory() {
        let root = tempfile::tempdir().unwrap();
        let missing = root.path().join("missing");
        parent_of(&missing).unwrap();
        assert_eq!(directory(&missing).unwrap_err().kind(), ErrorKind::NotFound);
        let inside = parent_of(&missing.join("file"));
        assert_eq!(inside.unwrap_err().kind(), ErrorKind::NotFound);
    }
}
