//! How much space a device offers, and how much of that is free.

use crate::device::{Fault, Space};
use ullage_model::limits::{DEVICE_BYTES_MAX, SEGMENTS_IN_HAND};

/// One in this many bytes of a device is not offered: the index needs space too.
const INDEX_SHARE: u64 = 64;

/// The space of one device, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Figures {
    /// What the device offers for records.
    pub(crate) capacity: u64,
    /// What new records may still take.
    pub(crate) free: u64,
}

/// The figures of a device that holds `live` bytes of records. `all` includes `space` itself.
pub(crate) fn figures<'a>(
    space: &Space,
    all: impl Iterator<Item = &'a Space> + Clone,
    segment_bytes: u64,
    live: u64,
) -> Figures {
    let in_hand = SEGMENTS_IN_HAND * segment_bytes;
    let own = own_capacity(space, all.clone());
    let capacity = own
        .saturating_sub(in_hand)
        .saturating_sub(own / INDEX_SHARE)
        .min(DEVICE_BYTES_MAX);
    let sharers = all.filter(|other| other.share == space.share && other.fault.is_none());
    // Garbage and preallocated bytes come back when they are needed, so they count as free too.
    let reclaimable = space.allocated.saturating_sub(live);
    let by_medium =
        (space.file_system_free / (sharers.count() as u64).max(1) + reclaimable).saturating_sub(in_hand);
    Figures {
        capacity,
        free: capacity.saturating_sub(live).min(by_medium),
    }
}

/// Bytes of its file system that are a device's own: what several devices have together counts once, and less what others
/// there were given in the settings.
fn own_capacity<'a>(space: &Space, all: impl Iterator<Item = &'a Space>) -> u64 {
    if !space.whole {
        return space.capacity;
    }
    let beside = all.filter(|it| it.share == space.share && !matches!(it.fault, Some(Fault::Gone(_))));
    let (mut together, mut given) = (0, 0);
    for other in beside {
        match other.whole {
            true => together += 1,
            false => given += other.capacity,
        }
    }
    space.capacity.saturating_sub(given) / together.max(1)
}

#[cfg(test)]
mod tests {
    use super::{Fault, Space, own_capacity};

    fn space(share: u64, whole: bool, capacity: u64) -> Space {
        Space {
            capacity,
            whole,
            file_system_free: 0,
            allocated: 0,
            share,
            fault: None,
        }
    }

    #[test]
    fn a_file_system_counts_once_however_many_devices_lie_there() {
        let mut all = [
            space(1, true, 1000),
            space(1, true, 1000),
            space(1, false, 100),
            space(2, true, 700),
        ];
        let own = |all: &[Space]| -> Vec<u64> { all.iter().map(|it| own_capacity(it, all.iter())).collect() };
        assert_eq!(own(&all), [450, 450, 100, 700]);
        all[1].fault = Some(Fault::Gone(String::new()));
        assert_eq!(own(&all)[0], 900, "the other one is gone");
    }
}
