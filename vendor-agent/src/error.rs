//! The errors of the agent and of its devices. Gateways receive a `ChunkRejection` instead.

use std::path::PathBuf;
use ullage_model::ids::{ClusterId, DeviceId, VendorId};
use ullage_transport::certificate_authority::TrustError;
use ullage_transport::supervisor::TaskFailure;

/// An error that prevents the agent from starting or continuing.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The configuration is inconsistent or refers to something that does not exist.
    #[error("configuration key `{key}`: {reason}")]
    Config { key: &'static str, reason: String },
    /// An operation on a file in the data directory failed.
    #[error("cannot {action} {path}: {source}")]
    File {
        /// The operation, as a verb that follows "cannot" in the message.
        action: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    /// The file system of a device's directory hangs.
    #[error("the file system of {0} does not respond; check the mount and its server")]
    Unresponsive(PathBuf),
    /// Another process has locked the data directory.
    #[error("{0} is in use by another process")]
    Locked(PathBuf),
    /// Another process has locked the device. It was not modified.
    #[error(
        "{0} is in use by another process, possibly on another machine. Stop that process, or give each its own directory"
    )]
    DeviceInUse(PathBuf),
    /// The directory belongs to another agent, or was written by a newer release. It was not modified.
    #[error("{path} cannot be used: {reason}")]
    Foreign {
        path: PathBuf,
        /// Describes the directory's owner or format.
        reason: String,
    },
    /// The metadata service and the data directory belong to different clusters.
    #[error(
        "the data directory belongs to cluster {ours}, but the metadata service belongs to cluster {theirs}"
    )]
    OtherCluster { ours: ClusterId, theirs: ClusterId },
    #[error(transparent)]
    Device(#[from] DeviceError),
    /// The local FAT's index failed. It can be deleted, because it is rebuilt from the segments.
    #[error("local FAT index: {0}")]
    Index(String),
    /// A background task or thread of the agent panicked or stopped.
    #[error("{0}; restart the vendor agent")]
    Task(String),
    #[error("cannot start thread {name}: {source}")]
    Thread { name: String, source: std::io::Error },
    /// The metadata service was unreachable or rejected the request.
    #[error("metadata service: {0}")]
    Metad(String),
    /// The cluster rejects this vendor, or the agent cannot determine which cluster to join.
    #[error("cannot enrol: {0}")]
    Enrol(String),
    /// No metadata node has this vendor's join key.
    #[error(
        "cannot enrol: {0}. `join_key_file` must contain the same key on this vendor and on the metadata nodes; alternatively, use a \
         join token (`ullage admin invite vendor`, `join_token_file`)"
    )]
    WrongJoinKey(String),
    /// The vendor was permanently removed from the cluster.
    #[error(
        "{vendor} was permanently removed from the cluster. To rejoin as a new vendor, start with an empty data directory and empty device directories: {}",
        join_paths(directories)
    )]
    Removed {
        vendor: VendorId,
        /// The directories that contain its key: the data directory and the devices.
        directories: Vec<PathBuf>,
    },
    /// The leader rejected this agent, because another one with its key was running.
    #[error(
        "{reason}, so one is a clone of the other. If this is the clone, start it with an empty data directory, empty devices \
         and its own name. If it is the original, stop the other agent, delete {marker} and start again. Either may have \
         copies that the other lacks, so erase no device unless `ullage admin status` is healthy a minute later"
    )]
    Cloned { reason: String, marker: PathBuf },
    /// A key or certificate cannot be used.
    #[error(transparent)]
    Trust(#[from] TrustError),
    #[error("cannot listen on {address}: {source}")]
    Listen { address: String, source: std::io::Error },
    /// No device currently accepts records.
    #[error("cannot write {0}: no device is currently writable")]
    NoDevice(&'static str),
    /// The agent was shut down before it had finished starting.
    #[error("shut down before startup completed")]
    Stopped,
    /// A metric is already registered, or its name is invalid.
    #[error("metrics: {0}")]
    Metrics(#[from] prometheus::Error),
}

/// The reason why a device operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeviceError {
    /// The device is out of space.
    #[error("{device} is full")]
    Full { device: DeviceId },
    /// A write or sync failed, now or earlier.
    #[error("{device} accepts no more writes after an I/O error: {reason}")]
    Poisoned {
        device: DeviceId,
        /// The first failure.
        reason: String,
    },
    /// The device is offline.
    #[error("{device} is offline: {reason}")]
    Gone { device: DeviceId, reason: String },
    /// The process ran out of file descriptors or memory. The device and its data are unaffected.
    #[error("{device} is temporarily unavailable: {reason}")]
    Shortage { device: DeviceId, reason: String },
    /// The data is not in the page cache, and the caller must not block.
    #[error("reading from {device} would block")]
    WouldWait { device: DeviceId },
    /// A read failed, or the segment does not exist.
    #[error("cannot read {device}, segment {segment}: {reason}")]
    Read {
        device: DeviceId,
        segment: u64,
        reason: String,
    },
    /// The path cannot be used as a device.
    #[error("{path}: {reason}")]
    Unusable { path: String, reason: String },
}

/// The state of a device that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeviceFailure {
    /// A call to its file system has not returned.
    Hung,
    /// It is offline, for the given cause.
    Gone(String),
    /// It serves reads but accepts no writes, for the given cause.
    ReadOnly(String),
}

pub(crate) fn join_paths(directories: &[PathBuf]) -> String {
    let names: Vec<String> = directories
        .iter()
        .map(|directory| directory.display().to_string())
        .collect();
    names.join(", ")
}

impl AgentError {
    /// Whether the cause is in this vendor's own directories, so that other vendors in the process can continue.
    #[must_use]
    pub fn is_storage_failure(&self) -> bool {
        self.is_device_error()
            || matches!(
                self,
                Self::File { .. } | Self::Unresponsive(_) | Self::Foreign { .. } | Self::Index(_)
            )
    }

    /// Whether only devices prevented the operation. The in-memory state is then still valid, and nothing was
    /// reported as durable.
    pub(crate) fn is_device_error(&self) -> bool {
        matches!(self, Self::Device(_) | Self::NoDevice(_))
    }

    /// Whether the only problem is a lack of space.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Device(DeviceError::Full { .. }))
    }

    pub(crate) fn file(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(std::io::Error) -> AgentError {
        let path = path.into();
        move |source| AgentError::File { action, path, source }
    }
}

impl From<TaskFailure> for AgentError {
    fn from(failure: TaskFailure) -> Self {
        Self::Task(failure.to_string())
    }
}
