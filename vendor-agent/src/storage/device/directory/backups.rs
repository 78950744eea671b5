//! Accesses the backup files of a directory device only while it is mounted, and counts their space. An error in a backup
//! file does not take the device's chunks out of service.

use super::DirectoryDevice;
use crate::error::DeviceError;
use crate::storage::device::backup_files::{BackupDirectory, BackupFiles, FileLengths};
use crate::storage::device::monitor::unresponsive;
use crate::storage::device::{Wait, WritePurpose};
use bytes::Bytes;
use parking_lot::MutexGuard;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use ullage_protocol::vendor_backup::{BackupName, BackupRejection};

/// The lock is contended only by a call that its caller has abandoned. Further calls must not use up the device's threads.
const LOCK_TIMEOUT: Duration = Duration::from_millis(200);

impl DirectoryDevice {
    fn readable_backups(&self) -> Result<MutexGuard<'_, BackupDirectory>, DeviceError> {
        let directory = self
            .backups
            .try_lock_for(LOCK_TIMEOUT)
            .ok_or_else(|| unresponsive(self.id))?;
        self.check_online();
        match self.check_writable(WritePurpose::Maintenance) {
            Err(gone @ DeviceError::Gone { .. }) => Err(gone),
            _ => Ok(directory),
        }
    }

    fn writable_backups(&self) -> Result<MutexGuard<'_, BackupDirectory>, DeviceError> {
        let directory = self.readable_backups()?;
        self.check_writable(WritePurpose::Maintenance)?;
        Ok(directory)
    }

    /// `change` returns the new length of the file.
    fn change_backup(
        &self,
        name: BackupName,
        change: impl FnOnce(&BackupDirectory) -> Result<u64, BackupRejection>,
    ) -> Result<u64, BackupRejection> {
        let directory = self.writable_backups()?;
        let others = self
            .backup_bytes
            .load(Relaxed)
            .saturating_sub(directory.length(name)?);
        let length = change(&directory)?;
        self.backup_bytes.store(others + length, Relaxed);
        Ok(length)
    }
}

impl BackupFiles for DirectoryDevice {
    fn list(&self) -> Result<FileLengths, BackupRejection> {
        let directory = self.readable_backups()?;
        let files = directory.list()?;
        self.backup_bytes.store(files.values().sum(), Relaxed);
        Ok(files)
    }

    fn read_range(
        &self,
        name: BackupName,
        offset: u64,
        bytes: u32,
        wait: Wait,
    ) -> Result<Bytes, BackupRejection> {
        self.readable_backups()?.read_range(name, offset, bytes, wait)
    }

    fn write(&self, name: BackupName, offset: u64, data: &[u8]) -> Result<u64, BackupRejection> {
        self.change_backup(name, |directory| directory.write(name, offset, data))
    }

    fn remove(&self, name: BackupName) -> Result<(), BackupRejection> {
        self.change_backup(name, |directory| directory.remove(name).map(|()| 0))
            .map(drop)
    }

    fn read_marks(&self) -> Result<Vec<u8>, BackupRejection> {
        self.readable_backups()?.read_marks()
    }

    fn write_marks(&self, encoded: &[u8]) -> Result<(), BackupRejection> {
        self.writable_backups()?.write_marks(encoded)
    }
}
