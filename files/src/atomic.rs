//! Replaces a file so that a crash leaves either the old or the new contents: a temporary file is written and synced, it is renamed
//! over the target, and the directory is synced.
//!
//! Each caller names its temporary file, because the checks for unrelated files in a data directory know those names. One that a crash
//! has left behind is replaced by the next attempt. This needs free space, so a file that must change on a full disk is overwritten in place.

use crate::vfs::{Backend, Open, Os};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// A file that is about to be replaced.
#[derive(Debug)]
pub struct AtomicFile<'a> {
    vfs: &'a dyn Backend,
    path: &'a Path,
    temporary: PathBuf,
    mode: Open,
}

impl<'a> AtomicFile<'a> {
    /// `temporary` must be in the same directory as `path`.
    #[must_use]
    pub fn new(path: &'a Path, temporary: PathBuf) -> Self {
        Self {
            vfs: &Os,
            path,
            temporary,
            mode: Open::Truncate,
        }
    }

    /// Lets only the owner read the new file.
    #[must_use]
    pub fn private(mut self) -> Self {
        self.mode = Open::CreatePrivate;
        self
    }

    /// Uses `vfs` instead of the operating system's file system.
    #[must_use]
    pub fn on(self, vfs: &'a dyn Backend) -> Self {
        Self { vfs, ..self }
    }

    /// Durably replaces the contents with `bytes`. After an error, the file has either the old or the new contents.
    pub fn write(&self, bytes: &[u8]) -> io::Result<()> {
        self.stage(&mut |file| file.write_all(bytes))?;
        self.commit()
    }

    /// Lets `fill` write the temporary file, and syncs it.
    pub fn stage(&self, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
        // A leftover file would keep its permissions.
        if self.mode == Open::CreatePrivate {
            self.vfs.remove_if_present(&self.temporary)?;
        }
        let mut file = self.vfs.open(&self.temporary, self.mode)?;
        fill(&mut file)?;
        file.sync_all()
    }

    /// Durably puts the staged file in place.
    pub fn commit(&self) -> io::Result<()> {
        self.rename()?;
        self.vfs.sync_parent(self.path)
    }

    /// Puts the staged file in place, and leaves the sync of the directory to the caller.
    pub fn rename(&self) -> io::Result<()> {
        self.vfs.rename(&self.temporary, self.path)
    }
}
