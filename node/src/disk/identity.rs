//! The identity of a disk: a line of JSON followed by its BLAKE3 hash, in two files.
//!
//! The files are written relative to open directories. A disk that is unmounted in the meantime therefore leaves nothing on its mount
//! point, and `sudo ullage admin disk init` follows no symbolic link that the disk's owner has created.

use super::{DEVICE, DIRECTORY, Inode};
use rustix::fs::{AtFlags, Mode, OFlags};
use rustix::io::Errno;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;
use ullage_files::{fsync, whole_file};

const FORMAT: u32 = 1;
pub(super) const FILES: [&str; 2] = ["identity", "identity-copy"];
const TEMPORARY: &str = "identity.new";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    format: u32,
    pub id: DiskId,
    /// `None` until the disk's vendor has registered.
    pub store: Option<StoreRecord>,
    /// The store had removed the disk's vendor when it last ran. A restore can undo that.
    pub is_removed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{_0:016x}")]
pub struct DiskId(pub u64);

/// The store and the node that last used a disk. A node that has lost its data directory recognises itself by it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreRecord {
    pub cluster: String,
    /// The fingerprints of the CAs in the node's secret file.
    pub cas: Vec<String>,
    pub machine: String,
    pub address: String,
    /// The node's `--peers`. Empty if it was the only one.
    pub peers: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    pub user: u32,
    pub group: u32,
}

impl DiskId {
    /// Returns the end of the name of the disk's vendor, which distinguishes a disk from the one that it replaces.
    pub fn name_suffix(self) -> String {
        format!("@{:04x}", self.0 >> 48)
    }
}

impl Identity {
    pub fn generate() -> Self {
        Self {
            format: FORMAT,
            id: DiskId(rand::random()),
            store: None,
            is_removed: false,
        }
    }

    /// Durably writes the identity to the disk at `path`, provided that the path still leads to `expected`.
    pub fn write(&self, path: &Path, expected: Inode, owner: Option<Owner>) -> io::Result<()> {
        let parent = File::open(path)?;
        if Inode::of(&parent.metadata()?) != expected {
            return Err(io::Error::other("it was mounted or unmounted in the meantime"));
        }
        let directory = open_or_create(&parent, DIRECTORY, owner)?;
        open_or_create(&directory, DEVICE, owner)?;
        let text = seal(self)?;
        // A node may start the disk as soon as one file exists, while `disk init` still writes the other.
        let temporary = format!("{TEMPORARY}-{}", std::process::id());
        for name in FILES {
            match rustix::fs::unlinkat(&directory, &temporary, AtFlags::empty()) {
                Ok(()) | Err(Errno::NOENT) => {}
                Err(error) => return Err(error.into()),
            }
            let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
            let mut file = File::from(rustix::fs::openat(
                &directory,
                &temporary,
                flags,
                Mode::RUSR | Mode::WUSR,
            )?);
            set_owner(&file, owner)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            rustix::fs::renameat(&directory, &temporary, &directory, name)?;
        }
        fsync::open_directory(&directory)?;
        fsync::open_directory(&parent)
    }
}

/// Returns the identity in `directory`, and whether both files have it.
pub(super) fn read(directory: &Path) -> io::Result<Option<(Identity, bool)>> {
    let found = match FILES.map(|name| read_sealed::<Identity>(&directory.join(name))) {
        [Ok(Some(first)), Ok(Some(second))] if first == second => (first, true),
        [Ok(Some(identity)), _] | [_, Ok(Some(identity))] => (identity, false),
        [Err(error), _] | [_, Err(error)] => return Err(error),
        [Ok(None), Ok(None)] => return Ok(None),
    };
    if found.0.format > FORMAT {
        return Err(io::Error::other("a newer release of Ullage wrote its identity"));
    }
    Ok(Some(found))
}

/// Returns `value` as JSON with a checksum.
pub fn seal(value: &impl Serialize) -> io::Result<String> {
    let json = serde_json::to_string(value)?;
    Ok(format!("{json}\n{}\n", blake3::hash(json.as_bytes())))
}

/// Reads what [`seal`] has produced. Returns `None` if the file is missing or damaged.
pub fn read_sealed<T: DeserializeOwned>(file: &Path) -> io::Result<Option<T>> {
    let bytes = match whole_file::read(file, whole_file::SMALL) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::FileTooLarge) => {
            return Ok(None);
        }
        read => read?,
    };
    match String::from_utf8_lossy(&bytes).split_once('\n') {
        Some((json, hash)) if blake3::hash(json.as_bytes()).to_string() == hash.trim_end() => {
            Ok(Some(serde_json::from_str(json)?))
        }
        _ => Ok(None),
    }
}

fn open_or_create(parent: &File, name: &str, owner: Option<Owner>) -> io::Result<File> {
    match rustix::fs::mkdirat(parent, name, Mode::RWXU) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(error) => return Err(error.into()),
    }
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let directory = File::from(rustix::fs::openat(parent, name, flags, Mode::empty())?);
    set_owner(&directory, owner)?;
    Ok(directory)
}

fn set_owner(file: &File, owner: Option<Owner>) -> io::Result<()> {
    owner.map_or(Ok(()), |it| {
        std::os::unix::fs::fchown(file, Some(it.user), Some(it.group))
    })
}

#[cfg(test)]
mod tests {
    use super::{FILES, Identity};
    use crate::disk::{self, Contents};

    #[test]
    fn identity_survives_a_flipped_bit_in_any_byte_of_either_file() -> anyhow::Result<()> {
        let root = tempfile::tempdir()?;
        let identity = Identity::generate();
        identity.write(root.path(), disk::create(root.path())?, None)?;
        for file in FILES.map(|name| disk::directory(root.path()).join(name)) {
            let original = std::fs::read(&file)?;
            let output = std::fs::File::options().write(true).open(&file)?;
            for (offset, byte) in (0..).zip(original) {
                std::os::unix::fs::FileExt::write_all_at(&output, &[byte ^ 4], offset)?;
                let found = disk::inspect(root.path())?;
                assert!(
                    matches!(&found, Contents::Disk(it) if it.identity == identity && !it.is_intact),
                    "{offset}: {found:?}"
                );
                std::os::unix::fs::FileExt::write_all_at(&output, &[byte], offset)?;
            }
        }
        Ok(())
    }

    #[test]
    fn writes_nothing_to_a_directory_that_has_replaced_the_inspected_one() -> anyhow::Result<()> {
        let root = tempfile::tempdir()?;
        let inspected = disk::create(&root.path().join("other"))?;
        assert!(Identity::generate().write(root.path(), inspected, None).is_err());
        assert!(!disk::directory(root.path()).exists());
        Ok(())
    }
}
