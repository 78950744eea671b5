//! Joins the vendors that are disks with the nodes' reports on their paths. `disk list`, the findings, the metrics and the
//! replacement of disks all use this one view.
//!
//! Either side can be absent: a machine that is down sends no report, and a path that never worked has no vendor. A path can also
//! have two vendors, the old disk and its replacement. A disk that a restore has written off is left out, as if it had been removed.

use super::leadership::Leadership;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use ullage_metad_health::describe_indexing;
pub(crate) use ullage_metad_health::{facts::Disk, noun};
use ullage_model::fat::query::{self, VendorWithSpace};
use ullage_model::fat::rows::{DeviceState, DiskLocation, VendorRow, VendorState};
use ullage_model::fat::{departure, replacement, written_off};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::machine::{DiskState, DiskStatus, Indexing, MachineReport, PathReport, PathState};

/// Returns all disks and paths, sorted by machine and path.
pub(crate) fn list<'a>(
    leadership: &Leadership,
    rows: &dyn Read,
    vendors: &'a [VendorWithSpace],
    machines: &[Arc<MachineReport>],
) -> Result<Vec<Disk<'a>>, StoreError> {
    let mut paths = BTreeMap::new();
    for report in machines {
        let machine = &report.machine;
        paths.extend(report.disks.iter().map(|disk| {
            (
                DiskLocation {
                    machine,
                    path: &disk.path,
                },
                disk,
            )
        }));
    }
    let is_present = |path: &&&PathReport| matches!(path.state, PathState::Starting | PathState::Running);
    let present: BTreeSet<VendorId> = paths
        .values()
        .filter(is_present)
        .filter_map(|path| path.vendor)
        .collect();
    // A disk that has moved is indexed at another path than the one in its row.
    let indexing: BTreeMap<VendorId, Indexing> = paths
        .values()
        .filter_map(|path| path.indexing.map(|indexing| (indexing.vendor, indexing)))
        .collect();
    let mut unclaimed = paths.clone();
    let written_off = written_off::disks(rows)?;
    let mut disks = Vec::new();
    for (row, spaces) in vendors {
        let Some(location) = row
            .characteristics
            .disk()
            .filter(|_| row.state != VendorState::Revoked && !written_off.contains(&row.vendor))
        else {
            continue;
        };
        let path = paths.get(&location).copied();
        // A node that has lost `--data` does not know which vendor ran on a path.
        let own = path.filter(|path| path.vendor.is_none_or(|vendor| vendor == row.vendor));
        let own = own.and_then(|_| unclaimed.remove(&location));
        let is_draining = query::vendor_plan(rows, row.vendor)?.drain.is_some();
        let mut status = DiskStatus {
            vendor: Some(row.vendor),
            name: row.name.clone(),
            is_draining,
            capacity_bytes: spaces.iter().map(|(_, space)| space.capacity).sum(),
            used_bytes: spaces
                .iter()
                .map(|(_, space)| if is_draining { space.stored() } else { space.used })
                .sum(),
            scrubbed_ago_s: leadership
                .soft
                .vendor(row.vendor)
                .and_then(|report| report.scrub.finished_ago_s),
            ..of_path(location, own)
        };
        let is_displaced = own.is_none() && path.is_some_and(|path| path.state == PathState::Running);
        // If the disk is running, it is a clone that is being indexed.
        let indexing = indexing
            .get(&row.vendor)
            .filter(|_| own.is_none_or(|path| path.state != PathState::Running));
        if let Some(indexing) = indexing {
            status.state = DiskState::Starting;
            status.cause = describe_indexing(indexing);
        } else if is_displaced && !present.contains(&row.vendor) && replacement::is_marked(rows, row.vendor)?
        {
            status.state = DiskState::Replaced;
        } else if status.state == DiskState::Removed {
            // Only the FAT can show that the store no longer needs a disk.
            status.state = DiskState::Missing;
        } else if own.is_none_or(|path| path.state == PathState::Running) {
            status.state = of_vendor(row, status.is_draining);
            status.cause = match status.state {
                DiskState::Offline if is_displaced => "another disk is at its path".to_owned(),
                DiskState::Offline => String::new(),
                _ => leadership
                    .soft
                    .faults(row.vendor)
                    .devices
                    .pop()
                    .map(|fault| fault.cause)
                    .unwrap_or_default(),
            };
        }
        if departure::is_forgotten(rows, row)? {
            "it is removed once the store no longer needs its data".clone_into(&mut status.cause);
        }
        // A node that keeps restarting must not hide a dead disk for ever.
        let is_booting = own.is_some_and(|path| path.is_booting)
            && matches!(
                status.state,
                DiskState::Missing | DiskState::Starting | DiskState::Offline
            )
            && !query::vendor_plan(rows, row.vendor)?.declared_lost;
        disks.push(Disk {
            status,
            row: Some(row),
            is_booting,
            is_indexing: indexing.is_some(),
        });
    }
    for (location, path) in unclaimed {
        let mut status = of_path(location, Some(path));
        let last = path
            .vendor
            .map(|vendor| query::vendor(rows, vendor))
            .transpose()?
            .flatten();
        if let Some(row) =
            last.filter(|row| row.state == VendorState::Revoked && path.state != PathState::Starting)
        {
            // The disk cannot be unmounted until its node has closed it.
            status.is_draining = path.state == PathState::Running;
            status.state = if status.is_draining {
                DiskState::Draining
            } else {
                DiskState::Removed
            };
            status.vendor = Some(row.vendor);
            status.name = row.name;
        }
        disks.push(Disk {
            status,
            row: None,
            is_booting: false,
            is_indexing: path.indexing.is_some(),
        });
    }
    disks.sort_by(|a, b| (&a.status.machine, &a.status.path).cmp(&(&b.status.machine, &b.status.path)));
    Ok(disks)
}

fn of_path(location: DiskLocation<'_>, path: Option<&PathReport>) -> DiskStatus {
    DiskStatus {
        machine: location.machine.to_owned(),
        path: location.path.to_owned(),
        state: path.map_or(DiskState::Offline, |path| match path.state {
            // Only the vendor's row can show that a running disk is in service.
            PathState::Starting | PathState::Running => DiskState::Starting,
            PathState::Missing => DiskState::Missing,
            PathState::Empty => DiskState::Empty,
            PathState::Hung => DiskState::Hung,
            PathState::Failed => DiskState::Failed,
            PathState::Removed => DiskState::Removed,
        }),
        cause: match path {
            // The node's advice includes `disk init`, which would fill the file system below the mount point.
            Some(path) if path.is_booting && path.state == PathState::Missing => {
                "it is not mounted yet, and its node has just started".to_owned()
            }
            _ => path.map(|path| path.cause.clone()).unwrap_or_default(),
        },
        errors: path.map(|path| path.errors),
        ..DiskStatus::default()
    }
}

fn of_vendor(row: &VendorRow, is_draining: bool) -> DiskState {
    match row.devices.iter().map(|device| device.state).max() {
        _ if row.state != VendorState::Healthy => DiskState::Offline,
        None => DiskState::Starting,
        Some(DeviceState::Gone) => DiskState::Failed,
        Some(DeviceState::ReadOnly) => DiskState::ReadOnly,
        Some(DeviceState::Healthy) if is_draining => DiskState::Draining,
        Some(DeviceState::Healthy) => DiskState::Online,
    }
}

/// Whether an offline disk may hold copies that the FAT does not list, because the metadata was restored.
pub(crate) fn may_hold_unlisted(
    leadership: &Leadership,
    rows: &dyn Read,
    row: &VendorRow,
) -> Result<bool, StoreError> {
    Ok(leadership.may_hold_quarantined(rows, row)? || leadership.awaits_comparison(rows, row)?)
}
