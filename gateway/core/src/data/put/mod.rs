//! The write path. Its steps are: plan the write, choose vendors, send the chunks, validate the receipts, and
//! finalize. A chunk cannot be committed unless all of its receipts have been verified, because only
//! [`validate`] creates a `ValidatedChunk`.
//!
//! The body is encrypted and split into chunks as it streams in (`chunker.rs`), and each full chunk is sent
//! while the next one fills. A small body is stored inline in the FAT. A long body commits its chunks in
//! slices as it progresses, because uncommitted chunks depend on their lease.
//!
//! Nothing is visible until the single command in [`finalize`]. If the request ends earlier, [`abandon`]
//! cleans up. A client that sends too slowly is rejected, but time spent waiting for vendors, hashing or the
//! metadata service does not count against it.

pub mod abandon;
mod chain;
pub mod choose;
pub mod finalize;
mod grace;
mod layout;
mod load_weights;
mod machines;
pub mod plan;
mod proportional;
mod select;
mod selection_record;
pub mod send;
mod snapshot;
mod transfer;
pub mod validate;
mod zones;

use crate::data::chunker::{Chunker, SealedChunk};
use crate::data::engine::Engine;
use crate::error::Error;
use crate::kek::ObjectKey;
use crate::limits::{
    BODY_BYTES_PER_S_MIN, BODY_IDLE_TIMEOUT, BODY_IDLE_TIMEOUT_UNDER_PRESSURE, CHUNKS_IN_FLIGHT,
    CHUNKS_PER_SYNC, PRESSURE_POLL_INTERVAL, SLICE_AGE_MAX, STALE_SETTINGS_RETRIES,
};
use crate::memory::{Budget, MemoryPermit};
use crate::tenant;
use abandon::AbandonOnDrop;
use bytes::Bytes;
use finalize::{Content, Finish, commit_slice, finalize, refresh_class};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use plan::{Plan, PutRequest};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::limits::CHUNKS_PER_SLICE;
use ullage_model::rejection::Rejection;
use ullage_protocol::sequence::{Sequence, WaitFor};
use validate::ValidatedChunk;

/// The caller's side of a PUT. It supplies the body, and decides how the body is finalized.
pub trait Upload: Send {
    /// Describes the object or part that the body becomes.
    type Finish: Finish + Sync;
    /// The caller's reason to reject the body, such as a digest mismatch or a truncated body.
    type Rejection: Send;

    /// Whether the bytes are read from vendors instead of a client. The read path has its own timeouts, so
    /// the limits on slow clients do not apply.
    const IS_SERVER_SIDE_COPY: bool = false;

    /// Waits for the gateway's own work on the previous bytes, such as hashing. Unlike the time in [`Upload::next`], this
    /// does not count against the client.
    fn ready(&mut self) -> impl Future<Output = Result<(), Self::Rejection>> + Send {
        std::future::ready(Ok(()))
    }

    /// Returns the next plaintext bytes, or `None` at the end. A call whose future is dropped is not resumed.
    fn next(&mut self) -> impl Future<Output = Result<Option<Bytes>, Self::Rejection>> + Send;

    /// Called after the last byte to decide how the body is finalized, or to reject it. If settings change
    /// after that decision, it is called again with `stale` set. The caches are then fresh, and the caller
    /// must repeat its lookups and authorization.
    fn finish(&mut self, stale: bool) -> impl Future<Output = Result<Self::Finish, Self::Rejection>> + Send;

    /// Returns the object key, if the object has one. Called after each [`Upload::finish`].
    fn object_key(&self) -> Option<&ObjectKey> {
        None
    }
}

/// Why a body was not stored.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PutError<R> {
    #[error("the caller rejected the body")]
    Rejected(R),
    /// The gateway could not store the body.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// Stores one body. Nothing becomes visible unless this returns `Ok`, except that after
/// `Error::OutcomeUnknown` the body may or may not be visible. Dropping the future aborts the upload.
///
/// # Errors
/// See [`PutError`].
pub async fn put<U: Upload>(
    engine: &Engine,
    request: &PutRequest,
    upload: &mut U,
) -> Result<<U::Finish as Finish>::Output, PutError<U::Rejection>> {
    let (plan, mut chunker) = Plan::new(engine, request, U::Finish::MAY_INLINE).await?;
    let first = read_first_chunk(engine, &plan, &mut chunker, upload).await?;
    if let FirstChunk::Whole(chunk) = first {
        return Box::pin(put_small(engine, plan, chunk, upload)).await;
    }
    Box::pin(put_multi_chunk(engine, plan, chunker, first, upload)).await
}

enum FirstChunk {
    /// The body has ended, and is either empty or one chunk.
    Whole(Option<SealedChunk>),
    /// The first chunk is full, and the body continues with these bytes.
    More(SealedChunk, Bytes),
}

/// Reads the first chunk. Most bodies end within it.
async fn read_first_chunk<U: Upload>(
    engine: &Engine,
    plan: &Plan,
    chunker: &mut Chunker,
    upload: &mut U,
) -> Result<FirstChunk, PutError<U::Rejection>> {
    let bytes = plan.next_chunk_bytes(plan.class.chunk_bytes, 0);
    chunker.fill(engine.pool.take(Plan::capacity(bytes), Some(plan.permit())));
    let mut timer = BodyTimer::of::<U>(bytes);
    loop {
        let next = next_after(timer.throttled_until, upload);
        let next = timer.watch((&engine.upload_memory, &plan.permit()), next).await?;
        let Some(mut data) = next.map_err(PutError::Rejected)? else {
            return Ok(FirstChunk::Whole(chunker.finish().map_err(Error::from)?));
        };
        timer.received(&data, &plan.permit())?;
        if let Some(chunk) = chunker.push(&mut data).map_err(Error::from)? {
            return Ok(FirstChunk::More(chunk, data));
        }
        plan.check_length(chunker.total())?;
        upload.ready().await.map_err(PutError::Rejected)?;
    }
}

/// Returns the body's next bytes, but not before the account's rate limit allows them.
async fn next_after<U: Upload>(
    throttled_until: Option<Instant>,
    upload: &mut U,
) -> Result<Option<Bytes>, U::Rejection> {
    if let Some(until) = throttled_until {
        Box::pin(tokio::time::sleep_until(until)).await;
    }
    upload.next().await
}

/// Stores a body that is empty or has one chunk: inline if that is allowed, and otherwise at vendors.
async fn put_small<U: Upload>(
    engine: &Engine,
    mut plan: Plan,
    chunk: Option<SealedChunk>,
    upload: &mut U,
) -> Result<<U::Finish as Finish>::Output, PutError<U::Rejection>> {
    plan.check_final_length(chunk.as_ref().map_or(0, |chunk| chunk.plaintext_bytes))?;
    let Some(chunk) = chunk else {
        let finish = upload.finish(false).await.map_err(PutError::Rejected)?;
        return finish_upload(engine, &mut plan, upload, finish, &mut Content::Empty).await;
    };
    if chunk.plaintext_bytes <= plan.inline_bytes {
        let finish = upload.finish(false).await.map_err(PutError::Rejected)?;
        let mut content = Content::Inline {
            sealed: chunk.stored.clone(),
            plaintext_bytes: chunk.plaintext_bytes,
        };
        match finish_upload(engine, &mut plan, upload, finish, &mut content).await {
            Err(PutError::Failed(Error::Rejected(Rejection::NotInlined(_)))) => {}
            other => return other,
        }
        // The inline budget is used up or the cap was lowered, so send the sealed chunk to vendors instead.
    }
    put_one_chunk(engine, plan, chunk, upload).await
}

async fn put_one_chunk<U: Upload>(
    engine: &Engine,
    mut plan: Plan,
    chunk: SealedChunk,
    upload: &mut U,
) -> Result<<U::Finish as Finish>::Output, PutError<U::Rejection>> {
    let plaintext_bytes = chunk.plaintext_bytes;
    let validated = send::send(engine, &plan, &chunk).await?;
    drop(chunk);
    // Finish only now, so that while the vendors write, the caller's digests are computed together with those
    // of other requests (`s3/protocol/src/md5/`). A body that is rejected here is treated like one whose
    // finalize is rejected: its copies are deleted when their lease is closed.
    let finish = upload.finish(false).await.map_err(PutError::Rejected)?;
    let mut content = Content::Chunks {
        plaintext_bytes,
        first: 0,
        chunks: vec![validated],
    };
    finish_upload(engine, &mut plan, upload, finish, &mut content).await
}

/// Finalizes the body, with a limited number of retries if settings have changed.
async fn finish_upload<U: Upload>(
    engine: &Engine,
    plan: &mut Plan,
    upload: &mut U,
    mut finish: U::Finish,
    content: &mut Content,
) -> Result<<U::Finish as Finish>::Output, PutError<U::Rejection>> {
    for _ in 0..STALE_SETTINGS_RETRIES {
        plan.wrap_key(engine, upload.object_key())?;
        match finalize(engine, plan, &finish, content).await {
            Err(Error::StaleSettings) => {}
            other => return Ok(other?),
        }
        // The error does not say whether the class's, the bucket's or the user's settings changed.
        refresh_class(engine, plan).await?;
        finish = upload.finish(true).await.map_err(PutError::Rejected)?;
    }
    plan.wrap_key(engine, upload.object_key())?;
    Ok(finalize(engine, plan, &finish, content).await?)
}

/// Stores a body of several chunks, some of which are in flight while the next one fills.
async fn put_multi_chunk<U: Upload>(
    engine: &Engine,
    mut plan: Plan,
    mut chunker: Chunker,
    first: FirstChunk,
    upload: &mut U,
) -> Result<<U::Finish as Finish>::Output, PutError<U::Rejection>> {
    let FirstChunk::More(chunk, mut data) = first else {
        return Err(Error::UnexpectedResponse("the read of a body's first chunk").into());
    };
    let mut multi = MultiChunkUpload::new(engine, &plan);
    let mut full = Some(chunk);
    loop {
        if let Some(chunk) = full.take() {
            let memory = multi.start_and_continue(&mut plan, chunk).await?;
            let bytes = plan.next_chunk_bytes(plan.class.chunk_bytes, chunker.total());
            chunker.fill(engine.pool.take(Plan::capacity(bytes), memory.permit(&plan)));
            multi.filling = Some(memory);
            multi.timer = BodyTimer::of::<U>(bytes);
        }
        full = chunker.push(&mut data).map_err(Error::from)?;
        if full.is_some() {
            continue;
        }
        plan.check_length(chunker.total())?;
        multi.wait_until_ready(&mut plan, upload).await?;
        match multi.next_bytes(&mut plan, upload).await? {
            Some(more) => data = more,
            None => break,
        }
        multi.timer.received(&data, &plan.permit())?;
    }
    plan.check_final_length(chunker.total())?;
    if let Some(chunk) = chunker.finish().map_err(Error::from)? {
        multi.start(&plan, chunk, WaitFor::Earlier);
    }
    multi.wait_for_all().await?;
    let finish = upload.finish(false).await.map_err(PutError::Rejected)?;
    multi.commit_all_but(&mut plan, CHUNKS_PER_SLICE).await?;
    let mut content = multi.content(chunker.total());
    let output = finish_upload(engine, &mut plan, upload, finish, &mut content).await?;
    multi.abandon.finalized();
    Ok(output)
}

/// The memory that holds a chunk.
#[derive(Debug)]
enum Memory {
    /// The memory that the body was admitted with.
    Own,
    /// Additional memory that was borrowed while the budget had spare capacity.
    Borrowed(Arc<MemoryPermit>),
}

impl Memory {
    fn permit(&self, plan: &Plan) -> Option<Arc<MemoryPermit>> {
        Some(match self {
            Self::Own => plan.permit(),
            Self::Borrowed(permit) => Arc::clone(permit),
        })
    }
}

/// The index, memory and outcome of a chunk whose transfer has finished.
type FinishedChunk = (u32, Memory, Result<ValidatedChunk, Error>);

/// An upload of several chunks that is in progress.
struct MultiChunkUpload<'a> {
    engine: &'a Engine,
    in_flight: FuturesUnordered<BoxFuture<'a, FinishedChunk>>,
    /// Chunks that are stored but not committed, by index.
    stored: BTreeMap<u32, ValidatedChunk>,
    /// When the oldest of them was stored.
    oldest: Option<Instant>,
    committed: u32,
    own_memory_free: bool,
    filling: Option<Memory>,
    timer: BodyTimer,
    abandon: AbandonOnDrop,
}

impl<'a> MultiChunkUpload<'a> {
    fn new(engine: &'a Engine, plan: &Plan) -> Self {
        Self {
            engine,
            in_flight: FuturesUnordered::new(),
            stored: BTreeMap::new(),
            oldest: None,
            committed: 0,
            own_memory_free: false,
            filling: None,
            timer: BodyTimer::begin(0),
            abandon: AbandonOnDrop::new(&plan.session, plan.blob),
        }
    }

    /// Starts sending a chunk that is not the last, and returns the memory for the next one.
    async fn start_and_continue(&mut self, plan: &mut Plan, chunk: SealedChunk) -> Result<Memory, Error> {
        let mut memory = self.try_memory(plan, self.in_flight.len() + 1);
        // Vendors must not wait for a chunk that needs this one's memory, or delay memory that other uploads need.
        let may_wait = memory.is_some()
            && !self.engine.upload_memory.is_scarce()
            && !(chunk.index as usize + 1).is_multiple_of(CHUNKS_PER_SYNC);
        self.start(
            plan,
            chunk,
            if may_wait { WaitFor::Next } else { WaitFor::Earlier },
        );
        loop {
            if let Some(memory) = memory {
                return Ok(memory);
            }
            if let Some(finished) = self.in_flight.next().await {
                self.chunk_finished(finished)?;
            }
            self.commit_due_slice(plan).await?;
            memory = self.try_memory(plan, self.in_flight.len());
        }
    }

    fn start(&mut self, plan: &Plan, chunk: SealedChunk, wait_for: WaitFor) {
        let memory = self.filling.take().unwrap_or(Memory::Own);
        let engine = self.engine;
        let index = chunk.index;
        let mut plan = plan.clone();
        plan.sequence = (plan.request_id != 0).then_some(Sequence { index, wait_for });
        self.in_flight.push(Box::pin(async move {
            let stored = send::send(engine, &plan, &chunk).await;
            (index, memory, stored)
        }));
    }

    fn chunk_finished(&mut self, (index, memory, stored): FinishedChunk) -> Result<(), Error> {
        self.own_memory_free |= matches!(memory, Memory::Own);
        self.stored.insert(index, stored?);
        self.oldest.get_or_insert_with(Instant::now);
        Ok(())
    }

    /// Returns memory for one more chunk beside those `in_flight`: the body's own if it is free, or else borrowed.
    /// While chunks queue for slow vendors it would be held for long, so half of the budget then stays free for new
    /// uploads.
    fn try_memory(&mut self, plan: &Plan, in_flight: usize) -> Option<Memory> {
        if std::mem::take(&mut self.own_memory_free) {
            return Some(Memory::Own);
        }
        let budget = &self.engine.upload_memory;
        let bytes = plan.class.chunk_bytes + plan.parity_bytes;
        let borrowed = match self.engine.context.metrics.transfers_queued.get() > 0 {
            true if in_flight < CHUNKS_IN_FLIGHT => budget.try_borrow(bytes),
            false if in_flight < CHUNKS_IN_FLIGHT => budget.try_reserve(bytes),
            false if in_flight < CHUNKS_IN_FLIGHT + CHUNKS_PER_SYNC => budget.try_borrow(bytes),
            _ => None,
        };
        borrowed.map(|permit| Memory::Borrowed(Arc::new(permit)))
    }

    /// Waits for [`Upload::ready`] with the timer paused, while the chunks in flight keep running.
    async fn wait_until_ready<U: Upload>(
        &mut self,
        plan: &mut Plan,
        upload: &mut U,
    ) -> Result<(), PutError<U::Rejection>> {
        self.timer.pause();
        let mut ready = std::pin::pin!(upload.ready());
        loop {
            tokio::select! {
                biased;
                result = &mut ready => return result.map_err(PutError::Rejected),
                Some(finished) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    self.chunk_finished(finished)?;
                }
            }
            self.commit_due_slice(plan).await?;
        }
    }

    /// Waits for the body's next bytes, and meanwhile collects finished chunks and commits the slices that
    /// are due.
    async fn next_bytes<U: Upload>(
        &mut self,
        plan: &mut Plan,
        upload: &mut U,
    ) -> Result<Option<Bytes>, PutError<U::Rejection>> {
        let mut next = std::pin::pin!(next_after(self.timer.throttled_until, upload));
        // Time spent waiting for vendors does not count against the client.
        self.timer.resume();
        loop {
            let slice_due = self
                .oldest
                .map_or_else(|| Instant::now() + SLICE_AGE_MAX, |oldest| oldest + SLICE_AGE_MAX);
            tokio::select! {
                biased;
                // Poll this first, so that chunks are sent even if a fast body is always ready.
                Some(finished) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    self.chunk_finished(finished)?;
                }
                bytes = &mut next => {
                    self.timer.pause();
                    return bytes.map_err(PutError::Rejected);
                }
                () = tokio::time::sleep_until(self.timer.next_check()) => {
                    self.timer.check((&self.engine.upload_memory, &plan.permit()))?;
                    continue;
                }
                () = tokio::time::sleep_until(slice_due), if self.oldest.is_some() => {}
            }
            // Time spent waiting for the metadata service does not count against the client.
            self.timer.pause();
            self.commit_due_slice(plan).await?;
            self.timer.resume();
        }
    }

    async fn wait_for_all(&mut self) -> Result<(), Error> {
        while let Some(finished) = self.in_flight.next().await {
            self.chunk_finished(finished)?;
        }
        Ok(())
    }

    /// Commits a full slice, or a smaller one whose chunks have waited for a long time, because uncommitted
    /// chunks depend on their lease.
    async fn commit_due_slice(&mut self, plan: &mut Plan) -> Result<(), Error> {
        let old = self
            .oldest
            .is_some_and(|oldest| oldest.elapsed() >= SLICE_AGE_MAX);
        let ready = self.ready();
        if ready >= CHUNKS_PER_SLICE || (old && ready > 0) {
            self.commit(plan, ready.min(CHUNKS_PER_SLICE)).await?;
        } else if old {
            // An earlier chunk is still in flight, so check again later.
            self.oldest = Some(Instant::now());
        }
        Ok(())
    }

    async fn commit_all_but(&mut self, plan: &mut Plan, rest: usize) -> Result<(), Error> {
        while self.stored.len() > rest {
            let count = (self.stored.len() - rest).min(CHUNKS_PER_SLICE);
            self.commit(plan, count).await?;
        }
        Ok(())
    }

    /// Returns the number of consecutive stored chunks, starting at the first uncommitted one.
    fn ready(&self) -> usize {
        let gapless = |(at, index): &(u32, &u32)| **index == self.committed + at;
        (0..).zip(self.stored.keys()).take_while(gapless).count()
    }

    async fn commit(&mut self, plan: &mut Plan, count: usize) -> Result<(), Error> {
        let mut chunks = Vec::with_capacity(count);
        while chunks.len() < count {
            let Some((_, chunk)) = self.stored.pop_first() else {
                break;
            };
            chunks.push(chunk);
        }
        let committed = u32::try_from(chunks.len()).unwrap_or(u32::MAX);
        self.abandon.building();
        // The chunks in flight must keep running. One that is admitted to a link and then not sent blocks
        // that link for all uploads, and makes its vendor look stalled.
        let mut finished_chunks = Vec::new();
        let mut committing = Box::pin(commit_slice(self.engine, plan, self.committed, chunks));
        loop {
            tokio::select! {
                biased;
                result = &mut committing => {
                    result?;
                    break;
                }
                Some(finished) = self.in_flight.next() => finished_chunks.push(finished),
            }
        }
        self.committed += committed;
        self.oldest = (!self.stored.is_empty()).then(Instant::now);
        finished_chunks
            .into_iter()
            .try_for_each(|finished| self.chunk_finished(finished))
    }

    fn content(&mut self, plaintext_bytes: u64) -> Content {
        Content::Chunks {
            plaintext_bytes,
            first: self.committed,
            chunks: std::mem::take(&mut self.stored).into_values().collect(),
        }
    }
}

/// Limits the time that a client may take to fill a chunk. The timer runs only while the gateway waits for
/// the body.
#[derive(Debug)]
struct BodyTimer {
    remaining: Duration,
    since: Option<Instant>,
    /// The end of a pause for the account's rate limit, which does not count against the client.
    throttled_until: Option<Instant>,
    /// Set for a server-side copy, which may take any time.
    is_unlimited: bool,
}

/// The upload memory budget, and the body's permit in it.
type AdmittedMemory<'a> = (&'a Budget, &'a MemoryPermit);

impl BodyTimer {
    fn begin(bytes: u64) -> Self {
        Self {
            remaining: BODY_IDLE_TIMEOUT + Duration::from_secs(bytes / BODY_BYTES_PER_S_MIN),
            since: Some(Instant::now()),
            throttled_until: None,
            is_unlimited: false,
        }
    }

    /// Creates the timer for the next `bytes` of an upload of type `U`.
    fn of<U: Upload>(bytes: u64) -> Self {
        Self {
            is_unlimited: U::IS_SERVER_SIDE_COPY,
            ..Self::begin(bytes)
        }
    }

    /// Waits for `next`, and fails if the client is too slow.
    async fn watch<T>(
        &mut self,
        memory: AdmittedMemory<'_>,
        next: impl Future<Output = T>,
    ) -> Result<T, Error> {
        let mut next = std::pin::pin!(next);
        self.resume();
        loop {
            if let Ok(bytes) = tokio::time::timeout_at(self.next_check(), &mut next).await {
                self.pause();
                return Ok(bytes);
            }
            self.check(memory)?;
        }
    }

    /// Charges `data` to the account's rate limit. Fails if another tenant needs the body's memory.
    fn received(&mut self, data: &Bytes, permit: &MemoryPermit) -> Result<(), Error> {
        // The read path has charged the bytes of a copy.
        let throttle = tenant::current().throttle.filter(|_| !self.is_unlimited);
        self.throttled_until = throttle.and_then(|it| it.charge(data.len() as u64));
        check_share(permit)
    }

    /// Returns when [`BodyTimer::check`] is next due, unless bytes arrive first.
    fn next_check(&self) -> Instant {
        let now = Instant::now();
        if self.is_unlimited {
            return now + BODY_IDLE_TIMEOUT_UNDER_PRESSURE;
        }
        let idle_at = self.since.unwrap_or(now).min(now) + BODY_IDLE_TIMEOUT_UNDER_PRESSURE;
        let next_check = if now < idle_at {
            idle_at
        } else {
            now + PRESSURE_POLL_INTERVAL
        };
        next_check.min(self.deadline())
    }

    /// Fails if the body has missed its deadline, is preempted, or is idle while other uploads wait for its memory.
    fn check(&self, (memory, permit): AdmittedMemory<'_>) -> Result<(), Error> {
        check_share(permit)?;
        if self.is_unlimited {
            return Ok(());
        }
        let now = Instant::now();
        if now >= self.deadline() {
            return Err(Error::SlowBody);
        }
        let idle = self
            .since
            .is_some_and(|since| now >= since + BODY_IDLE_TIMEOUT_UNDER_PRESSURE);
        if idle && memory.must_yield(permit) {
            return Err(Error::SlowDown(
                "the client stopped sending the body while other uploads were waiting for memory",
            ));
        }
        Ok(())
    }

    fn deadline(&self) -> Instant {
        self.since.unwrap_or_else(Instant::now) + self.remaining.min(BODY_IDLE_TIMEOUT)
    }

    fn pause(&mut self) {
        if let Some(since) = self.since.take() {
            self.remaining = self.remaining.saturating_sub(since.elapsed());
        }
    }

    fn resume(&mut self) {
        self.since = self
            .since
            .or_else(|| Some(Instant::now()))
            .max(self.throttled_until);
    }
}

fn check_share(permit: &MemoryPermit) -> Result<(), Error> {
    if permit.is_preempted() {
        return Err(Error::SlowDown(
            "the caller exceeded its share of the upload memory while other tenants were waiting",
        ));
    }
    Ok(())
}
