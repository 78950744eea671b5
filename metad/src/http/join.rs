//! The route for a vendor that has the join key. The node that receives the call verifies the vendor's proof
//! and adds its own proof to the response. The leader creates the invitation.

use super::State;
use super::caller::CallContext;
use super::handlers::Handler;
use ullage_model::codec;
use ullage_model::rejection::Rejection;
use ullage_protocol::calls::JOIN;
use ullage_protocol::enrol::{JoinReply, JoinRequest};
use ullage_protocol::metad::MetadError;
use ullage_transport::api::Caller;
use ullage_transport::join_key::{Binding, JoinKey};
use ullage_transport::metad_call::{downcast, erase};

pub(super) async fn serve(
    state: State,
    caller: Caller,
    request: JoinRequest,
) -> Result<JoinReply, MetadError> {
    let (context, verified) = match CallContext::of(&caller, JOIN.spec.route.callers) {
        Ok(context) if !context.forwarded => match verify_join_key(&state, &caller, &request).await {
            Ok(verified) => (Ok(context), Some(verified)),
            Err(refused) => (Err(refused), None),
        },
        // The forwarding node has verified the vendor's proof, and adds its own.
        context => (context, None),
    };
    let handler = Handler::new(|metad, _, _: JoinRequest| async move { metad.invite_by_key().await });
    let mut reply: JoinReply = downcast(
        state
            .call_leader(&erase(JOIN, &request), context, &handler)
            .await?,
    )?;
    if let Some((key, binding)) = verified {
        reply.proof = key.metad_proof(&binding, &codec::encode(&reply.token));
    }
    Ok(reply)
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
