//! Relates the findings of different checks to each other, so that one fault is shown as one message. [`RULES`] is the only place
//! where one finding hides, weakens or explains another.
//!
//! The checks of vendors treat a disk like any vendor. A finding about a disk hides theirs about the same fault, so a fault that the
//! check of disks does not recognise is still reported.
//!
//! Two findings may also coincide by chance, and a consequence is displayed without its advice. So a cause applies only if [`explains`]
//! finds that both concern the same vendor, class or machine. A cause that is itself a consequence passes on its own cause.
//! Lost data is never a consequence, and neither is a finding whose advice is the only way out, such as `metadata_mirror_unreachable`.

use crate::checks::backups::FRIEND_GRACE_MS;
use crate::checks::{disks, history};
use crate::facts::{Dispute, Facts, Vendor, is_of_standalone_store};
use crate::text;
use Rule::{Excuse, Explain, Hide, HideWhile};
use std::collections::BTreeSet;
use ullage_model::fat::capacity::full_chunk_rule;
use ullage_model::fat::rows::{ClassRow, VendorRow, VendorState};
use ullage_model::fat::trust::Limits;
use ullage_model::fat::{placement, query, vendor_backup};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::ids::VendorId;
use ullage_model::store::StoreError;
use ullage_protocol::machine::DiskState;

type Filter = fn(&Finding) -> bool;
type Vendors = Result<BTreeSet<VendorId>, StoreError>;
type Selection = fn(&Facts<'_>, &[Finding]) -> Vendors;

enum Rule {
    /// Removes the matching findings about the selected vendors.
    Hide(Filter, Selection),
    /// Removes the findings with these codes while the condition holds.
    HideWhile(&'static [Code], fn(&Facts<'_>) -> bool),
    /// Keeps the matching findings about the selected vendors from making the store unhealthy, and appends a note to their advice.
    Excuse(Filter, Selection, &'static str),
    /// Causes, and the findings that they can explain.
    Explain(&'static [Code], &'static [Code]),
}

/// The rules apply in this order, and a finding keeps its first cause. The rules that explain a code must precede those in which it is
/// a cause.
const RULES: &[Rule] = &[
    Excuse(|it| it.is_any(OUT_OF_SERVICE), dispensable, text::NO_DATA_AT_RISK),
    Hide(|it| it.is(Code::VendorOffline), friends_within_grace),
    // No client waits for a friend, but a newer backup at a friend's shows that the store has lost writes.
    Excuse(|it| !it.is(Code::RestoreMissedBackup), friends, ""),
    Hide(is_fault, disks_at_a_reported_address),
    Hide(is_fault, disks_with_own_finding),
    Hide(is_fault, |facts, _| disks::on_offline_machines(facts)),
    Hide(|it| it.is_any(DRAIN), draining_disks),
    // `disk_starting` keeps the store from being reported as healthy meanwhile.
    HideWhile(BOOT_CONSEQUENCES, is_only_booting),
    // `restore_in_progress` shows how new writes are protected meanwhile.
    HideWhile(LACK_OF_DISKS, history::awaits_disks),
    // The other findings would advise replacing the evidence.
    Hide(is_other_than_dispute, holders_of_another_history),
    Explain(&[Code::ReleaseTooOld], &[Code::VendorOffline, Code::VendorLost]),
    Explain(&[Code::OffSiteUnreachable], &[Code::OffSiteBehind]),
    Explain(&[Code::RestoreChecking], DATA),
    Explain(&[Code::RestoreChecking], &[Code::RepairBlocked]),
    Explain(&[Code::RestoreNeedsReview], &[Code::CopiesQuarantined]),
    Explain(&[Code::MachineOffline], &[Code::MetadataNodeOffline]),
    Explain(&[Code::NoGateway], &[Code::ConversionStalled]),
    Explain(FULL_DISKS, &[Code::SpaceLow, Code::MetadataMirrorDegraded]),
    Explain(FULL_DISKS, BACKUP),
    Explain(FULL, CLASS),
    Explain(OUTAGE, CLASS),
    Explain(OUTAGE, DATA),
    Explain(&[Code::RestoreInProgress], DATA),
    Explain(AWARE_OF_UNREADABLE_DATA, &[Code::DataUnreadable]),
    Explain(OUTAGE, BACKUP),
    Explain(OUTAGE, &[Code::MetadataUnconfirmed, Code::WitnessUnsaved]),
    Explain(ABSENT_DISK, &[Code::MetadataMirrorDegraded, Code::KeyNotShared]),
    Explain(CLASS, &[Code::RepairBlocked, Code::ConversionStalled]),
];

/// Storage is out of service. Faults precede planned work, because the first match becomes the cause.
const OUTAGE: &[Code] = &[
    Code::MachineOffline,
    Code::DiskFailed,
    Code::VendorLost,
    Code::VendorOffline,
    Code::VendorUnreachable,
    Code::DeviceFailed,
    Code::VendorAtTrafficLimit,
    Code::DiskRebuilding,
    Code::DiskStarting,
    Code::VendorInMaintenance,
];
const OUT_OF_SERVICE: &[Code] = &[
    Code::VendorOffline,
    Code::VendorLost,
    Code::VendorUnreachable,
    Code::VendorInMaintenance,
];
/// The advice of any other cause may be to remove the last copies of unreadable data.
const AWARE_OF_UNREADABLE_DATA: &[Code] = &[Code::MachineOffline, Code::DiskFailed, Code::DiskRebuilding];
const ABSENT_DISK: &[Code] = &[Code::DiskFailed, Code::DiskStarting];
const DRAIN: &[Code] = &[Code::VendorDrained, Code::VendorLeaving];
const FULL_DISKS: &[Code] = &[Code::DataDisksFull];
const FULL: &[Code] = &[Code::DataDisksFull, Code::DeviceBelowKeepFree, Code::SpaceLow];
const CLASS: &[Code] = &[Code::ClassUnwritable, Code::ClassDegraded];
const DATA: &[Code] = &[
    Code::DataOnLastCopy,
    Code::DataUnderReplicated,
    Code::PlacementScanRunning,
];
const BACKUP: &[Code] = &[
    Code::VendorBackupLagging,
    Code::VendorBackupDegraded,
    Code::VendorBackupFailing,
];
/// The findings that advise more disks or another layout.
const LACK_OF_DISKS: &[Code] = &[
    Code::ClassUnwritable,
    Code::ClassDegraded,
    Code::ConversionStalled,
    Code::RepairBlocked,
    Code::LayoutSaferAvailable,
    Code::LayoutSmallerAvailable,
];
/// The findings about the store that booting disks cause.
const BOOT_CONSEQUENCES: &[Code] = &[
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

pub(crate) fn relate(facts: &Facts<'_>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let is_about = |vendors: &BTreeSet<VendorId>, finding: &Finding| {
        finding.subject.vendor().is_some_and(|it| vendors.contains(&it))
    };
    for rule in RULES {
        match *rule {
            Hide(filter, select) => {
                let vendors = select(facts, findings)?;
                findings.retain(|it| !(is_about(&vendors, it) && filter(it)));
            }
            HideWhile(codes, holds) if holds(facts) => findings.retain(|it| !it.is_any(codes)),
            HideWhile(..) => {}
            Excuse(filter, select, note) => {
                let vendors = select(facts, findings)?;
                for finding in findings
                    .iter_mut()
                    .filter(|it| is_about(&vendors, it) && filter(it))
                {
                    finding.unhealthy = false;
                    finding.next_step += note;
                }
            }
            Explain(causes, consequences) => attribute(facts, findings, causes, consequences)?,
        }
    }
    Ok(())
}

fn is_fault(finding: &Finding) -> bool {
    finding.is_any(OUT_OF_SERVICE) || finding.is_any(&[Code::DeviceFailed, Code::DataUnderReplicated])
}

fn is_other_than_dispute(finding: &Finding) -> bool {
    matches!(finding.subject, Subject::Vendor(..)) && !finding.is(Code::MetadataHistoryDisputed)
}

fn select(facts: &Facts<'_>, filter: impl Fn(&Vendor<'_>) -> bool) -> Vendors {
    Ok(facts
        .admitted()
        .filter(|it| filter(it))
        .map(|it| it.row.vendor)
        .collect())
}

/// Selects the empty vendors that are out of service, unless new writes may be waiting for any of them.
fn dispensable(facts: &Facts<'_>, findings: &[Finding]) -> Vendors {
    let can_write = !findings.iter().any(|it| it.is_any(CLASS));
    select(facts, |it| {
        can_write && it.seen.is_dispensable && !is_of_standalone_store(it.row)
    })
}

fn friends(facts: &Facts<'_>, _: &[Finding]) -> Vendors {
    select(facts, |it| it.row.characteristics.is_off_site())
}

/// A friend may be offline for a weekend without a finding, unless the store may need its copies.
fn friends_within_grace(facts: &Facts<'_>, findings: &[Finding]) -> Vendors {
    let is_needed = findings
        .iter()
        .any(|it| it.is_any(&[Code::DataUnreadable, Code::RestoreChecking]));
    select(facts, |it| {
        let is_brief = it
            .plan
            .silent
            .is_none_or(|at| facts.now.since(at) < FRIEND_GRACE_MS);
        it.row.characteristics.is_off_site() && is_brief && !is_needed
    })
}

/// The disks of a machine share one address, so only the first is reported as unreachable. Any vendor can claim the machine's name,
/// however, so the addresses are compared too.
fn disks_at_a_reported_address(facts: &Facts<'_>, findings: &[Finding]) -> Vendors {
    let unreachable = findings.iter().filter(|it| it.is(Code::VendorUnreachable));
    let unreachable = BTreeSet::from_iter(unreachable.filter_map(|it| it.subject.vendor()));
    let mut reported = BTreeSet::new();
    let offline = facts
        .leader
        .disks
        .iter()
        .filter(|it| it.status.state == DiskState::Offline);
    let repeated = offline.filter_map(|disk| {
        let row = disk.row.filter(|row| unreachable.contains(&row.vendor))?;
        let is_first = reported.insert((&disk.status.machine, &row.characteristics.address));
        (!is_first).then_some(row.vendor)
    });
    Ok(repeated.collect())
}

/// The finding about a drain hides a fault only once the disk is empty.
fn disks_with_own_finding(facts: &Facts<'_>, findings: &[Finding]) -> Vendors {
    let is_empty = |vendor| {
        let mut disks = facts.leader.disks.iter();
        disks.any(|it| it.status.vendor == vendor && it.status.used_bytes == 0)
    };
    let own = findings.iter().filter(|it| {
        it.is_any(ABSENT_DISK)
            || it.is(Code::DiskRebuilding)
            || (it.is(Code::DiskDraining) && is_empty(it.subject.vendor()))
    });
    Ok(own.filter_map(|it| it.subject.vendor()).collect())
}

fn draining_disks(facts: &Facts<'_>, _: &[Finding]) -> Vendors {
    select(facts, |it| {
        it.row.characteristics.disk().is_some() && it.plan.drain.is_some()
    })
}

fn holders_of_another_history(facts: &Facts<'_>, _: &[Finding]) -> Vendors {
    let disputes = facts.leader.history.disputes.iter();
    let holders = disputes.filter(|(_, it)| matches!(it, Dispute::Fork | Dispute::LaterIncarnation));
    Ok(holders.map(|(vendor, _)| *vendor).collect())
}

/// Whether disks are booting, and every other vendor that the store relies on is online.
fn is_only_booting(facts: &Facts<'_>) -> bool {
    let booting = facts.leader.disks.iter().filter(|disk| disk.is_booting);
    let booting = BTreeSet::from_iter(booting.filter_map(|disk| disk.status.vendor));
    let mut offline = facts
        .local()
        .filter(|it| matches!(it.row.state, VendorState::Stale | VendorState::Dead));
    !booting.is_empty() && offline.all(|it| it.plan.declared_lost || booting.contains(&it.row.vendor))
}

fn attribute(
    facts: &Facts<'_>,
    findings: &mut [Finding],
    causes: &[Code],
    consequences: &[Code],
) -> Result<(), StoreError> {
    let is_restoring = findings.iter().any(|it| it.is(Code::RestoreChecking));
    let with_code = |code: Code| findings.iter().filter(move |it| it.is(code)).cloned();
    let causes = Vec::from_iter(causes.iter().copied().flat_map(with_code));
    for finding in findings.iter_mut().filter(|it| it.is_any(consequences)) {
        // The chunks that a restore has not found yet may have nothing to do with a failed disk.
        if is_restoring && finding.is(Code::DataUnreadable) {
            continue;
        }
        for cause in &causes {
            if finding.annotation.caused_by.is_none() && explains(facts, cause, finding)? {
                let root = cause.annotation.caused_by.as_ref().unwrap_or(&cause.code);
                finding.annotation.caused_by = Some(root.clone());
            }
        }
    }
    Ok(())
}

fn explains(facts: &Facts<'_>, cause: &Finding, finding: &Finding) -> Result<bool, StoreError> {
    let vendor = cause.subject.vendor();
    let subjects = vendor.map_or_else(|| facts.vendors.range(..), |it| facts.vendors.range(it..=it));
    let mut subjects = subjects.map(|(_, vendor)| vendor);
    Ok(match &finding.subject {
        // The store does not need this vendor.
        _ if !cause.unhealthy && cause.is_any(OUTAGE) => false,
        Subject::Vendor(own, _) | Subject::Device(own, ..) => vendor == Some(*own),
        Subject::Class(name) => match facts
            .leader
            .impaired
            .iter()
            .find(|(class, _)| class.name == *name)
        {
            Some((class, outlook)) => {
                outlook.left_out.unreliable == 0
                    && (outlook.left_out.full > 0) == cause.is_any(FULL)
                    && subjects.any(|it| is_installed(class, it.row))
                    && fits(facts, class)?
            }
            None => false,
        },
        Subject::MetadataNode(address) if finding.is(Code::MetadataNodeOffline) => {
            let host = |address: &str| address.rsplit_once(':').map(|(host, _)| host.to_owned());
            let mut disks = subjects
                .map(|it| &it.row.characteristics)
                .filter(|it| it.disk().is_some());
            // After a rollback, the node's own advice protects the lost writes that it may hold.
            facts.leader.history.rollback.is_none() && disks.any(|it| host(&it.address) == host(address))
        }
        _ if finding.is_any(BACKUP) => {
            let holders = vendor_backup::get(facts.rows)?.holders.chosen;
            subjects.any(|it| holders.contains(&it.row.vendor))
        }
        _ if finding.is_any(DATA) || finding.is(Code::DataUnreadable) => subjects.any(Vendor::holds_copies),
        _ => true,
    })
}

/// Whether `class` could use the vendor if it were in service and had free space.
fn is_installed(class: &ClassRow, row: &VendorRow) -> bool {
    let devices = row.devices.iter();
    let devices = devices.filter(|device| placement::allows_device_class(class, &device.class));
    row.state != VendorState::Revoked
        && placement::check_price_and_region(class, row).is_ok()
        && devices.count() >= class.pieces as usize
}

/// Whether `class` could be written as configured if all vendors were in service and had free space.
fn fits(facts: &Facts<'_>, class: &ClassRow) -> Result<bool, StoreError> {
    let trust = query::trust_rules(facts.rows)?;
    let installed = facts.admitted().filter(|it| is_installed(class, it.row));
    let sites = Vec::from_iter(installed.map(|it| trust.site(it.row)));
    let rule = full_chunk_rule(class);
    Ok(Limits::of(&rule).useful_copies(&sites, placement::required_zones(&rule)) >= rule.copies as usize)
}
