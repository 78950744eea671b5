//! The harness that starts, stops and kills nodes and clusters.

use super::network::{FaultyNetwork, NetworkFaults};
use crate::loopback::addresses;
use crate::support::{PutMachine, put};
use bytes::Bytes;
use prometheus::Registry;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use ullage_metad::Error;
use ullage_metad::propose::{ProposalLimits, Proposer};
use ullage_metad::raft::{Group, GroupConfig, GroupParts, Metrics, Peers, peer_api};
use ullage_metad::reads::Reads;
use ullage_metad::store::{Budget, DataDirectory, Steps};
use ullage_model::store::{Column, Read};
use ullage_transport::api::Api;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::Identity;
use ullage_transport::network::{Listener, Network};
use ullage_transport::server::{self, ServerLimits};

/// Timeout for operations that normally complete almost immediately.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// The settings and the network that all nodes of a test share.
pub struct World {
    pub root_dir: TempDir,
    pub faults: NetworkFaults,
    pub config: GroupConfig,
    pub secret: [u8; 32],
    pub timeout: Duration,
    pub calls: ClientLimits,
    /// The real listen addresses of nodes that advertise a different address.
    pub listen_addresses: BTreeMap<usize, String>,
}

impl Default for World {
    fn default() -> Self {
        let config = GroupConfig {
            heartbeat_ms: 100,
            // Tests rely on the leader not changing while other tests keep the disk busy.
            election_min_ms: 1_000,
            election_max_ms: 1_500,
            compare_every_ms: 200,
            digest_every_entries: 16,
            idle_ms: 2_000,
            ..GroupConfig::default()
        };
        Self {
            root_dir: tempfile::tempdir().unwrap(),
            faults: NetworkFaults::default(),
            config,
            secret: [7; 32],
            timeout: Duration::from_secs(5),
            calls: ClientLimits::default(),
            listen_addresses: BTreeMap::new(),
        }
    }
}

/// A running node.
pub struct Node {
    pub number: usize,
    pub address: String,
    pub group: Arc<Group>,
    pub proposer: Proposer,
    pub reads: Reads,
    server: tokio::task::JoinHandle<()>,
    stop: CancellationToken,
    runtime: Option<Runtime>,
}

/// Returns an unused address.
pub fn free_address() -> String {
    addresses(1).remove(0)
}

/// Listens at `address`. Retries, because a killed node may still hold the address for a moment.
async fn listen(network: &dyn Network, address: &str) -> Box<dyn Listener> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match network.listen(address).await {
            Ok(listener) => return listener,
            Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            Err(error) => panic!("{address}: {error}"),
        }
    }
}

impl World {
    pub fn path(&self, number: usize) -> PathBuf {
        self.root_dir.path().join(format!("node-{number}"))
    }

    pub fn start(&self, number: usize, address: &str, peers: &[String]) -> Node {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.try_start(number, address, peers, Steps::default()) {
                Ok(node) => return node,
                Err(error) if is_locked(&error) && Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(10));
                }
                Err(error) => panic!("node {number}: {error}"),
            }
        }
    }

    /// Starts node `number` as a member of `group`.
    pub fn start_in_group(&self, number: usize, address: &str, peers: &[String], group: u64) -> Node {
        self.try_start_in_group(number, address, peers, group).unwrap()
    }

    pub fn try_start_in_group(
        &self,
        number: usize,
        address: &str,
        peers: &[String],
        group: u64,
    ) -> Result<Node, Error> {
        self.try_start_as(number, address, peers, (group, Steps::default()))
    }

    pub fn try_start(
        &self,
        number: usize,
        address: &str,
        peers: &[String],
        steps: Steps,
    ) -> Result<Node, Error> {
        self.try_start_as(number, address, peers, (0, steps))
    }

    fn try_start_as(
        &self,
        number: usize,
        address: &str,
        peers: &[String],
        how: (u64, Steps),
    ) -> Result<Node, Error> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap();
        let started = runtime.block_on(self.start_here(number, address, peers, how))?;
        Ok(Node {
            runtime: Some(runtime),
            ..started
        })
    }

    async fn start_here(
        &self,
        number: usize,
        address: &str,
        peers: &[String],
        (group, steps): (u64, Steps),
    ) -> Result<Node, Error> {
        let path = self.path(number);
        let data = DataDirectory::open_member(&path, group, &mut random())?;
        let node = data.identity().node;
        let ca = CertificateAuthority::derive(&ClusterSecret::new(self.secret)).unwrap();
        let credentials = Credentials::issued_by(&ca, Identity::Metad(node), SystemTime::now()).unwrap();
        let network: Arc<dyn Network> = Arc::new(FaultyNetwork {
            node: number,
            faults: self.faults.clone(),
        });
        let listen_address = self.listen_addresses.get(&number).map_or(address, String::as_str);
        self.faults.register_listener(listen_address, number);
        let client = Client::new(Arc::clone(&network), credentials.clone(), self.calls);
        let parts = GroupParts {
            recovery: None,
            data: Arc::new(data),
            budget: Budget::new(8 << 20, 16 << 20).with_recent_rows(1 << 20),
            machine: Arc::new(PutMachine),
            metrics: Metrics::register(&Registry::new())?,
            steps,
            peers: Some(Peers {
                client,
                first: peers.to_vec(),
            }),
            seed: None,
        };
        let config = GroupConfig {
            address: address.to_owned(),
            ..self.config.clone()
        };
        let group = Arc::new(Group::start(&config, parts).await?);
        let api = peer_api(Api::new(Arc::clone(&group)), Arc::clone);
        let listener = listen(network.as_ref(), listen_address).await;
        let stop = CancellationToken::new();
        let limits = ServerLimits {
            drain: Duration::from_secs(1),
            ..ServerLimits::default()
        };
        let serving = server::serve(listener, credentials, api.into_router(), limits, stop.clone());
        Ok(Node {
            number,
            address: address.to_owned(),
            proposer: Proposer::new(
                Arc::clone(&group),
                ProposalLimits {
                    timeout: self.timeout,
                    ..ProposalLimits::default()
                },
            ),
            reads: Reads::new(Arc::clone(&group), self.timeout),
            group,
            server: tokio::spawn(serving),
            stop,
            runtime: None,
        })
    }

    /// Starts a cluster of `count` nodes and waits until all of them are ready.
    pub fn cluster(&self, count: usize) -> Vec<Node> {
        let peers = addresses(count);
        let nodes: Vec<Node> = (0..count)
            .map(|number| self.start(number, &peers[number], &peers))
            .collect();
        for node in &nodes {
            node.ready();
        }
        nodes
    }
}

/// Returns a source of random bytes that differ for every run and node.
pub fn random() -> impl FnMut(&mut [u8]) {
    |bytes| {
        for chunk in bytes.chunks_mut(8) {
            let random = std::collections::hash_map::RandomState::new();
            let random = std::hash::BuildHasher::hash_one(&random, 0).to_ne_bytes();
            chunk.copy_from_slice(&random[..chunk.len()]);
        }
    }
}

/// Returns whether `error` means that the data directory is still locked. A killed node releases the lock
/// shortly afterwards.
fn is_locked(error: &Error) -> bool {
    matches!(error, Error::InUse { .. }) || error.to_string().contains("lock hold by current process")
}

/// Polls until `condition` returns true. Panics with `what` on a timeout.
pub fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

impl Node {
    pub fn run<F: Future>(&self, future: F) -> F::Output {
        self.runtime.as_ref().unwrap().block_on(future)
    }

    pub fn spawn<F>(&self, future: F) -> tokio::task::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.runtime.as_ref().unwrap().spawn(future)
    }

    pub fn id(&self) -> u64 {
        self.group.identity().node
    }

    pub fn ready(&self) {
        let ready = self.run(self.group.ready(TIMEOUT));
        ready.unwrap_or_else(|error| panic!("node {}: {error}: {:?}", self.number, self.group.status()));
    }

    pub fn put(&self, key: &str, value: &str) -> Result<Bytes, Error> {
        self.run(self.proposer.propose_bytes(put(key.as_bytes(), value.as_bytes())))
    }

    /// Writes as a client would, retrying after errors that guarantee that the write was not applied.
    pub fn put_with_retry(&self, key: &str, value: &str) {
        self.put_bytes_with_retry(key, value.as_bytes());
    }

    /// Like [`Node::put_with_retry`], but with a binary value.
    pub fn put_bytes_with_retry(&self, key: &str, value: &[u8]) {
        let write = || self.run(self.proposer.propose_bytes(put(key.as_bytes(), value)));
        eventually("the leader accepts the write", || match write() {
            Ok(_) => true,
            Err(Error::NotLeader { .. } | Error::LeaderNotReady) => false,
            Err(error) => panic!("{key} was not written: {error}"),
        });
    }

    /// Reads `key` from this node's applied state, without contacting the leader.
    pub fn applied(&self, key: &str) -> Option<Bytes> {
        self.group.state().get(Column::Versions, key.as_bytes()).unwrap()
    }

    /// Performs a linearizable read.
    pub fn get(&self, key: &str) -> Result<Option<Bytes>, Error> {
        let state = self.run(self.reads.linearizable())?;
        Ok(state.get(Column::Versions, key.as_bytes()).unwrap())
    }

    /// Simulates a kill: work in progress is neither finished nor flushed. The node's locks are released.
    pub fn kill(mut self) {
        let runtime = self.runtime.take().unwrap();
        let state = Arc::downgrade(&self.group.state());
        runtime.shutdown_background();
        drop(self);
        eventually("the killed node has released its state", || {
            state.strong_count() == 0
        });
    }

    /// Shuts the node down cleanly.
    pub fn shut_down(mut self) {
        let runtime = self.runtime.take().unwrap();
        let Self {
            group,
            proposer,
            reads,
            server,
            stop,
            ..
        } = self;
        drop((proposer, reads));
        runtime.block_on(async {
            stop.cancel();
            server.await.unwrap();
            let mut group = group;
            let group = loop {
                match Arc::try_unwrap(group) {
                    Ok(group) => break group,
                    Err(shared) => group = shared,
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            };
            group.shutdown().await;
        });
    }
}

/// Waits until all of `nodes` agree on the leader, and returns its index.
pub fn leader(nodes: &[Node]) -> usize {
    let mut found = None;
    eventually("all nodes agree on the leader", || {
        let leader_index: Vec<_> = nodes.iter().filter(|node| node.group.leads()).collect();
        let [leader] = leader_index[..] else { return false };
        found = nodes.iter().position(|node| node.id() == leader.id());
        nodes
            .iter()
            .all(|node| node.group.leader().is_some_and(|(known, _)| known == leader.id()))
    });
    found.unwrap()
}
