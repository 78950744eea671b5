//! Repair and rebalancing, and the operator's plans for vendors: drain, maintenance and removal.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::info;
use ullage_admin_api::disks::ForgetDisk;
use ullage_admin_api::repair::{
    CancelVendorPlan, DrainVendor, GetRepairOverview, RemoveVendor, RepairOverview, SetLostAfter,
    StartMaintenance, VendorPlanOptions, VendorPlanStatus,
};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::fat::rebuild_check;
use ullage_model::fat::rows::{SpaceRow, VendorRow, VendorState};
use ullage_model::health::{Code, Finding};
use ullage_model::ids::VendorId;
use ullage_model::units::format_bytes;

const COMPARISON_TIMEOUT: Duration = Duration::from_secs(5);
const COMPARISON_POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) const HANDLERS: &[Handler] = &[
    handler!(GetRepairOverview => overview),
    handler!(DrainVendor => drain),
    handler!(CancelVendorPlan => cancel),
    handler!(StartMaintenance => start_maintenance),
    handler!(SetLostAfter => set_lost_after),
    handler!(RemoveVendor => remove),
    handler!(ForgetDisk => forget),
];

/// A change to a vendor's plan. The audit log shows the variant's name.
#[derive(Clone, Copy, Debug)]
enum PlanChange {
    Drain,
    Cancel,
    Maintenance,
    LostAfter,
    Remove,
    Forget,
}

impl PlanChange {
    /// Returns the message for the audit log.
    fn event(&self) -> &'static str {
        match self {
            Self::Drain => "vendor drain requested",
            Self::Cancel => "end of a vendor's drain or maintenance requested",
            Self::Maintenance => "vendor maintenance requested",
            Self::LostAfter => "change of a vendor's --lost-after time requested",
            Self::Remove | Self::Forget => "vendor removal requested",
        }
    }
}

async fn overview(call: &Call, _: GetRepairOverview) -> Result<RepairOverview> {
    let vendors = call.store.vendors().await?;
    let now = call.store.status().await?.cluster_time;
    build_overview(call, vendors, now).await
}

/// A variant for callers that have already read the vendors and the cluster time.
pub(super) async fn build_overview(
    call: &Call,
    vendors: Vec<(VendorRow, Vec<(String, SpaceRow)>)>,
    now: ClusterTime,
) -> Result<RepairOverview> {
    let mut reply = call.store.repair_status().await?;
    if let Some(report) = &mut reply.health {
        let alert_failure = call.shared.health.alert_failure.lock().clone();
        report.findings.extend(alert_failure);
        report.findings.extend(call.shared.expiring_certificates());
    }
    let standings = call.store.audit_standings().await?;
    let off_site = reply.off_site.take();
    let mut overview = RepairOverview::new(reply, vendors, &standings, (now, WallTime(call.now.0)));
    if let Some(status) = off_site {
        overview.off_site = Some(Box::pin(super::off_site::describe(call, status)).await?);
    }
    // The gateway's own warnings belong before the leader's advice.
    overview.findings.sort_by_key(|it| it.severity == "info");
    Ok(overview)
}

async fn drain(call: &Call, request: DrainVendor) -> Result<VendorPlanStatus> {
    change_plan(call, request.vendor, PlanChange::Drain, request.body).await
}

async fn cancel(call: &Call, request: CancelVendorPlan) -> Result<VendorPlanStatus> {
    change_plan(call, request.vendor, PlanChange::Cancel, request.body).await
}

async fn start_maintenance(call: &Call, request: StartMaintenance) -> Result<VendorPlanStatus> {
    change_plan(call, request.vendor, PlanChange::Maintenance, request.body).await
}

async fn set_lost_after(call: &Call, request: SetLostAfter) -> Result<VendorPlanStatus> {
    change_plan(call, request.vendor, PlanChange::LostAfter, request.body).await
}

async fn remove(call: &Call, request: RemoveVendor) -> Result<VendorPlanStatus> {
    change_plan(call, request.vendor, PlanChange::Remove, request.body).await
}

async fn forget(call: &Call, request: ForgetDisk) -> Result<VendorPlanStatus> {
    change_plan(call, request.vendor, PlanChange::Forget, request.body).await
}

async fn change_plan(
    call: &Call,
    vendor: VendorId,
    change: PlanChange,
    options: VendorPlanOptions,
) -> Result<VendorPlanStatus> {
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, vendor = vendor.0, of = %vendor, word = ?change, terms = ?options, outcome, "{}", change.event());
    });
    let apply = async {
        let store = &call.store;
        let for_ms = options
            .for_ms
            .ok_or_else(|| AdminError::invalid("`for_ms` is required"));
        match change {
            PlanChange::Drain => store.drain_vendor(vendor, true, options.forced).await?,
            PlanChange::Cancel => {
                store.drain_vendor(vendor, false, false).await?;
                store.maintain_vendor(vendor, 0).await?;
            }
            PlanChange::Maintenance => store.maintain_vendor(vendor, for_ms?).await?,
            PlanChange::LostAfter => store.set_lost_after(vendor, for_ms?).await?,
            PlanChange::Forget => {
                super::disks::find(call, vendor).await?;
                if !options.forced {
                    check_safe_to_remove(call, vendor).await?;
                }
                store.forget_disk(vendor).await?;
                if options.forced {
                    // This records that objects which only this disk holds may be deleted.
                    store.drain_vendor(vendor, true, true).await?;
                }
            }
            PlanChange::Remove => {
                if !options.forced {
                    check_safe_to_remove(call, vendor).await?;
                }
                store.revoke_vendor(vendor).await?;
            }
        }
        Ok(())
    };
    line.during(apply, |error: &AdminError| error.code).await?;
    let vendors = overview(call, GetRepairOverview {}).await?.vendors;
    let status = vendors.into_iter().find(|it| it.vendor == vendor.0);
    status.ok_or_else(|| AdminError::not_found(format!("there is no vendor {}", vendor.0)))
}

/// Until a returning vendor has compared its copies, the FAT may list some that only `removed` still has.
async fn wait_for_returning_vendors(call: &Call, removed: &VendorRow) -> Result<()> {
    let deadline = Instant::now() + COMPARISON_TIMEOUT;
    loop {
        let health = call.store.repair_status().await?.health;
        let findings = health.map_or_else(Vec::new, |report| report.findings);
        let is_comparison = |it: &Finding| it.is(Code::PlacementScanRunning) && it.subject.vendor().is_some();
        let Some(comparison) = findings.into_iter().find(is_comparison) else {
            return Ok(());
        };
        if Instant::now() >= deadline {
            return Err(AdminError::conflict(format!(
                "{} may hold the last copies of some chunks, because {}: try again later, or force its removal",
                removed.name, comparison.cause
            )));
        }
        sleep(COMPARISON_POLL_INTERVAL).await;
    }
}

/// Rejects the removal of a vendor that is online and holds copies, that has quarantined copies, or that
/// holds the only readable copy of any chunk. A disk must also be rebuildable. Other vendors need not be, because
/// their replacements may be waiting for their names.
async fn check_safe_to_remove(call: &Call, vendor: VendorId) -> Result<()> {
    let vendors = call.store.vendors().await?;
    let Some((row, spaces)) = vendors.iter().find(|(row, _)| row.vendor == vendor) else {
        return Ok(());
    };
    let used: u64 = spaces.iter().map(|(_, space)| space.used).sum();
    if row.state == VendorState::Healthy && used > 0 {
        return Err(AdminError::conflict(format!(
            "{} was recently seen online and still stores {} of copies: drain it first, or force its removal",
            row.name,
            format_bytes(used)
        )));
    }
    let status = call.store.repair_status().await?;
    let holders = status
        .vendor_backup
        .map_or_else(Vec::new, |backup| backup.holders);
    let current = Vec::from_iter(holders.iter().filter(|it| it.is_current).map(|it| it.vendor));
    if holders.len() > 1 && current == [vendor] {
        return Err(AdminError::conflict(format!(
            "{} has the only current backup of the metadata: drain it first, or force its removal",
            row.name
        )));
    }
    if status.quarantine_holders.contains(&vendor) {
        return Err(AdminError::conflict(format!(
            "{} has quarantined copies, or has not counted them yet, and restored objects may need them: \
             complete the restore and run `ullage admin vendor delete-quarantined --yes` first, or force its removal",
            row.name
        )));
    }
    // No copy counts as current while a new leader verifies a damaged backup.
    let has_copy = holders.iter().any(|it| it.vendor == vendor && it.bytes > 0);
    if holders.len() > 1 && current.is_empty() && has_copy && row.state == VendorState::Healthy {
        return Err(AdminError::conflict(format!(
            "{} may have the only intact backup of the metadata: drain it first, or force its removal",
            row.name
        )));
    }
    if used > 0 {
        wait_for_returning_vendors(call, row).await?;
    }
    let (mut sole, mut after) = call.store.sole_copies(vendor, None).await?;
    while after.is_some() {
        let (found, next) = call.store.sole_copies(vendor, after).await?;
        (sole, after) = (sole + found, next);
    }
    if sole > 0 {
        return Err(AdminError::conflict(format!(
            "{sole} chunks have no other copy that is currently readable and would be lost with {}: \
             bring it or the other vendors back online first, or force its removal",
            row.name
        )));
    }
    if row.characteristics.disk().is_some() && row.state != VendorState::Revoked {
        let classes = call.store.classes().await?;
        let plans = status.vendors.iter().map(|it| (it.vendor, it.plan)).collect();
        if let Some(obstacle) =
            rebuild_check::obstacle(vendor, &vendors, &plans, &classes, &call.store.view().trust)
        {
            return Err(AdminError::conflict(format!(
                "the data of disk {} cannot be rebuilt, because {obstacle}: bring the disk back, mount a new one at its path, \
                 or add one with `--disk`. With `--force`, the store continues with less protection",
                row.name
            )));
        }
    }
    Ok(())
}
