//! Estimates whether the other vendors can take over the data of one vendor. `disk forget` and the findings that recommend it share
//! this check.
//!
//! No chunk is read, so every class that may use the vendor counts, and free space is compared only as a sum. A class that is already
//! short of vendors or zones must not lose another.

use crate::fat::capacity::full_chunk_rule;
use crate::fat::placement;
use crate::fat::query::VendorWithSpace;
use crate::fat::rows::{ClassRow, VendorPlan, VendorState};
use crate::fat::site::TrustRules;
use crate::fat::trust::Limits;
use crate::ids::VendorId;
use crate::units::format_bytes;
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("class {0} has too few other disks or zones online")]
    Class(String),
    #[error("the other disks lack {} of free space", format_bytes(*.0))]
    Space(u64),
}

/// Returns why the data of `vendor` cannot be rebuilt on the vendors that are online and not draining.
#[must_use]
pub fn obstacle(
    vendor: VendorId,
    vendors: &[VendorWithSpace],
    plans: &BTreeMap<VendorId, VendorPlan>,
    classes: &[ClassRow],
    trust: &TrustRules,
) -> Option<Obstacle> {
    let (leaving, spaces) = vendors.iter().find(|(row, _)| row.vendor == vendor)?;
    let others = Vec::from_iter(vendors.iter().filter(|(row, _)| {
        row.vendor != vendor
            && row.state == VendorState::Healthy
            && plans.get(&row.vendor).is_none_or(|plan| plan.drain.is_none())
    }));
    let may_have_data = |class: &&ClassRow| {
        placement::check_price_and_region(class, leaving).is_ok()
            && spaces
                .iter()
                .any(|(name, space)| space.used > 0 && placement::allows_device_class(class, name))
    };
    for class in classes.iter().filter(may_have_data) {
        let rule = full_chunk_rule(class);
        let (limits, zones) = (Limits::of(&rule), placement::required_zones(&rule));
        let suitable = others
            .iter()
            .filter(|(row, _)| placement::is_suitable(class, row));
        let mut sites = Vec::from_iter(suitable.map(|(row, _)| trust.site(row)));
        let without = limits.useful_copies(&sites, zones);
        sites.push(trust.site(leaving));
        if without < limits.useful_copies(&sites, zones) {
            return Some(Obstacle::Class(class.name.clone()));
        }
    }
    let writable = others.iter().filter(|(row, _)| !placement::is_failed_disk(row));
    // Leased space counts as free, because the leader recalls leases for repair.
    let free = writable
        .flat_map(|(_, spaces)| spaces)
        .map(|(_, space)| space.free() + space.leased);
    let used = spaces.iter().map(|(_, space)| space.used).sum();
    let lacking = free.fold(used, u64::saturating_sub);
    (lacking > 0).then_some(Obstacle::Space(lacking))
}
