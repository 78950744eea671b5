//! Allows deletions on a full file system.
//!
//! A deletion writes a tombstone before it frees anything, and after startup there is no open segment to
//! write it to. Each device therefore keeps a small file of zeros. When the file system has no space for a
//! control record, that file is renamed and becomes the next segment, so no other program can take its blocks
//! in between. It is recreated together with the next ordinary segment.
//!
//! ZFS stores no zeros and overwrites no blocks. There the file holds random bytes, and is truncated before use.

use super::DirectoryDevice;
use super::roll::{ActiveSegment, PreparedSegment};
use crate::error::DeviceError;
use crate::storage::device::segment;
use crate::storage::device::segment::WritableSegment;
use rustix::fs::FallocateFlags;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use ullage_files::{file_system, fsync};

/// The name of the reserve file in the device's directory.
const RESERVE: &str = "ullage-reserve";

impl DirectoryDevice {
    fn reserve_path(&self) -> PathBuf {
        self.options.path.join(RESERVE)
    }

    /// Creates the reserve file if it is missing, with a smaller size if space is short. The device works
    /// without it, so a failure is only logged.
    pub(super) fn replenish_reserve(&self) {
        // On ZFS, earlier releases left a sparse file.
        let is_sparse = || {
            matches!(
                File::open(self.reserve_path()).and_then(|file| is_random(&file)),
                Ok(false)
            )
        };
        if self.reserve_path().exists() && !(self.file_system.is_thin && is_sparse()) {
            return;
        }
        let temporary = self.segments_path.join("reserve.tmp");
        let create = |bytes: u64| -> io::Result<()> {
            let mut file = File::create(&temporary)?;
            if self.file_system.preallocates {
                rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes)?;
            } else if self.file_system.is_thin {
                file_system::write_incompressible(&file, bytes)?;
            } else {
                file.write_all(&vec![0; usize::try_from(bytes).unwrap_or_default()])?;
            }
            file.sync_all()?;
            std::fs::rename(&temporary, self.reserve_path())?;
            fsync::directory(&self.options.path)
        };
        let created = create(self.reserved_tail()).or_else(|_| create(self.reserved_tail() / 4));
        if let Err(error) = created {
            tracing::warn!(device = %self.id, %error, "cannot create the reserve file that allows deletions on a full file system");
            // If this fails too, the next startup removes the file.
            let _ = std::fs::remove_file(&temporary);
        }
    }

    /// Turns the reserve file into the next segment. Returns `None` if there is no reserve.
    pub(super) fn take_reserve(&self) -> Result<Option<PreparedSegment>, DeviceError> {
        let taken = self.take_as_segment(&self.reserve_path())?;
        if taken.is_some() {
            tracing::warn!(device = %self.id, "the file system is full; deletions are recorded in the reserve file");
        }
        Ok(taken)
    }

    /// Turns the file at `source`, which holds zeros or random bytes, into the next segment. Returns `None` if it is missing.
    pub(super) fn take_as_segment(&self, source: &Path) -> Result<Option<PreparedSegment>, DeviceError> {
        let segment = {
            let mut table = self.table.lock();
            table.next += 1;
            table.next - 1
        };
        let path = self
            .segments_path
            .join(segment::file_name(segment))
            .with_extension("tmp");
        let directory = self.open_directory()?;
        let take = || -> io::Result<(u64, File)> {
            std::fs::rename(source, &path)?;
            // A crash must not leave the segment's records under the old name.
            fsync::directory(&self.options.path)?;
            let file = File::options().read(true).write(true).open(&path)?;
            let bytes = file.metadata()?.len();
            if is_random(&file)? {
                file.set_len(0)?;
                file.sync_all()?;
            }
            Ok((bytes, file))
        };
        let (bytes, file) = match take() {
            Ok(taken) => taken,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(self.write_fault("use the reserve file", &error)),
        };
        let to = WritableSegment {
            file: Arc::new(file),
            direct: None,
        };
        let active = ActiveSegment {
            segment,
            output: to,
            bytes,
            at: 0,
            unsynced_directory: Some(directory),
        };
        Ok(Some(PreparedSegment { path, active }))
    }
}

/// Whether the reserve holds random bytes rather than zeros.
fn is_random(reserve: &File) -> io::Result<bool> {
    let mut start = [0; 16];
    let read = reserve.read_at(&mut start, 0)?;
    Ok(start.iter().take(read).any(|byte| *byte != 0))
}
