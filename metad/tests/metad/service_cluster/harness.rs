//! Runs metadata nodes as the real process does, each on its own sockets, and provides clients with their own
//! certificates.

use crate::fakes::{self, TIMEOUT, TestClock};
use crate::loopback::addresses;
use bytes::Bytes;
use prometheus::Registry;
use rand::rngs::StdRng;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tempfile::TempDir;
use ullage_metad::config::{MetadFile, RaftSection, Surroundings, VendorsSection};
use ullage_metad::server::{Environment, Node};
use ullage_model::codec::{FORMAT_LEVEL, Versioned};
use ullage_model::fat::query;
use ullage_model::fat::rows::Characteristics;
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{SessionId, VendorId};
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::enrol::{
    EnrolReply, EnrolRequest, InviteReply, InviteRequest, JoinReply, JoinRequest, JoinToken,
};
use ullage_protocol::metad::{MetadError, OpenSessionReply};
use ullage_protocol::routes;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret, Fingerprint};
use ullage_transport::client::{CallError, Client, ClientLimits, Target};
use ullage_transport::credentials::{Chain, Credentials, TlsKey};
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::join_key::{Binding, Proof};
use ullage_transport::network::{Network, TokioNetwork};

/// Timeout for a single call.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(20);

pub fn certificate_authority() -> Arc<CertificateAuthority> {
    Arc::new(CertificateAuthority::derive(&ClusterSecret::new([7; 32])).unwrap())
}

/// The nodes and their data directories.
pub struct Cluster {
    pub root_dir: TempDir,
    pub addresses: Vec<String>,
    pub nodes: Vec<Option<Node>>,
    /// The join key file for nodes that are started from now on. See [`Cluster::set_join_key`].
    pub join_key: Option<PathBuf>,
    /// Whether the nodes that are started from now on run for the preview of a restore.
    pub is_preview: bool,
    /// The handle of each node's process, which outlives its replicas.
    pub direct: Vec<DirectMetad>,
    registries: Vec<Registry>,
}

impl Cluster {
    /// Starts `count` nodes and waits until all of them are ready.
    pub async fn start(count: usize) -> Self {
        let mut cluster = Self::plan(count);
        for at in 0..count {
            cluster.start_node(at).await;
        }
        cluster.wait_until_ready().await;
        cluster.wait_for_newest_level().await;
        cluster
    }

    /// Prepares `count` nodes without starting them.
    pub fn plan(count: usize) -> Self {
        let mut cluster = Self {
            root_dir: TempDir::new().unwrap(),
            addresses: addresses(count),
            nodes: (0..count).map(|_| None).collect(),
            join_key: None,
            is_preview: false,
            direct: (0..count).map(|_| DirectMetad::default()).collect(),
            registries: (0..count).map(|_| Registry::new()).collect(),
        };
        cluster.set_join_key(&"01".repeat(32));
        cluster.join_key = Some(cluster.join_key_file());
        cluster
    }

    pub fn join_key_file(&self) -> PathBuf {
        self.root_dir.path().join("join-key")
    }

    pub fn set_join_key(&self, text: &str) {
        let path = self.join_key_file();
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
    }

    /// Starts or restarts node `at`.
    pub async fn start_node(&mut self, at: usize) {
        self.start_node_on(at, Arc::new(TokioNetwork)).await;
    }

    pub async fn start_node_on(&mut self, at: usize, network: Arc<dyn Network>) {
        let file = MetadFile {
            data: self.path(at),
            listen: self.addresses[at].clone(),
            advertise: None,
            admin_listen: self.addresses[at].replace(":9310", ":9311"),
            peers: self.addresses.clone(),
            cluster_secret_file: "unused".into(),
            metrics_token_file: None,
            join_key_file: self.join_key.clone(),
            restore_from: None,
            restore_until: None,
            create_store_at: None,
            restore_key_file: None,
            restore_after_rotation: false,
            lifecycle_day_ms: None,
            initial_deletion_delay_ms: Some(0),
            metadata_memory: None,
            metadata_mirror: None,
            // Tests rely on the leader not changing, even if a sync takes seconds.
            raft: RaftSection {
                election_min_ms: Some(2_000),
                election_max_ms: Some(2_500),
                ..RaftSection::default()
            },
            vendors: VendorsSection {
                metrics_limit: None,
                heartbeat_ms: Some(200),
                stale_ms: Some(60_000),
                dead_ms: Some(120_000),
                lost_after_ms: None,
                audits_per_day: None,
            },
        };
        file.check().unwrap();
        self.registries[at] = Registry::new();
        let environment = Environment {
            standalone: None,
            network,
            clock: Arc::new(TestClock::default()),
            wall: Arc::new(SystemTime::now),
            random: Box::new(rand::make_rng::<StdRng>()),
            backup: None,
            raft_seed: None,
            surroundings: Surroundings {
                direct: self.direct[at].clone(),
                ..Surroundings::default()
            },
            budget: None,
            databases: Default::default(),
            data: None,
            registry: self.registries[at].clone(),
        };
        if self.is_preview {
            let start = ullage_metad::raft::config::PreviewStart {
                hides_metadata: false,
            };
            environment.surroundings.replica.select_none(Some(start));
        }
        let node = Node::start_with_ca(&file, certificate_authority().into(), environment)
            .await
            .unwrap();
        self.nodes[at] = Some(node);
    }

    pub fn path(&self, at: usize) -> PathBuf {
        self.root_dir.path().join(format!("node-{at}"))
    }

    /// Returns the running nodes with their indexes.
    pub fn running(&self) -> impl Iterator<Item = (usize, &Node)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(|(at, node)| Some((at, node.as_ref()?)))
    }

    pub async fn wait_until_ready(&self) {
        fakes::eventually("all nodes are ready", async || {
            self.running().all(|(_, node)| node.is_ready())
        })
        .await;
    }

    pub async fn wait_for_newest_level(&self) {
        fakes::eventually("the format level is raised", async || {
            self.running().all(|(_, node)| {
                let row = query::cluster(&**node.metad().rows()).unwrap();
                row.is_some_and(|row| row.format_level == FORMAT_LEVEL)
            })
        })
        .await;
    }

    /// Waits for a node that considers itself the leader, and returns its index.
    pub async fn leader(&self) -> usize {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            for (at, node) in self.running() {
                let status = node.metad().status().unwrap();
                if status.leader == Some(node.metad().node()) {
                    return at;
                }
            }
            assert!(Instant::now() < deadline, "timed out waiting for a leader");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Returns the index of a follower.
    pub async fn follower(&self) -> usize {
        let leader = self.leader().await;
        self.running().map(|(at, _)| at).find(|at| *at != leader).unwrap()
    }

    /// Wraps the leader, so that fake vendors and gateways can call it in-process.
    pub async fn leader_as_fake(&self) -> fakes::Node {
        let at = self.leader().await;
        fakes::Node {
            metad: Arc::clone(self.nodes[at].as_ref().unwrap().metad()),
            registry: self.registries[at].clone(),
            clock: Arc::default(),
        }
    }

    pub fn metric(&self, at: usize, name: &str, label: &str) -> f64 {
        let families = self.registries[at].gather();
        let family = families.iter().find(|family| family.name() == name).unwrap();
        let metrics = family.get_metric().iter();
        let labelled = metrics
            .filter(|metric| label.is_empty() || metric.get_label().iter().any(|pair| pair.value() == label));
        labelled
            .map(|metric| metric.get_counter().get_value() + metric.get_gauge().get_value())
            .sum()
    }

    /// Stops a node as its process would on SIGTERM.
    pub async fn stop_node(&mut self, at: usize) {
        self.nodes[at].take().unwrap().stop().await;
    }

    /// Stops a node abruptly, without notifying the others.
    pub async fn kill_node(&mut self, at: usize) {
        self.nodes[at].take().unwrap().abandon().await;
    }

    /// Stops all nodes and checks the invariants of their stored state.
    pub async fn stop(mut self) {
        for at in 0..self.nodes.len() {
            if self.nodes[at].is_some() {
                // In a clean shutdown, a follower would wait ten seconds for the leader's stream to end.
                self.kill_node(at).await;
            }
            check_invariants(&self.path(at));
        }
    }
}

fn check_invariants(path: &Path) {
    fakes::check_invariants(path);
}

/// A client of the metadata nodes.
#[derive(Clone, Debug)]
pub struct Caller(Client);

impl Caller {
    pub fn with_identity(identity: Identity) -> Self {
        Self::with(Credentials::issued_by(&certificate_authority(), identity, SystemTime::now()).unwrap())
    }

    pub fn anonymous() -> Self {
        Self::with(Credentials::anonymous(certificate_authority().fingerprint()).unwrap())
    }

    pub fn with(credentials: Credentials) -> Self {
        Self(Client::new(
            Arc::new(TokioNetwork),
            credentials,
            ClientLimits::default(),
        ))
    }

    pub async fn call<Req: Versioned, Resp: Versioned>(
        &self,
        address: &str,
        path: &str,
        request: &Req,
    ) -> Result<Resp, CallError<MetadError>> {
        self.0.call(&target(address), path, request, CALL_TIMEOUT).await
    }

    /// Calls like a release that supports only format level `level`.
    pub async fn call_at_level<Req: Versioned, Resp: Versioned>(
        &self,
        level: u32,
        address: &str,
        path: &str,
        request: &Req,
    ) -> Result<Resp, CallError<MetadError>> {
        let mut headers = http::HeaderMap::new();
        headers.insert(routes::FORMAT_LEVEL, level.into());
        self.0
            .call_with(&target(address), path, headers, request, CALL_TIMEOUT)
            .await
    }

    /// Sends a join request with the proof that `proof` computes for this connection. The proof may be valid
    /// or not.
    pub async fn join(
        &self,
        address: &str,
        proof: impl FnOnce(&Binding) -> Proof + Send,
    ) -> Result<(JoinReply, Binding), CallError<MetadError>> {
        let request = |binding: &Binding| JoinRequest {
            proof: proof(binding),
        };
        self.0
            .call_bound(&target(address), routes::JOIN, request, CALL_TIMEOUT)
            .await
    }

    /// Makes a call on behalf of another identity, as a forwarding metadata node does.
    pub async fn call_for<Req: Versioned, Resp: Versioned>(
        &self,
        address: &str,
        path: &str,
        request: &Req,
        on_behalf_of: Identity,
    ) -> Result<Resp, CallError<MetadError>> {
        let mut headers = http::HeaderMap::new();
        headers.insert(routes::FORWARDED_FOR, on_behalf_of.to_string().parse().unwrap());
        self.0
            .call_with(&target(address), path, headers, request, CALL_TIMEOUT)
            .await
    }

    /// Calls `path` with a malformed body, and returns the error.
    pub async fn call_malformed(
        &self,
        address: &str,
        path: &str,
        headers: http::HeaderMap,
    ) -> CallError<Bytes> {
        let body = Bytes::from_static(b"?");
        let response = self
            .0
            .call_bytes(&target(address), path, headers, body, CALL_TIMEOUT)
            .await;
        response.expect_err("a malformed body must be rejected")
    }

    /// Retries a call until it succeeds. Use it only for calls that are safe to repeat. Panics on a rejection
    /// or a timeout.
    pub async fn call_with_retry<Req: Versioned, Resp: Versioned>(
        &self,
        address: &str,
        path: &str,
        request: &Req,
    ) -> Resp {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.call(address, path, request).await {
                Ok(response) => return response,
                Err(CallError::Application(error @ (MetadError::Refused(_) | MetadError::NoSpace(_)))) => {
                    panic!("{path}: {error}")
                }
                Err(error) => assert!(Instant::now() < deadline, "{path}: {error}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

fn target(address: &str) -> Target {
    Target {
        address: address.to_owned(),
        expect: Expect::AnyMetad,
        channel: 0,
    }
}

/// A simulated gateway process.
pub struct Gateway {
    pub caller: Caller,
}

impl Gateway {
    pub fn new(instance: u64) -> Self {
        Self {
            caller: Caller::with_identity(Identity::Gateway(instance)),
        }
    }

    pub async fn open(&self, address: &str) -> SessionId {
        let opened: OpenSessionReply = self
            .caller
            .call_with_retry(address, routes::SESSION_OPEN, &fakes::open_request(1, "check"))
            .await;
        opened.session
    }

    pub async fn invite(&self, address: &str, ttl_ms: u64) -> JoinToken {
        let request = InviteRequest { ttl_ms };
        let reply: InviteReply = self
            .caller
            .call_with_retry(address, routes::INVITE, &request)
            .await;
        reply.token
    }
}

/// A simulated vendor, acting as both operator and agent.
pub struct Vendor {
    key: SigningKey,
    name: String,
}

impl Vendor {
    pub fn new(name: &str) -> Self {
        let seed = blake3::hash(name.as_bytes());
        Self {
            key: SigningKey::from_seed(seed.as_bytes()),
            name: name.to_owned(),
        }
    }

    pub fn registration(&self) -> RegisterRequest {
        RegisterRequest {
            public_key: self.key.public_key(),
            name: self.name.clone(),
            characteristics: Characteristics::default(),
            devices: vec![fakes::device(1 << 30)],
        }
    }

    /// Returns an enrolment request, and the TLS key for which it requests a certificate.
    pub fn enrolment(&self, secret: Option<[u8; 32]>) -> (EnrolRequest, TlsKey) {
        let key = TlsKey::generate().unwrap();
        let tls_key = Bytes::from(key.spki());
        let signed = EnrolRequest::signed_bytes(&certificate_authority().fingerprint().0, &tls_key);
        let signature = self.key.sign(&signed);
        let request = EnrolRequest {
            secret,
            register: self.registration(),
            tls_key,
            signature,
        };
        (request, key)
    }

    pub async fn try_enrol(
        &self,
        address: &str,
        secret: Option<[u8; 32]>,
    ) -> Result<(VendorId, Caller), CallError<MetadError>> {
        let (request, key) = self.enrolment(secret);
        let reply: EnrolReply = Caller::anonymous().call(address, routes::ENROL, &request).await?;
        let chain = Chain {
            leaf: reply.certificate.to_vec(),
            ca: reply.authority.to_vec(),
        };
        assert!(
            reply.metad.iter().any(|known| known == address),
            "{:?}",
            reply.metad
        );
        let pinned = Fingerprint(certificate_authority().fingerprint().0);
        let credentials = Credentials::enrolled(key, &chain, pinned).unwrap();
        let vendor = reply.registered.vendor;
        assert_eq!(credentials.identity(), Some(Identity::Vendor(vendor)));
        Ok((vendor, Caller::with(credentials)))
    }
}
