//! Plans the next repair step for a chunk, and finds the vendors that can take part in it. The code is pure:
//! the leader calls it and has the data sent, and [`super::copies`] validates the result.
//!
//! A chunk whose class is satisfied needs at most the deletion of surplus copies. Otherwise it needs another
//! copy. Sources are its readable copies, healthy vendors first. Targets are the eligible vendors without a
//! copy: trusted vendors first, then those in new zones, then those with the most space.
//!
//! If there is no target and the chunk is under-replicated or exceeds a limit, the zone constraint is
//! ignored. If there is still none, a damaged copy may be dropped so that its vendor can take a good one, and
//! so may the copy of a vendor under a forced drain, provided that a write quorum of good copies remains and
//! no offline vendor may still return. Otherwise the chunk is blocked, and an [`Obstacle`] gives the reason.
//!
//! [`shards`] decides which shard of an erasure-coded chunk the step concerns, and [`spread`] which machines may
//! take it.

mod sample;
mod shards;
mod spread;

use crate::cluster_time::ClusterTime;
use crate::fat::rows::{
    ClassRow, CopyRow, CopyState, MoveReason, SpaceRow, StoredChunk, TrustRow, VendorPlan, VendorRow,
    VendorState,
};
use crate::fat::site::Site;
use crate::fat::trust::{Limit, Limits};
use crate::fat::{chunks, ledger, machines, placement, query};
use crate::ids::{CopyId, VendorId};
use crate::limits::LIST_PAGE_KEYS_MAX;
use crate::store::{Read, StoreError};
use crate::traffic::TrafficState;
use crate::units::disk_space;
use spread::SpreadGoal;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Everything about a vendor that affects placement.
#[derive(Clone, Debug)]
pub struct VendorView {
    pub row: VendorRow,
    pub plan: VendorPlan,
    /// Its space by device class.
    pub spaces: Vec<(String, SpaceRow)>,
    /// It has failed its audits, and stays only because a class needs it.
    pub distrusted: bool,
    /// Its recent availability in parts per million. `None` if there is no data yet, or if no class
    /// constrains availability.
    pub availability: Option<u32>,
    /// How much of its monthly traffic it has used. The FAT does not know this; the leader fills it in.
    pub traffic: TrafficState,
    /// Whether its owner is assigned, and its probation.
    pub trust: TrustRow,
}

impl VendorView {
    /// The failure domains that it belongs to.
    #[must_use]
    pub fn site(&self) -> Site<'_> {
        Site::new(&self.row, self.trust)
    }

    /// Returns the bytes used by copies, and the total capacity.
    #[must_use]
    pub fn fill(&self) -> (u64, u64) {
        let sum = |part: fn(&SpaceRow) -> u64| self.spaces.iter().map(|(_, space)| part(space)).sum();
        (sum(|space| space.used), sum(|space| space.capacity))
    }

    /// Returns whether it accepts new copies at `now`.
    #[must_use]
    pub fn takes_copies(&self, now: ClusterTime) -> bool {
        self.row.state == VendorState::Healthy
            && self.plan.accepts_copies(now)
            && self.traffic == TrafficState::Normal
    }

    /// Returns the most free bytes in any one device class that `class` may use.
    #[must_use]
    pub fn free_for(&self, class: &ClassRow) -> u64 {
        let allowed = self
            .spaces
            .iter()
            .filter(|(name, _)| placement::check_devices(class, &self.row, name).is_ok());
        allowed.map(|(_, space)| space.free()).max().unwrap_or(0)
    }
}

/// A snapshot of all vendors.
#[derive(Clone, Debug, Default)]
pub struct Vendors {
    /// Sorted by id.
    pub all: Vec<VendorView>,
    /// The cluster time of the snapshot.
    pub now: ClusterTime,
}

impl Vendors {
    /// Reads all vendors from `rows`.
    pub fn read(rows: &dyn Read) -> Result<Self, StoreError> {
        let needs_availability = |class: &ClassRow| class.bounds.min_availability.is_some();
        let needs_availability = query::classes(rows)?.iter().any(needs_availability);
        Self::read_with(rows, needs_availability)
    }

    /// Like [`Vendors::read`], but reads their availability only if `with_availability` is set.
    pub(crate) fn read_with(rows: &dyn Read, with_availability: bool) -> Result<Self, StoreError> {
        let mut all = Vec::new();
        let distrusted = query::distrusted(rows)?;
        let plans: BTreeMap<_, _> = query::vendor_plans(rows)?.into_iter().collect();
        let trust: BTreeMap<_, _> = query::vendors_trust(rows)?.into_iter().collect();
        for (row, spaces) in query::vendors(rows, query::Kinds::All)? {
            let plan = plans.get(&row.vendor).copied().unwrap_or_default();
            let availability = match with_availability {
                true => ledger::availability(rows, row.vendor)?,
                false => None,
            };
            all.push(VendorView {
                distrusted: distrusted.contains(&row.vendor),
                trust: trust.get(&row.vendor).copied().unwrap_or_default(),
                row,
                plan,
                spaces,
                availability,
                traffic: TrafficState::Normal,
            });
        }
        let now = query::cluster_time(rows)?;
        Ok(Self { all, now })
    }

    /// Simulates storing `bytes` of `class` on `vendor`.
    pub(crate) fn simulate_write(&mut self, vendor: VendorId, class: &ClassRow, bytes: u64) {
        let Ok(at) = self.all.binary_search_by_key(&vendor, |view| view.row.vendor) else {
            return;
        };
        let VendorView { row, spaces, .. } = &mut self.all[at];
        let allowed = spaces
            .iter_mut()
            .filter(|(name, _)| placement::check_devices(class, row, name).is_ok());
        if let Some((_, space)) = allowed.max_by_key(|(_, space)| space.free()) {
            space.used = space.used.saturating_add(bytes);
        }
    }

    #[must_use]
    pub fn get(&self, vendor: VendorId) -> Option<&VendorView> {
        let at = self.all.binary_search_by_key(&vendor, |view| view.row.vendor);
        at.ok().map(|at| &self.all[at])
    }

    fn is_healthy(&self, vendor: VendorId) -> bool {
        self.get(vendor)
            .is_some_and(|view| view.row.state == VendorState::Healthy)
    }
}

/// Readable copies with their vendors, best first.
pub type Sources = Vec<(CopyId, VendorId)>;

/// The next repair step for a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    Nothing,
    /// Delete its surplus copies.
    TrimSurplus,
    /// Drop this copy, which occupies the only location where a good one could be stored.
    DropCopy {
        copy: CopyId,
        vendor: VendorId,
    },
    /// Create another copy.
    Copy {
        sources: Sources,
        /// The vendors that may receive it, best first.
        targets: Vec<VendorId>,
        reason: MoveReason,
        /// The shard that the sources hold, if the chunk is erasure-coded.
        shard: Option<u8>,
    },
    /// Rebuild a shard of which no copy can be read.
    Rebuild {
        shard: u8,
        /// One copy of each readable shard. There are at least as many as the chunk has data shards.
        sources: Sources,
        /// The vendors that may rebuild and store it, best first.
        targets: Vec<VendorId>,
    },
    /// It needs another copy, but none can be created now.
    Blocked(Obstacle),
}

/// The reason why a chunk cannot get the copy that it needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// No copy is currently readable.
    NoSource,
    /// Every online vendor already has a copy or is excluded by the class.
    NoVendor,
    /// All eligible vendors are full. If the copy must be in a new zone, this lists their zones.
    NoSpace(Vec<String>),
    /// The vendors that could send or receive a copy are near their monthly traffic limits.
    TrafficLimit,
    /// This limit excludes every otherwise eligible vendor, or is the reason why a copy must move.
    Limit(Limit),
    /// Fewer shards can be read than the chunk has data shards.
    TooFewShards,
    /// The chunk is only misplaced, and its conversion will place it again.
    Conversion,
    /// Every vendor that could take the copy now is on a machine that has its share of the chunk.
    Machine,
}

impl Obstacle {
    /// Returns the reason for an operator who knows a vendor as a `noun`.
    #[must_use]
    pub fn describe(&self, noun: &str) -> String {
        match self {
            Self::NoSource => format!("all {noun}s that have a copy are offline"),
            Self::NoVendor => format!("no other eligible {noun} is online"),
            Self::TrafficLimit => format!("{noun}s are near their monthly traffic limits"),
            Self::NoSpace(zones) if zones.is_empty() => format!("no other {noun} has enough free space"),
            Self::NoSpace(zones) => format!("not enough free space in zone {}", zones.join(", ")),
            Self::Limit(limit) => limit.to_string(),
            Self::TooFewShards => format!("too many {noun}s that have a shard are offline"),
            Self::Conversion => "the chunk will be moved when a gateway converts it".to_owned(),
            Self::Machine => "the machines that should take a copy or shard are offline or full".to_owned(),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe("vendor"))
    }
}

/// Returns the next repair step for `chunk`.
pub fn next_step(rows: &dyn Read, vendors: &Vendors, chunk: &StoredChunk) -> Result<Need, StoreError> {
    // A gateway copies a chunk back from its friend.
    let is_only_off_site = chunk.row.has_off_site_copy() && !chunk.row.is_locally_readable();
    let Some(class) = query::class(rows, &chunk.class)?.filter(|_| !is_only_off_site) else {
        return Ok(Need::Nothing);
    };
    if let Some(surplus) = chunks::surplus(rows, &class, &chunk.row, None)? {
        return Ok(if surplus.is_empty() {
            Need::Nothing
        } else {
            Need::TrimSurplus
        });
    }
    let class = class.rule_for(chunk.row.shape());
    let is_draining = chunk
        .row
        .local_copies()
        .any(|copy| copy.state == CopyState::Leaving);
    let reason = if chunk.health.lacks_copies() {
        MoveReason::Repair
    } else if is_draining {
        MoveReason::Drain
    } else if chunk.unconverted {
        return Ok(Need::Blocked(Obstacle::Conversion));
    } else {
        MoveReason::Placement
    };
    let sources = sources(vendors, chunk);
    let required = machines::required_spread(rows, &class)?;
    if required > 0 && spread::is_only_crowded(vendors, &class, chunk) {
        return Ok(spread::next_step(vendors, &class, chunk, &sources, required));
    }
    let goal = SpreadGoal::new(vendors, &class, chunk, required, reason);
    let need = match chunk.row.shape() {
        Some(shape) => shards::next_step(vendors, &class, chunk, shape, sources, reason, goal),
        None if sources.is_empty() => return Ok(Need::Blocked(Obstacle::NoSource)),
        None => {
            repair_targets(vendors, &class, chunk, Placing::whole(chunk, goal)).map(|targets| Need::Copy {
                sources,
                targets,
                reason,
                shard: None,
            })
        }
    };
    Ok(
        need.unwrap_or_else(|obstacle| match droppable_copy(vendors, &class, chunk) {
            Some((copy, vendor)) if obstacle != Obstacle::TooFewShards => Need::DropCopy { copy, vendor },
            _ => Need::Blocked(obstacle),
        }),
    )
}

/// The copy for which a target is sought.
#[derive(Clone, Copy)]
struct Placing {
    plaintext_bytes: u64,
    /// The vendor whose copy it replaces.
    without: Option<VendorId>,
    goal: SpreadGoal,
}

impl Placing {
    fn whole(chunk: &StoredChunk, goal: SpreadGoal) -> Self {
        Self {
            plaintext_bytes: chunk.row.plaintext_bytes,
            without: None,
            goal,
        }
    }
}

/// Like [`targets`], but ignores zones if the chunk would otherwise stay under-replicated or beyond a limit.
fn repair_targets(
    vendors: &Vendors,
    class: &ClassRow,
    chunk: &StoredChunk,
    placing: Placing,
) -> Result<Vec<VendorId>, Obstacle> {
    let mut found = targets(vendors, class, chunk, placing);
    let exceeded = || {
        let (held, limits) = (counted_sites(vendors, class, chunk, None), Limits::of(class));
        limits.obstacle(&held, held.len().min(class.copies as usize), 0)
    };
    let exceeds_other_limit = || exceeded().is_some_and(|limit| !matches!(limit, Limit::Zone(_)));
    if found.is_err() && (chunk.health.lacks_copies() || exceeds_other_limit()) {
        // A second copy in the same zone is better than none. It is moved once another zone has space.
        let anywhere = ClassRow {
            zones: 1,
            ..class.clone()
        };
        found = targets(vendors, &anywhere, chunk, placing).or(found);
    }
    if found == Err(Obstacle::NoVendor) && !chunk.health.lacks_copies() {
        found = Err(exceeded().map_or(Obstacle::NoVendor, Obstacle::Limit));
    }
    found
}

/// Returns the sources and targets for moving the copy of `chunk` off `from`, which has requested offloading
/// or is fuller than other vendors. Returns `None` if the copy cannot be moved now.
pub fn plan_offload(
    rows: &dyn Read,
    vendors: &Vendors,
    chunk: &StoredChunk,
    from: VendorId,
) -> Result<Option<(Sources, Vec<VendorId>)>, StoreError> {
    // If any holder is unresponsive, its copy would be deleted as the surplus one instead.
    let all_healthy = chunk
        .row
        .local_copies()
        .all(|copy| vendors.is_healthy(copy.vendor));
    let has_it = |copy: &CopyRow| copy.vendor == from && copy.state == CopyState::Good;
    let Some(copy) = chunk.row.local_copies().find(|copy| all_healthy && has_it(copy)) else {
        return Ok(None);
    };
    let Some(class) = query::class(rows, &chunk.class)? else {
        return Ok(None);
    };
    let contents = chunk.row.contents(copy);
    let mut sources = sources(vendors, chunk);
    sources.retain(|(source, _)| source.chunk == contents.chunk);
    let rule = class.rule_for(chunk.row.shape());
    let required = machines::required_spread(rows, &rule)?;
    let placing = Placing {
        plaintext_bytes: contents.plaintext_bytes,
        without: Some(from),
        goal: SpreadGoal::new(vendors, &rule, chunk, required, MoveReason::Balance),
    };
    let targets = targets(vendors, &rule, chunk, placing).unwrap_or_default();
    Ok((!sources.is_empty() && !targets.is_empty()).then_some((sources, targets)))
}

/// Serves `Query::SoleCopies`. Among the next page of the copies of `vendor` after `after`, counts the chunks
/// that cannot be read without it. Also returns where to resume, if there are more.
pub fn sole_copies(
    rows: &dyn Read,
    vendor: VendorId,
    after: Option<CopyId>,
) -> Result<(u64, Option<CopyId>), StoreError> {
    let vendors = Vendors::read(rows)?;
    let (copies, more) = query::copies(rows, vendor, after, LIST_PAGE_KEYS_MAX)?;
    let mut sole = 0;
    for (copy, place) in &copies {
        let Some(chunk) = chunks::get(rows, *place)? else {
            continue;
        };
        if super::retained::blob_of_chunk(rows, *place, &chunk)?.is_some() {
            continue;
        }
        let has_it = |row: &&CopyRow| row.vendor == vendor && chunk.row.copy_id(row) == *copy;
        let is_usable = |row: &CopyRow| row.state.is_readable() || row.state == CopyState::Offline;
        let mut online = sources(&vendors, &chunk);
        // A repair may try a stale vendor, but a removal is permanent, and that vendor may never return.
        online.retain(|(_, holder)| vendors.is_healthy(*holder));
        let is_other =
            |row: &CopyRow| row.vendor != vendor && online.contains(&(chunk.row.copy_id(row), row.vendor));
        let others = chunk.row.count_distinct(is_other) >= chunk.row.needed();
        if !others && chunk.row.copies.iter().find(has_it).is_some_and(is_usable) {
            sole += 1;
        }
    }
    let last = copies.last().filter(|_| more).map(|(copy, _)| *copy);
    Ok((sole, last))
}

/// Returns the currently readable local copies, with those on healthy vendors first.
#[must_use]
pub fn sources(vendors: &Vendors, chunk: &StoredChunk) -> Sources {
    let mut found = Vec::new();
    for copy in chunk.row.local_copies().filter(|copy| copy.state.is_readable()) {
        let view = vendors
            .get(copy.vendor)
            .filter(|view| view.traffic < TrafficState::AtLimit);
        match view.map(|view| view.row.state) {
            Some(VendorState::Healthy) => found.push((false, chunk.row.copy_id(copy), copy.vendor)),
            Some(VendorState::Stale) => found.push((true, chunk.row.copy_id(copy), copy.vendor)),
            Some(VendorState::Dead | VendorState::Revoked) | None => {}
        }
    }
    found.sort_by_key(|(stale, _, _)| *stale);
    found
        .into_iter()
        .map(|(_, copy, vendor)| (copy, vendor))
        .collect()
}

/// Returns the vendors that may receive another copy: trusted vendors first, then those in zones without a
/// copy, then those with the most space. The copy that is being replaced is ignored.
///
/// A large cluster is searched in full only if a sample has no trusted target.
fn targets(
    vendors: &Vendors,
    class: &ClassRow,
    chunk: &StoredChunk,
    placing: Placing,
) -> Result<Vec<VendorId>, Obstacle> {
    if vendors.is_large() {
        let mut sample = vendors.sample_for_chunk(chunk).filter(|view| !view.distrusted);
        if let Ok(found) = targets_among(vendors, &mut sample, class, chunk, placing) {
            return Ok(found);
        }
    }
    targets_among(vendors, &mut vendors.all.iter(), class, chunk, placing)
}

fn targets_among<'a>(
    vendors: &'a Vendors,
    candidates: &mut dyn Iterator<Item = &'a VendorView>,
    class: &ClassRow,
    chunk: &StoredChunk,
    Placing {
        plaintext_bytes,
        without,
        goal,
    }: Placing,
) -> Result<Vec<VendorId>, Obstacle> {
    let has_copy = |vendor: VendorId| chunk.row.copies.iter().any(|copy| copy.vendor == vendor);
    let counted = chunk
        .row
        .local_copies()
        .filter(|copy| copy.state == CopyState::Good && Some(copy.vendor) != without);
    let counted: Vec<&VendorView> = counted.filter_map(|copy| vendors.get(copy.vendor)).collect();
    let zones: BTreeSet<(&str, &str)> = counted
        .iter()
        .filter_map(|view| placement::zone(&view.row))
        .collect();
    let missing = (class.copies as usize).saturating_sub(counted.len()).max(1);
    // While more copies are missing than zones, any zone is acceptable.
    let new_zone = placement::required_zones(class).saturating_sub(zones.len()) >= missing;
    let fit = |view: &&VendorView| {
        let zone = placement::zone(&view.row);
        view.takes_copies(vendors.now)
            && !has_copy(view.row.vendor)
            && placement::check_price_and_region(class, &view.row).is_ok()
            && placement::check_availability_value(class, view.availability).is_ok()
            && placement::has_devices_for(class, &view.row)
            && (!new_zone || zone.is_some_and(|zone| !zones.contains(&zone)))
    };
    let fit: Vec<&VendorView> = candidates.filter(fit).collect();
    if fit.is_empty() {
        return Err(Obstacle::NoVendor);
    }
    let held = counted_sites(vendors, class, chunk, without);
    let fit = within_limits(class, held.clone(), fit)?;
    let needed_space = disk_space(plaintext_bytes, class.pieces);
    let fit = goal.filter(class, &held, fit, needed_space)?;
    let mut ranked: Vec<(bool, bool, Reverse<u64>, VendorId)> = Vec::new();
    for view in &fit {
        let free = view.free_for(class);
        if free >= needed_space {
            let is_zone_covered = placement::zone(&view.row).is_none_or(|zone| zones.contains(&zone));
            ranked.push((view.distrusted, is_zone_covered, Reverse(free), view.row.vendor));
        }
    }
    if ranked.is_empty() {
        let names = fit.iter().filter_map(|view| placement::zone(&view.row));
        let names: BTreeSet<String> = names.map(|(_, zone)| zone.to_owned()).collect();
        return Err(Obstacle::NoSpace(match new_zone {
            true => names.into_iter().collect(),
            false => Vec::new(),
        }));
    }
    ranked.sort_unstable();
    Ok(ranked.into_iter().map(|(.., vendor)| vendor).collect())
}

/// Returns the sites of the copies of `chunk` that count towards `class`, except the one on `without`.
pub(crate) fn counted_sites<'a>(
    vendors: &'a Vendors,
    class: &ClassRow,
    chunk: &StoredChunk,
    without: Option<VendorId>,
) -> Vec<Site<'a>> {
    let copies = chunk
        .row
        .copies
        .iter()
        .filter(|copy| Some(copy.vendor) != without);
    copies
        .filter_map(|copy| counted_site(vendors, class, copy))
        .collect()
}

/// Returns the site of `copy`, if it counts towards `class`.
fn counted_site<'a>(vendors: &'a Vendors, class: &ClassRow, copy: &CopyRow) -> Option<Site<'a>> {
    let view = vendors.get(copy.vendor)?;
    let counts = copy.state == CopyState::Good
        && !copy.is_off_site()
        && placement::allows_device_class(class, &copy.device_class)
        && placement::check_price_and_region(class, &view.row).is_ok();
    counts.then(|| view.site())
}

/// Returns the `candidates` on which a copy brings the chunk closer to a placement within the limits. Such a
/// copy may replace one with the same owner in another zone, which is then deleted as surplus.
fn within_limits<'a>(
    class: &ClassRow,
    mut held: Vec<Site<'a>>,
    candidates: Vec<&'a VendorView>,
) -> Result<Vec<&'a VendorView>, Obstacle> {
    let (limits, zones) = (Limits::of(class), placement::required_zones(class));
    let useful = limits.useful_copies(&held, zones);
    let (mut allowed, mut obstacle) = (Vec::with_capacity(candidates.len()), Obstacle::NoVendor);
    for view in candidates {
        let excluded = limits.excludes(&held, view.site());
        held.push(view.site());
        if !limits.apply_to(&held) || limits.useful_copies(&held, zones) > useful {
            allowed.push(view);
        } else if let Some(limit) = excluded.or_else(|| limits.exceeded_by(&held)) {
            obstacle = Obstacle::Limit(limit);
        }
        held.pop();
    }
    if allowed.is_empty() {
        return Err(obstacle);
    }
    Ok(allowed)
}

/// Finds a copy that may be dropped even though the chunk needs more: a damaged copy on a vendor that could
/// take a good one instead, or the copy on a vendor under a forced drain.
fn droppable_copy(vendors: &Vendors, class: &ClassRow, chunk: &StoredChunk) -> Option<(CopyId, VendorId)> {
    let good = chunk
        .row
        .count_distinct(|copy| copy.state == CopyState::Good && vendors.is_healthy(copy.vendor));
    // An offline vendor that may return soon could take the copy that a forced drain would drop.
    let may_return = |view: &VendorView| match view.row.state {
        VendorState::Stale | VendorState::Dead => {
            !view.plan.declared_lost && !view.row.characteristics.is_off_site()
        }
        VendorState::Healthy | VendorState::Revoked => false,
    };
    let all_online = !vendors.all.iter().any(may_return);
    let is_droppable = |copy: &&CopyRow| {
        let Some(view) = vendors.get(copy.vendor) else {
            return false;
        };
        match copy.state {
            CopyState::Damaged => {
                view.takes_copies(vendors.now) && placement::has_devices_for(class, &view.row)
            }
            CopyState::Leaving => view.plan.forced && all_online && good >= class.write_quorum as usize,
            CopyState::Good | CopyState::Deleting | CopyState::Offline => false,
        }
    };
    let copy = chunk.row.local_copies().find(is_droppable)?;
    Some((chunk.row.copy_id(copy), copy.vendor))
}
