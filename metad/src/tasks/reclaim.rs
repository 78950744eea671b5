//! Reclaims the space of retained data from the vendors that need it. Each step erases the oldest copies of the account that
//! retains the most on the vendor.
//!
//! Erasing takes a few heartbeats, so the task works ahead of need: it keeps a *headroom* of each vendor's capacity
//! writable beyond its leases and reservations. That also covers a capacity that shrinks. It reclaims more when a write,
//! a move or a backup is waiting, and while a vendor reports a device below `keep_free`. Only that vendor's
//! copies are erased, so a small or dishonest vendor cannot shorten the history that others keep.
//!
//! A drain moves retained copies after all others. If it makes no progress with them, they are erased instead. The same holds
//! for the rebuild of a replaced disk, which could otherwise not end until the delay has passed.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use crate::leader::reclaim::headroom;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::Command;
use ullage_model::fat::retained::{self, RetainedCommand, accounts, erasing};
use ullage_model::fat::rows::{DeviceState, SpaceRow, VendorPlan, VendorRow, VendorState};
use ullage_model::fat::{query, replacement, written_off};
use ullage_model::ids::{AccountId, VendorId};
use ullage_model::store::Read;

/// Reclaimed beyond the shortfall of a device below `keep_free`, because only whole blocks are freed.
const KEEP_FREE_MARGIN_BYTES: u64 = 16 << 20;
/// Some file systems show erased copies as free space only after a compaction, so the same shortfall below `keep_free` is
/// reclaimed once in this time.
const KEEP_FREE_INTERVAL: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a drain that has only retained copies left may make no progress.
const DRAIN_STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the next account is spared while a vendor erases the copies of the previous one, or garbage is collected.
const ERASING_TIMEOUT: Duration = Duration::from_secs(15);
/// A cursor only saves time, so all are dropped beyond this number.
const CURSORS_MAX: usize = 1 << 16;

/// A vendor and one of its device classes.
type Pool = (VendorId, String);

#[derive(Debug, Default)]
pub(super) struct SpaceReclaimer {
    polled: Option<MonotonicTime>,
    /// The bytes that remain to be reclaimed. The pools take turns.
    due: VecDeque<(Pool, u64)>,
    /// Where each search continues, so that it does not cross the tombstones of reclaimed copies.
    cursors: BTreeMap<(Pool, AccountId), Bytes>,
    /// The account whose copies were last reclaimed in each pool, and when.
    last_reclaimed: BTreeMap<Pool, (AccountId, MonotonicTime)>,
    /// Since when each pool has waited for garbage collection to reveal who retains the most.
    awaits_garbage: BTreeMap<Pool, MonotonicTime>,
    /// The retained bytes of each drain that has nothing else left, and since when they are unchanged.
    drains: BTreeMap<VendorId, (u64, MonotonicTime)>,
    /// The bytes that were recently reclaimed for `keep_free`, and since when.
    keep_free: BTreeMap<VendorId, (u64, MonotonicTime)>,
}

impl Task for SpaceReclaimer {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let state = context.metad.stale();
        let rows = state.snapshot();
        let now = context.metad.clock().now();
        if self.polled.is_none_or(|at| now.since(at) >= POLL_INTERVAL)
            && retained::state(&rows)?.was_enabled()
        {
            self.polled = Some(now);
            self.poll(context, &rows, now)?;
        }
        let Some((pool, bytes)) = self.due.pop_front() else {
            return Ok(TaskAction::Idle);
        };
        let vendor = pool.0;
        let Some(account) = self.next_account(&rows, &pool, now)? else {
            return Ok(TaskAction::Continue);
        };
        let cursor = self.cursors.remove(&(pool.clone(), account));
        let oldest = erasing::oldest_copies(&rows, (vendor, &pool.1), account, cursor, bytes)?;
        // At the end, the next search starts over, because repair may have added copies behind the cursor.
        if let Some(cursor) = oldest.cursor {
            if self.cursors.len() >= CURSORS_MAX {
                self.cursors.clear();
            }
            self.cursors.insert((pool.clone(), account), cursor);
            self.awaits_garbage.remove(&pool);
            self.last_reclaimed.insert(pool.clone(), (account, now));
            if bytes > oldest.bytes {
                self.due.push_back((pool, bytes - oldest.bytes));
            }
        }
        if oldest.places.is_empty() {
            return Ok(TaskAction::Continue);
        }
        Ok(TaskAction::Step(Command::Retained(RetainedCommand::Reclaim {
            permit: context
                .leadership
                .deletion_permit(&rows, query::cluster_time(&rows)?)?,
            vendor,
            places: oldest.places,
        })))
    }
}

impl SpaceReclaimer {
    /// Returns the account that retains the most in `pool`, unless it is spared for a moment. An account that overwrites quickly
    /// has most of its deleted data in the garbage queue or in the vendor's deletion orders. A write that waits for those would
    /// otherwise cost every other account its data.
    fn next_account(
        &mut self,
        rows: &impl Read,
        pool: &Pool,
        now: MonotonicTime,
    ) -> Result<Option<AccountId>, Error> {
        let totals = accounts::totals(rows, (pool.0, &pool.1))?;
        let Some((account, retained)) = totals.into_iter().max_by_key(|(_, bytes)| *bytes) else {
            return Ok(None);
        };
        let recent = self
            .last_reclaimed
            .get(pool)
            .filter(|(_, at)| now.since(*at) < ERASING_TIMEOUT);
        let previous = recent.map(|(previous, _)| *previous);
        let spaces = query::spaces(rows, pool.0)?;
        let space = spaces.iter().find(|(class, _)| *class == pool.1);
        let Some((_, space)) = space.filter(|_| previous != Some(account)) else {
            return Ok(Some(account));
        };
        if previous.is_some() && space.deleting > retained {
            return Ok(None);
        }
        if retained < headroom(space) && !query::garbage_entries(rows, 1)?.is_empty() {
            let since = self.awaits_garbage.entry(pool.clone()).or_insert(now);
            return Ok((now.since(*since) >= ERASING_TIMEOUT).then_some(account));
        }
        Ok(Some(account))
    }

    /// Finds the pools that need space.
    fn poll(&mut self, context: &TaskContext<'_>, rows: &impl Read, now: MonotonicTime) -> Result<(), Error> {
        let mut requests = context.leadership.reclaim.take(now);
        self.add_keep_free(context, rows, &mut requests, now)?;
        // A shortage that has ended must not shorten the wait of the next one.
        self.awaits_garbage
            .retain(|_, since| now.since(*since) < 2 * ERASING_TIMEOUT);
        let mut needed = BTreeMap::new();
        let drains = std::mem::take(&mut self.drains);
        for row in candidates(context, rows, &requests)? {
            let vendor = row.vendor;
            let spaces = query::spaces(rows, vendor)?;
            let retained: u64 = spaces.iter().map(|(_, space)| space.retained).sum();
            if retained == 0 {
                continue;
            }
            let mut is_emptied = row.state == VendorState::Revoked;
            if spaces.iter().all(|(_, space)| space.used == 0)
                && is_being_emptied(rows, vendor, &query::vendor_plan(rows, vendor)?)?
            {
                let unchanged = drains.get(&vendor).filter(|(bytes, _)| *bytes == retained);
                let since = unchanged.map_or(now, |(_, since)| *since);
                self.drains.insert(vendor, (retained, since));
                is_emptied |= now.since(since) >= DRAIN_STALL_TIMEOUT;
            }
            let requested = requests.get(&vendor).copied().unwrap_or(0);
            for (device_class, space) in spaces {
                let bytes = match is_emptied {
                    true => space.retained,
                    false => requested
                        .max(shortfall(&row, &device_class, &space))
                        .min(space.retained),
                };
                needed.extend((bytes > 0).then_some(((vendor, device_class), bytes)));
            }
        }
        for (pool, bytes) in &mut self.due {
            *bytes = needed.remove(pool).unwrap_or(0).max(*bytes);
        }
        self.due.extend(needed);
        Ok(())
    }

    /// Adds the bytes that devices below `keep_free` lack to `requests`.
    fn add_keep_free(
        &mut self,
        context: &TaskContext<'_>,
        rows: &impl Read,
        requests: &mut BTreeMap<VendorId, u64>,
        now: MonotonicTime,
    ) -> Result<(), Error> {
        let soft = &context.leadership.soft;
        self.keep_free
            .retain(|_, (_, since)| now.since(*since) < KEEP_FREE_INTERVAL);
        for (vendor, _) in soft.offload_requests() {
            let disks = soft.vendor(vendor).unwrap_or_default().disks;
            let below = disks.devices.iter().filter(|disk| disk.offloading);
            // A device accepts data again when it is a quarter above `keep_free`.
            let missing = below.map(|disk| {
                disk.keep_free
                    .saturating_add(disk.keep_free / 4)
                    .saturating_sub(disk.file_system_free)
            });
            let Some(missing) = missing.max() else {
                continue;
            };
            let deleting: u64 = query::spaces(rows, vendor)?
                .iter()
                .map(|(_, space)| space.deleting)
                .sum();
            let (reclaimed, _) = self.keep_free.entry(vendor).or_insert((deleting, now));
            if missing > *reclaimed {
                let bytes = (missing - *reclaimed).saturating_add(KEEP_FREE_MARGIN_BYTES);
                *reclaimed = reclaimed.saturating_add(bytes);
                let requested = requests.entry(vendor).or_default();
                *requested = bytes.max(*requested);
            }
        }
        Ok(())
    }
}

/// Returns the vendors whose space is examined. In a large cluster, the roster selects them.
fn candidates(
    context: &TaskContext<'_>,
    rows: &impl Read,
    requests: &BTreeMap<VendorId, u64>,
) -> Result<Vec<VendorRow>, Error> {
    let Some(roster) = context.leadership.roster() else {
        return Ok(query::vendor_rows(rows, query::Kinds::All)?);
    };
    let mut found = Vec::new();
    for view in &roster.vendors.all {
        let is_leaving =
            is_being_emptied(rows, view.row.vendor, &view.plan)? || view.row.state == VendorState::Revoked;
        let needs_space = |(device_class, space): &(String, SpaceRow)| {
            space.retained > 0 && (is_leaving || shortfall(&view.row, device_class, space) > 0)
        };
        if requests.contains_key(&view.row.vendor) || view.spaces.iter().any(needs_space) {
            found.extend(query::vendor(rows, view.row.vendor)?);
        }
    }
    Ok(found)
}

fn is_being_emptied(rows: &impl Read, vendor: VendorId, plan: &VendorPlan) -> Result<bool, Error> {
    let is_replaced = plan.declared_lost && replacement::is_marked(rows, vendor)?;
    // A disk that a restore has written off may return, and keeps its deleted data until the operator completes the restore.
    let is_spared =
        is_replaced && query::is_quarantining(rows)? && written_off::disks(rows)?.contains(&vendor);
    Ok(plan.drain.is_some() || is_replaced && !is_spared)
}

/// Returns how much of the headroom will still be missing when the pending deletions are done.
fn shortfall(row: &VendorRow, device_class: &str, space: &SpaceRow) -> u64 {
    // A missing device takes its capacity with it, but not its copies. It may only be unmounted.
    let lacks_device = row
        .devices
        .iter()
        .any(|device| device.class == device_class && device.state == DeviceState::Gone);
    if row.state != VendorState::Healthy || lacks_device {
        return 0;
    }
    let parts = [space.stored(), space.leased, space.reserved];
    let wanted = parts.into_iter().fold(headroom(space), u64::saturating_add);
    wanted.saturating_sub(space.capacity)
}
