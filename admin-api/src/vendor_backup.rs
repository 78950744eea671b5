//! The status of the metadata's backup on the store's own vendors.

use crate::format::timestamp;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::WallTime;
use ullage_model::units::format_bytes;
use ullage_protocol::backup::VendorBackupStatus;

/// The backup of the metadata on the store's own vendors. Times are in milliseconds since 1970, and are null until the first
/// backup is complete.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VendorBackup {
    /// The backup includes every write that was acknowledged before this time.
    pub time_ms: Option<u64>,
    /// How long ago that was, in milliseconds.
    pub lag_ms: Option<u64>,
    /// The metadata of any time since this one can be restored.
    pub oldest_ms: Option<u64>,
    /// A restore of any time since this one also finds all data. Null if deleted data is erased at once.
    pub complete_since_ms: Option<u64>,
    /// The size of one complete copy.
    pub bytes: u64,
    /// The number of full backups that are kept.
    pub full_backups: u64,
    /// The bytes that the current leader has sent to all vendors.
    pub written_bytes: u64,
    /// The number of machines with a current copy. In a store on one machine, it counts vendors.
    pub domains: u64,
    /// The number that should have one.
    pub domains_wanted: u64,
    /// The vendors that store a copy.
    pub holders: Vec<BackupHolder>,
}

/// A vendor that stores a copy of the metadata's backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BackupHolder {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// The size of its backup files, including those from before a restore.
    pub bytes: u64,
    /// Whether it is online, and its copy is complete.
    pub current: bool,
}

impl VendorBackup {
    /// Returns the labels and texts that `status` shows.
    #[must_use]
    pub fn lines(&self) -> Vec<(&'static str, String)> {
        let holders = self.holders.iter().map(|holder| match holder.current {
            true => holder.name.clone(),
            false => format!("{} (not current)", holder.name),
        });
        let (Some(lag_ms), Some(oldest_ms)) = (self.lag_ms, self.oldest_ms) else {
            return vec![("lag", "no complete copy is online".to_owned())];
        };
        let complete = match self.complete_since_ms {
            Some(since) => format!("any time since {}", timestamp(WallTime(since))),
            None => "only the newest state, because deleted data is erased at once".to_owned(),
        };
        vec![
            ("lag", format!("{} s", lag_ms / 1000)),
            ("holders", Vec::from_iter(holders).join(", ")),
            ("size of one copy", format_bytes(self.bytes)),
            ("oldest metadata", timestamp(WallTime(oldest_ms))),
            ("complete restore", complete),
        ]
    }
}

impl From<VendorBackupStatus> for VendorBackup {
    fn from(status: VendorBackupStatus) -> Self {
        let holders = status.holders.into_iter().map(|holder| BackupHolder {
            vendor: holder.vendor.0,
            name: holder.name,
            bytes: holder.bytes,
            current: holder.is_current,
        });
        Self {
            time_ms: status.time.map(|time| time.0),
            lag_ms: status.lag_ms,
            oldest_ms: status.oldest.map(|time| time.0),
            complete_since_ms: status.complete_since.map(|time| time.0),
            bytes: status.bytes,
            full_backups: status.full_backups,
            written_bytes: status.written_bytes,
            domains: status.domains,
            domains_wanted: status.domains_wanted,
            holders: holders.collect(),
        }
    }
}
