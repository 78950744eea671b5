//! Backups of the metadata, and the quarantine of copies that a restored backup does not list.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use ullage_model::cluster_time::WallTime;

routes! {
    /// Streams a backup of the metadata.
    GetBackup = GET "/v1/backup", Root;

    /// Records that a backup is complete, so that its age can be monitored.
    RecordBackup = POST "/v1/backup", Root, body(CompletedBackup = json) -> RecordedBackup;

    /// Returns the keys that encrypt one file of an external backup. They are derived from the KEK and the cluster secret, and
    /// reveal neither.
    GetBackupKeys = GET "/v1/backup/keys", Root, query(
        /// The file's random salt, as 64 hexadecimal digits.
        salt: String = required,
    ) -> BackupKeys;

    /// Returns one segment of the committed log, or an empty body if the log does not have the requested entries.
    GetBackupLog = GET "/v1/backup/log", Root, query(
        /// The index of the last entry that the client has. Without it, the segment has no entries and marks the end of the log.
        after: Option<u64> = number,
    );

    /// Records the progress of the continuous backup, so that its lag can be monitored.
    RecordBackupProgress = PUT "/v1/backup/progress", Root, query(
        /// Names the backup's destination in up to 4,096 bytes. Each place is monitored separately.
        place: Option<String> = backup_place,
    ), body(BackupProgress = json) -> RecordedBackup;

    /// Stops monitoring the continuous backup until it reports progress again.
    ClearBackupProgress = DELETE "/v1/backup/progress", Root -> RecordedBackup;

    /// Enables or disables the backup of the metadata on the store's own vendors. Disabling it deletes that backup.
    SetVendorBackup = PUT "/v1/backup/vendors", Root, body(VendorBackupSetting = json) -> VendorBackupState;

    /// Lets vendors delete the copies from earlier epochs that are not in the metadata.
    EndQuarantine = DELETE "/v1/quarantine", Root, query(
        /// Ends the quarantine even while chunks are lost.
        forced: bool = strict_flag,
    ) -> EndedQuarantine;
}

/// The keys for one file of a backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BackupKeys {
    /// Maps the ID of each secret to the key that is derived from it. Both are hexadecimal.
    pub keys: BTreeMap<String, String>,
}

/// A backup that the client has stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CompletedBackup {
    /// When the backup began, in milliseconds since 1970.
    #[cfg_attr(test, schemars(with = "u64"))]
    pub time_ms: WallTime,
}

/// The progress of a continuous backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct BackupProgress {
    /// The backup can restore the writes up to this time, in milliseconds since 1970. It is 0 if no full backup has succeeded.
    #[cfg_attr(test, schemars(with = "u64"))]
    pub time_ms: WallTime,
    /// Whether the last attempt to take a full backup, or to delete expired files, failed.
    pub failing: bool,
}

/// The setting of the backup on vendors.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct VendorBackupSetting {
    /// Whether the store backs its metadata up to its own vendors.
    pub enabled: bool,
}

/// The result of enabling or disabling the backup on vendors.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VendorBackupState {
    /// Whether the backup is now enabled.
    pub enabled: bool,
}

/// The result of recording a backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RecordedBackup {
    /// Always true.
    pub noted: bool,
}

/// The result of ending the quarantine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EndedQuarantine {
    /// Always true: vendors may now delete the quarantined copies.
    pub erased: bool,
}
