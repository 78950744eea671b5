//! Classifies the I/O errors of a directory device: it is full, accepts no more writes, or is offline, or the process
//! is temporarily short of file descriptors or memory.
//!
//! A bad sector and an unplugged disk both return `EIO`. Reading the marker from the disk distinguishes them.

use super::DirectoryDevice;
use super::roll::ActiveSegment;
use crate::error::DeviceError;
use crate::storage::device::{Fault, WritePurpose, probe, segment};
use std::io;
use std::time::{Duration, Instant};
use ullage_files::file_system::{self, is_disconnected, is_out_of_space, is_shortage};

/// How long a shortage is reported after it last occurred.
pub(super) const SHORTAGE_TTL: Duration = Duration::from_secs(60);

impl DirectoryDevice {
    /// Classifies the failure of an operation that may have changed the device's files.
    pub(super) fn io_fault(&self, action: &str, error: &io::Error) -> DeviceError {
        let reason = format!("cannot {action}: {error}");
        if is_shortage(error) {
            self.record_shortage(error);
            // The state of the files is unknown, but the disk is sound. An offline device is reopened and replayed.
            return self.set_offline(reason);
        }
        if error.kind() == io::ErrorKind::NotFound || self.is_unreachable(error) {
            return self.set_offline(reason);
        }
        self.set_poisoned(reason)
    }

    /// Classifies the failure of an operation that has changed nothing, and can therefore be retried.
    pub(super) fn preparation_fault(&self, action: &str, error: &io::Error) -> DeviceError {
        if is_shortage(error) {
            self.record_shortage(error)
        } else {
            self.io_fault(action, error)
        }
    }

    pub(super) fn record_shortage(&self, error: &io::Error) -> DeviceError {
        let reason = error.to_string();
        let previous = self.shortage.lock().replace((Instant::now(), reason.clone()));
        if previous.is_none_or(|(at, _)| at.elapsed() >= SHORTAGE_TTL) {
            tracing::warn!(device = %self.id, reason, "out of file descriptors or memory; requests may fail until some are free");
        }
        DeviceError::Shortage {
            device: self.id,
            reason,
        }
    }

    pub(super) fn set_offline(&self, reason: String) -> DeviceError {
        let mut fault = self.fault.lock();
        if !matches!(*fault, Some(Fault::Gone(_))) {
            tracing::error!(device = %self.id, path = %self.path().display(), "device is offline: {reason}");
            *fault = Some(Fault::Gone(reason.clone()));
        }
        DeviceError::Gone {
            device: self.id,
            reason,
        }
    }

    pub(super) fn set_poisoned(&self, reason: String) -> DeviceError {
        let mut fault = self.fault.lock();
        if matches!(*fault, None | Some(Fault::Full)) {
            tracing::error!(device = %self.id, path = %self.path().display(), reason, "device failed");
            *fault = Some(Fault::Poisoned(reason.clone()));
        }
        DeviceError::Poisoned {
            device: self.id,
            reason,
        }
    }

    pub(super) fn check_writable(&self, purpose: WritePurpose) -> Result<(), DeviceError> {
        match &*self.fault.lock() {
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
        let mut fault = self.fault.lock();
        if fault.is_none() {
            *fault = Some(Fault::Full);
            tracing::warn!(device = %self.id, path = %self.options.path.display(), "device is full");
        }
        DeviceError::Full { device: self.id }
    }

    /// Returns whether `error` came from a network mount that has lost its server, or from a disk that has
    /// failed as a whole.
    fn is_unreachable(&self, error: &io::Error) -> bool {
        let has_lost_server = self.file_system.is_remote()
            && (is_disconnected(error) || file_system::space(&self.segments_path).is_err());
        has_lost_server || self.offline_reason(probe::read_medium).is_some()
    }

    /// Classifies a failed read. Neither a shortage nor an unreachable device is evidence of damage.
    pub(super) fn read_fault(&self, segment: u64, error: &io::Error) -> DeviceError {
        if is_shortage(error) {
            return self.record_shortage(error);
        }
        let reason = error.to_string();
        if self.is_unreachable(error) {
            // Reopening the device replaces stale file handles.
            return self.set_offline(reason);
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
    pub(super) fn discard_batch(&self, active: &mut ActiveSegment) -> DeviceError {
        // New pieces go to the next segment, which a union file system may create on a disk that has space.
        active.bytes = active.bytes.min(active.at + self.reserved_tail());
        let file = &active.output.file;
        match file.set_len(active.at).and_then(|()| segment::drop_cached(file)) {
            Ok(()) => self.set_full(),
            Err(error) => self.io_fault("truncate a segment file after a failed write", &error),
        }
    }
}
