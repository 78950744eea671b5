//! Reads and writes the device's [stamp file](stamp_file). An error in it never takes the device out of service.

use super::DirectoryDevice;
use crate::error::AgentError;
use crate::storage::device::{WritePurpose, uncached};
use std::io::{self, IoSliceMut};
use std::path::Path;
use ullage_files::vfs::{Backend as _, Open, Os};
use ullage_files::{fsync, whole_file};
use ullage_protocol::stamp_file::{self, SLOT_BYTES, Slot};
use ullage_protocol::witness::SignedPosition;

pub(super) fn read(device: &Path) -> Option<Slot> {
    let path = device.join(stamp_file::FILE);
    match whole_file::read(&path, whole_file::SMALL) {
        Ok(file) => Slot::newest(&file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(%error, file = %path.display(), "cannot read the last position of the metadata; replacing it");
            read_surviving_slot(&path)
        }
    }
}

/// The page cache loads both slots together, although a bad sector affects only one.
fn read_surviving_slot(path: &Path) -> Option<Slot> {
    let file = std::fs::File::open(path).ok()?;
    [0, SLOT_BYTES as u64].into_iter().find_map(|offset| {
        let mut slot = [0; SLOT_BYTES];
        uncached::read(path, &file, offset, &mut [IoSliceMut::new(&mut slot)]).ok()?;
        Slot::newest(&slot)
    })
}

pub(super) fn write(device: &DirectoryDevice, seen: &SignedPosition) -> Result<(), AgentError> {
    device.check_online();
    device.check_writable(WritePurpose::Maintenance)?;
    let slot = Slot {
        sequence: read(&device.options.path).map_or(0, |last| last.sequence + 1),
        seen: seen.clone(),
    };
    let path = device.options.path.join(stamp_file::FILE);
    overwrite(&path, &slot).map_err(AgentError::file("write", &path))
}

fn overwrite(path: &Path, slot: &Slot) -> io::Result<()> {
    let file = Os.open(path, Open::UpdatePrivate)?;
    let bytes = slot.encode()?;
    if slot.sequence > 0 {
        file.write_all_at(&bytes, slot.offset())?;
        return file.sync_data();
    }
    file.write_all_at(&bytes.repeat(2), 0)?;
    file.set_len(2 * SLOT_BYTES as u64)?;
    file.sync_all()?;
    fsync::parent_of(path)
}
