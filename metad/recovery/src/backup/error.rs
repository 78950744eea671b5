//! Why a backup cannot be restored. Each message ends with the operator's next step.

use super::{BackupError, format_time};
use ullage_model::cluster_time::WallTime;
use ullage_model::store::StoreError;

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(
        "no vendor has a backup that the configured secret opens. Check that the data disks are mounted, and that the \
         secret (for a standalone store, the KEK) is the current one"
    )]
    NoBackup,
    #[error(
        "no friend that has responded holds a complete off-site copy. Start the other friends, and give them this server's address. \
         If the first copy was never completed, nothing can be restored from them"
    )]
    NoOffSitePoint,
    #[error(
        "two clusters use this secret: {0}, and {1}. Stop the vendors of the one that you are not restoring"
    )]
    TwoClusters(String, String),
    #[error(
        "equally many disks hold two histories of the store: {0}, and {1}. Unmount the disks, or stop the vendors, of the one \
         that you are not restoring, and start again"
    )]
    TiedIncarnations(String, String),
    #[error(
        "the disks hold two histories of the store. Most hold {0}, but {1} has later writes. Unmount the disks, or stop the vendors, \
         of the one that you are not restoring, and start again"
    )]
    OutlivedMajority(String, String),
    #[error(
        "the requested time occurs more than once in the backup, because the clock was set back. For the first occurrence, set \
         restore_until to {}. For the last, set restore_until to {}", format_time(*.first), format_time(*.last)
    )]
    AmbiguousTime { first: WallTime, last: WallTime },
    #[error("there is no readable full backup for the requested time{}; {advice}", .damage.as_ref().map(|it| format!(" ({it})")).unwrap_or_default())]
    NoFullBackup { damage: Option<String>, advice: String },
    #[error(
        "the backup is readable up to {date} (log entry {index}), but {cause}. To accept the loss of the later writes, set \
         restore_until to {date}", date = format_time(*.time)
    )]
    Incomplete {
        index: u64,
        time: WallTime,
        cause: String,
    },
    #[error(
        "the backup mixes two histories, because the metadata was rolled back or cloned: {file} differs from the other files at \
         log entry {index}. They cannot be merged. Move the files of the unwanted history away, or keep only the writes up to this \
         time: set restore_until to {}",
        format_time(*.time)
    )]
    Forked {
        file: String,
        index: u64,
        time: WallTime,
    },
    #[error(
        "cannot apply {file}: the replayed state differs from the cluster's at log entry {index}; try release {release}, which wrote \
         the log, or an earlier time"
    )]
    Diverged {
        file: String,
        index: u64,
        release: String,
    },
    /// The message of a [`super::BackupSource`], which names the file.
    #[error("{0}")]
    Source(String),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Rows(#[from] StoreError),
    #[error(transparent)]
    Database(#[from] ullage_metad_store::Error),
}
