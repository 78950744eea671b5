//! Sends copies and shards to the other agents of the same host without the network. The receiver checks access tokens and digests
//! as usual, and rejects a revoked sender.

use super::roster::Roster;
use crate::agent::Agent;
use crate::environment::{ChunkParts, HopReports, PeerSender, StoredBytes, rejected_by};
use crate::network::NetworkPeers;
use futures::future::BoxFuture;
use std::sync::Arc;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection};
use ullage_protocol::rebuild::ShardReadRequest;
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::Identity;

pub(super) struct LocalPeers {
    pub(super) roster: Roster,
    /// Identifies the sender, as on the network.
    pub(super) credentials: Credentials,
    /// Reaches all other vendors.
    pub(super) network: NetworkPeers,
}

impl LocalPeers {
    async fn put_local(
        &self,
        agent: Arc<Agent>,
        vendor: VendorId,
        header: ChunkHeader,
        parts: ChunkParts,
    ) -> HopReports {
        if let Some(Identity::Vendor(sender)) = self.credentials.identity()
            && agent.membership.services.is_revoked(sender)
        {
            let refusal = ChunkRejection::AccessToken(format!("{sender} is revoked"));
            return rejected_by(vendor, refusal);
        }
        agent.put_chunk(header, parts).await
    }
}

impl PeerSender for LocalPeers {
    fn put_chunk(
        &self,
        vendor: VendorId,
        header: ChunkHeader,
        parts: ChunkParts,
    ) -> BoxFuture<'_, HopReports> {
        match self.roster.active(vendor) {
            Some(agent) => Box::pin(self.put_local(agent, vendor, header, parts)),
            None => self.network.put_chunk(vendor, header, parts),
        }
    }

    fn move_chunk(
        &self,
        vendor: VendorId,
        header: ChunkHeader,
        parts: ChunkParts,
    ) -> BoxFuture<'_, HopReports> {
        match self.roster.active(vendor) {
            Some(agent) => Box::pin(self.put_local(agent, vendor, header, parts)),
            None => self.network.move_chunk(vendor, header, parts),
        }
    }

    fn read_shard(&self, request: ShardReadRequest) -> BoxFuture<'_, Result<StoredBytes, ChunkRejection>> {
        match self.roster.active(request.source) {
            Some(agent) => Box::pin(async move { agent.read_shard(request).await }),
            None => self.network.read_shard(request),
        }
    }

    fn set_gateways(&self, addresses: Vec<String>) {
        self.network.set_gateways(addresses);
    }

    fn address_needed(&self) -> BoxFuture<'_, ()> {
        self.network.address_needed()
    }

    fn set_addresses(&self, addresses: &[(VendorId, String)]) {
        self.network.set_addresses(addresses);
    }
}
