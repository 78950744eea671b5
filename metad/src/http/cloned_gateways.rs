//! Keeps the gateway of a cloned node away from the original cluster, whose addresses and secret it has.
//!
//! A node's gateway names the replica in its process. The call is rejected if the group lists that replica at another address, or does
//! not list it and lacks its newest leadership. The error is retryable, because a node that has only moved is soon listed at its new
//! address, and because the clone's own nodes accept the call.

use crate::error::Error;
use crate::history::GatewayClaim;
use crate::node::Metad;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use std::sync::Arc;
use ullage_model::address;
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes;
use ullage_transport::api::{error_response, level_of};
use ullage_transport::identity::{Identity, Peer};

pub(super) async fn reject(State(metad): State<Arc<Metad>>, request: Request, next: Next) -> Response {
    let is_gateway = matches!(
        request.extensions().get::<Peer>(),
        Some(Peer::Authenticated(Identity::Gateway(_)))
    );
    // The operator of a moved cluster without a quorum still needs its status.
    if is_gateway
        && request.uri().path() != routes::STATUS
        && let Some(claim) = request.headers().get(routes::LOCAL_REPLICA)
        && let Err(error) = check(&metad, claim.as_bytes())
    {
        // A gateway repeats this call until it succeeds, with a backoff.
        if request.uri().path() == routes::SESSION_OPEN {
            tracing::warn!(%error, "rejecting the gateway of a moved or cloned node");
        }
        return error_response(&error, level_of(request.headers()));
    }
    next.run(request).await
}

fn check(metad: &Metad, claim: &[u8]) -> Result<(), MetadError> {
    let claim: GatewayClaim = serde_json::from_slice(claim).map_err(|error| {
        super::caller::invalid_call(format!(
            "the header {} is invalid: {error}",
            routes::LOCAL_REPLICA
        ))
    })?;
    match is_cloned(metad, &claim)? {
        false => Ok(()),
        true => Err(MetadError::Unavailable(format!(
            "the node at {} has a copy of another node's metadata, so its gateway is rejected. If the node has moved, this ends once \
             the cluster has recorded its address. If it is a clone, remove the original's addresses from its --peers",
            claim.address
        ))),
    }
}

fn is_cloned(metad: &Metad, claim: &GatewayClaim) -> Result<bool, Error> {
    if let Some(listed) = metad.group.address_of(claim.node) {
        return Ok(listed != claim.address && !address::is_same(&listed, &claim.address));
    }
    // A cluster that was rolled back serves no object anyway, and the operator may use any gateway to find out why.
    let Some(history) = metad.history()?.filter(|_| matches!(metad.rollback(), Ok(None))) else {
        return Ok(false);
    };
    let stamp = claim.stamp(history.incarnation.cluster);
    Ok(claim.is_unread || stamp.is_some_and(|stamp| history.relation(&stamp).is_contradiction()))
}
