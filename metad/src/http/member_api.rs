//! The routes for the membership: the operator's requests, and the calls that a metadata node makes on its own behalf.

use super::State;
use super::caller::{CallContext, invalid_call};
use super::handlers::{Handler, Handlers};
use crate::node::Metad;
use std::sync::Arc;
use ullage_protocol::calls;
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{EmptyMessage, MetadError};
use ullage_transport::api::Caller;
use ullage_transport::identity::{Identity, Peer};
use ullage_transport::metad_call::{downcast, erase};

pub(super) fn add(handlers: Handlers) -> Handlers {
    handlers
        .add_network_only(calls::MEMBERS, serve_members)
        .add_direct_only(calls::MEMBERS, members)
        .add_network_only(calls::MEMBER_SPACE, |state, _, _| async move {
            Ok(state.metad.space().report())
        })
        .add_network_only(calls::MEMBER_HAS_DISKS, |state, _, _| async move {
            Ok(state.metad.has_disks())
        })
        .add_network_only(calls::MEMBER_FINISH_BACKUP, |state, _, _| async move {
            state.metad.finish_vendor_backup().await;
            Ok(EmptyMessage)
        })
        .add_network_only(calls::MEMBER_CAS, |state, caller, report| async move {
            state.metad.report_cas(caller.peer, report).await
        })
        .add_network_only(calls::MEMBER_PUBLISH, |state, caller, command| async move {
            let result = match caller.peer {
                Peer::Authenticated(Identity::Metad(node)) => {
                    state.metad.record_member_row(node, command).await
                }
                other => Err(invalid_call(format!("{other} is not allowed to call this route"))),
            };
            state
                .metrics
                .record_result(calls::MEMBER_PUBLISH.spec.route.path, &result);
            result
        })
}

/// The leader handles changes, and also lists the members because it knows the most about them. If that fails, any node lists them.
async fn serve_members(
    state: State,
    caller: Caller,
    request: MembersRequest,
) -> Result<MembersReply, MetadError> {
    let context =
        CallContext::of(&caller, calls::MEMBERS.spec.route.callers).map(CallContext::with_long_timeout);
    let is_list = request == MembersRequest::List && context.is_ok();
    let call = erase(calls::MEMBERS, &request);
    match state.call_leader(&call, context, &Handler::new(members)).await {
        Err(error) if is_list => {
            tracing::debug!(%error, "cannot get the member list from the leader; returning this node's view");
            state.metad.members(MembersRequest::List).await
        }
        result => downcast(result?),
    }
}

async fn members(
    metad: Arc<Metad>,
    _: CallContext,
    request: MembersRequest,
) -> Result<MembersReply, MetadError> {
    metad.members(request).await
}
