//! The routes for gateways. Only the gateway that opened a session can act for it.

use super::caller::{CallContext, invalid_call};
use super::handlers::Handlers;
use super::upgrade_api::check_finalizer;
use crate::node::Metad;
use crate::service::unavailable;
use std::collections::BTreeMap;
use tokio::time::timeout;
use ullage_model::fat::query;
use ullage_model::ids::SessionId;
use ullage_model::limits::{COMMANDS_PER_BATCH, QUERIES_PER_BATCH};
use ullage_model::rejection::Rejection;
use ullage_protocol::calls;
use ullage_protocol::metad::{EmptyMessage, MetadError, SubmitManyReply, SubmitManyRequest};

pub(super) fn add(handlers: Handlers) -> Handlers {
    reports(operations(queries(sessions(handlers))))
}

fn sessions(handlers: Handlers) -> Handlers {
    handlers
        .add(calls::SESSION_OPEN, |metad, context, request| async move {
            if metad.is_preview() && context.format_level < ullage_model::levels::PREVIEW_LEVEL {
                return Err(unavailable(
                    "this gateway's release cannot serve the preview of a restore; upgrade it",
                ));
            }
            let reply = metad
                .open_session_for_instance(request, context.gateway()?)
                .await?;
            if reply.is_preview {
                metad.preview.lock().gateways.insert(context.gateway()?);
            }
            Ok(reply)
        })
        .add(calls::SESSION_RENEW, |metad, context, request| async move {
            match metad.check_session_owner(request.session, context).await {
                Ok(()) => metad.renew_session(request).await,
                // A stale leader may have given the same ID to this gateway, which must then open a new session.
                Err(MetadError::Refused(_)) => Err(MetadError::Refused(Rejection::SessionGone)),
                Err(error) => Err(error),
            }
        })
        .add(calls::SESSION_END, |metad, context, request| async move {
            metad.check_session_owner(request.session, context).await?;
            metad.end_session(request.session).await.map(|()| EmptyMessage)
        })
        .add(calls::ALLOCATE, |metad, context, request| async move {
            metad.check_session_owner(request.session, context).await?;
            metad.allocate(request).await
        })
        .add(calls::ALLOCATE_RESERVED, |metad, context, request| async move {
            metad.check_session_owner(request.space.session, context).await?;
            metad.allocate_reserved(request).await
        })
        .add(calls::RESERVE, |metad, context, request| async move {
            metad.check_session_owner(request.session, context).await?;
            metad.reserve(request).await
        })
        .add(calls::SUBMIT, |metad, context, request| async move {
            metad.check_session_owner(request.session, context).await?;
            metad.submit(request).await
        })
        .add(calls::SUBMIT_MANY, |metad, context, request| async move {
            metad.submit_many_of(request, context).await
        })
        .add(calls::RESOLVE, |metad, context, request| async move {
            metad.check_session_owner(request.session, context).await?;
            metad.resolve(request).await
        })
        .add(calls::REPORT_DAMAGED, |metad, context, request| async move {
            metad.check_session_owner(request.session, context).await?;
            metad.report_damaged(request).await.map(|()| EmptyMessage)
        })
}

fn queries(handlers: Handlers) -> Handlers {
    handlers
        .add(calls::QUERY, |metad, context, query| async move {
            metad.check_reader(context)?;
            let result = timeout(context.timeout, metad.query(query)).await;
            result.unwrap_or_else(|_| Err(unavailable("the query timed out")))
        })
        .add(calls::QUERY_MANY, |metad, context, batch| async move {
            metad.check_reader(context)?;
            if batch.queries.len() > QUERIES_PER_BATCH {
                return Err(invalid_call("too many queries in one batch"));
            }
            let result = timeout(context.timeout, metad.query_many(batch)).await;
            result.unwrap_or_else(|_| Err(unavailable("the queries timed out")))
        })
        .add(calls::STATUS, |metad, _, _| async move { metad.status() })
}

/// Adds the calls that a gateway makes for the operator.
fn operations(handlers: Handlers) -> Handlers {
    handlers
        .add(calls::OPERATE, |metad, context, command| async move {
            check_finalizer(&command, context)?;
            metad.operate(command).await
        })
        .add(calls::INVITE, |metad, _, request| async move {
            metad.invite(request).await
        })
        .add(calls::REPAIR_STATUS, |metad, _, _| async move {
            metad.repair_status().await
        })
        .add(calls::LIST_DISKS, |metad, _, _| async move {
            metad.list_disks().await
        })
        .add(calls::OLDER_SERVICES, |metad, _, _| async move {
            metad.older_services().await
        })
        .add(calls::RECOVERY_PAGE, |metad, _, request| async move {
            metad.recovery_page(request).await
        })
        .add(calls::OFF_SITE_CHECK, |metad, _, request| async move {
            metad.check_off_site(request).await
        })
        .add(calls::RESTORE, |metad, _, request| async move {
            metad.restore(request).await
        })
        .add(calls::SCRUB, |metad, _, request| async move {
            metad.request_scrub(request).await
        })
        .add(calls::CA_ROTATION, |metad, _, request| async move {
            metad.rotate_secret(request).await
        })
        .add(calls::TRACE_READ, |metad, _, request| async move {
            metad.read_trace(request).await
        })
}

/// Adds the periodic reports. Vendors report their CAs too.
fn reports(handlers: Handlers) -> Handlers {
    handlers
        .add(calls::TRACE_REPORT, |metad, context, report| async move {
            metad.report_traces(context.gateway()?, report).await
        })
        .add(calls::ALERT_LEASE, |metad, _, request| async move {
            metad.take_alert_lease(request).await
        })
        .add(calls::MACHINE_REPORT, |metad, context, report| async move {
            metad.report_machine(context.gateway()?, report).await
        })
        .add(calls::REACHABILITY, |metad, context, report| async move {
            metad.report_reachability(context.gateway()?, report).await?;
            Ok(EmptyMessage)
        })
        .add(calls::ADDRESS_CHECKS, |metad, context, report| async move {
            metad.exchange_address_checks(context.gateway()?, report).await
        })
        .add(calls::CA_REPORT, |metad, context, report| async move {
            metad.report_cas(context.principal, report).await
        })
}

impl Metad {
    /// A gateway that still has the original's session would serve a preview to every user.
    fn check_reader(&self, context: CallContext) -> Result<(), MetadError> {
        match self.is_preview() && !self.preview.lock().gateways.contains(&context.gateway()?) {
            true => Err(unavailable(ullage_protocol::restore::PREVIEW_REASON)),
            false => Ok(()),
        }
    }

    /// Rejects a call for a session that belongs to another gateway or does not exist.
    async fn check_session_owner(&self, session: SessionId, context: CallContext) -> Result<(), MetadError> {
        let instance = context.gateway()?;
        // Wait for the takeover, so that sessions opened under an earlier leader are visible.
        self.leading().await?;
        self.check_session_instance(session, instance)
    }

    fn check_session_instance(&self, session: SessionId, instance: u64) -> Result<(), MetadError> {
        let row = query::session(&**self.stale(), session)?;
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
