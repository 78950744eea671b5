//! Serves the calls of [`ullage_protocol::calls`], on the network and within the process: it checks the callers, and forwards
//! calls to the leader. The calls are implemented in [`crate::service`]. Only this module uses axum.

mod admission;
mod agent_api;
mod backup_api;
mod caller;
mod cloned_gateways;
mod direct;
mod extension;
mod forward;
mod gateway_api;
mod handlers;
mod join;
mod local_callers;
mod member_api;
mod metrics;
mod old_releases;
mod owner_api;
mod previews;
mod request_ids;
mod standalone;
mod upgrade_api;

pub(crate) use local_callers::Endpoint;
pub use metrics::CallMetrics;
pub use standalone::StandaloneCalls;
pub use ullage_transport::health::PUBLIC_ROUTES;

use crate::node::Metad;
use crate::raft::{self, peer_api};
use crate::recovery::peer_stamps::{DISK_STAMP, serve_disk_stamp};
use admission::Admission;
use axum::Router;
use axum::middleware::from_fn_with_state;
use direct::DirectCalls;
use handlers::Handlers;
use local_callers::LocalCallers;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use ullage_protocol::calls::{self, METAD_CALLS};
use ullage_transport::api::{Api, Route};

/// The state that all handlers share.
#[derive(Clone)]
struct State {
    metad: Arc<Metad>,
    admission: Arc<Admission>,
    owner_limit: Arc<owner_api::RateLimit>,
    metrics: CallMetrics,
}

impl State {
    fn new(metad: &Arc<Metad>, metrics: CallMetrics) -> Self {
        Self {
            metad: Arc::clone(metad),
            admission: Arc::new(Admission::new(metrics.clone())),
            owner_limit: Arc::default(),
            metrics,
        }
    }
}

/// Returns all routes that a node serves, including Raft's.
#[must_use]
pub fn routes_served() -> Vec<Route> {
    let routes = METAD_CALLS.iter().map(|call| &call.route);
    routes
        .chain(raft::PEER_ROUTES)
        .chain([&DISK_STAMP])
        .copied()
        .collect()
}

/// Returns the servers for the network and for the same process, which share their limits. Direct calls in flight end when `closed` is
/// cancelled.
pub(crate) fn servers(
    metad: &Arc<Metad>,
    metrics: CallMetrics,
    endpoint: Endpoint,
    closed: CancellationToken,
) -> (Router, Arc<LocalCallers>) {
    let state = State::new(metad, metrics);
    let Handlers { network, direct } = all_handlers(&state);
    let services = owner_api::add_observed_address(backup_api::add(network))
        .into_router()
        .layer(from_fn_with_state(Arc::clone(metad), cloned_gateways::reject))
        .layer(from_fn_with_state(Arc::clone(metad), previews::restrict))
        .layer(from_fn_with_state(Arc::clone(metad), old_releases::note))
        .layer(from_fn_with_state(Arc::clone(&state.admission), admission::admit));
    // Raft's routes bypass admission control, so that they never wait behind other calls.
    let peers = peer_api(Api::new(Arc::clone(metad)), |metad: &Arc<Metad>| {
        Arc::clone(&metad.group)
    });
    let peers = serve_disk_stamp(peers, Arc::clone(&metad.recovery));
    let calls = DirectCalls {
        state,
        handlers: direct,
        runtime: Handle::current(),
        closed,
    };
    (
        services.merge(peers.into_router()),
        LocalCallers::new(calls, endpoint),
    )
}

fn all_handlers(state: &State) -> Handlers {
    let handlers = Handlers {
        network: Api::new(state.clone()),
        direct: BTreeMap::new(),
    };
    let handlers = member_api::add(owner_api::add(agent_api::add(gateway_api::add(handlers))));
    handlers
        .add_network_only(calls::JOIN, join::serve)
        .add_network_only(calls::EXTEND_CERTIFICATE, extension::serve)
}

#[cfg(test)]
mod tests {
    use super::routes_served;
    use std::collections::BTreeSet;

    #[test]
    fn route_table_lists_each_path_once() {
        let paths: BTreeSet<&str> = routes_served().iter().map(|route| route.path).collect();
        assert_eq!(paths.len(), routes_served().len());
    }
}
