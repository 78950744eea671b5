//! The trait through which the gateway calls the metadata service. A standalone store implements it with direct calls,
//! and `NetworkMetad` with direct calls and the network.
//!
//! A client follows the leader, and briefly retries requests that are known not to have been applied. If the
//! outcome is unknown, it returns `MetadError::Unknown` and never retries.

use bytes::Bytes;
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use std::{fmt, io};
use ullage_model::command::Command;
use ullage_model::ids::SessionId;
use ullage_model::query::Query;
use ullage_model::reply::Reply;
use ullage_protocol::calls::{self, Call};
use ullage_protocol::enrol::{InviteReply, InviteRequest};
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{
    AllocateRequest, AllocateReservedRequest, EmptyMessage, EndSessionRequest, MetadError, OpenSessionReply,
    OpenSessionRequest, ProvisionalFat, QueryReply, RenewSessionReply, RenewSessionRequest,
    ReportDamagedRequest, ReserveRequest, ResolveRequest, StatusReply, SubmitReply, SubmitRequest,
};
use ullage_protocol::off_site::{CheckRequest, CheckResponse};
use ullage_protocol::recovery::{RecoveryRequest, RecoveryResponse};
use ullage_protocol::repair::RepairStatusReply;
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};
use ullage_protocol::trace::{OpenTraces, TraceReport, TraceRequest, TraceResponse};
use ullage_transport::metad_call::{AnyCall, AnyMessage, Message, downcast, erase};

pub type MetadFuture<'a, T> = BoxFuture<'a, Result<T, MetadError>>;

/// A streamed metadata backup. The backup is incomplete if the stream returns an error or ends without its
/// digest.
pub type BackupBytes = BoxStream<'static, io::Result<Bytes>>;

macro_rules! named_calls {
    ($($(#[$doc:meta])* fn $name:ident($request:ty) -> $response:ty = $call:ident;)*) => {$(
        $(#[$doc])*
        fn $name(&self, request: $request) -> MetadFuture<'_, $response> {
            send_typed(self, calls::$call, request)
        }
    )*};
}

/// A client for the metadata service. Any call may be dropped at any time, which leaves its outcome unknown.
///
/// `call` makes any call of [`calls`]. A call has a method of its own only if a client batches or reroutes it, or if tests inject
/// faults into it.
pub trait MetadClient: Send + Sync + fmt::Debug {
    fn send<'a>(&'a self, call: &'a dyn AnyCall) -> MetadFuture<'a, AnyMessage>;
    /// Streams a metadata backup. Any node that has caught up can serve it.
    fn backup(&self) -> MetadFuture<'_, BackupBytes>;
    /// Returns a segment of the log after entry `after`, or `None` if no node that responds has those entries.
    fn backup_log(&self, after: Option<u64>) -> MetadFuture<'_, Option<Bytes>>;

    named_calls! {
        fn open_session(OpenSessionRequest) -> OpenSessionReply = SESSION_OPEN;
        /// Renews a session. The reply contains all the cluster state that the gateway needs.
        fn renew_session(RenewSessionRequest) -> RenewSessionReply = SESSION_RENEW;
        /// Requests a provisional FAT.
        fn allocate(AllocateRequest) -> ProvisionalFat = ALLOCATE;
        /// Leases space from a reservation to a session.
        fn allocate_reserved(AllocateReservedRequest) -> ProvisionalFat = ALLOCATE_RESERVED;
        /// Requests a space reservation for a user. The reply is the same as for a command.
        fn reserve(ReserveRequest) -> SubmitReply = RESERVE;
        /// Submits a command. A rejection is returned as `Reply::Refused` or as `MetadError::Refused`.
        fn submit(SubmitRequest) -> SubmitReply = SUBMIT;
        /// Returns the outcome of a sequence. After this call, the command has either been decided or never will be.
        fn resolve(ResolveRequest) -> SubmitReply = RESOLVE;
        /// Performs a linearizable read.
        fn query(Query) -> QueryReply = QUERY;
        /// Submits an operator's command outside any session. Do not use this for commands that must be applied at most once.
        fn operate(Command) -> Reply = OPERATE;
        /// Lists or changes the membership of the metadata service.
        fn members(MembersRequest) -> MembersReply = MEMBERS;
        /// Starts a scrub of all devices of a vendor.
        fn request_scrub(ScrubRequest) -> ScrubResponse = SCRUB;
        /// Returns the next step of a bucket's recovery.
        fn recovery_page(RecoveryRequest) -> RecoveryResponse = RECOVERY_PAGE;
        /// Returns the next step of a check of the off-site copy.
        fn check_off_site(CheckRequest) -> CheckResponse = OFF_SITE_CHECK;
        /// Sends request records, and returns the traces to record for.
        fn report_traces(TraceReport) -> OpenTraces = TRACE_REPORT;
        /// Opens or continues a trace.
        fn read_trace(TraceRequest) -> TraceResponse = TRACE_READ;
        /// Creates a one-time join token for a vendor.
        fn invite(InviteRequest) -> InviteReply = INVITE;
    }

    /// Reports damaged or missing copies.
    fn report_damaged(&self, request: ReportDamagedRequest) -> MetadFuture<'_, ()> {
        Box::pin(send_typed(self, calls::REPORT_DAMAGED, request).map_ok(drop))
    }

    fn end_session(&self, session: SessionId) -> MetadFuture<'_, ()> {
        Box::pin(send_typed(self, calls::SESSION_END, EndSessionRequest { session }).map_ok(drop))
    }

    /// Returns the service's status for display to operators.
    fn status(&self) -> MetadFuture<'_, StatusReply> {
        send_typed(self, calls::STATUS, EmptyMessage)
    }

    /// Returns the status of repair and rebalancing: chunk counts by health, vendors' plans, and moves.
    fn repair_status(&self) -> MetadFuture<'_, RepairStatusReply> {
        send_typed(self, calls::REPAIR_STATUS, EmptyMessage)
    }
}

impl dyn MetadClient {
    /// Makes a call that has no method of its own.
    pub fn call<Req: Message + Clone, Resp: Message>(
        &self,
        call: Call<Req, Resp>,
        request: Req,
    ) -> MetadFuture<'_, Resp> {
        send_typed(self, call, request)
    }
}

pub(super) fn send_typed<Req: Message + Clone, Resp: Message>(
    client: &(impl MetadClient + ?Sized),
    call: Call<Req, Resp>,
    request: Req,
) -> MetadFuture<'_, Resp> {
    Box::pin(async move { downcast(client.send(&erase(call, &request)).await?) })
}
