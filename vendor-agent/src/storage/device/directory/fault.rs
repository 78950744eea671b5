//! Classifies the I/O errors of a directory device: it is full, accepts no more writes, or is offline.

use super::DirectoryDevice;
use super::roll::ActiveSegment;
use crate::error::DeviceError;
use crate::storage::device::file_system::{is_disconnected, is_out_of_space};
use crate::storage::device::{Fault, WritePurpose, data_dir, segment};
use crate::sync::lock;
use std::io;
use std::os::unix::fs::MetadataExt as _;

impl DirectoryDevice {
    pub(super) fn io_fault(&self, action: &str, error: &io::Error) -> DeviceError {
        let mut fault = lock(&self.fault);
        let reason = format!("cannot {action}: {error}");
        let gone =
            error.kind() == io::ErrorKind::NotFound || self.is_unreachable(error) || !self.is_in_place();
        match &*fault {
            Some(Fault::Poisoned(_) | Fault::Gone(_)) => {}
            _ if gone => *fault = Some(Fault::Gone(reason.clone())),
            _ => *fault = Some(Fault::Poisoned(reason.clone())),
        }
        tracing::error!(device = %self.id, path = %self.options.path.display(), reason, "device failed");
        if gone {
            DeviceError::Gone {
                device: self.id,
                reason,
            }
        } else {
            DeviceError::Poisoned {
                device: self.id,
                reason,
            }
        }
    }

    pub(super) fn is_in_place(&self) -> bool {
        std::fs::metadata(self.options.path.join(data_dir::DEVICE_MARKER))
            .is_ok_and(|found| (found.dev(), found.ino()) == self.marker_inode)
            && self.segments_path.is_dir()
    }

    pub(super) fn check_writable(&self, purpose: WritePurpose) -> Result<(), DeviceError> {
        match &*lock(&self.fault) {
            None => Ok(()),
            Some(Fault::Full) if purpose == WritePurpose::Maintenance => Ok(()),
            Some(Fault::Full) => Err(DeviceError::Full { device: self.id }),
            Some(Fault::Poisoned(reason)) => Err(DeviceError::Poisoned {
                device: self.id,
                reason: reason.clone(),
            }),
            Some(Fault::Gone(reason)) => Err(DeviceError::Gone {
                device: self.id,
                reason: reason.clone(),
            }),
        }
    }

    pub(super) fn set_full(&self) -> DeviceError {
        let mut fault = lock(&self.fault);
        if fault.is_none() {
            *fault = Some(Fault::Full);
            tracing::warn!(device = %self.id, path = %self.options.path.display(), "device is full");
        }
        DeviceError::Full { device: self.id }
    }

    /// Returns whether `error` came from a network mount that has lost its server.
    fn is_unreachable(&self, error: &io::Error) -> bool {
        self.file_system.is_remote()
            && (is_disconnected(error) || rustix::fs::statvfs(&self.segments_path).is_err())
    }

    /// Classifies a failed read. A lost connection is no evidence of damage.
    pub(super) fn read_fault(&self, segment: u64, error: &io::Error) -> DeviceError {
        let reason = error.to_string();
        if self.is_unreachable(error) {
            // Reopening the device replaces stale file handles.
            *lock(&self.fault) = Some(Fault::Gone(reason.clone()));
            return DeviceError::Gone {
                device: self.id,
                reason,
            };
        }
        DeviceError::Read {
            device: self.id,
            segment,
            reason,
        }
    }

    /// Classifies a failed write.
    pub(super) fn write_fault(&self, action: &str, error: &io::Error) -> DeviceError {
        if is_out_of_space(error) {
            self.set_full()
        } else {
            self.io_fault(action, error)
        }
    }

    /// Discards a batch that ran out of space in a segment that is not preallocated, which NFS reports only
    /// at the sync. The batch counts as failed, and the file is truncated to its durable length, so that no
    /// later sync can make those pages appear durable.
    pub(super) fn discard_batch(&self, active: &ActiveSegment) -> DeviceError {
        let file = &active.output.file;
        match file.set_len(active.at).and_then(|()| segment::drop_cached(file)) {
            Ok(()) => self.set_full(),
            Err(error) => self.io_fault("truncate a segment file after a failed write", &error),
        }
    }
}
