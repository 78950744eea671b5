//! Allows compaction on a full file system.
//!
//! Where holes free nothing, space returns only when the live records of a segment have been copied, and that needs space first. Other
//! files may have taken it, or the file system may refuse to create files, as mergerfs does below its `minfreespace`. Such a device
//! therefore keeps a spare file of the size of a segment. When compaction runs out of space, that file becomes the next segment. It holds
//! the live records of any segment that is worth compacting, whose removal then makes space for the next.
//!
//! The spare is separate from the reserve, so that compaction never uses up the space for tombstones. It contains no data, and a crash
//! while it is created or taken leaves at most a temporary file.

use super::DirectoryDevice;
use super::roll::PreparedSegment;
use crate::error::DeviceError;
use crate::storage::device::reclaim::Reclaim;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use ullage_files::{file_system, fsync};

/// The name of the spare file in the device's directory.
const SPARE: &str = "ullage-spare";
/// The random bytes that are held in memory at once.
const STEP_BYTES: u64 = 1024 * 1024;

impl DirectoryDevice {
    /// Creates the spare file if the device needs one and has space for it. A failure is only logged, and the next segment tries again.
    pub(super) fn replenish_spare(&self) {
        let bytes = self.options.segment_bytes;
        // A device with a single segment has no more to gain than the spare would cost.
        let is_needed = self.reclaim == Reclaim::RewriteSegments && self.table.lock().allocated() > bytes;
        if !is_needed || self.spare_path().exists() || !self.has_free_bytes(2 * bytes) {
            return;
        }
        let temporary = self.segments_path.join("spare.tmp");
        if let Err(error) = self.create_spare(&temporary) {
            tracing::warn!(device = %self.id, %error, "cannot create the spare file that allows compaction on a full file system");
            // If this fails too, the next startup removes the file.
            let _ = std::fs::remove_file(&temporary);
        }
    }

    /// Turns the spare file into the next segment. Returns `None` if there is no spare.
    pub(super) fn take_spare(&self) -> Result<Option<PreparedSegment>, DeviceError> {
        let taken = self.take_as_segment(&self.spare_path())?;
        if taken.is_some() {
            tracing::warn!(device = %self.id, "the file system is full; compaction continues in the spare file");
        }
        Ok(taken)
    }

    fn spare_path(&self) -> PathBuf {
        self.options.path.join(SPARE)
    }

    fn has_free_bytes(&self, bytes: u64) -> bool {
        file_system::space(&self.segments_path).is_ok_and(|space| space.free_bytes >= bytes)
            && self
                .owner
                .allows(&self.segments_path, bytes)
                .is_ok_and(|allows| allows)
    }

    fn create_spare(&self, temporary: &Path) -> io::Result<()> {
        let bytes = self.options.segment_bytes;
        let file = File::create(temporary)?;
        if self.file_system.preallocates {
            self.reclaim.preallocate(&file, bytes, false)?;
        } else {
            // Zeros might be compressed, and overwriting them might need free blocks.
            for _ in 0..bytes.div_ceil(STEP_BYTES) {
                file_system::write_incompressible(&file, STEP_BYTES)?;
            }
        }
        file.sync_all()?;
        drop(file);
        std::fs::rename(temporary, self.spare_path())?;
        fsync::directory(&self.options.path)
    }
}
