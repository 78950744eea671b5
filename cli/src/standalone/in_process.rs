//! In-process implementations of the metadata clients, which a cluster implements over the network.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use ullage_gateway_core::cluster::metad_client::{BackupBytes, MetadClient, MetadFuture};
use ullage_metad::node::Metad;
use ullage_model::command::Command;
use ullage_model::fat::query::{CompareReply, CompareRequest};
use ullage_model::fat::query::{CopyVerdictReply, CopyVerdictRequest};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::SessionId;
use ullage_model::query::Query;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply, RegisterReply};
use ullage_protocol::enrol::{InviteReply, InviteRequest};
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{
    AllocateRequest, AllocateReservedRequest, MetadError, OpenSessionReply, OpenSessionRequest,
    ProvisionalFat, QueryReply, RenewSessionReply, RenewSessionRequest, ReportDamagedRequest, ReserveRequest,
    ResolveRequest, StatusReply, SubmitReply, SubmitRequest,
};
use ullage_protocol::recovery::{RecoveryRequest, RecoveryResponse};
use ullage_protocol::repair::{OfferReply, OfferRequest, RepairStatusReply};
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};
use ullage_protocol::trace::{OpenTraces, TraceReport, TraceRequest, TraceResponse};
use ullage_protocol::vendor_backup::{BackupPoll, BackupPollReply};
use ullage_vendor_agent as agent;

/// The metadata service, called directly.
#[derive(Clone, Debug)]
pub struct DirectMetad(pub Arc<Metad>);

impl MetadClient for DirectMetad {
    fn open_session(&self, request: OpenSessionRequest) -> MetadFuture<'_, OpenSessionReply> {
        self.0.open_session(request).boxed()
    }

    fn renew_session(&self, request: RenewSessionRequest) -> MetadFuture<'_, RenewSessionReply> {
        self.0.renew_session(request).boxed()
    }

    fn allocate(&self, request: AllocateRequest) -> MetadFuture<'_, ProvisionalFat> {
        self.0.allocate(request).boxed()
    }

    fn allocate_reserved(&self, request: AllocateReservedRequest) -> MetadFuture<'_, ProvisionalFat> {
        self.0.allocate_reserved(request).boxed()
    }

    fn reserve(&self, request: ReserveRequest) -> MetadFuture<'_, SubmitReply> {
        self.0.reserve(request).boxed()
    }

    fn submit(&self, request: SubmitRequest) -> MetadFuture<'_, SubmitReply> {
        self.0.submit(request).boxed()
    }

    fn resolve(&self, request: ResolveRequest) -> MetadFuture<'_, SubmitReply> {
        self.0.resolve(request).boxed()
    }

    fn query(&self, query: Query) -> MetadFuture<'_, QueryReply> {
        self.0.query(query).boxed()
    }

    fn report_damaged(&self, request: ReportDamagedRequest) -> MetadFuture<'_, ()> {
        self.0.report_damaged(request).boxed()
    }

    fn end_session(&self, session: SessionId) -> MetadFuture<'_, ()> {
        self.0.end_session(session).boxed()
    }

    fn operate(&self, command: Command) -> MetadFuture<'_, Reply> {
        self.0.operate(command).boxed()
    }

    fn status(&self) -> MetadFuture<'_, StatusReply> {
        std::future::ready(self.0.status()).boxed()
    }

    fn members(&self, request: MembersRequest) -> MetadFuture<'_, MembersReply> {
        match request {
            MembersRequest::List => self.0.members(request).boxed(),
            _ => std::future::ready(Err(unsupported_in_standalone())).boxed(),
        }
    }

    fn repair_status(&self) -> MetadFuture<'_, RepairStatusReply> {
        self.0.repair_status().boxed()
    }

    fn recovery_page(&self, request: RecoveryRequest) -> MetadFuture<'_, RecoveryResponse> {
        self.0.recovery_page(request)
    }

    fn request_scrub(&self, request: ScrubRequest) -> MetadFuture<'_, ScrubResponse> {
        self.0.request_scrub(request).boxed()
    }

    fn report_traces(&self, report: TraceReport) -> MetadFuture<'_, OpenTraces> {
        self.0.report_traces(0, report).boxed()
    }

    fn read_trace(&self, request: TraceRequest) -> MetadFuture<'_, TraceResponse> {
        self.0.read_trace(request).boxed()
    }

    fn backup_log(&self, after: Option<u64>) -> MetadFuture<'_, Option<Bytes>> {
        self.0.backup_log(after).boxed()
    }

    fn backup(&self) -> MetadFuture<'_, BackupBytes> {
        self.0.backup().boxed()
    }

    fn invite(&self, _request: InviteRequest) -> MetadFuture<'_, InviteReply> {
        std::future::ready(Err(unsupported_in_standalone())).boxed()
    }
}

/// Returns the error for operations that only a cluster supports.
fn unsupported_in_standalone() -> MetadError {
    MetadError::Refused(Rejection::Invalid(
        "not supported by a standalone store: it has a single metadata node, and its vendors are configured at startup. \
         To add other machines, stop it, run `ullage keygen --node FILE --from-standalone DIR`, and start `ullage node` with an \
         `--address` that they can reach; see docs/getting-started/cluster.md"
            .to_owned(),
    ))
}

fn to_agent_error(error: MetadError) -> agent::MetadError {
    match error {
        MetadError::Refused(Rejection::VendorRevoked(vendor)) => agent::MetadError::Removed(vendor),
        MetadError::Refused(rejection) => agent::MetadError::Refused(rejection.to_string()),
        other => agent::MetadError::Unavailable(other.to_string()),
    }
}

/// One vendor agent's direct link to the metadata service. It records whether the vendor was removed.
#[derive(Debug)]
pub struct VendorLink {
    pub metad: Arc<Metad>,
    pub directory: PathBuf,
    pub removed: OnceLock<()>,
}

impl VendorLink {
    pub fn is_removed(&self) -> bool {
        self.removed.get().is_some()
    }

    /// Records the removal, and logs a warning the first time.
    pub fn report_removal(&self) {
        self.removed.get_or_init(|| {
            tracing::warn!(
                directory = %self.directory.display(),
                "a vendor was removed or revoked; the store runs without it and keeps its files. To use the \
                 space again, stop the store, delete this directory and start the store: a new, empty vendor \
                 replaces it"
            );
        });
    }
}

impl agent::MetadClient for VendorLink {
    fn register(&self, request: RegisterRequest) -> BoxFuture<'_, Result<RegisterReply, agent::MetadError>> {
        self.metad
            .register(request)
            .map(|result| result.map_err(to_agent_error))
            .boxed()
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'_, Result<HeartbeatReply, agent::MetadError>> {
        self.metad
            .heartbeat(heartbeat)
            .map(|result| result.map_err(to_agent_error))
            .inspect(|response| {
                if matches!(response, Err(agent::MetadError::Removed(_))) {
                    self.report_removal();
                }
            })
            .boxed()
    }

    fn poll_backup<'a>(
        &'a self,
        _node: &'a str,
        poll: BackupPoll,
    ) -> BoxFuture<'a, Result<BackupPollReply, agent::MetadError>> {
        self.metad
            .poll_backup(poll)
            .map(|result| result.map_err(to_agent_error))
            .boxed()
    }

    fn compare(&self, request: CompareRequest) -> BoxFuture<'_, Result<CompareReply, agent::MetadError>> {
        self.metad
            .compare(request)
            .map(|result| result.map_err(to_agent_error))
            .boxed()
    }

    fn offer(&self, request: OfferRequest) -> BoxFuture<'_, Result<OfferReply, agent::MetadError>> {
        self.metad
            .offer(request)
            .map(|result| result.map_err(to_agent_error))
            .boxed()
    }

    fn evaluate_copies(
        &self,
        request: CopyVerdictRequest,
    ) -> BoxFuture<'_, Result<CopyVerdictReply, agent::MetadError>> {
        self.metad
            .evaluate_copies(request)
            .map(|result| result.map_err(to_agent_error))
            .boxed()
    }
}
