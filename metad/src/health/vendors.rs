//! Findings about the state of vendors. They come from the FAT, so a leader change does not
//! affect them. The exception is a vendor that sends heartbeats but is not in service, which only the current
//! leader knows.

use super::Inputs;
use super::text::duration;
use crate::leader::disks::{describe_indexing, noun};
use crate::leader::machines::REPORT_TTL;
use std::time::Duration;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::OLDEST_SERVED_LEVEL;
use ullage_model::fat::lost_after::{self, LostAfter, Timeouts};
use ullage_model::fat::names;
use ullage_model::fat::rows::{StandingRow, VendorPlan, VendorRow, VendorState};
use ullage_model::fat::vendor_backup;
use ullage_model::fat::{departure, query};
use ullage_model::health::{Advice, Code, Finding, Subject};
use ullage_model::ids::DeviceId;
use ullage_model::store::{Read, StoreError};

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let now = query::cluster_time(inputs.rows)?;
    for (row, spaces) in inputs.vendors {
        if row.state == VendorState::Revoked {
            continue;
        }
        let plan = query::vendor_plan(inputs.rows, row.vendor)?;
        audits(row, &query::standing(inputs.rows, row.vendor)?, findings);
        if inputs
            .leadership
            .service_levels
            .of_vendor(row.vendor)
            .is_some_and(|level| level < OLDEST_SERVED_LEVEL)
        {
            let release = env!("CARGO_PKG_VERSION");
            let next_step = format!(
                "Install Ullage {release} on its machine, or have its owner do so. Its data stays on its disk meanwhile."
            );
            findings.push(vendor_finding(
                row,
                Code::ReleaseTooOld,
                "runs a release that is too old for this store",
                next_step,
            ));
        }
        // A vendor that leaves at its owner's request is removed without the operator.
        let awaits_operator = plan.drain.is_some() && departure::get(inputs.rows, row.vendor)?.is_none();
        if awaits_operator
            && !vendor_backup::is_holder(inputs.rows, row.vendor)?
            && !inputs.leadership.may_hold_quarantined(inputs.rows, row)?
            && spaces
                .iter()
                .all(|(_, space)| space.stored() == 0 && space.leased == 0)
        {
            let remove = Advice::new(&["vendor", "remove", &names::argument(row.vendor, &row.name)]);
            let next_step = format!("Stop its agent, and run {remove}.");
            let finding = vendor_finding(row, Code::VendorDrained, "is drained and empty", next_step);
            findings.push(finding.with_command(remove));
        } else if row.state == VendorState::Healthy {
            findings.extend(unready(inputs, row));
            super::devices::check(row, &inputs.leadership.soft.faults(row.vendor), findings);
        } else if plan.declared_lost || super::reachability::verdict(inputs, row).is_none() {
            let timeouts = inputs.metad.config().vendor_timeouts();
            let own = lost_after::get(inputs.rows, (row, &plan), timeouts, now)?;
            let report = inputs.leadership.soft.last_heartbeat(row.vendor);
            let finding = offline(row, &plan, (own, timeouts), now);
            if finding.is(Code::VendorOffline) && inputs.is_recent(report.as_ref()) {
                findings.push(reconnecting(row));
            } else if finding.is(Code::VendorOffline) {
                findings.push(indexing(inputs, row).unwrap_or(finding));
            } else {
                findings.push(finding);
            }
        }
    }
    Ok(())
}

/// Every vendor is unready for a moment after it starts, so it gets as much time as one that sends no heartbeats.
fn unready(inputs: &Inputs<'_, impl Read>, row: &VendorRow) -> Option<Finding> {
    let report = inputs.leadership.soft.last_heartbeat(row.vendor)?;
    let elapsed = report.at.since(report.unready_since?);
    (elapsed >= Duration::from_millis(inputs.metad.config().stale_ms)).then(|| {
        vendor_finding(
            row,
            Code::VendorOffline,
            "is not ready: it sends heartbeats, but rejects reads and writes",
            "It must reconcile its copies after a start. If this lasts, find the cause in its log."
                .to_owned(),
        )
    })
}

/// Under a new leader, a stale or dead vendor that sends heartbeats keeps its state until a gateway has
/// reached it.
fn reconnecting(row: &VendorRow) -> Finding {
    vendor_finding(
        row,
        Code::VendorOffline,
        "is reconnecting: it sends heartbeats, but is not in service yet",
        "Wait a minute. If no gateway can reach it, it will be reported as unreachable.".to_owned(),
    )
}

fn indexing(inputs: &Inputs<'_, impl Read>, row: &VendorRow) -> Option<Finding> {
    let machines = &inputs.leadership.soft.machines;
    let indexing = machines.indexing(row.vendor, REPORT_TTL, inputs.metad.clock().now())?;
    Some(vendor_finding(
        row,
        Code::VendorOffline,
        &format!("is starting: {}", describe_indexing(&indexing)),
        "Wait, and keep the other vendors online. It is not declared lost while it makes progress."
            .to_owned(),
    ))
}

/// Returns `disk NAME` or `vendor NAME`.
pub(super) fn title(row: &VendorRow) -> String {
    format!("{} {}", noun([row], &[]), row.name)
}

/// A disk has only one device.
pub(super) fn device_title(row: &VendorRow, device: DeviceId) -> String {
    match row.characteristics.disk() {
        Some(_) => title(row),
        None => format!("device {} of {}", device.0, title(row)),
    }
}

pub(super) fn vendor_finding(row: &VendorRow, code: Code, predicate: &str, next_step: String) -> Finding {
    let subject = Subject::Vendor(row.vendor, row.name.clone());
    Finding::new(code, subject, format!("{} {predicate}", title(row)), next_step)
}

fn offline(
    row: &VendorRow,
    plan: &VendorPlan,
    (own, timeouts): (Option<LostAfter>, Timeouts),
    now: ClusterTime,
) -> Finding {
    let argument = names::argument(row.vendor, &row.name);
    let restart = format!(
        "{} If it is gone for good, run `ullage admin vendor remove {argument}` once its data has been rebuilt, \
         which may need another vendor.",
        how_to_start(row)
    );
    let own_remaining_ms = own.and_then(|own| own.remaining_ms);
    if plan.declared_lost && own_remaining_ms.is_none() {
        let predicate = "was declared lost, so its chunks are re-replicated to other vendors";
        return vendor_finding(row, Code::VendorLost, predicate, restart);
    }
    if let Some(maintenance) = plan.maintenance.filter(|_| plan.in_maintenance(now)) {
        let left = duration(maintenance.until.since(now) / 1000);
        let predicate = format!("is offline for planned maintenance, which ends in {left}");
        let cancel = Advice::new(&["vendor", "cancel", &argument]);
        let next_step = format!(
            "Start it again when the work is done. Its chunks are not re-replicated until the maintenance ends or you run {cancel}."
        );
        return vendor_finding(row, Code::VendorInMaintenance, &predicate, next_step).with_command(cancel);
    }
    let remaining_ms =
        own_remaining_ms.or_else(|| timeouts.remaining_ms(plan, timeouts.declare_lost_ms, now));
    let deadline = match remaining_ms {
        Some(left) => format!("in {}", duration(left / 1000)),
        None => {
            let offline_ms = own.map_or(timeouts.declare_lost_ms, |own| own.offline_ms);
            format!("after {} offline", duration(offline_ms / 1000))
        }
    };
    let next_step = match own {
        None => format!("{restart} It will be declared lost {deadline}."),
        Some(_) => format!(
            "{restart} It will be declared lost {deadline}; until then only chunks on their last copy are re-replicated."
        ),
    };
    vendor_finding(
        row,
        Code::VendorOffline,
        "is offline: it sends no heartbeats",
        next_step,
    )
}

/// The vendors of a standalone store have no address, and no agent that the operator could start or reconfigure.
pub(super) fn is_of_standalone_store(row: &VendorRow) -> bool {
    row.characteristics.address.is_empty() || row.characteristics.is_former_standalone()
}

fn how_to_start(row: &VendorRow) -> String {
    if is_of_standalone_store(row) {
        format!(
            "Check that vendors/{} in the data directory is mounted and intact, and restart the store or node.",
            names::argument(row.vendor, &row.name)
        )
    } else {
        "Start its agent or its server.".to_owned()
    }
}

fn audits(row: &VendorRow, standing: &StandingRow, findings: &mut Vec<Finding>) {
    let argument = names::argument(row.vendor, &row.name);
    if standing.distrusted.is_some() {
        let remove = row
            .characteristics
            .disk()
            .map_or("vendor remove", |_| "disk forget");
        let noun = noun([row], &[]);
        let next_step = format!(
            "Check its hardware (`ullage admin vendor audits` shows the failures). Its copies are moved to other {noun}s \
             where the classes allow it. When it is empty, run `ullage admin {remove} {argument}`."
        );
        findings.push(vendor_finding(
            row,
            Code::VendorDistrusted,
            "failed repeated storage audits",
            next_step,
        ));
    }
}
