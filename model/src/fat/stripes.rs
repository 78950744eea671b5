//! Decides which copies of an erasure-coded chunk are surplus.
//!
//! Whole copies are interchangeable, but shards are not: a copy of a shard is surplus only if another copy of
//! the same shard counts towards the class. Duplicates arise when a shard moves, and when a vendor returns
//! after its shard was rebuilt. They are deleted even while other shards are missing, because their vendors
//! may be the only ones that could take those shards.

use crate::fat::rows::{ChunkRow, ClassRow, CopyRow, CopyState, VendorRow, VendorState};
use crate::fat::site::Site;
use crate::fat::trust::Limits;
use crate::fat::{machines, placement, query};
use crate::ids::VendorId;
use crate::planted::{Defect, is_planted};
use crate::store::{Read, StoreError};
use std::collections::{BTreeMap, BTreeSet};

/// The most ways of choosing among duplicates that are compared.
const CHOICES_MAX: usize = 256;

/// Implements [`super::chunks::surplus`] for a stripe. `qualifying` are the vendors whose copies count towards
/// `rule`, with those whose copies should be deleted first at the front.
pub(super) fn surplus(
    rows: &dyn Read,
    rule: &ClassRow,
    chunk: &ChunkRow,
    qualifying: &[VendorRow],
) -> Result<Option<Vec<VendorId>>, StoreError> {
    let live = || {
        chunk
            .local_copies()
            .filter(|copy| copy.state != CopyState::Deleting)
    };
    let sites = query::sites(rows, qualifying.iter())?;
    let mut holders: BTreeMap<Option<u8>, Vec<(VendorId, Site<'_>)>> = BTreeMap::new();
    let mut on_healthy_vendor = BTreeSet::new();
    for (row, site) in qualifying.iter().zip(sites).rev() {
        let Some(copy) = live().find(|copy| copy.vendor == row.vendor) else {
            continue;
        };
        // A better placement does not justify replacing a readable shard with one that may never return.
        if row.state == VendorState::Healthy {
            on_healthy_vendor.insert(copy.shard());
        } else if on_healthy_vendor.contains(&copy.shard()) {
            continue;
        }
        holders.entry(copy.shard()).or_default().push((row.vendor, site));
    }
    let spread = machines::required_spread(rows, rule)?;
    let (kept, score) = best_choice(rule, &holders, spread);
    let is_satisfied = score.well_placed == rule.copies as usize && score.spread == spread;
    let is_surplus = |copy: &&CopyRow| {
        let is_replaced = holders.contains_key(&copy.shard()) || is_planted(Defect::LastShardTrimmed);
        is_replaced && !kept.contains(&copy.vendor)
    };
    let surplus: Vec<VendorId> = live().filter(is_surplus).map(|copy| copy.vendor).collect();
    Ok((!surplus.is_empty() || is_satisfied).then_some(surplus))
}

/// The quality of a choice of holders. Zones and limits take precedence over machines.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    well_placed: usize,
    /// At most the required spread, so that a spread which protects nothing does not undo a move.
    spread: usize,
}

/// Chooses one holder of each shard, so that as many shards as possible are within the class's zones and
/// limits, and then within their machines' shares. Earlier holders are preferred.
fn best_choice(
    rule: &ClassRow,
    holders: &BTreeMap<Option<u8>, Vec<(VendorId, Site<'_>)>>,
    required_spread: usize,
) -> (Vec<VendorId>, Score) {
    let (limits, zones) = (Limits::of(rule), placement::required_zones(rule));
    let choices = holders.values().map(Vec::len).fold(1, usize::saturating_mul);
    let mut best: Option<(Vec<VendorId>, Score)> = None;
    for mut choice in 0..choices.min(CHOICES_MAX) {
        let pick = |of_shard: &Vec<_>| {
            let holder = of_shard[choice % of_shard.len()];
            choice /= of_shard.len();
            holder
        };
        let (vendors, sites): (Vec<VendorId>, Vec<Site<'_>>) = holders.values().map(pick).unzip();
        let score = Score {
            well_placed: limits.useful_copies(&sites, zones),
            spread: match required_spread {
                0 => 0,
                _ => machines::spread(&sites, machines::share(rule)),
            },
        };
        if score.well_placed == holders.len() && score.spread >= required_spread.min(holders.len()) {
            return (vendors, score);
        }
        if best.as_ref().is_none_or(|(_, most)| score > *most) {
            best = Some((vendors, score));
        }
    }
    best.unwrap_or_default()
}
