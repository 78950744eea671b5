//! Fetches the same frames from as many distinct shards as a chunk needs, without decrypting them. For a
//! replicated chunk, that is one whole copy.
//!
//! One worker runs for each shard that is needed. It claims the best shard that no other worker has, and moves
//! on to the next one if its vendor fails. A source that stalls or falls behind is replaced rather than hedged,
//! so there are never more than `k` buffers; it stays available in case its replacement is no better. Workers
//! never wait for each other, so a worker that holds capacity on one link cannot block another link.

use super::attempt::CHECK_INTERVAL;
use super::hedge::{self, Pace};
use super::shards::{self, Candidate, Standing};
use super::transfer::{CopyRead, FrameSink, ReadTransfer, has_stalled, record_read_failure};
use crate::cluster::flow::Permit;
use crate::cluster::paths::Direction;
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::error::{ReadError, ReadFault, VerifyError};
use crate::memory::PooledBuffer;
use bytes::Bytes;
use parking_lot::Mutex;
use std::ops::Range;
use tokio::time::timeout;
use ullage_model::fat::rows::{ChunkRow, Contents, CopyRow};
use ullage_model::ids::{Digest, VendorId};
use ullage_model::limits::FRAME_BYTES;
use ullage_model::units::{frames, stored_bytes};
use ullage_protocol::frames::STORED_FRAME;

/// How the sources are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SourceCheck {
    /// Only the wanted frames are fetched. The caller authenticates what it computes from them.
    Deferred,
    /// Each source is fetched in full and compared with its digest, and only the wanted frames are kept. A
    /// source that differs is reported as damaged and replaced.
    Digest,
}

/// A request for the same frames of several shards.
pub(super) struct Gather<'a> {
    pub(super) engine: &'a Engine,
    pub(super) session: &'a Session,
    pub(super) row: &'a ChunkRow,
    /// Counted from the start of each shard.
    pub(super) frames: Range<u64>,
    /// A shard that must not be used.
    pub(super) without: Option<u8>,
    pub(super) check: SourceCheck,
    /// Returns the current priority in the links' queues; lower values are admitted first.
    pub(super) priority: &'a (dyn Fn() -> u64 + Sync),
    /// For tracing only.
    pub(super) request_id: u64,
}

/// The wanted frames of one shard, as far as the shard reaches.
pub(super) struct Source<'a> {
    /// `None` for padding.
    copy: Option<&'a CopyRow>,
    pub(super) shard: u8,
    pub(super) stored: PooledBuffer,
}

/// The state that the workers share.
struct Claims<'a> {
    /// The copies that no worker is reading and that have not failed, best first.
    spares: Vec<Candidate<'a>>,
    /// The shards that are being read, are complete, or must not be used.
    claimed: Vec<u8>,
    /// The vendors that were replaced for being slow. That happens at most once to each.
    replaced: Vec<VendorId>,
    last_failure: Option<ReadError>,
}

/// Why a worker stopped reading a source.
enum Interruption {
    Failed(ReadFault),
    Replaced,
}

impl<'a> Gather<'a> {
    /// Returns [`ChunkRow::needed`] sources, or the reason why there are not enough.
    pub(super) async fn run(&self) -> Result<Vec<Source<'a>>, ReadError> {
        let padding = shards::padding_at(self.row, self.frames.start);
        let claims = Mutex::new(Claims {
            spares: shards::ranked(self.engine, self.session, self.row),
            claimed: self.without.into_iter().chain(padding).collect(),
            replaced: Vec::new(),
            last_failure: None,
        });
        let workers = (usize::from(padding.is_some())..self.row.needed()).map(|_| self.read_any(&claims));
        let mut sources = futures::future::try_join_all(workers).await?;
        sources.extend(padding.map(|shard| Source {
            copy: None,
            shard,
            stored: self.engine.pool.take(0, None),
        }));
        Ok(sources)
    }

    /// Credits the vendor of `source` with up to `bytes`, from which the caller has computed authentic frames. A source that
    /// was compared with its digest has been credited already.
    pub(super) fn credit_deferred(&self, source: &Source<'_>, bytes: u64) {
        if let (Some(copy), SourceCheck::Deferred) = (source.copy, self.check) {
            self.credit(copy, bytes.min(source.stored.bytes.len() as u64));
        }
    }

    fn credit(&self, copy: &CopyRow, bytes: u64) {
        if !self.session.is_preview {
            let transfers = &self.engine.context.transfers;
            transfers.read(self.session.id, copy.vendor, &copy.device_class, bytes);
        }
    }

    async fn read_any(&self, claims: &Mutex<Claims<'a>>) -> Result<Source<'a>, ReadError> {
        let mut candidate = claims.lock().claim(self.row)?;
        loop {
            let interruption = match self.read(candidate, claims).await {
                Ok(stored) => {
                    let Candidate { copy, shard, .. } = candidate;
                    if self.check == SourceCheck::Digest {
                        self.credit(copy, stored_bytes(self.row.contents(copy).plaintext_bytes));
                    }
                    return Ok(Source {
                        copy: Some(copy),
                        shard,
                        stored,
                    });
                }
                Err(interruption) => interruption,
            };
            let mut claims = claims.lock();
            claims.release(candidate, interruption);
            candidate = claims.claim(self.row)?;
        }
    }

    async fn read(
        &self,
        candidate: Candidate<'a>,
        claims: &Mutex<Claims<'a>>,
    ) -> Result<PooledBuffer, Interruption> {
        let (engine, copy) = (self.engine, candidate.copy);
        let receiver = SourceReceiver::new(&self.row.contents(copy), &self.frames, self.check);
        let bytes = receiver.expected_bytes();
        let should_replace = |pace: &Pace| self.should_replace(candidate, pace, bytes, &claims.lock());
        let permit = self.admit(copy, bytes, &should_replace).await?;
        let failed = |fault: ReadFault| {
            record_read_failure(engine, self.session, self.row, copy, &fault);
            Interruption::Failed(fault)
        };
        let mut buffer = engine.pool.take(receiver.kept.len(), None);
        let read = CopyRead {
            row: self.row,
            copy,
            frames: receiver.requested.clone(),
            request_id: self.request_id,
        };
        let mut transfer =
            ReadTransfer::start(engine, self.session, &read, receiver, permit).map_err(failed)?;
        loop {
            let receiving = std::future::poll_fn(|cx| transfer.poll(cx, &mut buffer.bytes));
            if let Ok(outcome) = timeout(CHECK_INTERVAL, receiving).await {
                outcome.map_err(failed)?;
                transfer.succeeded();
                return Ok(buffer);
            }
            if transfer.is_complete() {
                transfer.succeeded();
                return Ok(buffer);
            }
            let now = engine.context.clock.monotonic();
            if transfer.has_timed_out(now) {
                transfer.record_timeout(now);
                return Err(failed(ReadFault::Unresponsive));
            }
            if should_replace(&transfer.pace(now)) {
                transfer.cancel();
                return Err(Interruption::Replaced);
            }
        }
    }

    /// Waits for capacity on the link to `copy`. If the vendor is frozen, its requests in flight record that.
    async fn admit(
        &self,
        copy: &CopyRow,
        bytes: u64,
        should_replace: &(impl Fn(&Pace) -> bool + Sync),
    ) -> Result<Permit, Interruption> {
        let context = &self.engine.context;
        let since = context.clock.monotonic();
        let mut admission = context
            .flows
            .enqueue(copy.vendor, Direction::Read, bytes, (self.priority)());
        loop {
            if let Ok(permit) = timeout(CHECK_INTERVAL, &mut admission).await {
                return Ok(permit);
            }
            let load = context.flows.load(copy.vendor, Direction::Read);
            let waited = context.clock.monotonic().since(since);
            if has_stalled(&context.paths, copy.vendor, &load, waited) {
                return Err(Interruption::Failed(ReadFault::Unresponsive));
            }
            if should_replace(&Pace::queued(&load)) {
                return Err(Interruption::Replaced);
            }
            admission.set_priority((self.priority)());
        }
    }

    /// Whether to replace `current` with a spare, by the rules and at the cost of a hedge.
    fn should_replace(&self, current: Candidate<'_>, pace: &Pace, bytes: u64, claims: &Claims<'_>) -> bool {
        let is_usable = |spare: &&Candidate<'_>| {
            spare.standing <= current.standing.max(Standing::Slow)
                && (spare.shard == current.shard || !claims.claimed.contains(&spare.shard))
        };
        let context = &self.engine.context;
        let replaces = !claims.replaced.contains(&current.copy.vendor)
            && claims.spares.iter().find(is_usable).is_some_and(|spare| {
                let load = context.flows.load(spare.copy.vendor, Direction::Read);
                hedge::reason(pace, &load, bytes).is_some_and(|it| self.engine.hedge_budget.try_spend(it))
            });
        if replaces {
            context.metrics.hedges.inc();
        }
        replaces
    }
}

impl<'a> Claims<'a> {
    fn claim(&mut self, row: &ChunkRow) -> Result<Candidate<'a>, ReadError> {
        let is_free = |spare: &Candidate<'_>| !self.claimed.contains(&spare.shard);
        let Some(at) = self.spares.iter().position(is_free) else {
            return Err(ReadError::TooFewSources {
                needed: row.needed(),
                last_failure: self.last_failure.clone().map(Box::new),
            });
        };
        let candidate = self.spares.remove(at);
        self.claimed.push(candidate.shard);
        Ok(candidate)
    }

    fn release(&mut self, candidate: Candidate<'a>, interruption: Interruption) {
        self.claimed.retain(|&shard| shard != candidate.shard);
        let vendor = candidate.copy.vendor;
        match interruption {
            Interruption::Failed(fault) => self.last_failure = Some(ReadError::CopyFailed { vendor, fault }),
            Interruption::Replaced => {
                self.replaced.push(vendor);
                let standing = candidate.standing.max(Standing::Slow);
                let at = self.spares.partition_point(|spare| spare.standing <= standing);
                self.spares.insert(
                    at,
                    Candidate {
                        standing,
                        ..candidate
                    },
                );
            }
        }
    }
}

/// Receives the stored bytes of one source, keeps the wanted ones, and checks the digest if required.
struct SourceReceiver {
    /// The frames of the source that are requested.
    requested: Range<u64>,
    /// The plaintext size of those frames.
    plaintext_bytes: u64,
    /// The wanted bytes, as offsets in the response.
    kept: Range<usize>,
    received: usize,
    digest: Option<(Box<blake3::Hasher>, Digest)>,
}

impl SourceReceiver {
    fn new(contents: &Contents, wanted: &Range<u64>, check: SourceCheck) -> Self {
        let length = frames(contents.plaintext_bytes);
        let requested = match check {
            SourceCheck::Deferred => wanted.start..wanted.end.min(length),
            SourceCheck::Digest => 0..length,
        };
        let plaintext_before = |frame: u64| {
            let end = (frame * FRAME_BYTES).min(contents.plaintext_bytes);
            end.saturating_sub(requested.start * FRAME_BYTES)
        };
        // The offsets are at most the length of a chunk.
        let offset =
            |frame: u64| usize::try_from(stored_bytes(plaintext_before(frame))).unwrap_or(usize::MAX);
        Self {
            plaintext_bytes: plaintext_before(requested.end),
            kept: offset(wanted.start)..offset(wanted.end),
            received: 0,
            digest: (check == SourceCheck::Digest).then(|| (Box::default(), contents.digest)),
            requested,
        }
    }

    fn expected_bytes(&self) -> u64 {
        stored_bytes(self.plaintext_bytes)
    }
}

impl FrameSink for SourceReceiver {
    type Output = Vec<u8>;
    const AUTHENTICATES: bool = false;

    fn push(&mut self, stored: Bytes, out: &mut Vec<u8>) -> Result<(), VerifyError> {
        let start = self.received;
        if (start + stored.len()) as u64 > self.expected_bytes() {
            return Err(VerifyError::TooLong);
        }
        let within = |offset: usize| offset.saturating_sub(start).min(stored.len());
        out.extend_from_slice(&stored[within(self.kept.start)..within(self.kept.end)]);
        let is_last = (start + stored.len()) as u64 == self.expected_bytes();
        if let Some((hasher, digest)) = &mut self.digest {
            hasher.update(&stored);
            if is_last && hasher.finalize() != digest.0 {
                return Err(VerifyError::Digest);
            }
        }
        self.received += stored.len();
        Ok(())
    }

    fn frames_done(&self) -> u64 {
        if self.is_complete() {
            frames(self.plaintext_bytes)
        } else {
            (self.received / STORED_FRAME) as u64
        }
    }

    fn is_complete(&self) -> bool {
        self.received as u64 == self.expected_bytes()
    }

    fn position(&self, _out: &Vec<u8>) -> u64 {
        (self.frames_done() * FRAME_BYTES).min(self.plaintext_bytes)
    }
}
