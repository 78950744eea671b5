//! The layouts of format level 8 that detect a rollback of the metadata.

use crate::check;
use ullage_model::command::Command;
use ullage_model::fat::lineage::{HistoryPosition, LineageChange, LineageRow, RollbackRow};
use ullage_model::fat::query::ClosedLeases;
use ullage_model::ids::{ClusterId, LeaseId, VendorId};
use ullage_model::signature::{PublicKey, Signature};
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::legacy::heartbeat::Heartbeat8;
use ullage_protocol::witness::{SignedPosition, WitnessOrders, WitnessReport};

const POSITION: HistoryPosition = HistoryPosition {
    leadership: 1 << 60,
    index: 300,
};

pub fn orders() -> WitnessOrders {
    WitnessOrders {
        leadership: Some(1 << 50),
        suspends_deletion: true,
        keeps_leftovers: false,
        is_linearizable: true,
        search: Some(11),
        position: Some(SignedPosition {
            cluster: ClusterId(9),
            founded: 1 << 40,
            position: POSITION,
            issuer: PublicKey([1; 32]),
            signature: Signature(vec![2; 64].into()),
        }),
        released: ClosedLeases {
            mark: LeaseId(301),
            open: vec![LeaseId(7)],
        },
    }
}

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
    assert_eq!(lead.level(), 8);
    check("lead", &lead);
    check(
        "record-rollback",
        &Command::ChangeLineage(LineageChange::RecordRollback(rollback)),
    );
    let witness = WitnessReport {
        is_present: true,
        seen: orders().position,
        unknown_copies: 3,
        leftover_bytes: 70_000,
        knows_lost_leases: true,
        is_unsaved: false,
        searched: Some(10),
    };
    check(
        "witness",
        &Heartbeat8::from(&Heartbeat {
            witness,
            ..Heartbeat::new(VendorId(7), Vec::new())
        }),
    );
}
