//! Fetches one segment of one chunk. Only verified bytes are handed on.
//!
//! The segment first waits for capacity on the link of the vendor that is expected to deliver it soonest. While it
//! waits it moves to another copy if that vendor's backlog has become shorter, which spreads reads over all copies in
//! proportion to their rates. Segments that are close to their client's position are admitted before read-ahead.
//!
//! A request is never limited in its total duration. If it falls behind, a second request (a hedge) goes to another
//! copy, and if it fails, the next copy takes over. All requests fill one buffer and ask only for the missing frames.

use super::choose;
use super::hedge::{self, Reason};
use super::transfer::{ReadFault, Transfer, blame, has_stalled};
use crate::cluster::flow::{Admission, Permit};
use crate::cluster::paths::Direction;
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::data::get::locate::Locator;
use crate::data::get::verify::FrameSpan;
use crate::error::Error;
use crate::limits::{HEDGE_BETWEEN, RELOCATIONS, SEGMENT_BYTES};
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

/// How often a segment checks its requests and its place in the queue.
const CHECK_INTERVAL: Duration = HEDGE_BETWEEN.0;

/// Frames to be fetched.
#[derive(Clone, Debug)]
pub struct Segment {
    /// The blob's key.
    pub key: Arc<BlobKey>,
    /// The frames.
    pub span: FrameSpan,
    /// The chunk and its copies as last known.
    pub row: ChunkRow,
    /// Plaintext bytes to leave out at the start of the first frame.
    pub skip: usize,
    /// Plaintext bytes wanted after those.
    pub bytes: usize,
    /// What a fresh answer goes by.
    pub source: LocateSource,
    /// First plaintext byte wanted, as `source` counts.
    pub offset: u64,
    /// How far the client has read, counted like `offset`.
    pub client_position: Arc<AtomicU64>,
    /// For tracing only.
    pub request_id: u64,
}

/// Number of the run of a chunk's frames that `frame` is in: whoever reads all of a run asks for it at once.
pub(super) fn run(frame: u64) -> u64 {
    frame * FRAME_BYTES / SEGMENT_BYTES.1
}

/// Fetches a segment, asking again where it is when no copy answers.
///
/// # Errors
/// `Unreadable` when no copy could be read and verified, or `TrafficLimit` if a monthly limit is in the way; `SessionLost`
/// when the session ended meanwhile.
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
        let round = Round {
            engine: &engine,
            session: &session,
            segment: &segment,
            plain: &mut buffer.bytes,
            transfers: Vec::new(),
            waiting: None,
            tried: Vec::new(),
            last_failure: None,
        };
        let Err(failed) = round.run().await else {
            engine.context.metrics.read_bytes.inc_by(segment.bytes as u64);
            return Ok(Bytes::from_owner(buffer).slice(segment.skip..segment.skip + segment.bytes));
        };
        if session.has_ended() {
            return Err(Error::SessionLost);
        }
        // A round that brought frames does not count; the number of frames bounds such rounds.
        relocations += u32::from(buffer.bytes.len() == before);
        if relocations > RELOCATIONS {
            let blob = segment.key.blob();
            if is_any_at_traffic_limit(&session, &segment.row) {
                return Err(Error::TrafficLimit(blob));
            }
            tracing::error!(%blob, chunk = %segment.row.chunk, reason = %failed, "no copy of a chunk can be read");
            return Err(Error::Unreadable { blob, reason: failed });
        }
        let copies = segment.row.copies.iter();
        let vendors: Vec<VendorId> = copies.map(|copy| copy.vendor).collect();
        engine.keeper.ensure_vendors_known(&vendors).await?;
        let span = Locator::again(&segment.source, &session, segment.offset).await?;
        match span.place {
            SpanLocation::Chunk { index, row, .. } if index == segment.span.index => segment.row = row,
            _ => return Err(Error::UnexpectedAnswer("where bytes are")),
        }
    }
}

/// Whether a vendor with a readable copy of `chunk` has reported that it refuses reads.
fn is_any_at_traffic_limit(session: &Session, chunk: &ChunkRow) -> bool {
    let view = session.view();
    let readable = chunk.copies.iter().filter(|copy| copy.state.is_readable());
    readable
        .filter_map(|copy| view.traffic.get(&copy.vendor))
        .any(|report| report.state() >= TrafficState::AtLimit)
}

/// One attempt at a segment, in which each copy is requested at most once.
struct Round<'a> {
    engine: &'a Engine,
    session: &'a Session,
    segment: &'a Segment,
    /// The verified frames from the start of the span.
    plain: &'a mut Vec<u8>,
    transfers: Vec<Transfer<'a>>,
    waiting: Option<Waiting<'a>>,
    tried: Vec<&'a CopyRow>,
    last_failure: Option<String>,
}

/// A request that waits for capacity on its vendor's link.
struct Waiting<'a> {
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

impl<'a> Round<'a> {
    async fn run(mut self) -> Result<(), String> {
        self.engine.hedges.earn();
        let mut check = std::pin::pin!(tokio::time::sleep(CHECK_INTERVAL));
        loop {
            if self.transfers.is_empty() && self.waiting.is_none() {
                let Some(copy) = self.best_copy() else {
                    return Err(self.last_failure.unwrap_or_else(|| "it has no copies".to_owned()));
                };
                self.wait_for(copy);
            }
            // Bytes that have arrived are taken first, so that a gateway that was paused does not blame the vendor.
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
                self.transfers.drain(..).for_each(Transfer::cancel);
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
        match &mut self.waiting {
            Some(waiting) => waiting.admission.poll_unpin(cx).map(Event::Admitted),
            None => Poll::Pending,
        }
    }

    /// The stored bytes of the frames that are not verified yet.
    fn missing_bytes(&self) -> u64 {
        stored_bytes(self.segment.span.plaintext_bytes()) - stored_bytes(self.plain.len() as u64)
    }

    /// The distance from the client's position: the segment that the client needs next goes first.
    fn priority(&self) -> u64 {
        let position = self.segment.client_position.load(Ordering::Relaxed);
        self.segment.offset.saturating_sub(position)
    }

    fn best_copy(&self) -> Option<&'a CopyRow> {
        let candidates = choose::candidates(self.engine, self.session, self.segment, &self.tried);
        let queued_at = self.waiting.as_ref().map(|waiting| waiting.copy.vendor);
        let flows = &self.engine.context.flows;
        choose::soonest(flows, &candidates, self.missing_bytes(), queued_at)
    }

    fn wait_for(&mut self, copy: &'a CopyRow) {
        let context = &self.engine.context;
        let (bytes, priority) = (self.missing_bytes(), self.priority());
        self.waiting = Some(Waiting {
            copy,
            admission: context
                .flows
                .enqueue(copy.vendor, Direction::Read, bytes, priority),
            since: context.clock.monotonic(),
        });
    }

    fn start(&mut self, permit: Permit) {
        let Some(Waiting { copy, .. }) = self.waiting.take() else {
            return;
        };
        if !self.transfers.is_empty() {
            if self.missing_bytes() == 0 {
                return;
            }
            // The first request may have caught up while the hedge was queued.
            match self.hedge_reason(copy, 0) {
                Some(reason) if self.engine.hedges.may(reason) => self.engine.context.metrics.hedges.inc(),
                _ => return,
            }
        }
        self.tried.push(copy);
        let frames = self.plain.len() as u64 / FRAME_BYTES;
        match Transfer::start(self.engine, self.session, self.segment, copy, frames, permit) {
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
        blame(self.engine, self.session, self.segment, copy, fault);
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
            self.end(at, Err(ReadFault::Silent));
        }
        // The queue of a frozen vendor does not move. Its requests in flight record the failure.
        let frozen = self.waiting.take_if(|waiting| {
            let load = context.flows.load(waiting.copy.vendor, Direction::Read);
            has_stalled(
                &context.paths,
                waiting.copy.vendor,
                &load,
                now.saturating_sub(waiting.since),
            )
        });
        if let Some(Waiting { copy, .. }) = frozen {
            self.tried.push(copy);
            self.last_failure = Some(format!("{}: {}", copy.vendor, ReadFault::Silent));
        }
        if self.missing_bytes() == 0 {
            return;
        }
        let next = self.best_copy().filter(|copy| {
            let reason = || self.hedge_reason(copy, self.missing_bytes());
            self.transfers.is_empty() || reason().is_some_and(|it| self.engine.hedges.could(it))
        });
        let priority = self.priority();
        match (next, &mut self.waiting) {
            (Some(copy), Some(waiting)) if waiting.copy == copy => waiting.admission.set_priority(priority),
            (Some(copy), _) => self.wait_for(copy),
            (None, _) => self.waiting = None,
        }
    }

    /// Why all requests in flight should be hedged at `copy`, whose link would have `bytes` more to move.
    fn hedge_reason(&self, copy: &CopyRow, bytes: u64) -> Option<Reason> {
        let context = &self.engine.context;
        let now = context.clock.monotonic();
        let other = context.flows.load(copy.vendor, Direction::Read);
        let reason = |transfer: &Transfer<'_>| hedge::reason(&transfer.pace(now), &other, bytes);
        // `None` is the least, and then the reason that needs the budget.
        self.transfers.iter().map(reason).min().flatten()
    }
}
