//! Metadata backups. A backup is one consistent state in a single file, with a header that identifies the
//! cluster and a digest that detects truncation and corruption.
//!
//! Backups are taken while the cluster is running. A backup can seed a new cluster, or restore one that has
//! lost the majority of its metadata nodes.
//!
//! A continuous backup adds *segments* of the committed log. A full backup and the segments that follow it are a *chain*.

mod chain;
mod error;
mod format;
mod log_segment;
pub mod plan;
mod read;
pub mod vendors;
mod write;

pub use chain::{BackupSource, Chain};
pub use error::RestoreError;
pub use format::{BackupPosition, FILE_EXTENSION, Header, HistoryMark};
pub use log_segment::{Dated, LogSegment, LogSegmentHeader};
pub use read::{Decoder, Reader, StreamVerifier, Summary, TAIL_BYTES};
pub use write::Encoder;
pub use write::write;

use std::time::SystemTime;
use ullage_model::cluster_time::WallTime;

/// The log target for the progress of backups and restores, which is shown by default.
pub const LOG_TARGET: &str = "ullage_backup";

/// The tolerated difference between the clocks of metadata nodes.
pub const CLOCK_SKEW_MS: u64 = 5 * 60_000;

/// Returns the system's wall-clock time. It is used for dates that users see, and
/// to distinguish incarnations of a cluster that were restored from the same backup.
#[must_use]
pub fn wall_time() -> WallTime {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    WallTime(since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX)))
}

/// Formats `time` in UTC and to the millisecond, as `restore_until` accepts it.
pub fn format_time(time: WallTime) -> String {
    let date = i64::try_from(time.0)
        .ok()
        .and_then(chrono::DateTime::from_timestamp_millis);
    date.map_or_else(|| format!("{} ms", time.0), |date| format!("{date:?}"))
}

/// The reason why a file was rejected as a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file does not start with the backup magic.
    #[error("not an Ullage metadata backup")]
    NotABackup,
    #[error("the backup was created by a newer release: {0}")]
    Newer(String),
    #[error("the backup is truncated after {0} bytes")]
    Truncated(u64),
    /// The content differs from what was written.
    #[error("the backup is damaged: {0}")]
    Corrupt(String),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}
