//! A disk's share of the secret file, in two files that normally have the same contents.
//!
//! The files are overwritten in place, because renaming a new one over them would leave the old share in the disk's free blocks. A
//! torn write damages only one of them, which its checksum reveals.

use super::identity::{DiskId, read_sealed, seal};
use super::{Contents, device_directory, directory, inspect};
use crate::BadConfiguration;
use anyhow::bail;
use rustix::fs::{Advice, Mode, OFlags};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;
use ullage_files::fsync;
use ullage_vendor_agent::check_device_unused;

pub(crate) const FILES: [&str; 2] = ["key-share", "key-share-copy"];
/// Writing whole blocks needs no read, and so also repairs a bad sector.
const BLOCK_BYTES: usize = 4096;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Share {
    pub(crate) set: ShareSet,
    /// In hexadecimal: the share's number, followed by one byte for each byte of the secret file.
    pub(crate) value: String,
}

/// The shares of one renewal. Shares of different sets do not combine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShareSet {
    pub(crate) id: u64,
    /// Exceeds that of every set that the renewal has found.
    pub(crate) generation: u64,
    pub(crate) threshold: usize,
    /// The disks of each share. Disks on one drive have the same share.
    pub(crate) holders: Vec<Vec<DiskId>>,
}

/// Fails unless `path` holds a disk that no node is using, so that [`erase`] has a lasting effect.
pub fn check_erasable(path: &Path) -> anyhow::Result<()> {
    if !directory(path).try_exists()? {
        bail!(BadConfiguration(format!(
            "{} does not exist\nWhat to do: mount the disk, and give the path that the node has in --disk",
            directory(path).display()
        )));
    }
    if check_device_unused(&device_directory(path)).is_err() {
        bail!(BadConfiguration(format!(
            "a node is using the disk {}, and would write its share again\nWhat to do: stop the node",
            path.display()
        )));
    }
    Ok(())
}

/// Overwrites and deletes the share on the disk at `path`. Returns whether it had one.
pub fn erase(path: &Path) -> io::Result<bool> {
    erase_in(&directory(path))
}

pub(super) fn erase_in(directory: &Path) -> io::Result<bool> {
    let mut had_share = false;
    for file in FILES.map(|name| directory.join(name)) {
        match overwrite(&file, OFlags::empty(), Vec::new(), 0) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            result => result?,
        }
        std::fs::remove_file(&file)?;
        fsync::directory(directory)?;
        had_share = true;
    }
    Ok(had_share)
}

/// Reads both files from the drive itself. A file that is missing, damaged or unreadable is `None`.
pub(crate) fn read(path: &Path) -> [Option<Share>; 2] {
    FILES.map(|name| {
        let file = directory(path).join(name);
        // This is only advice. If the disk has failed, the read reports it.
        let _ = rustix::fs::fadvise(File::open(&file).ok()?, 0, None, Advice::DontNeed);
        read_sealed(&file).ok().flatten()
    })
}

/// Durably writes `share` to the file `name`.
pub(crate) fn write(path: &Path, name: &str, share: &Share) -> io::Result<()> {
    let file = directory(path).join(name);
    overwrite(&file, OFlags::CREATE, seal(share)?.into_bytes(), b'\n')?;
    fsync::parent_of(&file)
}

/// Fails if `path` no longer leads to the disk `id`.
pub(crate) fn check_disk(path: &Path, id: DiskId) -> io::Result<()> {
    match inspect(path)? {
        Contents::Disk(disk) if disk.identity.id == id => Ok(()),
        _ => Err(io::Error::other("the path no longer holds the disk")),
    }
}

/// Pads `bytes`, so that nothing remains of the previous contents.
fn overwrite(file: &Path, flags: OFlags, mut bytes: Vec<u8>, padding: u8) -> io::Result<()> {
    let flags = flags | OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut file = File::from(rustix::fs::open(file, flags, Mode::RUSR | Mode::WUSR)?);
    let previous = file.metadata()?.len().min(ullage_files::whole_file::SMALL);
    let previous = usize::try_from(previous).map_err(io::Error::other)?;
    bytes.resize(bytes.len().max(previous).next_multiple_of(BLOCK_BYTES), padding);
    file.write_all(&bytes)?;
    file.sync_all()
}
