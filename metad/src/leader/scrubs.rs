//! Scrub orders that vendors have not confirmed yet. A vendor saves an order before it confirms it, so the
//! leader needs to remember one only for about one heartbeat.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use ullage_model::ids::{CopyId, VendorId};
use ullage_protocol::scrub::{DAMAGED_PER_ORDER, ScrubOrders, ScrubReport};

#[derive(Debug, Default)]
struct Vendor {
    orders: ScrubOrders,
    /// The rate and the request number in its last heartbeat, if this leader has received one.
    reported: Option<(u64, u64)>,
    /// Its last heartbeat listed a scrub of a damaged device.
    is_scrubbing_damage: bool,
}

/// The scrub orders of one leadership.
#[derive(Debug, Default)]
pub(crate) struct Scrubs(Mutex<BTreeMap<VendorId, Vendor>>);

impl Scrubs {
    /// Orders a scrub of the devices that store `copies`. The vendor ignores copies that were moved or
    /// deleted.
    pub(crate) fn damage_found(&self, vendor: VendorId, copies: impl IntoIterator<Item = CopyId>) {
        let mut vendors = self.0.lock();
        let damaged = &mut vendors.entry(vendor).or_default().orders.damaged;
        for copy in copies {
            if damaged.len() < DAMAGED_PER_ORDER && !damaged.contains(&copy) {
                damaged.push(copy);
            }
        }
    }

    /// Orders a scrub of all devices, and returns a request number that the vendor has not seen yet.
    pub(crate) fn request(&self, vendor: VendorId) -> u64 {
        let mut vendors = self.0.lock();
        let state = vendors.entry(vendor).or_default();
        let accepted = state.reported.map_or(0, |(_, request)| request);
        state.orders.request = state.orders.request.max(accepted).saturating_add(1);
        state.orders.request
    }

    /// Returns [`ScrubReport::rate`] and [`ScrubReport::request`] from the vendor's last heartbeat.
    pub(crate) fn reported(&self, vendor: VendorId) -> Option<(u64, u64)> {
        self.0.lock().get(&vendor)?.reported
    }

    /// Whether damage was found on a device of `vendor`, and the scrub of that device has not ended.
    pub(crate) fn is_pending(&self, vendor: VendorId) -> bool {
        let vendors = self.0.lock();
        let state = vendors.get(&vendor);
        state.is_some_and(|state| state.is_scrubbing_damage || !state.orders.damaged.is_empty())
    }

    /// Drops the orders that `report` confirms, and all orders if the vendor runs no urgent scrubs.
    pub(crate) fn heartbeat(&self, vendor: VendorId, report: &ScrubReport) {
        let mut vendors = self.0.lock();
        let state = vendors.entry(vendor).or_default();
        let rate = report.rate.unwrap_or(0);
        state.reported = Some((rate, report.request));
        state.is_scrubbing_damage = report.running.iter().any(|scrub| scrub.damage_found);
        let orders = &mut state.orders;
        orders.damaged.retain(|copy| !report.acknowledged.contains(copy));
        if report.request >= orders.request {
            orders.request = 0;
        }
        if rate == 0 {
            *orders = ScrubOrders::default();
        }
    }

    /// Returns the orders for a heartbeat response.
    pub(crate) fn orders(&self, vendor: VendorId) -> ScrubOrders {
        let vendors = self.0.lock();
        let state = vendors.get(&vendor);
        state.map(|state| state.orders.clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_are_repeated_until_the_vendor_confirms_them() {
        let (scrubs, vendor, copy) = (Scrubs::default(), VendorId(1), CopyId::default());
        let mut report = ScrubReport {
            rate: Some(1),
            request: 7,
            ..ScrubReport::default()
        };
        scrubs.heartbeat(vendor, &report);
        scrubs.damage_found(vendor, [copy, copy]);
        assert_eq!((scrubs.request(vendor), scrubs.request(vendor)), (8, 9));
        report.request = 8;
        scrubs.heartbeat(vendor, &report);
        let orders = scrubs.orders(vendor);
        assert_eq!((orders.request, orders.damaged), (9, vec![copy]));
        (report.request, report.acknowledged) = (9, vec![copy]);
        scrubs.heartbeat(vendor, &report);
        assert_eq!(scrubs.orders(vendor), ScrubOrders::default());
    }
}
