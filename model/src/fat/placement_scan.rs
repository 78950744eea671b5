//! The placement scan, which evaluates every chunk against its class. A scan starts when the format level
//! reaches the one that introduced repair, and whenever a class changes.
//!
//! The chunk table is too large for one command, so each step processes a bounded number of chunks in key
//! order and stores its position in a `PlacementScanRow`. If a class changes during a scan, the chunks that
//! were already processed are out of date. The scan then runs to the end and starts over.
//!
//! Chunks stored before format level 3 do not record their class. The scan infers one from their copies.

use crate::fat::chunks;
use crate::fat::cluster::STANDARD;
use crate::fat::copies::check_level;
use crate::fat::rows::{ChunkLocation, ChunkRow, ClassRow, PlacementScanRow, StoredChunk};
use crate::fat::space::SpaceBatch;
use crate::fat::{keys, placement, query};
use crate::ids::BlobId;
use crate::levels::REPAIR_LEVEL;
use crate::limits::CHUNKS_PER_SCAN_STEP;
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use std::ops::Bound;

/// Starts a scan of all chunks, which later steps carry out. If a scan is in progress, it is repeated when it
/// finishes.
pub(crate) fn begin(step: &mut Step<'_>) -> Result<(), StoreError> {
    let row = match query::placement_scan(step)? {
        Some(running) if !running.after.is_empty() => PlacementScanRow {
            again: true,
            ..running
        },
        _ => PlacementScanRow::default(),
    };
    step.put(Column::System, Bytes::from_static(keys::PLACEMENT_SCAN), &row);
    Ok(())
}

/// Runs one bounded step of the scan.
pub fn step(step: &mut Step<'_>) -> Result<Reply, TransitionError> {
    check_level(step)?;
    let Some(scan) = query::placement_scan(step)? else {
        return Ok(Reply::Progress { more: false });
    };
    let all = KeyRange::all();
    let range = match scan.after.is_empty() {
        true => all,
        false => all.from(Bound::Excluded(Bytes::from(scan.after.clone()))),
    };
    let found: Vec<(Bytes, StoredChunk)> = step.rows(Column::Chunks, &range, CHUNKS_PER_SCAN_STEP)?;
    let full = found.len() == CHUNKS_PER_SCAN_STEP;
    let last = found.last().map(|(key, _)| key.to_vec()).unwrap_or_default();
    let classes = query::classes(step)?;
    let mut space_rows = SpaceBatch::default();
    for (key, mut chunk) in found {
        if chunk.class.is_empty() {
            chunk.class = infer_class(step, &classes, &chunk.row)?;
        }
        chunks::trim_surplus(step, &mut space_rows, parse_chunk_key(&key)?, chunk, None)?;
    }
    space_rows.write(step);
    let next = match (full, scan.again) {
        (true, again) => Some(PlacementScanRow { after: last, again }),
        (false, true) => Some(PlacementScanRow::default()),
        (false, false) => None,
    };
    let key = Bytes::from_static(keys::PLACEMENT_SCAN);
    let more = next.is_some();
    match next {
        Some(row) => step.put(Column::System, key, &row),
        None => {
            step.delete(Column::System, key);
            super::margin::on_scan_end(step)?;
        }
    }
    Ok(Reply::Progress { more })
}

/// Whether raising the format level from `before` to `to` requires a placement scan.
pub(crate) fn is_due(before: u32, to: u32) -> bool {
    before < REPAIR_LEVEL && to >= REPAIR_LEVEL
}

/// Infers the class of a chunk that does not record one. A class matches if the chunk satisfies its number of
/// copies, chunk size, device class and zones. Of several matches, the one that requires the most zones is
/// chosen, so that no guarantee is weakened. If none matches, because the chunk's class has changed, the
/// class that removes the fewest copies is chosen.
fn infer_class(rows: &dyn Read, classes: &[ClassRow], chunk: &ChunkRow) -> Result<String, StoreError> {
    let copies = || chunk.live_copies();
    let mut vendors = Vec::new();
    for copy in copies() {
        vendors.extend(query::vendor(rows, copy.vendor)?);
    }
    let zones = placement::zones(vendors.iter());
    let fits = |class: &&ClassRow| {
        copies().count() == class.copies as usize
            && chunk.plaintext_bytes <= class.chunk_bytes
            && placement::required_zones(class) <= zones
            && copies().all(|copy| placement::allows_device_class(class, &copy.device_class))
    };
    let is_standard = |class: &ClassRow| class.name == STANDARD;
    let strictest = classes
        .iter()
        .filter(fits)
        .max_by_key(|class| (placement::required_zones(class), is_standard(class)));
    let closest = || {
        classes.iter().min_by_key(|class| {
            let taken = copies().count().saturating_sub(class.copies as usize);
            (taken, class.copies, !is_standard(class))
        })
    };
    let class = strictest.or_else(closest);
    Ok(class.map_or(STANDARD, |class| &class.name).to_owned())
}

/// Parses a key of `Column::Chunks`.
pub fn parse_chunk_key(key: &[u8]) -> Result<ChunkLocation, StoreError> {
    match key.split_first_chunk::<16>() {
        Some((blob, &[a, b, c, d])) => Ok(ChunkLocation {
            blob: BlobId::from_bytes(blob),
            index: u32::from_be_bytes([a, b, c, d]),
        }),
        _ => Err(StoreError::Inconsistent("a chunk's key is malformed".to_owned())),
    }
}
