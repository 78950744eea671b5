//! The routes behind `ullage vendor`. The caller's certificate names the vendor, and each vendor's requests
//! are rate limited by the node that receives them.

use super::caller::{CallContext, invalid_call};
use super::forward::HandlerFuture;
use super::gateway_api::{leader_route, without_redirect};
use super::{State, route_of};
use crate::node::Metad;
use futures::future::FutureExt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::codec::Versioned;
use ullage_model::ids::VendorId;
use ullage_protocol::address_check::{AddressCheck, AddressCheckReport, ObservedAddress};
use ullage_protocol::metad::{EmptyMessage, MetadError};
use ullage_protocol::owner::{DepartureRequest, EarningsRequest};
use ullage_protocol::routes;
use ullage_transport::api::{Api, Caller, level_of, read_message, unary_response};
use ullage_transport::identity::{Identity, Peer};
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
struct RateLimit(Mutex<BTreeMap<VendorId, RateLimiter>>);

impl RateLimit {
    fn allows(&self, vendor: VendorId, cost: Duration, now: MonotonicTime) -> bool {
        let mut vendors = self.0.lock();
        let bucket = vendors
            .entry(vendor)
            .or_insert_with(|| RateLimiter::full(1000, BURST));
        bucket.refill(now);
        bucket.try_charge(u64::try_from(cost.as_millis()).unwrap_or(u64::MAX))
    }

    fn admit(
        &self,
        state: &State,
        caller: &Caller,
        path: &'static str,
        cost: Duration,
    ) -> Result<CallContext, MetadError> {
        let context = CallContext::of(caller, route_of(path).callers)?;
        match context.forwarded || self.allows(vendor_of(context)?, cost, state.metad.clock().now()) {
            true => Ok(context),
            false => Err(MetadError::Overloaded),
        }
    }
}

fn vendor_of(context: CallContext) -> Result<VendorId, MetadError> {
    match context.principal {
        Peer::Authenticated(Identity::Vendor(vendor)) => Ok(vendor),
        other => Err(invalid_call(format!("{other} is not allowed to call this route"))),
    }
}

pub(super) fn add(api: Api<State>) -> Api<State> {
    let limit = Arc::new(RateLimit::default());
    let api = limited(
        api,
        &limit,
        (routes::OWN_STATUS, READ_COST),
        |metad, context, _: EmptyMessage| async move { metad.own_status(vendor_of(context)?).await }.boxed(),
    );
    let api = limited(
        api,
        &limit,
        (routes::DEPARTURE, CHANGE_COST),
        |metad, context, request: DepartureRequest| {
            async move { metad.change_departure(vendor_of(context)?, request).await }.boxed()
        },
    );
    let api = limited(
        api,
        &limit,
        (routes::CHECK_ADDRESSES, READ_COST),
        |metad, context, request: AddressCheck| {
            async move { metad.check_addresses(vendor_of(context)?, request).await }.boxed()
        },
    );
    let api = leader_route(
        api,
        routes::ADDRESS_CHECKS,
        |metad, context, report: AddressCheckReport| {
            async move { metad.exchange_address_checks(context.gateway()?, report).await }.boxed()
        },
    );
    observed_address(earnings(api, limit))
}

/// Adds a rate-limited route that the leader handles.
fn limited<Req, Resp>(
    api: Api<State>,
    limit: &Arc<RateLimit>,
    (path, cost): (&'static str, Duration),
    handler: fn(Arc<Metad>, CallContext, Req) -> HandlerFuture<Resp>,
) -> Api<State>
where
    Req: Versioned + Clone + Send + Sync + 'static,
    Resp: Versioned + Send + 'static,
{
    let limit = Arc::clone(limit);
    api.call_with(route_of(path), move |state: State, caller, request: Req| {
        let context = limit.admit(&state, &caller, path, cost);
        state.call_leader(path, context, request, handler).boxed()
    })
}

fn earnings(api: Api<State>, limit: Arc<RateLimit>) -> Api<State> {
    let path = routes::OWN_EARNINGS;
    api.call_with(
        route_of(path),
        move |state: State, caller, request: EarningsRequest| {
            let vendor = limit
                .admit(&state, &caller, path, EARNINGS_COST)
                .and_then(vendor_of);
            async move {
                let page = match vendor {
                    Ok(vendor) => state
                        .metad
                        .own_earnings(vendor, request)
                        .await
                        .map_err(without_redirect),
                    Err(error) => Err(error),
                };
                state.metrics.record_result(path, &page);
                page
            }
            .boxed()
        },
    )
}

fn observed_address(api: Api<State>) -> Api<State> {
    let path = routes::OBSERVED_ADDRESS;
    api.stream(route_of(path), move |state: State, _, request| {
        async move {
            let (head, body) = request.into_parts();
            if let Err(invalid) = read_message::<EmptyMessage>(body, route_of(path).body_bytes).await {
                return *invalid;
            }
            let observed = match head.extensions.get::<SocketAddr>() {
                Some(from) => Ok(ObservedAddress {
                    ip: from.ip().to_canonical().to_string(),
                }),
                None => Err(invalid_call("the source address of this connection is unknown")),
            };
            state.metrics.record_result(path, &observed);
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
