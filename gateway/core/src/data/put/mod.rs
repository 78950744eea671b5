//! The write path. Its steps are: plan the write, choose vendors, send the chunks, validate the receipts, and
//! finalize. A chunk cannot be committed unless all of its receipts have been verified, because only
//! [`validate`] creates a `ValidatedChunk`.
//!
//! The body is encrypted and split into chunks as it streams in (`intake.rs`), and each full chunk is sent
//! while the next one fills. A small body is stored inline in the FAT. A long body commits its chunks in
//! slices as it progresses, because uncommitted chunks depend on their lease.
//!
//! Nothing is visible until the single command in [`finalize`]. If the request ends earlier, [`abandon`]
//! cleans up.

pub mod abandon;
mod chain;
pub mod choose;
pub mod finalize;
mod grace;
mod intake;
pub(crate) mod layout;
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

use crate::data::chunker::SealedChunk;
use crate::data::engine::Engine;
use crate::error::Error;
use crate::kek::ObjectKey;
use crate::limits::{CHUNKS_IN_FLIGHT, SLICE_AGE_MAX, STALE_SETTINGS_RETRIES};
use crate::memory::MemoryPermit;
use abandon::AbandonOnDrop;
use bytes::Bytes;
use finalize::{Content, Finish, commit_slice, finalize, refresh_class};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use intake::{Intake, Step};
use plan::{Plan, PutRequest};
use std::collections::BTreeMap;
use std::future::Future;
use tokio::time::Instant;
use ullage_model::limits::CHUNKS_PER_SLICE;
use ullage_model::rejection::Rejection;
use ullage_protocol::sequence::WaitFor;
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
    let (plan, chunker) = Plan::new(engine, request, U::Finish::MAY_INLINE).await?;
    let mut intake = Intake::new(engine, &plan, chunker);
    loop {
        match intake.advance(upload).await? {
            Step::Filling => plan.check_length(intake.total())?,
            Step::Ended(chunk) => return Box::pin(put_small(engine, plan, chunk, upload)).await,
            Step::Full(first) => return Box::pin(put_multi_chunk(engine, plan, intake, first, upload)).await,
        }
    }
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
    mut intake: Intake<'_>,
    first: SealedChunk,
    upload: &mut U,
) -> Result<<U::Finish as Finish>::Output, PutError<U::Rejection>> {
    let mut multi = MultiChunkUpload::new(engine, &plan);
    let mut step = Step::Full(first);
    let last = loop {
        match step {
            Step::Filling => plan.check_length(intake.total())?,
            Step::Full(chunk) => {
                let borrowed = multi.start_and_continue(&mut plan, chunk).await?;
                intake.begin_chunk(&plan, borrowed);
            }
            Step::Ended(last) => break last,
        }
        step = multi.send_during(&mut plan, intake.advance(upload)).await??;
    };
    plan.check_final_length(intake.total())?;
    if let Some(chunk) = last {
        multi.start(&plan, chunk, WaitFor::Earlier);
    }
    multi.wait_for_all().await?;
    let finish = upload.finish(false).await.map_err(PutError::Rejected)?;
    multi.commit_all_but(&mut plan, CHUNKS_PER_SLICE).await?;
    let mut content = multi.content(intake.total());
    let output = finish_upload(engine, &mut plan, upload, finish, &mut content).await?;
    multi.abandon.finalized();
    Ok(output)
}

/// The index and outcome of a chunk whose transfer has finished.
type FinishedChunk = (u32, Result<ValidatedChunk, Error>);

/// An upload of several chunks that is in progress.
struct MultiChunkUpload<'a> {
    engine: &'a Engine,
    in_flight: FuturesUnordered<BoxFuture<'a, FinishedChunk>>,
    /// Chunks that are stored but not committed, by index.
    stored: BTreeMap<u32, ValidatedChunk>,
    /// When the oldest of them was stored.
    oldest: Option<Instant>,
    committed: u32,
    /// One permit of [`Engine::pipelined_memory`] for each chunk in flight that the upload does not wait for.
    pipelined: Vec<MemoryPermit>,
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
            pipelined: Vec::new(),
            abandon: AbandonOnDrop::new(&plan.session, plan.blob),
        }
    }

    /// Starts sending a chunk that is not the last. Returns borrowed memory for the next one, or `None` once this
    /// chunk's memory is free again.
    async fn start_and_continue(
        &mut self,
        plan: &mut Plan,
        chunk: SealedChunk,
    ) -> Result<Option<MemoryPermit>, Error> {
        if let Some(memory) = self.try_borrow(plan, self.in_flight.len() + 1) {
            // Vendors must not delay memory that other uploads need.
            let may_wait = !self.engine.upload_memory.is_scarce()
                && !(chunk.index + 1).is_multiple_of(plan.chunks_per_run());
            let wait_for = if may_wait { WaitFor::Next } else { WaitFor::Earlier };
            self.start(plan, chunk, wait_for);
            return Ok(Some(memory));
        }
        // Vendors must not wait for a chunk that needs this one's memory.
        self.start(plan, chunk, WaitFor::Earlier);
        while let Some(finished) = self.in_flight.next().await {
            self.chunk_finished(finished)?;
            self.commit_due_slice(plan).await?;
            if !self.in_flight.is_empty()
                && let Some(memory) = self.try_borrow(plan, self.in_flight.len())
            {
                return Ok(Some(memory));
            }
        }
        Ok(None)
    }

    fn start(&mut self, plan: &Plan, chunk: SealedChunk, wait_for: WaitFor) {
        let engine = self.engine;
        let index = chunk.index;
        let mut plan = plan.clone();
        (plan.index, plan.wait_for) = (index, (plan.request_id != 0).then_some(wait_for));
        self.in_flight.push(Box::pin(async move {
            (index, send::send(engine, &plan, &chunk).await)
        }));
    }

    fn chunk_finished(&mut self, (index, stored): FinishedChunk) -> Result<(), Error> {
        self.pipelined.pop();
        self.stored.insert(index, stored?);
        self.oldest.get_or_insert_with(Instant::now);
        Ok(())
    }

    /// Borrows memory for one more chunk beside those `in_flight`. While chunks queue for slow vendors it would be held
    /// for long, so half of the budget then stays free for new uploads.
    fn try_borrow(&mut self, plan: &Plan, in_flight: usize) -> Option<MemoryPermit> {
        let budget = &self.engine.upload_memory;
        let bytes = plan.class.chunk_bytes + plan.parity_bytes;
        let pipelined = self.engine.pipelined_memory.try_reserve(bytes)?;
        let memory = match self.engine.context.metrics.transfers_queued.get() > 0 {
            true if in_flight < CHUNKS_IN_FLIGHT => budget.try_borrow(bytes),
            false if in_flight < CHUNKS_IN_FLIGHT => budget.try_reserve(bytes),
            false if in_flight < 2 * CHUNKS_IN_FLIGHT.max(plan.chunks_per_run() as usize) => {
                budget.try_borrow(bytes)
            }
            _ => None,
        }?;
        self.pipelined.push(pipelined);
        Some(memory)
    }

    /// Waits for `work`, and meanwhile collects finished chunks and commits the slices that are due.
    async fn send_during<T>(&mut self, plan: &mut Plan, work: impl Future<Output = T>) -> Result<T, Error> {
        let mut work = std::pin::pin!(work);
        loop {
            let slice_due = self.oldest.unwrap_or_else(Instant::now) + SLICE_AGE_MAX;
            tokio::select! {
                biased;
                // Poll this first, so that chunks are sent even if a fast body is always ready.
                Some(finished) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    self.chunk_finished(finished)?;
                }
                output = &mut work => return Ok(output),
                () = tokio::time::sleep_until(slice_due), if self.oldest.is_some() => {}
            }
            self.commit_due_slice(plan).await?;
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
