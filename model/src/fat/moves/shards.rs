//! Chooses the shard of an erasure-coded chunk that is repaired or moved next.
//!
//! Missing shards come first, then those on vendors that no longer suit the class, and then those that exceed a
//! limit or leave a zone uncovered. A shard that can be read is copied. Any other is rebuilt, which reads as
//! many bytes as the whole chunk has.

use super::{
    Need, Obstacle, Placing, Sources, SpreadGoal, Vendors, counted_site, counted_sites, repair_targets,
};
use crate::fat::placement;
use crate::fat::rows::{ClassRow, CopyRow, MoveReason, StoredChunk, StripeShape};
use crate::fat::trust::Limits;
use crate::ids::{ChunkId, VendorId};

/// Returns the next step for a stripe that has no surplus copies and does not satisfy `rule`. `sources` are the
/// copies that can be read now.
pub(super) fn next_step(
    vendors: &Vendors,
    rule: &ClassRow,
    chunk: &StoredChunk,
    shape: StripeShape,
    mut sources: Sources,
    reason: MoveReason,
    goal: SpreadGoal,
) -> Result<Need, Obstacle> {
    let mut seen: Vec<ChunkId> = Vec::new();
    let mut distinct = sources.clone();
    distinct.retain(|(copy, _)| {
        let is_new = !seen.contains(&copy.chunk);
        seen.push(copy.chunk);
        is_new
    });
    let can_rebuild = distinct.len() >= chunk.row.needed();
    let mut obstacle = None;
    for (shard, without) in candidates(vendors, rule, chunk, shape) {
        let contents = chunk.row.contents_of(Some(shard));
        let is_readable = seen.contains(&contents.chunk);
        let placing = Placing {
            plaintext_bytes: contents.plaintext_bytes,
            without,
            goal,
        };
        let found = match is_readable || can_rebuild {
            true => repair_targets(vendors, rule, chunk, placing),
            false => Err(Obstacle::TooFewShards),
        };
        match found {
            Ok(targets) if is_readable => {
                sources.retain(|(copy, _)| copy.chunk == contents.chunk);
                return Ok(Need::Copy {
                    sources,
                    targets,
                    reason,
                    shard: Some(shard),
                });
            }
            Ok(targets) => {
                return Ok(Need::Rebuild {
                    shard,
                    sources: distinct,
                    targets,
                });
            }
            Err(found) => obstacle = obstacle.or(Some(found)),
        }
    }
    Err(obstacle.unwrap_or(Obstacle::NoVendor))
}

/// Returns the shards that need a new copy, most urgent first, each with the vendor whose copy still counts
/// towards the class but would be replaced.
fn candidates(
    vendors: &Vendors,
    rule: &ClassRow,
    chunk: &StoredChunk,
    shape: StripeShape,
) -> Vec<(u8, Option<VendorId>)> {
    let copies = &chunk.row.copies;
    let counts = |copy: &CopyRow| counted_site(vendors, rule, copy).is_some();
    let has = |shard: u8, keep: &dyn Fn(&CopyRow) -> bool| {
        copies
            .iter()
            .any(|copy| copy.shard() == Some(shard) && keep(copy))
    };
    let mut lacking: Vec<u8> = (0..shape.shards())
        .filter(|shard| !has(*shard, &counts))
        .collect();
    if !lacking.is_empty() {
        lacking.sort_by_key(|shard| has(*shard, &|copy| copy.state.is_readable()));
        return lacking.into_iter().map(|shard| (shard, None)).collect();
    }
    let (limits, zones) = (Limits::of(rule), placement::required_zones(rule));
    let well_placed = |without| limits.useful_copies(&counted_sites(vendors, rule, chunk, without), zones);
    let now = well_placed(None);
    let misplaced = copies
        .iter()
        .filter(|copy| counts(copy) && well_placed(Some(copy.vendor)) == now);
    misplaced
        .filter_map(|copy| Some((copy.shard()?, Some(copy.vendor))))
        .collect()
}
