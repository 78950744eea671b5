//! Checks of the FAT in runs with erasure coding.

use crate::plan::Host;
use crate::plan::erasure::Layout;
use crate::traffic::CLASS;
use anyhow::{Context, ensure};
use std::ops::ControlFlow;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::fat::query;
use ullage_model::fat::rows::{CopyState, Health, StoredChunk, VendorState};
use ullage_model::step::decode_row;
use ullage_model::store::{Column, Direction, KeyRange, Read};

/// Checks what must hold at every moment: no honest vendor is blamed for a damaged copy, and every live chunk
/// keeps a spare shard or copy, unless the dishonest vendor had it.
pub fn check_safety(rows: &impl Read, liar: Option<usize>) -> anyhow::Result<()> {
    let liar = liar.map(|number| Host::Vendor(number).to_string());
    for chunk in live_chunks(rows)? {
        let row = &chunk.row;
        for copy in row.copies.iter().filter(|copy| copy.state == CopyState::Damaged) {
            let name = query::vendor(rows, copy.vendor)?.map(|vendor| vendor.name);
            ensure!(name == liar, "the honest vendor {name:?} is blamed: {chunk:?}");
        }
        let stored = row.count_distinct(|copy| copy.state != CopyState::Deleting);
        ensure!(
            stored + usize::from(liar.is_some()) > row.needed(),
            "a chunk has too few shards or copies: {chunk:?}"
        );
    }
    Ok(())
}

/// Checks that no rebuild, conversion or deletion is pending, given the vendors that are `down` for good.
pub fn check_idle(rows: &impl Read, layout: Layout, down: &[usize]) -> anyhow::Result<()> {
    let class = query::class(rows, CLASS)?.context("the class does not exist")?;
    ensure!(layout.matches(&class), "the class is not {layout:?} yet");
    ensure!(
        query::placement_scan(rows)?.is_none(),
        "a placement scan is running"
    );
    let mut online = Vec::new();
    for (vendor, _) in query::vendors(rows, query::Kinds::All)? {
        if !down
            .iter()
            .any(|&number| Host::Vendor(number).to_string() == vendor.name)
        {
            ensure!(vendor.state == VendorState::Healthy, "{} is offline", vendor.name);
            online.push(vendor.vendor);
        }
    }
    let chunks = live_chunks(rows)?;
    for chunk in &chunks {
        let row = &chunk.row;
        ensure!(
            class.has_layout(FORMAT_LEVEL, row),
            "a chunk has not been converted: {chunk:?}"
        );
        let mut reachable = row.copies.iter().filter(|copy| online.contains(&copy.vendor));
        let wanted = class.rule_for(row.shape()).copies as usize;
        let complete = row.count_distinct(|copy| online.contains(&copy.vendor)) == wanted;
        ensure!(
            complete && reachable.all(|copy| copy.state == CopyState::Good),
            "a chunk is incomplete, or has copies to delete: {chunk:?}"
        );
    }
    ensure!(
        layout == Layout::Copies || chunks.iter().any(|chunk| chunk.row.stripe.is_some()),
        "no chunk is large enough to be erasure-coded"
    );
    let unconverted = query::unconverted_count(rows)?;
    ensure!(unconverted == 0, "{unconverted} chunks are queued for conversion");
    Ok(())
}

pub fn live_chunks(rows: &impl Read) -> anyhow::Result<Vec<StoredChunk>> {
    let mut decoded = Vec::new();
    rows.scan(
        Column::Chunks,
        &KeyRange::all(),
        Direction::Forward,
        &mut |_, value| {
            decoded.push(decode_row::<StoredChunk>(Column::Chunks, value));
            ControlFlow::Continue(())
        },
    )?;
    let mut chunks = decoded.into_iter().collect::<Result<Vec<_>, _>>()?;
    chunks.retain(|chunk| chunk.health != Health::Released);
    Ok(chunks)
}
