//! Puts each vendor behind a line of limited rate, which all chunks for that vendor share.

use crate::agents::Reached;
use crate::metad::Metad;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, sleep};
use ullage_gateway::cluster::agent_client::{AgentClient, ChunkStream, Echo, ReportStream, StoredStream};
use ullage_model::codec;
use ullage_model::ids::VendorId;
use ullage_model::units::stored_bytes;
use ullage_model::wire::chunk::{ChunkHeader, ChunkPart, ChunkRefusal, GrantBody, HopReport, ReadRequest};

const PACKET_BYTES: u64 = 16 * 1024;

/// What a vendor reports while it receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Honest,
    /// Nothing, like an older release.
    Never,
    /// This many more bytes every second, for ever, although it receives nothing.
    Invented(u64),
}

#[derive(Clone, Copy, Debug)]
pub struct Line {
    /// Kbit/s to and from the vendor.
    pub kbit: (u64, u64),
    pub round_trip: Duration,
    pub progress: Progress,
}

impl Line {
    pub const LOCAL: Self = Self::mbit(100_000, 100_000, 1);

    pub const fn mbit(to_vendor: u64, from_vendor: u64, round_trip_ms: u64) -> Self {
        Self {
            kbit: (to_vendor * 1000, from_vendor * 1000),
            round_trip: Duration::from_millis(round_trip_ms),
            progress: Progress::Honest,
        }
    }
}

#[derive(Debug)]
struct Wire {
    line: Line,
    downlink: Mutex<()>,
    uplink: Mutex<()>,
}

#[derive(Debug)]
pub struct Lines {
    vendors: Arc<Reached>,
    metad: Arc<Metad>,
    wires: BTreeMap<VendorId, Arc<Wire>>,
}

impl Lines {
    pub fn new(vendors: Reached, metad: Arc<Metad>, lines: &[Line]) -> Self {
        let wire = |line: &Line| {
            Arc::new(Wire {
                line: *line,
                downlink: Mutex::default(),
                uplink: Mutex::default(),
            })
        };
        Self {
            vendors: Arc::new(vendors),
            metad,
            wires: (1..).map(VendorId).zip(lines.iter().map(wire)).collect(),
        }
    }
}

type Reports = mpsc::UnboundedSender<HopReport>;

/// Carries `bytes` to `vendor` over a link of `kbit`, taking turns with other transfers.
async fn carry(
    (link, kbit): (&Mutex<()>, u64),
    bytes: u64,
    vendor: VendorId,
    progress: Progress,
    reports: &Reports,
) {
    let (mut received_bytes, mut reported_at) = (0, Instant::now());
    // Timers count milliseconds, so a fast link moves more in each turn.
    let step = PACKET_BYTES.max(kbit);
    while received_bytes < bytes {
        if let Progress::Invented(per_second) = progress {
            for second in 1.. {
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
        sleep(Duration::from_micros(more * 8000 / kbit)).await;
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
    (vendors, wire): (Arc<Reached>, Arc<Wire>),
    to: VendorId,
    header: ChunkHeader,
    parts: Vec<ChunkPart>,
    reports: &Reports,
) {
    let (line, bytes) = (wire.line, stored_bytes(header.plaintext_bytes));
    vendors.0.stand_still(to).await;
    sleep(line.round_trip).await;
    carry((&wire.downlink, line.kbit.0), bytes, to, line.progress, reports).await;
    let parts = stream::iter(parts).map(Ok).boxed();
    let mut outcomes = vendors.put_chunk(to, header, parts).await.unwrap();
    while let Some(report) = outcomes.next().await {
        if let Some(hop) = report.outcome_of().filter(|hop| *hop != to) {
            carry((&wire.uplink, line.kbit.1), bytes, hop, line.progress, reports).await;
        }
        drop(reports.send(report));
    }
}

impl AgentClient for Lines {
    fn put_chunk(
        &self,
        to: VendorId,
        header: ChunkHeader,
        parts: ChunkStream,
    ) -> BoxFuture<'static, Result<ReportStream, ChunkRefusal>> {
        let grant: GrantBody = codec::decode(&header.route[0].grant.body).unwrap();
        assert!(grant.deadline > self.metad.now(), "the grant has expired");
        let way = (Arc::clone(&self.vendors), Arc::clone(&self.wires[&to]));
        async move {
            // The worst case for the gateway: buffers accept the whole chunk at once.
            let parts: Vec<ChunkPart> = parts.try_collect().await?;
            let (reports, mut receiver) = mpsc::unbounded_channel();
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = reports.closed() => {}
                    () = deliver(way, to, header, parts, &reports) => {}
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
    ) -> BoxFuture<'static, Result<StoredStream, ChunkRefusal>> {
        self.vendors.read(to, request)
    }

    fn allowance(&self, to: VendorId) -> Duration {
        let distance = self.wires[&to]
            .line
            .round_trip
            .saturating_sub(Duration::from_millis(5));
        (distance * 100).min(Duration::from_secs(6))
    }

    fn probe(&self, to: VendorId) -> Option<BoxFuture<'static, Result<Echo, ChunkRefusal>>> {
        let round_trip = self.wires[&to].line.round_trip;
        let echo = Echo {
            round_trip,
            hops: None,
            lost: 0,
        };
        Some(sleep(round_trip).map(move |()| Ok(echo)).boxed())
    }
}
