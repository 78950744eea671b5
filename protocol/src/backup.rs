//! Reading the committed log for a continuous backup, and the status of the backup on the store's own vendors.

use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::VendorId;

/// The size limit of an encoded log segment.
pub const SEGMENT_BYTES_MAX: usize = 24 * 1024 * 1024;

/// Requests one segment of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupLogRequest {
    /// The index of the last entry that the caller has. `None` requests a segment without entries at the end of the log.
    pub after: Option<u64>,
}

ullage_model::codec::versioned!(BackupLogRequest);

/// The leader's view of the backup on the vendors. The times are `None` until the first backup is complete.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorBackupStatus {
    /// The backup includes every write that was acknowledged before this time.
    pub time: Option<WallTime>,
    pub lag_ms: Option<u64>,
    /// The metadata of any later time can be restored.
    pub oldest: Option<WallTime>,
    /// A restore of any later time also finds all chunks. `None` without a deletion delay.
    pub complete_since: Option<WallTime>,
    /// The size of one complete copy.
    pub bytes: u64,
    pub full_backups: u64,
    /// The bytes that this leader has sent to vendors.
    pub written_bytes: u64,
    /// The number of machines with a current copy, or of vendors if all holders are on one machine.
    pub domains: u64,
    pub domains_wanted: u64,
    /// A standalone store has a new KEK, which cannot restore the backup yet.
    pub awaits_new_kek: bool,
    pub holders: Vec<HolderStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderStatus {
    pub vendor: VendorId,
    pub name: String,
    /// The size of all its backup files.
    pub bytes: u64,
    /// It is online, and its copy is complete.
    pub is_current: bool,
}
