//! What-if queries, which predict the effect of changing a class, storing a given amount of data, or draining
//! vendors. They run the real placement and move functions on a view of the table whose changes are
//! discarded, so the prediction follows the same rules as the cluster.
//!
//! A query reads a bounded number of copies, however much is stored. If a vendor has more, the query samples
//! them from evenly spaced points in lease order, and scales the results by the ratio of the vendor's used
//! space to the sample's. A chunk with copies on several affected vendors is counted only once.

mod layout;

pub use layout::LayoutEffects;

use crate::codec::FORMAT_LEVEL;
use crate::fat::capacity::{plaintext_of, space_for};
use crate::fat::choice::VendorLoad;
use crate::fat::cluster::STANDARD;
use crate::fat::ledger::{MONTH_MS, amount};
use crate::fat::moves::{self, Need, Vendors};
use crate::fat::reservation::spread;
use crate::fat::rows::{
    ChunkLocation, ClassRow, CopyKind, CopyRow, CopyState, StoredChunk, VendorState, Verdict,
};
use crate::fat::site::Site;
use crate::fat::trust::Limits;
use crate::fat::{chunks, class, keys, machines, placement, query, selection};
use crate::ids::{ChunkId, CopyId, LeaseId, VendorId};
use crate::limits::{COPIES_MAX, WHAT_IF_COPIES_MAX};
use crate::rejection::Rejection;
use crate::step::{LogPosition, ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use crate::units::disk_space;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The number of points in a vendor's copy index from which samples are taken if it has too many copies to
/// read.
const SAMPLE_POINTS: usize = 64;

/// The scenario to evaluate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WhatIf {
    /// The class as it would be: new, changed or unchanged.
    pub class: ClassRow,
    /// The plaintext bytes that would be stored in the class; may be 0.
    pub bytes: u64,
    /// The vendors that would be drained.
    pub without: Vec<VendorId>,
}

/// The predicted result of a scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WhatIfResult {
    /// For each vendor that is not revoked, the verdict that excludes it from the class, with the figure as
    /// in [`crate::fat::rows::EvaluatedVendor`]. `None` if the vendor is eligible.
    pub vendors: Vec<(VendorId, Option<(Verdict, u64)>)>,
    /// Where the new data would be stored.
    pub places: Vec<PredictedPlacement>,
    /// The plaintext bytes for which there would be no space.
    pub short_bytes: u64,
    /// The moves that would be needed.
    pub moves: PredictedMoves,
}

/// The predicted result of a scenario from format level 7 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prediction {
    pub result: WhatIfResult,
    pub layout: LayoutEffects,
}

/// The part of the new data that one vendor would store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PredictedPlacement {
    pub vendor: VendorId,
    pub device_class: String,
    /// The space that its copies would use, in bytes.
    pub space: u64,
    /// The cost of that space for a 30-day month, in micro-units of the cluster's currency.
    pub month_micro: u128,
}

/// The copies that would have to move, because their vendor is drained or the class no longer allows it. The
/// numbers are estimates unless `all` is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PredictedMoves {
    /// The number of copies that were examined.
    pub looked_at: u64,
    /// Every copy was examined, not just a sample.
    pub all: bool,
    /// The number of copies that would be created on other vendors.
    pub copies: u64,
    /// The space that those copies would use, in bytes.
    pub bytes: u64,
    /// The space that they would use on each target vendor, in bytes.
    pub to: Vec<(VendorId, u64)>,
    /// The numbers of chunks that could not get a required copy, by reason.
    pub short: Vec<(String, u64)>,
    /// The number of chunks that could not be read if the vendors disappeared without a drain.
    pub sole: u64,
}

/// Evaluates `scenario`. Examines at most [`WHAT_IF_COPIES_MAX`] copies, regardless of how much is stored.
///
/// # Errors
/// The outer error is a store failure. The inner rejection means that the class is invalid or a vendor does
/// not exist.
pub fn evaluate(rows: &dyn Read, scenario: &WhatIf) -> Result<Result<Prediction, Rejection>, StoreError> {
    let at = LogPosition {
        index: 0,
        cluster_time: query::cluster_time(rows)?,
    };
    let mut step = Step::new(rows, at, FORMAT_LEVEL);
    let before = query::class(rows, &scenario.class.name)?;
    match apply_scenario(&mut step, scenario).and_then(|()| Ok(predict(&step, scenario, before.as_ref())?)) {
        Ok(result) => Ok(Ok(result)),
        Err(TransitionError::Rejected(rejection)) => Ok(Err(rejection)),
        Err(TransitionError::Store(error)) => Err(error),
    }
}

/// Applies the scenario to the view of the table.
fn apply_scenario(step: &mut Step<'_>, scenario: &WhatIf) -> Result<(), TransitionError> {
    class::set(step, &scenario.class)?;
    for &vendor in &scenario.without {
        if query::vendor(step, vendor)?.is_none() {
            return Err(Rejection::NoSuchVendor(vendor).into());
        }
        let mut plan = query::vendor_plan(step, vendor)?;
        plan.drain = Some(step.at.cluster_time);
        step.put(Column::Vendors, keys::vendor_plan(vendor), &plan);
    }
    Ok(machines::refresh(step)?)
}

/// `before` is the current definition of the class.
fn predict(step: &Step<'_>, scenario: &WhatIf, before: Option<&ClassRow>) -> Result<Prediction, StoreError> {
    let class = &scenario.class;
    let spread = |class: &ClassRow| {
        let per_owner = class.bounds.max_copies_per_owner;
        (
            class.copies,
            class.data_shards,
            class.zones,
            class.device_class.clone(),
            per_owner,
        )
    };
    let has_spread_changed = before.is_some_and(|before| spread(before) != spread(class));
    let mut vendors = Vec::new();
    // The vendors whose copies may have to move.
    let mut affected_vendors = scenario.without.clone();
    for row in query::vendor_rows(step, query::Kinds::All)? {
        if row.state == VendorState::Revoked {
            continue;
        }
        let unfit_reason = match selection::check(class, &row) {
            Ok(()) => placement::check_availability(step, class, row.vendor)?.err(),
            Err(unfit) => Some(unfit),
        };
        // A vendor that is merely offline keeps its copies.
        let is_barred = placement::check_price_and_region(class, &row).is_err();
        if !scenario.without.contains(&row.vendor) && (has_spread_changed || is_barred) {
            affected_vendors.push(row.vendor);
        }
        let site = Site::new(&row, query::vendor_trust(step, row.vendor)?);
        let limited = Limits::of(class).excludes(&[], site).map(|it| (it.verdict(), 0));
        vendors.push((row.vendor, unfit_reason.as_ref().map(Into::into).or(limited)));
    }
    affected_vendors.sort_unstable();
    affected_vendors.dedup();
    let per_copy = space_for(class, scenario.bytes);
    let layout = spread::simulate_placement(step, class, per_copy, &|_| VendorLoad::default())?;
    let mut places = Vec::with_capacity(layout.rows.len());
    for (vendor, device_class, space) in layout.rows {
        let price = query::vendor(step, vendor)?.map_or(0, |row| row.characteristics.price);
        places.push(PredictedPlacement {
            vendor,
            device_class,
            space,
            month_micro: amount(u128::from(space) * u128::from(MONTH_MS), price),
        });
    }
    let (moves, effects) = predict_moves(step, scenario, &places, &affected_vendors)?;
    let result = WhatIfResult {
        vendors,
        short_bytes: plaintext_of(class, layout.shortfall).min(scenario.bytes),
        moves,
        places,
    };
    Ok(Prediction {
        result,
        layout: effects,
    })
}

/// Predicts the moves of copies on drained vendors, and of chunks that would violate the class's placement
/// rule, and the effects of the class's layout.
fn predict_moves(
    step: &Step<'_>,
    scenario: &WhatIf,
    places: &[PredictedPlacement],
    affected_vendors: &[VendorId],
) -> Result<(PredictedMoves, LayoutEffects), StoreError> {
    let mut predicted = PredictedMoves {
        all: true,
        ..PredictedMoves::default()
    };
    let mut vendors = Vendors::read_with(step, scenario.class.bounds.min_availability.is_some())?;
    let mut effects = LayoutEffects::new(&vendors, &scenario.class);
    for place in places {
        vendors.simulate_write(place.vendor, &scenario.class, place.space);
    }
    let each = WHAT_IF_COPIES_MAX
        .checked_div(affected_vendors.len())
        .unwrap_or(0)
        .max(1);
    let mut to = BTreeMap::new();
    let mut short: BTreeMap<String, u64> = BTreeMap::new();
    for (at, &vendor) in affected_vendors.iter().enumerate() {
        let sample = Sample::of(step, vendor, each)?;
        predicted.looked_at += sample.chunks.len() as u64;
        predicted.all &= sample.all;
        let mut found = SampleTotals::default();
        // Each chunk is evaluated once, with all its copies, in the sample of the first vendor that stores
        // it.
        let is_first = |chunk: &&StoredChunk| {
            affected_vendors[..at]
                .iter()
                .all(|earlier| !has_copy(chunk, *earlier))
        };
        for chunk in sample.chunks.iter().filter(is_first) {
            let is_drained = |copy: &CopyRow| scenario.without.contains(&copy.vendor);
            let is_affected = chunk.class == scenario.class.name
                || (scenario.class.name == STANDARD
                    && class::BUILT_IN.contains(&chunk.class.as_str())
                    && query::defined_class(step, &chunk.class)?.is_none());
            if is_affected {
                found.layout.add_conversion(&scenario.class, &chunk.row);
            }
            if is_affected || chunk.row.copies.iter().any(is_drained) {
                found.add(step, scenario, &mut vendors, chunk)?;
            }
        }
        effects.add_sample(&found.layout, |number| sample.scaled(number));
        predicted.copies += sample.scaled(found.copies);
        predicted.sole += sample.scaled(found.sole);
        for (target, bytes) in found.to {
            let bytes = sample.scaled(bytes);
            predicted.bytes = predicted.bytes.saturating_add(bytes);
            *to.entry(target).or_default() += bytes;
        }
        for (obstacle, chunks) in found.short {
            *short.entry(obstacle).or_default() += sample.scaled(chunks);
        }
    }
    predicted.to = to.into_iter().collect();
    predicted.short = short.into_iter().collect();
    Ok((predicted, effects))
}

/// The totals for the chunks of one sample.
#[derive(Default)]
struct SampleTotals {
    copies: u64,
    sole: u64,
    to: BTreeMap<VendorId, u64>,
    short: BTreeMap<String, u64>,
    layout: LayoutEffects,
}

impl SampleTotals {
    /// Simulates the leader's moves for `chunk` until it needs no more copies or shards, or cannot get one.
    fn add(
        &mut self,
        step: &Step<'_>,
        scenario: &WhatIf,
        vendors: &mut Vendors,
        chunk: &StoredChunk,
    ) -> Result<(), StoreError> {
        let is_drained = |copy: &CopyRow| scenario.without.contains(&copy.vendor);
        let sources = moves::sources(vendors, chunk);
        let remaining = chunk.row.count_distinct(|copy| {
            !is_drained(copy) && sources.contains(&(chunk.row.copy_id(copy), copy.vendor))
        });
        if remaining >= chunk.row.needed() {
            self.layout.add_repair(&chunk.row, &scenario.without);
        } else {
            self.sole += u64::from(scenario.without.iter().any(|vendor| has_copy(chunk, *vendor)));
        }
        let mut chunk = chunk.clone();
        for copy in &mut chunk.row.copies {
            if copy.state == CopyState::Good && is_drained(copy) {
                copy.state = CopyState::Leaving;
            }
        }
        let class = query::class(step, &chunk.class)?.unwrap_or_else(|| scenario.class.clone());
        // Each shard may take two steps, because the one that it replaces is trimmed before the next is placed.
        for _ in 0..2 * COPIES_MAX {
            let (targets, shard) = match moves::next_step(step, vendors, &chunk)? {
                Need::Copy { targets, shard, .. } => (targets, shard),
                Need::Rebuild { targets, shard, .. } => (targets, Some(shard)),
                Need::Blocked(obstacle) => {
                    *self.short.entry(obstacle.to_string()).or_default() += 1;
                    break;
                }
                Need::TrimSurplus => {
                    let surplus = chunks::surplus(step, &class, &chunk.row, None)?.unwrap_or_default();
                    chunk.row.copies.retain(|copy| !surplus.contains(&copy.vendor));
                    continue;
                }
                Need::DropCopy { .. } | Need::Nothing => break,
            };
            let Some((target, like)) = targets.first().copied().zip(chunk.row.copies.first().cloned()) else {
                break;
            };
            let copy_bytes = disk_space(chunk.row.contents_of(shard).plaintext_bytes, like.pieces);
            self.copies += 1;
            *self.to.entry(target).or_default() += copy_bytes;
            vendors.simulate_write(target, &class, copy_bytes);
            chunk.row.copies.push(CopyRow {
                vendor: target,
                state: CopyState::Good,
                kind: shard.map_or(CopyKind::Whole, CopyKind::Shard),
                device_class: class
                    .device_class
                    .clone()
                    .unwrap_or_else(|| like.device_class.clone()),
                ..like
            });
        }
        Ok(())
    }
}

fn has_copy(chunk: &StoredChunk, vendor: VendorId) -> bool {
    chunk.row.live_copies().any(|copy| copy.vendor == vendor)
}

/// Returns the space that the copy of `chunk` on `vendor` uses.
fn space_used_on(chunk: &StoredChunk, vendor: VendorId) -> u64 {
    let copy = chunk.row.live_copies().find(|copy| copy.vendor == vendor);
    copy.map_or(0, |copy| chunk.row.copy_space(copy))
}

/// Chunks that have a copy on one vendor: either all of them, or a sample spread over the order of their
/// leases, and therefore over their ages.
struct Sample {
    chunks: Vec<StoredChunk>,
    all: bool,
    /// The space used by all copies on the vendor, and by the sampled copies.
    space: (u64, u64),
}

impl Sample {
    fn of(step: &Step<'_>, vendor: VendorId, limit: usize) -> Result<Self, StoreError> {
        let (mut copies, more) = query::copies(step, vendor, None, limit)?;
        if let (true, Some((first, _))) = (more, copies.first().copied()) {
            let range = KeyRange::prefix(&vendor.0.to_be_bytes());
            let last = step.last_row::<ChunkLocation>(Column::Copies, &range)?;
            let last = last.and_then(|(key, _)| keys::tail(&key));
            let last = last.map_or(first, |name| CopyId::from_bytes(&name));
            copies = sample_copies(step, vendor, (first.lease, last.lease), limit)?;
        }
        let mut chunks = Vec::with_capacity(copies.len());
        for (_, place) in copies {
            let held =
                chunks::get(step, place)?.filter(|chunk| chunk.retained.is_none() && has_copy(chunk, vendor));
            chunks.extend(held);
        }
        let space_rows = query::spaces(step, vendor)?;
        let used = space_rows.iter().map(|(_, space)| space.used).sum();
        let sampled = chunks.iter().map(|chunk| space_used_on(chunk, vendor)).sum();
        Ok(Self {
            chunks,
            all: !more,
            space: (used, sampled),
        })
    }

    /// Extrapolates `number` from the sample to all copies on the vendor.
    fn scaled(&self, number: u64) -> u64 {
        let (used, sampled) = self.space;
        if self.all || sampled == 0 {
            return number;
        }
        let scaled = u128::from(number) * u128::from(used) / u128::from(sampled);
        u64::try_from(scaled).unwrap_or(u64::MAX)
    }
}

/// Returns up to `limit` copies on `vendor`, taken in equal numbers from up to [`SAMPLE_POINTS`] points
/// between two leases.
fn sample_copies(
    rows: &dyn Read,
    vendor: VendorId,
    (first, last): (LeaseId, LeaseId),
    limit: usize,
) -> Result<Vec<(CopyId, ChunkLocation)>, StoreError> {
    let number = limit.clamp(1, SAMPLE_POINTS);
    let width = ((last.0 - first.0) / number as u64).max(1);
    // A lease may have many copies, and the next lease may be far away, so points that lead to the same copy
    // are merged.
    let mut begins: Vec<(CopyId, CopyId)> = Vec::with_capacity(number);
    for point in 0..number as u64 {
        let chunk = ChunkId {
            lease: LeaseId(0),
            counter: 0,
        };
        let begin = CopyId {
            chunk,
            lease: LeaseId(first.0.saturating_add(point.saturating_mul(width))),
        };
        let (next, _) = query::copies(rows, vendor, Some(begin), 1)?;
        let next = next.first().map(|(copy, _)| *copy);
        let next = next.filter(|next| begins.last().is_none_or(|(_, known)| known != next));
        begins.extend(next.map(|next| (begin, next)));
    }
    let each = limit.checked_div(begins.len()).unwrap_or(0).max(1);
    let mut found: Vec<(CopyId, ChunkLocation)> = Vec::with_capacity(limit);
    for (begin, _) in begins {
        let read = found.last().map(|(last, _)| *last);
        let read = read.filter(|last| last.to_bytes() > begin.to_bytes());
        found.extend(query::copies(rows, vendor, Some(read.unwrap_or(begin)), each)?.0);
    }
    Ok(found)
}
