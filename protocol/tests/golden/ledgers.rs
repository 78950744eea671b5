//! The on-disk layouts of vendor ledgers.

use crate::support::HDD;
use crate::{SESSION, check};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::ledger::Transfers;
use ullage_model::fat::rows::{
    Audits, ClosedPeriodRow, DeviceClassUsage, OpenPeriodRow, Tally, UptimeSample, WallRow,
};
use ullage_model::ids::VendorId;

const VENDOR: VendorId = VendorId(9);

#[test]
fn ledger_rows() {
    let wall = WallRow {
        wall: WallTime(1_797_928_200_000),
        at: ClusterTime(300),
        since: ClusterTime(70_000),
        first: WallTime(1_797_000_000_000),
    };
    check("sample", &wall);
    let tally = Tally {
        device_class: HDD.to_owned(),
        written_bytes: 1 << 40,
        read_bytes: 300,
        moved_in_bytes: 4,
        moved_out_bytes: 5,
        audits: Audits {
            passed: 6,
            offline: 7,
            slow: 8,
            wrong: 9,
            cannot_tell: 10,
        },
    };
    let open_period = OpenPeriodRow {
        opened: ClusterTime(300),
        from: wall.first,
        online_ms: 400,
        counted_to: ClusterTime(70_000),
        tallies: vec![tally.clone()],
        recent: vec![UptimeSample {
            online_ms: 5,
            of_ms: 600,
        }],
    };
    check("sample", &open_period);
    let closed_period = ClosedPeriodRow {
        vendor: VENDOR,
        name: "vendor".to_owned(),
        owner: "owner".to_owned(),
        price: 5000,
        from: wall.first,
        to: wall.wall,
        closed: ClusterTime(70_000),
        of_ms: 500,
        online_ms: 400,
        held: vec![DeviceClassUsage {
            byte_ms: 1 << 70,
            tally,
        }],
    };
    check("sample", &closed_period);
}

#[test]
fn ledger_commands() {
    let settle = Command::CloseLedgerPeriods {
        now: WallTime(1_797_928_200_000),
    };
    check("settle-accounts", &settle);
    let transfers = Transfers {
        vendor: VENDOR,
        device_class: HDD.to_owned(),
        written_bytes: 1 << 40,
        read_bytes: 300,
    };
    let note = Command::InSession {
        session: SESSION,
        sequence: 7,
        command: SessionCommand::NoteTransfers(vec![transfers]),
    };
    check("note-transfers", &note);
}
