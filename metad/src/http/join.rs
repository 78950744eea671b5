//! The route for a vendor that has the join key. The node that receives the call verifies the vendor's proof
//! and adds its own proof to the response. The leader creates the invitation.

use super::State;
use super::caller::CallContext;
use super::route_of;
use futures::future::FutureExt;
use ullage_model::codec;
use ullage_model::rejection::Rejection;
use ullage_protocol::enrol::JoinRequest;
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes;
use ullage_transport::api::{Api, Caller};
use ullage_transport::join_key::{Binding, JoinKey};

pub(super) fn add(api: Api<State>) -> Api<State> {
    let route = route_of(routes::JOIN);
    api.call_with(route, move |state: State, caller, request: JoinRequest| {
        async move {
            let (context, verified) = match CallContext::of(&caller, route.callers) {
                Ok(context) if !context.forwarded => match verify_join_key(&state, &caller, &request).await {
                    Ok(verified) => (Ok(context), Some(verified)),
                    Err(refused) => (Err(refused), None),
                },
                // The forwarding node has verified the vendor's proof, and adds its own.
                context => (context, None),
            };
            let invited = state.call_leader(route.path, context, request, |metad, _context, _request| {
                async move { metad.invite_by_key().await }.boxed()
            });
            let mut reply = invited.await?;
            if let Some((key, binding)) = verified {
                reply.proof = key.metad_proof(&binding, &codec::encode(&reply.token));
            }
            Ok::<_, MetadError>(reply)
        }
        .boxed()
    })
}

/// Verifies that the caller has the join key. Returns the key and the TLS channel binding.
async fn verify_join_key(
    state: &State,
    caller: &Caller,
    request: &JoinRequest,
) -> Result<(JoinKey, Binding), MetadError> {
    if !state.admission.may_join(state.metad.clock().now()) {
        return Err(MetadError::Overloaded);
    }
    let key = state.metad.join_key().await?;
    // A caller that already has a certificate needs no join key.
    let binding = caller.binding.ok_or(MetadError::Refused(Rejection::NotInvited))?;
    if !key.verify_vendor_proof(&binding, &request.proof) {
        return Err(MetadError::Refused(Rejection::NotInvited));
    }
    Ok((key, binding))
}
