//! Helpers shared by the agent's tests and examples: a fake metadata service backed by plain values, an
//! in-process transport between vendors, and chunks with access tokens.

pub mod cluster;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use tokio::sync::watch;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec;
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::query::{ClosedLeases, CopyVerdict, CopyVerdictReply, CopyVerdictRequest};
use ullage_model::fat::query::{CompareReply, CompareRequest, UnderReplicatedChunk, copies_digest};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{
    ChunkId, ClusterId, ClusterIncarnation, CopyId, Digest, Epoch, LeaseId, SessionId, VendorId,
};
use ullage_model::units;
use ullage_protocol::agent::{CommandOutcome, Directory, Heartbeat, HeartbeatReply, RegisterReply};
use ullage_protocol::audit::AuditOrder;
use ullage_protocol::chunk::{
    ACCESS_TOKEN_CONTEXT, AccessToken, AccessTokenBody, ChunkHeader, ChunkPart, ChunkRejection, Hop,
    HopReport, RECEIPTS_CONTEXT, ReadRequest, Receipt, ReceiptList, SignedReceipts, TokenAction,
};
use ullage_protocol::ed25519::{SigningKey, verify_strict};
use ullage_protocol::rebuild::{RebuildOrder, RebuildResult, ShardReadRequest};
use ullage_protocol::repair::{OfferReply, OfferRequest, SendOrder, SendResult};
use ullage_protocol::restore::PreviewAccess;
use ullage_protocol::vendor_backup::{BackupOrders, BackupPoll, BackupPollReply, BackupResult};
use ullage_protocol::witness::WitnessOrders;
use ullage_transport::metad_call::{AnyCall, AnyMessage};
use ullage_vendor_agent::StoredBytes;
use ullage_vendor_agent::storage::device::Device;
use ullage_vendor_agent::storage::local_fat::IndexBackend;
use ullage_vendor_agent::{
    Agent, AgentError, ChunkParts, Config, DeviceConfig, Environment, HopReports, MetadClient, MetadError,
    PeerSender, SystemClock, Workers,
};

pub const CLUSTER: ClusterId = ClusterId(77);
pub const SESSION: SessionId = SessionId(5);
pub const CAPACITY: u64 = 2 << 30;
/// The maximum number of copies that the metadata service lists when the tables differ. It is small, so that
/// ranges have to be split.
const LISTED_MAX: usize = 4;

/// A fake metadata service whose state the tests control.
pub struct FakeMetad {
    pub vendor: VendorId,
    pub state: Mutex<MetadState>,
}

#[derive(Clone)]
pub struct MetadState {
    pub cluster: ClusterId,
    pub epoch: u16,
    pub quarantine_ends: u16,
    pub founded: u64,
    pub term: u64,
    /// The ID of the leader node.
    pub leader: u64,
    pub time: u64,
    pub closed: ClosedLeases,
    pub close: BTreeSet<LeaseId>,
    pub deletion_orders: BTreeSet<CopyId>,
    /// Copies whose deletion may be signed only after all of their bytes are gone.
    pub receipts: BTreeSet<CopyId>,
    /// Copies that the FAT references.
    pub referenced: BTreeSet<CopyId>,
    /// Copies that the FAT references under open leases.
    pub referenced_open: BTreeSet<CopyId>,
    pub undecided: BTreeSet<CopyId>,
    pub under_replicated: Vec<UnderReplicatedChunk>,
    /// Quarantined copies that the agent has offered for under-replicated chunks.
    pub offered: Vec<OfferedCopy>,
    pub outcomes: Vec<CommandOutcome>,
    pub heartbeats: Vec<Heartbeat>,
    pub evaluated: Vec<CopyId>,
    pub revoked: Vec<VendorId>,
    pub directory: Directory,
    /// Copies that heartbeats have reported as damaged, and as found.
    pub damaged: BTreeSet<CopyId>,
    pub found: BTreeSet<CopyId>,
    /// Orders to send copies to other vendors. Each is repeated until the agent reports its result.
    pub send: Vec<SendOrder>,
    /// The reported results of send orders.
    pub sent: Vec<SendResult>,
    /// Orders to rebuild shards. Each is repeated until the agent reports its result.
    pub rebuild: Vec<RebuildOrder>,
    pub lost_chunks: u64,
    /// The number of running rebuilds in the last heartbeat.
    pub rebuilding: usize,
    /// The reported results of rebuild orders.
    pub rebuilt: Vec<RebuildResult>,
    /// Orders to prove that parts of copies are stored.
    pub audits: Vec<AuditOrder>,
    /// The number of heartbeats that got a response.
    pub heartbeat_responses: u64,
    /// If set, heartbeats fail.
    pub unavailable: bool,
    /// Heartbeats that report this copy as found fail.
    pub fails_on_found: Option<CopyId>,
    pub witness: WitnessOrders,
    pub backup: BackupOrders,
    /// The response to the next poll.
    pub backup_order: Option<BackupPollReply>,
    pub backup_result: Option<BackupResult>,
    pub backup_polls: u64,
    /// The response to polls while there is no order.
    pub preview: Option<PreviewAccess>,
}

impl FakeMetad {
    pub fn new(vendor: u64) -> Arc<Self> {
        let state = MetadState {
            cluster: CLUSTER,
            epoch: 0,
            quarantine_ends: 0,
            founded: 0,
            term: 1,
            leader: 5,
            time: 1_000_000,
            closed: ClosedLeases {
                mark: LeaseId(0),
                open: vec![],
            },
            close: BTreeSet::new(),
            deletion_orders: BTreeSet::new(),
            receipts: BTreeSet::new(),
            referenced: BTreeSet::new(),
            referenced_open: BTreeSet::new(),
            undecided: BTreeSet::new(),
            under_replicated: vec![],
            offered: vec![],
            outcomes: vec![],
            heartbeats: vec![],
            evaluated: vec![],
            revoked: vec![],
            directory: Directory::new(vec![], vec![]),
            damaged: BTreeSet::new(),
            found: BTreeSet::new(),
            send: vec![],
            sent: vec![],
            rebuild: vec![],
            lost_chunks: 0,
            rebuilding: 0,
            rebuilt: vec![],
            audits: vec![],
            heartbeat_responses: 0,
            unavailable: false,
            fails_on_found: None,
            witness: WitnessOrders::default(),
            backup: BackupOrders::default(),
            backup_order: None,
            backup_result: None,
            backup_polls: 0,
            preview: None,
        };
        Arc::new(Self {
            vendor: VendorId(vendor),
            state: Mutex::new(state),
        })
    }

    pub fn with<T>(&self, act: impl FnOnce(&mut MetadState) -> T) -> T {
        act(&mut self.state.lock())
    }

    /// Waits until `condition` holds.
    pub async fn until(&self, what: &str, condition: impl Fn(&MetadState) -> bool) {
        cluster::until(what, || self.with(|state| condition(state))).await;
    }

    /// Waits until the agent has applied the current state and reported the current state of its devices.
    /// This takes two heartbeats, because the first may already be in flight.
    pub async fn exchange(&self, agent: &Agent) {
        let before = self.with(|state| state.heartbeat_responses);
        agent.trigger_heartbeat();
        self.until("two more heartbeats have arrived", |state| {
            state.heartbeat_responses >= before + 2
        })
        .await;
    }

    pub fn order_close(&self, lease: LeaseId) {
        self.with(|state| {
            state.close.insert(lease);
        });
    }

    pub async fn delete_and_wait(&self, agent: &Agent, copies: &[CopyId]) {
        self.with(|state| state.deletion_orders.extend(copies));
        agent.trigger_heartbeat();
        self.until("the deletions are confirmed", |state| {
            copies.iter().all(|copy| !state.deletion_orders.contains(copy))
        })
        .await;
    }

    pub async fn close_and_wait(&self, agent: &Agent, lease: LeaseId) {
        self.order_close(lease);
        agent.trigger_heartbeat();
        self.until("the lease is closed", |state| !state.close.contains(&lease))
            .await;
    }
}

impl MetadClient for FakeMetad {
    fn send<'a>(&'a self, call: &'a dyn AnyCall) -> BoxFuture<'a, Result<AnyMessage, MetadError>> {
        panic!(
            "the fake metadata service does not implement {}",
            call.spec().route.path
        )
    }

    fn register(&self, _: RegisterRequest) -> BoxFuture<'_, Result<RegisterReply, MetadError>> {
        let (cluster, epoch) = self.with(|state| (state.cluster, Epoch(state.epoch)));
        Box::pin(async move {
            Ok(RegisterReply {
                vendor: self.vendor,
                cluster,
                epoch,
            })
        })
    }

    fn poll_backup<'a>(
        &'a self,
        _: &'a str,
        poll: BackupPoll,
    ) -> BoxFuture<'a, Result<BackupPollReply, MetadError>> {
        self.with(|state| {
            state.backup_polls += 1;
            if let Some(finished) = poll.finished {
                state.backup_result = Some(finished.result);
            }
        });
        Box::pin(async move {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            let preview = self.with(|state| state.preview.clone().map(BackupPollReply::Preview));
            self.with(|state| match state.backup_order.take().or(preview) {
                Some(order) => Ok(order),
                None if state.backup.should_poll => Ok(BackupPollReply::Idle),
                None => Ok(BackupPollReply::NotNeeded),
            })
        })
    }

    fn compare(&self, request: CompareRequest) -> BoxFuture<'_, Result<CompareReply, MetadError>> {
        let referenced = |state: &mut MetadState| match request.open {
            true => state.referenced_open.iter().copied().collect(),
            false => state.referenced.iter().copied().collect(),
        };
        let mut referenced: Vec<CopyId> = self.with(referenced);
        referenced.sort_by_key(|copy| copy.to_bytes());
        let is_after_start = |copy: &CopyId| {
            request
                .after
                .is_none_or(|after| copy.to_bytes() > after.to_bytes())
        };
        let is_before_end = |copy: &CopyId| {
            request
                .until
                .is_none_or(|until| copy.to_bytes() <= until.to_bytes())
        };
        referenced.retain(|copy| is_after_start(copy) && is_before_end(copy));
        let reply = if copies_digest(&referenced) == request.digest {
            CompareReply::Same
        } else if referenced.len() > LISTED_MAX {
            CompareReply::Differs
        } else {
            CompareReply::These(referenced)
        };
        Box::pin(async { Ok(reply) })
    }

    fn offer(&self, request: OfferRequest) -> BoxFuture<'_, Result<OfferReply, MetadError>> {
        let reply = self.with(|state| {
            state.offered.extend(request.offered);
            OfferReply {
                incarnation: ClusterIncarnation {
                    founded: state.founded,
                    epoch: Epoch(state.epoch),
                },
                lacking: state.under_replicated.clone(),
                next: None,
            }
        });
        Box::pin(async { Ok(reply) })
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'_, Result<HeartbeatReply, MetadError>> {
        let reply = self.with(|state| {
            if state.unavailable
                || state
                    .fails_on_found
                    .is_some_and(|copy| heartbeat.found.contains(&copy))
            {
                return Err(MetadError::Unavailable("simulated outage".to_owned()));
            }
            for outcome in &heartbeat.outcomes {
                match outcome {
                    CommandOutcome::LeaseClosed { lease } => {
                        state.close.remove(lease);
                    }
                    CommandOutcome::Deleted { copies, .. } => {
                        for copy in copies {
                            state.deletion_orders.remove(copy);
                        }
                    }
                }
                state.outcomes.push(outcome.clone());
            }
            let heartbeat_directory = heartbeat.directory;
            state.heartbeat_responses += 1;
            state
                .damaged
                .extend(heartbeat.damaged.iter().map(|damaged| damaged.copy));
            state.found.extend(&heartbeat.found);
            for sent in &heartbeat.sent {
                state.send.retain(|order| order.copy != sent.copy);
                state.sent.push(sent.clone());
            }
            state.rebuilding = heartbeat
                .rebuilds
                .as_ref()
                .map_or(0, |report| report.running.len());
            for result in heartbeat.rebuilds.iter().flat_map(|report| &report.finished) {
                state.rebuild.retain(|order| order.copy() != Some(result.copy));
                state.rebuilt.push(result.clone());
            }
            state.heartbeats.push(heartbeat);
            if state.heartbeats.len() > 100 {
                state.heartbeats.remove(0);
            }
            Ok(HeartbeatReply {
                epoch: Epoch(state.epoch),
                term: state.term,
                cluster_time: ClusterTime(state.time),
                issuers: vec![issuer().public_key()],
                revoked: state.revoked.clone(),
                directory: Some(state.directory.clone())
                    .filter(|directory| directory.revision != heartbeat_directory),
                closed: state.closed.clone(),
                close: state.close.iter().copied().collect(),
                deletions: state.deletion_orders.iter().copied().take(512).collect(),
                interval_ms: 50,
                leader: state.leader,
                send: state.send.clone(),
                leave: None,
                quarantine_ends: Epoch(state.quarantine_ends),
                founded: state.founded,
                audits: state.audits.clone(),
                receipts: state.receipts.iter().copied().collect(),
                findings: Vec::new(),
                scrubs: Default::default(),
                gateways: Default::default(),
                urgent: Vec::new(),
                rebuild: state.rebuild.clone(),
                lost_chunks: state.lost_chunks,
                compare_delay_ms: 0,
                moves: Default::default(),
                backup: state.backup.clone(),
                witness: state.witness.clone(),
            })
        });
        Box::pin(async move { reply })
    }

    fn evaluate_copies(
        &self,
        request: CopyVerdictRequest,
    ) -> BoxFuture<'_, Result<CopyVerdictReply, MetadError>> {
        let incarnation = Some(self.with(|state| ClusterIncarnation {
            founded: state.founded,
            epoch: Epoch(state.epoch),
        }));
        let judgements = self.with(|state| {
            state.evaluated.extend(&request.copies);
            request
                .copies
                .iter()
                .map(|copy| {
                    if state.undecided.contains(copy) {
                        CopyVerdict::Undecided
                    } else if state.referenced.contains(copy) {
                        CopyVerdict::Keep
                    } else {
                        CopyVerdict::Delete
                    }
                })
                .collect()
        });
        Box::pin(async move {
            Ok(CopyVerdictReply {
                verdicts: judgements,
                incarnation,
            })
        })
    }
}

/// An in-process transport that forwards chunks directly to other agents.
#[derive(Default)]
pub struct Peers {
    pub agents: Mutex<HashMap<VendorId, Weak<Agent>>>,
    /// A vendor that accepts reads of shards, but sends nothing.
    pub stalled: Mutex<Option<VendorId>>,
}

impl PeerSender for Peers {
    fn read_shard(&self, request: ShardReadRequest) -> BoxFuture<'_, Result<StoredBytes, ChunkRejection>> {
        let agent = self.agents.lock().get(&request.source).and_then(Weak::upgrade);
        Box::pin(async move {
            let agent = agent.ok_or_else(|| ChunkRejection::Link("no such vendor".to_owned()))?;
            if *self.stalled.lock() == Some(request.source) {
                return Ok(Box::pin(futures::stream::pending()) as StoredBytes);
            }
            agent.read_shard(request).await
        })
    }

    fn put_chunk(
        &self,
        vendor: VendorId,
        header: ChunkHeader,
        parts: ChunkParts,
    ) -> BoxFuture<'_, HopReports> {
        let agent = self.agents.lock().get(&vendor).and_then(Weak::upgrade);
        Box::pin(async move {
            match agent {
                Some(agent) => agent.put_chunk(header, parts).await,
                None => {
                    let refusal = ChunkRejection::Link("no such vendor".to_owned());
                    futures::stream::iter([HopReport::Failed {
                        vendor,
                        from: None,
                        refusal,
                    }])
                    .boxed()
                }
            }
        })
    }
}

pub struct RunningAgent {
    pub agent: Arc<Agent>,
    pub metad: Arc<FakeMetad>,
    stop: watch::Sender<bool>,
    pub task: tokio::task::JoinHandle<Result<(), AgentError>>,
}

impl RunningAgent {
    pub async fn stop(self) {
        self.stop.send(true).unwrap();
        self.task.await.unwrap().unwrap();
        close(self.agent).await;
    }

    /// Returns the copies that have at least one stored piece.
    pub async fn stored_copies(&self) -> Vec<CopyId> {
        let all = self.agent.list_copies(None, 10_000).await.unwrap();
        let with_pieces = all.into_iter().filter(|copy| !copy.pieces.is_empty());
        with_pieces.map(|copy| copy.copy).collect()
    }
}

/// Waits until this is the last reference to a stopped agent, and drops it. If another thread dropped it, its
/// directory might still be locked at the next start.
async fn close(agent: Arc<Agent>) {
    let released = tokio::time::timeout(std::time::Duration::from_secs(60), agent.release());
    released
        .await
        .expect("timed out waiting for the agent's tasks to end");
}

pub fn config(data: &Path, devices: usize) -> Config {
    let devices = (0..devices)
        .map(|device| DeviceConfig {
            path: data.join(format!("device-{device}")),
            capacity: CAPACITY,
            keep_free: ullage_vendor_agent::KeepFree::Bytes(0),
            ..DeviceConfig::default()
        })
        .collect();
    let mut config = Config::new(data.join("agent"), "test".to_owned(), devices);
    config.scrub_rate = Some(0);
    config.urgent_scrub_rate = Some(0);
    config.lost_after_s = 0;
    config
}

pub fn environment(metad: Arc<FakeMetad>, peers: Arc<Peers>) -> Environment {
    let vendor = metad.vendor.0;
    Environment {
        clock: Arc::new(SystemClock::default()),
        wall: Arc::new(std::time::SystemTime::now),
        key_seed: Arc::new(move || {
            let mut seed = [9; 32];
            seed[..8].copy_from_slice(&vendor.to_le_bytes());
            seed
        }),
        metad,
        peers,
        index: IndexBackend::OnDisk,
        workers: Workers::Threads,
        registry: prometheus::Registry::new(),
        devices: None,
        certified_vendor: None,
    }
}

pub async fn start_with(
    config: Config,
    environment: Environment,
    metad: Arc<FakeMetad>,
    peers: &Peers,
) -> RunningAgent {
    let agent = Agent::open(config, environment).unwrap();
    peers.agents.lock().insert(metad.vendor, Arc::downgrade(&agent));
    run(agent, metad).await
}

pub async fn run(agent: Arc<Agent>, metad: Arc<FakeMetad>) -> RunningAgent {
    let (stop, stopped) = watch::channel(false);
    let task = tokio::spawn(Arc::clone(&agent).run(stopped));
    cluster::until("the agent is ready", || agent.is_ready()).await;
    RunningAgent {
        agent,
        metad,
        stop,
        task,
    }
}

pub async fn start(data: &Path, devices: usize, metad: &Arc<FakeMetad>) -> RunningAgent {
    let peers = Arc::new(Peers::default());
    start_with(
        config(data, devices),
        environment(Arc::clone(metad), Arc::clone(&peers)),
        Arc::clone(metad),
        &peers,
    )
    .await
}

pub async fn start_on(data: &Path, devices: Vec<Arc<dyn Device>>, metad: &Arc<FakeMetad>) -> RunningAgent {
    let peers = Arc::new(Peers::default());
    let mut environment = environment(Arc::clone(metad), Arc::clone(&peers));
    environment.devices = Some(
        devices
            .into_iter()
            .map(|device| ("ssd".to_owned(), device))
            .collect(),
    );
    start_with(config(data, 0), environment, Arc::clone(metad), &peers).await
}

pub fn issuer() -> SigningKey {
    SigningKey::from_seed(&[3; 32])
}

pub fn sign_token(body: &AccessTokenBody, key: &SigningKey) -> AccessToken {
    let encoded = codec::encode(body);
    let signature = key.sign(&[ACCESS_TOKEN_CONTEXT, &encoded].concat());
    AccessToken {
        body: encoded,
        issuer: key.public_key(),
        signature,
    }
}

pub fn write_token_body(vendor: VendorId, lease: LeaseId) -> AccessTokenBody {
    AccessTokenBody {
        cluster: CLUSTER,
        epoch: Epoch(0),
        session: SESSION,
        vendor,
        action: TokenAction::Write {
            lease,
            device_class: "ssd".to_owned(),
            bytes: 1 << 40,
        },
        deadline: ClusterTime(2_000_000),
    }
}

pub fn write_token(vendor: VendorId, lease: LeaseId) -> AccessToken {
    sign_token(&write_token_body(vendor, lease), &issuer())
}

pub fn read_token(vendor: VendorId) -> AccessToken {
    sign_token(
        &AccessTokenBody {
            action: TokenAction::Read,
            ..write_token_body(vendor, LeaseId(0))
        },
        &issuer(),
    )
}

/// Returns pseudo-random bytes, determined by `seed`, of the stored size of `plaintext` bytes.
pub fn generate_chunk(plaintext: u64, seed: u64) -> Bytes {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let bytes = units::stored_bytes(plaintext);
    (0..bytes)
        .map(|_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state >> 32) as u8
        })
        .collect()
}

pub fn copy(lease: u64, counter: u32) -> CopyId {
    CopyId {
        chunk: ChunkId {
            lease: LeaseId(lease),
            counter,
        },
        lease: LeaseId(lease),
    }
}

pub fn header(vendor: VendorId, copy: CopyId, plaintext_bytes: u64, pieces: u32) -> ChunkHeader {
    ChunkHeader {
        owner: SESSION,
        chunk: copy.chunk,
        route: vec![Hop {
            vendor,
            lease: copy.lease,
            access_token: write_token(vendor, copy.lease),
        }],
        pieces,
        plaintext_bytes,
        request_id: 1,
        sequence: None,
    }
}

pub fn parts(bytes: &Bytes, step: usize) -> ChunkParts {
    let mut list: Vec<Result<ChunkPart, ChunkRejection>> = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        let end = bytes.len().min(at + step);
        list.push(Ok(ChunkPart::Data(bytes.slice(at..end))));
        at = end;
    }
    list.push(Ok(ChunkPart::End(Digest::of(bytes))));
    futures::stream::iter(list).boxed()
}

pub fn check_receipts(agent: &Agent, signed: &SignedReceipts) -> ReceiptList {
    let message = [RECEIPTS_CONTEXT, &signed.body].concat();
    assert!(
        verify_strict(&agent.public_key(), &message, &signed.signature),
        "the receipts are not signed by the vendor"
    );
    codec::decode(&signed.body).unwrap()
}

/// Sends a chunk and returns its receipt.
pub async fn put(
    agent: &Arc<Agent>,
    copy: CopyId,
    bytes: &Bytes,
    plaintext: u64,
    pieces: u32,
) -> Result<Receipt, ChunkRejection> {
    let vendor = agent.vendor().unwrap();
    let reports: Vec<HopReport> = agent
        .put_chunk(header(vendor, copy, plaintext, pieces), parts(bytes, 100_000))
        .await
        .collect()
        .await;
    assert_eq!(reports.len(), 1, "{reports:?}");
    match reports.into_iter().next().unwrap() {
        HopReport::Stored { receipts, .. } => {
            let list = check_receipts(agent, &receipts);
            assert_eq!(
                (list.cluster, list.vendor, list.session),
                (CLUSTER, vendor, SESSION)
            );
            Ok(list
                .receipts
                .into_iter()
                .find(|receipt| receipt.copy == copy)
                .expect("the receipt list does not contain the copy"))
        }
        HopReport::Failed { refusal, .. } => Err(refusal),
        HopReport::Progress { .. } => panic!("an in-process caller must not get progress reports"),
    }
}

pub async fn put_ok(agent: &Arc<Agent>, copy: CopyId, plaintext: u64, pieces: u32) -> Receipt {
    let bytes = generate_chunk(plaintext, u64::from(copy.chunk.counter) + copy.lease.0 * 1000);
    put(agent, copy, &bytes, plaintext, pieces)
        .await
        .unwrap_or_else(|error| panic!("{copy}: {error}"))
}

/// Reads frames of a copy.
pub async fn read(
    agent: &Arc<Agent>,
    copy: CopyId,
    first_frame: u32,
    frames: u32,
) -> Result<Vec<u8>, ChunkRejection> {
    let vendor = agent.vendor().unwrap();
    let request = ReadRequest {
        session: SESSION,
        access_token: read_token(vendor),
        copy,
        first_frame,
        frames,
        request_id: 2,
    };
    let mut stream = agent.read(request).await?;
    let mut bytes = Vec::new();
    while let Some(part) = stream.next().await {
        bytes.extend_from_slice(&part?);
    }
    Ok(bytes)
}

/// Reads a whole copy that [`put_ok`] stored, and checks its bytes.
pub async fn check_copy(agent: &Arc<Agent>, copy: CopyId, plaintext: u64) {
    let frames = units::frames(plaintext) as u32;
    let read = read(agent, copy, 0, frames)
        .await
        .unwrap_or_else(|error| panic!("{copy}: {error}"));
    let expected = generate_chunk(plaintext, u64::from(copy.chunk.counter) + copy.lease.0 * 1000);
    assert!(read == expected, "{copy} differs from what was stored");
}

/// Returns the disk usage of a directory in bytes, like `du`.
pub fn du(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let mut bytes = 0;
    for entry in std::fs::read_dir(path).unwrap() {
        let entry = entry.unwrap();
        let found = match entry.metadata() {
            // Compaction has removed it since it was listed.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            found => found.unwrap(),
        };
        bytes += if found.is_dir() {
            du(&entry.path())
        } else {
            found.blocks() * 512
        };
    }
    bytes
}

/// Copies a directory that may be in use, to approximate its state after a power failure.
pub fn copy_tree(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_tree(&entry.path(), &target);
        } else if let Err(error) = std::fs::copy(entry.path(), &target) {
            // Deleted or renamed since it was listed.
            assert_eq!(
                error.kind(),
                std::io::ErrorKind::NotFound,
                "{}",
                entry.path().display()
            );
        }
    }
}

/// Returns the segment files of a device, oldest first.
pub fn segments(device: &Path) -> Vec<PathBuf> {
    let mut list: Vec<PathBuf> = std::fs::read_dir(device.join("segments"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    list.sort();
    list
}
