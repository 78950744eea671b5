//! The routes for vendors. A vendor can act only on its own behalf, and calls from revoked vendors are
//! rejected.

use super::State;
use super::caller::{CallContext, invalid_call};
use super::forward::HandlerFuture;
use super::gateway_api::without_redirect;
use super::route_of;
use crate::node::Metad;
use futures::future::FutureExt;
use std::sync::Arc;
use ullage_model::fat::query::CompareRequest;
use ullage_model::fat::query::{CopyVerdictRequest, vendor_by_key};
use ullage_model::ids::VendorId;
use ullage_protocol::agent::{Heartbeat, RegisterReply};
use ullage_protocol::enrol::EnrolRequest;
use ullage_protocol::metad::MetadError;
use ullage_protocol::registration::Registration;
use ullage_protocol::repair::OfferRequest;
use ullage_protocol::routes;
use ullage_protocol::vendor_backup::BackupPoll;
use ullage_transport::api::Api;
use ullage_transport::identity::{Identity, Peer};

pub(super) fn add(api: Api<State>) -> Api<State> {
    let register = route_of(routes::REGISTER);
    let api = api.call_with(register, move |state: State, caller, request: Registration| {
        let context = CallContext::of(&caller, register.callers);
        state
            .call_leader(register.path, context, request, reregister)
            .boxed()
    });
    let heartbeat = route_of(routes::HEARTBEAT);
    let api = api.call_with(heartbeat, move |state: State, caller, report: Heartbeat| {
        let context = CallContext::of(&caller, heartbeat.callers);
        let context = context.and_then(|context| require_vendor(context, report.vendor));
        state
            .call_leader(heartbeat.path, context, report, |metad, _context, report| {
                async move { metad.heartbeat(report).await }.boxed()
            })
            .boxed()
    });
    let evaluate = route_of(routes::EVALUATE_COPIES);
    let api = api.call_with(
        evaluate,
        move |state: State, caller, request: CopyVerdictRequest| {
            async move {
                let context = CallContext::of(&caller, evaluate.callers);
                let result = match context.and_then(|context| require_vendor(context, request.vendor)) {
                    Ok(_) => state
                        .metad
                        .evaluate_copies(request)
                        .await
                        .map_err(without_redirect),
                    Err(refused) => Err(refused),
                };
                state.metrics.record_result(evaluate.path, &result);
                result
            }
            .boxed()
        },
    );
    let compare = route_of(routes::COMPARE);
    let api = api.call_with(compare, move |state: State, caller, request: CompareRequest| {
        async move {
            let context = CallContext::of(&caller, compare.callers);
            let result = match context.and_then(|context| require_vendor(context, request.vendor)) {
                Ok(_) => state.metad.compare(request).await.map_err(without_redirect),
                Err(refused) => Err(refused),
            };
            state.metrics.record_result(compare.path, &result);
            result
        }
        .boxed()
    });
    let backup = route_of(routes::BACKUP_POLL);
    let api = api.call_with(backup, move |state: State, caller, poll: BackupPoll| {
        async move {
            let context = CallContext::of(&caller, backup.callers);
            let result = match context.and_then(|context| require_vendor(context, poll.vendor)) {
                Ok(_) => state.metad.poll_backup(poll).await,
                Err(refused) => Err(refused),
            };
            state.metrics.record_result(backup.path, &result);
            result
        }
        .boxed()
    });
    let offer = route_of(routes::OFFER);
    let api = api.call_with(offer, move |state: State, caller, request: OfferRequest| {
        let context = CallContext::of(&caller, offer.callers);
        let context = context.and_then(|context| require_vendor(context, request.vendor));
        state
            .call_leader(offer.path, context, request, |metad, _context, request| {
                async move { metad.offer(request).await }.boxed()
            })
            .boxed()
    });
    enrol(api)
}

/// An enrolling vendor has no certificate, or one that is about to expire, so the request carries its own
/// proof.
fn enrol(api: Api<State>) -> Api<State> {
    let route = route_of(routes::ENROL);
    api.call_with(route, move |state: State, caller, request: EnrolRequest| {
        async move {
            let context = CallContext::of(&caller, route.callers).and_then(|context| {
                if !context.forwarded && !state.admission.may_enrol(state.metad.clock().now()) {
                    return Err(MetadError::Overloaded);
                }
                // Check the proof before forwarding, so that a client without a key cannot cause work on the
                // leader.
                state.metad.check_enrolment(&request)?;
                Ok(context)
            });
            let took_token = context.as_ref().is_ok_and(|context| !context.forwarded);
            // A new key needs an invitation. A registered one could enrol without end, so it stays rate limited.
            let is_new = took_token
                && request.secret.is_some()
                && matches!(
                    vendor_by_key(&**state.metad.stale(), &request.register.public_key),
                    Ok(None)
                );
            let admission = Arc::clone(&state.admission);
            let enrolled = state.call_leader(route.path, context, request, |metad, context, request| {
                async move { metad.enrol(request, context.principal).await }.boxed()
            });
            let enrolled = enrolled.await;
            if is_new && enrolled.is_ok() {
                admission.refund_enrolment();
            }
            enrolled
        }
        .boxed()
    })
}

/// Handles the re-registration of an enrolled vendor, which must use its own key.
fn reregister(
    metad: Arc<Metad>,
    context: CallContext,
    Registration { request, instance }: Registration,
) -> HandlerFuture<RegisterReply> {
    async move {
        let Peer::Authenticated(Identity::Vendor(vendor)) = context.principal else {
            return Err(invalid_call(format!(
                "{} is not allowed to call this route",
                context.principal
            )));
        };
        // Wait for the takeover, so that registrations under an earlier leader are visible.
        let leadership = metad.leading().await?;
        let row = metad.admitted_vendor(vendor)?;
        if row.public_key != request.public_key {
            return Err(invalid_call(format!(
                "the public key does not match the registered key of {vendor}"
            )));
        }
        if let Some(instance) = &instance {
            metad.activate_agent(&leadership, &row, instance)?;
        }
        metad.register(request).await
    }
    .boxed()
}

/// Rejects a call that one vendor makes on behalf of another.
fn require_vendor(context: CallContext, vendor: VendorId) -> Result<CallContext, MetadError> {
    if context.principal == Peer::Authenticated(Identity::Vendor(vendor)) {
        Ok(context)
    } else {
        Err(invalid_call(format!(
            "{} is not allowed to act on behalf of {vendor}",
            context.principal
        )))
    }
}
