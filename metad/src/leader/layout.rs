//! The disks for which the leader chooses a layout: in a new store, and after a restore onto other hardware.
//!
//! A path that is listed but does not work counts as a disk of typical size: a mistake at the first start then narrows writes only until
//! it is corrected. A disk that is slow to start therefore never lowers the layout.

use super::leadership::Leadership;
use crate::config::MetadConfig;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use ullage_metad_health::facts::Adaptation;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::cluster::STANDARD;
use ullage_model::fat::layout::{self, Disk, Layout};
use ullage_model::fat::rows::{ClassRow, DeviceState, VendorRow, VendorState};
use ullage_model::fat::{placement, query, written_off};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::machine::{MachineReport, PathReport, PathState};

pub(crate) struct Hardware {
    pub(crate) reports: Vec<Arc<MachineReport>>,
    /// A vendor has no devices here until it has sent a heartbeat.
    pub(crate) vendors: Vec<VendorRow>,
    unknown_sizes: BTreeSet<VendorId>,
}

impl Hardware {
    pub(crate) fn read(
        leadership: &Leadership,
        rows: &dyn Read,
        now: MonotonicTime,
    ) -> Result<Self, StoreError> {
        let (soft, written_off) = (&leadership.soft, written_off::disks(rows)?);
        let mut vendors = query::vendor_rows(rows, query::Kinds::Own)?;
        vendors.retain(|row| row.state != VendorState::Revoked && !written_off.contains(&row.vendor));
        let mut unknown_sizes = BTreeSet::new();
        for row in &mut vendors {
            match soft.last_heartbeat(row.vendor) {
                None => row.devices.clear(),
                // Vendors on one file system get equal shares only after some heartbeats, so their sizes are unknown.
                Some(report) if soft.space.sharing_full_file_systems(&report.disks).len() > 1 => {
                    unknown_sizes.insert(row.vendor);
                }
                Some(_) => {}
            }
        }
        Ok(Self {
            reports: soft.machines.current(now),
            vendors,
            unknown_sizes,
        })
    }

    /// Describes a disk that has yet to start.
    pub(crate) fn starting_disk(&self) -> Option<String> {
        let is_starting = |path: &&PathReport| match path.state {
            PathState::Starting => true,
            PathState::Running => self.vendor_of(path).is_none_or(|row| row.devices.is_empty()),
            _ => false,
        };
        self.reports.iter().find_map(|report| {
            let path = report.disks.iter().find(is_starting)?;
            Some(format!("disk {}:{}", report.machine, path.path))
        })
    }

    pub(crate) fn expected_disks(&self) -> Vec<Disk<'_>> {
        // A working disk offers nothing if it is too small for its reserves.
        let capacity = |row: &VendorRow| {
            let is_working = row
                .devices
                .iter()
                .any(|device| device.state == DeviceState::Healthy);
            (is_working && !self.unknown_sizes.contains(&row.vendor))
                .then(|| row.devices.iter().map(|device| device.capacity).sum::<u64>())
        };
        let mut sizes: Vec<u64> = self
            .vendors
            .iter()
            .filter_map(capacity)
            .filter(|bytes| *bytes > 0)
            .collect();
        sizes.sort_unstable();
        // If no size is known, it only matters that all are equal.
        let typical = sizes.get(sizes.len() / 2).copied().unwrap_or(1 << 40);
        let size = |row: Option<&VendorRow>| row.and_then(capacity).unwrap_or(typical);
        let mut disks = Vec::new();
        for report in &self.reports {
            let zone = report
                .disks
                .iter()
                .find_map(|path| placement::zone(self.vendor_of(path)?));
            disks.extend(report.disks.iter().map(|path| Disk {
                machine: &report.machine,
                zone,
                bytes: size(self.vendor_of(path)),
            }));
        }
        for row in &self.vendors {
            let machine = match row.characteristics.disk() {
                Some(disk) if self.reports.iter().any(|report| report.machine == disk.machine) => continue,
                Some(disk) => disk.machine,
                None => &row.name,
            };
            disks.push(Disk {
                machine,
                zone: placement::zone(row),
                bytes: size(Some(row)),
            });
        }
        disks
    }

    fn vendor_of(&self, path: &PathReport) -> Option<&VendorRow> {
        self.vendors.iter().find(|row| Some(row.vendor) == path.vendor)
    }
}

/// Returns the next class to change if the restored default layout cannot be placed on the present disks. The classes with the same layout
/// come first, because the change of the default class ends the adaptation.
///
/// The leader cannot know which other machines are about to report. It always waits as long as for the vendors of a new term, and as long
/// as for an offline disk if it expects more.
pub(crate) fn adaptation(
    config: &MetadConfig,
    leadership: &Leadership,
    rows: &dyn Read,
    now: MonotonicTime,
) -> Result<Option<Adaptation>, StoreError> {
    let Some(restored) = written_off::restored_class(rows)? else {
        return Ok(None);
    };
    let hardware = Hardware::read(leadership, rows, now)?;
    let disks = hardware.expected_disks();
    // A disk that has enrolled counts even if its node was started without its path.
    let fits = |class: &ClassRow| {
        layout::fits(class, disks.iter().map(|disk| disk.zone))
            || layout::fits(class, hardware.vendors.iter().map(placement::zone))
    };
    if fits(&restored) {
        return Ok(None);
    }
    let mut classes = query::classes(rows)?;
    classes.retain(|class| Layout::of(class) == Layout::of(&restored) && !fits(class));
    classes.sort_by_key(|class| class.name == STANDARD);
    let changed = classes
        .iter()
        .find_map(|class| Some(layout::recommend(class, &disks)).filter(|new| new != class));
    let lacks_machines = hardware.reports.len() < written_off::get(rows)?.machines;
    let wait_ms = match lacks_machines || hardware.starting_disk().is_some() {
        true => config.lost_after_ms,
        false => config.dead_ms,
    };
    let due = leadership.since + Duration::from_millis(wait_ms);
    let time_left = (!disks.is_empty()).then(|| due.since(now));
    Ok(changed.map(|class| Adaptation { class, time_left }))
}
