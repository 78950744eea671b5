//! Writing and evaluating chunk rows.
//!
//! All chunk rows are written through this module, so that three things always agree: a chunk's health, its
//! entry in the repair queue, and the cluster's chunk counts by health.
//!
//! The module also evaluates a chunk against its class. The health depends first on the number of readable
//! copies, and then on whether they are correctly placed. A copy is surplus only if the remaining copies
//! satisfy the class by themselves, including its zones and limits. Chunks whose class is unknown are not
//! evaluated.
//!
//! For an erasure-coded chunk, only distinct shards count, and [`super::stripes`] finds the surplus ones. A
//! chunk is always evaluated in the layout that it has, so it is repaired even while it waits for
//! [`super::conversion`].

use crate::cluster_time::ClusterTime;
use crate::fat::rows::{
    ChunkLocation, ChunkRow, ClassRow, CopyRow, CopyState, DeletionOrderRow, Health, StoredChunk,
    UnhealthyRow, VendorRow, VendorState,
};
use crate::fat::site::Site;
use crate::fat::space::{Holder, SpaceBatch};
use crate::fat::trust::Limits;
use crate::fat::{
    conversion, history, keys, machines, off_site, off_site_queue, placement, query, retained, stripes,
};
use crate::ids::VendorId;
use crate::levels::REPAIR_LEVEL;
use crate::planted::{Defect, is_planted};
use crate::step::{ReadRows, Step};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use std::cmp::Reverse;

pub fn get(rows: &dyn Read, place: ChunkLocation) -> Result<Option<StoredChunk>, StoreError> {
    rows.row(Column::Chunks, &keys::chunk(place.blob, place.index))
}

/// Returns the chunk row at `place`. The row is referenced, so its absence is an inconsistency.
pub fn require(rows: &dyn Read, place: ChunkLocation) -> Result<StoredChunk, StoreError> {
    get(rows, place)?.ok_or_else(|| {
        StoreError::Inconsistent(format!("chunk {} of {} is missing", place.index, place.blob))
    })
}

/// Writes a chunk row whose copies, class or vendors have changed, and records the changes to its copies in
/// the placement history.
pub(crate) fn put(
    step: &mut Step<'_>,
    place: ChunkLocation,
    mut chunk: StoredChunk,
) -> Result<(), StoreError> {
    history::record_chunk_change(step, place, &mut chunk, false)?;
    write(step, place, chunk)
}

/// Like [`put`], but records newly damaged copies as lost.
pub(crate) fn put_after_loss(
    step: &mut Step<'_>,
    place: ChunkLocation,
    mut chunk: StoredChunk,
) -> Result<(), StoreError> {
    history::record_chunk_change(step, place, &mut chunk, true)?;
    write(step, place, chunk)
}

/// Writes a chunk row without recording placement history, as is needed for a new chunk.
pub(crate) fn write(
    step: &mut Step<'_>,
    place: ChunkLocation,
    mut chunk: StoredChunk,
) -> Result<(), StoreError> {
    let before = chunk.health;
    if step.level >= REPAIR_LEVEL {
        let class = class_of_live(step, &chunk)?;
        chunk.health = counted_health(step, class.as_ref(), &chunk)?;
        if let Some(deletion) = chunk.retained.filter(|_| !is_readable(&chunk.row)) {
            retained::advance_horizon(step, &deletion)?;
        }
        update_health_index(step, place, before, chunk.health)?;
        if chunk.health != Health::Lost {
            chunk.salvage.clear();
        }
        let is_unconverted = class.is_some_and(|class| conversion::is_needed(&class, &chunk));
        conversion::update_queue(step, place, chunk.unconverted, is_unconverted)?;
        chunk.unconverted = is_unconverted;
        super::margin::update(step, &mut chunk)?;
        off_site_queue::on_write(step, place, &chunk)?;
    }
    step.put(Column::Chunks, keys::chunk(place.blob, place.index), &chunk);
    Ok(())
}

/// Updates the chunk counts and the repair queue after a change in a chunk's health.
fn update_health_index(
    step: &mut Step<'_>,
    place: ChunkLocation,
    before: Health,
    now: Health,
) -> Result<(), StoreError> {
    if before == now {
        return Ok(());
    }
    let mut since = step.at.cluster_time;
    if before.is_unhealthy() {
        let key = keys::unhealthy(before, place);
        if before.lacks_copies() && now.lacks_copies() {
            since = step
                .row::<UnhealthyRow>(Column::Blobs, &key)?
                .map_or(since, |row| row.since);
        }
        step.delete(Column::Blobs, key);
    }
    if now.is_unhealthy() && !is_planted(Defect::NotQueued) {
        step.put(
            Column::Blobs,
            keys::unhealthy(now, place),
            &UnhealthyRow { since },
        );
    }
    retained::count::update(step, before, now)?;
    let mut counts = query::chunk_counts(step)?;
    if let Some(number) = counts.of(before) {
        *number = number.checked_sub(1).ok_or_else(|| {
            StoreError::Inconsistent(format!("more chunks are {before:?} than were counted"))
        })?;
    }
    if let Some(number) = counts.of(now) {
        *number += 1;
    }
    step.put(Column::System, Bytes::from_static(keys::CHUNK_COUNTS), &counts);
    Ok(())
}

/// Evaluates a chunk's health against its class. A chunk without a known class is not evaluated.
pub fn health(rows: &dyn Read, chunk: &StoredChunk) -> Result<Health, StoreError> {
    counted_health(rows, class_of_live(rows, chunk)?.as_ref(), chunk)
}

/// A retained chunk has states of its own, so that it never counts as lost or at risk.
fn counted_health(
    rows: &dyn Read,
    class: Option<&ClassRow>,
    chunk: &StoredChunk,
) -> Result<Health, StoreError> {
    Ok(match health_in(rows, class, &chunk.row)? {
        health if chunk.retained.is_none() => health,
        Health::Last | Health::Degraded | Health::Misplaced => Health::RetainedUnhealthy,
        _ => Health::Retained,
    })
}

pub(crate) fn is_readable(chunk: &ChunkRow) -> bool {
    chunk.is_readable_from(|copy| copy.state.is_readable())
}

pub fn is_released(chunk: &ChunkRow) -> bool {
    chunk.copies.iter().all(|copy| copy.state == CopyState::Deleting)
}

/// Returns the class of a chunk, unless it is unknown or the chunk is being deleted.
fn class_of_live(rows: &dyn Read, chunk: &StoredChunk) -> Result<Option<ClassRow>, StoreError> {
    match is_released(&chunk.row) {
        true => Ok(None),
        false => query::class(rows, &chunk.class),
    }
}

fn health_in(rows: &dyn Read, class: Option<&ClassRow>, chunk: &ChunkRow) -> Result<Health, StoreError> {
    if is_released(chunk) {
        return Ok(Health::Released);
    }
    let Some(class) = class else {
        return Ok(Health::Unknown);
    };
    let (class, copies) = (class.rule_for(chunk.shape()), || chunk.local_copies());
    let readable = chunk.count_distinct(|copy| copy.state.is_readable());
    Ok(match readable {
        _ if readable < chunk.needed() && chunk.has_off_site_copy() => Health::Last,
        _ if readable < chunk.needed() => Health::Lost,
        _ if readable == chunk.needed() && readable < class.copies as usize => Health::Last,
        _ if readable < class.copies as usize => Health::Degraded,
        // Fast path for almost all chunks, which avoids reading vendor rows.
        _ if copies().count() == class.copies as usize
            && copies().all(|copy| copy.state == CopyState::Good)
            && is_unconstrained(&class)
            && machines::required_spread(rows, &class)? == 0
            && !any_on_probation(rows, chunk)?
            && !any_on_friend(rows, chunk)? =>
        {
            Health::Full
        }
        _ => match surplus(rows, &class, chunk, None)? {
            Some(surplus) if surplus.is_empty() => Health::Full,
            _ => Health::Misplaced,
        },
    })
}

/// Returns whether a good copy on any vendor counts towards `class`.
fn is_unconstrained(class: &ClassRow) -> bool {
    class.device_class.is_none()
        && class.max_price.is_none()
        && class.bounds.regions.is_empty()
        && class.bounds.max_copies_per_owner.is_none()
        && class.max_copies_per_zone().is_none()
        && placement::required_zones(class) == 0
}

fn any_on_probation(rows: &dyn Read, chunk: &ChunkRow) -> Result<bool, StoreError> {
    for copy in chunk.local_copies() {
        if query::probation(rows, copy.vendor)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether an ordinary copy is on a vendor that has since become a friend.
fn any_on_friend(rows: &dyn Read, chunk: &ChunkRow) -> Result<bool, StoreError> {
    if !off_site::get(rows)?.has_converted_vendors {
        return Ok(false);
    }
    let vendors = query::vendors_by_id(rows, chunk.local_copies().map(|copy| copy.vendor))?;
    Ok(vendors.iter().any(|row| row.characteristics.is_off_site()))
}

/// Returns the vendors of the copies that count towards `class`: good copies that meet its device class,
/// price and region constraints.
fn qualifying_vendors(
    rows: &dyn Read,
    class: &ClassRow,
    chunk: &ChunkRow,
) -> Result<Vec<VendorRow>, StoreError> {
    let mut vendors = Vec::with_capacity(chunk.copies.len());
    for copy in chunk.local_copies() {
        if copy.state != CopyState::Good || !placement::allows_device_class(class, &copy.device_class) {
            continue;
        }
        let vendor = query::vendor(rows, copy.vendor)?
            .ok_or_else(|| StoreError::Inconsistent(format!("{} has copies, but no row", copy.vendor)))?;
        if placement::check_price_and_region(class, &vendor).is_ok() {
            vendors.push(vendor);
        }
    }
    Ok(vendors)
}

/// Returns the vendors whose copies of a chunk are surplus, because the other copies satisfy `class`. Returns
/// `None` if the chunk needs another copy first.
///
/// If there are too many copies, those on unresponsive vendors are dropped first, because these vendors may
/// never return. Next comes `instead_of`, and then the vendor with the least space. The remaining copies are
/// within the class's [`Limits`], and spread over [`machines`] as well as they can be.
/// A stripe may have surplus copies of one shard while it lacks another.
pub fn surplus(
    rows: &dyn Read,
    class: &ClassRow,
    chunk: &ChunkRow,
    instead_of: Option<VendorId>,
) -> Result<Option<Vec<VendorId>>, StoreError> {
    let class = &*class.rule_for(chunk.shape());
    let mut qualifying = qualifying_vendors(rows, class, chunk)?;
    if chunk.stripe.is_some() {
        let is_good = |copy: &CopyRow| copy.state == CopyState::Good;
        let has_duplicates =
            chunk.local_copies().filter(|copy| is_good(copy)).count() > chunk.count_distinct(is_good);
        if has_duplicates {
            qualifying = sort_for_deletion(rows, qualifying, instead_of)?;
        }
        return stripes::surplus(rows, class, chunk, &qualifying);
    }
    let (wanted, zones) = (class.copies as usize, placement::required_zones(class));
    let wanted = if is_planted(Defect::RetiredTooEarly) {
        1
    } else {
        wanted
    };
    if qualifying.len() < wanted || (zones > 0 && placement::zones(qualifying.iter()) < zones) {
        return Ok(None);
    }
    if qualifying.len() > wanted {
        qualifying = sort_for_deletion(rows, qualifying, instead_of)?;
    }
    let mut kept: Vec<&VendorRow> = qualifying.iter().collect();
    for vendor in qualifying.iter().map(|row| row.vendor) {
        if kept.len() == wanted {
            break;
        }
        let rest = kept.iter().copied().filter(|row| row.vendor != vendor);
        if zones == 0 || placement::zones(rest) >= zones || is_planted(Defect::ZoneIgnored) {
            kept.retain(|row| row.vendor != vendor);
        }
    }
    let limits = Limits::of(class);
    if limits
        .exceeded_by(&query::sites(rows, kept.iter().copied())?)
        .is_some()
    {
        let preferred: Vec<&VendorRow> = qualifying.iter().rev().collect();
        let sites = query::sites(rows, preferred.iter().copied())?;
        let Some(chosen) = limits.select(&[], &sites, wanted, zones) else {
            return Ok(None);
        };
        kept = chosen.into_iter().map(|at| preferred[at]).collect();
    }
    let is_spread = spread_over_machines(rows, class, &qualifying, &mut kept)?;
    let surplus = chunk
        .local_copies()
        .filter(|copy| copy.state != CopyState::Deleting);
    let surplus = surplus.map(|copy| copy.vendor);
    let surplus: Vec<VendorId> = surplus
        .filter(|vendor| kept.iter().all(|row| row.vendor != *vendor))
        .collect();
    Ok((is_spread || !surplus.is_empty()).then_some(surplus))
}

/// Exchanges whole copies in `kept` for other `qualifying` ones on healthy vendors, where that covers another machine
/// and still satisfies `rule`. Returns whether `kept` then covers enough machines.
fn spread_over_machines<'a>(
    rows: &dyn Read,
    rule: &ClassRow,
    qualifying: &'a [VendorRow],
    kept: &mut [&'a VendorRow],
) -> Result<bool, StoreError> {
    let required = machines::required_spread(rows, rule)?;
    if required == 0 {
        return Ok(true);
    }
    let (limits, zones) = (Limits::of(rule), placement::required_zones(rule));
    let mut sites = query::sites(rows, kept.iter().copied())?;
    for other in qualifying
        .iter()
        .rev()
        .filter(|row| row.state == VendorState::Healthy)
    {
        let covered = machines::spread(&sites, 1);
        if covered >= required {
            return Ok(true);
        }
        let site = Site::new(other, query::vendor_trust(rows, other.vendor)?);
        let improves = |at: &usize| {
            let mut sites = sites.clone();
            sites[*at] = site;
            machines::spread(&sites, 1) > covered && limits.useful_copies(&sites, zones) == sites.len()
        };
        if let Some(at) = (0..kept.len()).find(improves) {
            (kept[at], sites[at]) = (other, site);
        }
    }
    Ok(machines::spread(&sites, 1) >= required)
}

/// Sorts `vendors` in the order in which their surplus copies are deleted.
fn sort_for_deletion(
    rows: &dyn Read,
    vendors: Vec<VendorRow>,
    instead_of: Option<VendorId>,
) -> Result<Vec<VendorRow>, StoreError> {
    let mut order = Vec::with_capacity(vendors.len());
    for vendor in vendors {
        let free: u64 = query::spaces(rows, vendor.vendor)?
            .iter()
            // Count space that is being deleted as free. Otherwise the same vendor would lose every surplus
            // copy.
            .map(|(_, space)| space.capacity.saturating_sub(space.used + space.leased))
            .sum();
        let is_healthy = vendor.state == VendorState::Healthy;
        let first = Reverse(Some(vendor.vendor) == instead_of);
        order.push(((is_healthy, first, free, vendor.vendor), vendor));
    }
    order.sort_unstable_by_key(|(key, _)| *key);
    Ok(order.into_iter().map(|(_, vendor)| vendor).collect())
}

/// Deletes a chunk's surplus copies if its class is satisfied, and writes the row.
pub(crate) fn trim_surplus(
    step: &mut Step<'_>,
    spaces: &mut SpaceBatch,
    place: ChunkLocation,
    mut chunk: StoredChunk,
    instead_of: Option<VendorId>,
) -> Result<(), StoreError> {
    let mut vendors = off_site_queue::surplus(step, place, &chunk, instead_of)?;
    if let Some(class) = query::class(step, &chunk.class)? {
        vendors.extend(surplus(step, &class, &chunk.row, instead_of)?.unwrap_or_default());
    }
    let now = (step.at.index, step.at.cluster_time);
    for vendor in vendors {
        retire(step, spaces, now, place, &mut chunk, vendor)?;
    }
    put(step, place, chunk)
}

/// Orders the deletion of the copy of `chunk` on `vendor`. `released` is the (log index, cluster time) at
/// which it became garbage. A revoked vendor gets no order, and its copy is simply removed from the FAT. The
/// caller writes the chunk's row.
pub(crate) fn retire(
    step: &mut Step<'_>,
    spaces: &mut SpaceBatch,
    released: (u64, ClusterTime),
    place: ChunkLocation,
    stored: &mut StoredChunk,
    vendor: VendorId,
) -> Result<(), StoreError> {
    let chunk = &mut stored.row;
    let is_live_here = |copy: &CopyRow| copy.vendor == vendor && copy.state != CopyState::Deleting;
    let Some(at) = chunk.copies.iter().position(is_live_here) else {
        return Ok(());
    };
    let copy = chunk.copies[at].clone();
    if let Some(deletion) = &stored.retained {
        retained::marking::unmark_copy(step, spaces, deletion, place, chunk, &copy)?;
    }
    let name = chunk.copy_id(&copy);
    let bytes = chunk.copy_space(&copy);
    let is_revoked = step.level >= REPAIR_LEVEL
        && query::vendor(step, vendor)?.is_some_and(|row| row.state == VendorState::Revoked);
    if is_revoked {
        spaces.shift_copy(step, chunk, &copy, Holder::Used, Holder::Free)?;
        step.delete(Column::Copies, keys::copy(vendor, name));
        chunk.copies.remove(at);
        return Ok(());
    }
    spaces.shift_copy(step, chunk, &copy, Holder::Used, Holder::Erasing)?;
    chunk.copies[at].state = CopyState::Deleting;
    let order = DeletionOrderRow {
        space: bytes,
        device_class: copy.device_class,
        place,
        released: released.1,
    };
    step.put(
        Column::DeletionOrders,
        keys::deletion_order(vendor, released.0, name),
        &order,
    );
    Ok(())
}
