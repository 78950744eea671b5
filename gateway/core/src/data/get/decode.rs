//! Degraded reads: computes frames of a data shard from the same frames of `k` other shards, and authenticates
//! them like frames that were read directly.
//!
//! A decoded frame that fails authentication shows that one of its sources is wrong, but not which one. No
//! vendor is blamed for it. The sources are fetched again in full and compared with their digests, which proves
//! who is wrong, and the frames are decoded from those very bytes. A vendor therefore cannot fail a read by
//! responding correctly only when it is checked.

use super::fetch::ReadBlock;
use super::gather::{Gather, Source, SourceCheck};
use super::shards::DataShard;
use super::verify::{FrameDecryptor, FrameSpan, Plaintext};
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::error::ReadError;
use crate::limits::{PRESSURE_POLL_INTERVAL, READ_BLOCK_BYTES};
use crate::memory::{MemoryPermit, PooledBuffer};
use std::sync::Arc;
use ullage_model::fat::rows::StripeShape;
use ullage_model::limits::FRAME_BYTES;
use ullage_model::units::stored_bytes;
use ullage_protocol::erasure;
use ullage_protocol::frames::STORED_FRAME;

/// The number of frames that are decoded at a time when no memory can be borrowed.
const SHORT_ROUND_FRAMES: u64 = READ_BLOCK_BYTES.short / FRAME_BYTES;

/// Verified plaintext that was decoded.
pub(super) struct Decoded {
    /// The index of its first frame within the chunk.
    pub(super) first: u64,
    pub(super) plain: PooledBuffer,
}

/// Decodes the frames of `span`, which are all in `shard`. If memory is short, it decodes only the first few.
pub(super) async fn decode_frames(
    engine: &Engine,
    session: &Session,
    block: &ReadBlock,
    shard: DataShard,
    mut span: FrameSpan,
) -> Result<Decoded, ReadError> {
    let memory;
    (memory, span.count) = reserve_round(engine, shard.shape, span.count).await;
    let capacity = usize::try_from(span.plaintext_bytes()).unwrap_or(usize::MAX);
    let mut plain = engine.pool.take(capacity, Some(Arc::new(memory)));
    let first = span.first - shard.frames().start;
    let mut gather = Gather {
        engine,
        session,
        row: &block.row,
        frames: first..first + span.count,
        without: Some(shard.number),
        check: SourceCheck::Deferred,
        priority: &|| block.priority(),
        request_id: block.request_id,
    };
    loop {
        let sources = gather.run().await?;
        let mut decryptor = FrameDecryptor::after(&block.key, span, plain.bytes.len() as u64 / FRAME_BYTES);
        let skipped = plain.bytes.len() as u64 / FRAME_BYTES * STORED_FRAME as u64;
        let range = skipped..stored_bytes(span.plaintext_bytes());
        match open_decoded(engine, shard, &sources, range, &mut decryptor, &mut plain.bytes) {
            Ok(()) => {
                for source in &sources {
                    gather.credit_deferred(source, stored_bytes(span.plaintext_bytes()));
                }
                let first = span.first;
                return Ok(Decoded { first, plain });
            }
            Err(ReadError::Verify(_)) if gather.check == SourceCheck::Deferred => {
                gather.check = SourceCheck::Digest;
            }
            Err(error) => {
                return Err(ReadError::Undecodable {
                    shard: shard.number,
                    cause: Box::new(error),
                });
            }
        }
    }
}

/// Returns the memory that [`read_stripe`] needs for its sources.
pub(super) fn stripe_memory_bytes(shape: StripeShape) -> u64 {
    u64::from(shape.data_shards) * u64::from(shape.shard_frames) * STORED_FRAME as u64
}

/// Reads a block that covers a whole chunk from `k` whole shards, into the empty buffer `plain`. This
/// transfers no more than a healthy read, whereas decoding shard by shard fetches the other shards repeatedly.
/// After an error, `plain` holds the frames that were verified before it.
pub(super) async fn read_stripe(
    engine: &Engine,
    session: &Session,
    block: &ReadBlock,
    shape: StripeShape,
    plain: &mut impl Plaintext,
) -> Result<(), ReadError> {
    let gather = Gather {
        engine,
        session,
        row: &block.row,
        frames: 0..shape.shard_frames.into(),
        without: None,
        check: SourceCheck::Deferred,
        priority: &|| block.priority(),
        request_id: block.request_id,
    };
    engine.hedge_budget.earn();
    let sources = gather.run().await?;
    let mut decryptor = FrameDecryptor::new(&block.key, block.span);
    let mut longest_decoded = 0;
    for number in 0..shape.data_shards {
        let length = stored_bytes(shape.shard_plaintext_bytes(block.row.plaintext_bytes, number));
        match sources.iter().find(|source| source.shard == number) {
            Some(source) => {
                decryptor.push(&source.stored.bytes, plain)?;
                gather.credit_deferred(source, length);
            }
            None => {
                longest_decoded = length.max(longest_decoded);
                open_decoded(
                    engine,
                    DataShard { shape, number },
                    &sources,
                    0..length,
                    &mut decryptor,
                    plain,
                )?;
            }
        }
    }
    for parity in sources.iter().filter(|source| source.shard >= shape.data_shards) {
        gather.credit_deferred(parity, longest_decoded);
    }
    Ok(())
}

/// Reserves memory for the sources and the result of up to `frames` frames, and returns how many it covers.
/// Reads that hold read memory must not wait for more of it, so the last resort is a separate small budget.
async fn reserve_round(engine: &Engine, shape: StripeShape, frames: u64) -> (MemoryPermit, u64) {
    let frame_bytes = (u64::from(shape.data_shards) + 1) * STORED_FRAME as u64;
    if let Some(memory) = engine.read_memory.try_borrow(frames * frame_bytes) {
        return (memory, frames);
    }
    let frames = frames.min(SHORT_ROUND_FRAMES);
    if let Some(memory) = engine.read_memory.try_reserve(frames * frame_bytes) {
        return (memory, frames);
    }
    loop {
        // Its holders wait only for vendors, and those waits have timeouts.
        match engine.decode_memory.admit(frames * frame_bytes).await {
            Ok(memory) => return (memory, frames),
            Err(_) => tokio::time::sleep(PRESSURE_POLL_INTERVAL).await,
        }
    }
}

/// Decodes `shard` at the offsets `range` of the sources, and appends the verified plaintext to `plain`. It
/// works frame by frame, so that each frame is decrypted while it is in the processor's cache.
fn open_decoded(
    engine: &Engine,
    shard: DataShard,
    sources: &[Source<'_>],
    range: std::ops::Range<u64>,
    decryptor: &mut FrameDecryptor<'_>,
    plain: &mut impl Plaintext,
) -> Result<(), ReadError> {
    let metrics = &engine.context.metrics;
    // Both are at most the length of a chunk.
    let [start, end] = [range.start, range.end].map(|offset| usize::try_from(offset).unwrap_or(usize::MAX));
    let mut frame = vec![0; STORED_FRAME];
    for offset in (start..end).step_by(STORED_FRAME) {
        let inputs: Vec<(u8, &[u8])> = sources
            .iter()
            .map(|source| {
                (
                    source.shard,
                    source.stored.bytes.get(offset..).unwrap_or_default(),
                )
            })
            .collect();
        frame.truncate(end - offset);
        erasure::reconstruct(shard.shape, &inputs, shard.number, &mut frame)?;
        let before = plain.verified_bytes();
        decryptor
            .push(&frame, plain)
            .inspect_err(|_| metrics.decode_mismatches.inc())?;
        metrics.decoded_bytes.inc_by(plain.verified_bytes() - before);
    }
    Ok(())
}
