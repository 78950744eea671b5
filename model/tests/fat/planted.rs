//! Mutation tests: each planted defect must make the test listed for it fail.

use crate::{erasure, repair};
use ullage_model::planted::{Defect, is_detected};

#[test]
fn each_planted_defect_is_detected() {
    let tests: [(Defect, fn()); 17] = [
        (
            Defect::RetiredTooEarly,
            repair::under_replicated_write_is_accepted_and_repaired_later,
        ),
        (
            Defect::CopiedFromDamaged,
            repair::move_is_validated_when_it_is_committed,
        ),
        (
            Defect::UnderClosedLease,
            repair::move_is_validated_when_it_is_committed,
        ),
        (
            Defect::AddedToGarbage,
            repair::move_is_validated_when_it_is_committed,
        ),
        (
            Defect::TwiceAtVendor,
            repair::move_is_validated_when_it_is_committed,
        ),
        (Defect::ZoneIgnored, repair::class_change_applies_to_stored_chunks),
        (
            Defect::LastCopyDropped,
            repair::damaged_copy_is_dropped_first_if_no_other_vendor_can_take_a_copy,
        ),
        (
            Defect::MaintenanceIgnored,
            repair::copies_of_an_offline_vendor_count_until_it_is_declared_lost,
        ),
        (
            Defect::NotQueued,
            repair::under_replicated_write_is_accepted_and_repaired_later,
        ),
        (
            Defect::DamageIgnored,
            repair::damage_reported_by_a_returning_vendor_survives_the_vendor_scan,
        ),
        (
            Defect::BelowWriteQuorum,
            repair::forced_drain_keeps_the_write_quorum,
        ),
        (
            Defect::DuplicateShardCounted,
            erasure::repair::two_copies_of_one_shard_count_once,
        ),
        (
            Defect::LastShardTrimmed,
            erasure::repair::a_draining_vendor_keeps_its_shard_until_that_shard_has_been_copied,
        ),
        (
            Defect::ZoneLimitIgnored,
            erasure::commits::a_zone_holds_at_most_the_parity_unless_the_class_has_one_zone,
        ),
        (
            Defect::IncompleteConversion,
            erasure::conversion::rejects_a_layout_that_is_incomplete,
        ),
        (
            Defect::OtherBytesConverted,
            erasure::conversion::rejects_a_conversion_of_other_bytes,
        ),
        (
            Defect::SupersededUnderNewId,
            erasure::conversion::old_copies_are_deleted_under_their_old_ids,
        ),
    ];
    for (defect, test) in tests {
        assert!(is_detected(defect, test), "{defect:?} was not detected");
    }
}
