//! Reads backups of the metadata, and records their progress.

use super::Store;
use crate::cluster::metad_client::BackupBytes;
use crate::error::Error;
use bytes::Bytes;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::Command;
use ullage_model::fat::backup_progress::BackupProgressRow;
use ullage_model::fat::vendor_backup::VendorBackupChange;

impl Store {
    /// Streams a backup of the metadata from any metadata node that responds. See [`BackupBytes`].
    pub async fn backup(&self) -> Result<BackupBytes, Error> {
        Ok(self.engine.context.metad.backup().await?)
    }

    /// Returns a segment of the log after entry `after`, or `None` if no metadata node that responds has those entries.
    pub async fn backup_log(&self, after: Option<u64>) -> Result<Option<Bytes>, Error> {
        Ok(self.engine.context.metad.backup_log(after).await?)
    }

    /// Enables or disables the backup of the metadata on the store's own vendors.
    pub async fn set_vendor_backup(&self, enabled: bool) -> Result<(), Error> {
        let command = Command::ChangeVendorBackup(VendorBackupChange::SetEnabled(enabled));
        self.operate_without_refresh(command, "set the backup on vendors")
            .await
    }

    /// Records the progress of the continuous backup to `place`.
    pub async fn set_place_progress(&self, place: String, row: BackupProgressRow) -> Result<(), Error> {
        self.operate_without_refresh(Command::SetPlaceProgress(place, row), "record backup progress")
            .await
    }

    /// Records the progress of the continuous backup. `None` stops monitoring it.
    pub async fn set_backup_progress(&self, progress: Option<BackupProgressRow>) -> Result<(), Error> {
        self.operate_without_refresh(Command::SetBackupProgress(progress), "record backup progress")
            .await
    }

    /// Records the completion of a backup that started at `time`.
    pub async fn record_backup(&self, time: WallTime) -> Result<(), Error> {
        self.operate(Command::NoteBackup { time }, "record backup").await
    }
}
