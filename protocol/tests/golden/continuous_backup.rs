//! The layouts of format level 7 for the continuous backup.

use crate::check;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::Command;
use ullage_model::fat::backup_progress::BackupProgressRow;
use ullage_protocol::backup::BackupLogRequest;

#[test]
fn row_command_and_request() {
    let row = BackupProgressRow {
        time: WallTime(1_797_897_600_000),
        failing: true,
    };
    check("sample", &row);
    let command = Command::SetBackupProgress(Some(row));
    assert_eq!(command.level(), 7);
    check("set-backup-progress", &command);
    check("sample", &BackupLogRequest { after: Some(300) });
}
