//! One transfer of a chunk, to one vendor or along a chain of them, and the rule for when it has stalled.
//!
//! A leg first waits until flow control admits it to the link of its first vendor. After that it may take any time as
//! long as it makes progress. It is overdue when the vendor's link as a whole is silent or below the minimum rate, or
//! when this one transfer makes no progress on a link that is otherwise moving.
//!
//! Vendors of older releases send no progress reports, and neither does any vendor in the first second. Until the first
//! report, the only sign of life is that the connection accepts more bytes. That ends megabytes before the vendor has
//! them all, so the timeout then also covers the time that the chunk needs at the link's rate.

use crate::cluster::agent_client::ReportStream;
use crate::cluster::flow::{Load, Permit, RATE_MIN};
use crate::cluster::paths::Direction;
use crate::cluster::session::GatewayContext;
use crate::data::chunker::SealedChunk;
use crate::data::put::chain::is_near;
use crate::limits::PART_FRAMES;
use futures::stream::{self, AbortHandle, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use prometheus::IntGauge;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use ullage_model::ids::{Digest, VendorId};
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_protocol::chunk::{ChunkHeader, ChunkPart, ChunkRejection, HopReport};
use ullage_protocol::frames::STORED_FRAME;

/// Bytes that the connection accepts this soon only fill local buffers, which a frozen vendor does not prevent.
const BUFFERS_FILL_WITHIN: Duration = Duration::from_millis(500);
/// A transfer may be silent for this many times as long as its bytes need at the link's rate, up to the given time.
const TRANSFER_ALLOWANCE: (u32, Duration) = (3, Duration::from_secs(60));
/// An allowance from this on means that the vendor is distant, not merely on a busy machine.
const DISTANT_ALLOWANCE: Duration = Duration::from_millis(500);
/// A link of a chain is slow if its receiver lags behind its sender by this long, and by as long as the sender took.
const LAG_MIN: Duration = Duration::from_secs(2);

/// What is heard of a leg, by its number.
pub(super) enum Event {
    /// The link has capacity for a leg that was queued.
    Admitted(usize, Permit),
    /// A hop reported.
    Report(usize, HopReport),
    /// The first hop refused the chunk before it took it.
    Refused(usize, ChunkRejection),
    /// No further report will come.
    Ended(usize),
}

/// The events of one leg.
pub(super) type Events = BoxStream<'static, Event>;

/// What became of a hop's copy.
enum Fate {
    Waiting,
    /// Its receipt arrived at this time.
    Stored(Duration),
    /// It did not store, for a reason of its own.
    Failed,
    /// It did not get what was sent, or what it said did not come back.
    Lost(String),
}

struct Hop {
    vendor: VendorId,
    fate: Fate,
    received_bytes: u64,
    /// When it last reported that it had received only a part of the chunk.
    receiving_at: Option<Duration>,
}

/// A queued or running transfer. Dropping it aborts the transfer.
pub(super) struct Leg {
    pub(super) number: usize,
    context: Arc<GatewayContext>,
    first: VendorId,
    hops: Vec<Hop>,
    bytes: u64,
    named: bool,
    /// When it left the queue.
    sent_at: Option<Duration>,
    /// Held until the first hop has an outcome.
    permit: Option<Permit>,
    /// The moment up to which the hops' reports have kept up with the minimum rate.
    moved_at: Duration,
    /// When the connection last accepted bytes after its buffers were full, in µs; 0 if it has not.
    accepted_at: Arc<AtomicU64>,
    silence_limit: Duration,
    /// What the first vendor's distance adds to that. It is looked up only when the leg seems overdue.
    allowance: Duration,
    abort: Option<AbortHandle>,
}

impl Drop for Leg {
    fn drop(&mut self) {
        if let Some(abort) = &self.abort {
            abort.abort();
        }
    }
}

impl Leg {
    /// A leg that will carry `bytes` along `route`; `None` if the route is empty.
    pub(super) fn new(
        context: &Arc<GatewayContext>,
        number: usize,
        route: &[VendorId],
        bytes: u64,
    ) -> Option<Self> {
        let first = *route.first()?;
        let paths = &context.paths;
        // The longest of them, because the reports of a hop pass those before it.
        let silence_limit = route
            .iter()
            .map(|vendor| paths.stall_timeout(*vendor, Direction::Write))
            .max()?;
        let hop = |vendor: &VendorId| Hop {
            vendor: *vendor,
            fate: Fate::Waiting,
            received_bytes: 0,
            receiving_at: None,
        };
        Some(Self {
            number,
            context: Arc::clone(context),
            first,
            hops: route.iter().map(hop).collect(),
            bytes,
            named: false,
            sent_at: None,
            permit: None,
            moved_at: Duration::ZERO,
            accepted_at: Arc::default(),
            silence_limit,
            allowance: Duration::ZERO,
            abort: None,
        })
    }

    /// Takes capacity on the first vendor's link, if there is any.
    pub(super) fn try_admit(&self) -> Option<Permit> {
        self.context
            .flows
            .try_admit(self.first, Direction::Write, self.bytes)
    }

    /// Waits for capacity. That needs no timeout of its own: the legs ahead either progress or become overdue, and a leg
    /// that is admitted to a stalled link is overdue at once.
    pub(super) fn enqueue(&mut self) -> Events {
        let (context, number, first, bytes) =
            (Arc::clone(&self.context), self.number, self.first, self.bytes);
        let queued = Queued::new(&context.metrics.transfers_queued);
        let admitted = async move {
            let _queued = queued;
            Event::Admitted(number, context.flows.admit(first, Direction::Write, bytes).await)
        };
        self.abortable(stream::once(admitted).boxed())
    }

    /// Sends `chunk` to the first vendor.
    pub(super) fn send(
        &mut self,
        permit: Permit,
        header: ChunkHeader,
        chunk: &SealedChunk,
        digest: Digest,
    ) -> Events {
        let (now, number) = (self.now(), self.number);
        (self.sent_at, self.moved_at, self.permit) = (Some(now), now, Some(permit));
        let parts = parts(&self.context, chunk, digest, &self.accepted_at);
        let answer = self.context.agents.put_chunk(self.first, header, parts);
        self.abortable(
            answer
                .map(move |answer| events(number, answer))
                .flatten_stream()
                .boxed(),
        )
    }

    fn abortable(&mut self, events: Events) -> Events {
        let (events, abort) = stream::abortable(events);
        self.abort = Some(abort);
        events.boxed()
    }

    /// Whether it still waits for capacity.
    pub(super) fn is_queued(&self) -> bool {
        self.sent_at.is_none()
    }

    /// How long its bytes alone would take at the measured rate of the first vendor's link.
    pub(super) fn measured_transfer_time(&self) -> Option<Duration> {
        let load = self.context.flows.load(self.first, Direction::Write);
        load.rate.map(|_| load.time_for(self.bytes))
    }

    /// When `vendor` was last seen to be in the middle of receiving the chunk.
    pub(super) fn receiving_at(&self, vendor: VendorId) -> Option<Duration> {
        let hop = self.hops.iter().find(|hop| hop.vendor == vendor)?;
        hop.receiving_at
            .or(self.accepted_at().filter(|_| vendor == self.first))
    }

    fn accepted_at(&self) -> Option<Duration> {
        let micros = self.accepted_at.load(Ordering::Relaxed);
        (micros > 0).then(|| Duration::from_micros(micros))
    }

    /// Records a progress report. Only new bytes within the chunk's length count, so false reports cannot keep the leg
    /// alive for longer than true ones could.
    pub(super) fn progressed(&mut self, vendor: VendorId, received_bytes: u64) {
        let now = self.now();
        let is_receiver = |hop: &Hop| hop.vendor == vendor && matches!(hop.fate, Fate::Waiting);
        let Some(at) = self.hops.iter().position(is_receiver) else {
            return;
        };
        let hop = &mut self.hops[at];
        let more = received_bytes.min(self.bytes).saturating_sub(hop.received_bytes);
        if more == 0 {
            return;
        }
        hop.received_bytes += more;
        if hop.received_bytes < self.bytes {
            hop.receiving_at = Some(now);
        }
        self.moved_at = now.min(self.moved_at + Duration::from_secs(more) / RATE_MIN);
        if at > 0 {
            self.check_lag(at, now);
        } else if let Some(permit) = &mut self.permit {
            permit.progressed(more);
        }
    }

    /// Takes both ends of a link out of chains if the hop at `at` is still receiving long after its sender has stored.
    fn check_lag(&self, at: usize, now: Duration) {
        let (from, to) = (&self.hops[at - 1], &self.hops[at]);
        let (Fate::Stored(stored_at), Some(sent_at)) = (&from.fate, self.sent_at) else {
            return;
        };
        if now.saturating_sub(*stored_at) > stored_at.saturating_sub(sent_at).max(LAG_MIN) {
            tracing::debug!(from = %from.vendor, to = %to.vendor, "a link of a chain is slow");
            self.context.paths.relay_was_slow(from.vendor, now);
            self.context.paths.relay_was_slow(to.vendor, now);
        }
    }

    /// When it is aborted unless it makes progress before; `None` while it is queued.
    pub(super) fn due(&self, now: Duration) -> Option<Duration> {
        self.sent_at?;
        let silence_limit = self.silence_limit + self.allowance;
        let Some(permit) = &self.permit else {
            return Some(self.moved_at + silence_limit);
        };
        let load = permit.load();
        let timeout = silence_limit.max(self.transfer_allowance(&load));
        let link_moved_at = now.saturating_sub(load.stalled_for);
        let has_reported = permit.remaining() < self.bytes;
        Some(if has_reported {
            (self.moved_at + timeout).min(link_moved_at + silence_limit)
        } else {
            self.accepted_at().unwrap_or(self.moved_at.min(link_moved_at)) + timeout
        })
    }

    /// Whether it has stalled, even allowing for the vendor's current round trip.
    pub(super) fn is_overdue(&mut self, now: Duration) -> bool {
        if self.due(now).is_none_or(|due| due > now) {
            return false;
        }
        // On a busy machine, new connections make even a local vendor seem distant. Its probes show that it is not.
        let is_slow = self.hops.iter().any(|hop| hop.received_bytes > 0);
        if is_slow || !is_near(&self.context, self.first) {
            self.allowance = self.context.agents.allowance(self.first);
        }
        self.due(now).is_some_and(|due| due <= now)
    }

    fn transfer_allowance(&self, load: &Load) -> Duration {
        // A near vendor is presumed to be fast until it is measured.
        if load.rate.is_none() && self.allowance < DISTANT_ALLOWANCE {
            return Duration::ZERO;
        }
        // A small chunk can wait in the socket behind a large one.
        let bytes = self.bytes.max(load.in_flight.min(CHUNK_BYTES_DEFAULT));
        let (times, most) = TRANSFER_ALLOWANCE;
        (load.time_for(bytes) * times).min(most)
    }

    /// How long the leg may be silent on a fast link.
    pub(super) fn silence_limit(&self) -> Duration {
        self.silence_limit
    }

    /// Whether `vendor` gets the chunk from another hop, not from the gateway itself.
    pub(super) fn is_relayed(&self, vendor: VendorId) -> bool {
        self.first != vendor
    }

    /// A hop has stored its copy.
    pub(super) fn stored(&mut self, vendor: VendorId) {
        if let Some(permit) = self.permit.as_mut().filter(|_| vendor == self.first) {
            permit.progressed(self.bytes);
        }
        self.set(vendor, Fate::Stored(self.now()));
    }

    /// A hop has not stored its copy, for a reason of its own.
    pub(super) fn failed(&mut self, vendor: VendorId) {
        self.set(vendor, Fate::Failed);
    }

    /// A hop's copy was lost on the way there, or its word on the way back.
    pub(super) fn lost(&mut self, vendor: VendorId, why: &dyn std::fmt::Display) {
        self.set(vendor, Fate::Lost(why.to_string()));
    }

    /// The link that broke, told once: before the first hop that did not get its copy, if all before it have theirs.
    /// What is lost further on is a consequence.
    pub(super) fn broken_link(&mut self) -> Option<(VendorId, VendorId, String)> {
        let at = self
            .hops
            .iter()
            .position(|hop| !matches!(hop.fate, Fate::Stored(_)))?;
        let from = self.hops.get(at.checked_sub(1)?)?.vendor;
        match &self.hops[at].fate {
            Fate::Lost(why) if !self.named => {
                self.named = true;
                Some((from, self.hops[at].vendor, why.clone()))
            }
            _ => None,
        }
    }

    fn set(&mut self, vendor: VendorId, fate: Fate) {
        self.moved_at = self.now();
        if vendor == self.first {
            self.permit = None;
        }
        if let Some(hop) = self.hops.iter_mut().find(|hop| hop.vendor == vendor) {
            hop.fate = fate;
        }
    }

    fn now(&self) -> Duration {
        self.context.clock.monotonic()
    }
}

/// Counts a leg that waits for capacity.
struct Queued(IntGauge);

impl Queued {
    fn new(gauge: &IntGauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.0.dec();
    }
}

fn events(leg: usize, answer: Result<ReportStream, ChunkRejection>) -> Events {
    match answer {
        Ok(reports) => {
            let end = stream::once(async move { Event::Ended(leg) });
            reports
                .map(move |report| Event::Report(leg, report))
                .chain(end)
                .boxed()
        }
        Err(refusal) => stream::once(async move { Event::Refused(leg, refusal) }).boxed(),
    }
}

/// The stored bytes in messages of whole frames, then their digest.
fn parts(
    context: &Arc<GatewayContext>,
    chunk: &SealedChunk,
    digest: Digest,
    accepted_at: &Arc<AtomicU64>,
) -> BoxStream<'static, Result<ChunkPart, ChunkRejection>> {
    let step = PART_FRAMES * STORED_FRAME;
    let stored = chunk.stored.clone();
    let count = stored.len().div_ceil(step);
    let (context, accepted_at) = (Arc::clone(context), Arc::clone(accepted_at));
    let buffers_full_at = context.clock.monotonic() + BUFFERS_FILL_WITHIN;
    let data = (0..count).map(move |at| {
        let end = stored.len().min((at + 1) * step);
        ChunkPart::Data(stored.slice(at * step..end))
    });
    let taken = data.chain([ChunkPart::End(digest)]).map(move |part| {
        let now = context.clock.monotonic();
        if now > buffers_full_at {
            accepted_at.store(micros(now), Ordering::Relaxed);
        }
        if let ChunkPart::Data(bytes) = &part {
            context.metrics.uplink_bytes.inc_by(bytes.len() as u64);
        }
        Ok(part)
    });
    stream::iter(taken).boxed()
}

fn micros(at: Duration) -> u64 {
    u64::try_from(at.as_micros()).unwrap_or(u64::MAX)
}
