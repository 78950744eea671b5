//! Checks the disks by machine and path, and whether the nodes' settings give a true picture of the failure domains.

use super::vendors::{self, Condition};
use super::{Findings, data, layout};
use crate::drives::{drive_groups, running};
use crate::facts::{Disk, Facts, Vendor};
use crate::text::disks::{self as text, Alternative};
use std::collections::BTreeSet;
use std::time::Duration;
use ullage_model::fat::rebuild_check::{self, Obstacle};
use ullage_model::fat::{departure, query, vendor_backup};
use ullage_model::health::Finding;
use ullage_model::ids::VendorId;
use ullage_model::store::StoreError;
use ullage_protocol::machine::{DiskState, DiskStatus};

const START_TIMEOUT_MS: u64 = 60_000;

/// Which finding reports a disk of the store.
#[derive(PartialEq)]
enum Reporter {
    /// The finding about its vendor, which is in maintenance or unreachable.
    Vendor,
    /// Its node has just started, or rebuilds its index.
    Start,
    Machine,
    Disk,
}

pub(super) fn states(facts: &Facts<'_>) -> Findings {
    let has_unreadable = data::has_unreadable(facts)?;
    let mut findings = Vec::new();
    for machine in by_machine(facts) {
        let (is_down, mut offline, mut is_needed) = (is_down(facts, machine), Vec::new(), false);
        for disk in machine {
            let Some(vendor) = vendor_of(facts, disk) else {
                findings.extend(unused(facts, disk));
                continue;
            };
            match reporter(facts, disk, vendor, is_down)? {
                Reporter::Vendor => {}
                Reporter::Start => findings.push(text::starting(&disk.status, vendor.row)),
                Reporter::Machine => {
                    offline.push(vendor.row);
                    is_needed = is_needed || rebuild_obstacle(facts, vendor)?.is_some();
                }
                Reporter::Disk => findings.extend(member(facts, &disk.status, vendor, has_unreadable)?),
            }
        }
        if !offline.is_empty() {
            let name = &machine[0].status.machine;
            findings.push(text::machine_offline(name, &offline, is_needed, has_unreadable));
        }
    }
    Ok(findings)
}

/// Returns the disks that the findings about offline machines stand for.
pub(crate) fn on_offline_machines(facts: &Facts<'_>) -> Result<BTreeSet<VendorId>, StoreError> {
    let mut vendors = BTreeSet::new();
    for disk in by_machine(facts).filter(|it| is_down(facts, it)).flatten() {
        if let Some(vendor) = vendor_of(facts, disk)
            && reporter(facts, disk, vendor, true)? == Reporter::Machine
        {
            vendors.insert(vendor.row.vendor);
        }
    }
    Ok(vendors)
}

pub(super) fn machines(facts: &Facts<'_>) -> Findings {
    let contested = facts.leader.contested_machine_names.iter();
    let mut findings = Vec::from_iter(contested.map(|name| text::name_conflict(name)));
    for report in &facts.leader.machines {
        let machine = &report.machine;
        let shared = drive_groups(report).into_iter().filter(|it| it.paths.len() > 1);
        findings.extend(shared.map(|group| text::shared_drive(machine, group)));
        let unknown = running(report).filter(|disk| !disk.drives.is_known);
        let unknown = Vec::from_iter(unknown.map(|disk| (disk.path.as_str(), &disk.drives)));
        findings.extend((!unknown.is_empty()).then(|| text::unknown_drives(machine, &unknown, None)));
        if let Some(address) = report.metad.as_deref().filter(|_| !report.data_drives.is_known) {
            let data = [("--data", &report.data_drives)];
            findings.push(text::unknown_drives(machine, &data, Some(address)));
        }
    }
    Ok(findings)
}

fn by_machine<'f, 'a>(facts: &'f Facts<'a>) -> impl Iterator<Item = &'f [Disk<'a>]> {
    let disks = &facts.leader.disks;
    disks.chunk_by(|a, b| a.status.machine == b.status.machine)
}

fn vendor_of<'f, 'a>(facts: &'f Facts<'a>, disk: &Disk<'_>) -> Option<&'f Vendor<'a>> {
    facts.vendors.get(&disk.row?.vendor)
}

fn reporter(
    facts: &Facts<'_>,
    disk: &Disk<'_>,
    vendor: &Vendor<'_>,
    is_down: bool,
) -> Result<Reporter, StoreError> {
    Ok(match disk.status.state {
        _ if matches!(vendors::condition(facts, vendor)?, Condition::InMaintenance(_)) => Reporter::Vendor,
        _ if disk.is_booting || disk.is_indexing => Reporter::Start,
        DiskState::Offline if facts.unreachable(vendor).is_some() => Reporter::Vendor,
        _ if !is_down || departure::is_forgotten(facts.rows, vendor.row)? => Reporter::Disk,
        DiskState::Offline | DiskState::Online | DiskState::Starting => Reporter::Machine,
        _ => Reporter::Disk,
    })
}

/// The disks of a stopped machine become stale up to one heartbeat apart, which is at most half of `stale_ms`. A machine that
/// shuts down is offline as soon as the leader has approved that.
fn is_down(facts: &Facts<'_>, machine: &[Disk<'_>]) -> bool {
    let leader = &facts.leader;
    let responds = |vendor: &Vendor<'_>| {
        let report = vendor.seen.report.as_ref();
        let contact = report.map_or(leader.since, |it| it.at + it.allowance);
        vendor.is_online() && !vendor.seen.has_stopped && leader.now < contact + leader.stale / 2
    };
    let vendors = || machine.iter().filter_map(|disk| vendor_of(facts, disk));
    let is_any_offline = machine.iter().any(|it| it.status.state == DiskState::Offline);
    (is_any_offline || vendors().any(|it| it.seen.has_stopped)) && !vendors().any(responds)
}

/// Returns the finding about a disk of the store.
fn member(
    facts: &Facts<'_>,
    disk: &DiskStatus,
    vendor: &Vendor<'_>,
    has_unreadable: bool,
) -> Result<Option<Finding>, StoreError> {
    let (row, is_empty) = (vendor.row, disk.used_bytes == 0);
    let is_drained = disk.is_draining
        && is_empty
        && !vendor_backup::is_holder(facts.rows, row.vendor)?
        && !vendor.seen.may_hold_quarantined;
    let is_replaced = disk.state == DiskState::Replaced;
    let is_retired = is_replaced || departure::is_forgotten(facts.rows, row)?;
    let obstacle = || rebuild_obstacle(facts, vendor);
    Ok(Some(match disk.state {
        _ if is_retired && is_empty && vendor.seen.may_hold_unlisted => text::may_hold_unlisted(disk, row),
        _ if is_replaced || (is_retired && !is_empty) => {
            text::rebuilding(disk, row, obstacle()?, has_unreadable)
        }
        state if state == DiskState::Draining || is_drained || is_retired => {
            let is_leaving = departure::get(facts.rows, row.vendor)?.is_some();
            text::draining(disk, row, obstacle()?, is_leaving)
        }
        DiskState::Online => return Ok(None),
        DiskState::Starting if vendor.is_online() && !is_overdue(facts, disk) => {
            // The store does not rely on a new disk yet.
            return Ok((!row.devices.is_empty()).then(|| text::starting(disk, row)));
        }
        DiskState::Starting => text::stuck(disk, row),
        _ if has_unreadable && !is_empty => text::failed(disk, row, Alternative::Keep),
        _ => {
            let is_rebuilt = is_empty && vendor.plan.declared_lost;
            let alternative = match obstacle()? {
                Some(obstacle) => Alternative::Blocked(obstacle, layout::narrower(facts)?.map(Box::new)),
                None => Alternative::Remove { is_rebuilt },
            };
            text::failed(disk, row, alternative)
        }
    }))
}

fn rebuild_obstacle(facts: &Facts<'_>, vendor: &Vendor<'_>) -> Result<Option<Obstacle>, StoreError> {
    let plans = query::vendor_plans(facts.rows)?.into_iter().collect();
    let (classes, trust) = (query::classes(facts.rows)?, query::trust_rules(facts.rows)?);
    let (vendor, all) = (vendor.row.vendor, facts.vendor_rows);
    Ok(rebuild_check::obstacle(vendor, all, &plans, &classes, &trust))
}

/// Returns the finding about a path on which the store has no data.
fn unused(facts: &Facts<'_>, disk: &Disk<'_>) -> Option<Finding> {
    let status = &disk.status;
    match status.state {
        _ if disk.is_indexing => None,
        DiskState::Removed | DiskState::Draining => None,
        DiskState::Starting => {
            is_overdue(facts, status).then(|| text::unused(status, Some(START_TIMEOUT_MS)))
        }
        _ => Some(text::unused(status, None)),
    }
}

fn is_overdue(facts: &Facts<'_>, disk: &DiskStatus) -> bool {
    let location = (disk.machine.clone(), disk.path.clone());
    facts.leader.starting_for.get(&location) >= Some(&Duration::from_millis(START_TIMEOUT_MS))
}
