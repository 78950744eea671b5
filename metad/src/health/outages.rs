//! Finds the vendors and devices that serve no reads, and what the leader's scan has found on them.

use crate::leader::leadership::Leadership;
use ullage_metad_health::facts::Scan;
use ullage_model::fat::offline::Offline;
use ullage_model::fat::query;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::store::{Read, StoreError};
use ullage_model::traffic::TrafficState;

pub(crate) fn scan(leadership: &Leadership, rows: &dyn Read) -> Result<Scan, StoreError> {
    let (offline, copies) = (unavailable(leadership, rows)?, offline_copies(leadership, rows)?);
    let scan = leadership.health.unreadable.lock();
    Ok(Scan {
        unreadable: scan.result(&offline),
        at_risk: scan.at_risk(copies),
        weakened: scan.weakened(&offline),
        offline,
    })
}

/// Returns the vendors and devices that serve no reads: those that are offline, and vendors at their limit.
pub(super) fn unavailable(leadership: &Leadership, rows: &dyn Read) -> Result<Offline, StoreError> {
    let mut at_limit = Vec::new();
    for vendor in leadership.soft.traffic_states(TrafficState::AtLimit).into_keys() {
        // The last report of a vendor that is offline or removed is remembered.
        if query::vendor(rows, vendor)?.is_some_and(|row| row.state == VendorState::Healthy) {
            at_limit.push(vendor);
        }
    }
    let mut offline = Offline::read(rows)?.and(at_limit);
    for (row, _) in with_offline_copies(leadership, rows)? {
        offline.add_offline_devices(&row);
    }
    Ok(offline)
}

/// Returns the number of copies on the offline devices of online vendors that the FAT still counts as good.
pub(crate) fn offline_copies(leadership: &Leadership, rows: &dyn Read) -> Result<u64, StoreError> {
    let vendors = with_offline_copies(leadership, rows)?.into_iter();
    Ok(vendors.map(|(_, copies)| copies).fold(0, u64::saturating_add))
}

fn with_offline_copies(
    leadership: &Leadership,
    rows: &dyn Read,
) -> Result<Vec<(VendorRow, u64)>, StoreError> {
    let mut vendors = Vec::new();
    for (vendor, copies) in leadership.soft.offline_copies() {
        let online = query::vendor(rows, vendor)?
            .filter(|row| row.state == VendorState::Healthy && !row.characteristics.is_off_site());
        vendors.extend(online.map(|row| (row, copies)));
    }
    Ok(vendors)
}
