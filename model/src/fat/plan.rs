//! A vendor's plan: whether it is being drained, is in maintenance, or has been declared lost.
//!
//! The plan determines the effective state of the vendor's good copies: good, leaving during a drain, or
//! offline once the vendor is declared lost or revoked. A vendor can have far more copies than one command
//! may change, so a change only starts a *vendor scan*. The scan updates the copies in bounded steps, and
//! [`super::chunks`] queues the chunks that then need repair. A change of the vendor's region, zone, machine or price
//! also starts a scan, and a further change during a scan restarts it.
//!
//! A vendor that returns after being declared lost has its copies restored by the same scan, and surplus
//! copies are deleted. A revoked vendor never responds again, so its scan first acknowledges its deletion
//! orders and confirms its closing leases on its behalf.

use crate::fat::capacity::full_chunk_rule;
use crate::fat::chunks;
use crate::fat::copies::check_level;
use crate::fat::garbage::Referrers;
use crate::fat::placement::is_suitable;
use crate::fat::query::{self, DeletionPermit};
use crate::fat::rows::{ClassRow, CopyState, Maintenance, VendorPlan, VendorRow, VendorScan, VendorState};
use crate::fat::space::SpaceBatch;
use crate::fat::trust::Limits;
use crate::fat::{audit, close, garbage, history, keys, lost_after, machines, placement, vendor};
use crate::ids::VendorId;
use crate::levels::{DISKS_LEVEL, REPAIR_LEVEL};
use crate::limits::{CHUNKS_PER_SCAN_STEP, MAINTENANCE_MS_MAX, ROWS_PER_COMMAND, VENDORS_PER_LEASE};
use crate::planted::{Defect, is_planted};
use crate::rejection::{VendorReason, Violation};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};

/// The number of leases that one scan step closes for a revoked vendor. Each can change the lease's row, the
/// rows and space of all its vendors, and a reservation.
const LEASES_PER_STEP: usize = ROWS_PER_COMMAND / (2 * VENDORS_PER_LEASE + 4);

/// Starts or cancels the drain of a vendor.
///
/// # Errors
/// Rejected if the vendor does not exist or is revoked. Unless `forced`, it is also rejected if the other
/// online vendors could not satisfy a class without it.
pub fn drain(step: &mut Step<'_>, id: VendorId, drain: bool, forced: bool) -> Result<Reply, TransitionError> {
    check_level(step)?;
    let row = vendor::require_admitted(step, id)?;
    if drain && !forced {
        check_classes(step, &row)?;
    }
    if !drain {
        audit::reset_penalties(step, id)?;
    }
    set_drain(step, &row, drain, forced)?;
    Ok(Reply::Done)
}

/// Starts or ends a drain without any checks.
pub(super) fn set_drain(
    step: &mut Step<'_>,
    row: &VendorRow,
    drain: bool,
    forced: bool,
) -> Result<(), StoreError> {
    let id = row.vendor;
    let before = query::vendor_plan(step, id)?;
    let now = step.at.cluster_time;
    let mut plan = VendorPlan {
        drain: drain.then(|| before.drain.unwrap_or(now)),
        forced: drain && forced,
        ..before
    };
    let (was, is) = (before.copy_state(row), plan.copy_state(row));
    if is != was {
        plan.scan = Some(VendorScan::default());
    }
    history::record_vendor_change(step, id, was, is)?;
    put(step, id, &plan);
    Ok(())
}

/// Rejects the removal of `leaving` if a class that can be satisfied now could not be satisfied without it.
pub(super) fn check_classes(rows: &dyn Read, leaving: &VendorRow) -> Result<(), TransitionError> {
    let mut online = Vec::new();
    for row in query::vendor_rows(rows, query::Kinds::Own)? {
        let is_online = matches!(row.state, VendorState::Healthy | VendorState::Stale);
        if is_online && query::vendor_plan(rows, row.vendor)?.drain.is_none() {
            online.push(row);
        }
    }
    for class in query::classes(rows)? {
        let class = full_chunk_rule(&class);
        let satisfied_by = |vendors: &mut dyn Iterator<Item = &VendorRow>| {
            let fit: Vec<&VendorRow> = vendors.filter(|row| is_suitable(&class, row)).collect();
            let zones = placement::zones(fit.iter().copied());
            (
                fit.len() >= class.copies as usize && zones >= placement::required_zones(&class),
                fit.len(),
                zones,
            )
        };
        let (now, _, _) = satisfied_by(&mut online.iter());
        let (then, vendors, zones) =
            satisfied_by(&mut online.iter().filter(|row| row.vendor != leaving.vendor));
        if now && !then {
            return Err(placement::violation(
                &class,
                Violation::VendorNeeded {
                    name: leaving.name.clone(),
                    vendors,
                    zones,
                    copies: class.copies,
                },
            )
            .into());
        }
        if now {
            check_limits(rows, &class, &online, leaving)?;
        }
    }
    Ok(())
}

/// Rejects the drain if, without `leaving`, a limit per zone, per owner or for probation would prevent
/// `class` from having all its copies or shards.
fn check_limits(
    rows: &dyn Read,
    class: &ClassRow,
    online: &[VendorRow],
    leaving: &VendorRow,
) -> Result<(), TransitionError> {
    let (copies, zones) = (class.copies as usize, placement::required_zones(class));
    let obstacle = |without: Option<VendorId>| -> Result<_, StoreError> {
        let remaining = online.iter().filter(|row| Some(row.vendor) != without);
        let sites = query::sites(rows, remaining.filter(|row| is_suitable(class, row)))?;
        Ok(Limits::of(class).obstacle(&sites, copies, zones))
    };
    if let (None, Some(limit)) = (obstacle(None)?, obstacle(Some(leaving.vendor))?) {
        let name = &leaving.name;
        return Err(placement::violation(
            class,
            Violation::VendorNeededForLimit {
                name: name.to_owned(),
                copies,
                limit,
            },
        )
        .into());
    }
    Ok(())
}

/// Starts a scan of the vendor's copies, so that their chunks are evaluated again.
pub(crate) fn reevaluate_copies(step: &mut Step<'_>, id: VendorId) -> Result<(), StoreError> {
    let plan = VendorPlan {
        scan: Some(VendorScan::default()),
        ..query::vendor_plan(step, id)?
    };
    put(step, id, &plan);
    Ok(())
}

/// Starts a maintenance window that lasts `duration_ms` from now. 0 ends it.
///
/// # Errors
/// Rejected if the vendor does not exist or is revoked, or if the duration is too long.
pub fn set_maintenance(
    step: &mut Step<'_>,
    id: VendorId,
    duration_ms: u64,
) -> Result<Reply, TransitionError> {
    check_level(step)?;
    vendor::require_admitted(step, id)?;
    if duration_ms > MAINTENANCE_MS_MAX {
        return Err(VendorReason::MaintenanceTooLong { duration_ms }.into());
    }
    let until = step.at.cluster_time.plus(duration_ms);
    let plan = VendorPlan {
        maintenance: (duration_ms > 0).then_some(Maintenance { until }),
        ..query::vendor_plan(step, id)?
    };
    put(step, id, &plan);
    Ok(Reply::Done)
}

/// Declares a vendor lost, so that its chunks are re-replicated to other vendors.
///
/// # Errors
/// Rejected unless the vendor is dead and not in maintenance.
pub fn declare_lost(step: &mut Step<'_>, id: VendorId) -> Result<Reply, TransitionError> {
    check_level(step)?;
    let row = vendor::require_admitted(step, id)?;
    let mut plan = query::vendor_plan(step, id)?;
    if plan.declared_lost {
        return Ok(Reply::Done);
    }
    let in_maintenance = plan.in_maintenance(step.at.cluster_time) && !is_planted(Defect::MaintenanceIgnored);
    if row.state != VendorState::Dead || in_maintenance {
        return Err(VendorReason::NotDeclarableLost { vendor: id }.into());
    }
    let was = plan.copy_state(&row);
    plan.declared_lost = true;
    plan.scan = Some(VendorScan::default());
    history::record_vendor_change(step, id, was, plan.copy_state(&row))?;
    put(step, id, &plan);
    Ok(Reply::Done)
}

/// Declares a vendor lost, whatever its state, timeout or maintenance window.
pub(super) fn declare_lost_now(step: &mut Step<'_>, id: VendorId) -> Result<(), TransitionError> {
    lost_after::set(step, id, 0)?;
    set_maintenance(step, id, 0)?;
    vendor::set_state(step, id, VendorState::Dead)?;
    declare_lost(step, id).map(drop)
}

/// Creates plans for the vendors that are already dead or revoked when the cluster reaches the format level
/// of repair.
pub(crate) fn backfill(step: &mut Step<'_>) -> Result<(), StoreError> {
    for row in query::vendor_rows(step, query::Kinds::All)? {
        let plan = match row.state {
            VendorState::Dead => VendorPlan {
                silent: Some(step.at.cluster_time),
                ..VendorPlan::default()
            },
            VendorState::Revoked => VendorPlan {
                scan: Some(VendorScan::default()),
                ..VendorPlan::default()
            },
            VendorState::Healthy | VendorState::Stale => continue,
        };
        put(step, row.vendor, &plan);
    }
    Ok(())
}

/// Starts the scans that levels below [`DISKS_LEVEL`] omitted when they revoked a lost vendor.
pub(crate) fn rescan_revoked(step: &mut Step<'_>) -> Result<(), StoreError> {
    for (row, spaces) in query::vendors(step, query::Kinds::All)? {
        let is_awaited = spaces
            .iter()
            .any(|(_, space)| space.deleting > 0 || space.leased > 0);
        if row.state == VendorState::Revoked && is_awaited {
            let mut plan = query::vendor_plan(step, row.vendor)?;
            plan.scan.get_or_insert_default();
            put(step, row.vendor, &plan);
        }
    }
    Ok(())
}

/// Updates the plan after a vendor's state, location or price has changed.
pub(crate) fn on_vendor_change(
    step: &mut Step<'_>,
    before: Option<&VendorRow>,
    now: &VendorRow,
) -> Result<(), StoreError> {
    if step.level < REPAIR_LEVEL {
        return Ok(());
    }
    if now.state == VendorState::Revoked {
        super::off_site::on_vendor_revoked(step, now.vendor)?;
    }
    let previous = query::vendor_plan(step, now.vendor)?;
    let mut plan = previous;
    match now.state {
        VendorState::Healthy | VendorState::Stale => {
            plan.silent = None;
            plan.declared_lost = false;
        }
        VendorState::Dead => plan.silent = plan.silent.or(Some(step.at.cluster_time)),
        // The copies of a lost vendor keep their state, but only a scan ends its deletion orders and leases.
        VendorState::Revoked if step.level >= DISKS_LEVEL => plan.scan = Some(VendorScan::default()),
        VendorState::Revoked => {}
    }
    let location_and_price = |row: &VendorRow| {
        let location = &row.characteristics;
        (location.region.clone(), location.zone.clone(), location.price)
    };
    if let Some(before) = before {
        let (was, is) = (previous.copy_state(before), plan.copy_state(now));
        let has_moved = placement::machine(before) != placement::machine(now) && machines::is_in_use(step)?;
        if has_moved || location_and_price(before) != location_and_price(now) || was != is {
            plan.scan = Some(VendorScan::default());
        }
        history::record_vendor_change(step, now.vendor, was, is)?;
    }
    if plan != previous {
        put(step, now.vendor, &plan);
    }
    Ok(())
}

/// Runs one bounded step of a vendor scan: sets the vendor's copies to their effective state and re-evaluates
/// their chunks. For a revoked vendor, pending deletion orders count as done and closing leases as confirmed.
///
/// # Errors
/// Rejected if the vendor does not exist.
pub(crate) fn scan_step(
    step: &mut Step<'_>,
    referrers: &impl Referrers,
    id: VendorId,
) -> Result<Reply, TransitionError> {
    check_level(step)?;
    let row = vendor::require(step, id)?;
    let mut plan = query::vendor_plan(step, id)?;
    let Some(at) = plan.scan else {
        return Ok(Reply::Progress { more: false });
    };
    if at.after.is_none() {
        machines::refresh(step)?;
    }
    if row.state == VendorState::Revoked {
        let orders = query::deletion_orders_from(step, id, None, &DeletionPermit::ALL, CHUNKS_PER_SCAN_STEP)?;
        if !orders.is_empty() {
            garbage::acknowledge(step, referrers, id, &orders, None)?;
            return Ok(Reply::Progress { more: true });
        }
        let leases = query::leases_to_confirm(step, id, LEASES_PER_STEP)?;
        if !leases.is_empty() {
            for lease in leases {
                close::confirm(step, lease, id)?;
            }
            return Ok(Reply::Progress { more: true });
        }
    }
    let (copies, more) = query::copies(step, id, at.after, CHUNKS_PER_SCAN_STEP)?;
    let mut spaces = SpaceBatch::default();
    let now = plan.copy_state(&row);
    for (name, place) in &copies {
        let mut chunk = chunks::require(step, *place)?;
        if let Some(at) = chunk.row.position(id, *name) {
            let copy = &mut chunk.row.copies[at];
            let needs_update = match copy.state {
                CopyState::Good | CopyState::Leaving | CopyState::Offline => true,
                // A damaged copy on a vendor that will never return is the same as a missing one.
                CopyState::Damaged => row.state == VendorState::Revoked || is_planted(Defect::DamageIgnored),
                CopyState::Deleting => false,
            };
            if needs_update {
                copy.state = now;
            }
        }
        chunks::trim_surplus(step, &mut spaces, *place, chunk, None)?;
    }
    spaces.write(step);
    plan.scan = copies
        .last()
        .filter(|_| more)
        .map(|(last, _)| VendorScan { after: Some(*last) });
    put(step, id, &plan);
    if plan.scan.is_none() {
        super::margin::on_scan_end(step)?;
    }
    Ok(Reply::Progress { more })
}

fn put(step: &mut Step<'_>, vendor: VendorId, plan: &VendorPlan) {
    let row = (*plan != VendorPlan::default()).then_some(plan);
    step.put_or_delete(Column::Vendors, keys::vendor_plan(vendor), row);
}
