//! Fetches one segment of one chunk, and returns only verified bytes.
//!
//! The segment first waits for capacity on the link of the vendor that is expected to deliver it soonest.
//! While it waits it moves to another copy if that vendor's backlog has become shorter, which spreads reads
//! over all copies in proportion to their rates. Segments that are close to their client's position are
//! admitted before read-ahead.
//!
//! The total duration of a request is not limited. If it falls behind, a second request (a hedge) is sent to
//! another copy, and if it fails, the next copy takes over. All requests fill one buffer and request only the
//! missing frames.

use super::choose;
use super::hedge::{self, Reason};
use super::transfer::{ReadFault, ReadTransfer, has_stalled, record_read_failure};
use crate::cluster::flow::{Admission, Permit};
use crate::cluster::paths::Direction;
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::data::get::locate::Locator;
use crate::data::get::verify::FrameSpan;
use crate::error::Error;
use crate::limits::{HEDGE_DELAY_RANGE, RELOCATIONS, SEGMENT_BYTES};
use crate::memory::Reservation;
use bytes::Bytes;
use futures::FutureExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::fat::rows::{ChunkRow, CopyRow};
use ullage_model::ids::VendorId;
use ullage_model::limits::FRAME_BYTES;
use ullage_model::namespace::lookup::{LocateSource, SpanLocation};
use ullage_model::traffic::TrafficState;
use ullage_model::units::stored_bytes;
use ullage_protocol::frames::BlobKey;

/// How often a segment checks its requests and its position in the queue.
const CHECK_INTERVAL: Duration = HEDGE_DELAY_RANGE.0;

/// A range of frames of one chunk that is fetched as a unit.
#[derive(Clone, Debug)]
pub struct Segment {
    /// The blob's key.
    pub key: Arc<BlobKey>,
    pub span: FrameSpan,
    /// The chunk and its copies as last known.
    pub row: ChunkRow,
    /// Plaintext bytes to skip at the start of the first frame.
    pub skip: usize,
    /// Plaintext bytes to return after the skipped ones.
    pub bytes: usize,
    /// The source that is used to look up the chunk's location again.
    pub source: LocateSource,
    /// The offset in `source` of the first plaintext byte to return.
    pub offset: u64,
    /// How far the client has read, as an offset in `source`.
    pub client_position: Arc<AtomicU64>,
    /// For tracing only.
    pub request_id: u64,
}

/// Returns the index of the run that contains `frame`. A run is an aligned range of a chunk's frames, the
/// size of a long segment. A read that needs a whole run requests it at once.
pub(super) fn run_index(frame: u64) -> u64 {
    frame * FRAME_BYTES / SEGMENT_BYTES.1
}

/// Fetches a segment, and looks up its location again if no copy can be read.
///
/// # Errors
/// `Unreadable` if no copy could be read and verified, `TrafficLimit` if a vendor's monthly limit prevents
/// the read, or `SessionLost` if the session has ended.
pub async fn fetch(
    engine: Arc<Engine>,
    session: Arc<Session>,
    mut segment: Segment,
    reservation: Arc<Reservation>,
) -> Result<Bytes, Error> {
    let capacity = usize::try_from(segment.span.plaintext_bytes()).unwrap_or(usize::MAX);
    let mut buffer = engine.pool.take(capacity, Some(reservation));
    let mut relocations = 0;
    loop {
        let before = buffer.bytes.len();
        let attempt = FetchAttempt {
            engine: &engine,
            session: &session,
            segment: &segment,
            plain: &mut buffer.bytes,
            transfers: Vec::new(),
            queued: None,
            tried: Vec::new(),
            last_failure: None,
        };
        let Err(failure) = attempt.run().await else {
            engine.context.metrics.read_bytes.inc_by(segment.bytes as u64);
            return Ok(Bytes::from_owner(buffer).slice(segment.skip..segment.skip + segment.bytes));
        };
        if session.has_ended() {
            return Err(Error::SessionLost);
        }
        // An attempt that fetched frames does not count. The number of frames limits how many such attempts
        // there can be.
        relocations += u32::from(buffer.bytes.len() == before);
        if relocations > RELOCATIONS {
            let blob = segment.key.blob();
            if is_any_at_traffic_limit(&session, &segment.row) {
                return Err(Error::TrafficLimit(blob));
            }
            tracing::error!(%blob, chunk = %segment.row.chunk, reason = %failure, "no copy of a chunk can be read");
            return Err(Error::Unreadable {
                blob,
                reason: failure,
            });
        }
        let copies = segment.row.copies.iter();
        let vendors: Vec<VendorId> = copies.map(|copy| copy.vendor).collect();
        engine.keeper.ensure_vendors_known(&vendors).await?;
        let span = Locator::relocate(&segment.source, &session, segment.offset).await?;
        match span.place {
            SpanLocation::Chunk { index, row, .. } if index == segment.span.index => segment.row = row,
            _ => return Err(Error::UnexpectedResponse("a chunk location query")),
        }
    }
}

/// Whether a vendor with a readable copy of `chunk` has reported that its traffic limit makes it reject
/// reads.
fn is_any_at_traffic_limit(session: &Session, chunk: &ChunkRow) -> bool {
    let view = session.view();
    let readable = chunk.copies.iter().filter(|copy| copy.state.is_readable());
    readable
        .filter_map(|copy| view.traffic.get(&copy.vendor))
        .any(|report| report.state() >= TrafficState::AtLimit)
}

/// One attempt at a segment, in which each copy is requested at most once.
struct FetchAttempt<'a> {
    engine: &'a Engine,
    session: &'a Session,
    segment: &'a Segment,
    /// The verified frames from the start of the span.
    plain: &'a mut Vec<u8>,
    transfers: Vec<ReadTransfer<'a>>,
    queued: Option<QueuedRequest<'a>>,
    tried: Vec<&'a CopyRow>,
    last_failure: Option<String>,
}

/// A request that waits for capacity on its vendor's link.
struct QueuedRequest<'a> {
    copy: &'a CopyRow,
    admission: Admission,
    since: Duration,
}

enum Event {
    Admitted(Permit),
    /// The transfer at this index has ended.
    Ended(usize, Result<(), ReadFault>),
    Check,
}

impl<'a> FetchAttempt<'a> {
    async fn run(mut self) -> Result<(), String> {
        self.engine.hedge_budget.earn();
        let mut check = std::pin::pin!(tokio::time::sleep(CHECK_INTERVAL));
        loop {
            if self.transfers.is_empty() && self.queued.is_none() {
                let Some(copy) = self.best_copy() else {
                    return Err(self
                        .last_failure
                        .unwrap_or_else(|| "the chunk has no copies".to_owned()));
                };
                self.wait_for(copy);
            }
            // Poll the transfers before the timer, so that a gateway that was paused does not blame the
            // vendor.
            let event = std::future::poll_fn(|cx| match self.poll(cx) {
                Poll::Pending => check.as_mut().poll(cx).map(|()| Event::Check),
                event @ Poll::Ready(_) => event,
            });
            match event.await {
                Event::Admitted(permit) => {
                    self.start(permit);
                    continue;
                }
                Event::Ended(at, outcome) => self.end(at, outcome),
                Event::Check if self.transfers.is_empty() && self.session.has_ended() => {
                    return Err("the gateway's session has ended".to_owned());
                }
                Event::Check => {
                    self.check();
                    check.as_mut().reset(Instant::now() + CHECK_INTERVAL);
                }
            }
            if self.missing_bytes() == 0 {
                self.transfers.drain(..).for_each(ReadTransfer::cancel);
                return Ok(());
            }
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        for (at, transfer) in self.transfers.iter_mut().enumerate() {
            if let Poll::Ready(outcome) = transfer.poll(cx, self.plain) {
                return Poll::Ready(Event::Ended(at, outcome));
            }
        }
        match &mut self.queued {
            Some(queued) => queued.admission.poll_unpin(cx).map(Event::Admitted),
            None => Poll::Pending,
        }
    }

    /// The stored bytes of the frames that are not verified yet.
    fn missing_bytes(&self) -> u64 {
        stored_bytes(self.segment.span.plaintext_bytes()) - stored_bytes(self.plain.len() as u64)
    }

    /// Returns the distance from the client's position, so that the segment that the client needs next is
    /// admitted first.
    fn priority(&self) -> u64 {
        let position = self.segment.client_position.load(Ordering::Relaxed);
        self.segment.offset.saturating_sub(position)
    }

    fn best_copy(&self) -> Option<&'a CopyRow> {
        let candidates = choose::candidates(self.engine, self.session, self.segment, &self.tried);
        let queued_at = self.queued.as_ref().map(|queued| queued.copy.vendor);
        let flows = &self.engine.context.flows;
        choose::soonest(flows, &candidates, self.missing_bytes(), queued_at)
    }

    fn wait_for(&mut self, copy: &'a CopyRow) {
        let context = &self.engine.context;
        let (bytes, priority) = (self.missing_bytes(), self.priority());
        self.queued = Some(QueuedRequest {
            copy,
            admission: context
                .flows
                .enqueue(copy.vendor, Direction::Read, bytes, priority),
            since: context.clock.monotonic(),
        });
    }

    fn start(&mut self, permit: Permit) {
        let Some(QueuedRequest { copy, .. }) = self.queued.take() else {
            return;
        };
        if !self.transfers.is_empty() {
            if self.missing_bytes() == 0 {
                return;
            }
            // The first request may have caught up while the hedge was queued.
            match self.hedge_reason(copy, 0) {
                Some(reason) if self.engine.hedge_budget.try_spend(reason) => {
                    self.engine.context.metrics.hedges.inc()
                }
                _ => return,
            }
        }
        self.tried.push(copy);
        let frames = self.plain.len() as u64 / FRAME_BYTES;
        match ReadTransfer::start(self.engine, self.session, self.segment, copy, frames, permit) {
            Ok(transfer) => self.transfers.push(transfer),
            Err(fault) => self.failed(copy, &fault),
        }
    }

    fn end(&mut self, at: usize, outcome: Result<(), ReadFault>) {
        let transfer = self.transfers.remove(at);
        match outcome {
            Ok(()) => transfer.succeeded(),
            Err(fault) => self.failed(transfer.copy, &fault),
        }
    }

    fn failed(&mut self, copy: &CopyRow, fault: &ReadFault) {
        record_read_failure(self.engine, self.session, self.segment, copy, fault);
        self.last_failure = Some(format!("{}: {fault}", copy.vendor));
    }

    /// Ends the requests that have stalled, and decides where the next request waits, if one is needed.
    fn check(&mut self) {
        let context = &self.engine.context;
        let now = context.clock.monotonic();
        while let Some(at) = self.transfers.iter().position(|it| it.has_timed_out(now)) {
            let transfer = &self.transfers[at];
            let waited = transfer.pace(now).stalled_for;
            context
                .paths
                .timed_out(transfer.copy.vendor, Direction::Read, now, waited);
            self.end(at, Err(ReadFault::Unresponsive));
        }
        // The queue of a frozen vendor does not move. Its requests in flight record the failure.
        let frozen = self.queued.take_if(|queued| {
            let load = context.flows.load(queued.copy.vendor, Direction::Read);
            has_stalled(
                &context.paths,
                queued.copy.vendor,
                &load,
                now.saturating_sub(queued.since),
            )
        });
        if let Some(QueuedRequest { copy, .. }) = frozen {
            self.tried.push(copy);
            self.last_failure = Some(format!("{}: {}", copy.vendor, ReadFault::Unresponsive));
        }
        if self.missing_bytes() == 0 {
            return;
        }
        let next = self.best_copy().filter(|copy| {
            let reason = || self.hedge_reason(copy, self.missing_bytes());
            self.transfers.is_empty() || reason().is_some_and(|it| self.engine.hedge_budget.can_spend(it))
        });
        let priority = self.priority();
        match (next, &mut self.queued) {
            (Some(copy), Some(queued)) if queued.copy == copy => queued.admission.set_priority(priority),
            (Some(copy), _) => self.wait_for(copy),
            (None, _) => self.queued = None,
        }
    }

    /// Returns the reason, if any, to hedge all requests in flight at `copy`, whose link would have to move
    /// `bytes` more.
    fn hedge_reason(&self, copy: &CopyRow, bytes: u64) -> Option<Reason> {
        let context = &self.engine.context;
        let now = context.clock.monotonic();
        let other = context.flows.load(copy.vendor, Direction::Read);
        let reason = |transfer: &ReadTransfer<'_>| hedge::reason(&transfer.pace(now), &other, bytes);
        // `None` sorts first, followed by the reason that needs the budget, so the minimum is the weakest
        // reason.
        self.transfers.iter().map(reason).min().flatten()
    }
}
