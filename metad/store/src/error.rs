//! The error type of the metadata service's crates. A rejected command is not an error: a rejection is a replicated reply (see
//! `model`).

use std::path::{Path, PathBuf};
use ullage_model::rejection::Rejection;
use ullage_model::store::StoreError;
use ullage_protocol::metad::MetadError;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {action} {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot {action} the {database} database: {reason}")]
    Database {
        /// `log` or `state`.
        database: &'static str,
        action: &'static str,
        reason: String,
    },
    /// An earlier write or sync of this database failed. It accepts no more writes until the node restarts.
    #[error("the {database} database stopped after a failed write: {reason}")]
    Poisoned {
        /// `log` or `state`.
        database: &'static str,
        reason: String,
    },
    /// Another process, or another service in this process, has the data directory open.
    #[error("{} is in use by another process", path.display())]
    InUse { path: PathBuf },
    /// The data directory belongs to another cluster. It was not modified.
    #[error("{} belongs to cluster {found}, not to cluster {expected}", path.display())]
    OtherCluster {
        path: PathBuf,
        found: String,
        expected: String,
    },
    /// The data directory belongs to another Raft group. It was not modified.
    #[error("{} belongs to Raft group {found}, not to group {expected}", path.display())]
    OtherGroup {
        path: PathBuf,
        found: u64,
        expected: u64,
    },
    /// The data directory was written by a newer release. It was not modified.
    #[error("{} has format level {found}, but this release supports levels up to {supported}", path.display())]
    NewerFormat {
        path: PathBuf,
        found: u32,
        supported: u32,
    },
    /// The content of a file or directory differs from what was written.
    #[error("{} is damaged: {reason}", path.display())]
    Damaged { path: PathBuf, reason: String },
    /// A database read data that it never wrote, so its disk or the machine's memory is unreliable. The data
    /// directory is quarantined.
    #[error("the {database} database is corrupt: {reason}")]
    Corrupt {
        /// `log` or `state`.
        database: &'static str,
        reason: String,
    },
    /// The data directory was quarantined because its content differs from the state that the group agreed
    /// on.
    #[error(
        "{} is quarantined: {reason}. If no majority of the metadata nodes is intact, restore a backup or use --recover-alone. \
         Otherwise move the directory away and start this node with an empty one. At \
         the same address, the new node replaces the old one automatically; otherwise run ullage admin \
         metad add ADDRESS --replaces {node:016x}",
        path.display()
    )]
    Quarantined {
        path: PathBuf,
        /// The node that owns the directory.
        node: u64,
        reason: String,
    },
    /// A new cluster would have been founded beside the data of an existing one.
    #[error(
        "the metadata in {} is missing, but {data} belongs to an existing store; refusing to create an empty one. Mount or put back \
         the metadata directory, or restore a backup with --restore-from",
        path.display()
    )]
    MetadataMissing { path: PathBuf, data: String },
    /// The replica is unusable, and no mirror is known to have every acknowledged write. Nothing was changed.
    #[error(
        "the metadata in {} is unusable ({reason}), and cannot be rebuilt from the mirror without risking acknowledged writes: \
         {obstacle}. Mount any missing disks, and start the node again. If that does not help, add `--restore-from vendors` \
         for a preview of the backup, which normally lacks at most the last 10 seconds. To see what else is \
         left, add --recover-alone instead",
        path.display()
    )]
    NoCurrentMirror {
        path: PathBuf,
        reason: String,
        obstacle: String,
    },
    /// A request to another member failed or was rejected.
    #[error("cannot {action} the metadata node at {address}: {reason}")]
    Peer {
        action: &'static str,
        address: String,
        reason: String,
    },
    /// A membership change was rejected in the current state. Nothing was changed.
    #[error("the cluster membership was not changed: {reason}")]
    Members { reason: String },
    /// A backup was rejected. The next attempt removes anything that was written.
    #[error("cannot restore the backup {}: {reason}", path.display())]
    Backup { path: PathBuf, reason: String },
    /// A recovery was rejected. Nothing was changed.
    #[error("cannot recover the metadata because of {}: {reason}", path.display())]
    Recovery { path: PathBuf, reason: String },
    /// The metadata of an older release could not be raised to a level at which this one serves. The leader tries again.
    #[error("cannot upgrade the metadata of an older release: {reason}")]
    Upgrade { reason: String },
    /// A row could not be read, or the state machine failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The encoded command exceeds the size limit. It was not appended.
    #[error("a command of {bytes} bytes exceeds the limit of {limit} bytes")]
    CommandTooLong { bytes: usize, limit: usize },
    /// Too many proposals, or too many bytes of them, are in flight. This one was not appended and can be
    /// retried later.
    #[error("too many proposals are in flight")]
    Overloaded,
    /// This node is not the leader. The proposal was not appended, or the read was not served.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader's address, if known.
        leader: Option<String>,
    },
    /// This node is the leader, but its leadership is not confirmed yet or is being transferred. The proposal
    /// was not appended and can be retried shortly.
    #[error("the leader is not ready yet")]
    LeaderNotReady,
    /// The proposal may have been appended, and its outcome is unknown. The caller must resolve it by session
    /// and sequence, and must never retry it blindly.
    #[error("the outcome of the proposal is unknown: {reason}")]
    OutcomeUnknown { reason: String },
    /// A linearizable read could not be confirmed before its deadline.
    #[error("the read could not be confirmed: {reason}")]
    ReadUnconfirmed { reason: String },
    /// The Raft group has stopped. The proposal was not appended.
    #[error("the Raft group has stopped: {reason}")]
    Stopped { reason: String },
    /// A setting is invalid.
    #[error("setting {key}: {reason}")]
    Setting { key: &'static str, reason: String },
}

/// The prefix of RocksDB's error messages for a bad checksum or structure.
const CORRUPTION: &str = "Corruption";
const MISSING: &str = "No such file or directory";

/// Whether RocksDB's `message` about a failed read means that a file is damaged, missing or on a bad sector.
pub fn is_damage_on_read(message: &str) -> bool {
    let kinds = [
        CORRUPTION,
        "NotFound",
        "Invalid argument: Column famil",
        "Not implemented",
    ];
    let causes = [MISSING, "Input/output error"];
    kinds.iter().any(|kind| message.starts_with(kind)) || causes.iter().any(|cause| message.contains(cause))
}

impl From<prometheus::Error> for Error {
    fn from(error: prometheus::Error) -> Self {
        Self::Setting {
            key: "metrics",
            reason: error.to_string(),
        }
    }
}

impl From<Error> for MetadError {
    fn from(error: Error) -> Self {
        match error {
            Error::OutcomeUnknown { reason } => Self::Unknown(reason),
            Error::Overloaded => Self::Overloaded,
            Error::NotLeader { leader } => Self::NotLeader { leader },
            Error::CommandTooLong { .. } => Self::Refused(Rejection::Invalid(error.to_string())),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

impl Error {
    /// Whether stored data is damaged or missing. A failed write or a shortage of resources does not count, and neither does an
    /// inconsistency of the state machine, which affects every replica alike.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Corrupt { .. } | Self::Damaged { .. } | Self::Quarantined { .. } => true,
            Self::Database {
                action: "open" | "read" | "read a checkpoint of",
                reason,
                ..
            }
            | Self::Store(StoreError::Failed { reason, .. }) => is_damage_on_read(reason),
            Self::Database {
                action: "checkpoint",
                reason,
                ..
            } if reason.contains(MISSING) => true,
            Self::Database { reason, .. } => reason.starts_with(CORRUPTION),
            _ => false,
        }
    }

    /// Whether the disk is full or a quota is exhausted. RocksDB and Raft report the cause only as text.
    pub fn is_out_of_space(&self) -> bool {
        let text = match self {
            Self::Io { source, .. } => source.to_string(),
            other => other.to_string(),
        };
        !self.is_damage()
            && ["no space left", "quota exceeded"]
                .iter()
                .any(|cause| text.to_lowercase().contains(cause))
    }

    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_path_buf();
        move |source| Self::Io { action, path, source }
    }

    pub fn damaged(path: &Path, reason: impl Into<String>) -> Self {
        Self::Damaged {
            path: path.to_path_buf(),
            reason: reason.into(),
        }
    }
}
