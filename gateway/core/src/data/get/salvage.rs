//! Reads a lost chunk from the quarantined copies that vendors have offered: see `ullage_model::fat::salvage`.
//!
//! The digests of those copies are only their vendors' claims, so a wrong shard is noticed only when the joined
//! chunk does not match its digest. Each attempt therefore draws its sources at random. The chunk stays in the
//! conversion queue until an attempt has drawn only correct ones.

use super::sealed::{join, read_sealed_chunk};
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::error::{Error, ReadError, SalvageError};
use bytes::Bytes;
use std::collections::BTreeMap;
use ullage_model::fat::rows::{ChunkRow, CopyKind, CopyRow, CopyState, SalvageSource};
use ullage_model::fat::salvage::OfferedLayout;
use ullage_model::ids::Digest;

/// The attempts with each layout in one pass over the conversion queue.
const ATTEMPTS: usize = 3;

/// Like [`read_sealed_chunk`], but reads from `layouts` instead of the copies in `row`.
///
/// # Errors
/// `ChunkUnreadable` if no attempt gave the chunk's digest.
pub async fn read_offered_chunk(
    engine: &Engine,
    session: &Session,
    row: &ChunkRow,
    layouts: &[OfferedLayout],
) -> Result<Bytes, Error> {
    let mut failure = SalvageError::TooFewOffers;
    for layout in std::iter::repeat_n(layouts, ATTEMPTS).flatten() {
        match read_layout(engine, session, row, layout).await {
            Ok(sealed) if Digest::of(&sealed) == row.digest => return Ok(sealed),
            Ok(_) => failure = SalvageError::Digest,
            Err(reason) => failure = reason,
        }
    }
    Err(Error::ChunkUnreadable {
        chunk: row.chunk,
        reason: Box::new(ReadError::NotSalvaged(failure)),
    })
}

/// Returns the unverified chunk that a random choice of the layout's sources gives.
async fn read_layout(
    engine: &Engine,
    session: &Session,
    row: &ChunkRow,
    layout: &OfferedLayout,
) -> Result<Bytes, SalvageError> {
    let mut sources = layout.sources.clone();
    // Vendors are drawn instead of shards, so that a liar gains nothing by offering many.
    let (random, mut ranks) = (|| engine.context.random.number(), BTreeMap::new());
    sources.sort_by_cached_key(|(_, source)| (*ranks.entry(source.vendor).or_insert_with(random), random()));
    let mut shards = BTreeMap::new();
    let mut failure = SalvageError::TooFewOffers;
    for (shard, source) in sources {
        if shards.contains_key(&shard) {
            continue;
        }
        let whole = row.plaintext_bytes;
        let plaintext_bytes = layout
            .shape
            .map_or(whole, |shape| shape.shard_plaintext_bytes(whole, shard));
        let stored = match read_sealed_chunk(engine, session, &row_of(source, plaintext_bytes)).await {
            Ok(stored) => stored,
            Err(error) => {
                failure = SalvageError::Read(error);
                continue;
            }
        };
        let Some(shape) = layout.shape else {
            return Ok(stored);
        };
        shards.insert(shard, stored);
        if shards.len() == layout.needed() {
            let inputs: Vec<(u8, &[u8])> = shards
                .iter()
                .map(|(shard, stored)| (*shard, &stored[..]))
                .collect();
            return join(engine, row, shape, &inputs).map_err(SalvageError::Erasure);
        }
    }
    Err(failure)
}

/// Describes `source` as its vendor sees it: as the only copy of a chunk of its own.
fn row_of(source: SalvageSource, plaintext_bytes: u64) -> ChunkRow {
    ChunkRow {
        chunk: source.copy.chunk,
        plaintext_bytes,
        digest: source.digest,
        copies: vec![CopyRow {
            vendor: source.vendor,
            lease: source.copy.lease,
            device_class: source.device_class,
            pieces: 1,
            score: 0,
            state: CopyState::Good,
            kind: CopyKind::Whole,
        }],
        stripe: None,
    }
}
