//! The routes for rotating the cluster secret.

use super::gateway_api::leader_route;
use super::{State, route_of};
use crate::member_routes::MEMBER_CAS;
use futures::future::FutureExt;
use ullage_protocol::cluster_ca::{CaReport, RotationRequest};
use ullage_protocol::routes;
use ullage_transport::api::Api;

pub(super) fn add(api: Api<State>) -> Api<State> {
    let api = leader_route(
        api,
        routes::CA_ROTATION,
        |metad, _context, request: RotationRequest| async move { metad.rotate_secret(request).await }.boxed(),
    );
    let api = leader_route(api, routes::CA_REPORT, |metad, context, report: CaReport| {
        async move { metad.report_cas(context.principal, report).await }.boxed()
    });
    api.call(route_of(MEMBER_CAS), |state: State, peer, report: CaReport| {
        async move { state.metad.report_cas(peer, report).await }.boxed()
    })
}
