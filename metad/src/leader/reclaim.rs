//! Requests to reclaim retained space, from the writes, moves and backups that are waiting for it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;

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
