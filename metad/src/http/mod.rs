//! The network interface of the service: the route table, the callers that each route allows, and forwarding
//! to the leader. The calls are implemented in [`crate::service`]. Only this module uses axum.

mod admission;
mod agent_api;
mod backup_api;
mod ca_api;
mod caller;
mod cloned_gateways;
mod extension;
mod forward;
mod gateway_api;
mod join;
mod metrics;
mod owner_api;
mod request_ids;
mod upgrade_api;

pub use metrics::CallMetrics;
pub use ullage_transport::health::PUBLIC_ROUTES;

use crate::member_routes::{DISK, HAS_DISKS, MEMBER_CAS, PUBLISH};
use crate::node::Metad;
use crate::raft::{self, peer_api};
use admission::Admission;
use axum::Router;
use axum::middleware::from_fn_with_state;
use std::sync::Arc;
use ullage_model::limits::COMMAND_BYTES_MAX;
use ullage_protocol::routes;
use ullage_protocol::trace::{BATCH_BYTES_MAX, TRACES_MAX};
use ullage_transport::api::{Api, Route};
use ullage_transport::identity::Callers;

/// The size limit of a request that contains a command.
const COMMAND_CALL_BYTES: usize = COMMAND_BYTES_MAX + 64 * 1024;
/// The size limit of a request that contains only a few numbers and names.
const SMALL_CALL_BYTES: usize = 64 * 1024;
/// The size limit of a request that can list the ids of `limits::VENDORS_MAX` vendors.
const VENDOR_LIST_CALL_BYTES: usize = 512 * 1024;
/// The size limit of a request in which a vendor describes itself.
const VENDOR_CALL_BYTES: usize = 256 * 1024;
/// The size limit of a vendor's heartbeat, which has up to `limits::COPIES_PER_REPORT` copies of each kind.
const REPORT_BYTES: usize = 12 * 1024 * 1024;
/// The size limit of a vendor's poll, which can contain a part of a backup file.
const BACKUP_POLL_BYTES: usize =
    ullage_protocol::vendor_backup::TRANSFER_BYTES_MAX as usize + SMALL_CALL_BYTES;
/// The size limit of a gateway's records for all traces.
const TRACE_REPORT_BYTES: usize = TRACES_MAX * BATCH_BYTES_MAX + SMALL_CALL_BYTES;

// Metadata nodes are included because they forward calls on behalf of gateways and vendors.
const GATEWAYS: Callers = Callers::GATEWAY.and(Callers::METAD);
const VENDORS: Callers = Callers::VENDOR.and(Callers::METAD);

/// The routes for gateways, vendors and enrolling vendors. Raft's routes are in [`raft::PEER_ROUTES`].
pub const ROUTES: &[Route] = &[
    route(routes::SESSION_OPEN, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::SESSION_RENEW, GATEWAYS, VENDOR_LIST_CALL_BYTES),
    route(routes::SESSION_END, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::ALLOCATE, GATEWAYS, VENDOR_LIST_CALL_BYTES),
    route(routes::ALLOCATE_RESERVED, GATEWAYS, VENDOR_LIST_CALL_BYTES),
    route(routes::RESERVE, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::SUBMIT, GATEWAYS, COMMAND_CALL_BYTES),
    route(routes::SUBMIT_MANY, GATEWAYS, COMMAND_CALL_BYTES),
    route(routes::RESOLVE, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::QUERY, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::QUERY_MANY, Callers::GATEWAY, COMMAND_CALL_BYTES),
    route(routes::REPORT_DAMAGED, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::OPERATE, GATEWAYS, COMMAND_CALL_BYTES),
    route(routes::STATUS, Callers::GATEWAY, SMALL_CALL_BYTES),
    route(routes::MEMBERS, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::INVITE, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::REPAIR_STATUS, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::RECOVERY_PAGE, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::SCRUB, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::REACHABILITY, GATEWAYS, COMMAND_CALL_BYTES),
    route(routes::MACHINE_REPORT, GATEWAYS, VENDOR_LIST_CALL_BYTES),
    route(routes::LIST_DISKS, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::OLDER_SERVICES, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::TRACE_REPORT, GATEWAYS, TRACE_REPORT_BYTES),
    route(routes::TRACE_READ, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::BACKUP, Callers::GATEWAY, SMALL_CALL_BYTES),
    route(routes::BACKUP_LOG, Callers::GATEWAY, SMALL_CALL_BYTES),
    route(routes::ENROL, Callers::ANYONE, VENDOR_CALL_BYTES),
    route(routes::JOIN, Callers::ANYONE, SMALL_CALL_BYTES),
    route(routes::EXTEND_CERTIFICATE, Callers::ANYONE, SMALL_CALL_BYTES),
    route(routes::REGISTER, VENDORS, VENDOR_CALL_BYTES),
    route(routes::HEARTBEAT, VENDORS, REPORT_BYTES),
    route(routes::EVALUATE_COPIES, Callers::VENDOR, SMALL_CALL_BYTES),
    route(routes::BACKUP_POLL, Callers::VENDOR, BACKUP_POLL_BYTES),
    route(routes::COMPARE, Callers::VENDOR, SMALL_CALL_BYTES),
    route(routes::OFFER, VENDORS, VENDOR_CALL_BYTES),
    route(routes::OWN_STATUS, VENDORS, SMALL_CALL_BYTES),
    route(routes::OWN_EARNINGS, Callers::VENDOR, SMALL_CALL_BYTES),
    route(routes::DEPARTURE, VENDORS, SMALL_CALL_BYTES),
    route(routes::OBSERVED_ADDRESS, Callers::VENDOR, SMALL_CALL_BYTES),
    route(routes::CHECK_ADDRESSES, VENDORS, SMALL_CALL_BYTES),
    route(routes::ADDRESS_CHECKS, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::CA_ROTATION, GATEWAYS, SMALL_CALL_BYTES),
    route(routes::CA_REPORT, GATEWAYS.and(VENDORS), SMALL_CALL_BYTES),
    route(MEMBER_CAS, Callers::METAD, SMALL_CALL_BYTES),
    route(PUBLISH, Callers::METAD, SMALL_CALL_BYTES),
    route(HAS_DISKS, Callers::METAD, SMALL_CALL_BYTES),
    route(DISK, Callers::METAD, SMALL_CALL_BYTES),
];

const fn route(path: &'static str, callers: Callers, body_bytes: usize) -> Route {
    Route {
        path,
        callers,
        body_bytes,
    }
}

fn route_of(path: &'static str) -> Route {
    let found = ROUTES.iter().find(|route| route.path == path).copied();
    // A path that is missing from the table rejects all callers.
    found.unwrap_or(route(path, Callers::NONE, 0))
}

/// The state that all handlers share.
#[derive(Clone)]
struct State {
    metad: Arc<Metad>,
    admission: Arc<Admission>,
    metrics: CallMetrics,
}

/// Returns all routes that a node serves, including Raft's.
#[must_use]
pub fn routes_served() -> Vec<Route> {
    ROUTES.iter().chain(raft::PEER_ROUTES).copied().collect()
}

pub fn router(metad: &Arc<Metad>, metrics: CallMetrics) -> Router {
    let state = State {
        metad: Arc::clone(metad),
        admission: Arc::new(Admission::new(metrics.clone())),
        metrics,
    };
    let services = join::add(backup_api::add(agent_api::add(gateway_api::add(Api::new(
        state.clone(),
    )))));
    let services = upgrade_api::add(services);
    let services = owner_api::add(ca_api::add(extension::add(services)))
        .into_router()
        .layer(from_fn_with_state(Arc::clone(metad), cloned_gateways::reject))
        .layer(from_fn_with_state(Arc::clone(&state.admission), admission::admit));
    // Raft's routes bypass admission control, so that they never wait behind other calls.
    let peers = peer_api(Api::new(Arc::clone(metad)), |metad: &Arc<Metad>| {
        Arc::clone(&metad.group)
    });
    services.merge(peers.into_router())
}

#[cfg(test)]
mod tests {
    use super::{ROUTES, route_of, routes_served};
    use std::collections::BTreeSet;

    #[test]
    fn route_table_lists_each_path_once() {
        let paths: BTreeSet<&str> = routes_served().iter().map(|route| route.path).collect();
        assert_eq!(paths.len(), routes_served().len());
        for route in ROUTES {
            assert_eq!(route_of(route.path), *route);
        }
    }
}
