//! The layouts of format level 8 for the first layout and the protection report of a store with disks.

use crate::support::{chunk, class};
use crate::{LEASE, check};
use ullage_model::command::Command;
use ullage_model::fat::layout::Layout;
use ullage_model::fat::margin::{Margin, MarginGroup, MarginsRow};
use ullage_model::fat::rows::StoredChunk;
use ullage_model::ids::VendorId;

#[test]
fn rows_command_and_report() {
    let margin = Margin {
        spare: 2,
        per_machine: 6,
    };
    let mut stored = StoredChunk::from(chunk(LEASE, 300, 70_000, &[VendorId(1)]));
    stored.margin = Some(margin);
    check("margin", &stored);
    let groups = vec![MarginGroup {
        margin,
        chunks: 300,
        holders: 1 << 100,
    }];
    check(
        "sample",
        &MarginsRow {
            groups,
            is_outdated: true,
        },
    );

    let layout = Layout { data: 4, parity: 2 };
    let command = Command::SetFirstLayout(layout.applied_to(&class(2, 1)));
    check("first-layout", &command);
}
