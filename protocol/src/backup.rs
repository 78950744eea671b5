//! Reading the committed log for a continuous backup.

use serde::{Deserialize, Serialize};

/// The size limit of an encoded log segment.
pub const SEGMENT_BYTES_MAX: usize = 24 * 1024 * 1024;

/// Requests one segment of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupLogRequest {
    /// The index of the last entry that the caller has. `None` requests a segment without entries at the end of the log.
    pub after: Option<u64>,
}

ullage_model::codec::versioned!(BackupLogRequest);
