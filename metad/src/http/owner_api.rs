//! The routes behind `ullage vendor`. The caller's certificate names the vendor, and each vendor's requests
//! are rate limited by the node that receives them.

use super::State;
use super::caller::{CallContext, invalid_call};
use super::handlers::Handlers;
use futures::future::FutureExt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;
use ullage_protocol::address_check::ObservedAddress;
use ullage_protocol::calls;
use ullage_protocol::metad::{EmptyMessage, MetadError};
use ullage_transport::api::{Api, level_of, read_message, unary_response};
use ullage_transport::rate_limiter::RateLimiter;

/// A request's cost is the interval at which such requests can be sustained.
const READ_COST: Duration = Duration::from_millis(50);
const EARNINGS_COST: Duration = Duration::from_millis(200);
/// A change is a Raft command, and restarts the scan of the vendor's copies.
const CHANGE_COST: Duration = Duration::from_secs(2);
/// The cost that a vendor may incur in one burst.
const BURST: Duration = Duration::from_secs(20);

/// A token bucket for each vendor. A token is one millisecond of cost.
#[derive(Default)]
pub(super) struct RateLimit(Mutex<BTreeMap<VendorId, RateLimiter>>);

impl RateLimit {
    fn allows(&self, vendor: VendorId, cost: Duration, now: MonotonicTime) -> bool {
        let mut vendors = self.0.lock();
        let bucket = vendors
            .entry(vendor)
            .or_insert_with(|| RateLimiter::full(1000, BURST));
        bucket.refill(now);
        bucket.try_charge(u64::try_from(cost.as_millis()).unwrap_or(u64::MAX))
    }
}

pub(super) fn add(handlers: Handlers) -> Handlers {
    handlers
        .add_checked(
            calls::OWN_STATUS,
            |state, context, _| charge(state, context, READ_COST),
            |metad, context, _| async move { metad.own_status(context.vendor()?).await },
        )
        .add_checked(
            calls::DEPARTURE,
            |state, context, _| charge(state, context, CHANGE_COST),
            |metad, context, request| async move { metad.change_departure(context.vendor()?, request).await },
        )
        .add_checked(
            calls::CHECK_ADDRESSES,
            |state, context, _| charge(state, context, READ_COST),
            |metad, context, request| async move { metad.check_addresses(context.vendor()?, request).await },
        )
        .add_checked(
            calls::OWN_EARNINGS,
            |state, context, _| charge(state, context, EARNINGS_COST),
            |metad, context, request| async move { metad.own_earnings(context.vendor()?, request).await },
        )
}

fn charge(state: &State, context: CallContext, cost: Duration) -> Result<(), MetadError> {
    match context.forwarded
        || state
            .owner_limit
            .allows(context.vendor()?, cost, state.metad.clock().now())
    {
        true => Ok(()),
        false => Err(MetadError::Overloaded),
    }
}

pub(super) fn add_observed_address(api: Api<State>) -> Api<State> {
    let route = calls::OBSERVED_ADDRESS.spec.route;
    api.stream(route, move |state: State, _, request| {
        async move {
            let (head, body) = request.into_parts();
            if let Err(invalid) = read_message::<EmptyMessage>(body, route.body_bytes).await {
                return *invalid;
            }
            let observed = match head.extensions.get::<SocketAddr>() {
                Some(from) => Ok(ObservedAddress {
                    ip: from.ip().to_canonical().to_string(),
                }),
                None => Err(invalid_call("the source address of this connection is unknown")),
            };
            state.metrics.record_result(route.path, &observed);
            unary_response(observed, level_of(&head.headers))
        }
        .boxed()
    })
}

#[cfg(test)]
mod tests {
    use super::{CHANGE_COST, RateLimit, VendorId};
    use ullage_model::cluster_time::MonotonicTime;

    #[test]
    fn each_vendor_gets_burst_then_steady_rate() {
        let limit = RateLimit::default();
        let allowed = |vendor, seconds| {
            let allows =
                |_: &u32| limit.allows(VendorId(vendor), CHANGE_COST, MonotonicTime::from_secs(seconds));
            (0..100).filter(allows).count()
        };
        assert_eq!([allowed(1, 50), allowed(1, 54), allowed(2, 54)], [10, 2, 10]);
    }
}
