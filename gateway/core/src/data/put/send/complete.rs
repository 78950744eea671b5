//! Sends a chunk for a conversion. Its old copies are deleted afterwards, so a write quorum is not enough.

use super::ChunkSender;
use crate::data::chunker::SealedChunk;
use crate::data::engine::Engine;
use crate::data::put::choose::{online_vendors, place_chunk};
use crate::data::put::layout::EncodedChunk;
use crate::data::put::plan::Plan;
use crate::data::put::validate::ValidatedChunk;
use crate::error::Error;
use ullage_model::fat::rows::StripeShape;
use ullage_model::ids::ChunkId;

/// Stores `chunk` under `id` in exactly `shape`, with all copies or shards.
///
/// # Errors
/// As [`super::send`], and also if too few vendors are online.
pub async fn send_complete(
    engine: &Engine,
    plan: &Plan,
    chunk: &SealedChunk,
    shape: Option<StripeShape>,
    id: ChunkId,
) -> Result<ValidatedChunk, Error> {
    let encoded = EncodedChunk::new(engine, plan, chunk, shape).await?;
    if encoded.shape() != shape {
        return Err(Error::SlowDown(
            "the gateway has no memory for the parity of a converted chunk",
        ));
    }
    let plan = complete(plan, shape);
    let placed = place_chunk(engine, &plan, encoded.copy_plaintext_bytes(), 0).await?;
    ChunkSender::new(engine, &plan, &encoded, id)
        .run(placed, shape.is_some())
        .await
}

/// Fails if [`send_complete`] lacks the vendors or the space for a chunk of `bytes` in `shape`. A conversion checks this first,
/// because each of its attempts would otherwise read the chunk again, perhaps from a friend.
///
/// # Errors
/// `NotStored` with the number of vendors, or as [`place_chunk`].
pub async fn check_complete(
    engine: &Engine,
    plan: &Plan,
    bytes: u64,
    shape: Option<StripeShape>,
) -> Result<(), Error> {
    let needed = plan.class.rule_for(shape).copies;
    let online = online_vendors(engine, plan, needed).await?;
    if online < needed {
        return Err(Error::NotStored(format!(
            "class {} needs {needed} vendors for each chunk, but only {online} that satisfy its placement rule are online",
            plan.class.name
        )));
    }
    let copy_bytes = shape.map_or(bytes, |shape| shape.shard_plaintext_bytes(bytes, 0));
    // Dropping the placements returns their space.
    place_chunk(engine, &complete(plan, shape), copy_bytes, 0)
        .await
        .map(drop)
}

fn complete(plan: &Plan, shape: Option<StripeShape>) -> Plan {
    let mut rule = plan.class.rule_for(shape).into_owned();
    rule.write_quorum = rule.copies;
    plan.with_rule(rule)
}
