//! Rebalancing: moves copies from full vendors to empty ones.
//!
//! The unit is the *pool*: the devices of one device class at one vendor. A pool's fill is the fraction of
//! its available space that copies occupy, where the owner's own files reduce the available space. A copy
//! moves if the class of its chunk allows a target that is at least [`GAP`] emptier, and that is still no
//! fuller than the source afterwards. Each such move lowers the sum of used² / size over all pools, so
//! rebalancing terminates and no copy moves back. Moves in flight count as done, and reserved space counts as
//! used at the target only. Both can only make a move less attractive.
//!
//! The fullest vendor is scanned first. Its copies may be unable to move (the class forbids the targets, or
//! they hold the other copy), so each vendor has its own cursor, and a scan that finds nothing pauses while
//! the other vendors are scanned. A large cluster is balanced within a sample that changes every few seconds.

use super::send::{MoveRoute, SendOutcome};
use super::{MovePlanner, PlanOutcome, PlannerInputs};
use crate::error::Error;
use crate::leader::moves::Inner;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::moves;
use ullage_model::fat::rows::{ChunkLocation, ClassRow, Health, MoveReason, StoredChunk, VendorState};
use ullage_model::fat::{chunks, placement, query};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::store::Read;
use ullage_model::units::{disk_space, stored_bytes};

/// The fill of a full pool.
const FULL: u64 = 1_000_000;
/// The minimum difference in fill that triggers a move: ten percentage points.
const GAP: u64 = FULL / 10;
/// The maximum number of rebalancing moves in flight.
const IN_FLIGHT_MAX: usize = 16;
/// The number of a vendor's copies that are examined in one step.
const PAGE: usize = 256;
/// The pause after a page without a movable copy, multiplied by the number of source vendors. It limits such
/// scans to four pages per second in the whole cluster.
const PAUSE_PER_SOURCE: Duration = Duration::from_millis(250);
/// The pause after a complete pass over a vendor's copies.
const PAUSE_AFTER_PASS: Duration = Duration::from_secs(2);

/// Where the scan of one vendor's copies continues, and when.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cursor {
    after: Option<CopyId>,
    paused_until: MonotonicTime,
}

/// The devices of one device class at one vendor. All amounts are bytes.
#[derive(Clone, Debug)]
struct Pool {
    vendor: VendorId,
    device_class: String,
    /// The space that copies use or could use.
    size: u64,
    /// The space that copies use, excluding copies that are moving away.
    used: u64,
    /// The space that copies use, including arriving copies and reservations.
    committed: u64,
    /// Whether it may receive copies.
    accepts: bool,
}

impl Pool {
    fn fill(&self, bytes: u64) -> u64 {
        let fill = u128::from(bytes) * u128::from(FULL) / u128::from(self.size.max(1));
        u64::try_from(fill).unwrap_or(u64::MAX)
    }

    /// Whether a copy of `bytes` should move from here to `target`.
    fn should_move_to(&self, target: &Self, bytes: u64) -> bool {
        let after = target.fill(target.committed.saturating_add(bytes));
        target.accepts
            && target.vendor != self.vendor
            && target.fill(target.committed).saturating_add(GAP) <= self.fill(self.used)
            && after <= self.fill(self.used.saturating_sub(bytes))
    }
}

/// Returns the pools of the sampled vendors that accept new copies and have reported their free space.
fn pools(inputs: &PlannerInputs<'_, impl Read>, inner: &Inner) -> Vec<Pool> {
    let leadership = inputs.context.leadership;
    let mut pools = Vec::new();
    for view in inputs.vendors.sample() {
        let vendor = view.row.vendor;
        let report = leadership.soft.vendor(vendor);
        let Some(report) = report
            .filter(|_| view.takes_copies(inputs.vendors.now) && !view.row.characteristics.is_off_site())
        else {
            continue;
        };
        let accepts = !view.distrusted
            && report.offload_request.is_none()
            && leadership.soft.shutdowns.last_decision(vendor).is_none();
        let reported = leadership.load_of(vendor).reported_free;
        for (device_class, space) in &view.spaces {
            let free = reported.get(device_class).copied().unwrap_or(0);
            let (mut used, mut committed) = (space.used, space.used.saturating_add(space.reserved));
            for copy in inner.involving(vendor) {
                let bytes = stored_bytes(copy.order.header().plaintext_bytes);
                if copy.instead_of == Some(vendor) {
                    used = used.saturating_sub(bytes);
                } else if copy.placed.vendor == vendor && copy.placed.device_class == *device_class {
                    committed = committed.saturating_add(bytes);
                }
            }
            pools.push(Pool {
                vendor,
                device_class: device_class.clone(),
                size: space.capacity.min(space.taken().saturating_add(free)),
                used,
                committed,
                accepts: accepts && free > 0,
            });
        }
    }
    pools
}

/// Returns the vendors that are much fuller than some other vendor, fullest first.
fn sources(pools: &[Pool]) -> Vec<VendorId> {
    let emptiest = |except: Option<VendorId>| {
        let targets = pools
            .iter()
            .filter(|pool| pool.accepts && Some(pool.vendor) != except);
        targets.min_by_key(|pool| pool.fill(pool.committed))
    };
    let first = emptiest(None);
    let second = emptiest(first.map(|pool| pool.vendor));
    let mut fills = BTreeMap::new();
    for pool in pools {
        if first
            .into_iter()
            .chain(second)
            .any(|target| pool.should_move_to(target, 0))
        {
            let fill = fills.entry(pool.vendor).or_insert(0);
            *fill = pool.fill(pool.used).max(*fill);
        }
    }
    let mut sources: Vec<VendorId> = fills.keys().copied().collect();
    sources.sort_by_key(|vendor| Reverse(fills[vendor]));
    sources
}

/// Returns the pool of `vendor` in which a copy of `class` would be stored: the allowed one with the most
/// free space.
fn target_pool<'a>(
    inputs: &PlannerInputs<'_, impl Read>,
    pools: &'a [Pool],
    class: &ClassRow,
    vendor: VendorId,
) -> Option<&'a Pool> {
    let row = &inputs.vendors.get(vendor)?.row;
    let allowed = |pool: &&Pool| {
        pool.vendor == vendor && placement::check_devices(class, row, &pool.device_class).is_ok()
    };
    let allowed = pools.iter().filter(allowed);
    allowed.max_by_key(|pool| pool.size.saturating_sub(pool.committed))
}

/// Returns a route for moving the copy of `chunk` away from `from`, if a move is allowed and worthwhile.
fn rebalance_route(
    inputs: &PlannerInputs<'_, impl Read>,
    pools: &[Pool],
    chunk: &StoredChunk,
    from: VendorId,
) -> Result<Option<MoveRoute>, Error> {
    // Only gateways know the latency to vendors, so the leader cannot enforce a latency constraint.
    let class =
        query::class(inputs.rows, &chunk.class)?.filter(|class| class.bounds.max_latency_ms.is_none());
    // During a conversion, the vendor may also have a copy of the previous layout.
    let mut copies = chunk.row.copies.iter();
    let Some(copy) = copies.find(|copy| copy.vendor == from && copy.state.is_readable()) else {
        return Ok(None);
    };
    let holds_it = |pool: &&Pool| pool.vendor == from && pool.device_class == copy.device_class;
    let source = pools.iter().find(holds_it);
    let Some((class, source)) = class.zip(source).filter(|_| chunk.health == Health::Full) else {
        return Ok(None);
    };
    let Some((sources, allowed)) = moves::plan_offload(inputs.rows, inputs.vendors, chunk, from)? else {
        return Ok(None);
    };
    let bytes = disk_space(chunk.row.contents(copy).plaintext_bytes, class.pieces);
    let mut targets: Vec<&Pool> = allowed
        .into_iter()
        .filter_map(|vendor| target_pool(inputs, pools, &class, vendor))
        .filter(|target| source.should_move_to(target, bytes))
        .collect();
    targets.sort_by_key(|target| target.fill(target.committed));
    Ok((!targets.is_empty()).then(|| MoveRoute {
        sources,
        targets: targets.into_iter().map(|target| target.vendor).collect(),
        reason: MoveReason::Balance,
        instead_of: Some(from),
    }))
}

impl MovePlanner {
    /// Starts at most one rebalancing move. Starts none while moves of another kind are in flight, because
    /// those have priority.
    pub(super) fn plan_balance(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
    ) -> Result<PlanOutcome, Error> {
        // Offloading must find a free slot at any time.
        let mut is_offloading = false;
        for (vendor, _) in inputs.context.leadership.soft.offload_requests() {
            // The last request of a vendor that went offline is remembered.
            let row = query::vendor(inputs.rows, vendor)?;
            is_offloading |= row.is_some_and(|row| row.state == VendorState::Healthy);
        }
        let slots = if is_offloading {
            1
        } else {
            IN_FLIGHT_MAX * inputs.roster.move_scale()
        };
        let is_busy = inner.local_len() >= slots
            || inner
                .in_flight()
                .any(|copy| !matches!(copy.reason, MoveReason::Balance | MoveReason::OffSite));
        if is_busy
            || inputs.now < self.balance_paused_until
            || self.controls.rebalance.paused
            || !self.rebalance_throttle.allows()
        {
            return Ok(PlanOutcome::Enough);
        }
        let pools = pools(inputs, inner);
        let sources = sources(&pools);
        let cursor_of = |vendor| (vendor, self.cursors.get(&vendor).copied().unwrap_or_default());
        let mut cursors = sources.iter().copied().map(cursor_of);
        let Some((vendor, mut cursor)) = cursors.find(|(_, cursor)| cursor.paused_until <= inputs.now) else {
            return Ok(PlanOutcome::Enough);
        };
        let (copies, more) = query::copies(inputs.rows, vendor, cursor.after, PAGE)?;
        for (copy, place) in copies {
            let outcome = match self.rebalance_copy(inputs, inner, &pools, (vendor, place))? {
                Some(SendOutcome::Started { .. }) => {
                    cursor.after = Some(copy);
                    PlanOutcome::More
                }
                // In these two cases the same copy is tried again.
                Some(SendOutcome::Busy) => PlanOutcome::Enough,
                Some(SendOutcome::NeedsCommand(command, pending)) => PlanOutcome::Command(command, pending),
                Some(SendOutcome::NoSpace | SendOutcome::Failed | SendOutcome::NoRebuilder) | None => {
                    cursor.after = Some(copy);
                    continue;
                }
            };
            self.cursors.insert(vendor, cursor);
            return Ok(outcome);
        }
        let mut pause = PAUSE_PER_SOURCE.saturating_mul(u32::try_from(sources.len()).unwrap_or(u32::MAX));
        if !more {
            (cursor.after, pause) = (None, pause.max(PAUSE_AFTER_PASS));
        }
        cursor.paused_until = inputs.now + pause;
        if inputs.vendors.is_large() {
            // Each sample brings new sources, so their own pauses do not limit the rate.
            self.balance_paused_until = inputs.now + PAUSE_PER_SOURCE;
        }
        self.cursors.insert(vendor, cursor);
        Ok(PlanOutcome::More)
    }

    /// Tries to move one copy. Returns `None` if the copy should stay.
    fn rebalance_copy(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
        pools: &[Pool],
        (vendor, place): (VendorId, ChunkLocation),
    ) -> Result<Option<SendOutcome>, Error> {
        let Some(chunk) = chunks::get(inputs.rows, place)?.filter(|_| !inner.is_moving(place)) else {
            return Ok(None);
        };
        let Some(route) = rebalance_route(inputs, pools, &chunk, vendor)? else {
            return Ok(None);
        };
        let send_outcome = self.send(inputs, inner, (place, &chunk), route)?;
        if let SendOutcome::Started { bytes } = send_outcome {
            self.rebalance_throttle.charge(bytes);
        }
        Ok(Some(send_outcome))
    }
}

#[cfg(test)]
mod tests {
    use super::{Pool, VendorId, sources};

    fn pool(vendor: u64, used: u64, size: u64) -> Pool {
        Pool {
            vendor: VendorId(vendor),
            device_class: "ssd".to_owned(),
            size,
            used,
            committed: used,
            accepts: true,
        }
    }

    #[test]
    fn move_is_never_followed_by_its_reverse() {
        let pools = |vendor| {
            let sizes = [7, 20, 33, 100].into_iter();
            sizes.flat_map(move |size| (0..=size).map(move |used| pool(vendor, used, size)))
        };
        let mut moves = 0;
        for (from, to) in pools(1).flat_map(|from| pools(2).map(move |to| (from.clone(), to))) {
            for bytes in (1..=from.used.min(9)).filter(|bytes| from.should_move_to(&to, *bytes)) {
                let (from, to) = (
                    pool(1, from.used - bytes, from.size),
                    pool(2, to.used + bytes, to.size),
                );
                assert!(
                    to.used <= to.size && !to.should_move_to(&from, 0),
                    "{from:?} {to:?}"
                );
                moves += 1;
            }
        }
        assert!(moves > 0);
    }

    #[test]
    fn sources_are_the_much_fuller_vendors_fullest_first() {
        let pools = [
            pool(1, 30, 100),
            pool(2, 90, 100),
            pool(3, 14, 100),
            pool(4, 5, 100),
        ];
        assert_eq!(sources(&pools), [VendorId(2), VendorId(1)]);
    }

    #[test]
    fn reserved_space_is_neither_filled_nor_a_reason_to_move_copies() {
        let reserved = Pool {
            committed: 90,
            ..pool(2, 0, 100)
        };
        assert!(sources(&[pool(1, 50, 100), reserved]).is_empty());
    }
}
