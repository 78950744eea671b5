//! The backup files of the in-memory device. They suffer the injected faults, but leave them armed for the next batch.

use super::{MemoryDevice, State};
use bytes::Bytes;
use parking_lot::MutexGuard;
use std::collections::BTreeMap;
use ullage_protocol::vendor_backup::{BackupName, BackupRejection};
use ullage_vendor_agent::storage::device::Wait;
use ullage_vendor_agent::storage::device::backup_files::{BackupFiles, FileLengths};

#[derive(Clone, Default)]
pub(super) struct MemoryBackups {
    files: BTreeMap<BackupName, Vec<u8>>,
    marks: Vec<u8>,
}

impl MemoryBackups {
    pub(super) fn bytes(&self) -> u64 {
        self.files.values().map(|file| file.len() as u64).sum()
    }
}

impl MemoryDevice {
    fn readable_state(&self) -> Result<MutexGuard<'_, State>, BackupRejection> {
        let state = self.state.lock();
        if state.faults.gone {
            return Err(self.gone().into());
        }
        Ok(state)
    }

    fn writable_state(&self) -> Result<MutexGuard<'_, State>, BackupRejection> {
        let state = self.readable_state()?;
        if state.poisoned.is_some() || state.faults.fail_write {
            return Err(BackupRejection::Device("injected write failure".to_owned()));
        }
        Ok(state)
    }
}

impl BackupFiles for MemoryDevice {
    fn list(&self) -> Result<FileLengths, BackupRejection> {
        let state = self.readable_state()?;
        Ok(state
            .backups
            .files
            .iter()
            .map(|(name, file)| (*name, file.len() as u64))
            .collect())
    }

    fn read_range(
        &self,
        name: BackupName,
        offset: u64,
        bytes: u32,
        _: Wait,
    ) -> Result<Bytes, BackupRejection> {
        let state = self.readable_state()?;
        let file = state.backups.files.get(&name).ok_or(BackupRejection::NotFound)?;
        let rest = file.get(to_index(offset)..).unwrap_or_default();
        Ok(Bytes::copy_from_slice(&rest[..rest.len().min(bytes as usize)]))
    }

    fn write(&self, name: BackupName, offset: u64, data: &[u8]) -> Result<u64, BackupRejection> {
        let mut state = self.writable_state()?;
        if state.faults.completely_full {
            return Err(BackupRejection::NoSpace);
        }
        let bytes = state.backups.files.get(&name).map_or(0, Vec::len) as u64;
        if offset > bytes {
            return Err(BackupRejection::TooShort { bytes });
        }
        let written = state.faults.tear_after.unwrap_or(usize::MAX).min(data.len());
        let file = state.backups.files.entry(name).or_default();
        let start = to_index(offset);
        // A torn write extends the file, but leaves zeros at its end.
        file.resize(file.len().max(start + data.len()), 0);
        file[start..start + written].copy_from_slice(&data[..written]);
        if written < data.len() {
            return Err(BackupRejection::Device("torn".to_owned()));
        }
        Ok(file.len() as u64)
    }

    fn remove(&self, name: BackupName) -> Result<(), BackupRejection> {
        self.writable_state()?.backups.files.remove(&name);
        Ok(())
    }

    fn read_marks(&self) -> Result<Vec<u8>, BackupRejection> {
        Ok(self.readable_state()?.backups.marks.clone())
    }

    fn write_marks(&self, encoded: &[u8]) -> Result<(), BackupRejection> {
        self.writable_state()?.backups.marks = encoded.to_vec();
        Ok(())
    }
}

fn to_index(offset: u64) -> usize {
    usize::try_from(offset).unwrap_or(usize::MAX)
}
