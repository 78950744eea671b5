//! Chooses the vendors for a chunk's copies or shards. The choice is a pure function of a [`Snapshot`], the
//! candidates and a source of random numbers.
//!
//! The candidates are shuffled with weights for path score, free space and readiness, so that equally good
//! vendors share the load. Disks are ordered by [`proportional`] instead. The first candidates that satisfy the
//! class's placement rule are chosen.
//!
//! While vendors are offline, a chunk may be placed with fewer copies, down to the class's write quorum.
//! Vendors that seem to be offline are tried only if the quorum cannot be reached without them, and dead or
//! revoked ones never are.

#[cfg(test)]
mod random_topologies;
#[cfg(test)]
pub(super) mod tests;

use super::load_weights::LoadWeights;
use super::snapshot::Snapshot;
use super::{machines, proportional, zones};
use crate::cluster::paths::{AvoidReason, Ranking};
use crate::cluster::session::ClusterView;
use ullage_model::fat::capacity::{self, VendorSpace};
use ullage_model::fat::placement;
use ullage_model::fat::rows::{ClassRow, VendorState};
use ullage_model::fat::site::Site;
use ullage_model::fat::tolerance::Tolerance;
use ullage_model::fat::trust::Limits;
use ullage_model::ids::VendorId;

/// The constraints on additional copies of a chunk.
#[derive(Clone, Copy, Debug)]
pub struct CopiesNeeded<'a> {
    /// The number of additional copies.
    pub copies: usize,
    /// The number that is sufficient while vendors are offline.
    pub write_quorum: usize,
    /// Vendors that have already been tried or have a copy.
    pub tried: &'a [VendorId],
    /// The tried vendors that failed for another reason than load or space.
    pub failed: &'a [VendorId],
    /// Vendors that have a copy, which count towards the zone constraint.
    pub holders: &'a [VendorId],
}

/// The vendors that have not been tried, and at which the leases have space for a copy.
#[derive(Debug)]
pub(super) struct Candidates {
    /// Each vendor with its unused leased bytes.
    pub(super) with_space: Vec<(VendorId, u64)>,
    pub(super) ranking: Ranking,
    pub(super) readiness: LoadWeights,
}

/// Whether a chunk can still wait for a lease with space on more machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leases {
    MayGrow,
    Final,
}

/// Returns the vendors for the copies in `needed` with their scores, or `None` if the chunk needs another lease.
pub(super) fn select(
    snapshot: &Snapshot,
    rule: &ClassRow,
    candidates: &Candidates,
    needed: CopiesNeeded<'_>,
    leases: Leases,
    mut random: impl FnMut(VendorId) -> u64,
) -> Option<Vec<(VendorId, u16)>> {
    let (view, ranking, with_space) = (&*snapshot.view, &candidates.ranking, &candidates.with_space);
    let mut order = order(ranking, with_space, &candidates.readiness, &mut random);
    if snapshot.is_reserved {
        most_urgent_first(rule, view, &mut order, with_space);
    } else if with_space.iter().all(|(vendor, _)| view.is_disk(*vendor)) {
        proportional::reorder(&mut order, ranking, with_space, needed.copies, random);
    }
    let needed = CopiesNeeded {
        // If enough vendors are online but the leases have no space left at them, request a new lease instead
        // of writing fewer copies.
        write_quorum: if are_enough_online(snapshot, rule, needed) {
            needed.copies
        } else {
            needed.write_quorum
        },
        ..needed
    };
    let chosen = choose(rule, view, &order, needed)?;
    let mut holders = needed.holders.to_vec();
    holders.extend(chosen.iter().map(|(vendor, _)| *vendor));
    // If the leases have no space left in a zone or on a machine that is up, the chunk waits for the next lease.
    if chosen.len() < needed.copies
        && !rule.is_stripe()
        && !zones::is_safe(snapshot, rule, &holders, needed.tried)
    {
        return None;
    }
    if leases == Leases::MayGrow && machines::new_lease_helps(snapshot, rule, &holders, needed) {
        return None;
    }
    Some(chosen)
}

/// Returns whether the online vendors of the newest lease could take all of `needed.copies` if they had space.
fn are_enough_online(snapshot: &Snapshot, rule: &ClassRow, needed: CopiesNeeded<'_>) -> bool {
    let is_online = |vendor: &&VendorId| {
        !needed.holders.contains(vendor)
            && !needed.tried.contains(vendor)
            && !snapshot.seems_offline(**vendor)
    };
    let online = snapshot.view.sites(snapshot.leased.iter().filter(is_online));
    let (limits, held) = (Limits::of(rule), snapshot.view.sites(needed.holders));
    match placement::required_zones(rule) {
        0 => limits.capacity(&held, &online) >= needed.copies,
        zones => limits.select(&held, &online, needed.copies, zones).is_some(),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) vendor: VendorId,
    pub(super) score: u16,
    /// The vendor seems to be offline, and is tried only if the class's rule cannot be met without it.
    pub(super) offline: bool,
}

/// Returns the vendors in the order in which to try them. The preferred vendors come first, shuffled by
/// weight (score, free space and readiness) so that equally good ones share the load. Avoided vendors follow
/// as a last resort.
fn order(
    ranking: &Ranking,
    with_space: &[(VendorId, u64)],
    readiness: &LoadWeights,
    mut random: impl FnMut(VendorId) -> u64,
) -> Vec<Candidate> {
    let max_unused = with_space
        .iter()
        .map(|&(_, unused)| unused)
        .max()
        .unwrap_or(1)
        .max(1);
    let mut keyed: Vec<(f64, VendorId, u16)> = Vec::with_capacity(ranking.chosen.len());
    for &(vendor, score) in &ranking.chosen {
        let unused = with_space
            .iter()
            .find(|(with, _)| *with == vendor)
            .map_or(0, |(_, unused)| *unused);
        let weight = (f64::from(score) / 1000.0).powi(2) * (0.1 + 0.9 * ratio(unused, max_unused));
        let weight = weight * readiness.weight(vendor);
        // Weighted random sampling without replacement (Efraimidis and Spirakis): sort by u^(1/w), where w is
        // the weight.
        let sample = ratio(random(vendor), u64::MAX);
        keyed.push((
            sample.max(f64::MIN_POSITIVE).ln() / weight.max(1e-6),
            vendor,
            score,
        ));
    }
    keyed.sort_by(|a, b| b.0.total_cmp(&a.0));
    let usable = |reason: &AvoidReason| {
        !matches!(
            reason,
            AvoidReason::State(VendorState::Dead | VendorState::Revoked) | AvoidReason::AlreadyTried
        )
    };
    let avoided = ranking.avoided.iter().filter(|(_, _, reason)| usable(reason));
    let chosen = keyed.into_iter().map(|(_, vendor, score)| Candidate {
        vendor,
        score,
        offline: false,
    });
    let avoided = avoided.map(|&(vendor, score, reason)| Candidate {
        vendor,
        score,
        offline: reason.implies_offline(),
    });
    chosen.chain(avoided).collect()
}

/// Orders the vendors so that a reservation is consumed evenly. Its last bytes then still have enough vendors
/// and zones for all their copies.
fn most_urgent_first(
    class: &ClassRow,
    view: &ClusterView,
    order: &mut [Candidate],
    with_space: &[(VendorId, u64)],
) {
    let vendor_space = |(vendor, unused): &(VendorId, u64)| {
        let info = view.vendors.get(vendor);
        (
            info.map(|info| view.trust.site(&info.row)).unwrap_or_default(),
            *unused,
        )
    };
    let spaces: Vec<VendorSpace<'_>> = with_space.iter().map(vendor_space).collect();
    let urgency = capacity::urgency(class, &spaces);
    order.sort_by_key(|it| {
        let at = with_space.iter().position(|(with, _)| *with == it.vendor);
        let left = at.map_or((0, 0), |at| (urgency[at], with_space[at].1));
        (it.offline, std::cmp::Reverse(left))
    });
}

/// Returns the first vendors of `order` that satisfy `needed`. It chooses all copies if enough vendors are
/// online, and otherwise as many as possible, down to the write quorum. Vendors that seem to be offline are
/// used only if that fails.
fn choose(
    class: &ClassRow,
    view: &ClusterView,
    order: &[Candidate],
    needed: CopiesNeeded<'_>,
) -> Option<Vec<(VendorId, u16)>> {
    // Skip vendors that no longer meet the class's terms, which may have changed since the space was leased.
    let allowed = order.iter().filter_map(|candidate| {
        let row = &view.vendors.get(&candidate.vendor)?.row;
        placement::check_price_and_region(class, row).ok()?;
        Some((*candidate, view.trust.site(row)))
    });
    let allowed = Vec::from_iter(allowed);
    let online = Vec::from_iter(allowed.iter().copied().filter(|(it, _)| !it.offline));
    let write_quorum = needed.write_quorum.clamp(1, needed.copies.max(1));
    for order in [&online, &allowed] {
        for copies in (write_quorum..=needed.copies).rev() {
            let chosen = choose_all(class, view, order, CopiesNeeded { copies, ..needed });
            if chosen.is_some() {
                return chosen;
            }
        }
    }
    None
}

/// Returns the first vendors of `order` that can hold all of `needed.copies` under the class's zone rule and
/// its [`Limits`], spread over machines.
fn choose_all(
    class: &ClassRow,
    view: &ClusterView,
    order: &[(Candidate, Site<'_>)],
    needed: CopiesNeeded<'_>,
) -> Option<Vec<(VendorId, u16)>> {
    let scored = order.iter().map(|(it, site)| ((it.vendor, it.score), *site));
    let (vendors, sites): (Vec<(VendorId, u16)>, Vec<Site<'_>>) = scored.unzip();
    let total = needed.holders.len() + needed.copies;
    let required = placement::required_zones_for(class, total);
    // A chunk that lacks copies may lack zones too, but only those that it cannot get.
    let preferred = match Tolerance::of(class).zones {
        losses if losses > 0 && total < class.copies as usize => required.max(losses + 1),
        _ => required,
    };
    let held = view.sites(needed.holders);
    let order = machines::order(class, &held, &sites, needed.copies, &view.sites(needed.failed));
    let sites: Vec<Site<'_>> = order.iter().map(|at| sites[*at]).collect();
    let select = |zones| Limits::of(class).select(&held, &sites, needed.copies, zones);
    let chosen = (required..=preferred).rev().find_map(select)?;
    Some(chosen.into_iter().map(|at| vendors[order[at]]).collect())
}

#[expect(clippy::cast_precision_loss, reason = "a weight needs no more than 53 bits")]
pub(super) fn ratio(part: u64, whole: u64) -> f64 {
    part as f64 / whole as f64
}
