//! The layouts of format level 8 that detect a rollback of the metadata.

use crate::check;
use ullage_model::command::Command;
use ullage_model::fat::lineage::{HistoryPosition, LineageChange, LineageRow, RollbackRow};
use ullage_model::ids::ClusterId;

const POSITION: HistoryPosition = HistoryPosition {
    leadership: 1 << 60,
    index: 300,
};

#[test]
fn rows_commands_and_report() {
    check(
        "sample",
        &LineageRow {
            starts: vec![POSITION],
            witnessed_term: 5,
        },
    );
    let rollback = RollbackRow {
        witness: "vendor v1".to_owned(),
        index: 300,
        replaced_cluster: Some(ClusterId(9)),
    };
    check("sample", &rollback);
    let lead = Command::ChangeLineage(LineageChange::Lead {
        leadership: 1 << 60,
        witnessed_term: 5,
    });
    check("lead", &lead);
    check(
        "record-rollback",
        &Command::ChangeLineage(LineageChange::RecordRollback(rollback)),
    );
}
