//! Keeps the capacities in the FAT close to the real capacity of the vendors' file systems.
//!
//! A vendor reports each device's capacity as its stored bytes plus the bytes that it can still store, so the
//! capacity falls when the owner's files grow. The leader lowers it further where several vendors share a
//! file system, and commits it when it has changed noticeably. Every reader of the FAT then works with real
//! figures: status, the metrics of followers, placement, repair, reservations and their limits, and what-if.
//!
//! The free space of a shared file system is the largest that any of its vendors reports, so a low report
//! shrinks only the vendor that sent it. Each vendor first gets the space that it has promised to leases and
//! reservations, and the rest is divided fairly.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fair_share;
use ullage_model::fat::rows::DeviceReport;
use ullage_model::fat::rows::SpaceRow;
use ullage_model::ids::{DeviceId, VendorId};
use ullage_protocol::disks::{DeviceDisk, DeviceSpace, DiskReport, FileSystemId, SpaceReport};

/// A capacity is committed again when it has changed by more than the device's free space divided by this
/// number.
const FREE_STEP: u64 = 64;
/// The change must also exceed this many bytes.
const STEP_BYTES_MIN: u64 = 1024 * 1024;

/// A vendor's use of one file system, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Claim {
    /// The file system's free space as this vendor sees it.
    available: u64,
    /// The sum of its devices' free space.
    free: u64,
    /// The part of `free` that is leased or reserved.
    promised: u64,
    at: MonotonicTime,
}

#[derive(Debug, Default)]
struct VendorSpaceState {
    devices: Vec<DeviceSpace>,
    file_systems: Vec<FileSystemId>,
    /// When a small change of its capacity was last committed.
    committed: Option<MonotonicTime>,
}

#[derive(Debug, Default)]
struct Inner {
    claims: BTreeMap<FileSystemId, BTreeMap<VendorId, Claim>>,
    vendors: BTreeMap<VendorId, VendorSpaceState>,
}

/// One heartbeat's figures, with the vendor's rows in the FAT.
pub(crate) struct SpaceHeartbeat<'a> {
    pub(crate) vendor: VendorId,
    pub(crate) devices: &'a [DeviceReport],
    pub(crate) disks: &'a DiskReport,
    pub(crate) space_rows: &'a [(String, SpaceRow)],
    /// The vendor is dead according to the FAT, so it gets no share of a shared file system.
    pub(crate) is_dead: bool,
}

/// The space that vendors have reported to this leader.
#[derive(Debug, Default)]
pub(crate) struct FreeSpace {
    inner: Mutex<Inner>,
}

impl FreeSpace {
    /// Records a heartbeat and returns its devices with their effective capacity and free space. A vendor
    /// that has sent no heartbeat for `dead` loses its share of a file system.
    pub(crate) fn record(
        &self,
        reported: &SpaceHeartbeat<'_>,
        now: MonotonicTime,
        dead: Duration,
    ) -> Vec<DeviceReport> {
        let mut devices = reported.devices.to_vec();
        let disks: BTreeMap<DeviceId, &DeviceDisk> = reported
            .disks
            .devices
            .iter()
            .map(|disk| (disk.device, disk))
            .collect();
        let mut groups: BTreeMap<FileSystemId, Vec<(&mut DeviceReport, u64)>> = BTreeMap::new();
        for device in devices.iter_mut().filter(|_| !reported.is_dead) {
            if let Some(disk) = disks.get(&device.device)
                && let Some(id) = disk.file_system
            {
                groups.entry(id).or_default().push((device, disk.available));
            }
        }
        let mut inner = self.inner.lock();
        let Inner { claims, vendors } = &mut *inner;
        let state = vendors.entry(reported.vendor).or_default();
        for id in std::mem::replace(&mut state.file_systems, groups.keys().copied().collect()) {
            if let Some(sharers) = claims.get_mut(&id) {
                sharers.remove(&reported.vendor);
                if sharers.is_empty() {
                    claims.remove(&id);
                }
            }
        }
        for (id, group) in groups {
            let own = claim(&group, reported.space_rows, now);
            let sharers = claims.entry(id).or_default();
            sharers.retain(|_, claim| now.since(claim.at) < dead);
            sharers.insert(reported.vendor, own);
            let limit = fair_share::limit(share(sharers, own), group.iter().map(|(device, _)| device.free));
            for (device, _) in group {
                let excess = device.free.saturating_sub(limit);
                device.free -= excess;
                device.capacity = device.capacity.saturating_sub(excess);
            }
        }
        let to_device_space = |device: &DeviceReport| DeviceSpace {
            device: device.device,
            capacity: device.capacity,
            free: device.free,
            file_system_free: disks.get(&device.device).map(|disk| disk.file_system_free),
            keep_free: disks.get(&device.device).map(|disk| disk.keep_free),
        };
        state.devices = devices.iter().map(to_device_space).collect();
        devices
    }

    /// Returns whether the capacities of `vendor` should be committed because they have drifted from
    /// `committed`. The threshold shrinks with the free space. Returns true at most once per `interval`,
    /// which limits the load on the Raft log.
    pub(crate) fn commit_is_due(
        &self,
        vendor: VendorId,
        committed: &[DeviceReport],
        (now, interval): (MonotonicTime, Duration),
    ) -> bool {
        let mut inner = self.inner.lock();
        let Some(state) = inner.vendors.get_mut(&vendor) else {
            return false;
        };
        let has_drifted = |new: &DeviceSpace| {
            let step = (new.free / FREE_STEP).max(STEP_BYTES_MIN);
            let old = committed.iter().find(|old| old.device == new.device);
            old.is_some_and(|old| {
                let drift = old.capacity.abs_diff(new.capacity);
                drift > step || drift > 0 && new.free == 0
            })
        };
        let is_due = state.committed.is_none_or(|at| now.since(at) >= interval)
            && state.devices.iter().any(has_drifted);
        if is_due {
            state.committed = Some(now);
        }
        is_due
    }

    /// Returns the vendors that could store a copy on one of the file systems that limit the devices in
    /// `disks`.
    pub(crate) fn sharing_full_file_systems(&self, disks: &DiskReport) -> BTreeSet<VendorId> {
        let inner = self.inner.lock();
        let full = disks.devices.iter().filter(|disk| disk.constrained);
        let sharers = full
            .filter_map(|disk| inner.claims.get(&disk.file_system?))
            .flatten();
        sharers
            .filter(|(_, claim)| claim.free > 0)
            .map(|(vendor, _)| *vendor)
            .collect()
    }

    /// Returns the figures from the last heartbeats.
    pub(crate) fn report(&self) -> SpaceReport {
        let inner = self.inner.lock();
        let vendors = inner.vendors.iter();
        SpaceReport {
            vendors: vendors
                .map(|(vendor, state)| (*vendor, state.devices.clone()))
                .collect(),
        }
    }
}

fn sum(values: impl Iterator<Item = u64>) -> u64 {
    values.fold(0, u64::saturating_add)
}

/// Computes the claim of one vendor's devices on one file system. Each device is paired with its
/// [`DeviceDisk::available`].
fn claim(group: &[(&mut DeviceReport, u64)], space_rows: &[(String, SpaceRow)], at: MonotonicTime) -> Claim {
    let free = sum(group.iter().map(|(device, _)| device.free));
    let here = space_rows
        .iter()
        .filter(|(class, _)| group.iter().any(|(device, _)| device.class == *class));
    Claim {
        available: group.iter().map(|(_, available)| *available).fold(free, u64::max),
        free,
        promised: sum(here.flat_map(|(_, row)| [row.leased, row.reserved])).min(free),
        at,
    }
}

/// Returns the share of a file system's free space for `own`, which is one of `sharers`.
fn share(sharers: &BTreeMap<VendorId, Claim>, own: Claim) -> u64 {
    let total = sharers.values().map(|claim| claim.available).max().unwrap_or(0);
    let promised = || sharers.values().map(|claim| claim.promised);
    let first = own.promised.min(fair_share::limit(total, promised()));
    let rest = total.saturating_sub(sum(promised()));
    let demands = sharers.values().map(|claim| claim.free - claim.promised);
    first + (own.free - own.promised).min(fair_share::limit(rest, demands))
}

#[cfg(test)]
mod tests {
    use super::{
        DeviceDisk, DeviceId, DeviceReport, DiskReport, Duration, FileSystemId, FreeSpace, SpaceHeartbeat,
        SpaceRow, VendorId,
    };
    use ullage_model::cluster_time::MonotonicTime;
    use ullage_model::fat::rows::DeviceState;

    const MIB: u64 = 1024 * 1024;
    const DEAD: Duration = Duration::from_secs(60);

    fn device(capacity: u64, free: u64) -> DeviceReport {
        DeviceReport {
            device: DeviceId(0),
            class: "ssd".to_owned(),
            capacity: capacity * MIB,
            free: free * MIB,
            state: DeviceState::Healthy,
        }
    }

    fn disk(boot: u128, free: u64) -> DeviceDisk {
        DeviceDisk {
            device: DeviceId(0),
            file_system: Some(FileSystemId { boot, device: 1 }),
            file_system_free: free * MIB,
            keep_free: 0,
            available: free * MIB,
            constrained: true,
            offloading: false,
        }
    }

    /// Sends a heartbeat for a vendor that stores 100 MiB, and returns its capacity and free space in MiB.
    fn heartbeat(
        space: &FreeSpace,
        (vendor, boot): (u64, u128),
        free: u64,
        reserved: u64,
        second: u64,
    ) -> (u64, u64) {
        let row = SpaceRow {
            reserved: reserved * MIB,
            ..SpaceRow::default()
        };
        let reported = SpaceHeartbeat {
            vendor: VendorId(vendor),
            devices: &[device(100 + free, free)],
            disks: &DiskReport {
                devices: vec![disk(boot, free)],
            },
            space_rows: &[("ssd".to_owned(), row)],
            is_dead: false,
        };
        let devices = space.record(&reported, MonotonicTime::from_secs(second), DEAD);
        (devices[0].capacity / MIB, devices[0].free / MIB)
    }

    #[test]
    fn vendors_on_one_file_system_divide_its_free_space() {
        let space = FreeSpace::default();
        assert_eq!(heartbeat(&space, (1, 7), 600, 0, 0), (700, 600));
        assert_eq!(heartbeat(&space, (2, 7), 600, 0, 0), (400, 300));
        assert_eq!(
            heartbeat(&space, (3, 8), 600, 0, 0),
            (700, 600),
            "another machine"
        );
        assert_eq!(
            heartbeat(&space, (1, 7), 600, 400, 1),
            (600, 500),
            "a reservation has priority"
        );
        assert_eq!(heartbeat(&space, (2, 7), 600, 0, 1), (200, 100));
        assert_eq!(
            heartbeat(&space, (2, 7), 600, 0, 61),
            (700, 600),
            "the other vendor is dead"
        );
    }

    #[test]
    fn offloading_excludes_only_vendors_with_space_on_the_full_file_system() {
        let space = FreeSpace::default();
        heartbeat(&space, (1, 7), 0, 0, 0);
        heartbeat(&space, (2, 7), 600, 0, 0);
        heartbeat(&space, (3, 8), 600, 0, 0);
        let mut disks = DiskReport {
            devices: vec![disk(7, 0)],
        };
        assert_eq!(space.sharing_full_file_systems(&disks), [VendorId(2)].into());
        disks.devices[0].constrained = false;
        assert!(space.sharing_full_file_systems(&disks).is_empty());
    }

    #[test]
    fn low_report_shrinks_no_other_vendor() {
        let space = FreeSpace::default();
        heartbeat(&space, (1, 7), 0, 0, 0);
        assert_eq!(heartbeat(&space, (2, 7), 600, 0, 0), (700, 600));
    }

    #[test]
    fn drift_is_committed_at_a_bounded_rate() {
        let space = FreeSpace::default();
        let is_due = |free, second| {
            heartbeat(&space, (1, 7), free, 0, second);
            let times = (MonotonicTime::from_secs(second), Duration::from_secs(2));
            space.commit_is_due(VendorId(1), &[device(740, 640)], times)
        };
        assert!(!is_due(635, 0), "the drift is too small");
        assert!(is_due(620, 1));
        assert!(!is_due(620, 2), "too soon");
        assert!(is_due(620, 3));
    }
}
