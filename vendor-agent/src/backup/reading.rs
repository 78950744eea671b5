//! The orders that only read, which work with and without an agent.

use super::marks::Marks;
use crate::storage::device::Wait;
use crate::storage::device::backup_files::{BackupDirectory, BackupFiles, FileLengths};
use std::ops::Bound;
use std::path::Path;
use ullage_model::ids::Digest;
use ullage_protocol::vendor_backup::{
    BackupFile, BackupListing, BackupName, BackupOrder, BackupOutcome, BackupRejection, BackupResult,
    DIGEST_BYTES_MAX, FILES_PER_PAGE, TRANSFER_BYTES_MAX,
};

/// Executes `order` on the device directory `device`, which an agent may be using. Blocks, and changes nothing.
///
/// # Errors
/// Fails if the device cannot be read, or the order would change a file.
pub fn read_device(device: &Path, order: &BackupOrder) -> BackupResult {
    read(&BackupDirectory::of(device), order)
}

/// Returns the total length of the backup files in the device directory `device`. Blocks.
///
/// # Errors
/// Fails if the files cannot be listed.
pub fn stored_bytes(device: &Path) -> Result<u64, BackupRejection> {
    Ok(BackupDirectory::of(device).list()?.values().sum())
}

/// Like [`read_device`], for any store of backup files.
pub fn read(files: &dyn BackupFiles, order: &BackupOrder) -> BackupResult {
    match *order {
        BackupOrder::List { after } => Ok(BackupOutcome::Listed(page(
            &files.list()?,
            after,
            Marks::read(files),
        ))),
        BackupOrder::Read { name, offset, bytes } if bytes <= TRANSFER_BYTES_MAX => files
            .read_range(name, offset, bytes, Wait::ForMedium)
            .map(BackupOutcome::Data),
        BackupOrder::Digest {
            name,
            offset,
            bytes,
            key,
        } if bytes <= DIGEST_BYTES_MAX => {
            let hasher = key
                .as_ref()
                .map_or_else(blake3::Hasher::new, blake3::Hasher::new_keyed);
            digest(files, name, offset..offset.saturating_add(bytes), hasher)
        }
        BackupOrder::Read { .. } | BackupOrder::Digest { .. } => Err(BackupRejection::TooLarge),
        BackupOrder::Append { .. } | BackupOrder::Delete { .. } | BackupOrder::FindCopies(_) => {
            Err(BackupRejection::NotLeader)
        }
    }
}

pub(super) fn page(files: &FileLengths, after: Option<BackupName>, marks: Marks) -> BackupListing {
    let start = after.map_or(Bound::Unbounded, Bound::Excluded);
    let mut rest = files
        .range((start, Bound::Unbounded))
        .map(|(&name, &bytes)| BackupFile { name, bytes });
    BackupListing {
        files: rest.by_ref().take(FILES_PER_PAGE).collect(),
        has_more: rest.next().is_some(),
        marks: marks.0,
        unreadable_devices: 0,
    }
}

fn digest(
    files: &dyn BackupFiles,
    name: BackupName,
    range: std::ops::Range<u64>,
    mut hasher: blake3::Hasher,
) -> BackupResult {
    for offset in range.clone().step_by(TRANSFER_BYTES_MAX as usize) {
        let wanted = u32::try_from(range.end - offset)
            .unwrap_or(u32::MAX)
            .min(TRANSFER_BYTES_MAX);
        let data = files.read_range(name, offset, wanted, Wait::BypassCache)?;
        if data.len() < wanted as usize {
            let bytes = files.list()?.get(&name).copied().unwrap_or(0);
            return Err(BackupRejection::TooShort { bytes });
        }
        hasher.update(&data);
    }
    Ok(BackupOutcome::Digest(Digest(*hasher.finalize().as_bytes())))
}
