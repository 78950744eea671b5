//! Decides whether the store can do without a vendor that is out of service, such as a new one that no gateway has ever reached.
//!
//! Such a vendor is *dispensable* if it has no chunks, and no copy of the metadata backup that the store depends on. Being a holder
//! of the backup is not enough: an outbound-only vendor becomes an additional holder as soon as it joins. Whatever the leader does
//! not know counts against the vendor. The store's own disks are never dispensable, because they may also mirror the metadata.

use super::leadership::Leadership;
use super::vendor_backup::{HolderCopy, required_holders};
use ullage_model::fat::capacity::chunk_space;
use ullage_model::fat::query::{self, VendorWithSpace};
use ullage_model::fat::rows::{ClassRow, VendorRow, VendorState};
use ullage_model::fat::trust::Limits;
use ullage_model::fat::{placement, vendor_backup};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};

/// Whether the vendor is out of service, and no stored data depends on it. New writes may still need it.
pub(crate) fn is_dispensable(
    leadership: &Leadership,
    rows: &dyn Read,
    (row, spaces): &VendorWithSpace,
) -> Result<bool, StoreError> {
    // Leased space does not count, because an unreachable vendor may never confirm the end of a lease.
    Ok(spaces
        .iter()
        .all(|(_, space)| space.stored() == 0 && space.deleting == 0)
        && !is_in_service(leadership, row)
        && row.characteristics.disk().is_none()
        && !leadership.may_hold_quarantined(rows, row)?
        && !leadership.awaits_comparison(rows, row)?
        && !is_needed_for_backup(leadership, rows, row.vendor)?)
}

/// Whether some class reaches its write quorum on `vendors` only after those that are out of service have returned.
pub(crate) fn is_return_needed_for_writes(
    leadership: &Leadership,
    rows: &dyn Read,
    vendors: &[&VendorWithSpace],
) -> Result<bool, StoreError> {
    let mut in_service = vendors.to_vec();
    in_service.retain(|(row, _)| is_in_service(leadership, row));
    for class in query::classes(rows)? {
        if !has_write_quorum(rows, &class, &in_service)? && has_write_quorum(rows, &class, vendors)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_in_service(leadership: &Leadership, row: &VendorRow) -> bool {
    row.state == VendorState::Healthy && leadership.soft.reachability.verdict(row).is_none()
}

fn is_needed_for_backup(
    leadership: &Leadership,
    rows: &dyn Read,
    vendor: VendorId,
) -> Result<bool, StoreError> {
    let backup = &leadership.backup;
    let report = backup.report(vendor);
    let has_none = report.is_present && report.stored_bytes == 0;
    if has_none || !vendor_backup::is_holder(rows, vendor)? {
        return Ok(false);
    }
    let required = required_holders(rows)?;
    let state = backup.lock();
    // Lengths are not compared, because a working holder is briefly behind after every write.
    let is_intact = |copy: &HolderCopy| {
        copy.is_working()
            && !copy.loses_data
            && !copy.is_suspect
            && copy.lengths.values().any(|length| *length > 0)
    };
    let others = state
        .copies
        .iter()
        .filter(|(other, copy)| **other != vendor && is_intact(copy));
    Ok(others.count() < required || state.restorable_time().is_none())
}

/// Assumes that all of `vendors` are online. An erasure-coded class falls back to whole copies.
fn has_write_quorum(
    rows: &dyn Read,
    class: &ClassRow,
    vendors: &[&VendorWithSpace],
) -> Result<bool, StoreError> {
    let now = query::cluster_time(rows)?;
    let mut eligible = Vec::new();
    for (row, spaces) in vendors {
        let has_space = spaces.iter().any(|(device_class, space)| {
            class
                .device_class
                .as_ref()
                .is_none_or(|required| required == device_class)
                && space.free().saturating_add(space.leased) >= chunk_space(class)
        });
        if has_space
            && placement::check_price_and_region(class, row).is_ok()
            && query::vendor_plan(rows, row.vendor)?.accepts_copies(now)
        {
            eligible.push(row);
        }
    }
    let rule = class.rule_for(None);
    let quorum = rule.write_quorum as usize;
    let zones = placement::required_zones_for(&rule, quorum);
    let sites = query::sites(rows, eligible)?;
    Ok(Limits::of(&rule).select(&[], &sites, quorum, zones).is_some())
}
