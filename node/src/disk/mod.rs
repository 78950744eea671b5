//! A `--disk` path on the local machine, for `ullage node` and `ullage admin disk init`. All functions block.
//!
//! ```text
//! PATH/ullage-disk/identity       which disk this is, and to which store it belongs
//! PATH/ullage-disk/identity-copy  the same again
//! PATH/ullage-disk/key-share      a share of a single server's secret file
//! PATH/ullage-disk/key-share-copy the same again
//! PATH/ullage-disk/device/        the only device of the disk's vendor
//! PATH/ullage-disk/metadata/      the metadata mirror
//! ```

pub mod identity;
pub mod init;
pub mod share_file;

use identity::Identity;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const DIRECTORY: &str = "ullage-disk";
const DEVICE: &str = "device";
const METADATA: &str = "metadata";

/// What a path holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The path does not exist.
    Missing,
    /// A directory without a disk. It may have other files.
    Blank(Inode),
    /// A disk with data, of which both identity files are damaged or missing.
    Unidentified,
    Disk(Disk),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disk {
    pub identity: Identity,
    /// Whether both identity files are valid and equal.
    pub is_intact: bool,
    /// Whether a vendor has written to the disk.
    pub has_device: bool,
    pub has_metadata: bool,
    /// Whether the disk shows that a store exists. A device alone does not, because a vendor creates it before it enrols.
    pub has_data: bool,
    pub is_read_only: bool,
    pub inode: Inode,
}

/// Identifies the directory that a path leads to. It changes when a file system is mounted or unmounted there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inode {
    device: u64,
    number: u64,
}

impl Inode {
    pub fn of(metadata: &std::fs::Metadata) -> Self {
        Self {
            device: metadata.dev(),
            number: metadata.ino(),
        }
    }
}

impl Disk {
    /// Whether the disk has ever been part of a store.
    pub fn has_joined(&self) -> bool {
        self.has_device || self.identity.store.is_some()
    }

    /// Whether the vendor's files were deleted, so that only a new identity makes the disk usable again.
    pub fn is_wiped(&self) -> bool {
        self.has_joined() && !self.has_device
    }
}

pub fn directory(path: &Path) -> PathBuf {
    path.join(DIRECTORY)
}

pub fn device_directory(path: &Path) -> PathBuf {
    directory(path).join(DEVICE)
}

pub fn metadata_directory(path: &Path) -> PathBuf {
    directory(path).join(METADATA)
}

/// Reads what `path` holds. An error never counts as absence, because a blank disk may be initialised.
pub fn inspect(path: &Path) -> io::Result<Contents> {
    let inode = match path.metadata() {
        Ok(metadata) => Inode::of(&metadata),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Contents::Missing),
        Err(error) => return Err(error),
    };
    // Unlike the reads below, this call reaches the server of a network file system.
    let is_read_only = ullage_files::file_system::space(path)?.is_read_only;
    let has_device = has_entries(&device_directory(path))?;
    // A damaged mirror must not cost the disk its vendor.
    let has_metadata = has_entries(&metadata_directory(path)).unwrap_or(true);
    Ok(match identity::read(&directory(path))? {
        Some((identity, is_intact)) => Contents::Disk(Disk {
            has_data: identity.store.is_some()
                || has_metadata
                || (has_device && has_stored_files(&device_directory(path)).unwrap_or(true)),
            identity,
            is_intact,
            has_device,
            has_metadata,
            is_read_only,
            inode,
        }),
        None if has_device || has_metadata => Contents::Unidentified,
        None => Contents::Blank(inode),
    })
}

/// Like [`inspect`], but bypasses the page cache, which keeps serving the identity of an unplugged disk.
pub fn inspect_uncached(path: &Path) -> io::Result<Contents> {
    for name in identity::FILES {
        if let Ok(file) = std::fs::File::open(directory(path).join(name)) {
            // This is only advice. If the disk has failed, the read reports it.
            let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }
    inspect(path)
}

/// A device keeps its chunks and backups in subdirectories.
fn has_stored_files(device: &Path) -> io::Result<bool> {
    for entry in std::fs::read_dir(device)? {
        let path = entry?.path();
        if path.metadata()?.is_dir() && has_entries(&path)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_entries(directory: &Path) -> io::Result<bool> {
    match std::fs::read_dir(directory) {
        Ok(mut entries) => Ok(entries.next().transpose()?.is_some()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Durably creates the directory `path` and its parents, unless it exists.
pub fn create(path: &Path) -> io::Result<Inode> {
    ullage_files::fsync::create_directories(path)?;
    Ok(Inode::of(&path.metadata()?))
}
