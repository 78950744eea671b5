//! Invariants of erasure coding: every copy fits its chunk's layout or is being deleted, and the conversion
//! queue lists exactly the chunks whose layout differs from that of their class.

use super::{CheckResult, Chunks, ensure};
use std::collections::BTreeSet;
use ullage_model::fat::rows::{ChunkLocation, ChunkRow, CopyState, Health, StripeShape};
use ullage_model::fat::{conversion, query};
use ullage_model::store::Read;

pub(super) fn check(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    // After a class change, the placement scan updates the queue.
    let is_current = query::placement_scan(rows)?.is_none();
    let mut unconverted = BTreeSet::new();
    for (&(blob, index), chunk) in chunks {
        check_layout(&chunk.row)?;
        ensure(chunk.salvage.is_empty() || chunk.health == Health::Lost, || {
            format!("chunk {index} of {blob} is not lost, but lists quarantined copies: {chunk:?}")
        })?;
        if chunk.unconverted {
            unconverted.insert((blob, index));
        }
        let is_needed = match chunk.health {
            Health::Released | Health::Unknown => false,
            _ if !is_current => chunk.unconverted,
            _ => query::class(rows, &chunk.class)?.is_some_and(|class| conversion::is_needed(&class, chunk)),
        };
        ensure(chunk.unconverted == is_needed, || {
            format!("chunk {index} of {blob} is wrongly marked as converted or as unconverted: {chunk:?}")
        })?;
    }
    let queued = conversion::queued(rows, None, usize::MAX)?.into_iter();
    let queued: BTreeSet<_> = queued
        .map(|ChunkLocation { blob, index }| (blob, index))
        .collect();
    ensure(queued == unconverted, || {
        format!("the conversion queue is {queued:?}, but the unconverted chunks are {unconverted:?}")
    })?;
    let counted = query::unconverted_count(rows)?;
    ensure(counted == queued.len() as u64, || {
        format!(
            "{} chunks are queued for conversion, but {counted} are counted",
            queued.len()
        )
    })
}

fn check_layout(chunk: &ChunkRow) -> CheckResult {
    if let Some(stripe) = &chunk.stripe {
        let shape = stripe.shape;
        let expected = StripeShape::new(
            chunk.plaintext_bytes,
            shape.data_shards.into(),
            shape.parity_shards.into(),
        );
        let covers_chunk = expected.is_some_and(|it| it.data_shards == shape.data_shards)
            && shape
                .stored_range(chunk.plaintext_bytes, shape.data_shards)
                .is_empty();
        ensure(
            covers_chunk && stripe.digests.len() == usize::from(shape.shards()),
            || format!("the stripe of {} is malformed: {stripe:?}", chunk.chunk),
        )?;
    }
    for copy in &chunk.copies {
        let fits = match copy.is_superseded() {
            true => copy.state == CopyState::Deleting && !chunk.has_id(chunk.contents(copy).chunk),
            false => chunk.accepts(&copy.kind) || copy.is_off_site(),
        };
        ensure(fits, || {
            format!("{copy:?} does not fit the layout of {}", chunk.chunk)
        })?;
    }
    Ok(())
}
