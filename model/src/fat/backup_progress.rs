//! The progress of the continuous backup. It is replicated, so that a new leader also notices a backup that has stopped.

use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::reply::Reply;
use crate::step::{ReadRows, Step};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

const KEY: &[u8] = b"backup-progress";

/// The latest report of `ullage admin backup --follow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupProgressRow {
    /// The backup can restore the writes up to this time, by the wall clock of a metadata node. It is 0 if no full backup has succeeded.
    pub time: WallTime,
    /// The last attempt to take a full backup, or to delete expired files, failed.
    pub failing: bool,
}

versioned!(BackupProgressRow);

impl BackupProgressRow {
    #[must_use]
    pub fn lag_ms(&self, now: WallTime) -> u64 {
        now.0.saturating_sub(self.time.0)
    }
}

/// Returns `None` if no continuous backup is monitored.
pub fn get(rows: &dyn Read) -> Result<Option<BackupProgressRow>, StoreError> {
    rows.row(Column::System, KEY)
}

pub(crate) fn set(step: &mut Step<'_>, progress: Option<&BackupProgressRow>) -> Reply {
    let key = Bytes::from_static(KEY);
    match progress {
        Some(row) => step.put(Column::System, key, row),
        None => step.delete(Column::System, key),
    }
    Reply::Done
}
