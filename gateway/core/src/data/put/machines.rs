//! Spreads a new chunk over machines, and decides whether it may be acknowledged where it is stored. The terms are
//! those of [`ullage_model::fat::machines`].
//!
//! Whole copies cover the machines that are up. A stripe must survive the loss of a machine if the store's disks
//! allow that for its width, and gets fewer data shards while too few of them take data. Otherwise its shards go
//! anywhere, because narrow stripes could never be widened. Vendors that are neither disks nor on a named host
//! are unaffected.

use super::select::CopiesNeeded;
use super::snapshot::Snapshot;
use crate::cluster::session::ClusterView;
use ullage_model::fat::machines::{
    attainable, count_beside, has_machines, losses_survived, share, spread, turns, within_shares,
};
use ullage_model::fat::placement;
use ullage_model::fat::rows::{ClassRow, VendorRow, VendorState};
use ullage_model::fat::site::Site;
use ullage_model::fat::trust::Limits;
use ullage_model::ids::VendorId;

/// A machine counts as down for a chunk once this many of its disks have failed to store it. Trying each disk of a
/// large machine would use up the chunk's retries.
const FAILED_DISKS_MAX: usize = 2;

/// Returns the indexes of `candidates` in the order in which to choose `copies` more beside `held`. Those beyond
/// their machine's share follow the others, and those on machines that are down come last.
pub(super) fn order(
    rule: &ClassRow,
    held: &[Site<'_>],
    candidates: &[Site<'_>],
    copies: usize,
    failed: &[Site<'_>],
) -> Vec<usize> {
    let mut order: Vec<usize> = (0..candidates.len()).collect();
    if has_machines(held) || has_machines(candidates) {
        let sites = [held, candidates].concat();
        let helps = !rule.is_stripe() || spread(&sites, share(rule)) >= held.len() + copies;
        let turns = turns(&sites);
        order.sort_by_key(|at| {
            (
                is_down(failed, candidates[*at]),
                helps && turns[held.len() + at] >= share(rule),
            )
        });
    }
    order
}

/// Returns whether a new lease would give a better placement than `holders`.
pub(super) fn new_lease_helps(
    snapshot: &Snapshot,
    rule: &ClassRow,
    holders: &[VendorId],
    needed: CopiesNeeded<'_>,
) -> bool {
    let view = &*snapshot.view;
    let held = view.sites(holders);
    if !has_machines(&held) {
        return false;
    }
    let reached = spread(&held, share(rule));
    let helps = |pool: &[Site<'_>]| match rule.is_stripe() {
        true => attainable(rule, pool) >= held.len(),
        false => attainable(rule, pool) > reached || (held.len() == 1 && pool.len() > 1),
    };
    let is_best = reached == held.len() && (reached > 1 || rule.copies == 1);
    if is_best || !helps(&installed(view, rule)) {
        return false;
    }
    // After a recent lease or in a reservation, a new lease has the same vendors and only more space.
    let mut vendors = match snapshot.is_lease_recent || snapshot.is_reserved {
        true => snapshot.usable_vendors(rule),
        false => {
            let suitable = view
                .vendors
                .values()
                .filter(|info| placement::is_suitable(rule, &info.row));
            let suitable = suitable.map(|info| info.row.vendor);
            suitable
                .filter(|vendor| !snapshot.seems_offline(*vendor))
                .collect()
        }
    };
    vendors.retain(|vendor| holders.contains(vendor) || !needed.tried.contains(vendor));
    helps(&live_sites(view, &vendors, needed.failed))
}

/// Returns whether a chunk may be acknowledged with copies at only `holders`, after `failed` could not store it and
/// the vendors in `busy` were overloaded or full.
pub(super) fn is_safe(
    snapshot: &Snapshot,
    rule: &ClassRow,
    holders: &[VendorId],
    failed: &[VendorId],
    busy: &[VendorId],
) -> bool {
    let view = &*snapshot.view;
    let mut sites = view.sites(holders);
    if !has_machines(&sites) || rule.copies == 1 || survives(rule, &sites) {
        return true;
    }
    if rule.is_stripe() {
        return stripe_sites(snapshot, rule, failed).is_none();
    }
    // A complete chunk was placed as well as the leases allowed, unless another machine was merely overloaded.
    let mut others = match holders.len() >= rule.copies as usize {
        true => busy.to_vec(),
        false => snapshot.usable_vendors(rule),
    };
    others.retain(|vendor| !holders.contains(vendor) && !snapshot.seems_offline(*vendor));
    sites.extend(live_sites(view, &others, failed));
    match holders {
        [_] => Limits::of(rule).capacity(&[], &sites) < 2,
        _ => attainable(rule, &sites) < 2,
    }
}

/// Returns false if a stripe under `rule` would be unsafe even with a shard at every usable vendor.
pub(super) fn may_be_safe(snapshot: &Snapshot, rule: &ClassRow) -> bool {
    stripe_sites(snapshot, rule, &[]).is_none_or(|sites| survives(rule, &sites))
}

/// Returns the most shards that a stripe which replaces one under `rule` may have now.
pub(super) fn width_max(snapshot: &Snapshot, rule: &ClassRow, failed: &[VendorId]) -> usize {
    stripe_sites(snapshot, rule, failed).map_or(usize::MAX, |sites| sites.len())
}

/// Returns the usable vendors within their machines' shares, if a stripe under `rule` must survive a machine now.
fn stripe_sites<'a>(snapshot: &'a Snapshot, rule: &ClassRow, failed: &[VendorId]) -> Option<Vec<Site<'a>>> {
    let view = &*snapshot.view;
    let leased = view.sites(&snapshot.leased);
    if !rule.is_stripe() || !has_machines(&leased) || spread(&leased, 1) < 2 {
        return None;
    }
    let fits = |sites: &[Site<'_>]| attainable(rule, sites) >= rule.copies as usize;
    if !fits(&leased) && !fits(&installed(view, rule)) {
        return None;
    }
    let usable = live_sites(view, &snapshot.usable_vendors(rule), failed);
    (spread(&usable, 1) > 1).then(|| within_shares(rule, &usable))
}

/// Returns the vendors that would suit `rule` if they were online and their devices worked.
fn installed<'a>(view: &'a ClusterView, rule: &ClassRow) -> Vec<Site<'a>> {
    let suits = |row: &&VendorRow| {
        let devices = row
            .devices
            .iter()
            .filter(|it| placement::allows_device_class(rule, &it.class));
        row.state != VendorState::Revoked
            && devices.count() >= rule.pieces as usize
            && placement::check_price_and_region(rule, row).is_ok()
    };
    let rows = view.vendors.values().map(|info| &info.row);
    rows.filter(suits).map(|row| view.trust.site(row)).collect()
}

/// Returns the sites of `vendors`, except those that have `failed` or are on a machine that is down.
fn live_sites<'a>(view: &'a ClusterView, vendors: &[VendorId], failed: &[VendorId]) -> Vec<Site<'a>> {
    let mut sites = view.sites(vendors.iter().filter(|vendor| !failed.contains(vendor)));
    let failed = view.sites(failed);
    sites.retain(|site| !is_down(&failed, *site));
    sites
}

fn is_down(failed: &[Site<'_>], site: Site<'_>) -> bool {
    count_beside(failed, site) >= FAILED_DISKS_MAX
}

fn survives(rule: &ClassRow, held: &[Site<'_>]) -> bool {
    losses_survived(held, rule.data_shards.unwrap_or(1) as usize) > 0
}
