//! The backup file format, as specified in docs/internals/formats.md: a first line followed by blocks. The
//! first block is the header, and the last block is the digest of all preceding bytes.

use super::BackupError;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::fat::rows::ClusterRow;

pub const FILE_EXTENSION: &str = ".ullage-backup";
/// The first line of a backup. The number is the format version.
pub(super) const FIRST_LINE: &[u8; 16] = b"ullage backup 1\n";
/// The prefix of the first line that all format versions share.
pub(super) const MAGIC: &[u8] = b"ullage backup ";
/// The size of a block's prefix: its kind, its stored length and its decompressed length (both big-endian).
pub(super) const BLOCK_HEAD_BYTES: usize = 9;
/// A block of rows is closed once it reaches this size.
pub(super) const BLOCK_BYTES: usize = 1024 * 1024;
/// The maximum block size. A block can exceed [`BLOCK_BYTES`] by its last row, and no row is longer than a
/// command.
pub(super) const BLOCK_BYTES_MAX: usize = BLOCK_BYTES + 4 * ullage_model::limits::COMMAND_BYTES_MAX;
pub(super) const HEADER: u8 = b'h';
pub(super) const ROWS: u8 = b'r';
pub(super) const END: u8 = b'e';

/// The position of a state in the Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupPosition {
    /// The index of the last applied entry.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The leader of that term.
    pub leader: u64,
    /// The digest of all changes up to that entry.
    pub changes: [u8; 32],
}

/// The header block of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The cluster id, as 32 hexadecimal digits.
    pub cluster: String,
    pub epoch: u16,
    /// When the cluster was last restored or recovered, in ms since the Unix epoch. It is 0 if it never was, and in the backups
    /// of earlier releases.
    #[serde(default)]
    pub founded_ms: WallTime,
    pub format_level: u32,
    /// The index of the last log entry that the backup includes.
    pub log_index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The leader of that term, as 16 hexadecimal digits.
    pub leader: String,
    /// The digest of all changes up to that entry, in hexadecimal. Replicas compare this digest.
    pub changes: String,
    /// The version of the release that wrote the backup.
    pub release: String,
    /// The start time of the backup in ms since the Unix epoch, by the wall clock of the node that wrote it.
    pub time_ms: WallTime,
    /// The SHA-256 of the CA certificate, in hexadecimal. The CA is derived from the cluster secret. Absent
    /// for a standalone store.
    pub authority: Option<String>,
    /// Identifies the history at `log_index`.
    #[serde(default, skip_serializing_if = "HistoryMark::is_empty")]
    pub history: HistoryMark,
}

/// Tells two histories apart at the same log index. It is empty in the files of earlier releases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryMark {
    /// The random ID of the leadership in hexadecimal, from format level 8.
    pub leadership: Option<String>,
    /// The BLAKE3 of the entry in hexadecimal, unless it was purged.
    pub entry: Option<String>,
}

impl HistoryMark {
    /// Whether the two marks, which must be for the same log index, are from different histories.
    #[must_use]
    pub fn contradicts(&self, other: &Self) -> bool {
        [(&self.leadership, &other.leadership), (&self.entry, &other.entry)]
            .iter()
            .any(|pair| matches!(pair, (Some(ours), Some(theirs)) if ours != theirs))
    }

    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Header {
    /// Creates the header for a backup of `cluster` at `position`.
    pub fn new(
        cluster: &ClusterRow,
        founded_ms: WallTime,
        position: &BackupPosition,
        ca_fingerprint: Option<[u8; 32]>,
        time_ms: WallTime,
    ) -> Self {
        Self {
            cluster: cluster.cluster.to_string(),
            epoch: cluster.epoch.0,
            founded_ms,
            format_level: cluster.format_level,
            log_index: position.index,
            term: position.term,
            leader: format!("{:016x}", position.leader),
            changes: hex::encode(position.changes),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            time_ms,
            authority: ca_fingerprint.map(hex::encode),
            history: HistoryMark::default(),
        }
    }

    /// Rejects a backup whose format level is too new for this release.
    pub(super) fn check(self) -> Result<Self, BackupError> {
        if self.format_level > FORMAT_LEVEL {
            return Err(BackupError::Newer(format!(
                "the cluster was at format level {}, but this release supports levels up to {FORMAT_LEVEL}",
                self.format_level
            )));
        }
        Ok(self)
    }
}
