//! A partially received snapshot. Its directory survives an interrupted transfer and a restart, so that the
//! next attempt can resume.

use super::files::{list, make_directory, name_and_length, remove_tree, sync_tree};
use crate::error::Error;
use bytes::Bytes;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use ullage_files::vfs::{Backend as _, Os};

/// The complete and partial files of an incoming snapshot. The caller must have checked that names from the
/// network are plain file names.
#[derive(Debug)]
pub struct IncomingSnapshot {
    path: PathBuf,
}

impl IncomingSnapshot {
    pub(super) fn open(path: PathBuf) -> Result<Self, Error> {
        make_directory(&path)?;
        Ok(Self { path })
    }

    /// Returns the names and lengths of the files received so far.
    pub fn files(&self) -> Result<Vec<(String, u64)>, Error> {
        list(&self.path)?
            .into_iter()
            .map(|path| name_and_length(&path))
            .collect()
    }

    /// Writes `bytes` at `offset` in a file, which is created if necessary.
    pub fn write(&self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        let path = self.path.join(name);
        let write = || {
            let file = File::options()
                .create(true)
                .write(true)
                .truncate(false)
                .open(&path)?;
            file.write_all_at(bytes, offset)
        };
        write().map_err(Error::io("write", &path))
    }

    /// Syncs the data that has been written to a file.
    pub fn sync(&self, name: &str) -> Result<(), Error> {
        let path = self.path.join(name);
        File::open(&path)
            .and_then(|file| file.sync_data())
            .map_err(Error::io("sync", &path))
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Removes a file. A missing file is not an error.
    pub fn remove(&self, name: &str) -> Result<(), Error> {
        let path = self.path.join(name);
        Os.remove_if_present(&path).map_err(Error::io("remove", &path))
    }

    /// Syncs all files and renames the directory to `to`.
    pub(super) fn finish(self, to: &Path) -> Result<(), Error> {
        sync_tree(&self.path)?;
        remove_tree(to)?;
        fs::rename(&self.path, to).map_err(Error::io("rename", &self.path))?;
        to.parent().map_or(Ok(()), super::files::sync_directory)
    }
}

/// Reads up to `bytes` bytes at `offset` in a file.
pub(super) fn read_at(path: &Path, offset: u64, bytes: usize) -> Result<Bytes, Error> {
    let read = || {
        let file = File::open(path)?;
        let mut buffer = vec![0; bytes];
        let mut filled = 0;
        while filled < bytes {
            match file.read_at(&mut buffer[filled..], offset + filled as u64)? {
                0 => break,
                more => filled += more,
            }
        }
        buffer.truncate(filled);
        Ok(Bytes::from(buffer))
    };
    read().map_err(Error::io("read", path))
}
