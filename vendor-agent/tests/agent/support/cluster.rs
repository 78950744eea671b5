//! A small cluster over real sockets: agents that run as services, a metadata service that enrols them and
//! delegates to one `FakeMetad` per vendor, and helpers that write and read chunks as a gateway does.

use super::{CAPACITY, CLUSTER, FakeMetad, SESSION, read_token, write_token};
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use http::{HeaderMap, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio_util::sync::CancellationToken;
use ullage_model::codec;
use ullage_model::fat::query::{CopyVerdictReply, CopyVerdictRequest};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{CopyId, Digest, Epoch, VendorId};
use ullage_model::rejection::Rejection;
use ullage_model::signature::PublicKey;
use ullage_protocol::agent::{Directory, Heartbeat, HeartbeatReply, RegisterReply};
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection, Hop, HopReport, ReadRequest};
use ullage_protocol::ed25519::verify_strict;
use ullage_protocol::enrol::{EnrolReply, EnrolRequest, JoinToken};
use ullage_protocol::metad::MetadError;
use ullage_protocol::registration::Registration;
use ullage_protocol::routes;
use ullage_protocol::vendor_backup::{BackupPoll, BackupPollReply};
use ullage_transport::api::{Api, Route};
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret, Fingerprint};
use ullage_transport::client::{CallError, Client, ClientLimits, IncomingBody, Target};
use ullage_transport::credentials::{Chain, Credentials, TlsKey};
use ullage_transport::frame::{framed, messages};
use ullage_transport::identity::{Callers, Expect, Identity, Peer};
use ullage_transport::network::{Network, TokioNetwork};
use ullage_transport::server::{ServerLimits, serve};
use ullage_vendor_agent::{AgentError, Config, DeviceConfig, MetadClient, RunEnvironment, Service};

struct RegisteredVendor {
    vendor: VendorId,
    key: PublicKey,
    address: String,
    metad: Arc<FakeMetad>,
}

/// The state of the test cluster's metadata service.
pub struct ClusterRegistry {
    pub authority: CertificateAuthority,
    /// The secrets of unused invitations.
    pub invited: Mutex<Vec<[u8; 32]>>,
    /// The number of successful enrolments.
    pub enrolled: Mutex<u32>,
    vendors: Mutex<Vec<RegisteredVendor>>,
    address: Mutex<String>,
    extra_metad: Mutex<Vec<String>>,
}

impl ClusterRegistry {
    pub fn metad(&self, vendor: VendorId) -> Arc<FakeMetad> {
        let vendors = self.vendors.lock();
        let entry = vendors.iter().find(|entry| entry.vendor == vendor).unwrap();
        Arc::clone(&entry.metad)
    }

    fn directory(&self) -> Directory {
        let vendors = self.vendors.lock();
        let addresses = vendors.iter().map(|entry| (entry.vendor, entry.address.clone()));
        Directory::new(addresses.collect(), self.metad_addresses())
    }

    pub fn metad_addresses(&self) -> Vec<String> {
        let more = self.extra_metad.lock().clone();
        std::iter::once(self.address.lock().clone()).chain(more).collect()
    }

    /// Advertises an additional metadata node, which does not respond.
    pub fn add_metad(&self, address: String) {
        self.extra_metad.lock().push(address);
    }

    /// Changes the advertised address of `vendor`.
    pub fn move_vendor(&self, vendor: VendorId, address: String) {
        let mut vendors = self.vendors.lock();
        let entry = vendors.iter_mut().find(|entry| entry.vendor == vendor).unwrap();
        entry.address = address;
    }

    /// Advertises the vendor `number` at `address`.
    pub fn add_vendor(&self, number: u64, address: String) {
        self.vendors.lock().push(RegisteredVendor {
            vendor: VendorId(number),
            key: PublicKey::default(),
            address,
            metad: FakeMetad::new(number),
        });
    }

    fn register(&self, request: &RegisterRequest) -> RegisterReply {
        let mut vendors = self.vendors.lock();
        let address = request.characteristics.address.clone();
        let vendor = match vendors.iter_mut().find(|entry| entry.key == request.public_key) {
            Some(entry) => {
                entry.address = address;
                entry.vendor
            }
            None => {
                let number = vendors.len() as u64 + 1;
                vendors.push(RegisteredVendor {
                    vendor: VendorId(number),
                    key: request.public_key,
                    address,
                    metad: FakeMetad::new(number),
                });
                VendorId(number)
            }
        };
        RegisterReply {
            vendor,
            cluster: CLUSTER,
            epoch: Epoch(0),
        }
    }

    fn enrol(&self, request: &EnrolRequest) -> Result<EnrolReply, MetadError> {
        let key = request.register.public_key;
        let signed = EnrolRequest::signed_bytes(&self.authority.fingerprint().0, &request.tls_key);
        assert!(
            verify_strict(&key, &signed, &request.signature),
            "the request is not signed by the vendor's key"
        );
        let is_known = self.vendors.lock().iter().any(|entry| entry.key == key);
        if !is_known {
            let mut invited = self.invited.lock();
            let at = invited.iter().position(|secret| Some(*secret) == request.secret);
            invited.remove(at.ok_or(MetadError::Refused(Rejection::NotInvited))?);
        }
        let registered = self.register(&request.register);
        let identity = Identity::Vendor(registered.vendor);
        let chain = self
            .authority
            .issue(identity, &request.tls_key, SystemTime::now())
            .unwrap();
        *self.enrolled.lock() += 1;
        Ok(EnrolReply {
            next: None,
            retired: Vec::new(),
            registered,
            certificate: Bytes::from(chain.leaf),
            authority: Bytes::from(chain.ca),
            metad: self.metad_addresses(),
        })
    }

    async fn heartbeat(&self, heartbeat: Heartbeat) -> Result<HeartbeatReply, MetadError> {
        let metad = self.metad(heartbeat.vendor);
        let directory = self.directory();
        metad.with(|state| state.directory = directory);
        let reply = metad.heartbeat(heartbeat).await;
        reply.map_err(|error| MetadError::Unavailable(error.to_string()))
    }

    async fn poll_backup(&self, poll: BackupPoll) -> Result<BackupPollReply, MetadError> {
        let metad = self.metad(poll.vendor);
        let reply = metad.poll_backup("", poll).await;
        reply.map_err(|error| MetadError::Unavailable(error.to_string()))
    }

    async fn evaluate_copies(&self, request: CopyVerdictRequest) -> Result<CopyVerdictReply, MetadError> {
        let reply = self.metad(request.vendor).evaluate_copies(request).await;
        reply.map_err(|error| MetadError::Unavailable(error.to_string()))
    }
}

/// A metadata service for agents to join, and a client with a gateway's identity.
pub struct Cluster {
    pub dir: PathBuf,
    pub registry: Arc<ClusterRegistry>,
    pub client: Client,
    stop: CancellationToken,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

fn route(path: &'static str, callers: Callers) -> Route {
    Route {
        path,
        callers,
        body_bytes: 1 << 20,
    }
}

fn new_client(credentials: Credentials) -> Client {
    Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default())
}

impl Cluster {
    pub async fn new(dir: &Path, secret: u8) -> Self {
        let authority = CertificateAuthority::derive(&ClusterSecret::new([secret; 32])).unwrap();
        let issue = |identity| Credentials::issued_by(&authority, identity, SystemTime::now()).unwrap();
        let (metad_credentials, gateway_credentials) =
            (issue(Identity::Metad(1)), issue(Identity::Gateway(1)));
        let listener = TokioNetwork.listen("127.0.0.1:0").await.unwrap();
        let registry = Arc::new(ClusterRegistry {
            address: Mutex::new(listener.local_address().unwrap().to_string()),
            authority,
            invited: Mutex::default(),
            enrolled: Mutex::default(),
            vendors: Mutex::default(),
            extra_metad: Mutex::default(),
        });
        let api = Api::new(Arc::clone(&registry))
            .call(
                route(routes::ENROL, Callers::ANYONE),
                |registry: Arc<ClusterRegistry>, _: Peer, request: EnrolRequest| {
                    async move { registry.enrol(&request) }.boxed()
                },
            )
            .call(
                route(routes::REGISTER, Callers::VENDOR),
                |registry: Arc<ClusterRegistry>, _: Peer, Registration { request, .. }: Registration| {
                    async move { Ok::<RegisterReply, MetadError>(registry.register(&request)) }.boxed()
                },
            )
            .call(
                route(routes::HEARTBEAT, Callers::VENDOR),
                |registry: Arc<ClusterRegistry>, peer: Peer, heartbeat: Heartbeat| {
                    assert_eq!(peer, Peer::Authenticated(Identity::Vendor(heartbeat.vendor)));
                    async move { registry.heartbeat(heartbeat).await }.boxed()
                },
            )
            .call(
                route(routes::BACKUP_POLL, Callers::VENDOR),
                |registry: Arc<ClusterRegistry>, _: Peer, poll: BackupPoll| {
                    async move { registry.poll_backup(poll).await }.boxed()
                },
            )
            .call(
                route(routes::EVALUATE_COPIES, Callers::VENDOR),
                |registry: Arc<ClusterRegistry>, _: Peer, request: CopyVerdictRequest| {
                    async move { registry.evaluate_copies(request).await }.boxed()
                },
            );
        let stop = CancellationToken::new();
        let limits = ServerLimits::default();
        tokio::spawn(serve(
            listener,
            metad_credentials,
            api.into_router(),
            limits,
            stop.clone(),
        ));
        Self {
            dir: dir.to_owned(),
            registry,
            client: new_client(gateway_credentials),
            stop,
        }
    }

    /// Returns a client with a certificate from this cluster's CA.
    pub fn client_as(&self, identity: Identity) -> Client {
        let issued = Credentials::issued_by(&self.registry.authority, identity, SystemTime::now());
        new_client(issued.unwrap())
    }

    /// Returns a client without a certificate.
    pub fn anonymous(&self) -> Client {
        new_client(Credentials::anonymous(self.registry.authority.fingerprint()).unwrap())
    }

    /// Creates an invitation and returns its join token.
    pub fn invite(&self) -> String {
        let secret: [u8; 32] = rand::random();
        self.registry.invited.lock().push(secret);
        let token = JoinToken {
            authority: self.registry.authority.fingerprint().0,
            metad: vec![self.registry.address.lock().clone()],
            secret,
        };
        token.to_text()
    }

    /// Returns the configuration of the agent `name`, with one device of its own.
    pub fn config(&self, name: &str) -> Config {
        let device = DeviceConfig {
            path: self.dir.join(format!("{name}-device")),
            capacity: CAPACITY,
            keep_free: ullage_vendor_agent::KeepFree::Bytes(0),
            ..DeviceConfig::default()
        };
        let mut config = Config::new(self.dir.join(name), name.to_owned(), vec![device]);
        config.listen = "127.0.0.1:0".to_owned();
        config.admin_listen = "127.0.0.1:0".to_owned();
        config.scrub_rate = Some(0);
        config.urgent_scrub_rate = Some(0);
        config.lost_after_s = 0;
        config
    }

    /// Returns a configuration with a new join token.
    pub fn config_with_token(&self, name: &str) -> Config {
        let path = self.dir.join(format!("{name}.token"));
        std::fs::write(&path, self.invite()).unwrap();
        Config {
            join_token_file: Some(path),
            ..self.config(name)
        }
    }

    /// Starts an agent, without waiting for it to be ready.
    pub async fn try_start(config: Config) -> Result<RunningService, AgentError> {
        let stop = CancellationToken::new();
        let service = Service::start(config, environment(), stop.clone()).await?;
        Ok(RunningService { service, stop })
    }

    /// Starts an agent and waits until it accepts chunks.
    pub async fn start(&self, config: Config) -> RunningService {
        let running = Self::try_start(config).await.unwrap();
        until("the agent is ready", || running.service.agent().is_ready()).await;
        running
    }

    /// Starts vendors 1 to `count`, and waits until they know each other's addresses.
    pub async fn vendors(&self, count: usize) -> Vec<RunningService> {
        let mut all = Vec::new();
        for number in 1..=count {
            all.push(self.start(self.config_with_token(&format!("v{number}"))).await);
        }
        self.wait_for_directory(&all).await;
        all
    }

    /// Waits until all agents have the latest address directory.
    pub async fn wait_for_directory(&self, agents: &[RunningService]) {
        let revision = self.registry.directory().revision;
        for running in agents {
            let metad = self.registry.metad(running.vendor());
            running.service.agent().trigger_heartbeat();
            metad
                .until("the agent has the latest directory", |state| {
                    state
                        .heartbeats
                        .last()
                        .is_some_and(|last| last.directory == revision)
                })
                .await;
        }
    }
}

pub fn environment() -> RunEnvironment {
    RunEnvironment::real(
        Arc::new(TokioNetwork),
        Arc::new(rand::random),
        prometheus::Registry::new(),
    )
}

/// An agent that runs as a service.
pub struct RunningService {
    pub service: Service,
    pub stop: CancellationToken,
}

impl RunningService {
    pub fn vendor(&self) -> VendorId {
        self.service.agent().vendor().unwrap()
    }

    pub fn target(&self) -> Target {
        Target {
            address: self.service.address().to_string(),
            expect: Expect::Exactly(Identity::Vendor(self.vendor())),
            channel: 0,
        }
    }

    pub async fn shutdown(self) {
        self.stop.cancel();
        let agent = Arc::clone(self.service.agent());
        self.service.wait().await.unwrap();
        super::close(agent).await;
    }
}

/// Waits until `condition` holds. Panics after at least one minute.
pub async fn until(what: &str, condition: impl Fn() -> bool) {
    for _ in 0..12_000 {
        if condition() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("timed out waiting until {what}");
}

/// The result of a chunk upload.
#[derive(Debug)]
pub enum PutOutcome {
    Reports(BTreeMap<VendorId, HopReport>),
    Refused(ChunkRejection),
    Status(StatusCode),
}

impl PutOutcome {
    pub fn reports(self) -> BTreeMap<VendorId, HopReport> {
        match self {
            Self::Reports(reports) => reports,
            other => panic!("{other:?}"),
        }
    }
}

/// Returns a header whose route is `vendors`.
pub fn header_with_route(copy: CopyId, plaintext_bytes: u64, vendors: &[VendorId]) -> ChunkHeader {
    let hop = |vendor: &VendorId| Hop {
        vendor: *vendor,
        lease: copy.lease,
        access_token: write_token(*vendor, copy.lease),
    };
    ChunkHeader {
        owner: SESSION,
        chunk: copy.chunk,
        route: vendors.iter().map(hop).collect(),
        pieces: 1,
        plaintext_bytes,
        request_id: 1,
        sequence: None,
    }
}

/// Sends a chunk as a gateway does: the header, the bytes in pieces, and the digest.
pub async fn put(client: &Client, to: &Target, header: &ChunkHeader, bytes: &Bytes) -> PutOutcome {
    put_with(client, to, header, bytes, Digest::of(bytes)).await
}

pub async fn put_with(
    client: &Client,
    to: &Target,
    header: &ChunkHeader,
    bytes: &Bytes,
    digest: Digest,
) -> PutOutcome {
    let mut parts = vec![framed(&codec::encode(header))];
    parts.extend((0..bytes.len()).step_by(100_000).map(|at| {
        let end = bytes.len().min(at + 100_000);
        bytes.slice(at..end)
    }));
    parts.push(Bytes::copy_from_slice(&digest.0));
    let parts = futures::stream::iter(parts).map(|part| Ok(Frame::data(part)));
    let opened = client
        .open(
            to,
            routes::CHUNK_PUT,
            HeaderMap::new(),
            StreamBody::new(parts).boxed_unsync(),
        )
        .await;
    read_put_response(opened.unwrap()).await
}

async fn read_put_response(response: Response<IncomingBody>) -> PutOutcome {
    match response.status() {
        StatusCode::OK => {
            let mut reports = BTreeMap::new();
            let mut all = messages(response.into_body(), 1 << 20);
            while let Some(message) = all.next().await {
                let report: HopReport = codec::decode(&message.unwrap()).unwrap();
                let Some(vendor) = report.outcome_of() else {
                    continue;
                };
                assert!(
                    reports.insert(vendor, report.clone()).is_none(),
                    "a hop reported more than one outcome"
                );
            }
            PutOutcome::Reports(reports)
        }
        StatusCode::CONFLICT => {
            let bytes = response.into_body().collect().await.unwrap().to_bytes();
            PutOutcome::Refused(codec::decode(&bytes).unwrap())
        }
        status => PutOutcome::Status(status),
    }
}

/// Reads a whole copy as a gateway does.
pub async fn read(
    client: &Client,
    from: &RunningService,
    copy: CopyId,
    frames: u32,
) -> Result<Bytes, ChunkRejection> {
    let request = ReadRequest {
        session: SESSION,
        access_token: read_token(from.vendor()),
        copy,
        first_frame: 0,
        frames,
        request_id: 2,
    };
    let body = http_body_util::Full::new(codec::encode(&request))
        .map_err(|never| match never {})
        .boxed_unsync();
    let target = from.target();
    let opened = client.open(&target, routes::CHUNK_READ, HeaderMap::new(), body);
    let response = opened.await.unwrap();
    let status = response.status();
    let bytes = response.into_body().collect().await.unwrap().to_bytes();
    match status {
        StatusCode::OK => Ok(bytes),
        StatusCode::CONFLICT => Err(codec::decode(&bytes).unwrap()),
        other => panic!("{other}"),
    }
}

/// Issues credentials for any `identity` in the cluster whose secret is derived from `secret`.
pub fn issue_credentials(secret: u8, identity: Identity) -> (Credentials, Fingerprint) {
    let authority = CertificateAuthority::derive(&ClusterSecret::new([secret; 32])).unwrap();
    let key = TlsKey::generate().unwrap();
    let chain: Chain = authority.issue(identity, &key.spki(), SystemTime::now()).unwrap();
    let fingerprint = authority.fingerprint();
    (
        Credentials::enrolled(key, &chain, fingerprint).unwrap(),
        fingerprint,
    )
}

/// Returns the HTTP status of an error.
pub fn status<E: std::fmt::Debug>(error: &CallError<E>) -> u16 {
    match error {
        CallError::Status { status, .. } => *status,
        other => panic!("{other:?}"),
    }
}
