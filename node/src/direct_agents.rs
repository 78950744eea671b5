//! Calls the vendor agents in this process directly, for `ullage standalone` and `ullage node`. The agents check access tokens,
//! digests and checksums as they do for requests from the network, except as [`Agent::put_local_chunk`] and
//! [`Agent::read_plain`] describe.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use parking_lot::RwLock;
use std::sync::Arc;
use ullage_gateway_core::cluster::agent_client::{
    AgentClient, ChunkStream, PlainStream, ReportStream, StoredStream,
};
use ullage_gateway_core::cluster::local_fats::{LocalCopies, LocalFatError, LocalFats};
use ullage_model::ids::{CopyId, DeviceId, VendorId};
use ullage_protocol::chunk::{
    ChunkHeader, ChunkPart, ChunkRejection, DownloadConfirmation, HopReport, LocalFatCopy, ReadRequest,
};
use ullage_protocol::frames::CopyKey;
use ullage_protocol::proof::{ProveReply, ProveRequest};
use ullage_protocol::rebuild::ShardReadRequest;
use ullage_vendor_agent::{Agent, ChunkParts, HopReports, PeerSender};

/// The agents of this process that are open. Clones share the list.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("DirectAgents({})", self.all().len())]
pub struct DirectAgents {
    agents: Arc<RwLock<Arc<[Arc<Agent>]>>>,
    shared_bytes_max: Option<u64>,
}

impl DirectAgents {
    /// An agent keeps the gateway's buffers until it has written them. It gets copies while it has more than `bytes` in flight, so
    /// that a stalled disk cannot use up the memory that the gateway needs for writes to other vendors. The gateway itself limits
    /// what all disks of a node hold together.
    pub fn sharing_at_most(bytes: u64) -> Self {
        Self {
            shared_bytes_max: Some(bytes),
            ..Self::default()
        }
    }

    pub fn add(&self, agent: &Arc<Agent>) {
        let mut all = self.agents.write();
        if !all.iter().any(|other| Arc::ptr_eq(other, agent)) {
            *all = all.iter().chain([agent]).cloned().collect();
        }
    }

    pub fn remove(&self, agent: &Arc<Agent>) {
        let mut all = self.agents.write();
        *all = all
            .iter()
            .filter(|other| !Arc::ptr_eq(other, agent))
            .cloned()
            .collect();
    }

    pub fn all(&self) -> Arc<[Arc<Agent>]> {
        Arc::clone(&self.agents.read())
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
                .map(LocalFatCopy::from);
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
    fn is_local(&self, vendor: VendorId) -> bool {
        self.all()
            .iter()
            .any(|agent| agent.vendor() == Some(vendor) && (agent.is_active() || agent.can_serve()))
    }

    fn can_serve_locally(&self, vendor: VendorId) -> Option<bool> {
        Some(self.agent(vendor).ok()?.can_serve())
    }

    fn put_chunk(
        &self,
        to: VendorId,
        header: ChunkHeader,
        parts: ChunkStream,
    ) -> BoxFuture<'static, Result<ReportStream, ChunkRejection>> {
        let agent = self.agent(to);
        let shared_bytes_max = self.shared_bytes_max.unwrap_or(u64::MAX);
        async move {
            let agent = agent?;
            let receiver = Arc::clone(&agent);
            let parts = parts.map_ok(move |part| match part {
                ChunkPart::Data(bytes) if receiver.in_flight_bytes() > shared_bytes_max => {
                    ChunkPart::Data(Bytes::copy_from_slice(&bytes))
                }
                part => part,
            });
            Ok(agent.put_local_chunk(header, parts.boxed()))
        }
        .boxed()
    }

    fn read(
        &self,
        to: VendorId,
        request: ReadRequest,
    ) -> BoxFuture<'static, Result<StoredStream, ChunkRejection>> {
        let agent = self.agent(to);
        async move { agent?.read(request).await }.boxed()
    }

    fn read_plain(&self, to: VendorId, request: &ReadRequest, key: CopyKey) -> Option<PlainStream> {
        self.agent(to).ok()?.read_plain(request, key)
    }

    fn confirm_downloads(
        &self,
        to: VendorId,
        confirmation: DownloadConfirmation,
    ) -> BoxFuture<'static, Result<(), ChunkRejection>> {
        std::future::ready(self.agent(to).map(|agent| agent.confirm_downloads(confirmation))).boxed()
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
