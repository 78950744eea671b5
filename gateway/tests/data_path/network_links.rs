//! Puts each vendor behind a simulated network link of limited bandwidth, which all of its transfers share.

use crate::support::agents::MockAgentClient;
use crate::support::harness::Harness;
use crate::support::metad::Metad;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex as Link, mpsc};
use tokio::time::{Instant, sleep, sleep_until};
use ullage_gateway_core::cluster::agent_client::{
    AgentClient, ChunkStream, PathMeasurement, ReportStream, StoredStream,
};
use ullage_model::codec;
use ullage_model::ids::VendorId;
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::{
    AccessTokenBody, ChunkHeader, ChunkPart, ChunkRejection, HopReport, ReadRequest,
};

const PACKET_BYTES: u64 = 16 * 1024;

/// The progress that a vendor reports while it receives a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Honest,
    /// Reports no progress, like an older release.
    Never,
    /// Reports this many more bytes every second, indefinitely, although it receives nothing.
    Fabricated(u64),
}

#[derive(Clone, Copy, Debug)]
pub struct NetworkLink {
    /// In bytes per second.
    pub to_vendor: u64,
    /// In bytes per second.
    pub from_vendor: u64,
    pub round_trip: Duration,
    pub progress: Progress,
    /// Each read response is truncated after this many bytes.
    pub cut_after: Option<u64>,
}

impl NetworkLink {
    pub const LOCAL: Self = Self::mbit(100_000, 100_000, 1);

    pub const fn mbit(to_vendor: u64, from_vendor: u64, round_trip_ms: u64) -> Self {
        Self {
            to_vendor: to_vendor * 125_000,
            from_vendor: from_vendor * 125_000,
            round_trip: Duration::from_millis(round_trip_ms),
            progress: Progress::Honest,
            cut_after: None,
        }
    }
}

#[derive(Debug)]
struct Wire {
    state: Mutex<WireState>,
    /// Shared in turn by the chunks that the vendor receives.
    downlink: Link<()>,
    /// Shared in turn by the chunks that the vendor forwards.
    uplink: Link<()>,
}

#[derive(Debug)]
struct WireState {
    link: NetworkLink,
    /// The first read takes two extra round trips, for the TCP and TLS handshakes.
    connected_at: Option<Instant>,
    /// The time at which the last queued packet of a read response will have been sent.
    busy_until: Instant,
    /// Total bytes sent in read responses.
    sent: u64,
}

impl Wire {
    fn state(&self) -> MutexGuard<'_, WireState> {
        self.state.lock()
    }

    fn link(&self) -> NetworkLink {
        self.state().link
    }
}

#[derive(Debug)]
pub struct SimulatedLinks {
    vendors: Arc<MockAgentClient>,
    metad: Arc<Metad>,
    wires: BTreeMap<VendorId, Arc<Wire>>,
}

impl SimulatedLinks {
    /// Puts the vendors of `harness` behind `links`, in order of vendor ID.
    pub fn new(harness: &Harness, links: &[NetworkLink]) -> Self {
        let wire = |link: &NetworkLink| {
            Arc::new(Wire {
                state: Mutex::new(WireState {
                    link: *link,
                    connected_at: None,
                    busy_until: Instant::now(),
                    sent: 0,
                }),
                downlink: Link::default(),
                uplink: Link::default(),
            })
        };
        Self {
            vendors: Arc::new(MockAgentClient(Arc::clone(&harness.agents))),
            metad: Arc::clone(&harness.metad),
            wires: (1..).map(VendorId).zip(links.iter().map(wire)).collect(),
        }
    }

    pub fn set_link(&self, vendor: VendorId, link: NetworkLink) {
        self.wires[&vendor].state().link = link;
    }

    /// Returns the number of bytes that each vendor has sent in read responses.
    pub fn sent(&self) -> Vec<u64> {
        self.wires.values().map(|wire| wire.state().sent).collect()
    }

    /// In bytes per second.
    pub fn total_uplink_rate(&self) -> u64 {
        self.wires.values().map(|wire| wire.link().from_vendor).sum()
    }
}

type Reports = mpsc::UnboundedSender<HopReport>;

/// Simulates the transfer of `bytes` to `vendor` over a link of `bytes_per_s` that is shared with other
/// transfers.
async fn simulate_transfer(
    (link, bytes_per_s): (&Link<()>, u64),
    bytes: u64,
    vendor: VendorId,
    progress: Progress,
    reports: &Reports,
) {
    let (mut received_bytes, mut reported_at) = (0, Instant::now());
    // Timers have a resolution of 1 ms, so a fast link transfers more in each turn.
    let step = PACKET_BYTES.max(bytes_per_s / 125);
    while received_bytes < bytes {
        if let Progress::Fabricated(per_second) = progress {
            for second in 1..=u64::MAX {
                sleep(Duration::from_secs(1)).await;
                let received_bytes = second * per_second;
                drop(reports.send(HopReport::Progress {
                    vendor,
                    received_bytes,
                }));
            }
        }
        let more = step.min(bytes - received_bytes);
        let _turn = link.lock().await;
        sleep(Duration::from_micros(more * 1_000_000 / bytes_per_s)).await;
        received_bytes += more;
        if progress == Progress::Honest && reported_at.elapsed() >= Duration::from_secs(1) {
            reported_at = Instant::now();
            drop(reports.send(HopReport::Progress {
                vendor,
                received_bytes,
            }));
        }
    }
}

async fn deliver(
    (vendors, wire): (Arc<MockAgentClient>, Arc<Wire>),
    to: VendorId,
    header: ChunkHeader,
    parts: Vec<ChunkPart>,
    reports: &Reports,
) {
    let (link, bytes) = (wire.link(), stored_bytes(header.plaintext_bytes));
    vendors.0.wait_while_stopped(to).await;
    sleep(link.round_trip).await;
    simulate_transfer(
        (&wire.downlink, link.to_vendor),
        bytes,
        to,
        link.progress,
        reports,
    )
    .await;
    let parts = stream::iter(parts).map(Ok).boxed();
    let mut outcomes = vendors.put_chunk(to, header, parts).await.unwrap();
    while let Some(report) = outcomes.next().await {
        if let Some(hop) = report.outcome_of().filter(|hop| *hop != to) {
            simulate_transfer(
                (&wire.uplink, link.from_vendor),
                bytes,
                hop,
                link.progress,
                reports,
            )
            .await;
        }
        drop(reports.send(report));
    }
}

/// Sends `bytes` in packets, interleaved with those of other responses, until the receiver is dropped.
async fn respond(wire: Arc<Wire>, mut bytes: Bytes, packets: mpsc::UnboundedSender<(Instant, Bytes)>) {
    while !bytes.is_empty() && !packets.is_closed() {
        let (packet, sent_at, link) = {
            let mut state = wire.state();
            let link = state.link;
            // Timers have a resolution of 1 ms, so packets must take longer than that.
            let size = (link.from_vendor / 100).max(1);
            let packet = bytes.split_to(bytes.len().min(size as usize));
            let took = Duration::from_nanos(packet.len() as u64 * 1_000_000_000 / link.from_vendor);
            state.busy_until = state.busy_until.max(Instant::now() - Duration::from_millis(1)) + took;
            state.sent += packet.len() as u64;
            (packet, state.busy_until, link)
        };
        drop(packets.send((sent_at + link.round_trip / 2, packet)));
        sleep_until(sent_at).await;
    }
}

impl AgentClient for SimulatedLinks {
    fn put_chunk(
        &self,
        to: VendorId,
        header: ChunkHeader,
        parts: ChunkStream,
    ) -> BoxFuture<'static, Result<ReportStream, ChunkRejection>> {
        let access_token: AccessTokenBody = codec::decode(&header.route[0].access_token.body).unwrap();
        assert!(
            access_token.deadline > self.metad.now(),
            "the access token has expired"
        );
        let destination = (Arc::clone(&self.vendors), Arc::clone(&self.wires[&to]));
        async move {
            // The worst case for the gateway: buffers accept the whole chunk at once.
            let parts: Vec<ChunkPart> = parts.try_collect().await?;
            let (reports, mut receiver) = mpsc::unbounded_channel();
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = reports.closed() => {}
                    () = deliver(destination, to, header, parts, &reports) => {}
                }
            });
            Ok(stream::poll_fn(move |context| receiver.poll_recv(context)).boxed())
        }
        .boxed()
    }

    fn read(
        &self,
        to: VendorId,
        request: ReadRequest,
    ) -> BoxFuture<'static, Result<StoredStream, ChunkRejection>> {
        let wire = Arc::clone(&self.wires[&to]);
        let link = wire.link();
        let handshake = Instant::now() + 2 * link.round_trip;
        let connected_at = *wire.state().connected_at.get_or_insert(handshake);
        let response = self.vendors.read(to, request);
        async move {
            sleep_until(connected_at.max(Instant::now()) + link.round_trip / 2).await;
            let pieces: Vec<Bytes> = response.await?.map(Result::unwrap).collect().await;
            let mut bytes = Bytes::from(pieces.concat());
            bytes.truncate(link.cut_after.map_or(usize::MAX, |limit| limit as usize));
            let (sender, packets) = mpsc::unbounded_channel();
            tokio::spawn(respond(wire, bytes, sender));
            let arriving = stream::unfold(packets, |mut packets| async move {
                let (arrival, packet) = packets.recv().await?;
                sleep_until(arrival).await;
                Some((Ok::<_, ChunkRejection>(packet), packets))
            });
            Ok(arriving.boxed())
        }
        .boxed()
    }

    fn allowance(&self, to: VendorId) -> Duration {
        let distance = self.wires[&to]
            .link()
            .round_trip
            .saturating_sub(Duration::from_millis(5));
        (distance * 100).min(Duration::from_secs(6))
    }

    fn ping(&self, to: VendorId, _timeout: Duration) -> Option<BoxFuture<'static, Result<bool, String>>> {
        let agents = Arc::clone(&self.vendors.0);
        Some(Box::pin(async move {
            agents.wait_while_stopped(to).await;
            Ok(true)
        }))
    }

    fn probe(&self, to: VendorId) -> Option<BoxFuture<'static, Result<PathMeasurement, ChunkRejection>>> {
        let round_trip = self.wires[&to].link().round_trip;
        let echo = PathMeasurement {
            round_trip,
            hops: None,
            lost: 0,
        };
        Some(sleep(round_trip).map(move |()| Ok(echo)).boxed())
    }
}
