//! Computes the capacity of a device and how much of it is free.
//!
//! The capacity is the smaller of the configured capacity and the sum of what the device stores and what its
//! file system can still hold. Other files on the file system therefore lower the capacity, and never count
//! as used space.

use crate::storage::device::{Fault, Space};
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
    let by_capacity = offered.saturating_sub(live);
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
    SpaceUsage {
        capacity: offered - (by_capacity - free),
        free,
        available: usable(unallocated),
        constrained: free < by_capacity || space.owner.offloading,
    }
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
