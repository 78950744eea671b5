//! The trait through which the gateway calls the metadata service. It has an in-process and a network
//! implementation.
//!
//! A client follows the leader, and briefly retries requests that are known not to have been applied. If the
//! outcome is unknown, it returns `MetadError::Unknown` and never retries.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use std::{fmt, io};
use ullage_model::command::Command;
use ullage_model::ids::SessionId;
use ullage_model::query::Query;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_protocol::address_check::{AddressCheckOrders, AddressCheckReport};
use ullage_protocol::cluster_ca::{RotationRequest, RotationStatus};
use ullage_protocol::enrol::{InviteReply, InviteRequest};
use ullage_protocol::machine::DiskList;
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{
    AllocateRequest, AllocateReservedRequest, MetadError, OpenSessionReply, OpenSessionRequest,
    ProvisionalFat, QueryReply, RenewSessionReply, RenewSessionRequest, ReportDamagedRequest, ReserveRequest,
    ResolveRequest, StatusReply, SubmitReply, SubmitRequest,
};
use ullage_protocol::reachability::ReachabilityReport;
use ullage_protocol::recovery::{RecoveryRequest, RecoveryResponse};
use ullage_protocol::repair::RepairStatusReply;
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};
use ullage_protocol::trace::{OpenTraces, TraceReport, TraceRequest, TraceResponse};
use ullage_protocol::upgrade::OlderServices;

pub type MetadFuture<'a, T> = BoxFuture<'a, Result<T, MetadError>>;

/// A streamed metadata backup. The backup is incomplete if the stream returns an error or ends without its
/// digest.
pub type BackupBytes = BoxStream<'static, io::Result<Bytes>>;

/// A client for the metadata service. Any call may be dropped at any time, which leaves its outcome unknown.
pub trait MetadClient: Send + Sync + fmt::Debug {
    fn open_session(&self, request: OpenSessionRequest) -> MetadFuture<'_, OpenSessionReply>;
    /// Renews a session. The reply contains all the cluster state that the gateway needs.
    fn renew_session(&self, request: RenewSessionRequest) -> MetadFuture<'_, RenewSessionReply>;
    /// Requests a provisional FAT.
    fn allocate(&self, request: AllocateRequest) -> MetadFuture<'_, ProvisionalFat>;
    /// Leases space from a reservation to a session.
    fn allocate_reserved(&self, request: AllocateReservedRequest) -> MetadFuture<'_, ProvisionalFat>;
    /// Requests a space reservation for a user. The reply is the same as for a command.
    fn reserve(&self, request: ReserveRequest) -> MetadFuture<'_, SubmitReply>;
    /// Submits a command. A rejection is returned as `Reply::Refused` or as `MetadError::Refused`.
    fn submit(&self, request: SubmitRequest) -> MetadFuture<'_, SubmitReply>;
    /// Returns the outcome of a sequence. After this call, the command has either been decided or never will
    /// be.
    fn resolve(&self, request: ResolveRequest) -> MetadFuture<'_, SubmitReply>;
    /// Performs a linearizable read.
    fn query(&self, query: Query) -> MetadFuture<'_, QueryReply>;
    /// Reports damaged or missing copies.
    fn report_damaged(&self, request: ReportDamagedRequest) -> MetadFuture<'_, ()>;
    fn end_session(&self, session: SessionId) -> MetadFuture<'_, ()>;
    /// Submits an operator's command outside any session. Do not use this for commands that must be applied
    /// at most once.
    fn operate(&self, command: Command) -> MetadFuture<'_, Reply>;
    /// Returns the service's status for display to operators.
    fn status(&self) -> MetadFuture<'_, StatusReply>;
    /// Lists or changes the membership of the metadata service.
    fn members(&self, request: MembersRequest) -> MetadFuture<'_, MembersReply>;
    /// Returns the status of repair and rebalancing: chunk counts by health, vendors' plans, and moves.
    fn repair_status(&self) -> MetadFuture<'_, RepairStatusReply>;
    /// Returns or advances the rotation of the cluster secret.
    fn rotate_secret(&self, _request: RotationRequest) -> MetadFuture<'_, RotationStatus> {
        let rejection = Rejection::Invalid("a standalone store has no cluster secret".to_owned());
        Box::pin(std::future::ready(Err(MetadError::Refused(rejection))))
    }
    /// Lists the gateways and vendors that may be older than the leader. A standalone store has none.
    fn older_services(&self) -> MetadFuture<'_, OlderServices> {
        Box::pin(std::future::ready(Ok(OlderServices::default())))
    }
    /// Lists the disks of all nodes. A standalone store has none.
    fn list_disks(&self) -> MetadFuture<'_, DiskList> {
        Box::pin(std::future::ready(Ok(DiskList::default())))
    }
    /// Starts a scrub of all devices of a vendor.
    fn request_scrub(&self, request: ScrubRequest) -> MetadFuture<'_, ScrubResponse>;
    /// Returns the next step of a bucket's recovery.
    fn recovery_page(&self, request: RecoveryRequest) -> MetadFuture<'_, RecoveryResponse>;
    /// Reports which vendors this gateway can connect to. A gateway without a network has nothing to report.
    fn report_reachability(&self, _report: ReachabilityReport) -> MetadFuture<'_, ()> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Sends request records, and returns the traces to record for.
    fn report_traces(&self, _report: TraceReport) -> MetadFuture<'_, OpenTraces> {
        Box::pin(std::future::ready(Ok(OpenTraces::default())))
    }
    /// Opens or continues a trace.
    fn read_trace(&self, _request: TraceRequest) -> MetadFuture<'_, TraceResponse> {
        let rejection = Rejection::Invalid("this metadata client cannot relay traces".to_owned());
        Box::pin(std::future::ready(Err(MetadError::Refused(rejection))))
    }
    /// Creates a one-time join token for a vendor.
    fn invite(&self, request: InviteRequest) -> MetadFuture<'_, InviteReply>;
    /// Reports the results of address checks, and returns the next ones. A gateway without a network gets
    /// none.
    fn exchange_address_checks(&self, _report: AddressCheckReport) -> MetadFuture<'_, AddressCheckOrders> {
        Box::pin(std::future::ready(Ok(AddressCheckOrders::default())))
    }
    /// Streams a metadata backup. Any node that has caught up can serve it.
    fn backup(&self) -> MetadFuture<'_, BackupBytes>;
    /// Returns a segment of the log after entry `after`, or `None` if no node that responds has those entries.
    fn backup_log(&self, after: Option<u64>) -> MetadFuture<'_, Option<Bytes>>;
}
