//! Chooses the copy that a block is read from, and sizes blocks and read-ahead to suit the links.
//!
//! Copies are ordered by the scores of their paths. The preferred copy is used unless another one would
//! deliver the block clearly sooner. On a fast network backlogs are short, so near copies get the reads; on
//! slow links the backlogs decide, so every uplink is used. Unless links are the limit, a chunk is one block and
//! consecutive chunks prefer the same vendor, whose disk then reads them sequentially.

use super::fetch::ReadBlock;
use crate::cluster::flow::{Flows, Load, bytes_in};
use crate::cluster::paths::{AvoidReason, Direction};
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::limits::READ_BLOCK_BYTES;
use std::time::Duration;
use ullage_model::fat::rows::{ChunkRow, CopyKind, CopyRow, CopyState, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::limits::FRAME_BYTES;

/// Scores within this many points of the best count as equal, and the load is shared among those vendors. A
/// vendor that is half as fast as the best loses about this many points. For smaller differences, it is worth
/// more to read from the vendor that has the bytes cached from an earlier read.
const SCORE_TOLERANCE: u16 = 100;

/// A link with at least this many bytes per second counts as fast. A long block then takes an eighth of a
/// second.
const FAST_RATE: u64 = 8 * READ_BLOCK_BYTES.long;
/// From this rate on, a near link is not the limit. It is above 100 Mbit/s, and below a disk that seeks for every long block.
const WHOLE_CHUNK_RATE: u64 = 2 * FAST_RATE;
/// The same for a vendor in this process. A slower device would seem stalled while it loads a chunk.
const LOCAL_WHOLE_CHUNK_RATE: u64 = 2 * READ_BLOCK_BYTES.long;
/// This many consecutive bytes of a blob prefer the same vendor, unless its chunks are split.
const SAME_VENDOR_BYTES: u64 = 8 * READ_BLOCK_BYTES.whole;
/// How much later than the soonest copy a preferred copy may deliver: on a slow link, and on a fast one.
const PREFERENCE: Preference = Preference {
    slow: Duration::from_millis(50),
    fast: Duration::from_millis(200),
};
struct Preference {
    slow: Duration,
    fast: Duration,
}
/// Shorter round trips need no additional read-ahead, and on a busy machine they mostly measure scheduling.
const LONG_ROUND_TRIP: Duration = Duration::from_millis(10);
/// Read-ahead in bandwidth-delay products. The measured rate lags while TCP and the read-ahead itself still
/// grow.
const READ_AHEAD_PRODUCTS: u32 = 8;

/// The links to the copies of one chunk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Links {
    best_rate: Option<u64>,
    /// The sum of the long links' bandwidth-delay products, times [`READ_AHEAD_PRODUCTS`].
    products: u64,
    /// A probe has measured a short round trip.
    has_near: bool,
    carry_whole_chunks: bool,
}

impl Links {
    pub(super) fn of(engine: &Engine, row: &ChunkRow) -> Self {
        let mut links = Self::default();
        for copy in row.local_copies() {
            let load = engine.context.flows.load(copy.vendor, Direction::Read);
            links.best_rate = links.best_rate.max(load.rate);
            if engine.context.agents.is_local(copy.vendor) {
                links.carry_whole_chunks |= load.rate.is_none_or(|rate| rate >= LOCAL_WHOLE_CHUNK_RATE);
            } else if load.round_trip < LONG_ROUND_TRIP {
                links.has_near |= !load.round_trip.is_zero();
                links.carry_whole_chunks |= load.rate >= Some(WHOLE_CHUNK_RATE);
            } else {
                let product = bytes_in(load.round_trip * READ_AHEAD_PRODUCTS, load.rate.unwrap_or(0));
                links.products = links.products.saturating_add(product);
            }
        }
        links
    }

    /// Whether a link was measured and none is fast.
    pub(super) fn are_slow(self) -> bool {
        !self.carry_whole_chunks && self.best_rate.is_some_and(|rate| rate < FAST_RATE)
    }

    /// Whether a link was measured and none can carry whole chunks.
    pub(super) fn are_the_limit(self) -> bool {
        !self.carry_whole_chunks && self.best_rate.is_some()
    }

    /// Whether one short block would quickly show how to read the rest.
    pub(super) fn are_worth_measuring(self) -> bool {
        !self.carry_whole_chunks && self.has_near && self.best_rate.is_none()
    }

    /// Blocks are short unless a link is known to be fast, so that slow links finish at about the same
    /// time.
    pub(super) fn block_bytes(self) -> u64 {
        if self.carry_whole_chunks {
            READ_BLOCK_BYTES.whole
        } else if is_fast(self.best_rate) {
            READ_BLOCK_BYTES.long
        } else {
            READ_BLOCK_BYTES.short
        }
    }

    /// The read-ahead that keeps these links busy.
    pub(super) fn read_ahead(self) -> u64 {
        self.products
    }
}

fn is_fast(rate: Option<u64>) -> bool {
    rate.is_some_and(|rate| rate >= FAST_RATE)
}

/// Returns the copies of `kind` that the next request may use, in order of preference, including those at slow vendors.
/// A vendor that has failed recently or is offline is returned only if nothing else is left, and a copy that
/// is damaged or about to be deleted only after that.
///
/// Among equally good paths, those with the fewest hops come first. Of these, every gateway prefers the same one
/// for the same bytes, so that they are read from disk once and cached by one vendor.
/// A healthy vendor in the gateway's own process comes before all others.
pub(super) fn candidates<'a>(
    engine: &Engine,
    session: &Session,
    block: &'a ReadBlock,
    kind: &CopyKind,
    tried: &[&CopyRow],
) -> Vec<&'a CopyRow> {
    let copies = block.row.copies.iter();
    let untried = copies.filter(|copy| copy.kind == *kind && !tried.contains(copy));
    let mut copies: Vec<&CopyRow> = untried.collect();
    if copies.iter().any(|copy| copy.state == CopyState::Good) {
        copies.retain(|copy| copy.state == CopyState::Good);
    }
    if copies.len() < 2 {
        return copies;
    }
    let view = session.view();
    let states: Vec<(VendorId, VendorState)> = copies
        .iter()
        .map(|copy| (copy.vendor, view.state(copy.vendor)))
        .collect();
    let context = &engine.context;
    let mut ranking = context
        .paths
        .rank(&states, Direction::Read, context.clock.monotonic());
    let best = ranking.chosen.first().map_or(0, |&(_, score)| score);
    let equally_good = ranking
        .chosen
        .partition_point(|&(_, score)| score + SCORE_TOLERANCE >= best);
    ranking.chosen[..equally_good].sort_by_cached_key(|&(vendor, _)| rendezvous_hash(block, vendor));
    context
        .paths
        .sort_by_hops(&mut ranking.chosen[..equally_good], |&(vendor, _)| vendor);
    let mut vendors: Vec<VendorId> = ranking.chosen.iter().map(|&(vendor, _)| vendor).collect();
    vendors.sort_by_key(|vendor| !context.agents.is_local(*vendor));
    for (vendor, _, reason) in &ranking.avoided {
        if matches!(reason, AvoidReason::Outlier | AvoidReason::TooSlow) {
            vendors.push(*vendor);
        }
    }
    if vendors.is_empty() {
        vendors.extend(ranking.avoided.first().map(|&(vendor, ..)| vendor));
    }
    let copy_at = |vendor: VendorId| copies.iter().copied().find(|copy| copy.vendor == vendor);
    vendors.into_iter().filter_map(copy_at).collect()
}

/// Returns the first of `candidates` that would deliver `bytes` about as soon as any other. A request that is
/// already `queued_at` a vendor stays there on the same condition. It is compared by that vendor's whole
/// backlog, including the requests queued behind it, so that requests move until the backlogs take equally
/// long.
pub(super) fn soonest<'a>(
    flows: &Flows,
    candidates: &[&'a CopyRow],
    bytes: u64,
    queued_at: Option<VendorId>,
) -> Option<&'a CopyRow> {
    if candidates.len() < 2 {
        return candidates.first().copied();
    }
    let load_of = |copy: &&CopyRow| flows.load(copy.vendor, Direction::Read);
    let loads: Vec<Load> = candidates.iter().map(load_of).collect();
    let current = candidates.iter().position(|copy| Some(copy.vendor) == queued_at);
    // An unmeasured link is assumed to be as fast as the best one; otherwise it would never be measured.
    let assumed = loads
        .iter()
        .filter_map(|load| load.rate)
        .max()
        .unwrap_or(FAST_RATE);
    let finish = |at: usize| {
        let rate = loads[at].rate.or(Some(assumed));
        let load = Load { rate, ..loads[at] };
        load.stalled_for + load.expected(if current == Some(at) { 0 } else { bytes })
    };
    let best = (0..loads.len()).map(finish).min()?;
    let is_good = |at: &usize| {
        let Preference { slow, fast } = PREFERENCE;
        finish(*at) <= best + if is_fast(loads[*at].rate) { fast } else { slow }
    };
    let chosen = current.into_iter().chain(0..loads.len()).find(is_good)?;
    Some(candidates[chosen])
}

/// Returns the sort key of `vendor` among equally good vendors (rendezvous hashing). The order is
/// pseudo-random, differs for the next run of the blob, and is the same whenever these bytes are read.
fn rendezvous_hash(block: &ReadBlock, vendor: VendorId) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    let run_bytes = if block.is_split {
        READ_BLOCK_BYTES.long
    } else {
        SAME_VENDOR_BYTES
    };
    let run = (block.chunk_start_frame() + block.span.first) * FRAME_BYTES / run_bytes;
    hasher.update(&block.key.blob().to_bytes());
    for part in [run, vendor.0] {
        hasher.update(&part.to_be_bytes());
    }
    *hasher.finalize().as_bytes()
}
