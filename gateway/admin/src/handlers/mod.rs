//! The handlers of the admin API, with one file for each family of routes in `ullage_admin_api`.

mod accounts;
mod backups;
mod buckets;
mod classes;
mod date;
mod deletion_delay;
mod disks;
mod encryption;
mod explain;
mod fat;
mod gateway;
mod history;
mod iam;
mod imports;
mod lost_objects;
mod members;
mod moves;
mod objects;
mod off_site;
mod own_objects;
mod point_in_time;
mod prices;
mod proof;
mod recovery;
mod repair;
mod reservations;
pub(super) mod restore;
mod scrubs;
mod secret;
mod settlement;
mod status;
mod targets;
mod trace;
mod trust;
mod upgrade;
mod users;
mod vendors;
mod what_if;

use super::call::{Call, Handler};
use super::error::{AdminError, Result};
use http::Response;
use ullage_admin_api::{ReceivedRequest, Route, RouteError};
use ullage_gateway::api::io::response_body::ResponseBody;
use ullage_transport::vendor_names::VendorNames;

const FAMILIES: &[&[Handler]] = &[
    accounts::HANDLERS,
    backups::HANDLERS,
    buckets::HANDLERS,
    classes::HANDLERS,
    disks::HANDLERS,
    encryption::HANDLERS,
    fat::HANDLERS,
    gateway::HANDLERS,
    history::HANDLERS,
    iam::HANDLERS,
    imports::HANDLERS,
    members::HANDLERS,
    moves::HANDLERS,
    prices::HANDLERS,
    proof::HANDLERS,
    reservations::HANDLERS,
    recovery::HANDLERS,
    scrubs::HANDLERS,
    date::HANDLERS,
    deletion_delay::HANDLERS,
    off_site::HANDLERS,
    restore::HANDLERS,
    secret::HANDLERS,
    settlement::HANDLERS,
    status::HANDLERS,
    targets::HANDLERS,
    trace::HANDLERS,
    trust::HANDLERS,
    upgrade::HANDLERS,
    repair::HANDLERS,
    users::HANDLERS,
    vendors::HANDLERS,
    what_if::HANDLERS,
    explain::HANDLERS,
];

/// Authorizes a request and runs its handler. A denied request is not parsed, so its response reveals
/// nothing.
pub(super) async fn handle(
    route: &Route,
    call: &Call,
    received: ReceivedRequest<'_>,
) -> Result<Response<ResponseBody>> {
    call.require(route.access)?;
    let handler = handlers_of(route.name).next().ok_or(RouteError::NotFound)?;
    let response = (handler.run)(call, received).await;
    response.map_err(|error| with_vendor_names(call, error))
}

fn handlers_of(route: &'static str) -> impl Iterator<Item = &'static Handler> {
    FAMILIES
        .iter()
        .copied()
        .flatten()
        .filter(move |handler| handler.route == route)
}

/// Adds the vendors' names to the ids in an error message for the operator.
fn with_vendor_names(call: &Call, mut error: AdminError) -> AdminError {
    if call.caller.is_root() {
        let view = call.store.view();
        let names = view.vendors.iter().map(|(id, info)| (*id, info.row.name.clone()));
        error.message = names.collect::<VendorNames>().annotate(&error.message);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::handlers_of;

    #[test]
    fn every_route_has_exactly_one_handler() {
        for route in ullage_admin_api::routes() {
            assert_eq!(handlers_of(route.name).count(), 1, "{}", route.name);
        }
    }
}
