//! Chooses whether a chunk is stored as whole copies or as shards, and computes the shards.
//!
//! A chunk normally gets the layout of its class. While too few vendors are online for that layout's write
//! quorum, or too few remain to complete it, it gets fewer data shards and the same number of parity shards,
//! down to whole copies. It then takes more space but survives as many losses, and the conversion worker gives
//! it the right layout later.

use super::choose::online_vendors;
use super::plan::Plan;
use super::snapshot::Snapshot;
use super::{machines, zones};
use crate::data::chunker::SealedChunk;
use crate::data::engine::Engine;
use crate::error::Error;
use crate::memory::PooledBuffer;
use crate::spare_cores;
use bytes::Bytes;
use std::sync::Arc;
use ullage_model::fat::placement;
use ullage_model::fat::rows::{ChunkRow, ClassRow, ErasureCode, Stripe, StripeShape, VendorState};
use ullage_model::fat::trust::Limits;
use ullage_model::ids::{ChunkId, Digest};
use ullage_model::limits::FRAME_BYTES;
use ullage_protocol::erasure;

/// A chunk with everything that its vendors are sent.
#[derive(Debug)]
pub(super) struct EncodedChunk {
    plaintext_bytes: u64,
    digest: Digest,
    stored: Bytes,
    stripe: Option<Box<Stripe>>,
    shards: Vec<Bytes>,
}

impl EncodedChunk {
    /// Computes the shards of `shape`, if any. If their parity needs more memory than the plan has reserved and
    /// none is free, the chunk is stored as whole copies instead.
    pub(super) async fn new(
        engine: &Engine,
        plan: &Plan,
        chunk: &SealedChunk,
        shape: Option<StripeShape>,
    ) -> Result<Self, Error> {
        let parity = shape.and_then(|shape| {
            let unreserved = parity_bytes(Some(shape)).saturating_sub(plan.parity_bytes);
            let memory = Arc::new(engine.upload_memory.try_reserve(unreserved)?);
            let total = shape.stored_range(chunk.plaintext_bytes, 0).len() * usize::from(shape.parity_shards);
            Some((shape, engine.pool.take_dirty(total, Some(memory))))
        });
        let chunk = chunk.clone();
        match spare_cores::should_take(chunk.stored.len()) {
            true => spare_cores::start(move || Self::encode(chunk, parity)).await,
            false => Self::encode(chunk, parity),
        }
    }

    fn encode(chunk: SealedChunk, parity: Option<(StripeShape, PooledBuffer)>) -> Result<Self, Error> {
        let (mut stripe, mut shards) = (None, Vec::new());
        if let Some((shape, buffer)) = parity {
            shards = cut_shards(&chunk, shape, buffer)?;
            stripe = Some(Box::new(Stripe {
                code: ErasureCode::CauchyGf256,
                shape,
                digests: shards.iter().map(|shard| Digest::of(shard)).collect(),
            }));
        }
        Ok(Self {
            plaintext_bytes: chunk.plaintext_bytes,
            digest: chunk.digest(),
            stored: chunk.stored,
            stripe,
            shards,
        })
    }

    pub(super) fn shape(&self) -> Option<StripeShape> {
        self.stripe.as_ref().map(|stripe| stripe.shape)
    }

    /// Returns the chunk's row under `id`, without any copies yet.
    pub(super) fn row(&self, id: ChunkId) -> ChunkRow {
        ChunkRow {
            chunk: id,
            plaintext_bytes: self.plaintext_bytes,
            digest: self.digest,
            copies: Vec::new(),
            stripe: self.stripe.clone(),
        }
    }

    /// Returns the stored bytes of a shard, or of the whole chunk for `None`.
    pub(super) fn stored(&self, shard: Option<u8>) -> &Bytes {
        shard.map_or(&self.stored, |shard| &self.shards[usize::from(shard)])
    }

    /// Returns the length of the longest copy, as vendors see it.
    pub(super) fn copy_plaintext_bytes(&self) -> u64 {
        let whole = self.plaintext_bytes;
        self.shape()
            .map_or(whole, |shape| shape.shard_plaintext_bytes(whole, 0))
    }
}

/// Returns all shards of `chunk`. The data shards share its buffer, and the parity overwrites `buffer`.
fn cut_shards(
    chunk: &SealedChunk,
    shape: StripeShape,
    mut buffer: PooledBuffer,
) -> Result<Vec<Bytes>, Error> {
    let data_shard = |shard| {
        chunk
            .stored
            .slice(shape.stored_range(chunk.plaintext_bytes, shard))
    };
    let mut shards: Vec<Bytes> = (0..shape.data_shards).map(data_shard).collect();
    let length = shape.stored_range(chunk.plaintext_bytes, 0).len();
    let total = length * usize::from(shape.parity_shards);
    buffer.bytes.resize(total, 0);
    let data: Vec<&[u8]> = shards.iter().map(|shard| &shard[..]).collect();
    let mut parity: Vec<&mut [u8]> = buffer.bytes.chunks_mut(length).collect();
    erasure::encode(shape, &data, &mut parity)
        .map_err(|error| Error::NotStored(format!("cannot compute parity: {error}")))?;
    let parity = Bytes::from_owner(buffer);
    shards.extend((0..total).step_by(length).map(|at| parity.slice(at..at + length)));
    Ok(shards)
}

/// Returns the memory that the parity of a chunk needs.
pub(crate) fn parity_bytes(shape: Option<StripeShape>) -> u64 {
    shape.map_or(0, |shape| {
        u64::from(shape.parity_shards) * u64::from(shape.shard_frames) * FRAME_BYTES
    })
}

/// Returns the layout in which a chunk of `plaintext_bytes` can be written now, on at most `vendors_max` vendors.
pub(super) async fn available_shape(
    engine: &Engine,
    plan: &Plan,
    plaintext_bytes: u64,
    vendors_max: u32,
) -> Result<Option<StripeShape>, Error> {
    let (class, level) = (&plan.class, plan.session.view().format_level);
    let Some(wanted) = class.stripe_shape_at(level, plaintext_bytes) else {
        return Ok(None);
    };
    let rule = class.rule_for(Some(wanted));
    let online = online_vendors(engine, plan, rule.copies).await?;
    let is_writable = online >= rule.copies
        || (online >= rule.write_quorum && may_lack_shards(&Snapshot::take(engine, plan), &rule));
    if is_writable && vendors_max >= rule.copies {
        return Ok(Some(wanted));
    }
    let parity = class.parity_shards();
    Ok(StripeShape::at_level(
        level,
        plaintext_bytes,
        online.min(vendors_max).saturating_sub(parity),
        parity,
    ))
}

/// Returns whether a stripe under `rule` may be written without the shards of the vendors that are offline.
fn may_lack_shards(snapshot: &Snapshot, rule: &ClassRow) -> bool {
    can_be_completed(snapshot, rule)
        && zones::may_be_safe(snapshot, rule)
        && machines::may_be_safe(snapshot, rule)
}

/// Returns whether the vendors that are online, or only recently offline, could hold all shards under `rule`.
/// Otherwise a stripe that is written without some shards would survive fewer losses indefinitely.
fn can_be_completed(snapshot: &Snapshot, rule: &ClassRow) -> bool {
    let view = &snapshot.view;
    // An online vendor that the leader left out of the lease takes no data, for example because it is drained.
    let may_take_data = |vendor| snapshot.leased.contains(&vendor) || snapshot.seems_offline(vendor);
    let suitable = view.vendors.values().map(|info| &info.row).filter(|row| {
        matches!(row.state, VendorState::Healthy | VendorState::Stale)
            && may_take_data(row.vendor)
            && placement::is_suitable(rule, row)
    });
    Limits::of(rule).capacity(&[], &view.sites(suitable.map(|row| &row.vendor))) >= rule.copies as usize
}
