//! A virtual file system (VFS): the calls that atomic replacement and the metadata mirror need, behind a trait, so that tests and
//! simulations can interrupt each of them. The default is the operating system's.

use crate::drive::BlockDevice;
use crate::file_system::{self, Space};
use crate::fsync;
use rustix::fs::{Advice, FallocateFlags};
use std::ffi::OsString;
use std::fmt::Debug;
use std::fs;
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt as _, FileExt, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;

/// A shared handle to a [`Backend`].
#[derive(Clone, Debug)]
pub struct Vfs(pub Arc<dyn Backend>);

impl Default for Vfs {
    fn default() -> Self {
        Self(Arc::new(Os))
    }
}

impl std::ops::Deref for Vfs {
    type Target = dyn Backend;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    Read,
    /// Creates the file with the default permissions, or empties it.
    Truncate,
    /// Creates a file that only its owner can read. Fails if it exists.
    CreatePrivate,
    /// Keeps the contents. A missing file is created so that only its owner can read it.
    UpdatePrivate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    pub device: u64,
    pub inode: u64,
    pub bytes: u64,
    /// It is 0 for an open file that has been deleted.
    pub links: u64,
}

/// The operations on paths. A change of a directory is durable only after [`Self::sync_directory`].
pub trait Backend: Debug + Send + Sync {
    /// Whether calls can block. Otherwise they are made on the caller's thread, which keeps a simulation deterministic.
    fn blocks(&self) -> bool;
    fn open(&self, path: &Path, mode: Open) -> io::Result<Box<dyn File>>;
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;
    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>>;
    /// Creates a directory that only its owner can enter. Its parent must exist.
    fn create_directory(&self, path: &Path) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_tree(&self, path: &Path) -> io::Result<()>;
    fn sync_directory(&self, path: &Path) -> io::Result<()>;
    fn space(&self, path: &Path) -> io::Result<Space>;
    fn is_solid_state(&self, path: &Path) -> io::Result<bool>;

    /// Makes the entry of `path` in its directory durable.
    fn sync_parent(&self, path: &Path) -> io::Result<()> {
        path.parent().map_or(Ok(()), |parent| self.sync_directory(parent))
    }

    /// Removes a file. A missing one is not an error.
    fn remove_if_present(&self, path: &Path) -> io::Result<()> {
        match self.remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

/// An open file. The methods without a comment are those of [`fs::File`].
pub trait File: Read + Write + Seek + FileExt + Send {
    fn metadata(&self) -> io::Result<Metadata>;
    fn set_len(&self, bytes: u64) -> io::Result<()>;
    fn sync_data(&self) -> io::Result<()>;
    fn sync_all(&self) -> io::Result<()>;
    /// Reserves the first `bytes`, and extends a shorter file to that length.
    fn allocate(&self, bytes: u64) -> io::Result<()>;
    /// Evicts the file from the page cache, starting at `offset`.
    fn drop_cache(&self, offset: u64) -> io::Result<()>;
}

/// The operating system's file system.
#[derive(Debug)]
pub struct Os;

impl Backend for Os {
    fn blocks(&self) -> bool {
        true
    }

    fn open(&self, path: &Path, mode: Open) -> io::Result<Box<dyn File>> {
        let mut options = fs::File::options();
        match mode {
            Open::Read => options.read(true),
            Open::Truncate => options.write(true).create(true).truncate(true),
            Open::CreatePrivate => options.write(true).create_new(true).mode(0o600),
            Open::UpdatePrivate => options.write(true).create(true).truncate(false).mode(0o600),
        };
        Ok(Box::new(options.open(path)?))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        fs::metadata(path).map(Metadata::from)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        fs::read_dir(directory)?
            .map(|entry| Ok(entry?.file_name()))
            .collect()
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().mode(0o700).create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_tree(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        fsync::directory(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        file_system::space(path)
    }

    fn is_solid_state(&self, path: &Path) -> io::Result<bool> {
        Ok(BlockDevice::of(fs::metadata(path)?.dev()).is_some_and(|device| device.is_solid_state()))
    }
}

impl File for fs::File {
    fn metadata(&self) -> io::Result<Metadata> {
        fs::File::metadata(self).map(Metadata::from)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        fs::File::set_len(self, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        fs::File::sync_data(self)
    }

    fn sync_all(&self) -> io::Result<()> {
        fs::File::sync_all(self)
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        Ok(rustix::fs::fallocate(self, FallocateFlags::empty(), 0, bytes)?)
    }

    fn drop_cache(&self, offset: u64) -> io::Result<()> {
        Ok(rustix::fs::fadvise(self, offset, None, Advice::DontNeed)?)
    }
}

impl From<fs::Metadata> for Metadata {
    fn from(found: fs::Metadata) -> Self {
        Self {
            device: found.dev(),
            inode: found.ino(),
            bytes: found.len(),
            links: found.nlink(),
        }
    }
}
