//! The checks that accompany each query of a device's space. They find the faults of an idle device, and determine
//! when a full one accepts data again.

use super::DirectoryDevice;
use crate::storage::device::probe;
use crate::storage::device::{Fault, lock, marker, marker_copy, segment};
use parking_lot::Mutex;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::time::{Duration, Instant};
use ullage_files::drive::BlockDevice;
use ullage_files::file_system::{is_out_of_space, is_shortage};

/// The minimum time between two reads of the marker, and between two trial writes.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A trial write has the size of a segment divided by this.
const TRIAL_SHARE: u64 = 16;

/// When a periodic check last started.
#[derive(Default)]
pub(super) struct LastCheck(Mutex<Option<Instant>>);

impl LastCheck {
    fn start_if_due(&self) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

impl DirectoryDevice {
    /// Takes the device offline if it has disappeared or its file system has failed. Causes no disk I/O.
    pub(super) fn check_online(&self) {
        let reason = if self.last_marker_read.start_if_due() {
            self.offline_reason(probe::read_cached)
                .or_else(|| self.renew_lock())
        } else {
            self.offline_reason(|_| Ok(()))
        };
        if let Some(reason) = reason {
            self.set_offline(reason);
        }
    }

    /// Returns why the device's lock cannot be renewed, if it cannot.
    fn renew_lock(&self) -> Option<String> {
        let file = self.lock.as_ref().filter(|_| self.file_system.is_nfs_or_smb())?;
        let error = lock::renew(file).err()?;
        Some(format!("cannot renew its lock on the file server: {error}"))
    }

    /// Returns why the whole device is unavailable, if it is. `read` is tried on its marker.
    pub(super) fn offline_reason(&self, read: fn(&Path) -> io::Result<()>) -> Option<String> {
        if self.block_device.as_ref().is_some_and(BlockDevice::is_unplugged) {
            return Some("its disk was unplugged, or disabled by the kernel".to_owned());
        }
        let marker = self.path().join(marker::DEVICE_MARKER);
        let is_in_place = std::fs::metadata(&marker).and_then(|found| {
            let has_segments = std::fs::metadata(&self.segments_path)?.is_dir();
            marker_copy::read_either(self.path(), read)?;
            Ok(has_segments && (found.dev(), found.ino()) == self.marker_inode)
        });
        match is_in_place {
            Ok(true) => None,
            Err(error) if is_shortage(&error) => {
                self.record_shortage(&error);
                None
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Some(format!("cannot read {}: {error}", marker.display()))
            }
            _ => Some("its directory was unmounted, removed or replaced".to_owned()),
        }
    }

    /// Returns a full device to service once a trial write succeeds. The `free` bytes of `statvfs` are no proof:
    /// they ignore quotas, inodes and the policies of a union file system such as mergerfs.
    pub(super) fn check_full(&self, free: u64) {
        let is_full = *self.fault.lock() == Some(Fault::Full);
        if !is_full || free <= 2 * self.options.segment_bytes || !self.last_trial_write.start_if_due() {
            return;
        }
        match self.trial_write() {
            Ok(()) => {
                self.fault.lock().take_if(|fault| *fault == Fault::Full);
                tracing::info!(device = %self.id, path = %self.path().display(), "device has free space again");
            }
            // The file exists while another thread's trial is running.
            Err(error) if is_out_of_space(&error) || error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => drop(self.preparation_fault("write a trial file", &error)),
        }
    }

    fn trial_write(&self) -> io::Result<()> {
        let path = self.segments_path.join("trial.tmp");
        let bytes = self.options.segment_bytes;
        let preallocated = if self.file_system.preallocates { bytes } else { 0 };
        let file = segment::create(&path, preallocated, self.reclaim, false)?.file;
        let content = vec![0xff; usize::try_from(bytes / TRIAL_SHARE).unwrap_or_default()];
        let written = file.write_all_at(&content, 0).and_then(|()| file.sync_data());
        drop(file);
        std::fs::remove_file(&path).and(written)
    }
}
