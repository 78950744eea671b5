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
    let mut rule = plan.class.rule_for(shape).into_owned();
    rule.write_quorum = rule.copies;
    let encoded = EncodedChunk::new(engine, plan, chunk, shape).await?;
    if encoded.shape() != shape {
        return Err(Error::SlowDown(
            "the gateway has no memory for the parity of a converted chunk",
        ));
    }
    let plan = plan.with_rule(rule);
    let placed = place_chunk(engine, &plan, encoded.copy_plaintext_bytes(), 0).await?;
    ChunkSender::new(engine, &plan, &encoded, id)
        .run(placed, shape.is_some())
        .await
}

/// Fails if too few vendors are online for [`send_complete`] to store a chunk in `shape`.
///
/// # Errors
/// `NotStored` with the number of vendors.
pub async fn check_complete(engine: &Engine, plan: &Plan, shape: Option<StripeShape>) -> Result<(), Error> {
    let needed = plan.class.rule_for(shape).copies;
    let online = online_vendors(engine, plan, needed).await?;
    if online < needed {
        return Err(Error::NotStored(format!(
            "class {} needs {needed} vendors for each chunk, but only {online} that satisfy its placement rule are online",
            plan.class.name
        )));
    }
    Ok(())
}
