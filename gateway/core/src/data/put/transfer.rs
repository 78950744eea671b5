//! One transfer of a chunk, to one vendor or along a chain of them, and the rule for when it has stalled.
//!
//! A transfer first waits until flow control admits it to the link of its first vendor. After that it may
//! take any time as long as it makes progress. It is overdue when the vendor's link as a whole is idle or
//! below the minimum rate, or when this one transfer makes no progress on a link that is otherwise moving.
//!
//! A vendor sends no progress reports in the first second. Until
//! the first report, the only sign of progress is that the connection accepts more bytes. That ends megabytes
//! before the vendor has them all, so the timeout then also covers the time that the chunk needs at the
//! link's rate.

use crate::cluster::agent_client::ReportStream;
use crate::cluster::flow::{Load, Permit, RATE_MIN};
use crate::cluster::paths::Direction;
use crate::cluster::session::GatewayContext;
use crate::data::put::chain::is_near;
use crate::limits::{CHUNK_RESTARTS, FRAMES_PER_MESSAGE, TRANSFER_STALL_TIMEOUT, WRITE_PING_INTERVAL};
use crate::memory::Budget;
use bytes::Bytes;
use futures::stream::{self, AbortHandle, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use prometheus::IntGauge;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use ullage_files::limits::{SLEEPS_AFTER, SPIN_UP_TIMEOUT};
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::{Digest, VendorId};
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_protocol::chunk::{ChunkHeader, ChunkPart, ChunkRejection, HopReport};
use ullage_protocol::frames::STORED_FRAME;

/// Bytes that the connection accepts this soon only fill local buffers, which a frozen vendor does not
/// prevent.
const BUFFERS_FILL_WITHIN: Duration = Duration::from_millis(500);
/// A transfer may go without progress for this multiple of the time that its bytes need at the link's rate,
/// up to the given duration.
const TRANSFER_ALLOWANCE: Allowance = Allowance {
    factor: 3,
    max: Duration::from_secs(60),
};
struct Allowance {
    factor: u32,
    max: Duration,
}
/// An allowance of at least this much means that the vendor is distant, not merely on a busy machine.
const DISTANT_ALLOWANCE: Duration = Duration::from_millis(500);
/// A link of a chain is slow if its receiver lags behind its sender by this long, and by as long as the
/// sender took.
const LAG_MIN: Duration = Duration::from_secs(2);
/// The disks of a vendor that this gateway has not used for this long may be asleep. Guessing too early costs only a longer timeout.
const MAY_SLEEP_AFTER: Duration = Duration::from_secs(SLEEPS_AFTER.as_secs() / 2);
/// Together with the timeouts of a chunk's attempts, this makes up [`SPIN_UP_TIMEOUT`].
const SPIN_UP_ALLOWANCE: Duration =
    SPIN_UP_TIMEOUT.saturating_sub(TRANSFER_STALL_TIMEOUT.min.saturating_mul(CHUNK_RESTARTS + 1));
/// A hop that is still receiving reports its progress well within this time.
const PROGRESS_EXPECTED_WITHIN: Duration = Duration::from_secs(2);

/// An event of the transfer with the given number.
pub(super) enum Event {
    /// The link has capacity for a transfer that was queued.
    Admitted(usize, Permit),
    /// A hop sent a report.
    Report(usize, HopReport),
    /// The first hop rejected the chunk before accepting any of it.
    Refused(usize, ChunkRejection),
    /// The hops were pinged, and this is the first that did not respond, if any.
    Pinged(usize, Option<VendorId>),
    /// No more reports will arrive.
    Ended(usize),
}

pub(super) type Events = BoxStream<'static, Event>;

/// The outcome of the copy at one hop.
enum HopOutcome {
    Pending,
    /// Its receipt arrived at this time.
    Stored(MonotonicTime),
    /// The hop failed to store the copy because of a local problem.
    Failed,
    /// The chunk did not reach the hop, or the hop's report did not reach the gateway.
    Lost(String),
}

struct Hop {
    vendor: VendorId,
    outcome: HopOutcome,
    received_bytes: u64,
    /// When it last reported that it had received only a part of the chunk.
    receiving_at: Option<MonotonicTime>,
}

/// A queued or running transfer. Dropping it aborts the transfer.
pub(super) struct WriteTransfer {
    pub(super) number: usize,
    context: Arc<GatewayContext>,
    first: VendorId,
    hops: Vec<Hop>,
    bytes: u64,
    broken_link_reported: bool,
    /// The first vendor runs in this process.
    is_local: bool,
    /// When it left the queue.
    sent_at: Option<MonotonicTime>,
    /// Held until the first hop has an outcome.
    permit: Option<Permit>,
    /// The moment up to which the hops' reports have kept up with the minimum rate.
    moved_at: MonotonicTime,
    /// When the connection last accepted bytes after its buffers were full, in µs; 0 if it has not.
    accepted_at: Arc<AtomicU64>,
    stall_timeout: Duration,
    /// The extra time allowed for the first vendor's distance. It is looked up only when the transfer seems
    /// overdue.
    allowance: Duration,
    ping_at: Option<MonotonicTime>,
    abort: Option<AbortHandle>,
    _wait: Option<crate::request_times::Wait>,
}

impl Drop for WriteTransfer {
    fn drop(&mut self) {
        if let Some(abort) = &self.abort {
            abort.abort();
        }
    }
}

impl WriteTransfer {
    /// Creates a transfer of `bytes` along `route`. Returns `None` if the route is empty.
    pub(super) fn new(
        context: &Arc<GatewayContext>,
        number: usize,
        route: &[VendorId],
        bytes: u64,
    ) -> Option<Self> {
        let first = *route.first()?;
        let paths = &context.paths;
        // Use the longest timeout, because a hop's reports travel back through the hops before it.
        let stall_timeout = route
            .iter()
            .map(|vendor| paths.stall_timeout(*vendor, Direction::Write))
            .max()?;
        let hop = |vendor: &VendorId| Hop {
            vendor: *vendor,
            outcome: HopOutcome::Pending,
            received_bytes: 0,
            receiving_at: None,
        };
        Some(Self {
            number,
            context: Arc::clone(context),
            first,
            hops: route.iter().map(hop).collect(),
            bytes,
            broken_link_reported: false,
            is_local: false,
            sent_at: None,
            permit: None,
            moved_at: MonotonicTime::ORIGIN,
            accepted_at: Arc::default(),
            stall_timeout,
            allowance: Duration::ZERO,
            ping_at: Some(context.clock.monotonic() + WRITE_PING_INTERVAL),
            abort: None,
            _wait: crate::request_times::wait_for_vendors(),
        })
    }

    /// Whether the link can afford a delayed receipt, until which the chunk counts as in flight.
    pub(super) fn has_headroom(&self, permit: &Permit) -> bool {
        permit.load().has_capacity()
            && (self.context.agents.is_local(self.first) || is_near(&self.context, self.first))
    }

    /// Extends the stall timeout if the first vendor's disks may have been asleep.
    pub(super) fn allow_spin_up(&mut self) {
        let used_at = self.context.paths.last_direct_transfer(self.first);
        if used_at.is_none_or(|at| self.now().since(at) >= MAY_SLEEP_AFTER) {
            self.stall_timeout += SPIN_UP_ALLOWANCE;
        }
    }

    /// Takes capacity on the first vendor's link, if there is any.
    pub(super) fn try_admit(&self) -> Option<Permit> {
        self.context
            .flows
            .try_admit(self.first, Direction::Write, self.bytes)
    }

    /// Waits for capacity. That needs no timeout of its own: the transfers ahead either progress or become
    /// overdue, and a transfer that is admitted to a stalled link is overdue at once.
    pub(super) fn enqueue(&mut self) -> Events {
        let (context, number, first, bytes) =
            (Arc::clone(&self.context), self.number, self.first, self.bytes);
        let queued = QueuedGuard::new(&context.metrics.transfers_queued);
        let admitted = async move {
            let _queued = queued;
            Event::Admitted(number, context.flows.admit(first, Direction::Write, bytes).await)
        };
        self.abortable(stream::once(admitted).boxed())
    }

    /// Sends `payload` to the first vendor.
    pub(super) fn send(
        &mut self,
        permit: Permit,
        header: ChunkHeader,
        payload: Payload,
        digest: Digest,
    ) -> Events {
        let (now, number) = (self.now(), self.number);
        (self.sent_at, self.moved_at, self.permit) = (Some(now), now, Some(permit));
        let parts = parts(&self.context, payload, digest, &self.accepted_at);
        self.is_local = self.context.agents.is_local(self.first);
        let response = self.context.agents.put_chunk(self.first, header, parts);
        // The vendor may have become active in between.
        self.is_local |= self.context.agents.is_local(self.first);
        self.abortable(
            response
                .map(move |response| events(number, response))
                .flatten_stream()
                .boxed(),
        )
    }

    fn abortable(&mut self, events: Events) -> Events {
        let (events, abort) = stream::abortable(events);
        self.abort = Some(abort);
        events.boxed()
    }

    /// Returns when the hops are next pinged, or `None` during a ping.
    pub(super) fn ping_at(&self) -> Option<MonotonicTime> {
        self.ping_at
    }

    pub(super) fn schedule_ping(&mut self) {
        self.ping_at = Some(self.now() + WRITE_PING_INTERVAL);
    }

    /// Pings the hops on which the transfer depends. A distant or slow link can delay a ping by seconds, so its
    /// vendor is left to the stall timeout.
    pub(super) fn ping_if_due(&mut self) -> Option<Events> {
        let now = self.now();
        self.ping_at.take_if(|at| *at <= now)?;
        let context = Arc::clone(&self.context);
        let number = self.number;
        let last = match self.is_queued() {
            true => 0,
            false => self
                .hops
                .iter()
                .rposition(|hop| matches!(hop.outcome, HopOutcome::Pending))?,
        };
        let mut vendors: Vec<VendorId> = self.hops[..=last].iter().map(|hop| hop.vendor).collect();
        vendors.retain(|vendor| is_near(&context, *vendor) && !context.agents.is_local(*vendor));
        let pinged = async move {
            for vendor in vendors {
                if !context
                    .paths
                    .responds(vendor, &*context.agents, &*context.clock)
                    .await
                {
                    return Event::Pinged(number, Some(vendor));
                }
            }
            Event::Pinged(number, None)
        };
        Some(stream::once(pinged).boxed())
    }

    /// Whether bytes are reaching `vendor`, in which case a ping may merely be queued behind them.
    pub(super) fn is_moving(&self, vendor: VendorId) -> bool {
        if self.is_queued() {
            return self.context.flows.load(vendor, Direction::Write).stalled_for < WRITE_PING_INTERVAL;
        }
        self.receiving_at(vendor)
            .is_some_and(|at| self.now().since(at) < PROGRESS_EXPECTED_WITHIN)
    }

    /// Returns the hops that get the chunk through `vendor`.
    pub(super) fn hops_behind(&self, vendor: VendorId) -> Vec<VendorId> {
        let route = self.hops.iter().map(|hop| hop.vendor);
        route.skip_while(|hop| *hop != vendor).skip(1).collect()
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
    pub(super) fn receiving_at(&self, vendor: VendorId) -> Option<MonotonicTime> {
        let hop = self.hops.iter().find(|hop| hop.vendor == vendor)?;
        hop.receiving_at
            .or(self.accepted_at().filter(|_| vendor == self.first))
    }

    fn accepted_at(&self) -> Option<MonotonicTime> {
        let micros = self.accepted_at.load(Ordering::Relaxed);
        (micros > 0).then(|| MonotonicTime::after_origin(Duration::from_micros(micros)))
    }

    /// Records a progress report. Only new bytes within the chunk's length count, so false reports cannot
    /// keep the transfer alive for longer than true ones could.
    pub(super) fn progressed(&mut self, vendor: VendorId, received_bytes: u64) {
        let now = self.now();
        let is_receiver = |hop: &Hop| hop.vendor == vendor && matches!(hop.outcome, HopOutcome::Pending);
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

    /// Takes both ends of a link out of chains if the hop at `at` is still receiving long after its sender
    /// has stored.
    fn check_lag(&self, at: usize, now: MonotonicTime) {
        let (from, to) = (&self.hops[at - 1], &self.hops[at]);
        let (HopOutcome::Stored(stored_at), Some(sent_at)) = (&from.outcome, self.sent_at) else {
            return;
        };
        if now.since(*stored_at) > stored_at.since(sent_at).max(LAG_MIN) {
            tracing::debug!(from = %from.vendor, to = %to.vendor, "forwarding between two vendors is slow; sending chunks to both directly for now");
            self.context.paths.relay_was_slow(from.vendor, now);
            self.context.paths.relay_was_slow(to.vendor, now);
        }
    }

    /// Returns the time at which the transfer is aborted unless it makes progress, or `None` while it is
    /// queued.
    pub(super) fn deadline(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        self.sent_at?;
        let stall_timeout = self.stall_timeout + self.allowance;
        let Some(permit) = &self.permit else {
            return Some(self.moved_at + stall_timeout);
        };
        let load = permit.load();
        let timeout = stall_timeout.max(self.transfer_allowance(&load));
        let link_moved_at = now.minus(load.stalled_for);
        let has_reported = permit.remaining() < self.bytes;
        Some(if has_reported {
            (self.moved_at + timeout).min(link_moved_at + stall_timeout)
        } else {
            self.accepted_at().unwrap_or(self.moved_at.min(link_moved_at)) + timeout
        })
    }

    /// Whether it has stalled, even allowing for the vendor's current round trip.
    pub(super) fn is_overdue(&mut self, now: MonotonicTime) -> bool {
        if self.deadline(now).is_none_or(|due| due > now) {
            return false;
        }
        // On a busy machine, new connections make even a local vendor seem distant. Its probes show that it
        // is not.
        let is_slow = self.hops.iter().any(|hop| hop.received_bytes > 0);
        if is_slow || !is_near(&self.context, self.first) {
            self.allowance = self.context.agents.allowance(self.first);
        }
        self.deadline(now).is_some_and(|due| due <= now)
    }

    fn transfer_allowance(&self, load: &Load) -> Duration {
        // A near vendor is presumed to be fast until it is measured.
        if load.rate.is_none() && self.allowance < DISTANT_ALLOWANCE {
            return Duration::ZERO;
        }
        // A small chunk can wait in the socket behind a large one.
        let bytes = self.bytes.max(load.in_flight.min(CHUNK_BYTES_DEFAULT));
        let Allowance { factor, max } = TRANSFER_ALLOWANCE;
        (load.time_for(bytes) * factor).min(max)
    }

    /// Returns how long the transfer may go without progress on a fast link.
    pub(super) fn stall_timeout(&self) -> Duration {
        self.stall_timeout
    }

    /// Whether `vendor` gets the chunk from another hop, not from the gateway itself.
    pub(super) fn is_relayed(&self, vendor: VendorId) -> bool {
        self.first != vendor
    }

    /// Whether `vendor` was called directly in this process, and relays no reports. A later hop could forge one in its name.
    pub(super) fn calls_in_process(&self, vendor: VendorId) -> bool {
        self.is_local && self.first == vendor && self.hops.len() == 1
    }

    /// Records that a hop has stored its copy.
    pub(super) fn stored(&mut self, vendor: VendorId) {
        if let Some(permit) = self.permit.as_mut().filter(|_| vendor == self.first) {
            permit.progressed(self.bytes);
        }
        self.set_outcome(vendor, HopOutcome::Stored(self.now()));
    }

    /// Records that a hop failed to store its copy because of a local problem.
    pub(super) fn failed(&mut self, vendor: VendorId) {
        self.set_outcome(vendor, HopOutcome::Failed);
    }

    /// Records that the chunk did not reach a hop, or that the hop's report did not come back.
    pub(super) fn lost(&mut self, vendor: VendorId, reason: &dyn std::fmt::Display) {
        self.set_outcome(vendor, HopOutcome::Lost(reason.to_string()));
    }

    /// Returns the broken link of the chain, at most once. It is the link to the first hop that did not get
    /// its copy, provided that all earlier hops have stored theirs. Losses further along the chain are
    /// consequences of it.
    pub(super) fn broken_link(&mut self) -> Option<(VendorId, VendorId, String)> {
        let at = self
            .hops
            .iter()
            .position(|hop| !matches!(hop.outcome, HopOutcome::Stored(_)))?;
        let from = self.hops.get(at.checked_sub(1)?)?.vendor;
        match &self.hops[at].outcome {
            HopOutcome::Lost(reason) if !self.broken_link_reported => {
                self.broken_link_reported = true;
                Some((from, self.hops[at].vendor, reason.clone()))
            }
            _ => None,
        }
    }

    fn set_outcome(&mut self, vendor: VendorId, outcome: HopOutcome) {
        self.moved_at = self.now();
        if vendor == self.first {
            self.permit = None;
        }
        if let Some(hop) = self.hops.iter_mut().find(|hop| hop.vendor == vendor) {
            hop.outcome = outcome;
        }
    }

    fn now(&self) -> MonotonicTime {
        self.context.clock.monotonic()
    }
}

/// Counts a transfer in the gauge of queued transfers until it is dropped.
struct QueuedGuard(IntGauge);

impl QueuedGuard {
    fn new(gauge: &IntGauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for QueuedGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

fn events(transfer: usize, response: Result<ReportStream, ChunkRejection>) -> Events {
    match response {
        Ok(reports) => {
            let end = stream::once(async move { Event::Ended(transfer) });
            reports
                .map(move |report| Event::Report(transfer, report))
                .chain(end)
                .boxed()
        }
        Err(refusal) => stream::once(async move { Event::Refused(transfer, refusal) }).boxed(),
    }
}

/// The stored bytes of a transfer.
pub(super) struct Payload {
    stored: Bytes,
    is_copied: bool,
}

impl Payload {
    /// A disk in this process keeps its messages until it has written them, even after the transfer is aborted,
    /// and one shard holds the memory of its whole chunk. It gets copies while `memory` is scarce, so that any
    /// number of hung disks leave a quarter of it for other writes.
    pub(super) fn new(stored: &Bytes, memory: &Budget, reaches_local_disk: impl FnOnce() -> bool) -> Self {
        Self {
            stored: stored.clone(),
            is_copied: memory.is_scarce() && reaches_local_disk(),
        }
    }

    /// Copies are made on demand, when the disk has reserved its own memory for them.
    fn into_messages(self) -> impl Iterator<Item = Bytes> {
        let Self { stored, is_copied } = self;
        let step = FRAMES_PER_MESSAGE * STORED_FRAME;
        (0..stored.len()).step_by(step).map(move |start| {
            let range = start..stored.len().min(start + step);
            if is_copied {
                Bytes::copy_from_slice(&stored[range])
            } else {
                stored.slice(range)
            }
        })
    }
}

/// Streams the stored bytes in messages of whole frames, followed by their digest.
fn parts(
    context: &Arc<GatewayContext>,
    payload: Payload,
    digest: Digest,
    accepted_at: &Arc<AtomicU64>,
) -> BoxStream<'static, Result<ChunkPart, ChunkRejection>> {
    let (context, accepted_at) = (Arc::clone(context), Arc::clone(accepted_at));
    let buffers_full_at = context.clock.monotonic() + BUFFERS_FILL_WITHIN;
    let data = payload.into_messages().map(ChunkPart::Data);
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

fn micros(at: MonotonicTime) -> u64 {
    u64::try_from(at.since_origin().as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::{Budget, Bytes, Payload};

    #[test]
    fn hung_local_disks_leave_a_quarter_of_the_upload_memory() {
        let memory = Budget::new(16 * 4096, "full");
        let mut unwritten: Vec<Bytes> = Vec::new();
        for _ in 0..32 {
            let chunk = memory.try_reserve(4096).unwrap().hold(Bytes::from(vec![7; 4096]));
            unwritten.extend(Payload::new(&chunk.slice(..1024), &memory, || true).into_messages());
        }
        assert_eq!(memory.in_use(), 12 * 4096);
        assert_eq!(unwritten, vec![Bytes::from(vec![7; 1024]); 32]);
    }
}
