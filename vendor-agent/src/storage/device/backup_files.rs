//! The files on a device that hold backups of the cluster's metadata.
//!
//! They are plain files in the directory `backup` rather than records in segments, so that a restore can find them
//! without an index or a replay. The vendor cannot read them and keeps no checksums: the metadata nodes authenticate
//! every record, and overwrite what is torn or damaged.

use super::files::replace;
use super::{Wait, uncached};
use crate::error::DeviceError;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use ullage_files::{file_system, fsync, whole_file};
use ullage_model::limits::BLOCK_BYTES;
use ullage_protocol::vendor_backup::{BackupName, BackupRejection};

const DIRECTORY: &str = "backup";
const MARKS: &str = "marks";
const SECTOR_BYTES: usize = 512;

/// The length of each file.
pub type FileLengths = BTreeMap<BackupName, u64>;

/// The backup files of one device. All calls may block, and a change is durable when its call returns.
pub trait BackupFiles {
    fn list(&self) -> Result<FileLengths, BackupRejection>;

    /// Returns fewer than `bytes` only at the end of the file.
    fn read_range(
        &self,
        name: BackupName,
        offset: u64,
        bytes: u32,
        wait: Wait,
    ) -> Result<Bytes, BackupRejection>;

    /// Writes at an offset that is not beyond the end of the file, and returns the file's length.
    fn write(&self, name: BackupName, offset: u64, data: &[u8]) -> Result<u64, BackupRejection>;

    /// Succeeds if the file does not exist.
    fn remove(&self, name: BackupName) -> Result<(), BackupRejection>;

    /// Returns no bytes if no marks were written.
    fn read_marks(&self) -> Result<Vec<u8>, BackupRejection>;

    fn write_marks(&self, encoded: &[u8]) -> Result<(), BackupRejection>;
}

impl From<DeviceError> for BackupRejection {
    fn from(error: DeviceError) -> Self {
        match error {
            DeviceError::Full { .. } => Self::NoSpace,
            other => Self::Device(other.to_string()),
        }
    }
}

/// The backup directory of a device. It is created by the first write.
pub(crate) struct BackupDirectory(PathBuf);

impl BackupDirectory {
    pub(crate) fn of(device: &Path) -> Self {
        Self(device.join(DIRECTORY))
    }

    /// Returns 0 if the file does not exist.
    pub(super) fn length(&self, name: BackupName) -> Result<u64, BackupRejection> {
        let path = self.path_of(name);
        match std::fs::metadata(&path) {
            Ok(metadata) => Ok(metadata.len()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(rejection("stat", &path, &error)),
        }
    }

    fn path_of(&self, name: BackupName) -> PathBuf {
        self.0.join(name.to_string())
    }

    fn create_directory(&self) -> io::Result<()> {
        match std::fs::create_dir(&self.0) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => self.0.parent().map_or(Ok(()), fsync::directory),
        }
    }

    /// The directory entry becomes durable before the first byte is written, so later appends need not sync it.
    fn create_file(&self, path: &Path) -> io::Result<File> {
        self.create_directory()?;
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)?;
        fsync::directory(&self.0)?;
        Ok(file)
    }
}

impl BackupFiles for BackupDirectory {
    fn list(&self) -> Result<FileLengths, BackupRejection> {
        let failed = |error| rejection("list", &self.0, &error);
        let mut files = FileLengths::new();
        let entries = match std::fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
            entries => entries.map_err(failed)?,
        };
        for entry in entries {
            if let Some(name) = entry
                .map_err(failed)?
                .file_name()
                .to_str()
                .and_then(BackupName::parse)
            {
                files.insert(name, self.length(name)?);
            }
        }
        Ok(files)
    }

    fn read_range(
        &self,
        name: BackupName,
        offset: u64,
        bytes: u32,
        wait: Wait,
    ) -> Result<Bytes, BackupRejection> {
        let path = self.path_of(name);
        let read = || -> io::Result<Bytes> {
            let file = File::open(&path)?;
            let rest = u32::try_from(file.metadata()?.len().saturating_sub(offset)).unwrap_or(u32::MAX);
            let mut data = vec![0; bytes.min(rest) as usize];
            if wait == Wait::BypassCache && !data.is_empty() {
                uncached::read(&path, &file, offset, &mut [IoSliceMut::new(&mut data)])?;
            } else {
                file.read_exact_at(&mut data, offset)?;
            }
            Ok(data.into())
        };
        read().map_err(|error| rejection("read", &path, &error))
    }

    fn write(&self, name: BackupName, offset: u64, data: &[u8]) -> Result<u64, BackupRejection> {
        let length = self.length(name)?;
        if offset > length {
            return Err(BackupRejection::TooShort { bytes: length });
        }
        let path = self.path_of(name);
        let write = || -> io::Result<u64> {
            let file = match length {
                0 => self.create_file(&path)?,
                _ => File::options().write(true).open(&path)?,
            };
            if let Err(error) = file.write_all_at(data, offset).and_then(|()| file.sync_data()) {
                // Writing to a part of a block first reads it. Without its bad last block, the leader finds the copy too short,
                // and writes it again.
                let has_bad_end = file_system::is_drive_error(&error)
                    && self
                        .read_range(name, length.saturating_sub(1), 1, Wait::BypassCache)
                        .is_err();
                // The kernel may have dropped the pages, and a later sync would then report success for them.
                file.set_len(if has_bad_end {
                    length - length % BLOCK_BYTES
                } else {
                    length
                })?;
                return Err(error);
            }
            Ok(length.max(offset + data.len() as u64))
        };
        write().map_err(|error| rejection("write", &path, &error))
    }

    fn remove(&self, name: BackupName) -> Result<(), BackupRejection> {
        let path = self.path_of(name);
        match std::fs::remove_file(&path).and_then(|()| fsync::directory(&self.0)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(rejection("remove", &path, &error)),
            _ => Ok(()),
        }
    }

    fn read_marks(&self) -> Result<Vec<u8>, BackupRejection> {
        let path = self.0.join(MARKS);
        match whole_file::read(&path, whole_file::LARGE) {
            Ok(encoded) => Ok(encoded),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(rejection("read", &path, &error)),
        }
    }

    fn write_marks(&self, encoded: &[u8]) -> Result<(), BackupRejection> {
        // If this fails, for example at a bad sector, the file is replaced.
        if overwrite_sector(&self.0.join(MARKS), encoded).is_ok_and(|is_written| is_written) {
            return Ok(());
        }
        if !self.0.is_dir() {
            self.create_directory()
                .map_err(|error| rejection("create", &self.0, &error))?;
        }
        replace(&self.0.join(MARKS), encoded).map_err(|error| BackupRejection::Device(error.to_string()))
    }
}

/// Overwrites a file of the same length that fits into one sector, which a drive writes atomically. That needs one flush, where
/// replacing the file needs four. Returns false for any other file.
fn overwrite_sector(path: &Path, content: &[u8]) -> io::Result<bool> {
    let file = File::options().write(true).open(path)?;
    if content.len() > SECTOR_BYTES || file.metadata()?.len() != content.len() as u64 {
        return Ok(false);
    }
    file.write_all_at(content, 0)?;
    file.sync_data().map(|()| true)
}

fn rejection(action: &str, path: &Path, error: &io::Error) -> BackupRejection {
    if error.kind() == io::ErrorKind::NotFound {
        BackupRejection::NotFound
    } else if file_system::is_out_of_space(error) {
        BackupRejection::NoSpace
    } else {
        BackupRejection::Device(format!("cannot {action} {}: {error}", path.display()))
    }
}
