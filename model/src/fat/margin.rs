//! Counts chunks by the losses that they survive, so that the protection of a store is known without reading its chunks.
//!
//! Each chunk's row records the [`Margin`] under which it is counted, because a disk may since have moved to another
//! machine. Such a move marks the counts as outdated until the disk's vendor scan has rewritten its chunks. Counting starts
//! with a placement scan when the first disk registers, so other stores do not pay for it.
//!
//! The FAT counts a copy as readable until its vendor is declared lost. [`MarginGroup::tolerated`] therefore subtracts
//! the disks that are offline now, and assumes the worst about which chunks they hold.

use crate::codec::versioned;
use crate::fat::placement::machine;
use crate::fat::rows::{ChunkCounts, StoredChunk, VendorRow};
use crate::fat::{chunks, keys, placement_scan, query};
use crate::ids::VendorId;
use crate::levels::DISKS_LEVEL;
use crate::step::{ReadRows, Step};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// How far a chunk is from being lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Margin {
    /// The readable copies or distinct shards beyond those that a read needs.
    pub spare: u32,
    /// The most of them on one machine; at least 1.
    pub per_machine: u32,
}

/// The chunks with one margin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarginGroup {
    pub margin: Margin,
    pub chunks: u64,
    /// A Bloom filter of the vendors that have held these chunks. It shows that chunks which were written without a
    /// dead disk lose nothing more with it.
    pub holders: u128,
}

/// The margins of all live chunks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarginsRow {
    /// None is empty.
    pub groups: Vec<MarginGroup>,
    /// The running scans have yet to correct the groups.
    pub is_outdated: bool,
}

versioned!(MarginsRow);

/// How many more disks, or else machines, may fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tolerated {
    pub disks: u32,
    pub machines: u32,
}

/// A vendor whose copies the FAT counts as readable.
#[derive(Clone, Copy, Debug)]
pub struct Holder<'a> {
    pub vendor: VendorId,
    pub machine: &'a str,
    /// Holders on one machine with the same drive fail together.
    pub drive: &'a str,
    pub is_online: bool,
}

impl MarginGroup {
    /// Returns a lower bound on the further failures that all these chunks survive.
    #[must_use]
    pub fn tolerated(&self, holders: &[Holder<'_>]) -> Tolerated {
        let Margin { spare, per_machine } = self.margin;
        let mut offline: BTreeMap<&str, u32> = BTreeMap::new();
        let mut drives: BTreeMap<(&str, &str), u32> = BTreeMap::new();
        for holder in holders.iter().filter(|it| self.holders & bit(it.vendor) != 0) {
            let shards = match holder.is_online {
                true => drives.entry((holder.machine, holder.drive)).or_default(),
                false => offline.entry(holder.machine).or_default(),
            };
            *shards = per_machine.min(*shards + 1);
        }
        let mut spare = spare.saturating_sub(offline.values().sum());
        let mut tolerated = Tolerated {
            disks: 0,
            machines: spare / per_machine,
        };
        let mut drives: Vec<u32> = drives.into_values().collect();
        drives.sort_unstable();
        while let Some(left) = drives.pop().and_then(|shards| spare.checked_sub(shards)) {
            spare = left;
            tolerated.disks += 1;
        }
        tolerated
    }
}

/// Returns `None` if the store has never had a disk.
pub fn get(rows: &dyn Read) -> Result<Option<MarginsRow>, StoreError> {
    rows.row(Column::System, keys::MARGINS)
}

/// Starts counting with the first disk, and counts again after a vendor has moved to another machine.
pub(super) fn on_registration(
    step: &mut Step<'_>,
    before: Option<&VendorRow>,
    row: &VendorRow,
) -> Result<(), StoreError> {
    match get(step)? {
        None if row.characteristics.disk().is_some() => {
            // The first placement scan of an upgraded store may not have counted any chunk yet.
            let is_outdated = query::chunk_counts(step)? != ChunkCounts::default()
                || query::placement_scan(step)?.is_some();
            if is_outdated {
                placement_scan::begin(step)?;
            }
            let groups = Vec::new();
            put(step, &MarginsRow { groups, is_outdated });
        }
        // The move has started a vendor scan. Any vendor can rename itself, which must not cost a scan of all chunks.
        Some(mut margins) if before.is_some_and(|before| machine(before) != machine(row)) => {
            let (copies, _) = query::copies(step, row.vendor, None, 1)?;
            margins.is_outdated |= !copies.is_empty();
            put(step, &margins);
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn on_scan_end(step: &mut Step<'_>) -> Result<(), StoreError> {
    if let Some(mut margins) = get(step)?.filter(|margins| margins.is_outdated)
        && !is_scanning(step)?
    {
        margins.is_outdated = false;
        put(step, &margins);
    }
    Ok(())
}

/// Returns whether a placement scan or a vendor scan is running.
pub fn is_scanning(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(query::placement_scan(rows)?.is_some()
        || query::vendor_plans(rows)?
            .iter()
            .any(|(_, plan)| plan.scan.is_some()))
}

/// Moves a chunk that is about to be written to the group of its present margin.
pub(super) fn update(step: &mut Step<'_>, chunk: &mut StoredChunk) -> Result<(), StoreError> {
    if step.level < DISKS_LEVEL {
        return Ok(());
    }
    let Some(mut margins) = get(step)? else {
        return Ok(());
    };
    let groups = &mut margins.groups;
    if let Some(before) = chunk.margin {
        let group = groups.iter_mut().find(|group| group.margin == before);
        let uncounted = || StoreError::Inconsistent(format!("more chunks have {before:?} than were counted"));
        group.ok_or_else(uncounted)?.chunks -= 1;
        groups.retain(|group| group.chunks > 0);
    }
    let evaluated = evaluate(step, chunk)?;
    chunk.margin = evaluated.map(|own| own.margin);
    if let Some(own) = evaluated {
        match groups.iter_mut().find(|group| group.margin == own.margin) {
            Some(group) => {
                group.chunks += 1;
                group.holders |= own.holders;
            }
            None => groups.push(own),
        }
    }
    put(step, &margins);
    Ok(())
}

/// Returns the group that consists of `chunk` alone, or `None` if it is retained or being deleted.
pub fn evaluate(rows: &dyn Read, stored: &StoredChunk) -> Result<Option<MarginGroup>, StoreError> {
    let chunk = &stored.row;
    if stored.retained.is_some() || chunks::is_released(chunk) {
        return Ok(None);
    }
    // Ignoring the second copy of a shard can only understate the margin.
    let mut shards = BTreeSet::new();
    let counted = chunk
        .local_copies()
        .filter(|copy| copy.state.is_readable() && copy.shard().is_none_or(|shard| shards.insert(shard)));
    let vendors = query::vendors_by_id(rows, counted.map(|copy| copy.vendor))?;
    let mut machines: BTreeMap<&str, u32> = BTreeMap::new();
    for vendor in &vendors {
        *machines.entry(machine(vendor)).or_default() += 1;
    }
    let needed = chunk.shape().map_or(1, |shape| shape.data_shards.into());
    Ok(Some(MarginGroup {
        margin: Margin {
            spare: machines.values().sum::<u32>().saturating_sub(needed),
            per_machine: machines.into_values().max().unwrap_or(1),
        },
        chunks: 1,
        holders: vendors.iter().fold(0, |holders, row| holders | bit(row.vendor)),
    }))
}

fn bit(vendor: VendorId) -> u128 {
    1 << (vendor.0 % u64::from(u128::BITS))
}

fn put(step: &mut Step<'_>, margins: &MarginsRow) {
    step.put(Column::System, Bytes::from_static(keys::MARGINS), margins);
}
