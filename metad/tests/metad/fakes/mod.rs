//! A real metadata node with fake vendors and gateways. A fake vendor stores only the ids of its copies, and
//! a fake gateway sends no data. The fakes check only the replies that they depend on.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use bytes::Bytes;
use parking_lot::Mutex;
use prometheus::Registry;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use ullage_metad::clock::{Clock, SystemClock};
use ullage_metad::config::MetadConfig;
use ullage_metad::node::{DEFAULT_CLASS, Metad, MetadParts};
use ullage_metad::raft::GroupConfig;
use ullage_metad::store::{Budget, DataDirectory};
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime, WallTime};
use ullage_model::codec;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::query::{CopyVerdict, CopyVerdictRequest};
use ullage_model::fat::rows::{Characteristics, DeviceReport, DeviceState};
use ullage_model::fat::rows::{ChunkRow, CopyKind, CopyRow, CopyState, SpaceRow};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{
    BlobId, ChunkId, CopyId, DeviceId, Digest, KekId, LeaseId, SessionId, UserId, VendorId,
};
use ullage_model::limits::{CHUNKS_PER_SLICE, LEASE_MS};
use ullage_model::namespace::identity::{IdentityCommand, NewKey};
use ullage_model::namespace::request::{
    Actor, Body, BucketRef, Conditions, DeleteObject, FinalizeObject, SliceCommand,
};
use ullage_model::namespace::rows::{Metadata, UserRow, WrappedKey};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::{IdentityReply, Reply};
use ullage_model::step::ReadRows as _;
use ullage_model::store::{Change, Column, Direction, KeyRange, Memory, Read};
use ullage_model::units::disk_space;
use ullage_model_test_utils::invariants;
use ullage_protocol::agent::{CommandOutcome, DELETION_CONTEXT, DeletedCopies, Heartbeat, HeartbeatReply};
use ullage_protocol::audit::AuditResponse;
use ullage_protocol::chunk::{RECEIPTS_CONTEXT, Receipt, ReceiptList, SignedReceipts};
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::metad::{
    AllocateRequest, MetadError, OpenSessionRequest, ProvisionalFat, RenewSessionRequest, SubmitRequest,
};

pub const ROOT: Actor = Actor {
    user: UserId(0),
    settings_version: 0,
};
pub const GIB: u64 = 1 << 30;
pub const HDD: &str = "hdd";
/// Number of slices of a large object that are in flight at a time.
const SLICES_AT_ONCE: usize = 16;
/// Maximum time to wait for the leader's background tasks.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// A clock that a test can advance.
#[derive(Debug)]
pub struct TestClock {
    began: Instant,
    forward_ms: AtomicU64,
    pub panics: AtomicBool,
    /// The wall-clock time when the clock was created.
    wall: WallTime,
}

impl Default for TestClock {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            forward_ms: AtomicU64::new(0),
            panics: AtomicBool::new(false),
            wall: SystemClock::default().wall(),
        }
    }
}

impl TestClock {
    pub fn advance(&self, ms: u64) {
        self.forward_ms.fetch_add(ms, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now(&self) -> MonotonicTime {
        assert!(!self.panics.load(Ordering::SeqCst), "injected panic");
        MonotonicTime::after_origin(self.began.elapsed())
            + Duration::from_millis(self.forward_ms.load(Ordering::SeqCst))
    }

    fn wall(&self) -> WallTime {
        WallTime(self.wall.0 + u64::try_from(self.now().since_origin().as_millis()).unwrap())
    }
}

pub struct Node {
    pub metad: Arc<Metad>,
    pub registry: Registry,
    pub clock: Arc<TestClock>,
}

impl Node {
    /// Starts the node in `data_dir` with a short tick interval.
    pub async fn start(data_dir: &Path) -> Self {
        Self::start_with(data_dir, |_| ()).await
    }

    pub async fn start_with(data_dir: &Path, change: impl FnOnce(&mut MetadConfig)) -> Self {
        Self::start_with_clock(data_dir, TestClock::default(), change).await
    }

    /// Starts the node with its wall clock set to `wall`.
    pub async fn start_with_wall_time(data_dir: &Path, wall: WallTime) -> Self {
        let clock = TestClock {
            wall,
            ..TestClock::default()
        };
        Self::start_with_clock(data_dir, clock, |_| ()).await
    }

    async fn start_with_clock(
        data_dir: &Path,
        clock: TestClock,
        change: impl FnOnce(&mut MetadConfig),
    ) -> Self {
        let mut config = MetadConfig::new(data_dir.to_path_buf());
        config.tick_ms = 20;
        // Fake vendors send heartbeats only when a test makes them. They must time out because of
        // `TestClock::advance`, never because the machine is slow.
        (config.stale_ms, config.dead_ms) = (200_000, 400_000);
        config.free_mark_bytes = 0;
        config.ballast_bytes = 0;
        (config.cache_bytes, config.write_buffer_bytes, config.recent_bytes) = (32 << 20, 64 << 20, 1 << 20);
        change(&mut config);
        let registry = Registry::new();
        let clock = Arc::new(clock);
        let budget =
            Budget::new(config.cache_bytes, config.write_buffer_bytes).with_recent_rows(config.recent_bytes);
        let mut random = StdRng::seed_from_u64(7);
        let data = DataDirectory::open(&config.data, 0, &mut |bytes| random.fill_bytes(bytes));
        let parts = MetadParts {
            data: data.unwrap().within(&config.surroundings.outside()).unwrap(),
            budget,
            registry: &registry,
            clock: Arc::<TestClock>::clone(&clock),
            random: &mut random,
            group: GroupConfig::default(),
            peers: None,
            raft_seed: None,
            issuing: None,
        };
        let metad = Metad::assemble(config, parts)
            .await
            .expect("the node should start");
        metad.wait_for_leadership().await.expect("the node should lead");
        Self {
            metad,
            registry,
            clock,
        }
    }

    /// Stops the node and checks all invariants. No other handle to the node may remain.
    pub async fn stop(self, data_dir: &Path) {
        self.metad.shutdown().await;
        check_invariants(data_dir);
    }

    pub fn metric(&self, name: &str, labels: &[&str]) -> Option<f64> {
        let families = self.registry.gather();
        let family = families.iter().find(|family| family.name() == name)?;
        let metric = family.get_metric().iter().find(|metric| {
            let values: Vec<&str> = metric.get_label().iter().map(|label| label.value()).collect();
            labels.iter().all(|label| values.contains(label))
        })?;
        Some(metric.get_gauge().get_value() + metric.get_counter().get_value())
    }

    pub async fn vendors(&self) -> Vec<(VendorId, ullage_model::fat::rows::VendorState, SpaceRow)> {
        match self.query(Query::Space).await {
            QueryResponse::Space(vendors) => vendors
                .into_iter()
                .map(|(row, spaces)| {
                    let space = spaces.into_iter().find(|(class, _)| class == HDD);
                    (
                        row.vendor,
                        row.state,
                        space.map(|(_, space)| SpaceRow::from(space)).unwrap_or_default(),
                    )
                })
                .collect(),
            other => panic!("{other:?}"),
        }
    }

    pub async fn space(&self, vendor: VendorId) -> SpaceRow {
        let vendors = self.vendors().await;
        vendors
            .into_iter()
            .find(|row| row.0 == vendor)
            .expect("the vendor should be registered")
            .2
    }

    pub async fn query(&self, query: Query) -> QueryResponse {
        self.metad
            .query(query)
            .await
            .expect("the query should succeed")
            .response
    }

    /// Advances cluster time by `ms` in a single tick.
    pub async fn advance_time(&self, ms: u64) {
        let now = self.metad.status().expect("status").cluster_time;
        let tick = Command::Tick { to: now.plus(ms) };
        assert_eq!(
            self.metad
                .propose(&tick)
                .await
                .expect("the tick should be committed"),
            Reply::Done
        );
    }

    pub fn cluster_time(&self) -> ClusterTime {
        self.metad.status().expect("status").cluster_time
    }
}

/// Polls until `condition` returns true, and panics on a timeout. Used to wait for the leader's background
/// tasks.
pub async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Opens the state of a stopped node and checks all invariants.
pub fn check_invariants(data_dir: &Path) {
    let rows = rows(data_dir);
    if let Err(error) = invariants::check(&rows) {
        panic!("{error}");
    }
}

/// Returns all rows of a stopped node.
pub fn rows(data_dir: &Path) -> Memory {
    use ullage_metad::store::{States, Steps};
    let states = States::open(
        &data_dir.join("state"),
        &Budget::new(8 << 20, 8 << 20),
        Steps::default(),
        ullage_metad::raft::RAFT_ROWS,
    )
    .expect("the state should open");
    let state = states.current();
    let mut rows = Memory::default();
    for column in Column::ALL {
        state
            .scan(column, &KeyRange::all(), Direction::Forward, &mut |key, value| {
                rows.apply([Change {
                    column,
                    key: Bytes::copy_from_slice(key),
                    value: Some(Bytes::copy_from_slice(value)),
                }]);
                std::ops::ControlFlow::Continue(())
            })
            .expect("the scan should succeed");
    }
    rows
}

/// A fake vendor that stores only the ids of its copies.
pub struct Vendor {
    pub id: VendorId,
    pub capacity: u64,
    key: SigningKey,
    pub stored_copies: Mutex<BTreeSet<CopyId>>,
    pub outcomes: Mutex<Vec<CommandOutcome>>,
    pub closed: Mutex<BTreeSet<LeaseId>>,
    /// Whether the vendor reports an additional device that is offline.
    pub has_offline_device: AtomicBool,
    /// The audit responses for the next heartbeat, or `None` if the vendor does not support audits.
    pub audits: Mutex<Option<Vec<AuditResponse>>>,
    cluster: ullage_model::ids::ClusterId,
}

impl Vendor {
    pub async fn register(node: &Node, name: &str, capacity: u64) -> Arc<Self> {
        let mut seed = [0; 32];
        StdRng::seed_from_u64(name.bytes().map(u64::from).sum()).fill_bytes(&mut seed);
        let key = SigningKey::from_seed(&seed);
        let request = RegisterRequest {
            public_key: key.public_key(),
            name: name.to_owned(),
            characteristics: Characteristics::default(),
            devices: vec![device(capacity)],
        };
        let reply = node
            .metad
            .register(request)
            .await
            .expect("the vendor should register");
        Arc::new(Self {
            id: reply.vendor,
            capacity,
            key,
            stored_copies: Mutex::default(),
            outcomes: Mutex::default(),
            closed: Mutex::default(),
            has_offline_device: AtomicBool::new(false),
            audits: Mutex::default(),
            cluster: reply.cluster,
        })
    }

    /// Signs `receipt` for a copy that was stored under `session`.
    pub fn sign_receipt(&self, session: SessionId, receipt: Receipt) -> SignedReceipts {
        let body = codec::encode(&ReceiptList {
            cluster: self.cluster,
            vendor: self.id,
            session,
            receipts: vec![receipt],
        });
        let signature = self.key.sign(&[RECEIPTS_CONTEXT, &body].concat());
        SignedReceipts { body, signature }
    }

    /// Sends a heartbeat with all pending outcomes, but does not carry out the orders in the reply.
    pub async fn report(&self, node: &Node) -> Result<HeartbeatReply, MetadError> {
        let outcomes: Vec<CommandOutcome> = self.outcomes.lock().clone();
        let taken = outcomes.len();
        let gone = DeviceReport {
            device: DeviceId(1),
            state: DeviceState::Gone,
            ..device(0)
        };
        let gone = self.has_offline_device.load(Ordering::Relaxed).then_some(gone);
        let heartbeat = Heartbeat {
            outcomes,
            audits: self.audits.lock().clone(),
            ..Heartbeat::new(self.id, [device(self.capacity)].into_iter().chain(gone).collect())
        };
        let reply = node.metad.heartbeat(heartbeat).await?;
        self.outcomes.lock().drain(..taken);
        Ok(reply)
    }

    /// Sends a heartbeat, carries out the orders in the reply, and returns their number. The outcomes are
    /// sent with the next heartbeat.
    pub async fn heartbeat(&self, node: &Node) -> usize {
        let reply = self.report(node).await.expect("the heartbeat should succeed");
        for lease in &reply.close {
            self.close(node, *lease).await;
        }
        if !reply.deletions.is_empty() {
            let mut stored = self.stored_copies.lock();
            for copy in &reply.deletions {
                stored.remove(copy);
            }
            drop(stored);
            let signed = self.deletion_receipt(reply.deletions.clone());
            self.outcomes.lock().push(signed);
        }
        reply.close.len() + reply.deletions.len()
    }

    /// Closes a lease as an agent does: it first has the leader evaluate the copies that were stored under
    /// the lease.
    async fn close(&self, node: &Node, lease: LeaseId) {
        self.closed.lock().insert(lease);
        let copies: Vec<CopyId> = {
            let stored = self.stored_copies.lock();
            stored
                .iter()
                .filter(|copy| copy.lease == lease)
                .copied()
                .collect()
        };
        for copies in copies.chunks(512) {
            let copies = copies.to_vec();
            let request = CopyVerdictRequest {
                vendor: self.id,
                copies: copies.clone(),
            };
            let verdicts = node
                .metad
                .evaluate_copies(request)
                .await
                .expect("the copies should be evaluated")
                .verdicts;
            let mut stored = self.stored_copies.lock();
            for (copy, verdict) in copies.iter().zip(verdicts) {
                assert_ne!(
                    verdict,
                    CopyVerdict::Undecided,
                    "a copy under a closed lease must get a verdict"
                );
                if verdict == CopyVerdict::Delete {
                    stored.remove(copy);
                }
            }
        }
        self.outcomes.lock().push(CommandOutcome::LeaseClosed { lease });
    }

    pub fn deletion_receipt(&self, copies: Vec<CopyId>) -> CommandOutcome {
        let list = DeletedCopies {
            cluster: self.cluster,
            vendor: self.id,
            copies: copies.clone(),
        };
        let signed = [DELETION_CONTEXT, &codec::encode(&list)].concat();
        let signature = self.key.sign(&signed);
        CommandOutcome::Deleted { copies, signature }
    }
}

pub fn device(capacity: u64) -> DeviceReport {
    DeviceReport {
        device: DeviceId(0),
        class: HDD.to_owned(),
        capacity,
        free: capacity,
        state: DeviceState::Healthy,
    }
}

/// A fake gateway with one session.
pub struct Gateway {
    pub session: SessionId,
    pub bucket: BucketRef,
    actor: Actor,
    sequence: AtomicU64,
    blobs: AtomicU64,
    chunks: AtomicU64,
}

pub fn open_request(kek: u64, value: &'static str) -> OpenSessionRequest {
    OpenSessionRequest {
        gateway: "gateway".to_owned(),
        kek: KekId(kek),
        kek_value: Bytes::from(value),
    }
}

impl Gateway {
    /// Opens a session, and creates the bucket `first` if it does not exist.
    pub async fn open(node: &Node) -> Arc<Self> {
        Self::open_as(node, ROOT, "first").await
    }

    /// Creates an account with a bucket of the same name, and opens a session that acts as its root user.
    pub async fn open_for_new_account(&self, node: &Node, name: &str) -> Arc<Self> {
        let create = IdentityCommand::CreateAccount {
            name: name.to_owned(),
            email: None,
            key: NewKey {
                access_key: format!("{}KEY", name.to_uppercase()),
                sealed_secret: wrapped_key(),
                now: WallTime(1),
            },
        };
        let reply = self
            .submit(node, SessionCommand::Identity(Box::new(create)))
            .await;
        if let Ok(Reply::Identity(reply)) = &reply
            && let IdentityReply::Created(user) = **reply
        {
            let key = ullage_model::namespace::keys::user(user);
            let row: UserRow = node.metad.rows().row(Column::Users, &key).unwrap().unwrap();
            let settings_version = row.settings_version;
            return Self::open_as(
                node,
                Actor {
                    user,
                    settings_version,
                },
                name,
            )
            .await;
        }
        panic!("{reply:?}")
    }

    async fn open_as(node: &Node, actor: Actor, bucket: &str) -> Arc<Self> {
        let opened = node
            .metad
            .open_session(open_request(1, "check"))
            .await
            .expect("the session should open");
        let mut gateway = Self {
            session: opened.session,
            actor,
            bucket: BucketRef {
                bucket: ullage_model::ids::BucketId(0),
                settings_version: 0,
            },
            sequence: AtomicU64::new(0),
            blobs: AtomicU64::new(0),
            chunks: AtomicU64::new(0),
        };
        let create = SessionCommand::CreateBucket {
            actor,
            name: bucket.to_owned(),
            region: "us-east-1".to_owned(),
            access: ullage_model::namespace::rows::BucketAccess::default(),
            now: WallTime(1),
        };
        if !matches!(
            node.query(Query::Bucket(bucket.to_owned())).await,
            QueryResponse::Bucket(Some(_))
        ) {
            gateway
                .submit(node, create)
                .await
                .expect("the bucket should be created");
        }
        match node.query(Query::Bucket(bucket.to_owned())).await {
            QueryResponse::Bucket(Some(found)) | QueryResponse::BucketWithFeatures(found, _) => {
                gateway.bucket = BucketRef {
                    bucket: found.row.bucket,
                    settings_version: found.row.settings_version,
                }
            }
            other => panic!("{other:?}"),
        }
        Arc::new(gateway)
    }

    pub fn next_sequence(&self) -> u64 {
        self.sequence.fetch_add(1, Ordering::SeqCst)
    }

    /// Submits `command` under the next sequence number. Returns the log index and the reply.
    pub async fn submit_indexed(
        &self,
        node: &Node,
        command: SessionCommand,
    ) -> Result<(u64, Reply), MetadError> {
        let request = SubmitRequest {
            session: self.session,
            sequence: self.next_sequence(),
            command,
        };
        let reply = node.metad.submit(request).await?;
        Ok((reply.index, reply.reply))
    }

    pub async fn submit(&self, node: &Node, command: SessionCommand) -> Result<Reply, MetadError> {
        Ok(self.submit_indexed(node, command).await?.1)
    }

    pub fn allocate_request(&self, bytes: u64) -> AllocateRequest {
        AllocateRequest {
            session: self.session,
            sequence: self.next_sequence(),
            class: DEFAULT_CLASS.to_owned(),
            bytes,
            min_bytes: bytes,
            avoid: Vec::new(),
        }
    }

    pub async fn allocate(&self, node: &Node, bytes: u64) -> ProvisionalFat {
        node.metad
            .allocate(self.allocate_request(bytes))
            .await
            .expect("space should be available")
    }

    /// Renews the session, and reports that it has observed everything up to `observed_index`.
    pub async fn renew(
        &self,
        node: &Node,
        observed_index: u64,
    ) -> Result<ullage_protocol::metad::RenewSessionReply, MetadError> {
        node.metad
            .renew_session(RenewSessionRequest {
                session: self.session,
                acknowledged_below: self.sequence.load(Ordering::SeqCst),
                observed_index,
                vendors: Default::default(),
            })
            .await
    }

    pub fn blob(&self) -> BlobId {
        BlobId {
            session: self.session,
            counter: self.blobs.fetch_add(1, Ordering::SeqCst),
        }
    }

    /// Returns a chunk row with a copy on each of `vendors`, and adds the copies to those vendors.
    pub fn chunk(&self, lease: LeaseId, plaintext_bytes: u64, vendors: &[&Vendor]) -> ChunkRow {
        let counter = u32::try_from(self.chunks.fetch_add(1, Ordering::SeqCst))
            .expect("the chunk counter should fit in a u32");
        let chunk = ChunkId { lease, counter };
        let copy = |vendor: &&Vendor| {
            vendor.stored_copies.lock().insert(CopyId { chunk, lease });
            CopyRow {
                vendor: vendor.id,
                lease,
                device_class: HDD.to_owned(),
                pieces: 1,
                score: 500,
                state: CopyState::Good,
                kind: CopyKind::Whole,
            }
        };
        ChunkRow {
            chunk,
            plaintext_bytes,
            digest: Digest::of(&counter.to_be_bytes()),
            copies: vendors.iter().map(copy).collect(),
            stripe: None,
        }
    }

    pub async fn class(&self, node: &Node) -> (String, u64) {
        match node.query(Query::Classes).await {
            QueryResponse::Classes(classes) => (DEFAULT_CLASS.to_owned(), classes[0].settings_version),
            other => panic!("{other:?}"),
        }
    }

    pub fn slice(blob: BlobId, first: u32, chunks: Vec<ChunkRow>, class: (String, u64)) -> SessionCommand {
        SessionCommand::Slice(SliceCommand {
            blob,
            first,
            chunk_bytes: chunks[0].plaintext_bytes,
            chunks,
            class,
        })
    }

    pub fn finalize(&self, key: &str, body: Body) -> SessionCommand {
        SessionCommand::FinalizeObject(FinalizeObject {
            actor: self.actor,
            bucket: self.bucket,
            key: key.to_owned(),
            conditions: Conditions::default(),
            random: 5,
            now: WallTime(2),
            etag: Etag::Md5([1; 16]),
            checksum: None,
            class: DEFAULT_CLASS.to_owned(),
            metadata: Metadata::default(),
            body,
        })
    }

    /// Builds the end of a body that is `bytes` long and split into chunks of `chunk_bytes`. `chunks` are its
    /// last chunks, starting at index `first`.
    pub fn body(
        blob: BlobId,
        (bytes, chunk_bytes): (u64, u64),
        first: u32,
        chunks: Vec<ChunkRow>,
        class: (String, u64),
    ) -> Body {
        Body::Chunks {
            blob,
            plaintext_bytes: bytes,
            chunk_bytes,
            first,
            chunks,
            key: wrapped_key(),
            class,
        }
    }

    /// Stores a single-chunk object.
    pub async fn put(&self, node: &Node, key: &str, lease: LeaseId, vendors: &[&Vendor]) {
        let bytes = 1 << 20;
        let chunk = self.chunk(lease, bytes, vendors);
        let body = Self::body(
            self.blob(),
            (bytes, bytes),
            0,
            vec![chunk],
            self.class(node).await,
        );
        let reply = self.submit(node, self.finalize(key, body)).await;
        assert!(matches!(reply, Ok(Reply::Stored { .. })), "{reply:?}");
    }

    /// Stores an object of `count` chunks of `chunk_bytes` each, slice by slice.
    pub async fn put_large(
        &self,
        node: &Node,
        key: &str,
        (count, chunk_bytes): (usize, u64),
        vendors: &[&Vendor],
    ) {
        let fat = self
            .allocate(node, (count as u64 + 1) * disk_space(chunk_bytes, 1))
            .await;
        let (blob, class) = (self.blob(), self.class(node).await);
        let chunks = |first: usize, end: usize| -> Vec<ChunkRow> {
            (first..end)
                .map(|_| self.chunk(fat.lease, chunk_bytes, vendors))
                .collect()
        };
        let (mut first, last) = (0, count.saturating_sub(CHUNKS_PER_SLICE));
        while first < last {
            // The slices of a blob must arrive in order, but several may be queued at once.
            let mut slices = Vec::new();
            while slices.len() < SLICES_AT_ONCE && first < last {
                let end = last.min(first + CHUNKS_PER_SLICE);
                let index = u32::try_from(first).unwrap();
                slices.push(Self::slice(blob, index, chunks(first, end), class.clone()));
                first = end;
            }
            let submitted = slices.into_iter().map(|slice| self.submit(node, slice));
            for reply in futures::future::join_all(submitted).await {
                assert_eq!(reply, Ok(Reply::Done));
            }
            self.renew(node, 0).await.unwrap();
            let renewal = SessionCommand::RenewLease {
                lease: fat.lease,
                duration_ms: LEASE_MS,
            };
            let renewed = self.submit(node, renewal).await;
            assert!(matches!(renewed, Ok(Reply::Deadline(_))), "{renewed:?}");
        }
        let bytes = count as u64 * chunk_bytes;
        let index = u32::try_from(last).unwrap();
        let body = Self::body(blob, (bytes, chunk_bytes), index, chunks(last, count), class);
        let stored = self.submit(node, self.finalize(key, body)).await;
        assert!(matches!(stored, Ok(Reply::Stored { .. })), "{stored:?}");
    }

    /// Stores an inline object.
    pub async fn put_inline(&self, node: &Node, key: &str) -> Result<Reply, MetadError> {
        let body = Body::Inline {
            blob: self.blob(),
            plaintext_bytes: 100,
            sealed: Bytes::from(vec![1; 116]),
            key: wrapped_key(),
        };
        self.submit(node, self.finalize(key, body)).await
    }

    pub fn deletion(&self, key: &str) -> SessionCommand {
        SessionCommand::DeleteObject(DeleteObject {
            actor: self.actor,
            bucket: self.bucket,
            key: key.to_owned(),
            version: None,
            conditions: Conditions::default(),
            random: 0,
            now: WallTime(0),
        })
    }

    /// Deletes an object, and returns the log index of the deletion.
    pub async fn delete(&self, node: &Node, key: &str) -> u64 {
        let (index, reply) = self
            .submit_indexed(node, self.deletion(key))
            .await
            .expect("the delete should succeed");
        assert!(matches!(reply, Reply::Deleted { existed: true, .. }), "{reply:?}");
        index
    }
}

fn wrapped_key() -> WrappedKey {
    WrappedKey {
        kek: KekId(1),
        bytes: Bytes::from_static(b"wrapped"),
    }
}
