//! Describes and accepts the preview of a restore. Neither needs a session, because a gateway has none while the metadata is being loaded.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use crate::response::json;
use http::{Response, StatusCode};
use tracing::info;
use ullage_admin_api::restore::{AcceptRestore, GetRestore, Restore};
use ullage_admin_api::{JsonRequest as _, ReceivedRequest, Request as _, Route};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_gateway::api::context::ApiContext;
use ullage_gateway::api::health::is_outage;
use ullage_gateway::api::io::response_body::ResponseBody;
use ullage_gateway_core::error::Error;
use ullage_protocol::calls;
use ullage_protocol::restore::{RestoreRequest, RestoreStatus};
use ullage_s3_protocol::owners::ROOT_NAME;

pub(super) const HANDLERS: &[Handler] = &[handler!(GetRestore => show), handler!(AcceptRestore => accept)];

pub(crate) fn serves(route: &Route) -> bool {
    HANDLERS.iter().any(|handler| handler.route == route.name)
}

/// Handles a request that the root keys have signed, for a route that this module [`serves`].
pub(crate) async fn handle_without_session(
    shared: &ApiContext,
    route: &Route,
    body: &[u8],
) -> Result<Response<ResponseBody>> {
    let received = ReceivedRequest {
        parameter: "",
        query: &[],
        body,
    };
    let restore = match route.name == AcceptRestore::ROUTE.name {
        true => accept_as(shared, ROOT_NAME, AcceptRestore::decode(&received)?).await?,
        false => describe(shared).await?,
    };
    json(GetRestore::encode_response(&restore))
}

async fn show(call: &Call, _: GetRestore) -> Result<Restore> {
    describe(&call.shared).await
}

async fn accept(call: &Call, request: AcceptRestore) -> Result<Restore> {
    accept_as(&call.shared, &call.name, request).await
}

async fn describe(shared: &ApiContext) -> Result<Restore> {
    let error = match send(shared, RestoreRequest::Status).await {
        Ok(restore) => return Ok(restore),
        Err(error) => error,
    };
    let Some(step) = shared.startup.step().filter(|_| is_outage(&error)) else {
        return Err(AdminError::from_status_query(error));
    };
    let message = format!("This node {step}. {}", step.advice().unwrap_or_default());
    Ok(RestoreStatus::Loading(message.trim_end().to_owned()).into())
}

async fn accept_as(
    shared: &ApiContext,
    user: &str,
    AcceptRestore { body }: AcceptRestore,
) -> Result<Restore> {
    let line = AuditLine::new(|outcome| {
        info!(
            target: AUDIT,
            user,
            id = body.id,
            discard_later = body.discard_later,
            without_absent = body.without_absent,
            widen_access = body.widen_access,
            outcome,
            "acceptance of a restore requested"
        );
    });
    let accepting = async {
        send(shared, body.clone().into())
            .await
            .map_err(|error| match error {
                Error::Rejected(rejection) => {
                    AdminError::new(StatusCode::CONFLICT, "Refused", rejection.to_string())
                }
                // The request can be repeated, so an unknown outcome is no internal error.
                other => AdminError::from_status_query(other),
            })
    };
    line.during(accepting, |error: &AdminError| error.code).await
}

/// The state is `loading` until this gateway has caught up, so that the caller can read or write at once.
async fn send(shared: &ApiContext, request: RestoreRequest) -> std::result::Result<Restore, Error> {
    let status = shared.metad.call(calls::RESTORE, request).await?;
    let serves_preview = shared.store().map(|store| store.is_preview());
    let is_behind = match status {
        RestoreStatus::None { .. } => serves_preview != Some(false),
        RestoreStatus::Preview(_) => serves_preview != Some(true),
        RestoreStatus::Loading(_) | RestoreStatus::Accepting => false,
    };
    if is_behind {
        let message = "The gateway is connecting to the metadata service.";
        return Ok(RestoreStatus::Loading(message.to_owned()).into());
    }
    Ok(status.into())
}
