//! In-process implementations of the client traits that a cluster implements over the network.

use futures::FutureExt;
use futures::future::BoxFuture;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use ullage_gateway::cluster::agent_client::{AgentClient, ChunkStream, ReportStream, StoredStream};
use ullage_gateway::cluster::local_fats::{LocalCopies, LocalCopy, LocalFatError, LocalFats};
use ullage_gateway::cluster::metad_client::{BackupBytes, MetadClient, MetadFuture};
use ullage_metad::node::Metad;
use ullage_model::command::Command;
use ullage_model::fat::query::{CompareReply, CompareRequest};
use ullage_model::fat::query::{CopyVerdictReply, CopyVerdictRequest};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{CopyId, DeviceId, SessionId, VendorId};
use ullage_model::query::Query;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply, RegisterReply};
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection, HopReport, ReadRequest};
use ullage_protocol::enrol::{InviteReply, InviteRequest};
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{
    AllocateRequest, AllocateReservedRequest, MetadError, OpenSessionReply, OpenSessionRequest,
    ProvisionalFat, QueryReply, RenewSessionReply, RenewSessionRequest, ReportDamagedRequest, ReserveRequest,
    ResolveRequest, StatusReply, SubmitReply, SubmitRequest,
};
use ullage_protocol::proof::{ProveReply, ProveRequest};
use ullage_protocol::rebuild::ShardReadRequest;
use ullage_protocol::repair::{OfferReply, OfferRequest, RepairStatusReply};
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};
use ullage_vendor_agent::{self as agent, Agent, ChunkParts, HopReports, PeerSender};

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

    fn request_scrub(&self, request: ScrubRequest) -> MetadFuture<'_, ScrubResponse> {
        self.0.request_scrub(request).boxed()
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
        "not supported by a standalone store: it has a single metadata node, and its vendors are configured at startup"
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

/// The agents of this process, called directly. The list is set once all agents are open; until then, no
/// vendor is reachable.
#[derive(Clone, Default)]
pub struct DirectAgents(Arc<RwLock<Arc<[Arc<Agent>]>>>);

impl fmt::Debug for DirectAgents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DirectAgents").field(&self.all().len()).finish()
    }
}

impl DirectAgents {
    /// Replaces the agents and returns the previous ones.
    pub fn set(&self, agents: Vec<Arc<Agent>>) -> Arc<[Arc<Agent>]> {
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut *all, agents.into())
    }

    pub fn all(&self) -> Arc<[Arc<Agent>]> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn agent(&self, vendor: VendorId) -> Result<Arc<Agent>, ChunkRejection> {
        let all = self.all();
        let found = all.iter().find(|agent| agent.vendor() == Some(vendor));
        found
            .cloned()
            .ok_or_else(|| ChunkRejection::Link(format!("{vendor} is not in this process")))
    }
}

impl LocalFats for DirectAgents {
    fn copies(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
        limit: usize,
    ) -> BoxFuture<'_, Result<LocalCopies, LocalFatError>> {
        let agent = self.agent(vendor).map_err(|_| LocalFatError::Unreachable(vendor));
        async move {
            let listed = agent?.list_copies(after, limit).await;
            let listed = listed.map_err(|error| LocalFatError::Failed(error.to_string()))?;
            let next = listed
                .last()
                .filter(|_| listed.len() == limit)
                .map(|last| last.copy);
            let copies = listed
                .into_iter()
                .filter(|copy| !copy.erased)
                .map(|copy| LocalCopy {
                    copy: copy.copy,
                    plaintext_bytes: copy.plaintext_bytes,
                    devices: copy.pieces.iter().map(|piece| piece.device).collect(),
                    complete: copy.complete,
                });
            Ok(LocalCopies {
                copies: copies.collect(),
                next,
            })
        }
        .boxed()
    }

    fn device_paths(&self, vendor: VendorId) -> BoxFuture<'_, Vec<(DeviceId, String)>> {
        let paths = self
            .agent(vendor)
            .map(|agent| agent.device_paths())
            .unwrap_or_default();
        let paths = paths
            .into_iter()
            .map(|(device, path)| (device, path.display().to_string()));
        std::future::ready(paths.collect()).boxed()
    }
}

impl AgentClient for DirectAgents {
    fn put_chunk(
        &self,
        to: VendorId,
        header: ChunkHeader,
        parts: ChunkStream,
    ) -> BoxFuture<'static, Result<ReportStream, ChunkRejection>> {
        let agent = self.agent(to);
        async move { Ok(agent?.put_chunk(header, parts).await) }.boxed()
    }

    fn read(
        &self,
        to: VendorId,
        request: ReadRequest,
    ) -> BoxFuture<'static, Result<StoredStream, ChunkRejection>> {
        let agent = self.agent(to);
        async move { agent?.read(request).await }.boxed()
    }

    fn prove(
        &self,
        to: VendorId,
        request: ProveRequest,
    ) -> BoxFuture<'static, Result<ProveReply, ChunkRejection>> {
        let agent = self.agent(to);
        async move { agent?.prove(request).await }.boxed()
    }
}

impl PeerSender for DirectAgents {
    fn read_shard(&self, request: ShardReadRequest) -> BoxFuture<'_, Result<StoredStream, ChunkRejection>> {
        async move { self.agent(request.source)?.read_shard(request).await }.boxed()
    }

    fn put_chunk(
        &self,
        vendor: VendorId,
        header: ChunkHeader,
        parts: ChunkParts,
    ) -> BoxFuture<'_, HopReports> {
        async move {
            match self.agent(vendor) {
                Ok(agent) => agent.put_chunk(header, parts).await,
                Err(refusal) => {
                    let failed = HopReport::Failed {
                        vendor,
                        from: None,
                        refusal,
                    };
                    Box::pin(futures::stream::iter([failed])) as HopReports
                }
            }
        }
        .boxed()
    }
}
