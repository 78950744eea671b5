//! Receives a body into chunks, and decides how much memory the chunk that is being filled may hold.
//!
//! A chunk starts with memory for all of its bytes and its parity, so a fast client's bytes are copied only once.
//! If the client is slow while half of the budget is in use, the chunk moves to a buffer that is a little larger
//! than its contents, and releases the rest. It then grows as bytes arrive, and gets the memory for its parity
//! last. The client waits while there is no memory to grow.
//!
//! A client that lags (`pace.rs`) is dropped only if other uploads are waiting for its memory. Time spent waiting
//! for vendors, hashing, memory or the account's rate limit does not count against it.

use super::plan::Plan;
use super::{PutError, Upload};
use crate::data::chunker::{Chunker, SealedChunk};
use crate::data::engine::Engine;
use crate::error::Error;
use crate::limits::{
    FAST_UPLOAD_BYTES_PER_S, FAST_UPLOAD_DELAY, PRESSURE_POLL_INTERVAL, UPLOAD_GROWTH_BYTES_MIN,
    UPLOAD_LAG_MAX,
};
use crate::memory::{MemoryPermit, Trimmed};
use crate::pace::Pace;
use crate::tenant;
use bytes::Bytes;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The result of one [`Intake::advance`].
pub(super) enum Step {
    Filling,
    /// A chunk is full and more bytes follow, which need [`Intake::begin_chunk`].
    Full(SealedChunk),
    /// The body has ended with this chunk, or is empty.
    Ended(Option<SealedChunk>),
}

pub(super) struct Intake<'a> {
    engine: &'a Engine,
    chunker: Chunker,
    /// Bytes that have been received, but are not in a chunk yet.
    rest: Bytes,
    /// The memory of the current chunk.
    permit: Arc<MemoryPermit>,
    trimmed: Option<Trimmed>,
    /// The plaintext size of the current chunk when it is full.
    chunk_bytes: u64,
    /// The plaintext bytes that fit into its buffer.
    buffer_bytes: u64,
    /// How long the current chunk has waited for bytes.
    waited: Duration,
    pace: Pace,
    /// The end of a pause for the account's rate limit.
    throttled_until: Option<Instant>,
}

impl<'a> Intake<'a> {
    pub(super) fn new(engine: &'a Engine, plan: &Plan, chunker: Chunker) -> Self {
        let mut intake = Self {
            engine,
            chunker,
            rest: Bytes::new(),
            permit: plan.take_permit(),
            trimmed: None,
            chunk_bytes: 0,
            buffer_bytes: 0,
            waited: Duration::ZERO,
            pace: Pace::default(),
            throttled_until: None,
        };
        intake.begin_chunk(plan, None);
        intake
    }

    /// Returns the number of plaintext bytes that are in chunks.
    pub(super) fn total(&self) -> u64 {
        self.chunker.total()
    }

    /// Starts the next chunk in `borrowed` memory, or else in that of the previous chunk, which must be stored.
    pub(super) fn begin_chunk(&mut self, plan: &Plan, borrowed: Option<MemoryPermit>) {
        if let Some(permit) = borrowed {
            self.permit = Arc::new(permit);
        }
        self.chunk_bytes = plan.next_chunk_bytes(plan.class.chunk_bytes, self.total());
        self.waited = Duration::ZERO;
        self.set_buffer(self.chunk_bytes);
    }

    /// Adds the body's next bytes to the current chunk.
    pub(super) async fn advance<U: Upload>(
        &mut self,
        upload: &mut U,
    ) -> Result<Step, PutError<U::Rejection>> {
        if self.rest.is_empty() {
            upload.ready().await.map_err(PutError::Rejected)?;
            let Some(data) = self.receive(upload).await? else {
                self.restore().await?;
                return Ok(Step::Ended(self.chunker.finish().map_err(Error::from)?));
            };
            self.rest = data;
        }
        let needed_bytes = self.chunker.filled() + self.rest.len() as u64;
        if self.trimmed.is_some() && needed_bytes >= self.buffer_bytes {
            self.restore().await?;
            self.fit_memory(needed_bytes);
        }
        let full = self.chunker.push(&mut self.rest).map_err(Error::from)?;
        Ok(full.map_or(Step::Filling, Step::Full))
    }

    /// Returns the body's next bytes, but not before the account's rate limit allows them.
    async fn receive<U: Upload>(&mut self, upload: &mut U) -> Result<Option<Bytes>, PutError<U::Rejection>> {
        let mut next = pin!(upload.next());
        let received = loop {
            let began = Instant::now();
            let outcome = if let Some(until) = self.throttled_until.filter(|until| *until > began) {
                sleep_until(until.min(began + PRESSURE_POLL_INTERVAL)).await;
                None
            } else {
                self.pace.wait(next.as_mut()).await
            };
            self.waited += began.elapsed();
            if let Some(received) = outcome {
                break received.map_err(PutError::Rejected)?;
            }
            if self.trimmed.is_none() {
                self.fit_memory(self.chunker.filled());
            }
            self.check_share()?;
            if !U::IS_SERVER_SIDE_COPY {
                self.check_pace()?;
            }
        };
        if let Some(data) = &received {
            self.pace.received(data.len());
            // The read path has charged the bytes of a copy.
            let throttle = tenant::current().throttle.filter(|_| !U::IS_SERVER_SIDE_COPY);
            self.throttled_until = throttle.and_then(|throttle| throttle.charge(data.len() as u64));
            self.check_share()?;
        }
        Ok(received)
    }

    /// Chooses the buffer for a chunk that has all of its memory, and must hold `needed_bytes` now.
    fn fit_memory(&mut self, needed_bytes: u64) {
        let budget = &self.engine.upload_memory;
        let at_fast_rate = Duration::from_millis(needed_bytes * 1000 / FAST_UPLOAD_BYTES_PER_S);
        let is_slow = self.waited > FAST_UPLOAD_DELAY + at_fast_rate;
        let growth = (needed_bytes / 2).max(UPLOAD_GROWTH_BYTES_MIN);
        let kept_bytes = (needed_bytes + growth).min(self.chunk_bytes);
        if is_slow && needed_bytes < self.chunk_bytes && budget.in_use() > budget.total() / 2 {
            self.trimmed = budget.trim(&self.permit, kept_bytes);
        }
        let buffer_bytes = self.trimmed.as_ref().map_or(self.chunk_bytes, |_| kept_bytes);
        if buffer_bytes != self.buffer_bytes {
            self.set_buffer(buffer_bytes);
        }
    }

    fn set_buffer(&mut self, bytes: u64) {
        let permit = Some(Arc::clone(&self.permit));
        self.chunker
            .fill(self.engine.pool.take_dirty(Plan::capacity(bytes), permit));
        self.buffer_bytes = bytes;
    }

    /// Waits until the current chunk has all of its memory again.
    async fn restore(&mut self) -> Result<(), Error> {
        let Some(trimmed) = self.trimmed.take() else {
            return Ok(());
        };
        let mut restoring = Box::pin(self.engine.upload_memory.restore(trimmed));
        loop {
            if let Ok(restored) = timeout(PRESSURE_POLL_INTERVAL, &mut restoring).await {
                return restored;
            }
            self.check_share()?;
        }
    }

    fn check_share(&self) -> Result<(), Error> {
        if self.permit.is_preempted() {
            return Err(Error::SlowDown(
                "the caller exceeded its share of the upload memory while other tenants were waiting",
            ));
        }
        Ok(())
    }

    fn check_pace(&self) -> Result<(), Error> {
        if self.pace.has_timed_out() {
            return Err(Error::SlowBody);
        }
        if self.pace.lag() >= UPLOAD_LAG_MAX
            && self.trimmed.as_ref().is_none_or(Trimmed::blocks_waiters)
            && self.permit.must_yield()
        {
            return Err(Error::SlowDown(
                "the client sent its body too slowly while other uploads were waiting for memory",
            ));
        }
        Ok(())
    }
}
