//! Keeps the gateways of a clone away from the original cluster, whose addresses and secret they have.
//!
//! A node's gateway names the replica in its process. The call is rejected if the group lists that replica at another address, or does
//! not list it and lacks its newest leadership. The error is retryable, because a node that has only moved is soon listed at its new
//! address, and because the clone's own nodes accept the call.
//!
//! Any other gateway gets a [`SeenHistory`] with its session, and repeats it. Its call is rejected if that comes from an address outside
//! the group, and has writes that the group lacks. A moved or restored cluster passes the second test, and one that has healed from a
//! rollback passes the first. A gateway that has never used the clone cannot be told from another gateway of the original.

use crate::error::Error;
use crate::history::{GatewayClaim, History, Stamp};
use crate::node::Metad;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::HeaderValue;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use ullage_model::address;
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes;
use ullage_transport::api::{error_response, level_of};
use ullage_transport::identity::{Identity, Peer};

/// The node that has last opened or renewed a gateway's session.
#[derive(Serialize, Deserialize)]
struct SeenHistory {
    address: String,
    /// The start of its newest leadership, which changes rarely, and is older than any later copy of the metadata.
    stamp: Stamp,
}

pub(super) async fn reject(State(metad): State<Arc<Metad>>, request: Request, next: Next) -> Response {
    let is_gateway = matches!(
        request.extensions().get::<Peer>(),
        Some(Peer::Authenticated(Identity::Gateway(_)))
    );
    let path = request.uri().path();
    // The operator of a moved cluster without a quorum still needs its status.
    if !is_gateway || path == routes::STATUS {
        return next.run(request).await;
    }
    let headers = request.headers();
    let checked = match headers.get(routes::LOCAL_REPLICA) {
        Some(claim) => check(&metad, claim.as_bytes()),
        None => check_seen(&metad, headers.get(routes::SEEN_HISTORY)),
    };
    if let Err(error) = checked {
        // A gateway repeats this call until it succeeds, with a backoff.
        if path == routes::SESSION_OPEN {
            tracing::warn!(%error, "rejecting the gateway of a moved or cloned node");
        }
        return error_response(&error, level_of(headers));
    }
    let names_history = !headers.contains_key(routes::LOCAL_REPLICA)
        && (path == routes::SESSION_OPEN || path == routes::SESSION_RENEW);
    let mut response = next.run(request).await;
    if names_history && response.status().is_success() {
        match own_history(&metad) {
            Ok(Some(own)) => {
                response.headers_mut().insert(routes::SEEN_HISTORY, own);
            }
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "cannot read the history of the metadata for a gateway"),
        }
    }
    response
}

fn own_history(metad: &Metad) -> Result<Option<HeaderValue>, Error> {
    Ok(serving_history(metad)?.and_then(|history| {
        let seen = SeenHistory {
            address: metad.config().advertise.clone(),
            stamp: Stamp {
                incarnation: history.incarnation,
                position: history.lineage.starts.last().copied(),
            },
        };
        HeaderValue::from_bytes(&serde_json::to_vec(&seen).ok()?).ok()
    }))
}

fn check_seen(metad: &Metad, header: Option<&HeaderValue>) -> Result<(), MetadError> {
    // The gateway's file may be damaged. Its next session replaces it.
    let seen: Option<SeenHistory> = header.and_then(|header| serde_json::from_slice(header.as_bytes()).ok());
    match seen {
        Some(seen) if is_from_clone(metad, &seen)? => Err(MetadError::Unavailable(format!(
            "this gateway has used another copy of the cluster, at {}, so it is rejected. If that is a clone, remove the original's \
             addresses from the gateway's --metad or --peers. To move the gateway to this cluster instead, stop it, and delete the file \
             seen-history from its data directory",
            seen.address
        ))),
        _ => Ok(()),
    }
}

fn is_from_clone(metad: &Metad, seen: &SeenHistory) -> Result<bool, Error> {
    let members = metad.group.members().members;
    if (members.iter()).any(|member| address::is_same(&member.address, &seen.address)) {
        return Ok(false);
    }
    Ok(serving_history(metad)?.is_some_and(|history| {
        history.incarnation.cluster == seen.stamp.incarnation.cluster
            && history.relation(&seen.stamp).is_contradiction()
    }))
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
    let Some(history) = serving_history(metad)? else {
        return Ok(false);
    };
    let stamp = claim.stamp(history.incarnation.cluster);
    Ok(claim.is_unread || stamp.is_some_and(|stamp| history.relation(&stamp).is_contradiction()))
}

/// Returns `None` for a preview, and for a cluster that was rolled back. Neither changes an object, and the operator may use any gateway
/// to examine them.
fn serving_history(metad: &Metad) -> Result<Option<History>, Error> {
    let is_serving = !metad.is_preview() && matches!(metad.rollback(), Ok(None));
    Ok(metad.history()?.filter(|_| is_serving))
}
