//! The requests that gateways send to the metadata service, and their replies: sessions, provisional FATs,
//! commands and reads. Each pair of structs is one call.

mod reserve;

use crate::chunk::AccessToken;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::versioned;
use ullage_model::command::SessionCommand;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::rows::{ClassRow, InlineRow, LeaseRow, VendorRow};
use ullage_model::fat::site::TrustRules;
use ullage_model::ids::{ClusterId, Epoch, KekId, LeaseId, ReservationId, SessionId, UserId, VendorId};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;
use ullage_model::signature::PublicKey;
use ullage_model::store::StoreError;
use ullage_model::traffic::TrafficReport;

pub use reserve::ReserveRequest;

/// Opens a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSessionRequest {
    /// The gateway's display name.
    pub gateway: String,
    /// The KEK that the gateway holds.
    pub kek: KekId,
    /// The KEK's check value. A gateway whose value differs from the replicated one is rejected.
    pub kek_value: Bytes,
}

/// A new session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSessionReply {
    pub cluster: ClusterId,
    pub epoch: Epoch,
    pub session: SessionId,
    /// The replicated check value of the KEK, which must equal the one in the request.
    pub kek_value: Bytes,
    /// The session belongs to the preview of a restore, and ends with it.
    pub is_preview: bool,
}

/// Renews a session, to keep it alive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewSessionRequest {
    pub session: SessionId,
    /// The gateway has received all outcomes below this sequence.
    pub acknowledged_below: u64,
    /// See `SessionRow::observed_index`.
    pub observed_index: u64,
    pub vendors: VendorSelection,
}

/// The vendors that a gateway requests. A small cluster always returns all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum VendorSelection {
    #[default]
    All,
    /// These vendors, those of the session's leases, and some whose reachability the leader wants checked.
    InUse(Vec<VendorId>),
    /// Only these vendors. The session is not renewed.
    Lookup(Vec<VendorId>),
}

/// The information that a gateway needs about a vendor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorInfo {
    pub row: VendorRow,
    /// An access token that lets the requesting session read from the vendor.
    pub read_token: AccessToken,
}

/// The cluster state that a gateway needs. Each renewal replaces all of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewSessionReply {
    /// The current cluster time.
    pub cluster_time: ClusterTime,
    /// The log index at which this state was read.
    pub index: u64,
    /// The session's open leases. The gateway must return any that it does not know.
    pub leases: Vec<LeaseRow>,
    pub vendors: Vec<VendorInfo>,
    pub classes: Vec<ClassRow>,
    /// The inlining settings and usage.
    pub inline: InlineRow,
    /// The cluster's format level, or 0 if it was not reported.
    pub format_level: u32,
    /// The traffic of vendors whose owners have set limits.
    pub traffic: Vec<(VendorId, TrafficReport)>,
    /// Placement rules that follow from limited trust in vendors.
    pub trust: TrustRules,
    /// The number of chunks that await conversion.
    pub unconverted: u64,
    /// `vendors`, `traffic` and `trust` cover only the requested [`VendorSelection`].
    pub is_partial: bool,
    /// All revoked vendors, in a partial reply to [`VendorSelection::InUse`].
    pub revoked: Vec<VendorId>,
}

/// Requests a lease on space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllocateRequest {
    pub session: SessionId,
    /// The command's sequence number.
    pub sequence: u64,
    /// The name of the class.
    pub class: String,
    /// The desired space per vendor, in bytes. The leader allocates less if space is short, but never less
    /// than `min_bytes` per vendor.
    pub bytes: u64,
    /// The minimum useful space per vendor, in bytes.
    pub min_bytes: u64,
    /// Vendors to exclude, because this gateway's latency to them exceeds the class's limit.
    pub avoid: Vec<VendorId>,
}

/// Requests a lease on reserved space. This is a separate call, so that a node that does not support
/// reservations cannot mistake it for an ordinary allocation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllocateReservedRequest {
    /// The requested space.
    pub space: AllocateRequest,
    /// The reservation to take it from.
    pub reservation: ReservationId,
    /// The user on whose behalf the data is stored.
    pub user: UserId,
}

/// One row of a provisional FAT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProvisionalRow {
    pub vendor: VendorId,
    /// The device class whose space is locked.
    pub device_class: String,
    /// The locked space in bytes.
    pub bytes: u64,
    /// The access token that lets the session write to this vendor under this lease.
    pub access_token: AccessToken,
}

/// A provisional FAT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProvisionalFat {
    pub lease: LeaseId,
    /// The name of its class.
    pub class: String,
    /// In cluster time.
    pub deadline: ClusterTime,
    /// The rows cover at least as many vendors and zones as the class requires for its copies.
    pub rows: Vec<ProvisionalRow>,
}

/// Submits a command within a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmitRequest {
    pub session: SessionId,
    pub sequence: u64,
    pub command: SessionCommand,
}

/// The reply to a submitted command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmitReply {
    /// The log index at which the command was decided. For a stored outcome, this is the index of the
    /// repeated request.
    pub index: u64,
    pub reply: Reply,
    /// The leader's address, if the called node forwarded the request to it. Calling that address next time
    /// saves a hop.
    pub leader: Option<String>,
}

/// A batch of session commands from one gateway, each as the `codec` bytes of a `Command::InSession`. They
/// are proposed together in this order, and each is decided independently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmitManyRequest {
    /// At most `limits::COMMANDS_PER_BATCH`.
    pub commands: Vec<Bytes>,
}

/// The result of one command in a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmitResult {
    /// As in [`SubmitReply`].
    pub index: u64,
    /// The `codec` bytes of the `Reply`.
    pub reply: Bytes,
}

/// The reply to a batch of commands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmitManyReply {
    /// One result for each command, in request order.
    pub responses: Vec<Result<SubmitResult, MetadError>>,
    /// As in [`SubmitReply`].
    pub leader: Option<String>,
}

/// A batch of independent queries from one gateway.
/// [`Query::reads_many_rows`] must be false for each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryManyRequest {
    /// At most `limits::QUERIES_PER_BATCH`.
    pub queries: Vec<Query>,
}

/// The reply to a batch of queries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryManyReply {
    /// The log index at which the state was read.
    pub index: u64,
    /// One result for each query, in request order. `Overloaded` means that the query has to wait for the disk,
    /// and must be sent alone.
    pub responses: Vec<Result<QueryResponse, MetadError>>,
}

/// Requests the outcome of a sequence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolveRequest {
    pub session: SessionId,
    pub sequence: u64,
}

/// Copies that a gateway found damaged or missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportDamagedRequest {
    pub session: SessionId,
    pub vendor: VendorId,
    pub copies: Vec<DamagedCopy>,
}

/// The status of the metadata service, for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReply {
    pub cluster: ClusterId,
    pub epoch: Epoch,
    /// The responding node.
    pub node: u64,
    /// The leader, as known to that node.
    pub leader: Option<u64>,
    /// Raft term.
    pub term: u64,
    /// Last applied log index.
    pub applied_index: u64,
    pub cluster_time: ClusterTime,
    /// Live sessions.
    pub sessions: u64,
    /// Open and closing leases.
    pub leases: u64,
    /// The number of unacknowledged deletion orders, capped at 10,000.
    pub deletion_backlog: u64,
    /// The number of entries in the garbage queue, capped at 10,000.
    pub garbage_backlog: u64,
    /// The keys whose access tokens are valid.
    pub issuers: Vec<PublicKey>,
}

/// A request without parameters, or a successful reply without data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EmptyMessage;

/// Ends a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndSessionRequest {
    pub session: SessionId,
}

/// Why a call to the metadata service failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum MetadError {
    /// Definitely not executed: there is no leader, the node is not ready, or it rejected the call before
    /// proposing it. The call may be retried.
    #[error("the metadata service is unavailable: {0}")]
    Unavailable(String),
    /// Definitely not executed: too many requests are in flight.
    #[error("the metadata service is overloaded")]
    Overloaded,
    /// Possibly executed. The caller can find out with `Resolve`.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// Definitely not executed, and retrying will not help.
    #[error("rejected: {0}")]
    Refused(#[from] ullage_model::rejection::Rejection),
    /// The cluster has too little space, even after recalling leases.
    #[error("insufficient space: {0}")]
    NoSpace(String),
    /// Definitely not executed: this node is not the leader and cannot forward the call. See
    /// [`crate::leader`].
    #[error("this metadata node is not the leader")]
    NotLeader {
        /// The leader's address, if known.
        leader: Option<String>,
    },
    /// Too few vendors are online for the class's write quorum.
    #[error("too few vendors are online: {0}")]
    VendorsOffline(String),
    /// Another agent has registered with the caller's key. After a heartbeat, the caller must register again;
    /// after a registration, it must stop. Returned only for requests that name an agent instance.
    #[error("{0}")]
    VendorInUse(String),
}

/// A failed read of a replica's state has changed nothing, so the call may be retried.
impl From<StoreError> for MetadError {
    fn from(error: StoreError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

versioned!(
    MetadError, SubmitReply, SubmitManyReply, RenewSessionRequest = 2, RenewSessionReply = 4, ReserveRequest = 2, OpenSessionRequest,
    AllocateRequest,
    AllocateReservedRequest,
    ProvisionalFat,
    SubmitRequest,
    SubmitManyRequest,
    QueryManyRequest,
    QueryManyReply,
    ResolveRequest,
    QueryReply,
    ReportDamagedRequest,
    StatusReply,
    EmptyMessage as "Done",
    EndSessionRequest,
);

/// The reply to a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryReply {
    /// The log index at which the state was read.
    pub index: u64,
    pub response: QueryResponse,
}
