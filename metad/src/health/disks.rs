//! Findings about disks, by machine and path.
//!
//! The other checks treat a disk like any vendor. A finding of this check replaces theirs about the same fault, so a fault that it
//! does not recognise is still reported.
//!
//! While a node boots, its disks are expected to be offline for some seconds. `disk_starting` then keeps the store from being
//! reported as healthy, and replaces the alarms that their absence would raise.

use super::Inputs;
use super::text::duration;
use crate::leader::disks::{self, Disk};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use ullage_model::fat::rebuild_check::{self, Obstacle};
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::fat::vendor_backup;
use ullage_model::fat::{departure, names, query};
use ullage_model::health::{Advice, Code, Finding, Subject};
use ullage_model::ids::VendorId;
use ullage_model::shell;
use ullage_model::store::{Read, StoreError};
use ullage_model::units::{count, format_bytes};
use ullage_protocol::machine::{DiskState, DiskStatus};
use ullage_protocol::repair::ShutdownApproval;

const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The findings about a vendor that an unhealthy finding about its disk or machine replaces.
const FAULTS: [Code; 6] = [
    Code::VendorOffline,
    Code::VendorLost,
    Code::VendorUnreachable,
    Code::VendorInMaintenance,
    Code::DeviceFailed,
    Code::DataUnderReplicated,
];
/// The findings about the store that booting disks cause.
const BOOT_CONSEQUENCES: [Code; 11] = [
    Code::DataUnreadable,
    Code::DataOnLastCopy,
    Code::DataUnderReplicated,
    Code::ClassUnwritable,
    Code::ClassDegraded,
    Code::GatewayIsolated,
    Code::KeyNotShared,
    Code::MetadataMirrorDegraded,
    Code::MetadataMirrorUnreachable,
    Code::MetadataUnconfirmed,
    Code::VendorBackupDegraded,
];

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let disks = disks::list(inputs.leadership, inputs.rows, inputs.vendors, inputs.machines)?;
    if disks.is_empty() {
        return Ok(());
    }
    let with_code = |code| -> BTreeSet<VendorId> {
        findings
            .iter()
            .filter(|it| it.is(code))
            .filter_map(|it| it.subject.vendor())
            .collect()
    };
    let (in_maintenance, unreachable) = (
        with_code(Code::VendorInMaintenance),
        with_code(Code::VendorUnreachable),
    );
    let has_unreadable_data = findings
        .iter()
        .any(|it| it.is(Code::DataUnreadable) || it.is(Code::DataLost));
    let (mut added, mut covered) = (Vec::new(), BTreeSet::new());
    for machine in disks.chunk_by(|a, b| a.status.machine == b.status.machine) {
        let is_down = is_down(inputs, machine);
        let (mut offline, mut addresses) = (Vec::<String>::new(), BTreeSet::new());
        let mut is_needed = false;
        for disk in machine {
            let status = &disk.status;
            let Some(row) = disk.row else {
                added.extend(unused(inputs, status).filter(|_| !disk.is_indexing));
                continue;
            };
            if in_maintenance.contains(&row.vendor) {
                continue;
            }
            if disk.is_booting || disk.is_indexing {
                covered.insert(row.vendor);
                added.push(starting(status, row));
            } else if status.state == DiskState::Offline && unreachable.contains(&row.vendor) {
                // The disks of a machine share one address, but any vendor can claim the machine's name.
                if !addresses.insert(&row.characteristics.address) {
                    covered.insert(row.vendor);
                }
            } else if is_down
                && !departure::is_forgotten(inputs.rows, row)?
                && matches!(
                    status.state,
                    DiskState::Offline | DiskState::Online | DiskState::Starting
                )
            {
                covered.insert(row.vendor);
                offline.push(names::argument(row.vendor, &row.name));
                is_needed = is_needed || rebuild_obstacle(inputs, row)?.is_some();
            } else if let Some(finding) = member(inputs, status, row, has_unreadable_data)? {
                covered.extend((finding.unhealthy || status.used_bytes == 0).then_some(row.vendor));
                added.push(finding);
            }
        }
        if let Some(first) = offline.first() {
            let forget = format!(
                "forget each, starting with {}",
                Advice::new(&["disk", "forget", first])
            );
            let remedy = match is_needed {
                true => "add new disks, because the remaining ones cannot take their data",
                false if has_unreadable_data => "`ullage admin fat lost` lists the affected objects",
                false => forget.as_str(),
            };
            added.push(Finding::new(
                Code::MachineOffline,
                Subject::Cluster,
                format!("machine {} is offline with {}", machine[0].status.machine, count(offline.len(), "disk")),
                format!("Start its node, or check its log and its network. If the machine is broken, move its disks to another one. \
                 If they are lost too, {remedy}."),
            ));
        }
    }
    let by_vendor: BTreeMap<_, _> = disks
        .iter()
        .filter_map(|disk| Some((disk.row?.vendor, &disk.status)))
        .collect();
    findings.retain(|finding| {
        let disk = finding
            .subject
            .vendor()
            .and_then(|vendor| by_vendor.get_key_value(&vendor));
        !disk.is_some_and(|(vendor, status)| {
            (covered.contains(vendor) && finding.is_any(&FAULTS))
                || (status.is_draining
                    && (finding.is(Code::VendorDrained) || finding.is(Code::VendorLeaving)))
        })
    });
    if is_only_booting(inputs, &disks)? {
        findings.retain(|finding| !finding.is_any(&BOOT_CONSEQUENCES));
    }
    findings.append(&mut added);
    Ok(())
}

/// Whether disks are booting, and every other vendor that the store relies on is online.
fn is_only_booting(inputs: &Inputs<'_, impl Read>, disks: &[Disk<'_>]) -> Result<bool, StoreError> {
    let booting = disks.iter().filter(|disk| disk.is_booting);
    let booting: BTreeSet<VendorId> = booting.filter_map(|disk| disk.status.vendor).collect();
    if booting.is_empty() {
        return Ok(false);
    }
    for (row, _) in inputs.local_vendors() {
        if matches!(row.state, VendorState::Stale | VendorState::Dead)
            && !booting.contains(&row.vendor)
            && !query::vendor_plan(inputs.rows, row.vendor)?.declared_lost
        {
            return Ok(false);
        }
    }
    Ok(true)
}

fn starting(disk: &DiskStatus, row: &VendorRow) -> Finding {
    let predicate = match disk.state {
        DiskState::Missing => "is not mounted yet".to_owned(),
        _ if disk.cause.is_empty() => "is starting".to_owned(),
        _ => format!("is starting: {}", disk.cause),
    };
    Finding::new(
        Code::DiskStarting,
        Subject::Vendor(row.vendor, row.name.clone()),
        format!("disk {}:{} {predicate}", disk.machine, disk.path),
        "Wait, and keep the other disks online. Requests that need this disk get 503 until then.",
    )
}

/// The disks of a stopped machine become stale up to one heartbeat apart, which is at most half of `stale_ms`. A machine that
/// shuts down is offline as soon as the leader has approved that.
fn is_down(inputs: &Inputs<'_, impl Read>, machine: &[Disk<'_>]) -> bool {
    let now = inputs.metad.clock().now();
    let recent = Duration::from_millis(inputs.metad.config().stale_ms / 2);
    let shutdowns = &inputs.leadership.soft.shutdowns;
    let has_stopped = |row: &VendorRow| shutdowns.last_decision(row.vendor) == Some(ShutdownApproval::Now);
    let responds = |row: &VendorRow| {
        let contact = inputs.leadership.soft.last_contact(row.vendor);
        row.state == VendorState::Healthy
            && !has_stopped(row)
            && now < contact.map_or(inputs.leadership.since, |(at, allowance)| at + allowance) + recent
    };
    machine
        .iter()
        .any(|disk| disk.status.state == DiskState::Offline || disk.row.is_some_and(has_stopped))
        && !machine.iter().filter_map(|disk| disk.row).any(responds)
}

/// Returns the finding about a disk of the store.
fn member(
    inputs: &Inputs<'_, impl Read>,
    disk: &DiskStatus,
    row: &VendorRow,
    has_unreadable_data: bool,
) -> Result<Option<Finding>, StoreError> {
    let advice = |verb| Advice::new(&["disk", verb, &names::argument(row.vendor, &row.name)]);
    let mut command = None;
    let left = format_bytes(disk.used_bytes);
    let is_empty = disk.used_bytes == 0;
    let is_drained = disk.is_draining
        && is_empty
        && !vendor_backup::is_holder(inputs.rows, row.vendor)?
        && !inputs.leadership.may_hold_quarantined(inputs.rows, row)?;
    let is_replaced = disk.state == DiskState::Replaced;
    let is_retired = is_replaced || departure::is_forgotten(inputs.rows, row)?;
    let fate = if is_replaced { "replaced" } else { "declared lost" };
    let (code, predicate, next_step) = match disk.state {
        _ if is_retired && is_empty && disks::may_hold_unlisted(inputs.leadership, inputs.rows, row)? => (
            Code::DiskDraining,
            format!("was {fate} and rebuilt, but the old disk may hold data that the restored metadata does not list"),
            "It is removed when you complete the restore with `ullage admin vendor delete-quarantined --yes`.".to_owned(),
        ),
        _ if is_replaced || (is_retired && !is_empty) => (
            Code::DiskRebuilding,
            format!("was {fate}, and {left} remain to be rebuilt"),
            match rebuild_obstacle(inputs, row)? {
                Some(obstacle) => format!("The rebuild cannot finish, because {obstacle}. Add a disk, or mount the old one again. Do not erase it."),
                None if has_unreadable_data => "Some data is unreadable, so the rebuild may be unable to finish. Mount the old disk again if you can, and do not erase it. `ullage admin fat lost` lists the affected objects.".to_owned(),
                None => "No action is needed. Keep the other disks online, and do not erase the old disk until this finding has cleared.".to_owned(),
            },
        ),
        state if state == DiskState::Draining || is_drained || is_retired => (
            Code::DiskDraining,
            format!("is being drained, with {left} left"),
            match (rebuild_obstacle(inputs, row)?, departure::get(inputs.rows, row.vendor)?) {
                (Some(obstacle), _) => format!("The drain cannot finish, because {obstacle}. Run {} to keep the disk, or add another.", command.insert(advice("cancel"))),
                (None, Some(_)) => format!("It is removed when it is empty. {} keeps it.", advice("cancel")),
                (None, None) => format!("Run {} to have it removed when it is empty.", command.insert(advice("drain"))),
            },
        ),
        DiskState::Online => return Ok(None),
        DiskState::Starting if row.state == VendorState::Healthy && !is_overdue(inputs, disk) => {
            // The store does not rely on a new disk yet.
            return Ok((!row.devices.is_empty()).then(|| starting(disk, row)));
        }
        DiskState::Starting => {
            let (predicate, check) = describe_fault(disk);
            (Code::DiskFailed, predicate, check)
        }
        state => {
            let (predicate, check) = describe_fault(disk);
            let verb = if state == DiskState::ReadOnly { "drain" } else { "forget" };
            let rebuild = match query::vendor_plan(inputs.rows, row.vendor)?.declared_lost {
                true if is_empty => " Its data has been rebuilt on the other disks.",
                _ => "",
            };
            let alternative = match rebuild_obstacle(inputs, row)? {
                _ if has_unreadable_data && !is_empty => "Do not erase it, because it may hold data that is unreadable now. `ullage admin fat lost` lists the affected objects.".to_owned(),
                Some(obstacle) => {
                    let offer = super::layout::narrower(inputs)?.map(|(narrow, effect)| {
                        format!(" To continue on the remaining disks instead, run {}. {effect}", command.insert(narrow))
                    });
                    format!("Until then its data cannot be rebuilt, because {obstacle}.{}", offer.unwrap_or_default())
                }
                None => format!("To remove it without a replacement, run {}.{rebuild}", command.insert(advice(verb))),
            };
            let next_step = format!("{check} Keep the other disks online. If the disk is broken, mount a new one at its path. {alternative}");
            (Code::DiskFailed, predicate, next_step)
        }
    };
    let cause = format!("disk {}:{} {predicate}", disk.machine, disk.path);
    let subject = Subject::Vendor(row.vendor, row.name.clone());
    Ok(Some(
        Finding::new(code, subject, cause, next_step).with_command(command),
    ))
}

fn rebuild_obstacle(inputs: &Inputs<'_, impl Read>, row: &VendorRow) -> Result<Option<Obstacle>, StoreError> {
    let plans = query::vendor_plans(inputs.rows)?.into_iter().collect();
    let (classes, trust) = (query::classes(inputs.rows)?, query::trust_rules(inputs.rows)?);
    Ok(rebuild_check::obstacle(
        row.vendor,
        inputs.vendors,
        &plans,
        &classes,
        &trust,
    ))
}

/// Returns the finding about a path on which the store has no data.
fn unused(inputs: &Inputs<'_, impl Read>, disk: &DiskStatus) -> Option<Finding> {
    let (mut predicate, check) = describe_fault(disk);
    match disk.state {
        DiskState::Removed | DiskState::Draining => return None,
        DiskState::Starting if !is_overdue(inputs, disk) => return None,
        DiskState::Starting => {
            predicate += &format!(" (for more than {})", duration(START_TIMEOUT.as_secs()))
        }
        _ => {}
    }
    Some(Finding::new(
        Code::DiskUnused,
        Subject::Cluster,
        format!(
            "disk {}:{} is not in use, because it {predicate}",
            disk.machine, disk.path
        ),
        format!("{check} If the path is not needed, remove it from `--disk`."),
    ))
}

fn is_overdue(inputs: &Inputs<'_, impl Read>, disk: &DiskStatus) -> bool {
    let machines = &inputs.leadership.soft.machines;
    machines.starting_for(&disk.machine, &disk.path, inputs.metad.clock().now()) >= START_TIMEOUT
}

/// Returns the predicate of the cause, and what to check. The node's own advice follows the first sentence of its report, and
/// takes precedence.
fn describe_fault(disk: &DiskStatus) -> (String, String) {
    let (predicate, check) = match disk.state {
        DiskState::Starting => ("is still starting", "Check the kernel log and the node's log"),
        DiskState::Missing => ("is missing", "Mount the disk"),
        DiskState::Empty => (
            "is empty",
            "Mount the disk, or run `ullage admin disk init PATH` to use the path as it is",
        ),
        DiskState::Hung => (
            "does not respond",
            "Check the kernel log, the cable and the controller",
        ),
        DiskState::ReadOnly => (
            "accepts no writes",
            "Check the kernel log and the disk's free space",
        ),
        DiskState::Failed => ("has failed", "Check the kernel log and the node's log"),
        _ => (
            "is offline",
            "Check that the disk is mounted at a `--disk` path, and read the node's log",
        ),
    };
    let check = check.replace("PATH", &shell::word(&disk.path));
    let (cause, check) = disk.cause.split_once(". ").unwrap_or((&disk.cause, &check));
    let separator = if cause.is_empty() { "" } else { ": " };
    (
        format!("{predicate}{separator}{cause}"),
        format!("On {}: {}.", disk.machine, check.trim_end_matches('.')),
    )
}
