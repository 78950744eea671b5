//! The layouts of the placement history.

use crate::{LEASE, check};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::Command;
use ullage_model::fat::rows::{CopyState, EventRow, MoveReason, PlacementChange, PlacementHistoryRow};
use ullage_model::ids::VendorId;

#[test]
fn events() {
    let event = |changes| EventRow {
        at: WallTime(1_797_928_200_000),
        time: ClusterTime(300),
        before: Some(70_000),
        changes,
    };
    let copy = crate::chunk(LEASE, 300, 70_000, &[VendorId(3)]).copies.remove(0);
    let chunk_changes = vec![
        PlacementChange::Gone(copy),
        PlacementChange::Turned {
            vendor: VendorId(1),
            lease: LEASE,
            was: CopyState::Good,
            is: CopyState::Damaged,
            lost: true,
        },
        PlacementChange::Came {
            vendor: VendorId(2),
            lease: LEASE,
            moved: Some((VendorId(1), MoveReason::Drain)),
        },
        PlacementChange::Came {
            vendor: VendorId(4),
            lease: LEASE,
            moved: None,
        },
    ];
    check("of-chunk", &event(chunk_changes));
    let vendor_changes = vec![PlacementChange::Counts {
        was: CopyState::Good,
        is: CopyState::Offline,
    }];
    check("of-vendor", &event(vendor_changes));
    let history = PlacementHistoryRow {
        events: 1 << 20,
        from: 70_000,
        forgotten: WallTime(1_797_000_000_000),
        time: ClusterTime(300),
    };
    check("sample", &history);
    check("forget-past", &Command::ExpireHistory);
}
