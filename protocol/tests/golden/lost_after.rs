//! The layouts of format level 7 for a vendor's own timeout before it is declared lost.

use crate::check;
use ullage_model::command::Command;
use ullage_model::fat::lost_after::LostAfterRow;
use ullage_model::ids::VendorId;

#[test]
fn row_and_command() {
    let offline_ms = 14 * 3_600_000;
    check("sample", &LostAfterRow { offline_ms });
    let vendor = VendorId(3);
    let command = Command::SetLostAfter { vendor, offline_ms };
    check("set-lost-after", &command);
}
