//! Read-only queries over the FAT, used by services, operators and transitions. The caller is responsible for
//! reading a state that is fresh enough.

mod audits;
mod checkout;
mod cluster;
mod garbage;
mod leases;
mod repair;
mod reservations;
mod sessions;
mod trust;
mod vendors;

pub use audits::{challenged_copy, distrusted, random_copy, standing, standings};
pub use checkout::{CheckoutPage, CheckoutReceipt, checkout, partition_by_receipt};
pub use cluster::{
    Counts, backup_time, class, classes, cluster, cluster_time, committed_time, counters, counts,
    defined_class, incarnation, inline, invite, invites, is_quarantining, is_unused, issuers, kek_value,
    keks, member, member_addresses, members, quarantine_ends,
};
pub use garbage::{
    DeletionPermit, collected_index, deletion_orders_from, garbage_entries, garbage_index, may_collect,
    parse_deletion_order_key, revived_entries,
};
pub use leases::{
    ClosedLeases, CopyVerdict, CopyVerdictReply, CopyVerdictRequest, LeaseWithRows, closed_leases,
    count_session_leases, evaluate_copies, lease, lease_rows, lease_to_recall, leases, leases_to_confirm,
    open_leases, recallable_leases, session_leases,
};
pub use repair::{
    CompareReply, CompareRequest, UnderReplicatedChunk, UnderReplicatedCursor, chunk_counts, compare,
    copies_digest, copy_place, placement_scan, selections, unconverted_count, under_replicated, unhealthy,
    vendor_plan, vendor_plans,
};
pub use reservations::{lease_origin, reservation, reservations};
pub use sessions::{has_sessions, live_sessions, session, sessions};
pub use trust::{probation, sites, trust_rules, trust_rules_of, vendor_trust, vendors_trust};
pub use vendors::{
    Kinds, VendorWithSpace, copies, count_vendors, revoked, space, spaces, spare_bytes, vendor,
    vendor_by_key, vendor_page, vendor_release, vendor_releases, vendor_rows, vendors, vendors_by_id,
};

use crate::codec::Versioned;
use crate::ids::VendorId;
use crate::step::{ReadRows, decode_row};
use crate::store::{Column, KeyRange, Read, StoreError, number_at_end, stop_if};
use std::ops::ControlFlow;

/// Returns up to `limit` rows of `range` that satisfy `keep`.
pub(crate) fn select<T: Versioned>(
    rows: &dyn Read,
    column: Column,
    range: &KeyRange,
    limit: usize,
    keep: impl Fn(&T) -> bool,
) -> Result<Vec<T>, StoreError> {
    let mut found = Vec::new();
    if limit == 0 {
        return Ok(found);
    }
    scan_rows(rows, column, range, |_, row: T| {
        if keep(&row) {
            found.push(row);
        }
        Ok(stop_if(found.len() >= limit))
    })?;
    Ok(found)
}

/// Visits the decoded rows of `range` until `visit` breaks or fails.
pub fn scan_rows<T: Versioned>(
    rows: &dyn Read,
    column: Column,
    range: &KeyRange,
    mut visit: impl FnMut(&[u8], T) -> Result<ControlFlow<()>, StoreError>,
) -> Result<(), StoreError> {
    rows.try_scan(column, range, |key, value| visit(key, decode_row(column, value)?))
}

/// Returns all rows under `prefix`, each with the vendor whose ID ends its key.
fn by_vendor<T: Versioned>(
    rows: &dyn Read,
    column: Column,
    prefix: &[u8],
) -> Result<Vec<(VendorId, T)>, StoreError> {
    let found = rows.rows::<T>(column, &KeyRange::prefix(prefix), usize::MAX)?;
    found
        .into_iter()
        .map(|(key, row)| Ok((VendorId(number_at_end(&key, "a vendor's key")?), row)))
        .collect()
}
