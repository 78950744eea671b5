//! The address checks that vendors have requested, and the gateways' results: see
//! [`ullage_protocol::address_check`]. A vendor has at most one check. After a leader change, its next poll
//! starts the check again.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;
use ullage_protocol::address_check::{
    AddressCheck, AddressCheckOrders, AddressCheckReport, AddressCheckResult, CHECKS_PER_ROUND, ReachedBy,
};
use ullage_protocol::metad::MetadError;

/// A check is forgotten this long after it started.
const CHECK_TTL: Duration = Duration::from_secs(30);
/// The shortest time between two checks of one vendor.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// The leader does not wait for a gateway that has not polled for this long. A gateway polls every 2 s, or
/// after 5 s of checking.
const GATEWAY_TTL: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Check {
    request: AddressCheck,
    started: MonotonicTime,
    /// Keyed by the gateway's instance number.
    results: BTreeMap<u64, Vec<bool>>,
}

impl Check {
    fn reached_by(&self, address: usize) -> ReachedBy {
        let results = self.results.values();
        match results
            .filter(|result| result.get(address) == Some(&true))
            .count()
        {
            0 => ReachedBy::NoGateway,
            count if count == self.results.len() => ReachedBy::AllGateways,
            _ => ReachedBy::SomeGateways,
        }
    }
}

#[derive(Debug, Default)]
struct Inner {
    checks: BTreeMap<VendorId, Check>,
    /// When each gateway last polled.
    gateways: BTreeMap<u64, MonotonicTime>,
}

/// The address checks of one leadership. Times are by the leader's monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct AddressChecks(Mutex<Inner>);

impl AddressChecks {
    fn without_expired(&self, now: MonotonicTime) -> MutexGuard<'_, Inner> {
        let mut inner = self.0.lock();
        let Inner { checks, gateways } = &mut *inner;
        checks.retain(|_, check| now.since(check.started) < CHECK_TTL);
        gateways.retain(|_, polled| now.since(*polled) < GATEWAY_TTL);
        inner
    }

    /// Returns the result of `request`, and starts the check if it is new.
    ///
    /// # Errors
    /// `Overloaded` if the vendor started another check too recently.
    pub(crate) fn poll(
        &self,
        vendor: VendorId,
        request: AddressCheck,
        now: MonotonicTime,
    ) -> Result<AddressCheckResult, MetadError> {
        let mut inner = self.without_expired(now);
        match inner.checks.get(&vendor) {
            Some(check) if check.request == request => {
                let mut gateways = inner.gateways.keys();
                let is_complete =
                    !check.results.is_empty() && gateways.all(|gateway| check.results.contains_key(gateway));
                let reached = (0..request.addresses.len()).map(|address| check.reached_by(address));
                return Ok(AddressCheckResult {
                    reached: is_complete.then(|| reached.collect()),
                });
            }
            Some(check) if now.since(check.started) < CHECK_INTERVAL_MIN => {
                return Err(MetadError::Overloaded);
            }
            _ => {}
        }
        tracing::info!(%vendor, addresses = ?request.addresses, "vendor requested an address check");
        let check = Check {
            request,
            started: now,
            results: BTreeMap::new(),
        };
        inner.checks.insert(vendor, check);
        Ok(AddressCheckResult { reached: None })
    }

    /// Records the results of `gateway`, and returns the oldest checks that it has not run.
    pub(crate) fn exchange(
        &self,
        gateway: u64,
        report: AddressCheckReport,
        now: MonotonicTime,
    ) -> AddressCheckOrders {
        let mut inner = self.without_expired(now);
        inner.gateways.insert(gateway, now);
        for (vendor, id, result) in report.results {
            if let Some(check) = inner
                .checks
                .get_mut(&vendor)
                .filter(|check| check.request.id == id)
            {
                check.results.insert(gateway, result);
            }
        }
        let checks = inner.checks.iter();
        let mut due: Vec<_> = checks
            .filter(|(_, check)| !check.results.contains_key(&gateway))
            .collect();
        due.sort_by_key(|(_, check)| check.started);
        let due = due.into_iter().take(CHECKS_PER_ROUND);
        AddressCheckOrders {
            checks: due
                .map(|(vendor, check)| (*vendor, check.request.clone()))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VENDOR: VendorId = VendorId(1);

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime::from_secs(seconds)
    }

    fn request(id: u64) -> AddressCheck {
        let addresses = vec!["a:1".to_owned(), "b:1".to_owned()];
        AddressCheck { id, addresses }
    }

    fn report(id: u64, reached: [bool; 2]) -> AddressCheckReport {
        let results = vec![(VENDOR, id, reached.to_vec())];
        AddressCheckReport { results }
    }

    fn result(checks: &AddressChecks, id: u64, seconds: u64) -> Option<Vec<ReachedBy>> {
        checks.poll(VENDOR, request(id), at(seconds)).unwrap().reached
    }

    #[test]
    fn result_needs_every_gateway_that_still_polls() {
        let checks = AddressChecks::default();
        assert_eq!((result(&checks, 7, 0), result(&checks, 7, 0)), (None, None));
        for gateway in 1..=3 {
            let orders = checks.exchange(gateway, AddressCheckReport::default(), at(1));
            assert_eq!(orders.checks, [(VENDOR, request(7))]);
        }
        assert!(
            checks
                .exchange(1, report(7, [true, true]), at(5))
                .checks
                .is_empty()
        );
        checks.exchange(2, report(7, [true, false]), at(5));
        assert_eq!(result(&checks, 7, 6), None);
        let expected = vec![ReachedBy::AllGateways, ReachedBy::SomeGateways];
        assert_eq!(result(&checks, 7, 12), Some(expected));
    }

    #[test]
    fn new_check_must_wait_and_ignores_earlier_results() {
        let checks = AddressChecks::default();
        result(&checks, 7, 0);
        assert_eq!(
            checks.poll(VENDOR, request(8), at(1)),
            Err(MetadError::Overloaded)
        );
        result(&checks, 8, 2);
        checks.exchange(1, report(7, [true, true]), at(3));
        assert_eq!(result(&checks, 8, 3), None);
        checks.exchange(1, report(8, [false, false]), at(4));
        assert_eq!(result(&checks, 8, 4), Some(vec![ReachedBy::NoGateway; 2]));
    }
}
