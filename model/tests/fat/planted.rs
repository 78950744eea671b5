//! Planted defects: with each of them, the test that is named for it must fail.

use crate::upkeep;
use ullage_model::planted::{Defect, is_detected};

#[test]
fn each_planted_defect_is_found() {
    let tests: [(Defect, fn()); 11] = [
        (
            Defect::RetiredTooEarly,
            upkeep::a_write_may_be_short_and_gets_its_copy_later,
        ),
        (
            Defect::CopiedFromDamaged,
            upkeep::a_move_is_checked_where_it_counts,
        ),
        (
            Defect::UnderClosedLease,
            upkeep::a_move_is_checked_where_it_counts,
        ),
        (Defect::AddedToGarbage, upkeep::a_move_is_checked_where_it_counts),
        (Defect::TwiceAtVendor, upkeep::a_move_is_checked_where_it_counts),
        (
            Defect::ZoneIgnored,
            upkeep::a_changed_class_is_carried_out_on_what_is_stored,
        ),
        (
            Defect::LastCopyDropped,
            upkeep::a_damaged_copy_gives_way_where_nobody_else_can_have_one,
        ),
        (
            Defect::MaintenanceIgnored,
            upkeep::silence_is_no_loss_until_a_vendor_is_given_up,
        ),
        (
            Defect::NotQueued,
            upkeep::a_write_may_be_short_and_gets_its_copy_later,
        ),
        (
            Defect::DamageIgnored,
            upkeep::a_vendor_that_returned_and_lost_copies_is_believed_before_it_is_swept,
        ),
        (
            Defect::BelowWriteQuorum,
            upkeep::a_forced_drain_leaves_the_least_copies,
        ),
    ];
    for (defect, test) in tests {
        assert!(is_detected(defect, test), "{defect:?} is not found");
    }
}
