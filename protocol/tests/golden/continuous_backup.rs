//! The layouts for the continuous backup.

use crate::check;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::Command;
use ullage_model::fat::backup_progress::BackupProgressRow;
use ullage_model::fat::vendor_backup::{
    BackupFileRow, Holders, IdleLog, VendorBackupChange, VendorBackupRow,
};
use ullage_model::ids::{Digest, VendorId};
use ullage_protocol::backup::BackupLogRequest;

#[test]
fn row_command_and_request() {
    let row = BackupProgressRow {
        time: WallTime(1_797_897_600_000),
        failing: true,
    };
    check("sample", &row);
    let command = Command::SetBackupProgress(Some(row));
    check("set-backup-progress", &command);
    let command = Command::SetPlaceProgress("/a".to_owned(), row);
    assert!(command.requires_operator());
    check("set-place-progress", &command);
    check("sample", &BackupLogRequest { after: Some(300) });
}

#[test]
fn dated_tick() {
    let command = Command::DatedTick {
        to: ClusterTime(86_400_000),
        date: WallTime(1_797_897_600_000),
    };
    check("dated-tick", &command);
}

#[test]
fn catalog_of_the_backup_on_vendors() {
    let row = VendorBackupRow {
        enabled: true,
        holders: Holders {
            chosen: vec![VendorId(1), VendorId(2)],
            leaving: vec![VendorId(3)],
        },
        idle: IdleLog { after: 4, last: 5 },
        verified: WallTime(6),
    };
    let file = BackupFileRow {
        id: 1,
        founded: 2,
        is_full: false,
        after: 4,
        idle_after: 3,
        last: 5,
        created: WallTime(6),
        until: WallTime(7),
        bytes: 8,
        keys: Digest([9; 32]),
    };
    check("sample", &row);
    check("sample", &file);
    for (name, change) in [
        ("vendor-backup-enable", VendorBackupChange::SetEnabled(true)),
        (
            "vendor-backup-holders",
            VendorBackupChange::SetHolders(row.holders),
        ),
        ("vendor-backup-file", VendorBackupChange::RecordFile(file)),
        ("vendor-backup-forget", VendorBackupChange::ForgetFiles(vec![1])),
        ("vendor-backup-idle", VendorBackupChange::RecordIdle(row.idle)),
        (
            "vendor-backup-verified",
            VendorBackupChange::RecordVerified(row.verified),
        ),
    ] {
        let command = Command::ChangeVendorBackup(change);
        assert_eq!(command.requires_operator(), name.ends_with("enable"));
        check(name, &command);
    }
}
