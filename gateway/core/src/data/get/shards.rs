//! Where the frames of an erasure-coded chunk are stored, and which of its shards are worth reading.
//!
//! Decoding one shard reads `k` others, so a read decodes only if the shard's own vendor is unavailable or
//! far slower than they are. The path table remembers failures, so a long read does not wait for the same
//! offline vendor again with every block.

use crate::cluster::flow::Load;
use crate::cluster::paths::{AvoidReason, Direction};
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use std::ops::Range;
use std::time::Duration;
use ullage_model::fat::rows::{ChunkRow, CopyRow, StripeShape};
use ullage_model::traffic::TrafficState;
use ullage_model::units::frames;

/// How much time decoding must save before it replaces a slow vendor that is still making progress.
const DECODING_GAIN_MIN: Duration = Duration::from_millis(200);

/// A data shard of a stripe.
#[derive(Clone, Copy, Debug)]
pub(super) struct DataShard {
    pub(super) shape: StripeShape,
    pub(super) number: u8,
}

impl DataShard {
    /// Returns the shard that holds `frame` of the chunk, or `None` if the chunk is stored as whole copies.
    pub(super) fn holding(row: &ChunkRow, frame: u64) -> Option<Self> {
        let shape = row.shape()?;
        let number = u8::try_from(frame.checked_div(shape.shard_frames.into())?).ok()?;
        Some(Self { shape, number })
    }

    /// Returns the frames of the chunk that the shard covers. The chunk may end before the last of them.
    pub(super) fn frames(self) -> Range<u64> {
        let length = u64::from(self.shape.shard_frames);
        let first = u64::from(self.number) * length;
        first..first + length
    }
}

/// How promising a copy is as a source, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    Ready,
    /// Its vendor works, but is slow or near its traffic limit.
    Slow,
    /// It is not expected to be readable, and is tried only as a last resort.
    Doubtful,
}

/// A copy of a shard, or a whole copy, that could be read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub(super) copy: &'a CopyRow,
    /// The shard's number; 0 for a whole copy.
    pub(super) shard: u8,
    pub(super) standing: Standing,
}

/// Returns the copies in the chunk's present layout, best first. Among equals, data shards come before parity
/// shards, because they need no decoding.
pub(super) fn ranked<'a>(engine: &Engine, session: &Session, row: &'a ChunkRow) -> Vec<Candidate<'a>> {
    let copies = || row.local_copies().filter(|copy| !copy.is_superseded());
    let view = session.view();
    let states: Vec<_> = copies()
        .map(|copy| (copy.vendor, view.state(copy.vendor)))
        .collect();
    let context = &engine.context;
    let ranking = context
        .paths
        .rank(&states, Direction::Read, context.clock.monotonic());
    let candidate = |copy: &'a CopyRow| {
        let avoided = ranking.avoided.iter().find(|(vendor, ..)| *vendor == copy.vendor);
        let standing = match avoided.map(|(.., reason)| reason) {
            _ if !copy.state.is_readable() => Standing::Doubtful,
            None => Standing::Ready,
            Some(
                AvoidReason::Outlier
                | AvoidReason::TooSlow
                | AvoidReason::TrafficLimit(TrafficState::NearLimit),
            ) => Standing::Slow,
            Some(_) => Standing::Doubtful,
        };
        Candidate {
            copy,
            shard: copy.shard().unwrap_or(0),
            standing,
        }
    };
    let mut candidates: Vec<_> = copies().map(candidate).collect();
    candidates.sort_by_key(|candidate| (candidate.standing, candidate.shard));
    candidates
}

/// Whether `bytes` of `shard` should be decoded without requesting the shard itself first.
pub(super) fn prefers_decoding(
    engine: &Engine,
    ranked: &[Candidate<'_>],
    shard: DataShard,
    bytes: u64,
) -> bool {
    let own = ranked.iter().find(|candidate| candidate.shard == shard.number);
    let sources = || decoding_load(engine, ranked, shard, bytes);
    match own.map(|own| (own.standing, own.copy.vendor)) {
        None => true,
        Some((Standing::Ready, _)) => false,
        Some((Standing::Slow, vendor)) => sources().is_some_and(|sources| {
            let own = engine.context.flows.expected(vendor, Direction::Read, bytes);
            2 * sources.expected(bytes) + DECODING_GAIN_MIN < own
        }),
        Some((Standing::Doubtful, _)) => sources().is_some(),
    }
}

/// Whether a read of the whole chunk would decode at least one shard.
pub(super) fn is_degraded(engine: &Engine, session: &Session, row: &ChunkRow) -> bool {
    row.shape().is_some_and(|shape| {
        let ranked = ranked(engine, session, row);
        (0..shape.data_shards).any(|number| {
            let bytes = shape.shard_plaintext_bytes(row.plaintext_bytes, number);
            prefers_decoding(engine, &ranked, DataShard { shape, number }, bytes)
        })
    })
}

/// Returns the load of the slowest link that decoding `bytes` of `shard` would use, or `None` if fewer than
/// `k` other shards are expected to be readable.
pub(super) fn decoding_load(
    engine: &Engine,
    ranked: &[Candidate<'_>],
    shard: DataShard,
    bytes: u64,
) -> Option<Load> {
    let mut seen = vec![shard.number];
    let mut loads = Vec::new();
    for candidate in ranked.iter().filter(|it| it.standing < Standing::Doubtful) {
        if !seen.contains(&candidate.shard) {
            seen.push(candidate.shard);
            loads.push(engine.context.flows.load(candidate.copy.vendor, Direction::Read));
        }
    }
    let used = loads.get(..usize::from(shard.shape.data_shards))?;
    used.iter()
        .copied()
        .max_by_key(|load| load.stalled_for + load.expected(bytes))
}

/// Returns the last data shard if it ends before `frame` of a shard. From there on it counts as zeros, so it
/// is a source that needs no vendor.
pub(super) fn padding_at(row: &ChunkRow, frame: u64) -> Option<u8> {
    let shape = row.shape()?;
    let last = shape.data_shards.checked_sub(1)?;
    (frames(shape.shard_plaintext_bytes(row.plaintext_bytes, last)) <= frame).then_some(last)
}
