//! Runs Ullage's metadata service as three processes of the real binary on loopback. All writers and readers
//! share two instances of the client that gateways use. A commit stores a small object inline in the FAT, and
//! a read fetches one with its data.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, bail};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use ullage_gateway_core::cluster::metad_client::MetadClient as _;
use ullage_gateway_core::cluster::network::NetworkMetad;
use ullage_gateway_core::environment::SystemRandomness;
use ullage_gateway_core::kek::Kek;
use ullage_integration::cluster::{Cluster, Plan};
use ullage_integration::daemon::ready_deadline;
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec;
use ullage_model::command::SessionCommand;
use ullage_model::ids::{BlobId, BucketId, SessionId};
use ullage_model::limits::LEASE_MS_MAX;
use ullage_model::namespace::lookup::{ByteRange, ObjectLookup, PageSize};
use ullage_model::namespace::request::{Actor, Body, BucketRef, Conditions, FinalizeObject};
use ullage_model::namespace::rows::{Metadata, ROOT_USER, WrappedKey};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;
use ullage_model::units::stored_bytes;
use ullage_protocol::metad::{
    AllocateRequest, MetadError, OpenSessionRequest, ProvisionalFat, RenewSessionReply, RenewSessionRequest,
    SubmitRequest,
};
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::Identity;
use ullage_transport::network::TokioNetwork;

use super::{COMMAND_BYTES, KEYS, Service};

/// The number of simulated gateways that the clients share. Each has its own session.
pub const SESSIONS: usize = 2;
/// How often each session is renewed. A renewal also discards the stored outcomes of finished sequences.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to retry a command that was definitely not applied, as gateway sessions do.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(20);
const ROOT: Actor = Actor {
    user: ROOT_USER,
    settings_version: 0,
};

/// A running Raft group, with gateway sessions connected to it.
pub struct Metad {
    cluster: Cluster,
    sessions: Vec<Arc<Session>>,
    bucket: BucketRef,
    plaintext_bytes: u64,
    keys: u64,
    kek: Kek,
    /// The time of the last commit, and the longest interval between two commits.
    pauses: Mutex<(Option<Instant>, Duration)>,
    // Dropping this stops the session renewals.
    _renewals: JoinSet<()>,
}

/// A session and its in-flight sequences.
struct Session {
    service: Arc<NetworkMetad>,
    session: SessionId,
    next: AtomicU64,
    blobs: AtomicU64,
    observed: AtomicU64,
    /// A watermark below which all sequences have finished, and the finished sequences above it.
    finished: Mutex<(u64, BTreeSet<u64>)>,
}

impl Session {
    fn finish(&self, sequence: u64) {
        let mut finished = self.finished.lock();
        finished.1.insert(sequence);
        let mut below = finished.0;
        while finished.1.remove(&below) {
            below += 1;
        }
        finished.0 = below;
    }

    fn finished_below(&self) -> u64 {
        self.finished.lock().0
    }
}

impl Metad {
    /// Starts three nodes with their data under `directory`, and stores every key once. `wrapper` is an
    /// optional command prefix for each node. Fails if the nodes are not ready in time.
    pub async fn start(directory: &Path, wrapper: &[String]) -> anyhow::Result<Self> {
        Self::start_with(directory, wrapper, String::new(), KEYS).await
    }

    /// Like [`Metad::start`], but prepends `settings` to each node's configuration and stores `keys` keys.
    pub async fn start_with(
        directory: &Path,
        wrapper: &[String],
        settings: String,
        keys: u64,
    ) -> anyhow::Result<Self> {
        // Both systems must store their data on the same disk. An error only means that the directory was
        // already set.
        let _ = tempfile::env::override_temp_dir(directory);
        let mut cluster = Cluster::prepare(Plan {
            metads: 3,
            agents: Vec::new(),
            gateways: 0,
            metad_settings: settings,
            ..Plan::default()
        })?;
        for node in &mut cluster.metads {
            node.wrapper = wrapper.to_vec();
            node.spawn()?;
        }
        for node in &mut cluster.metads {
            node.wait_ready(ready_deadline()).await?;
        }
        Self::connect(cluster, keys).await
    }

    /// Opens the sessions on a running cluster, creates the bucket, and stores `keys` keys.
    pub async fn connect(cluster: Cluster, keys: u64) -> anyhow::Result<Self> {
        let mut metad = Self {
            kek: Kek::read(&cluster.kek())?,
            pauses: Mutex::default(),
            cluster,
            sessions: Vec::new(),
            bucket: BucketRef {
                bucket: BucketId(0),
                settings_version: 0,
            },
            plaintext_bytes: 1,
            keys,
            _renewals: JoinSet::new(),
        };
        for number in 0..SESSIONS {
            metad.open_session(number).await?;
        }
        metad.bucket = metad.create_bucket().await?;
        metad.fit_command_size();
        // Ensure that every read finds an object.
        metad.store_keys(keys).await?;
        Ok(metad)
    }

    async fn open_session(&mut self, number: usize) -> anyhow::Result<()> {
        let request = OpenSessionRequest {
            gateway: format!("bench-{number}"),
            kek: self.kek.id(),
            kek_value: self.kek.check_value().clone(),
        };
        let service = Arc::new(service(&self.cluster)?);
        let opened = service
            .open_session(request)
            .await
            .context("cannot open a session")?;
        let session = Arc::new(Session {
            service,
            session: opened.session,
            next: AtomicU64::new(0),
            blobs: AtomicU64::new(0),
            observed: AtomicU64::new(0),
            finished: Mutex::default(),
        });
        self.sessions.push(Arc::clone(&session));
        self._renewals.spawn(async move {
            let mut ticks = tokio::time::interval(RENEWAL_INTERVAL);
            loop {
                ticks.tick().await;
                let request = RenewSessionRequest {
                    session: session.session,
                    acknowledged_below: session.finished_below(),
                    observed_index: session.observed.load(Ordering::Relaxed),
                    vendors: Default::default(),
                };
                // A failed renewal is retried on the next tick. If the session expires, commits fail.
                let _: Result<RenewSessionReply, _> = session.service.renew_session(request).await;
            }
        });
        Ok(())
    }

    async fn create_bucket(&self) -> anyhow::Result<BucketRef> {
        let create = SessionCommand::CreateBucket {
            actor: ROOT,
            name: "bench".to_owned(),
            region: "here".to_owned(),
            access: ullage_model::namespace::rows::BucketAccess::default(),
            now: WallTime(0),
        };
        let bucket = match self.submit(0, create).await? {
            Reply::Bucket(bucket) => bucket,
            reply => bail!("unexpected reply to CreateBucket: {reply:?}"),
        };
        let query = Query::Bucket("bench".to_owned());
        let QueryResponse::Bucket(Some(found)) = self.query(query).await? else {
            bail!("bucket not found after it was created")
        };
        Ok(BucketRef {
            bucket,
            settings_version: found.row.settings_version,
        })
    }

    /// Chooses the object size so that the whole command is as large as etcd's key and value.
    fn fit_command_size(&mut self) {
        let bytes = |metad: &Self| codec::encode(&metad.request(0, 0, 0)).len();
        while bytes(self) < COMMAND_BYTES {
            self.plaintext_bytes += 1;
        }
    }

    pub fn nodes(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Stops renewing the sessions.
    pub fn into_cluster(self) -> Cluster {
        self.cluster
    }

    pub fn bucket(&self) -> BucketId {
        self.bucket.bucket
    }

    /// Returns the longest time without any commit since the previous call.
    pub fn take_longest_pause(&self) -> Duration {
        std::mem::take(&mut self.pauses.lock().1)
    }

    /// Starts to measure pauses, so that the time before a load does not count as one.
    pub fn reset_pauses(&self) {
        *self.pauses.lock() = (None, Duration::ZERO);
    }

    /// Leases `bytes` on each vendor to the session of `client`, for as long as a lease can last.
    pub async fn lease(&self, client: usize, bytes: u64) -> anyhow::Result<ProvisionalFat> {
        let session = self.session(client);
        let sequence = session.next.fetch_add(1, Ordering::Relaxed);
        let request = AllocateRequest {
            session: session.session,
            sequence,
            class: ullage_integration::admin_json::DEFAULT_CLASS.to_owned(),
            bytes,
            min_bytes: bytes,
            avoid: Vec::new(),
        };
        let fat = session
            .service
            .allocate(request)
            .await
            .context("cannot lease space")?;
        session.finish(sequence);
        let renewal = SessionCommand::RenewLease {
            lease: fat.lease,
            duration_ms: LEASE_MS_MAX,
        };
        match self.submit(client, renewal).await? {
            Reply::Deadline(_) => Ok(fat),
            reply => bail!("unexpected reply to RenewLease: {reply:?}"),
        }
    }

    pub async fn query(&self, query: Query) -> anyhow::Result<QueryResponse> {
        let reply = self.session(0).service.query(query).await;
        Ok(reply.context("a query failed")?.response)
    }

    /// Commits an object in the session of `client`.
    pub async fn store(&self, client: usize, object: FinalizeObject) -> anyhow::Result<()> {
        match self
            .submit(client, SessionCommand::FinalizeObject(object))
            .await?
        {
            Reply::Stored { .. } => Ok(()),
            reply => bail!("unexpected reply to a commit: {reply:?}"),
        }
    }

    /// Stores `count` keys, up to the total number of keys, using many concurrent clients.
    pub async fn store_keys(&self, count: u64) -> anyhow::Result<()> {
        const WRITERS: u64 = 512;
        let writer = |first: u64| async move {
            for key in (first..count.min(self.keys)).step_by(usize::try_from(WRITERS).unwrap_or(1)) {
                self.commit(usize::try_from(first).unwrap_or(0), key).await?;
            }
            anyhow::Ok(())
        };
        futures::future::try_join_all((0..WRITERS).map(writer)).await?;
        Ok(())
    }

    fn session(&self, client: usize) -> &Session {
        &self.sessions[client % self.sessions.len()]
    }

    /// Returns an inline object with a new blob ID.
    pub fn object(&self, client: usize, number: u64) -> FinalizeObject {
        let session = self.session(client);
        let sealed = usize::try_from(stored_bytes(self.plaintext_bytes)).unwrap_or(0);
        FinalizeObject {
            actor: ROOT,
            bucket: self.bucket,
            key: key(number),
            conditions: Conditions::default(),
            random: number,
            now: WallTime(1_000_000),
            etag: Etag::Md5([7; 16]),
            checksum: None,
            class: ullage_integration::admin_json::DEFAULT_CLASS.to_owned(),
            metadata: Metadata::default(),
            body: Body::Inline {
                blob: BlobId {
                    session: session.session,
                    counter: session.blobs.fetch_add(1, Ordering::Relaxed),
                },
                plaintext_bytes: self.plaintext_bytes,
                sealed: Bytes::from(vec![0x5a; sealed]),
                key: WrappedKey {
                    kek: self.kek.id(),
                    bytes: Bytes::from_static(&[0x5a; 48]),
                },
            },
        }
    }

    fn request(&self, client: usize, sequence: u64, number: u64) -> SubmitRequest {
        SubmitRequest {
            session: self.session(client).session,
            sequence,
            command: SessionCommand::FinalizeObject(self.object(client, number)),
        }
    }

    async fn submit(&self, client: usize, command: SessionCommand) -> anyhow::Result<Reply> {
        let session = self.session(client);
        let sequence = session.next.fetch_add(1, Ordering::Relaxed);
        let started = Instant::now();
        let reply = loop {
            let request = SubmitRequest {
                session: session.session,
                sequence,
                command: command.clone(),
            };
            match session.service.submit(request).await {
                Err(MetadError::Unavailable(_)) if started.elapsed() < RETRY_TIMEOUT => {
                    tokio::time::sleep(RETRY_DELAY).await
                }
                result => break result,
            }
        };
        session.finish(sequence);
        let reply = reply.context("cannot submit a command")?;
        session.observed.fetch_max(reply.index, Ordering::Relaxed);
        let (last, longest) = &mut *self.pauses.lock();
        let now = Instant::now();
        *longest = last
            .replace(now)
            .map_or(Duration::ZERO, |last| now - last)
            .max(*longest);
        Ok(reply.reply)
    }
}

impl Service for Metad {
    fn label(&self) -> &'static str {
        "ullage"
    }

    fn pids(&self) -> Vec<u32> {
        let nodes = self.cluster.metads.iter();
        nodes.filter_map(|node| node.daemon.pid().ok()).collect()
    }

    async fn commit(&self, client: usize, number: u64) -> anyhow::Result<()> {
        self.store(client, self.object(client, number)).await
    }

    async fn read(&self, client: usize, number: u64) -> anyhow::Result<()> {
        let query = Query::Object {
            bucket: self.bucket.bucket,
            key: key(number),
            version: None,
            range: Some((
                ByteRange::From {
                    first: 0,
                    bytes: self.plaintext_bytes,
                },
                PageSize(1),
            )),
        };
        let session = self.session(client);
        let reply = session
            .service
            .query(query)
            .await
            .context("cannot query an object")?;
        session.observed.fetch_max(reply.index, Ordering::Relaxed);
        match reply.response {
            QueryResponse::Object(ObjectLookup::Object(object)) if object.spans.len() == 1 => Ok(()),
            response => bail!("unexpected response for key {number}: {response:?}"),
        }
    }
}

fn key(number: u64) -> String {
    format!("{number:024}")
}

/// Returns a client that connects as a gateway does: it issues its own certificate from the cluster secret.
fn service(cluster: &Cluster) -> anyhow::Result<NetworkMetad> {
    let secret = ClusterSecret::read(&cluster.cluster_secret())?;
    let ca = CertificateAuthority::derive(&secret)?;
    let identity = Identity::Gateway(rand::random());
    let credentials = Credentials::issued_by(&ca, identity, SystemTime::now())?;
    let client = Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default());
    let addresses = cluster.metads.iter().map(|node| node.address.to_string());
    Ok(NetworkMetad::new(
        client,
        addresses.collect(),
        Arc::new(SystemRandomness),
    ))
}
