//! The layouts of format level 8 for the work after a restore.

use crate::check;
use ullage_model::admin::AdminCommand;
use ullage_model::admin::lost_objects::LostVersion;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::restore::{RestoreOrigin, RestoreRow};
use ullage_model::ids::VersionId;

#[test]
fn row_and_commands() {
    let row = RestoreRow {
        founded: 9000,
        origin: RestoreOrigin {
            founded: WallTime(1000),
            index: 300,
            time: WallTime(8000),
            is_recovery: false,
            unasked: vec!["v1".to_owned()],
            newest_seen: Some((WallTime(1000), 301)),
        },
        is_checked: true,
    };
    check("sample", &row);
    let delete = SessionCommand::Admin(Box::new(AdminCommand::DeleteLost(LostVersion {
        bucket: "photos".to_owned(),
        key: "cat".to_owned(),
        version: VersionId { order: 7, random: 8 },
        now: WallTime(9500),
    })));
    assert_eq!([delete.level(), Command::FinishRestoreCheck.level()], [8, 8]);
    check("delete-lost", &delete);
    check("finish-restore-check", &Command::FinishRestoreCheck);
}
