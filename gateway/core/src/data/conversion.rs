//! Converts chunks between whole copies and shards: see `ullage_model::fat::conversion`.
//!
//! The gateway that holds the claim on the queue goes through it page by page. It reads each chunk's
//! ciphertext, checks it against the chunk's digest, stores it in the layout of its class, and commits that
//! layout. No key is needed. A chunk that cannot be converted stays in the queue for the next pass, and the
//! reason is reported with the claim, so that it appears in the cluster's health.

use crate::cluster::paths::Direction;
use crate::cluster::session::Session;
use crate::data::chunker::SealedChunk;
use crate::data::engine::Engine;
use crate::data::get::salvage::read_offered_chunk;
use crate::data::get::sealed::read_sealed_chunk;
use crate::data::put::layout::parity_bytes;
use crate::data::put::plan::{Plan, run_bytes};
use crate::data::put::send::complete::{check_complete, send_complete};
use crate::data::put::validate::ValidatedChunk;
use crate::error::Error;
use crate::memory::MemoryPermit;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::command::SessionCommand;
use ullage_model::fat::conversion::{ConversionCommand, ConversionPage, QueuedChunk, Recode};
use ullage_model::fat::rows::{ChunkLocation, VendorState};
use ullage_model::fat::salvage;
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::limits::{CONVERSION_CLAIM_MS, LOCATE_PAGE_CHUNKS};
use ullage_model::rejection::Rejection;
use ullage_model::typed::{conversion_command, query};
use ullage_transport::rate_limiter::RateLimiter;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a page of which no chunk could be converted.
const FAILED_PAGE_DELAY: Duration = Duration::from_millis(100);
const CLAIM_INTERVAL: Duration = Duration::from_millis(CONVERSION_CLAIM_MS / 6);
const CHUNKS_IN_FLIGHT: usize = 4;
/// On slower links, a run would outlast the claim.
const RUN_BYTES_PER_S_MIN: u64 = 2 * 1024 * 1024;
/// No further run of a page is started after this long, so that a pause or a new limit takes effect soon.
const PAGE_TIME: Duration = Duration::from_secs(2);

/// Converts queued chunks until the future is dropped.
pub async fn run(engine: Arc<Engine>) {
    let mut converter = Converter {
        engine: &engine,
        after: None,
        attempts: None,
        claim: None,
        failure: String::new(),
        has_failed_in_pass: false,
        throttle: RateLimiter::default(),
    };
    loop {
        let delay = converter.step().await.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot read or claim the conversion queue");
            POLL_INTERVAL
        });
        sleep(delay).await;
    }
}

struct Converter<'a> {
    engine: &'a Engine,
    /// The last chunk that was attempted in this pass over the queue.
    after: Option<ChunkLocation>,
    /// Numbers the attempts, which makes their chunk IDs unique. It starts at random, so that another gateway is
    /// unlikely to choose an ID that the chunk still has, which would be rejected.
    attempts: Option<u32>,
    claim: Option<Claim>,
    /// The last failure. It is cleared by a pass without failures.
    failure: String,
    has_failed_in_pass: bool,
    throttle: RateLimiter,
}

/// This gateway's last request for the claim.
struct Claim {
    session: SessionId,
    at: Instant,
    is_granted: bool,
    has_reported_failure: bool,
}

impl Converter<'_> {
    /// Works on the next page of the queue, and returns how long to wait before the next step.
    async fn step(&mut self) -> Result<Duration, Error> {
        let session = self.engine.keeper.session();
        if session.view().unconverted == 0 || session.is_preview {
            self.failure.clear();
            return Ok(self.engine.keeper.next_tick(POLL_INTERVAL) - Instant::now());
        }
        if !self.has_claim(&session).await? {
            return Ok(POLL_INTERVAL);
        }
        let (after, limit) = (self.after, LOCATE_PAGE_CHUNKS);
        let page = session.read(query::Conversions { after, limit }).await?;
        let now = self.engine.context.clock.monotonic();
        self.throttle.set_rate(page.control.limit, Duration::ZERO, now);
        let throttled_for = self.throttle.delay();
        if page.control.paused {
            return Ok(POLL_INTERVAL);
        }
        if !throttled_for.is_zero() {
            return Ok(throttled_for.min(POLL_INTERVAL));
        }
        if page.chunks.is_empty() {
            self.after = None;
            if !std::mem::take(&mut self.has_failed_in_pass) {
                self.failure.clear();
            }
            return Ok(POLL_INTERVAL);
        }
        let has_converted = self.convert_page(&session, page).await;
        Ok(if has_converted {
            Duration::ZERO
        } else {
            FAILED_PAGE_DELAY
        })
    }

    async fn has_claim(&mut self, session: &Session) -> Result<bool, Error> {
        let has_failure = !self.failure.is_empty();
        if let Some(claim) = &self.claim
            && claim.session == session.id
            && claim.at.elapsed() < CLAIM_INTERVAL
            && claim.has_reported_failure == has_failure
        {
            return Ok(claim.is_granted);
        }
        let command = conversion_command::Claim {
            failure: self.failure.clone(),
        };
        let is_granted = session.execute(command).await?;
        self.claim = Some(Claim {
            session: session.id,
            at: Instant::now(),
            is_granted,
            has_reported_failure: has_failure,
        });
        Ok(is_granted)
    }

    /// Converts chunks from the front of `page`, and returns whether any succeeded.
    async fn convert_page(&mut self, session: &Arc<Session>, page: ConversionPage) -> bool {
        let (engine, started) = (self.engine, Instant::now());
        let attempts = self.attempts.get_or_insert_with(|| {
            let mut bytes = [0; 4];
            engine.context.random.fill(&mut bytes);
            u32::from_be_bytes(bytes)
        });
        // Disks gain from long runs, and links from chunks that overlap.
        let view = session.view();
        let is_fast_disk = |vendor: VendorId| {
            let rate = engine.context.flows.rate(vendor, Direction::Write);
            view.is_disk(vendor) && rate.is_none_or(|rate| rate >= RUN_BYTES_PER_S_MIN)
        };
        let mut rows = view.vendors.values().map(|info| &info.row);
        let is_on_disks = page.chunks.iter().all(|chunk| chunk.row.is_locally_readable())
            && rows.all(|row| {
                row.state != VendorState::Healthy
                    || row.characteristics.is_off_site()
                    || is_fast_disk(row.vendor)
            });
        let mut allowance = page.control.limit.map_or(u64::MAX, NonZeroU64::get);
        let mut chunks = page.chunks.into_iter();
        let runs = std::iter::from_fn(move || {
            let (mut run, mut bytes) = (VecDeque::new(), 0);
            while allowance > 0
                && let Some(chunk) = chunks.next()
            {
                bytes += chunk.row.plaintext_bytes;
                allowance = allowance.saturating_sub(chunk.row.plaintext_bytes);
                let class = view.classes.get(&chunk.class).filter(|_| is_on_disks);
                *attempts = attempts.wrapping_add(1);
                run.push_back((chunk, *attempts));
                if class.is_none_or(|class| bytes >= run_bytes(class)) {
                    break;
                }
            }
            (!run.is_empty() && started.elapsed() < PAGE_TIME).then_some(run)
        });
        let mut outcomes = stream::iter(runs)
            .map(|run| convert_run(engine, session, run))
            .buffer_unordered(if is_on_disks { 1 } else { CHUNKS_IN_FLIGHT })
            .flat_map(stream::iter);
        let (metrics, mut has_converted) = (&engine.context.metrics, false);
        while let Some((QueuedChunk { place, row, .. }, outcome)) = outcomes.next().await {
            let bytes = row.plaintext_bytes;
            self.after = self.after.max(Some(place));
            match outcome {
                Ok(()) => {
                    has_converted = true;
                    self.throttle.charge(bytes);
                    metrics.converted_bytes.inc_by(bytes);
                }
                Err(error) => {
                    metrics.conversions_failed.inc();
                    if self.failure.is_empty() {
                        tracing::warn!(blob = %place.blob, index = place.index, %error, "cannot convert a chunk; it keeps its layout and will be retried");
                    }
                    self.failure = error.to_string();
                    self.has_failed_in_pass = true;
                }
            }
        }
        has_converted
    }
}

/// Converts chunks, each with the number of its attempt. As many as the memory allows are first all read, then written, and then
/// committed, so that a disk neither seeks in between nor syncs each one.
async fn convert_run(
    engine: &Engine,
    session: &Arc<Session>,
    mut run: VecDeque<(QueuedChunk, u32)>,
) -> Vec<(QueuedChunk, Result<(), Error>)> {
    let view = session.view();
    let memory = |chunk: &QueuedChunk| {
        let (bytes, class) = (chunk.row.plaintext_bytes, view.classes.get(&chunk.class));
        // Decoding needs up to the chunk's size again, and has ended before the parity is computed.
        bytes
            + bytes.max(parity_bytes(
                class.and_then(|it| it.stripe_shape_at(view.format_level, bytes)),
            ))
    };
    let mut outcomes = Vec::new();
    while let Some(first) = run.pop_front() {
        let mut batch = vec![(engine.upload_memory.admit(memory(&first.0)).await, first)];
        while let Some(permit) = run
            .front()
            .and_then(|(next, _)| engine.upload_memory.try_borrow(memory(next)))
        {
            batch.extend(run.pop_front().map(|next| (Ok(permit), next)));
        }
        let (mut reads, mut writes, mut commits) = (Vec::new(), Vec::new(), Vec::new());
        for (permit, (chunk, attempt)) in batch {
            reads.push(async move { (read(engine, session, &chunk, permit).await, chunk, attempt) });
        }
        for (read, chunk, attempt) in join_all(reads).await {
            writes.push(async move { (store(engine, &chunk, read, attempt).await, chunk) });
        }
        for (stored, chunk) in join_all(writes).await {
            commits.push(async move {
                let outcome = commit(&chunk, stored).await;
                (chunk, outcome)
            });
        }
        outcomes.extend(join_all(commits).await);
    }
    outcomes
}

/// Reads a chunk, if its class can store it.
async fn read(
    engine: &Engine,
    session: &Arc<Session>,
    chunk: &QueuedChunk,
    permit: Result<MemoryPermit, Error>,
) -> Result<(Plan, SealedChunk), Error> {
    let (place, class, row) = (chunk.place, chunk.class.as_str(), &chunk.row);
    let offered = salvage::offered_layouts(row, &chunk.salvage);
    let rule = |session: &Session| session.view().classes.get(class).cloned();
    // The queue may already reflect a change of the class that this gateway has not seen yet.
    if rule(session)
        .is_none_or(|rule| rule.has_layout(session.view().format_level, row) && row.is_locally_readable())
    {
        engine.keeper.refresh().await?;
    }
    let rule = rule(session).ok_or_else(|| Rejection::NoSuchClass(class.to_owned()))?;
    let shape = rule.stripe_shape_at(session.view().format_level, row.plaintext_bytes);
    let plan = Plan::for_conversion(Arc::clone(session), rule, (place, row.plaintext_bytes), permit?);
    check_complete(engine, &plan, row.plaintext_bytes, shape).await?;
    let sealed = SealedChunk {
        index: place.index,
        plaintext_bytes: row.plaintext_bytes,
        stored: if offered.is_empty() {
            read_sealed_chunk(engine, session, row).await?
        } else {
            read_offered_chunk(engine, session, row, &offered).await?
        },
    };
    Ok((plan, sealed))
}

async fn store(
    engine: &Engine,
    chunk: &QueuedChunk,
    read: Result<(Plan, SealedChunk), Error>,
    attempt: u32,
) -> Result<(Plan, ValidatedChunk), Error> {
    let (plan, sealed) = read?;
    let (row, session) = (&chunk.row, &plan.session);
    let shape = plan
        .class
        .stripe_shape_at(session.view().format_level, row.plaintext_bytes);
    let id = salvage::converted_id(&row.digest, shape, attempt);
    let stored = send_complete(engine, &plan, &sealed, shape, id).await?;
    Ok((plan, stored))
}

async fn commit(chunk: &QueuedChunk, stored: Result<(Plan, ValidatedChunk), Error>) -> Result<(), Error> {
    let (plan, stored) = stored?;
    let command = ConversionCommand::Recode(Recode {
        place: chunk.place,
        from: chunk.row.chunk,
        class: (plan.class.name.clone(), plan.class.settings_version),
        chunk: stored.row().clone(),
        note: stored.note().clone(),
    });
    plan.session
        .submit(SessionCommand::Conversion(Box::new(command)))
        .await?;
    stored.committed();
    Ok(())
}
