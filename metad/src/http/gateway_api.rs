//! The routes for gateways. Only the gateway that opened a session can act for it.

use super::caller::{CallContext, invalid_call};
use super::forward::HandlerFuture;
use super::{State, route_of};
use crate::member_routes::{DISK, HAS_DISKS, PUBLISH};
use crate::node::Metad;
use crate::service::unavailable;
use futures::future::FutureExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use ullage_model::codec::Versioned;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::ids::SessionId;
use ullage_model::limits::{COMMANDS_PER_BATCH, QUERIES_PER_BATCH};
use ullage_model::query::Query;
use ullage_model::rejection::Rejection;
use ullage_protocol::enrol::InviteRequest;
use ullage_protocol::machine::MachineReport;
use ullage_protocol::members::MembersRequest;
use ullage_protocol::metad::{
    AllocateRequest, AllocateReservedRequest, EmptyMessage, EndSessionRequest, MetadError,
    OpenSessionRequest, QueryManyRequest, RenewSessionRequest, ReportDamagedRequest, ReserveRequest,
    ResolveRequest, SubmitManyReply, SubmitManyRequest, SubmitReply, SubmitRequest,
};
use ullage_protocol::reachability::ReachabilityReport;
use ullage_protocol::recovery::RecoveryRequest;
use ullage_protocol::routes;
use ullage_protocol::scrub::ScrubRequest;
use ullage_protocol::trace::{TraceReport, TraceRequest};
use ullage_transport::api::Api;
use ullage_transport::identity::{Identity, Peer};

pub(super) fn add(api: Api<State>) -> Api<State> {
    let api = leader_route(
        api,
        routes::SESSION_OPEN,
        |metad, context, request: OpenSessionRequest| {
            async move { metad.open_session_for_instance(request, context.gateway()?).await }.boxed()
        },
    );
    let api = leader_route(
        api,
        routes::SESSION_RENEW,
        |metad, context, request: RenewSessionRequest| {
            async move {
                match metad.check_session_owner(request.session, context).await {
                    Ok(()) => metad.renew_session(request).await,
                    // A stale leader may have given the same ID to this gateway, which must then open a new session.
                    Err(MetadError::Refused(_)) => Err(MetadError::Refused(Rejection::SessionGone)),
                    Err(error) => Err(error),
                }
            }
            .boxed()
        },
    );
    let api = leader_route(
        api,
        routes::SESSION_END,
        |metad, context, request: EndSessionRequest| {
            async move {
                metad.check_session_owner(request.session, context).await?;
                metad.end_session(request.session).await.map(|()| EmptyMessage)
            }
            .boxed()
        },
    );
    let api = leader_route(
        api,
        routes::ALLOCATE,
        |metad, context, request: AllocateRequest| {
            async move {
                metad.check_session_owner(request.session, context).await?;
                metad.allocate(request).await
            }
            .boxed()
        },
    );
    let api = leader_route(
        api,
        routes::ALLOCATE_RESERVED,
        |metad, context, request: AllocateReservedRequest| {
            async move {
                metad.check_session_owner(request.space.session, context).await?;
                metad.allocate_reserved(request).await
            }
            .boxed()
        },
    );
    let api = submit_route(
        api,
        routes::RESERVE,
        |reply: &mut SubmitReply| &mut reply.leader,
        |metad, context, request: ReserveRequest| {
            async move {
                metad.check_session_owner(request.session, context).await?;
                metad.reserve(request).await
            }
            .boxed()
        },
    );
    let api = submit_route(
        api,
        routes::SUBMIT,
        |reply: &mut SubmitReply| &mut reply.leader,
        |metad, context, request: SubmitRequest| {
            async move {
                metad.check_session_owner(request.session, context).await?;
                metad.submit(request).await
            }
            .boxed()
        },
    );
    let api = submit_route(
        api,
        routes::SUBMIT_MANY,
        |reply: &mut SubmitManyReply| &mut reply.leader,
        |metad, context, request| async move { metad.submit_many_of(request, context).await }.boxed(),
    );
    let api = submit_route(
        api,
        routes::RESOLVE,
        |reply: &mut SubmitReply| &mut reply.leader,
        |metad, context, request: ResolveRequest| {
            async move {
                metad.check_session_owner(request.session, context).await?;
                metad.resolve(request).await
            }
            .boxed()
        },
    );
    let api = leader_route(
        api,
        routes::REPORT_DAMAGED,
        |metad, context, request: ReportDamagedRequest| {
            async move {
                metad.check_session_owner(request.session, context).await?;
                metad.report_damaged(request).await.map(|()| EmptyMessage)
            }
            .boxed()
        },
    );
    let api = leader_route(api, routes::OPERATE, |metad, context, command: Command| {
        async move {
            super::upgrade_api::check_finalizer(&command, context)?;
            metad.operate(command).await
        }
        .boxed()
    });
    let api = leader_route(api, routes::INVITE, |metad, _context, request: InviteRequest| {
        async move { metad.invite(request).await }.boxed()
    });
    let api = leader_route(
        api,
        routes::REPAIR_STATUS,
        |metad, _context, _request: EmptyMessage| async move { metad.repair_status().await }.boxed(),
    );
    local_routes(members(vendor_checks(disks(traces(api)))))
}

fn traces(api: Api<State>) -> Api<State> {
    let api = leader_route(
        api,
        routes::TRACE_REPORT,
        |metad, context, report: TraceReport| {
            async move { metad.report_traces(context.gateway()?, report).await }.boxed()
        },
    );
    leader_route(
        api,
        routes::TRACE_READ,
        |metad, _context, request: TraceRequest| async move { metad.read_trace(request).await }.boxed(),
    )
}

fn disks(api: Api<State>) -> Api<State> {
    let api = leader_route(
        api,
        routes::MACHINE_REPORT,
        |metad, context, report: MachineReport| {
            async move { metad.report_machine(context.gateway()?, report).await }.boxed()
        },
    );
    leader_route(
        api,
        routes::LIST_DISKS,
        |metad, _context, _request: EmptyMessage| async move { metad.list_disks().await }.boxed(),
    )
}

/// Adds the routes for scrubs and recoveries that the operator requests, and for the gateways' reachability reports.
fn vendor_checks(api: Api<State>) -> Api<State> {
    let api = leader_route(
        api,
        routes::RECOVERY_PAGE,
        |metad, _context, request: RecoveryRequest| async move { metad.recovery_page(request).await }.boxed(),
    );
    let api = leader_route(api, routes::SCRUB, |metad, _context, request: ScrubRequest| {
        async move { metad.request_scrub(request).await }.boxed()
    });
    leader_route(
        api,
        routes::REACHABILITY,
        |metad, context, report: ReachabilityReport| {
            async move {
                metad
                    .report_reachability(context.gateway()?, report)
                    .await
                    .map(|()| EmptyMessage)
            }
            .boxed()
        },
    )
}

/// Adds a route that the leader handles.
pub(super) fn leader_route<Req, Resp>(
    api: Api<State>,
    path: &'static str,
    handler: fn(Arc<Metad>, CallContext, Req) -> HandlerFuture<Resp>,
) -> Api<State>
where
    Req: Versioned + Clone + Send + Sync + 'static,
    Resp: Versioned + Send + 'static,
{
    let route = route_of(path);
    api.call_with(route, move |state: State, caller, request: Req| {
        let context = CallContext::of(&caller, route.callers);
        state.call_leader(path, context, request, handler).boxed()
    })
}

/// Like [`leader_route`], but if the call was forwarded, also stores the leader's address in the response
/// field that `leader` selects.
fn submit_route<Req, Resp>(
    api: Api<State>,
    path: &'static str,
    leader: fn(&mut Resp) -> &mut Option<String>,
    handler: fn(Arc<Metad>, CallContext, Req) -> HandlerFuture<Resp>,
) -> Api<State>
where
    Req: Versioned + Clone + Send + Sync + 'static,
    Resp: Versioned + Send + 'static,
{
    let route = route_of(path);
    api.call_with(route, move |state: State, caller, request: Req| {
        async move {
            let context = CallContext::of(&caller, route.callers);
            let metad = Arc::clone(&state.metad);
            let mut response = state.call_leader(path, context, request, handler).await?;
            if let Some((_, address)) = metad.remote_leader() {
                *leader(&mut response) = Some(address);
            }
            Ok::<_, MetadError>(response)
        }
        .boxed()
    })
}

/// Adds the membership routes. The leader handles changes, and also lists the members because it knows the
/// most about them. If that fails, any node lists them.
fn members(api: Api<State>) -> Api<State> {
    let route = route_of(routes::MEMBERS);
    let api = api.call_with(route, move |state: State, caller, request: MembersRequest| {
        async move {
            let context = CallContext::of(&caller, route.callers).map(CallContext::with_long_timeout);
            let metad = Arc::clone(&state.metad);
            let list = request == MembersRequest::List && context.is_ok();
            let from_leader = state.call_leader(route.path, context, request, |metad, _context, request| {
                async move { metad.members(request).await }.boxed()
            });
            match from_leader.await {
                Err(error) if list => {
                    tracing::debug!(%error, "cannot get the member list from the leader; returning this node's view");
                    metad.members(MembersRequest::List).await
                }
                result => result,
            }
        }
        .boxed()
    });
    let api = api.call(route_of(DISK), |state: State, _peer, _request: EmptyMessage| {
        async move { state.metad.check_own_disk().map(|()| EmptyMessage) }.boxed()
    });
    let api = api.call(
        route_of(HAS_DISKS),
        |state: State, _peer, _request: EmptyMessage| {
            async move { Ok::<_, MetadError>(state.metad.has_disks()) }.boxed()
        },
    );
    // On this route, a metadata node calls on its own behalf.
    api.call(route_of(PUBLISH), |state: State, peer, command: Command| {
        async move {
            let result = match peer {
                Peer::Authenticated(Identity::Metad(node)) => {
                    state.metad.record_member_row(node, command).await
                }
                other => Err(invalid_call(format!("{other} is not allowed to call this route"))),
            };
            state.metrics.record_result(PUBLISH, &result);
            result
        }
        .boxed()
    })
}

/// Adds the queries that every node handles itself.
fn local_routes(api: Api<State>) -> Api<State> {
    let route = route_of(routes::QUERY);
    let api = api.call_with(route, move |state: State, caller, query: Query| {
        async move {
            let result = match CallContext::of(&caller, route.callers) {
                Ok(context) => {
                    let result = tokio::time::timeout(context.timeout, state.metad.query(query)).await;
                    result.unwrap_or_else(|_| Err(unavailable("the query timed out")))
                }
                Err(refused) => Err(refused),
            };
            let result = result.map_err(without_redirect);
            state.metrics.record_result(route.path, &result);
            result
        }
        .boxed()
    });
    let many = route_of(routes::QUERY_MANY);
    let api = api.call_with(many, move |state: State, caller, batch: QueryManyRequest| {
        async move {
            let result = match CallContext::of(&caller, many.callers) {
                Ok(_) if batch.queries.len() > QUERIES_PER_BATCH => {
                    Err(invalid_call("too many queries in one batch"))
                }
                Ok(context) => {
                    let querying = state.metad.query_many(batch, context.format_level);
                    let result = tokio::time::timeout(context.timeout, querying).await;
                    result.unwrap_or_else(|_| Err(unavailable("the queries timed out")))
                }
                Err(refused) => Err(refused),
            };
            let result = result.map_err(without_redirect);
            state.metrics.record_result(many.path, &result);
            result
        }
        .boxed()
    });
    api.call(
        route_of(routes::STATUS),
        |state: State, _peer, _request: EmptyMessage| {
            async move {
                let result = state.metad.status();
                state.metrics.record_result(routes::STATUS, &result);
                result
            }
            .boxed()
        },
    )
}

/// Converts `NotLeader` to `Unavailable`, because a query that this node cannot serve right now does not need
/// to be redirected to the leader.
pub(super) fn without_redirect(error: MetadError) -> MetadError {
    match error {
        MetadError::NotLeader { .. } => MetadError::Unavailable("no leader is known".to_owned()),
        error => error,
    }
}

impl Metad {
    /// Rejects a call for a session that belongs to another gateway or does not exist.
    async fn check_session_owner(&self, session: SessionId, context: CallContext) -> Result<(), MetadError> {
        let instance = context.gateway()?;
        // Wait for the takeover, so that sessions opened under an earlier leader are visible.
        self.leading().await?;
        self.check_session_instance(session, instance)
    }

    fn check_session_instance(&self, session: SessionId, instance: u64) -> Result<(), MetadError> {
        let row = query::session(&**self.stale(), session).map_err(unavailable)?;
        match row {
            Some(row) if row.instance == instance => Ok(()),
            Some(_) => Err(invalid_call(format!("{session} belongs to another gateway"))),
            None => Err(MetadError::Refused(Rejection::SessionGone)),
        }
    }

    /// Submits a batch of commands. Each must belong to a session of the calling gateway.
    async fn submit_many_of(
        &self,
        request: SubmitManyRequest,
        context: CallContext,
    ) -> Result<SubmitManyReply, MetadError> {
        if request.commands.len() > COMMANDS_PER_BATCH {
            return Err(invalid_call("too many commands in one batch"));
        }
        let instance = context.gateway()?;
        // Wait for the takeover, so that sessions opened under an earlier leader are visible.
        self.leading().await?;
        let mut checked = BTreeMap::new();
        let check_owner = |session: SessionId| {
            let checked = checked.entry(session);
            checked
                .or_insert_with(|| self.check_session_instance(session, instance))
                .clone()
        };
        let responses = self.submit_many(request, check_owner).await?;
        Ok(SubmitManyReply {
            responses,
            leader: None,
        })
    }
}
