//! The client side of peer communication: this node's identity, the members' addresses, and requests to them.

use super::divergence::Divergence;
use super::types::TypeConfig;
use super::wire::{
    Addressed, IDENTIFY, IdentifyRequest, PeerError, PeerHeader, PeerInfo, PeerResponse, READ_INDEX,
    ReadIndexRequest,
};
use openraft::alias::StoredMembershipOf;
use parking_lot::{Mutex, MutexGuard};
use prometheus::{HistogramVec, IntGauge};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::OnceLock;
use std::time::Duration;
use ullage_metad_store::{Checksums, Error, Identity, NO_CLUSTER};
use ullage_model::codec::Versioned;
use ullage_transport::api::Route;
use ullage_transport::client::{CallError, Client, Target};
use ullage_transport::identity::{self, Expect};

/// Timeout for identifying a node whose cluster or address may be wrong.
pub const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(3);
const CONFIRM_TIMEOUT_MS: u64 = 2000;

/// Requests of the same kind share a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum ConnectionKind {
    /// Votes and heartbeats.
    Urgent = 1,
    Append = 2,
    Snapshot = 3,
    /// Everything else.
    Other = 4,
}

/// This node's identity.
#[derive(Debug)]
pub(super) struct LocalNode {
    pub(super) node: u64,
    pub(super) group: u64,
    cluster: OnceLock<u128>,
}

impl LocalNode {
    pub(super) fn new(identity: Identity) -> Self {
        let me = Self {
            node: identity.node,
            group: identity.group,
            cluster: OnceLock::new(),
        };
        if identity.cluster != NO_CLUSTER {
            me.set_cluster(identity.cluster);
        }
        me
    }

    pub(super) fn cluster(&self) -> Option<u128> {
        self.cluster.get().copied()
    }

    /// Records the cluster that the data directory belongs to.
    pub(super) fn set_cluster(&self, cluster: u128) {
        self.cluster.get_or_init(|| cluster);
    }

    pub(super) fn identity(&self) -> Identity {
        Identity {
            cluster: self.cluster().unwrap_or(NO_CLUSTER),
            group: self.group,
            node: self.node,
        }
    }
}

/// The members' addresses, according to the newest membership that this node has seen.
#[derive(Debug, Default)]
pub(super) struct AddressBook(Mutex<BTreeMap<u64, AddressBookEntry>>);

#[derive(Clone, Debug)]
struct AddressBookEntry {
    address: String,
    /// Where [`super::discovery`] found the member instead. It is forgotten when `address` changes.
    redirect: Option<String>,
    /// Whether the member is a voter, or the change that added it is committed.
    confirmed: bool,
}

impl AddressBook {
    /// See [`Link::update_membership`]. Returns the addresses that are left without a member.
    fn update_membership(
        &self,
        newest: &StoredMembershipOf<TypeConfig>,
        committed: &StoredMembershipOf<TypeConfig>,
    ) -> Vec<String> {
        let voters: BTreeSet<u64> = newest.voter_ids().collect();
        let mut entries = self.entries();
        let entry = |id: &u64, address: &str| AddressBookEntry {
            address: address.to_owned(),
            redirect: entries
                .get(id)
                .filter(|old| old.address == address)
                .and_then(|old| old.redirect.clone()),
            confirmed: voters.contains(id) || committed.get_node(id).is_some(),
        };
        let nodes = newest.nodes().map(|(id, node)| (*id, entry(id, &node.addr)));
        let nodes: BTreeMap<u64, AddressBookEntry> = nodes.collect();
        let before = std::mem::replace(&mut *entries, nodes.clone());
        let is_vacated = |entry: &AddressBookEntry| !nodes.values().any(|node| node.address == entry.address);
        let vacated = before.into_values().filter(is_vacated);
        vacated.map(|entry| entry.address).collect()
    }

    /// Returns the address to which requests for `node` are sent.
    pub(super) fn address(&self, node: u64) -> Option<String> {
        let entries = self.entries();
        let entry = entries.get(&node)?;
        Some(entry.redirect.as_ref().unwrap_or(&entry.address).clone())
    }

    pub(super) fn has_redirects(&self) -> bool {
        self.entries().values().any(|entry| entry.redirect.is_some())
    }

    /// Sets or clears the redirect of `node`, unless its address is no longer `recorded`.
    pub(super) fn redirect(&self, node: u64, recorded: &str, to: Option<&str>) {
        if let Some(entry) = self
            .entries()
            .get_mut(&node)
            .filter(|entry| entry.address == recorded)
        {
            entry.redirect = to.map(str::to_owned);
        }
    }

    /// Whether entries may be sent to `node`. A learner stays empty until its membership is committed. It
    /// follows that a node that has data but is not a member was once a member and has been removed.
    pub(super) fn is_confirmed_member(&self, node: u64) -> bool {
        self.entries().get(&node).is_some_and(|entries| entries.confirmed)
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<u64, AddressBookEntry>> {
        self.0.lock()
    }
}

/// Sends requests to the other members.
#[derive(Clone, derive_more::Debug)]
#[debug("Link {{ me: {me:?}, .. }}")]
pub struct Link {
    pub(super) client: Client,
    pub(super) me: Arc<LocalNode>,
    pub(super) book: Arc<AddressBook>,
    pub(super) divergence: Arc<Divergence>,
    /// A stream is aborted after it has been idle for this long.
    pub(super) idle: Duration,
    /// The peak number of concurrent append requests.
    pub(super) in_flight_peak: IntGauge,
    /// Heartbeat round-trip times, by member address.
    pub(super) peer_seconds: HistogramVec,
    /// Read-locked while this node syncs a vote and while it waits for the winner's first heartbeat. It sends
    /// no pre-votes then.
    pub(super) granting: Arc<tokio::sync::RwLock<()>>,
    /// The checksums of the snapshot files that this node has offered.
    pub(super) checksums: Arc<Checksums>,
    pub(super) read_demands: Arc<super::read_demand::ReadDemands>,
    pub(super) verifier: Arc<super::snapshot_sender::Verifier>,
}

impl Link {
    pub(super) fn target(&self, node: u64, known_address: &str, kind: ConnectionKind) -> Target {
        Target {
            address: self
                .book
                .address(node)
                .unwrap_or_else(|| known_address.to_owned()),
            expect: Expect::Exactly(identity::Identity::Metad(node)),
            channel: kind as u8,
        }
    }

    /// Records how long `node` took to respond to a heartbeat.
    pub(super) fn record_heartbeat_latency(&self, node: u64, took: Duration) {
        if let Some(entry) = self.book.entries().get(&node) {
            let member = self.peer_seconds.with_label_values(&[&entry.address]);
            member.observe(took.as_secs_f64());
        }
    }

    /// Switches to the `newest` membership. `committed` is the latest one that cannot be rolled back.
    pub(super) fn update_membership(
        &self,
        newest: &StoredMembershipOf<TypeConfig>,
        committed: &StoredMembershipOf<TypeConfig>,
    ) {
        for address in self.book.update_membership(newest, committed) {
            // The series does not exist if the member never responded to this node.
            let _ = self.peer_seconds.remove_label_values(&[&address]);
        }
    }

    /// Returns the header for a message to node `to`.
    pub(super) fn head(&self, to: u64) -> PeerHeader {
        PeerHeader {
            cluster: self.me.cluster().unwrap_or(NO_CLUSTER),
            group: self.me.group,
            from: self.me.node,
            to,
        }
    }

    /// Sends `body` to the node at `target`, unless its history has diverged.
    pub(super) async fn call<Req, Resp>(
        &self,
        to: u64,
        target: &Target,
        route: Route,
        body: Req,
        timeout: Duration,
    ) -> Result<Resp, CallError<PeerError>>
    where
        Addressed<Req>: Versioned,
        PeerResponse<Resp>: Versioned,
    {
        if self.divergence.includes(to) {
            return Err(CallError::NotSent {
                address: target.address.clone(),
                reason: "it has another history than this node".to_owned(),
            });
        }
        self.send(self.head(to), target, route, body, timeout).await
    }

    /// Like [`Link::call`], but the caller supplies the header.
    pub(super) async fn send<Req, Resp>(
        &self,
        head: PeerHeader,
        target: &Target,
        route: Route,
        body: Req,
        timeout: Duration,
    ) -> Result<Resp, CallError<PeerError>>
    where
        Addressed<Req>: Versioned,
        PeerResponse<Resp>: Versioned,
    {
        let request = Addressed { head, body };
        let PeerResponse(response) = self.client.call(target, route.path, &request, timeout).await?;
        Ok(response)
    }

    /// Identifies the node that listens at `address`.
    pub async fn identify(&self, address: &str) -> Result<PeerInfo, Error> {
        identify(&self.client, self.me.group, address).await
    }
}

/// Identifies the node at `address` after a majority has confirmed it as the leader. A leader that was cut off or deposed keeps its
/// role, so its own claim is not enough. `from` is the ID in the client's certificate, and need not be a member's.
pub(super) async fn confirmed_leader(
    client: &Client,
    group: u64,
    from: u64,
    address: &str,
) -> Option<PeerInfo> {
    let peer = identify(client, group, address).await.ok()?;
    let (to, cluster, target) = (peer.node, peer.cluster, peer.target(address));
    let request = Addressed {
        head: PeerHeader {
            cluster,
            group,
            from,
            to,
        },
        body: ReadIndexRequest {
            timeout_ms: CONFIRM_TIMEOUT_MS,
        },
    };
    client
        .call::<_, PeerResponse<u64>, PeerError>(&target, READ_INDEX.path, &request, IDENTIFY_TIMEOUT)
        .await
        .ok()?;
    identify(client, group, address)
        .await
        .ok()
        .filter(|peer| peer.node == to)
}

/// Returns the cluster of the node at `address` if that node is a [`confirmed_leader`].
pub async fn cluster_led_at(client: &Client, group: u64, from: u64, address: &str) -> Option<u128> {
    Some(confirmed_leader(client, group, from, address).await?.cluster)
}

pub async fn identify(client: &Client, group: u64, address: &str) -> Result<PeerInfo, Error> {
    let target = Target {
        address: address.to_owned(),
        expect: Expect::AnyMetad,
        channel: ConnectionKind::Other as u8,
    };
    let request = IdentifyRequest { group };
    let response = client.call::<_, PeerInfo, PeerError>(&target, IDENTIFY.path, &request, IDENTIFY_TIMEOUT);
    let response = response.await;
    // Drop the connection, so that the next request reaches whichever node the name resolves to by then.
    client.forget(&target);
    response.map_err(|error| Error::Peer {
        action: "identify",
        address: address.to_owned(),
        reason: error.to_string(),
    })
}

impl PeerInfo {
    /// Returns the target for further calls to this node, which responded at `address`.
    #[must_use]
    pub fn target(&self, address: &str) -> Target {
        Target {
            address: address.to_owned(),
            expect: Expect::Exactly(ullage_transport::identity::Identity::Metad(self.node)),
            channel: ConnectionKind::Other as u8,
        }
    }
}
