//! Computes the capacity of a device and how much of it is free.
//!
//! The capacity is the smaller of the configured capacity and the sum of what the device stores and what its
//! file system can still hold. Other files on the file system therefore lower the capacity, and never count
//! as used space. Backups of the metadata do the same, once they exceed their allowance.

use crate::storage::device::{Fault, Space, backup_allowance};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use ullage_model::fair_share;
use ullage_model::ids::DeviceId;
use ullage_model::limits::{DEVICE_BYTES_MAX, RESERVED_SEGMENTS};
use ullage_protocol::disks::DeviceDisk;

/// One in this many bytes of a device is not offered for records, because the index needs space too.
const INDEX_SHARE: u64 = 64;

/// The space of one device, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SpaceUsage {
    /// The space that the device offers for records.
    pub(crate) capacity: u64,
    /// The space that is still available for new records.
    pub(crate) free: u64,
    /// The space that is still available for backup files.
    pub(crate) backup_free: u64,
    /// See [`DeviceDisk::available`].
    available: u64,
    /// See [`DeviceDisk::constrained`].
    constrained: bool,
}

impl SpaceUsage {
    /// Returns the report for the leader about the file system of `device`.
    pub(crate) fn disk(self, device: DeviceId, space: &Space) -> DeviceDisk {
        DeviceDisk {
            device,
            file_system: space.owner.file_system,
            file_system_free: space.file_system_free,
            keep_free: space.owner.keep_free,
            available: self.available,
            constrained: self.constrained,
            offloading: space.owner.offloading,
        }
    }
}

/// Computes the space of a device that holds `live` bytes of records. `all` includes `space` itself.
pub(crate) fn space_usage<'a>(
    space: &Space,
    all: impl Iterator<Item = &'a Space> + Clone,
    segment_bytes: u64,
    live: u64,
) -> SpaceUsage {
    let headroom = RESERVED_SEGMENTS * segment_bytes;
    let own = own_capacity(space, all.clone());
    let offered = own
        .saturating_sub(headroom)
        .saturating_sub(own / INDEX_SHARE)
        .min(DEVICE_BYTES_MAX);
    let unused = offered.saturating_sub(live);
    let backup_by_capacity = (unused + backup_allowance(own)).saturating_sub(space.backup_bytes);
    let by_capacity = unused.min(backup_by_capacity);
    let accepts_data = |it: &Space| it.fault.is_none() && !it.owner.offloading;
    // Garbage and preallocated bytes can be reclaimed when needed, so they count as free too.
    let reclaimable = space.allocated.saturating_sub(live);
    let usable = |blocks: u64| match accepts_data(space) {
        true => blocks.saturating_add(reclaimable).saturating_sub(headroom),
        false => 0,
    };
    let unallocated = space.file_system_free.saturating_sub(space.owner.keep_free);
    let sharers = all
        .clone()
        .filter(|it| it.share == space.share && accepts_data(it));
    let demands = sharers.map(|it| own_capacity(it, all.clone()).saturating_sub(it.allocated));
    let free = by_capacity.min(usable(unallocated.min(fair_share::limit(unallocated, demands))));
    // Backups may borrow part of the headroom, because chunks can fill a shared file system up to it.
    let backup_by_file_system =
        unallocated.saturating_sub((headroom - segment_bytes / 2).saturating_sub(reclaimable));
    SpaceUsage {
        capacity: offered - (unused - free),
        backup_free: if space.owner.offloading {
            0
        } else {
            backup_by_capacity.min(backup_by_file_system)
        },
        free,
        available: usable(unallocated),
        constrained: free < by_capacity || space.owner.offloading,
    }
}

/// Returns the device that keeps the unused part of the `reserved` space for backups, and the size of that part. It is the
/// largest device rather than the emptiest, so that the reported capacities stay stable.
pub(crate) fn unused_backup_space(
    spaces: &BTreeMap<DeviceId, Space>,
    reserved: u64,
) -> Option<(DeviceId, u64)> {
    let usable = spaces
        .iter()
        .filter(|(_, it)| it.fault.is_none() && !it.owner.offloading);
    let stored: u64 = usable.clone().map(|(_, it)| it.backup_bytes).sum();
    let (device, _) = usable.max_by_key(|(device, it)| (it.capacity, Reverse(**device)))?;
    Some((*device, reserved.saturating_sub(stored)))
}

/// Returns `spaces` as they will be once backups fill the `reserved` space. Only reports use this, so raising it does
/// not reject chunks that already have a lease.
pub(crate) fn with_backup_space(
    mut spaces: BTreeMap<DeviceId, Space>,
    reserved: u64,
) -> BTreeMap<DeviceId, Space> {
    if let Some((device, unused)) = unused_backup_space(&spaces, reserved)
        && let Some(space) = spaces.get_mut(&device)
    {
        space.backup_bytes += unused;
        let share = space.share;
        for sharer in spaces.values_mut().filter(|it| it.share == share) {
            sharer.file_system_free = sharer.file_system_free.saturating_sub(unused);
        }
    }
    spaces
}

/// Returns a device's share of its file system, in bytes. Devices without a configured capacity split the
/// file system equally, after the configured capacities of the other devices on it are subtracted.
fn own_capacity<'a>(space: &Space, all: impl Iterator<Item = &'a Space>) -> u64 {
    if !space.uses_whole_file_system {
        return space.capacity;
    }
    let neighbours = all.filter(|it| it.share == space.share && !matches!(it.fault, Some(Fault::Gone(_))));
    let (mut sharing, mut configured) = (0, 0);
    for other in neighbours {
        match other.uses_whole_file_system {
            true => sharing += 1,
            false => configured += other.capacity,
        }
    }
    space.capacity.saturating_sub(configured) / sharing.max(1)
}

#[cfg(test)]
mod tests {
    use super::{Fault, Space, own_capacity, space_usage};
    use crate::storage::device::OwnerSpace;

    fn space(share: u64, uses_whole_file_system: bool, capacity: u64) -> Space {
        Space {
            capacity,
            uses_whole_file_system,
            file_system_free: 0,
            allocated: 0,
            backup_bytes: 0,
            share,
            owner: OwnerSpace::default(),
            fault: None,
        }
    }

    #[test]
    fn other_files_and_keep_free_reduce_capacity() {
        let mut device = Space {
            file_system_free: 500,
            allocated: 100,
            ..space(1, true, 6400)
        };
        let of = |all: &[Space]| {
            let usage = space_usage(&all[0], all.iter(), 10, 100);
            (usage.capacity, usage.free)
        };
        assert_eq!(of(&[device.clone()]), (580, 480));
        device.owner.keep_free = 200;
        assert_eq!(of(&[device.clone()]), (380, 280));
        assert_eq!(of(&[device.clone(), device.clone()]), (230, 130));
        assert_eq!(
            of(&[device.clone(), space(1, false, 50)]),
            (330, 230),
            "a small device takes only what it needs"
        );
        device.owner.offloading = true;
        assert_eq!(of(&[device]), (100, 0));
    }

    #[test]
    fn backups_fit_beside_chunks_but_not_into_keep_free() {
        let mut device = Space {
            file_system_free: 220,
            allocated: 100,
            ..space(1, true, 6400)
        };
        device.owner.keep_free = 200;
        let of = |device: &Space| {
            let usage = space_usage(device, std::iter::once(device), 10, 100);
            (usage.free, usage.backup_free)
        };
        assert_eq!(of(&device), (0, 5));
        device.allocated = 1000;
        device.file_system_free = 200;
        assert_eq!(of(&device).1, 0, "garbage is no space until it is compacted");
    }

    #[test]
    fn shared_file_system_is_counted_once() {
        let mut all = [
            space(1, true, 1000),
            space(1, true, 1000),
            space(1, false, 100),
            space(2, true, 700),
        ];
        let own = |all: &[Space]| -> Vec<u64> { all.iter().map(|it| own_capacity(it, all.iter())).collect() };
        assert_eq!(own(&all), [450, 450, 100, 700]);
        all[1].fault = Some(Fault::Gone(String::new()));
        assert_eq!(own(&all)[0], 900, "the other device is gone");
    }
}
