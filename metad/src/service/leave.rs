//! Gathers the facts from which the leader decides whether a vendor that received SIGTERM may shut down.

use crate::leader::empty_vendors::{is_dispensable, is_return_needed_for_writes};
use crate::leader::leadership::Leadership;
use crate::leader::roster::gateway_sessions;
use crate::leader::shutdown_approval::{Neighbour, ShutdownRequest};
use crate::node::Metad;
use std::collections::BTreeSet;
use std::time::Duration;
use ullage_model::fat::query::VendorWithSpace;
use ullage_model::fat::rows::{ClassRow, VendorRow, VendorState};
use ullage_model::fat::tolerance::{self, Tolerance};
use ullage_model::fat::{placement, query};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::metad::MetadError;
use ullage_protocol::repair::ShutdownApproval;

/// Number of heartbeats that a vendor may miss and still count as online.
const HEARTBEATS_MISSED: u32 = 3;

impl Metad {
    /// Decides whether the vendor in `row` may shut down now.
    pub(super) fn may_leave(
        &self,
        leadership: &Leadership,
        row: &VendorRow,
    ) -> Result<ShutdownApproval, MetadError> {
        // No client waits for a friend.
        if row.characteristics.is_off_site() {
            return Ok(ShutdownApproval::Now);
        }
        let situation = self.shutdown_situation(leadership, row)?;
        let decision = leadership.soft.shutdowns.decide(&situation, self.clock().now());
        tracing::info!(vendor = %row.vendor, name = row.name, ?decision, "vendor requested approval to shut down");
        Ok(decision)
    }

    fn shutdown_situation(
        &self,
        leadership: &Leadership,
        row: &VendorRow,
    ) -> Result<ShutdownRequest, StoreError> {
        let state = self.stale();
        let uncompared = leadership.uncompared(&**state)?;
        let rows = state.snapshot();
        let classes = query::classes(&rows)?;
        let chunks = query::chunk_counts(&rows)?;
        let has_shards = tolerance::may_have_shards(&rows)?;
        // A chunk that is under-replicated, misplaced, not yet evaluated or still in an earlier layout may
        // depend on one zone, whatever its class requires.
        let by_zone = survive_loss_of_zone(&classes)
            && chunks.misplaced + chunks.degraded + chunks.last == 0
            && query::unconverted_count(&rows)? == 0
            && query::placement_scan(&rows)?.is_none()
            && !(has_shards && is_scanning_vendor(&rows)?);
        let now = self.clock().now();
        let timeout = Duration::from_millis(self.config().heartbeat_ms) * HEARTBEATS_MISSED
            + leadership.soft.heartbeat_stretch();
        let neighbour = |row: &VendorRow| {
            let last_seen = leadership.soft.vendor(row.vendor);
            let zone = placement::zone(row).filter(|_| by_zone && row.characteristics.disk().is_none());
            let faults = leadership.soft.faults(row.vendor);
            Neighbour {
                has_unreadable_copies: faults.offline_copies > 0 || faults.index_damage.is_some(),
                vendor: row.vendor,
                name: row.name.clone(),
                zone: zone.map(|(region, zone)| (region.to_owned(), zone.to_owned())),
                is_unresponsive: last_seen
                    .is_none_or(|seen| seen.unready_since.is_some() || now.since(seen.at) > timeout)
                    || uncompared.contains(&row.vendor)
                    || leadership.soft.reachability.verdict(row).is_some(),
            }
        };
        let siblings = siblings(&rows, row)?;
        let is_beside = |vendor: &VendorId| *vendor == row.vendor || siblings.contains(vendor);
        let mut others = Vec::new();
        let mut lost_with_data = Vec::new();
        let plans: std::collections::BTreeMap<_, _> = query::vendor_plans(&rows)?.into_iter().collect();
        let vendors = query::vendors(&rows, query::Kinds::Own)?;
        for (other, used) in &vendors {
            // Ignore vendors that were removed, declared lost or fully drained, because nothing relies on
            // their copies.
            let plan = plans.get(&other.vendor).copied().unwrap_or_default();
            let is_empty = used.iter().all(|(_, space)| space.used == 0);
            let is_drained = plan.drain.is_some() && is_empty;
            let is_lost = plan.declared_lost || other.state == VendorState::Revoked;
            // Until the scan of a lost vendor has ended, the chunk counts treat some of its shards as readable.
            let is_still_counted = has_shards && plan.scan.is_some() && !is_empty;
            if (is_lost || placement::is_failed_disk(other)) && !is_empty {
                lost_with_data.push(other.vendor);
            }
            if (!is_lost || is_still_counted) && !is_drained && !is_beside(&other.vendor) {
                let mut other_vendor = neighbour(other);
                other_vendor.is_unresponsive |= is_lost;
                others.push(other_vendor);
            }
        }
        remove_dispensable(leadership, &rows, &vendors, &mut others)?;
        // A machine may stop to have its own dead disks replaced, because what they held was part of its share.
        let lacks_only_own = !lost_with_data.is_empty() && lost_with_data.iter().all(is_beside);
        let is_machine_needed = !siblings.is_empty()
            && (chunks.misplaced > 0
                || (chunks.degraded > 0 && !lacks_only_own)
                || query::placement_scan(&rows)?.is_some()
                || is_scanning_vendor(&rows)?);
        Ok(ShutdownRequest {
            requester: neighbour(row),
            others,
            siblings,
            is_machine_needed,
            has_gateways: !gateway_sessions(&rows)?.is_empty(),
            last_copies: chunks.last,
            approval_ttl: Duration::from_millis(self.config().dead_ms),
        })
    }
}

/// Removes the empty vendors that are out of service from `others`, unless their return would keep a class writable.
fn remove_dispensable(
    leadership: &Leadership,
    rows: &dyn Read,
    vendors: &[VendorWithSpace],
    others: &mut Vec<Neighbour>,
) -> Result<(), StoreError> {
    let neighbours: BTreeSet<VendorId> = others.iter().map(|other| other.vendor).collect();
    let mut dispensable = BTreeSet::new();
    let mut remaining = Vec::new();
    for vendor @ (row, _) in vendors.iter().filter(|(row, _)| neighbours.contains(&row.vendor)) {
        if is_dispensable(leadership, rows, vendor)? {
            dispensable.insert(row.vendor);
        } else if leadership.soft.shutdowns.last_decision(row.vendor) == Some(ShutdownApproval::Now) {
            continue;
        }
        remaining.push(vendor);
    }
    if !dispensable.is_empty() && !is_return_needed_for_writes(leadership, rows, &remaining)? {
        others.retain(|other| !dispensable.contains(&other.vendor));
    }
    Ok(())
}

/// Returns the other vendors on the machine of `row`, if that machine has disks.
fn siblings(rows: &dyn Read, row: &VendorRow) -> Result<Vec<VendorId>, StoreError> {
    let trust = query::trust_rules(rows)?;
    let machine = trust.site(row).machine_id();
    let mut beside = query::vendor_rows(rows, query::Kinds::Own)?;
    beside.retain(|other| trust.site(other).machine_id() == machine);
    let has_disks = beside.iter().any(|other| other.characteristics.disk().is_some());
    let vendors = beside.iter().map(|other| other.vendor);
    Ok(vendors
        .filter(|vendor| has_disks && *vendor != row.vendor)
        .collect())
}

/// Whether every class with redundancy survives the loss of a zone. If so, the vendors of one zone may be
/// offline together.
fn survive_loss_of_zone(classes: &[ClassRow]) -> bool {
    let mut tolerances = classes.iter().map(Tolerance::of);
    tolerances.all(|tolerance| tolerance.vendors == 0 || tolerance.zones > 0)
}

/// Whether chunks are being evaluated again after a change of a vendor.
fn is_scanning_vendor(rows: &dyn Read) -> Result<bool, StoreError> {
    let plans = query::vendor_plans(rows)?;
    Ok(plans.iter().any(|(_, plan)| plan.scan.is_some()))
}
