//! Attributes findings to their causes, so that one fault is shown as one message.
//!
//! [`RULES`] lists which codes can explain which. Two findings may also coincide by chance, and a consequence is displayed without its
//! advice. So a rule applies only if [`explains`] finds that they concern the same vendor, class or machine. A cause that is itself a
//! consequence passes on its own cause.
//!
//! Lost data is never a consequence, and neither is a finding whose advice is the only way out, such as `metadata_mirror_unreachable`.

use super::Inputs;
use ullage_model::fat::capacity::full_chunk_rule;
use ullage_model::fat::rows::{ClassRow, VendorRow, VendorState};
use ullage_model::fat::trust::Limits;
use ullage_model::fat::{choice, placement, query, vendor_backup};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};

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

/// Causes, and the findings that they can explain. The first rule that applies wins. The rules that explain a code must precede
/// those in which it is a cause.
const RULES: &[(&[Code], &[Code])] = &[
    (&[Code::RestoreChecking], DATA),
    (&[Code::RestoreChecking], &[Code::RepairBlocked]),
    (&[Code::RestoreNeedsReview], &[Code::CopiesQuarantined]),
    (&[Code::MachineOffline], &[Code::MetadataNodeOffline]),
    (&[Code::NoGateway], &[Code::ConversionStalled]),
    (
        &[Code::DataDisksFull],
        &[Code::SpaceLow, Code::MetadataMirrorDegraded],
    ),
    (&[Code::DataDisksFull], BACKUP),
    (FULL, CLASS),
    (OUTAGE, CLASS),
    (OUTAGE, DATA),
    // Only the advice of these causes takes unreadable data into account. Others may advise removing its last copies.
    (
        &[Code::MachineOffline, Code::DiskFailed, Code::DiskRebuilding],
        &[Code::DataUnreadable],
    ),
    (OUTAGE, BACKUP),
    (OUTAGE, &[Code::MetadataUnconfirmed, Code::WitnessUnsaved]),
    (
        &[Code::DiskFailed, Code::DiskStarting],
        &[Code::MetadataMirrorDegraded, Code::KeyNotShared],
    ),
    (CLASS, &[Code::RepairBlocked, Code::ConversionStalled]),
];

pub(super) fn attribute(inputs: &Inputs<'_, impl Read>, findings: &mut [Finding]) -> Result<(), StoreError> {
    for (causes, consequences) in RULES {
        for index in 0..findings.len() {
            let finding = &findings[index];
            if finding.annotation.caused_by.is_none() && finding.is_any(consequences) {
                findings[index].annotation.caused_by = find_cause(inputs, findings, causes, finding)?;
            }
        }
    }
    Ok(())
}

fn find_cause(
    inputs: &Inputs<'_, impl Read>,
    findings: &[Finding],
    causes: &[Code],
    finding: &Finding,
) -> Result<Option<String>, StoreError> {
    // The chunks that a restore has not found yet may have nothing to do with a failed disk.
    if finding.is(Code::DataUnreadable) && findings.iter().any(|it| it.is(Code::RestoreChecking)) {
        return Ok(None);
    }
    for code in causes {
        for cause in findings.iter().filter(|it| it.is(*code)) {
            if explains(inputs, cause, finding)? {
                return Ok(cause.annotation.caused_by.clone().or(Some(cause.code.clone())));
            }
        }
    }
    Ok(None)
}

fn explains(inputs: &Inputs<'_, impl Read>, cause: &Finding, finding: &Finding) -> Result<bool, StoreError> {
    let vendor = cause.subject.vendor();
    let is_subject = |row: &VendorRow| vendor.is_none_or(|vendor| vendor == row.vendor);
    let mut subjects = inputs.vendors.iter().filter(|(row, _)| is_subject(row));
    Ok(match &finding.subject {
        // The store does not need this vendor.
        _ if cause.is_any(OUTAGE) && !cause.unhealthy => false,
        Subject::Vendor(own, _) | Subject::Device(own, ..) => vendor == Some(*own),
        Subject::Class(name) => match query::class(inputs.rows, name)? {
            Some(class) if subjects.any(|(row, _)| is_installed(&class, row)) => {
                let left_out =
                    choice::outlook(inputs.rows, &class, &|it| inputs.leadership.load_of(it))?.left_out;
                left_out.unreliable == 0 && (left_out.full > 0) == cause.is_any(FULL) && fits(inputs, &class)?
            }
            _ => false,
        },
        Subject::MetadataNode(address) if finding.is(Code::MetadataNodeOffline) => {
            // After a rollback, the node's own advice protects the lost writes that it may hold.
            inputs.metad.rollback()?.is_none()
                && subjects.any(|(row, _)| {
                    let host = |address: &str| address.rsplit_once(':').map(|(host, _)| host.to_owned());
                    row.characteristics.disk().is_some()
                        && host(&row.characteristics.address) == host(address)
                })
        }
        _ if finding.is_any(BACKUP) => {
            let holders = vendor_backup::get(inputs.rows)?.holders.chosen;
            subjects.any(|(row, _)| holders.contains(&row.vendor))
        }
        _ if finding.is_any(DATA) || finding.is(Code::DataUnreadable) => {
            subjects.any(|(_, spaces)| spaces.iter().any(|(_, space)| space.used > 0))
        }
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
fn fits(inputs: &Inputs<'_, impl Read>, class: &ClassRow) -> Result<bool, StoreError> {
    let trust = query::trust_rules(inputs.rows)?;
    let installed = inputs.vendors.iter().filter(|(row, _)| is_installed(class, row));
    let sites = Vec::from_iter(installed.map(|(row, _)| trust.site(row)));
    let rule = full_chunk_rule(class);
    Ok(Limits::of(&rule).useful_copies(&sites, placement::required_zones(&rule)) >= rule.copies as usize)
}
