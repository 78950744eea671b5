//! Checks whether the classes in use can be written, how much space is left, and how many hosts the vendors have.

use super::Findings;
use crate::facts::Facts;
use crate::text::classes::{self as text, Absent};
use std::collections::BTreeSet;
use ullage_model::fat::capacity::full_chunk_rule;
use ullage_model::fat::choice::Outlook;
use ullage_model::fat::cluster::STANDARD;
use ullage_model::fat::rows::{ClassRow, VendorState};
use ullage_model::fat::{machines, margin, placement, query};
use ullage_model::health::Finding;

const FREE_PERCENT_LOW: u128 = 15;

/// Whether `class` cannot be written as configured.
#[must_use]
pub fn is_impaired(class: &ClassRow, outlook: &Outlook) -> bool {
    let rule = full_chunk_rule(class);
    !outlook.is_writable
        || outlook.vendors < rule.copies as usize
        || outlook.zones < placement::required_zones(&rule)
        || outlook.limit.is_some()
}

pub(super) fn writes(facts: &Facts<'_>) -> Findings {
    let findings = facts.leader.impaired.iter().map(|(class, outlook)| {
        let mut absent = Absent::default();
        let expected = outlook
            .absent
            .iter()
            .filter(|it| !facts.written_off.contains(*it));
        for vendor in expected.filter_map(|it| facts.vendors.get(it)) {
            let is_draining = vendor.is_online() && vendor.plan.drain.is_some();
            match vendor.plan.in_maintenance(facts.now) {
                true => absent.in_maintenance.push(vendor.row),
                false if is_draining => absent.draining.push(vendor.row),
                false => absent.offline.push(vendor.row),
            }
        }
        text::impaired(class, outlook, &absent, facts.noun, facts.leader.is_standalone)
    });
    Ok(findings.chain(space_low(facts)).collect())
}

/// Reports what a store tolerates if its vendors share too few hosts. A store with disks has [`crate::protection`] instead.
pub(super) fn hosts(facts: &Facts<'_>) -> Findings {
    let vendors = facts.local().map(|it| it.row);
    let vendors = Vec::from_iter(vendors.filter(|row| row.state != VendorState::Revoked));
    if vendors.iter().any(|row| row.characteristics.host().is_some())
        && margin::get(facts.rows)?.is_none()
        && let Some(class) = query::class(facts.rows, STANDARD)?
        && machines::required_spread(facts.rows, &full_chunk_rule(&class))? == 0
    {
        let hosts = BTreeSet::from_iter(vendors.iter().map(|row| placement::machine(row)));
        let spare = (class.parity_shards() as usize).min(vendors.len() - 1);
        return Ok(vec![text::too_few_hosts(
            &class,
            spare,
            vendors.len(),
            hosts.len(),
        )]);
    }
    Ok(Vec::new())
}

fn space_low(facts: &Facts<'_>) -> Option<Finding> {
    // A vendor that has only just enrolled has not reported its devices yet.
    let online = facts
        .local()
        .filter(|it| it.is_online() && !it.row.devices.is_empty());
    let mut online = online.peekable();
    // An empty vendor on a full file system has no rows, and counts as full.
    online.peek()?;
    let (mut free, mut capacity, mut has_data) = (0u64, 0u64, false);
    for (_, space) in online.flat_map(|it| it.spaces) {
        // Leased space counts as free, because the leader recalls leases before it rejects a write.
        let taken = space.used + space.deleting + space.reserved;
        free = free.saturating_add(space.capacity.saturating_sub(taken));
        capacity = capacity.saturating_add(space.capacity);
        has_data |= space.used > 0;
    }
    let percent = (u128::from(free) * 100).checked_div(capacity.into()).unwrap_or(0);
    (percent < FREE_PERCENT_LOW).then(|| text::space_low(free, percent, has_data, facts.noun))
}
