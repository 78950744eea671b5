//! Sends a single probe to a vendor. A probe is a UDP datagram that the vendor echoes. It carries a cookie
//! that the vendor issued over an authenticated connection. Where UDP does not get through, the round trip of
//! an RPC is measured instead. `path_probes.rs` schedules the probes.

use crate::cluster::agent_client::PathMeasurement;
use crate::environment::{Clock, Randomness};
use crate::limits::{PROBES_PER_UDP_RETRY, RPC_PROBE_TIMEOUT, UDP_PROBE_TIMEOUT, UDP_PROBES_LOST_MAX};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::metad::EmptyMessage;
use ullage_protocol::probe::{COOKIE_MS, PROBE_BYTES, Probe, ProbeCookie};
use ullage_protocol::routes;
use ullage_transport::client::{CallError, Client, Target};
use ullage_transport::network::{DATAGRAM_TTL, Datagrams, Network};

/// A cookie is refreshed halfway through its lifetime.
const COOKIE_REFRESH_AFTER: Duration = Duration::from_millis(COOKIE_MS / 2);

/// Probes that are waiting for a reply, by nonce.
type PendingProbes = Arc<Mutex<HashMap<u64, oneshot::Sender<ProbeReply>>>>;

#[derive(Debug)]
struct ProbeReply {
    at: MonotonicTime,
    probe: Probe,
    /// The IP TTL that remained in the reply.
    ttl: Option<u8>,
}

#[derive(Debug)]
pub(super) struct PathProber {
    client: Client,
    network: Arc<dyn Network>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Randomness>,
    pending: PendingProbes,
    /// By local address. Each is opened on first use.
    sockets: tokio::sync::Mutex<HashMap<&'static str, Option<Socket>>>,
    paths: Mutex<HashMap<VendorId, ProbeState>>,
}

/// The probing state of one vendor.
#[derive(Clone, Debug, Default)]
struct ProbeState {
    address: String,
    cookie: Option<(ProbeCookie, MonotonicTime)>,
    /// Whether the vendor has been replying to UDP probes.
    replies_to_udp: bool,
    /// The number of consecutive UDP probes without a reply.
    unanswered: u32,
    probes: u32,
}

#[derive(Debug)]
struct Socket {
    datagrams: Arc<dyn Datagrams>,
    receiving: JoinHandle<()>,
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.receiving.abort();
    }
}

impl PathProber {
    pub(super) fn new(
        client: Client,
        network: Arc<dyn Network>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Randomness>,
    ) -> Self {
        Self {
            client,
            network,
            clock,
            random,
            pending: PendingProbes::default(),
            sockets: tokio::sync::Mutex::default(),
            paths: Mutex::default(),
        }
    }

    /// Forgets the vendors for which `should_keep` returns false.
    pub(super) fn retain_vendors(&self, should_keep: impl Fn(VendorId) -> bool) {
        self.paths.lock().retain(|vendor, _| should_keep(*vendor));
    }

    /// Measures the path to `vendor` at `target` once.
    pub(super) async fn probe(
        &self,
        vendor: VendorId,
        target: Target,
    ) -> Result<PathMeasurement, ChunkRejection> {
        let mut state = self.state(vendor, &target.address);
        state.probes = state.probes.wrapping_add(1);
        let rpc_only = target.is_reversed()
            || state.unanswered >= UDP_PROBES_LOST_MAX && !state.probes.is_multiple_of(PROBES_PER_UDP_RETRY);
        let probed = if rpc_only {
            self.probe_by_rpc(&target, 0, &mut state).await
        } else {
            self.probe_by_udp(vendor, &target, &mut state).await
        };
        self.paths.lock().insert(vendor, state);
        probed
    }

    async fn probe_by_udp(
        &self,
        vendor: VendorId,
        target: &Target,
        state: &mut ProbeState,
    ) -> Result<PathMeasurement, ChunkRejection> {
        let now = self.clock.monotonic();
        let cookie = match state.cookie {
            Some((cookie, at)) if now.since(at) < COOKIE_REFRESH_AFTER => cookie,
            _ => {
                let cookie = self.cookie(target).await?;
                state.cookie = Some((cookie, now));
                cookie
            }
        };
        match self.echo(target, cookie).await {
            Ok(Some(echo)) => {
                state.replies_to_udp = true;
                state.unanswered = 0;
                return Ok(echo);
            }
            Ok(None) => {}
            Err(error) => tracing::debug!(%vendor, %error, "cannot send a UDP probe to the vendor"),
        }
        state.unanswered = state.unanswered.saturating_add(1);
        // A vendor that has never replied may be behind a firewall, so its lost probes say nothing about its
        // availability. The cookie is discarded because the vendor may have restarted and forgotten it.
        let lost = u32::from(state.replies_to_udp);
        state.replies_to_udp &= state.unanswered < UDP_PROBES_LOST_MAX;
        state.cookie = None;
        self.probe_by_rpc(target, lost, state).await
    }

    /// Makes two RPCs and returns the shorter round trip, because the first may have had to connect.
    async fn probe_by_rpc(
        &self,
        target: &Target,
        lost: u32,
        state: &mut ProbeState,
    ) -> Result<PathMeasurement, ChunkRejection> {
        let mut round_trip = Duration::MAX;
        for _ in 0..2 {
            let began = self.clock.monotonic();
            let cookie = self.cookie(target).await?;
            let now = self.clock.monotonic();
            state.cookie = Some((cookie, now));
            round_trip = round_trip.min(now.since(began));
        }
        Ok(PathMeasurement {
            round_trip,
            hops: None,
            lost,
        })
    }

    async fn cookie(&self, target: &Target) -> Result<ProbeCookie, ChunkRejection> {
        let response = self
            .client
            .call(target, routes::PROBE_COOKIE, &EmptyMessage, RPC_PROBE_TIMEOUT);
        response.await.map_err(|error| match error {
            CallError::Application(refusal) => refusal,
            error => ChunkRejection::Link(error.to_string()),
        })
    }

    /// Sends one datagram. Returns `None` if no reply arrives in time.
    async fn echo(&self, target: &Target, cookie: ProbeCookie) -> io::Result<Option<PathMeasurement>> {
        let to = self.network.resolve(&target.address).await?;
        let datagrams = self.socket(to).await?;
        let (sender, reply_rx) = oneshot::channel();
        let guard = PendingProbeGuard {
            nonce: self.random.number(),
            pending: Arc::clone(&self.pending),
        };
        self.pending.lock().insert(guard.nonce, sender);
        let probe = Probe {
            reply: false,
            ttl_left: 0,
            nonce: guard.nonce,
            cookie,
        };
        let began = self.clock.monotonic();
        datagrams.send(&probe.encode(), to).await?;
        let reply = tokio::time::timeout(UDP_PROBE_TIMEOUT + self.client.allowance(target), reply_rx).await;
        let Ok(Ok(reply)) = reply else {
            return Ok(None);
        };
        // Use the TTL of the outbound path if the vendor could read it, and otherwise that of the return
        // path.
        let ttl_left = Some(reply.probe.ttl_left)
            .filter(|ttl_left| *ttl_left > 0)
            .or(reply.ttl);
        Ok(Some(PathMeasurement {
            round_trip: reply.at.since(began),
            hops: ttl_left.and_then(|ttl_left| DATAGRAM_TTL.checked_sub(ttl_left)),
            lost: 0,
        }))
    }

    /// Returns the socket for the address family of `to`. A store that uses only loopback addresses opens no port to the network.
    async fn socket(&self, to: SocketAddr) -> io::Result<Arc<dyn Datagrams>> {
        let mut sockets = self.sockets.lock().await;
        let local = match to {
            SocketAddr::V4(to) if to.ip().is_loopback() => "127.0.0.1:0",
            SocketAddr::V6(to) if to.ip().is_loopback() => "[::1]:0",
            SocketAddr::V4(_) => "0.0.0.0:0",
            SocketAddr::V6(_) => "[::]:0",
        };
        let slot = sockets.entry(local).or_default();
        if slot.as_ref().is_some_and(|socket| socket.receiving.is_finished()) {
            *slot = None;
        }
        let socket = match slot {
            Some(socket) => socket,
            None => {
                let datagrams: Arc<dyn Datagrams> = Arc::from(self.network.datagrams(local).await?);
                let receiving = receive(
                    Arc::clone(&datagrams),
                    Arc::clone(&self.pending),
                    Arc::clone(&self.clock),
                );
                slot.insert(Socket {
                    datagrams,
                    receiving: tokio::spawn(receiving),
                })
            }
        };
        Ok(Arc::clone(&socket.datagrams))
    }

    fn state(&self, vendor: VendorId, address: &str) -> ProbeState {
        let state = self.paths.lock().get(&vendor).cloned();
        state
            .filter(|state| state.address == address)
            .unwrap_or_else(|| ProbeState {
                address: address.to_owned(),
                ..ProbeState::default()
            })
    }
}

/// Removes a probe from the pending probes when its caller stops waiting.
struct PendingProbeGuard {
    nonce: u64,
    pending: PendingProbes,
}

impl Drop for PendingProbeGuard {
    fn drop(&mut self) {
        self.pending.lock().remove(&self.nonce);
    }
}

/// Dispatches replies to the pending probes. Other datagrams are ignored, which is safe because nonces cannot
/// be guessed. Returns when the socket fails; the next probe then opens a new one.
async fn receive(datagrams: Arc<dyn Datagrams>, pending: PendingProbes, clock: Arc<dyn Clock>) {
    let mut bytes = [0; 2 * PROBE_BYTES];
    loop {
        let received = match datagrams.receive(&mut bytes).await {
            Ok(received) => received,
            Err(error) => {
                tracing::debug!(%error, "the UDP socket for vendor probes failed");
                return;
            }
        };
        let at = clock.monotonic();
        let probe = bytes.get(..received.bytes).and_then(Probe::decode);
        let Some(probe) = probe.filter(|probe| probe.reply) else {
            continue;
        };
        if let Some(reply_tx) = pending.lock().remove(&probe.nonce) {
            let ttl = received.ttl;
            // The caller may have just timed out.
            let _ = reply_tx.send(ProbeReply { at, probe, ttl });
        }
    }
}
