//! Findings about the storage of an online vendor. The FAT has the state of each device, and the vendor's last
//! heartbeat adds the path and the cause.

use super::vendors::{device_title, is_of_standalone_store, vendor_finding};
use crate::leader::disks;
use crate::leader::leadership::Leadership;
use ullage_model::fat::rows::{DeviceReport, DeviceState, VendorRow, VendorState};
use ullage_model::fat::{names, query};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};
use ullage_protocol::device_faults::{DeviceFaultReport, WIPE_FAILURE};

/// Returns the number of copies on the offline devices of online vendors that the FAT still counts as good.
pub(crate) fn offline_copies(leadership: &Leadership, rows: &impl Read) -> Result<u64, StoreError> {
    let vendors = with_offline_copies(leadership, rows)?.into_iter();
    Ok(vendors.map(|(_, copies)| copies).fold(0, u64::saturating_add))
}

pub(super) fn with_offline_copies(
    leadership: &Leadership,
    rows: &impl Read,
) -> Result<Vec<(VendorRow, u64)>, StoreError> {
    let mut vendors = Vec::new();
    for (vendor, copies) in leadership.soft.offline_copies() {
        let online = query::vendor(rows, vendor)?
            .filter(|row| row.state == VendorState::Healthy && !row.characteristics.is_off_site());
        vendors.extend(online.map(|row| (row, copies)));
    }
    Ok(vendors)
}

pub(super) fn check(row: &VendorRow, faults: &DeviceFaultReport, findings: &mut Vec<Finding>) {
    findings.extend(
        row.devices
            .iter()
            .filter_map(|device| failed(row, device, faults)),
    );
    let mut add = |code, predicate: String, next_step: &str| {
        findings.push(vendor_finding(row, code, &predicate, next_step.to_owned()));
    };
    if faults.offline_copies > 0 {
        let noun = if faults.offline_copies == 1 {
            "copy"
        } else {
            "copies"
        };
        add(
            Code::DataUnderReplicated,
            format!(
                "has {} {noun} on offline or removed devices",
                faults.offline_copies
            ),
            &format!(
                "Bring the devices back, and take no other {} offline. Repair starts after the agent's \
                 `lost_after_s`, or when a device is removed from its settings.",
                disks::noun([row], &[])
            ),
        );
    }
    if let Some(error) = &faults.shortage {
        add(
            Code::VendorResourceShortage,
            format!("ran out of file descriptors or memory in the last minute: {error}"),
            "It recovers automatically. If this recurs, raise its limit on open files to 65536 (`LimitNOFILE` or \
             `ulimit -Hn`), or give it more memory.",
        );
    }
    if let Some(error) = &faults.index_damage {
        add(
            Code::VendorIndexDamaged,
            format!("has a damaged index: {error}"),
            "Check the disk of its `data` directory, and restart it. It then rebuilds the index from its devices.",
        );
    }
}

fn failed(row: &VendorRow, device: &DeviceReport, faults: &DeviceFaultReport) -> Option<Finding> {
    let fault = faults.devices.iter().find(|fault| fault.device == device.device);
    let state = match device.state {
        // Any other fault is one whose state has not been committed yet.
        DeviceState::Healthy if fault?.cause != WIPE_FAILURE => return None,
        DeviceState::Healthy => "cannot sign deletion receipts",
        DeviceState::ReadOnly => "accepts no writes",
        DeviceState::Gone => "is missing or unresponsive",
    };
    let machine = match row.characteristics.address.rsplit_once(':') {
        Some((host, _)) if !row.characteristics.is_outbound_only() => format!(" on {host}"),
        _ => String::new(),
    };
    let detail = fault.map_or_else(String::new, |fault| {
        format!(" ({}{machine}): {}", fault.path, fault.cause)
    });
    let subject = Subject::Device(row.vendor, row.name.clone(), device.device);
    let cause = format!("{} {state}{detail}", device_title(row, device.device));
    if device.state == DeviceState::Healthy {
        let (noun, name) = (disks::noun([row], &[]), names::argument(row.vendor, &row.name));
        let next_step = format!(
            "Check the disk and the kernel log. To end the waiting checkouts without its receipts, run `ullage admin {noun} drain \
             {name}`. That drain does not end, so take the {noun} out once `ullage admin {noun} list` shows no data on it. \
             See docs/runbooks/CopiesDamaged.md."
        );
        return Some(Finding::new(Code::DeviceDamaged, subject, cause, next_step));
    }
    let next_step = if is_of_standalone_store(row) {
        "Check the disk, its mount and the store's log. If the disk is lost, its copies are re-replicated to other \
         devices; to replace it, see docs/runbooks/VendorDead.md."
    } else {
        "Check the disk, its mount and the agent's log. To replace the device, configure an empty directory at \
         another path and send the agent SIGHUP."
    };
    Some(Finding::new(Code::DeviceFailed, subject, cause, next_step))
}
