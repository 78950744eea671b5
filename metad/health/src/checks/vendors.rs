//! Checks the vendors and their devices. Their states come from the FAT, so a leader change does not affect them. A vendor's last
//! heartbeat adds the details.

use super::Findings;
use crate::facts::{Facts, LastVendorReport, Vendor};
use crate::text::vendors as text;
use ullage_model::codec::OLDEST_SERVED_LEVEL;
use ullage_model::fat::lost_after::{self, Timeouts};
use ullage_model::fat::prices::{self, IncreaseState};
use ullage_model::fat::rows::{DeviceState, VendorRow, VendorState};
use ullage_model::fat::{departure, query, vendor_backup};
use ullage_model::health::Finding;
use ullage_model::store::StoreError;
use ullage_model::traffic::TrafficState;
use ullage_protocol::device_faults::WIPE_FAILURE;

/// The alert `UllageScrubOld` has the same threshold.
const SCRUB_OVERDUE_S: u64 = 30 * 86_400;

/// The state of a vendor that has not been removed.
pub(super) enum Condition {
    /// It is empty, and waits for the operator to remove it.
    Drained,
    InService,
    Unreachable,
    Lost,
    /// It is offline, and its maintenance lasts for so many more ms.
    InMaintenance(u64),
    Offline(text::Deadline),
}

pub(super) fn condition(facts: &Facts<'_>, vendor: &Vendor<'_>) -> Result<Condition, StoreError> {
    let (row, plan) = (vendor.row, &vendor.plan);
    // A vendor that leaves at its owner's request is removed without the operator.
    if plan.drain.is_some()
        && departure::get(facts.rows, row.vendor)?.is_none()
        && !vendor_backup::is_holder(facts.rows, row.vendor)?
        && !vendor.seen.may_hold_quarantined
        && vendor.spaces.iter().all(|(_, it)| it.stored() + it.leased == 0)
    {
        return Ok(Condition::Drained);
    } else if vendor.is_online() {
        return Ok(Condition::InService);
    } else if !plan.declared_lost && facts.unreachable(vendor).is_some() {
        return Ok(Condition::Unreachable);
    }
    let timeouts = Timeouts {
        dead_ms: facts.leader.dead_ms,
        declare_lost_ms: facts.leader.declare_lost_ms,
    };
    let own = lost_after::get(facts.rows, (row, plan), timeouts, facts.now)?;
    let own_remaining_ms = own.and_then(|own| own.remaining_ms);
    Ok(
        match plan.maintenance.filter(|_| plan.in_maintenance(facts.now)) {
            _ if plan.declared_lost && own_remaining_ms.is_none() => Condition::Lost,
            Some(maintenance) => Condition::InMaintenance(maintenance.until.since(facts.now)),
            None => Condition::Offline(text::Deadline {
                remaining_ms: own_remaining_ms.or(timeouts.remaining_ms(
                    plan,
                    timeouts.declare_lost_ms,
                    facts.now,
                )),
                offline_ms: own.map_or(timeouts.declare_lost_ms, |own| own.offline_ms),
                is_own: own.is_some(),
            }),
        },
    )
}

pub(super) fn states(facts: &Facts<'_>) -> Findings {
    let mut findings = Vec::new();
    for vendor in facts.admitted() {
        let (row, seen) = (vendor.row, &vendor.seen);
        let distrusted = query::standing(facts.rows, row.vendor)?.distrusted;
        findings.extend(distrusted.map(|_| text::distrusted(row)));
        let old_level = seen.level.filter(|level| *level < OLDEST_SERVED_LEVEL);
        findings.extend(old_level.map(|_| text::release_too_old(row)));
        // Under a new leader, a stale or dead vendor that sends heartbeats keeps its state until a gateway has reached it.
        let is_reconnecting = vendor.heartbeat().is_some() && facts.is_recent(vendor);
        match (condition(facts, vendor)?, &seen.indexing) {
            (Condition::Drained, _) => findings.push(text::drained(row)),
            (Condition::InService, _) => findings.extend(in_service(facts, vendor)),
            (Condition::Unreachable, _) => {}
            (Condition::Lost, _) => findings.push(text::lost(row)),
            (Condition::InMaintenance(left_ms), _) => findings.push(text::in_maintenance(row, left_ms)),
            (Condition::Offline(_), _) if is_reconnecting => findings.push(text::reconnecting(row)),
            (Condition::Offline(_), Some(indexing)) => findings.push(text::indexing(row, indexing)),
            (Condition::Offline(deadline), None) => findings.push(text::offline(row, deadline)),
        }
    }
    Ok(findings)
}

/// Reports vendors that cannot join, clones, and vendors that are left over from a standalone store.
pub(super) fn membership(facts: &Facts<'_>) -> Findings {
    let (mut findings, mut left_over) = (Vec::new(), Vec::new());
    for Vendor { row, seen, .. } in facts.admitted() {
        if row.characteristics.is_former_standalone() {
            left_over.push(row.name.as_str());
        }
        if facts.leader.contested_vendor_names.contains(&row.name) {
            findings.push(text::name_conflict(row));
        }
        findings.extend(seen.rejected_clone.as_ref().map(|at| text::cloned(row, at)));
    }
    findings.extend((!left_over.is_empty()).then(|| text::left_over(&left_over)));
    Ok(findings)
}

pub(super) fn reachability(facts: &Facts<'_>) -> Findings {
    let findings = facts.admitted().filter_map(|vendor| {
        let error = facts.unreachable(vendor)?;
        Some(match vendor.row.characteristics.is_outbound_only() {
            true => text::not_connected(vendor.row, &facts.leader.vendor_ports),
            false => text::unreachable(vendor.row, error, facts.noun),
        })
    });
    Ok(findings.collect())
}

/// Checks the scrubs, the traffic and the file systems that vendors have reported.
pub(super) fn reports(facts: &Facts<'_>) -> Findings {
    let mut findings = Vec::new();
    for Vendor { row, seen, .. } in facts.admitted() {
        let Some(report) = &seen.report else { continue };
        // The last report stays valid during a restart of the agent.
        if facts.leader.now.since(report.at).as_millis() < facts.leader.dead_ms.into() {
            findings.extend(scrubs(row, report));
        }
        if row.state != VendorState::Dead && report.traffic.state() != TrafficState::Normal {
            findings.push(text::traffic(row, &report.traffic));
        }
        let disks = report.disks.devices.iter();
        let disks = disks.filter(|disk| disk.offloading && row.state == VendorState::Healthy);
        findings.extend(disks.map(|disk| text::below_keep_free(row, disk)));
    }
    Ok(findings)
}

/// Reports departures, price increases, and probation that cannot end.
pub(super) fn terms(facts: &Facts<'_>) -> Findings {
    let mut findings = Vec::new();
    for row in departure::pending(facts.rows)? {
        findings.push(match query::vendor_plan(facts.rows, row.vendor)?.drain {
            Some(_) => text::leaving(&row),
            None => text::cannot_leave(&row),
        });
    }
    for increase in prices::prices(facts.rows)?.increases {
        let vendor = facts.vendors.get(&increase.vendor);
        findings.extend(vendor.map(|vendor| match increase.state {
            IncreaseState::Pending => text::price_requested(vendor.row, &increase),
            _ => text::price_raised(vendor.row, &increase),
        }));
    }
    if facts.leader.are_audits_off {
        let on_probation = query::trust_rules(facts.rows)?.on_probation;
        let stalled = facts
            .admitted()
            .filter(|it| on_probation.contains(&it.row.vendor));
        findings.extend(stalled.map(|it| text::probation_stalled(it.row)));
    }
    Ok(findings)
}

fn in_service(facts: &Facts<'_>, vendor: &Vendor<'_>) -> Vec<Finding> {
    let (row, faults) = (vendor.row, vendor.seen.report.as_ref().map(|it| &it.faults));
    // Every vendor is unready for a moment after it starts, so it gets as much time as one that sends no heartbeats.
    let unready_for = vendor
        .heartbeat()
        .and_then(|it| Some(it.at.since(it.unready_since?)));
    let mut findings = Vec::from_iter((unready_for >= Some(facts.leader.stale)).then(|| text::unready(row)));
    for device in &row.devices {
        let fault = faults.and_then(|all| all.devices.iter().find(|it| it.device == device.device));
        if device.state != DeviceState::Healthy {
            findings.push(text::device_failed(row, device, fault));
        } else if fault.is_some_and(|fault| fault.cause == WIPE_FAILURE) {
            // Any other fault is one whose state has not been committed yet.
            findings.push(text::cannot_wipe(row, device.device, fault));
        }
    }
    if let Some(faults) = faults {
        let copies = faults.offline_copies;
        findings.extend((copies > 0).then(|| text::offline_copies(row, copies)));
        findings.extend(faults.shortage.as_ref().map(|it| text::shortage(row, it)));
        findings.extend(
            faults
                .index_damage
                .as_ref()
                .map(|it| text::index_damaged(row, it)),
        );
    }
    findings
}

fn scrubs(row: &VendorRow, report: &LastVendorReport) -> Vec<Finding> {
    let present = row.devices.iter().filter(|it| it.state != DeviceState::Gone);
    let ages = &report.scrub_ages.devices;
    let ages = present.filter_map(|device| ages.iter().find(|age| age.device == device.device));
    let overdue = ages.filter(|age| age.is_late || age.age_s > SCRUB_OVERDUE_S);
    let urgent = report.scrubs.running.iter().filter(|scrub| scrub.damage_found);
    let overdue = overdue.map(|age| text::scrub_overdue(row, age));
    overdue.chain(urgent.map(|it| text::damaged(row, it))).collect()
}
