//! The dependencies that are passed to the agent's constructor: the clock, the metadata service, the client
//! for other vendors, and the devices. Their implementations are elsewhere.
//!
//! # In a simulation
//! To run in one process, on one thread and on the runtime's clock, set:
//! - `workers` to [`Workers::Tasks`]. Device writers and compactors then run as tasks on the
//!   caller's runtime, and blocking work runs inline. A write group takes `flush` to become durable: half of
//!   it before its bytes are on the device and half before completion is reported, so that a crash can hit
//!   either case.
//! - `index` to [`IndexBackend::InMemory`], whose [`crate::storage::local_fat::MemoryIndex`] outlives the
//!   agent. Call its `crash` between a crash and the next start, which replays the devices.
//! - `devices` to `MemoryDevice`s from `vendor-agent/test-utils/`, which also outlive the agent. Restart on
//!   `MemoryDevice::restarted`, which contains the data that was durable.
//! - `clock` and `wall` to clocks that read the runtime's time, and `key_seed` to a seeded generator.
//!
//! The data directory is still a real directory with a few small files (key, identity, credentials), so use a
//! temporary directory per agent. It stays locked until the agent and all its tasks are dropped; see
//! [`crate::Agent::release`].

use crate::config::DeviceConfig;
use crate::storage::device::Device;
use crate::storage::local_fat::IndexBackend;
use crate::workers::Workers;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use prometheus::Registry;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::watch;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::query::{CompareReply, CompareRequest};
use ullage_model::fat::query::{CopyVerdictReply, CopyVerdictRequest};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::VendorId;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply, RegisterReply};
use ullage_protocol::calls::{self, Call};
use ullage_protocol::chunk::{ChunkHeader, ChunkPart, ChunkRejection, HopReport};
use ullage_protocol::rebuild::ShardReadRequest;
use ullage_protocol::registration::Registration;
use ullage_protocol::repair::{OfferReply, OfferRequest};
use ullage_protocol::vendor_backup::{BackupPoll, BackupPollReply};
use ullage_transport::credentials::WallClock;
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::metad_call::{AnyCall, AnyMessage, Message, downcast, erase};
use ullage_transport::network::Network;
use ullage_transport::node_metrics::NodeMetrics;

/// The agent's external dependencies.
pub struct Environment {
    pub clock: Arc<dyn MonotonicClock>,
    /// The wall clock, for the timestamps of storage receipts.
    pub wall: WallClock,
    /// Generates the vendor's secret key. It is called only once in the lifetime of a data directory.
    pub key_seed: Randomness,
    pub metad: Arc<dyn MetadClient>,
    /// The client for other vendors.
    pub peers: Arc<dyn PeerSender>,
    /// Where the local FAT's index is stored.
    pub index: IndexBackend,
    /// The metrics registry. Each agent in a process needs its own, with a constant label that distinguishes
    /// it.
    pub registry: Registry,
    /// Devices with their classes that replace the configured ones, for tests and simulation.
    pub devices: Option<Vec<(String, Arc<dyn Device>)>>,
    /// Runs blocking work.
    pub workers: Workers,
    /// The ID in the certificate. A vendor that has lost its data directory has no other until it registers.
    pub certified_vendor: Option<VendorId>,
}

/// Generates 32 random bytes.
pub type Randomness = Arc<dyn Fn() -> [u8; 32] + Send + Sync>;

pub(crate) fn random_u64(random: &Randomness) -> u64 {
    let bytes = random();
    bytes.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// The external dependencies of the agent as a network service.
pub struct RunEnvironment {
    pub network: Arc<dyn Network>,
    pub clock: Arc<dyn MonotonicClock>,
    /// The wall clock, for certificates, storage receipts and the month of the traffic limit.
    pub wall: WallClock,
    /// The source of randomness for keys.
    pub random: Randomness,
    pub registry: Registry,
    /// Set in a node, which serves `registry` on its admin port.
    pub node_metrics: Option<NodeMetrics>,
    /// Where the local FAT's index is stored.
    pub index: IndexBackend,
    /// Devices with their classes that replace the configured ones, for tests and simulation.
    pub devices: Option<Vec<(String, Arc<dyn Device>)>>,
    /// Runs blocking work.
    pub workers: Workers,
    /// Receives the device settings whenever the configuration is reloaded.
    pub new_devices: Option<watch::Receiver<Vec<DeviceConfig>>>,
    /// The metadata replica in this process, if there is one.
    pub direct_metad: DirectMetad,
}

impl RunEnvironment {
    /// Returns the production environment. The caller supplies the source of randomness.
    #[must_use]
    pub fn real(network: Arc<dyn Network>, random: Randomness, registry: Registry) -> Self {
        Self {
            network,
            clock: Arc::new(SystemClock::default()),
            wall: Arc::new(SystemTime::now),
            random,
            registry,
            node_metrics: None,
            index: IndexBackend::OnDisk,
            devices: None,
            workers: Workers::Threads,
            new_devices: None,
            direct_metad: DirectMetad::default(),
        }
    }
}

pub trait MonotonicClock: Send + Sync + 'static {
    fn now(&self) -> MonotonicTime;
}

/// The machine's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock(std::time::Instant);

impl Default for SystemClock {
    fn default() -> Self {
        Self(std::time::Instant::now())
    }
}

impl MonotonicClock for SystemClock {
    fn now(&self) -> MonotonicTime {
        MonotonicTime::after_origin(self.0.elapsed())
    }
}

/// The reason why a request to the metadata service failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadError {
    /// The service is unreachable or has no leader. The caller should retry.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// The service rejects this agent, and retrying does not help.
    #[error("rejected: {0}")]
    Refused(String),
    /// The vendor was permanently removed.
    #[error("{0} was removed from the cluster")]
    Removed(VendorId),
    /// The metadata service does not know this previously registered vendor, because it was restored to a
    /// state from before the vendor joined.
    #[error("{0} is not registered in the cluster")]
    Unknown(VendorId),
    /// Another agent has registered with this vendor's key.
    #[error("{0}")]
    InUse(String),
}

/// The agent's interface to the metadata service.
pub trait MetadClient: Send + Sync + 'static {
    /// Makes any call of [`calls`].
    fn send<'a>(&'a self, call: &'a dyn AnyCall) -> BoxFuture<'a, Result<AnyMessage, MetadError>>;
    /// Registers the agent. Idempotent for the same public key.
    fn register(&self, request: RegisterRequest) -> BoxFuture<'_, Result<RegisterReply, MetadError>> {
        let instance = None;
        send_typed(self, calls::REGISTER, Registration { request, instance })
    }
    /// Reports the agent's state and receives the leader's orders.
    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'_, Result<HeartbeatReply, MetadError>> {
        send_typed(self, calls::HEARTBEAT, heartbeat)
    }
    /// Queries whether to keep or delete copies under closed leases.
    fn evaluate_copies(
        &self,
        request: CopyVerdictRequest,
    ) -> BoxFuture<'_, Result<CopyVerdictReply, MetadError>> {
        send_typed(self, calls::EVALUATE_COPIES, request)
    }
    /// Queries whether the FAT lists the same copies in a range.
    fn compare(&self, request: CompareRequest) -> BoxFuture<'_, Result<CompareReply, MetadError>> {
        send_typed(self, calls::COMPARE, request)
    }
    /// Offers quarantined copies of under-replicated chunks, and queries which chunks are under-replicated.
    fn offer(&self, request: OfferRequest) -> BoxFuture<'_, Result<OfferReply, MetadError>> {
        send_typed(self, calls::OFFER, request)
    }
    /// Polls one of [`MetadClient::backup_nodes`] for its next order about backup files.
    fn poll_backup<'a>(
        &'a self,
        _node: &'a str,
        poll: BackupPoll,
    ) -> BoxFuture<'a, Result<BackupPollReply, MetadError>> {
        send_typed(self, calls::BACKUP_POLL, poll)
    }
    /// Returns the addresses of the metadata nodes, or one placeholder for implementations that use no addresses.
    fn backup_nodes(&self) -> Vec<String> {
        vec![String::new()]
    }
    /// Returns how much longer than on a local network a heartbeat may currently take.
    fn allowance(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }
    /// Updates the addresses of the metadata nodes. A no-op for implementations that use no addresses.
    fn set_addresses(&self, addresses: &[String]) {
        let _ = addresses;
    }
}

pub(crate) fn send_typed<Req: Message + Clone, Resp: Message>(
    client: &(impl MetadClient + ?Sized),
    call: Call<Req, Resp>,
    request: Req,
) -> BoxFuture<'_, Result<Resp, MetadError>> {
    Box::pin(async move {
        let response = client.send(&erase(call, &request)).await?;
        downcast(response).map_err(|error| MetadError::Unavailable(error.to_string()))
    })
}

/// The byte stream of one chunk.
pub type ChunkParts = BoxStream<'static, Result<ChunkPart, ChunkRejection>>;
/// The stream of reports for one chunk.
pub type HopReports = BoxStream<'static, HopReport>;
/// The stored bytes of a copy that is being read.
pub type StoredBytes = BoxStream<'static, Result<Bytes, ChunkRejection>>;

/// Returns the reports for a chunk that `vendor` has not accepted.
pub(crate) fn rejected_by(vendor: VendorId, refusal: ChunkRejection) -> HopReports {
    Box::pin(futures::stream::iter([failed_hop(vendor, refusal)]))
}

pub(crate) fn failed_hop(vendor: VendorId, refusal: ChunkRejection) -> HopReport {
    HopReport::Failed {
        vendor,
        from: None,
        refusal,
    }
}

/// Sends chunks to other vendors, and reads shards from them.
pub trait PeerSender: Send + Sync + 'static {
    /// Sends a chunk to `vendor`, which is the first hop of the header's route.
    fn put_chunk(
        &self,
        vendor: VendorId,
        header: ChunkHeader,
        parts: ChunkParts,
    ) -> BoxFuture<'_, HopReports>;
    /// Like [`PeerSender::put_chunk`], for repair and rebalancing. No client waits for it, so it may take a
    /// detour through a gateway.
    fn move_chunk(
        &self,
        vendor: VendorId,
        header: ChunkHeader,
        parts: ChunkParts,
    ) -> BoxFuture<'_, HopReports> {
        self.put_chunk(vendor, header, parts)
    }
    /// Reads a shard from `request.source`, possibly through a gateway.
    fn read_shard(&self, request: ShardReadRequest) -> BoxFuture<'_, Result<StoredBytes, ChunkRejection>>;
    /// Updates the addresses of the gateways' vendor ports.
    fn set_gateways(&self, addresses: Vec<String>) {
        let _ = addresses;
    }
    /// Resolves when a chunk is waiting for an address that the next heartbeat response may provide.
    fn address_needed(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
    /// Updates the addresses of the vendors. A no-op for implementations that use no addresses.
    fn set_addresses(&self, addresses: &[(VendorId, String)]) {
        let _ = addresses;
    }
}
