//! Determines when retained space is needed, and holds the requests of the writes, moves and backups that wait for it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::query;
use ullage_model::fat::rows::SpaceRow;
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::repair::VendorPressure;

/// The headroom takes the writes that arrive while a vendor erases copies, which is a matter of seconds.
const HEADROOM_BYTES_MAX: u64 = 16 << 30;
/// The headroom is at most 1/N of the capacity.
const HEADROOM_DIVISOR: u64 = 8;
/// The default of the vendors' `high_water_percent`, which they do not report.
const HIGH_WATER_PERCENT: u128 = 90;
/// Callers repeat their request while they wait. It counts once in this time, in which a vendor can receive its
/// deletion orders and acknowledge them.
const REQUEST_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug)]
struct Request {
    at: MonotonicTime,
    /// 0 once the background task has taken the request.
    bytes: u64,
}

/// At most one request for each vendor.
#[derive(Debug, Default)]
pub(crate) struct ReclaimRequests(Mutex<BTreeMap<VendorId, Request>>);

impl ReclaimRequests {
    /// Requests that the oldest `bytes` of the retained copies on `vendor` be erased.
    pub(crate) fn request(&self, vendor: VendorId, bytes: u64, now: MonotonicTime) {
        self.0.lock().entry(vendor).or_insert(Request { at: now, bytes });
    }

    /// Returns the bytes that have been requested since the last call.
    pub(crate) fn take(&self, now: MonotonicTime) -> BTreeMap<VendorId, u64> {
        let mut taken = BTreeMap::new();
        self.0.lock().retain(|vendor, request| {
            taken.insert(*vendor, std::mem::take(&mut request.bytes));
            now.since(request.at) < REQUEST_INTERVAL
        });
        taken
    }
}

/// Returns the bytes that are kept writable by reclaiming ahead of need.
pub(crate) fn headroom(space: &SpaceRow) -> u64 {
    (space.capacity / HEADROOM_DIVISOR).min(HEADROOM_BYTES_MAX)
}

/// Drops the offload request of a vendor that only deleted data has filled. That data is being erased, or counts as free.
pub(crate) fn drop_needless_offload(rows: &dyn Read, heartbeat: &mut Heartbeat) -> Result<(), StoreError> {
    let is_full = heartbeat
        .offload
        .as_ref()
        .is_some_and(|request| request.reason == VendorPressure::Full);
    let is_below_keep_free = heartbeat.disks.devices.iter().any(|disk| disk.offloading);
    if is_full && !is_below_keep_free && is_filled_by_deleted(&query::spaces(rows, heartbeat.vendor)?) {
        heartbeat.offload = None;
    }
    Ok(())
}

fn is_filled_by_deleted(spaces: &[(String, SpaceRow)]) -> bool {
    let exceeds_mark = |bytes: u64, space: &SpaceRow| {
        u128::from(bytes) * 100 > u128::from(space.capacity) * HIGH_WATER_PERCENT
    };
    // Offloading itself causes deletions, so those count only if they have filled the vendor.
    let has_deleted =
        |space: &SpaceRow| space.retained > 0 || exceeds_mark(space.used + space.deleting, space);
    spaces.iter().any(|(_, space)| has_deleted(space))
        && !spaces.iter().any(|(_, space)| exceeds_mark(space.used, space))
}

#[cfg(test)]
mod tests {
    use super::{SpaceRow, headroom, is_filled_by_deleted};

    #[test]
    fn large_delete_on_a_nearly_full_disk_causes_neither_reclaiming_nor_offloading() {
        let disk = |used: u64, retained: u64| SpaceRow {
            capacity: 20 << 40,
            used: used << 40,
            retained: retained << 40,
            ..SpaceRow::default()
        };
        assert!(disk(4, 15).writable() > headroom(&disk(4, 15)));
        assert!(disk(5, 15).writable() < headroom(&disk(5, 15)));
        let is_ignored = |space| is_filled_by_deleted(&[("hdd".to_owned(), space)]);
        assert!(is_ignored(disk(4, 15)));
        let erasing = |used, deleting| SpaceRow {
            deleting,
            ..disk(used, 0)
        };
        assert!(is_ignored(erasing(4, 15 << 40)));
        assert!(!is_ignored(erasing(10, 1 << 20)));
        assert!(!is_ignored(disk(19, 1)));
        assert!(!is_ignored(disk(10, 0)), "the owner may have set a lower mark");
    }
}
