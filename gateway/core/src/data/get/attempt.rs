//! One attempt to fetch a block from the copies that are known.
//!
//! The block first waits for capacity on the link of the vendor that is expected to deliver it soonest.
//! While it waits it moves to another copy if that vendor's backlog has become shorter, which spreads reads
//! over all copies in proportion to their rates. Blocks that are close to their client's position are
//! admitted before read-ahead.
//!
//! The total duration of a request is not limited. If it falls behind, a second request (a hedge) is sent to
//! another copy, and if it fails, the next copy takes over. All requests fill one output and request only the
//! missing frames.
//!
//! In an erasure-coded chunk, the copies are those of the data shard that holds the frames, and usually there
//! is only one. Decoding from the other shards then takes the place of the next copy, both as a hedge and after
//! a failure. A block is fetched one shard at a time, so it stays valid if the chunk is converted to another
//! layout during the read.

use super::choose;
use super::decode::{self, Decoded};
use super::fetch::ReadBlock;
use super::hedge::{self, Pace, Reason};
use super::output::BlockOutput;
use super::shards::{self, DataShard};
use super::transfer::{BlockReceiver, CopyRead, ReadTransfer, has_stalled, record_read_failure};
use crate::cluster::flow::{Admission, Permit};
use crate::cluster::paths::Direction;
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::data::get::verify::{FrameDecryptor, FrameSpan, Plaintext as _};
use crate::error::{ReadError, ReadFault};
use crate::limits::HEDGE_DELAY_RANGE;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::{CopyKind, CopyRow};
use ullage_model::limits::FRAME_BYTES;
use ullage_model::units::{self, stored_bytes};
use ullage_protocol::frames::CopyKey;

/// How often a block checks its requests and its position in the queue.
pub(super) const CHECK_INTERVAL: Duration = HEDGE_DELAY_RANGE.min;

/// One attempt at a block, or at its part in one shard, in which each copy is requested at most once.
pub(super) struct FetchAttempt<'a> {
    engine: &'a Engine,
    session: &'a Session,
    block: &'a ReadBlock,
    /// The shard that holds the first missing frame, if the chunk is erasure-coded.
    shard: Option<DataShard>,
    /// The block's frames, up to the end of `shard`.
    span: FrameSpan,
    /// The verified frames from the start of the span.
    plain: &'a mut BlockOutput,
    transfers: Vec<ReadTransfer<'a>>,
    queued: Option<QueuedRequest<'a>>,
    tried: Vec<&'a CopyRow>,
    decoding: Option<BoxFuture<'a, Result<Decoded, ReadError>>>,
    has_decoding_failed: bool,
    last_failure: Option<ReadError>,
}

/// A request that waits for capacity on its vendor's link.
struct QueuedRequest<'a> {
    copy: &'a CopyRow,
    admission: Admission,
    since: MonotonicTime,
}

enum Event {
    Admitted(Permit),
    /// The transfer at this index has ended.
    Ended(usize, Result<(), ReadFault>),
    Decoded(Result<Decoded, ReadError>),
    Check,
}

impl<'a> FetchAttempt<'a> {
    pub(super) fn new(
        engine: &'a Engine,
        session: &'a Session,
        block: &'a ReadBlock,
        plain: &'a mut BlockOutput,
    ) -> Self {
        let mut span = block.span;
        let shard = DataShard::holding(&block.row, span.first + plain.verified_bytes() / FRAME_BYTES);
        if let Some(shard) = shard {
            span.count = span.count.min(shard.frames().end - span.first);
        }
        Self {
            engine,
            session,
            block,
            shard,
            span,
            plain,
            transfers: Vec::new(),
            queued: None,
            tried: Vec::new(),
            decoding: None,
            has_decoding_failed: false,
            last_failure: None,
        }
    }

    pub(super) async fn run(mut self) -> Result<(), ReadError> {
        self.engine.hedge_budget.earn();
        let mut check = std::pin::pin!(tokio::time::sleep(CHECK_INTERVAL));
        loop {
            if self.transfers.is_empty() && self.queued.is_none() && self.decoding.is_none() {
                self.begin_next()?;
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
                Event::Decoded(outcome) => self.end_decoding(outcome),
                Event::Check if self.transfers.is_empty() && self.session.has_ended() => {
                    return Err(ReadError::SessionEnded);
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

    /// Turns to the best source that is left, or returns the last failure if there is none.
    fn begin_next(&mut self) -> Result<(), ReadError> {
        let prefers_decoding = |shard| {
            let ranked = shards::ranked(self.engine, self.session, &self.block.row);
            shards::prefers_decoding(self.engine, &ranked, shard, self.missing_bytes())
        };
        match (self.best_copy(), self.decodable_shard()) {
            (None, Some(shard)) => self.start_decoding(shard),
            (Some(_), Some(shard)) if prefers_decoding(shard) => self.start_decoding(shard),
            (Some(copy), _) => self.wait_for(copy),
            (None, None) => return Err(self.last_failure.take().unwrap_or(ReadError::NoCopies)),
        }
        Ok(())
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        for (at, transfer) in self.transfers.iter_mut().enumerate() {
            if let Poll::Ready(outcome) = transfer.poll(cx, self.plain) {
                return Poll::Ready(Event::Ended(at, outcome));
            }
        }
        if let Some(Poll::Ready(outcome)) = self.decoding.as_mut().map(|it| it.poll_unpin(cx)) {
            return Poll::Ready(Event::Decoded(outcome));
        }
        match &mut self.queued {
            Some(queued) => queued.admission.poll_unpin(cx).map(Event::Admitted),
            None => Poll::Pending,
        }
    }

    /// The stored bytes of the frames that are not verified yet.
    fn missing_bytes(&self) -> u64 {
        stored_bytes(self.span.plaintext_bytes()) - stored_bytes(self.plain.verified_bytes())
    }

    fn best_copy(&self) -> Option<&'a CopyRow> {
        let kind = self
            .shard
            .map_or(CopyKind::Whole, |it| CopyKind::Shard(it.number));
        let candidates = choose::candidates(self.engine, self.session, self.block, &kind, &self.tried);
        let queued_at = self.queued.as_ref().map(|queued| queued.copy.vendor);
        let flows = &self.engine.context.flows;
        choose::soonest(flows, &candidates, self.missing_bytes(), queued_at)
    }

    fn wait_for(&mut self, copy: &'a CopyRow) {
        let context = &self.engine.context;
        let (bytes, priority) = (self.missing_bytes(), self.block.priority());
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
        let frames = self.plain.verified_bytes() / FRAME_BYTES;
        let copy_start = self.shard.map_or(0, |shard| shard.frames().start);
        let read = CopyRead {
            row: &self.block.row,
            copy,
            frames: self.span.first + frames - copy_start..self.span.first + self.span.count - copy_start,
            request_id: self.block.request_id,
        };
        let decryptor = FrameDecryptor::after(&self.block.key, self.span, frames);
        let key = CopyKey {
            key: Arc::clone(&self.block.key),
            first_frame: self.block.chunk_start_frame() + copy_start,
            blob_frames: units::frames(self.span.blob_bytes),
        };
        let receiver = BlockReceiver::new(decryptor, key);
        match ReadTransfer::start(self.engine, self.session, &read, receiver, permit) {
            Ok(transfer) => self.transfers.push(transfer),
            Err(fault) => self.failed(copy, fault),
        }
    }

    fn end(&mut self, at: usize, outcome: Result<(), ReadFault>) {
        let transfer = self.transfers.remove(at);
        match outcome {
            Ok(()) => transfer.succeeded(),
            Err(fault) => self.failed(transfer.copy, fault),
        }
    }

    fn failed(&mut self, copy: &CopyRow, fault: ReadFault) {
        record_read_failure(self.engine, self.session, &self.block.row, copy, &fault);
        self.last_failure = Some(ReadError::CopyFailed {
            vendor: copy.vendor,
            fault,
        });
    }

    /// Ends the requests that have stalled, and decides where the next request waits, if one is needed.
    fn check(&mut self) {
        let context = &self.engine.context;
        let now = context.clock.monotonic();
        while let Some(at) = self.transfers.iter().position(|it| it.has_timed_out(now)) {
            self.transfers[at].record_timeout(now);
            self.end(at, Err(ReadFault::Unresponsive));
        }
        // The queue of a frozen vendor does not move. Its requests in flight record the failure.
        let frozen = self.queued.take_if(|queued| {
            let load = context.flows.load(queued.copy.vendor, Direction::Read);
            has_stalled(&context.paths, queued.copy.vendor, &load, now.since(queued.since))
        });
        if let Some(QueuedRequest { copy, .. }) = frozen {
            self.tried.push(copy);
            self.last_failure = Some(ReadError::CopyFailed {
                vendor: copy.vendor,
                fault: ReadFault::Unresponsive,
            });
        }
        if self.missing_bytes() == 0 {
            return;
        }
        self.hedge_by_decoding(now);
        if self.decoding.is_some() {
            self.queued = None;
            return;
        }
        let next = self.best_copy().filter(|copy| {
            let reason = || self.hedge_reason(copy, self.missing_bytes());
            self.transfers.is_empty() || reason().is_some_and(|it| self.engine.hedge_budget.can_spend(it))
        });
        let priority = self.block.priority();
        match (next, &mut self.queued) {
            (Some(copy), Some(queued)) if queued.copy == copy => queued.admission.set_priority(priority),
            (Some(copy), _) => self.wait_for(copy),
            (None, _) => self.queued = None,
        }
    }

    /// Returns the shard if decoding it is still an option.
    fn decodable_shard(&self) -> Option<DataShard> {
        self.shard
            .filter(|_| self.decoding.is_none() && !self.has_decoding_failed)
    }

    fn start_decoding(&mut self, shard: DataShard) {
        let done = self.plain.verified_bytes() / FRAME_BYTES;
        let missing = FrameSpan {
            first: self.span.first + done,
            count: self.span.count - done,
            ..self.span
        };
        self.decoding =
            Some(decode::decode_frames(self.engine, self.session, self.block, shard, missing).boxed());
    }

    /// Appends the decoded frames that no request has delivered meanwhile, and decodes the next ones if any are
    /// still missing.
    fn end_decoding(&mut self, outcome: Result<Decoded, ReadError>) {
        self.decoding = None;
        match outcome {
            Ok(Decoded { first, plain }) => {
                self.plain
                    .copy((first - self.span.first) * FRAME_BYTES, &plain.bytes);
                if let Some(shard) = self.shard.filter(|_| self.missing_bytes() > 0) {
                    self.start_decoding(shard);
                }
            }
            Err(failure) => {
                self.has_decoding_failed = true;
                self.last_failure = Some(failure);
            }
        }
    }

    /// Starts decoding if all requests for the shard are stalled or behind, and the hedge budget allows it.
    fn hedge_by_decoding(&mut self, now: MonotonicTime) {
        let Some(shard) = self.decodable_shard() else {
            return;
        };
        let (engine, bytes) = (self.engine, self.missing_bytes());
        let ranked = shards::ranked(engine, self.session, &self.block.row);
        let Some(sources) = shards::decoding_load(engine, &ranked, shard, bytes) else {
            return;
        };
        let flows = &engine.context.flows;
        let queued = self
            .queued
            .iter()
            .map(|it| Pace::queued(&flows.load(it.copy.vendor, Direction::Read)));
        let paces = self.transfers.iter().map(|it| it.pace(now)).chain(queued);
        let reason = paces
            .map(|pace| hedge::reason(&pace, &sources, bytes))
            .min()
            .flatten();
        if reason.is_some_and(|it| {
            engine
                .hedge_budget
                .try_spend_many(it, shard.shape.data_shards.into())
        }) {
            engine.context.metrics.hedges.inc();
            self.start_decoding(shard);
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
