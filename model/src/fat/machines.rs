//! The machine as a failure domain between vendor and zone. The disks of a node are separate vendors that fail
//! together, and so are the Pods on one Kubernetes host.
//!
//! A machine's *share* of a chunk is one whole copy, or as many shards as the stripe can lose. A chunk's *spread* is
//! the number of its copies or shards that are within those shares. Unlike the [`Limits`], shares never cause a
//! rejection, because the same class must work on one machine and on many. Gateways and the leader choose the
//! greatest spread that they can, and a chunk is misplaced while the vendors would allow a better one.
//!
//! Evaluating a chunk must not read every vendor, so [`SpreadRow`] stores what the vendors allow for each class, and
//! a change of it starts a placement scan. A vendor counts until it is drained, declared lost or without a working
//! device, so a restart moves nothing. The row does not exist before the first disk or host registers.

use crate::codec::versioned;
use crate::fat::cluster::STANDARD;
use crate::fat::rows::{ClassRow, CopyState, Terms, VendorRow, VendorState};
use crate::fat::site::Site;
use crate::fat::trust::Limits;
use crate::fat::{keys, margin, placement, placement_scan, plan, query};
use crate::ids::Digest;
use crate::limits::COPIES_MAX;
use crate::signature::PublicKey;
use crate::step::{ReadRows, Step};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The spread that the vendors allow, by the name of each defined class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpreadRow(pub BTreeMap<String, ClassSpread>);

versioned!(SpreadRow);

/// The spread that the vendors which suit one class allow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassSpread {
    /// The number of machines that whole copies can cover.
    pub machines: usize,
    /// The most shards of a stripe that survives the loss of a machine, for 1, 2, ... parity shards. Chunks that
    /// await conversion need not have the parity of their class.
    pub widest_stripes: Vec<usize>,
}

impl ClassSpread {
    fn new(class: &ClassRow, pool: &[Site<'_>]) -> Self {
        if spread(pool, 1) < 2 {
            return Self::default();
        }
        let widest = |parity| {
            let rule = ClassRow {
                copies: COPIES_MAX,
                data_shards: Some(COPIES_MAX - parity),
                ..class.clone()
            };
            attainable(&rule, pool)
        };
        Self {
            machines: attainable(&class.rule_for(None), pool),
            widest_stripes: (1..=COPIES_MAX - 2).map(widest).collect(),
        }
    }

    /// Returns the most shards, up to those of `rule`, that a stripe with its parity can have within the shares.
    fn shards(&self, rule: &ClassRow) -> usize {
        let widest = self
            .widest_stripes
            .get(share(rule) - 1)
            .filter(|_| rule.is_stripe());
        widest.map_or(0, |widest| (*widest).min(rule.copies as usize))
    }
}

/// Returns the copies or shards of a chunk under `rule` that one machine should hold at most.
#[must_use]
pub fn share(rule: &ClassRow) -> usize {
    match rule.is_stripe() {
        true => rule.parity_shards().max(1) as usize,
        false => 1,
    }
}

/// Returns, for each of `sites`, the number of earlier ones on its machine.
#[must_use]
pub fn turns(sites: &[Site<'_>]) -> Vec<usize> {
    let mut counts = BTreeMap::new();
    let mut turns = Vec::with_capacity(sites.len());
    for site in sites {
        let earlier = counts.entry(site.machine_id()).or_insert(0);
        turns.push(*earlier);
        *earlier += 1;
    }
    turns
}

/// Returns how many of `sites` remain if each machine keeps at most `share`.
#[must_use]
pub fn spread(sites: &[Site<'_>], share: usize) -> usize {
    turns(sites).into_iter().filter(|turn| *turn < share).count()
}

/// Returns how many of `sites` are on the machine of `site`.
#[must_use]
pub fn count_beside(sites: &[Site<'_>], site: Site<'_>) -> usize {
    sites
        .iter()
        .filter(|it| it.machine_id() == site.machine_id())
        .count()
}

/// Returns the first of `sites` on each machine, up to its share under `rule`.
#[must_use]
pub fn within_shares<'a>(rule: &ClassRow, sites: &[Site<'a>]) -> Vec<Site<'a>> {
    let sites = sites.iter().zip(turns(sites));
    sites
        .filter(|(_, turn)| *turn < share(rule))
        .map(|(site, _)| *site)
        .collect()
}

/// Returns the greatest spread that a chunk under `rule` can have in `pool` within its [`Limits`].
#[must_use]
pub fn attainable(rule: &ClassRow, pool: &[Site<'_>]) -> usize {
    let (limits, mut sites) = (Limits::of(rule), within_shares(rule, pool));
    if limits.apply_to(&sites) {
        drop_interchangeable(&mut sites, rule.copies as usize);
    }
    limits.capacity(&[], &sites)
}

/// Keeps only as many owners in a zone, and vendors of each, as a chunk with `copies` copies can use. A search that fails
/// passes over all sites again for each vendor on probation, which would stall `decide` in a large cluster.
fn drop_interchangeable(sites: &mut Vec<Site<'_>>, copies: usize) {
    let mut kinds: BTreeMap<_, BTreeMap<_, usize>> = BTreeMap::new();
    sites.retain(|site| {
        let owners = kinds.entry((site.zone, site.on_probation)).or_default();
        if owners.len() >= copies && !owners.contains_key(&site.owner) {
            return false;
        }
        let count = owners.entry(site.owner).or_default();
        *count += 1;
        *count == 1 || (*count <= copies && !site.on_probation)
    });
}

/// Returns how many machines may be lost while `needed` of `holders` remain.
#[must_use]
pub fn losses_survived(holders: &[Site<'_>], needed: usize) -> usize {
    let firsts = holders.iter().zip(turns(holders)).filter(|(_, turn)| *turn == 0);
    let mut counts: Vec<usize> = firsts.map(|(site, _)| count_beside(holders, *site)).collect();
    counts.sort_unstable();
    let mut left = holders.len();
    let is_survived = |count: &usize| {
        left -= count;
        left >= needed
    };
    counts.into_iter().rev().take_while(is_survived).count()
}

/// Orders `ranked` so that the best vendor of each machine comes first, then the second best, and so on.
pub(super) fn interleave<T>(ranked: Vec<T>, site: fn(&T) -> Site<'_>) -> Vec<T> {
    let sites: Vec<Site<'_>> = ranked.iter().map(site).collect();
    if !has_machines(&sites) {
        return ranked;
    }
    let mut ranked: Vec<(usize, T)> = turns(&sites).into_iter().zip(ranked).collect();
    ranked.sort_by_key(|(turn, _)| *turn);
    ranked.into_iter().map(|(_, item)| item).collect()
}

/// Returns whether machines affect a choice among `sites`.
#[must_use]
pub fn has_machines(sites: &[Site<'_>]) -> bool {
    sites.iter().any(|site| site.is_disk || site.is_on_host)
}

/// Returns the spread below which a chunk under `rule` is misplaced. It is 0 if no placement of the chunk would
/// survive the loss of a machine, and in a store without disks or hosts.
pub fn required_spread(rows: &dyn Read, rule: &ClassRow) -> Result<usize, StoreError> {
    let SpreadRow(classes) = stored(rows)?.unwrap_or_default();
    // A built-in class without a definition has the rule of `STANDARD`.
    let Some(allowed) = classes.get(&rule.name).or_else(|| classes.get(STANDARD)) else {
        return Ok(0);
    };
    Ok(match rule.is_stripe() {
        true if allowed.shards(rule) == rule.copies as usize => rule.copies as usize,
        false if allowed.machines > 1 => allowed.machines,
        _ => 0,
    })
}

/// Returns whether the vendor with `key` may register as a disk, which affects the whole store. The disk of a node is one
/// from its first registration, and joins with the join key, whose invitations have no terms.
pub fn may_be_disk(rows: &dyn Read, key: &PublicKey, invite: Option<&Digest>) -> Result<bool, StoreError> {
    Ok(match (query::vendor_by_key(rows, key)?, invite) {
        (Some(known), _) => known.characteristics.disk().is_some(),
        (None, Some(secret)) => query::invite(rows, secret)?.is_none_or(|row| row.terms == Terms::default()),
        (None, None) => true,
    })
}

/// Updates the row after a vendor has registered or reported its devices, and creates it for the first disk or host.
pub(super) fn on_report(
    step: &mut Step<'_>,
    before: Option<&VendorRow>,
    now: &VendorRow,
) -> Result<(), StoreError> {
    let devices = |row: &VendorRow| -> Vec<_> {
        row.devices
            .iter()
            .map(|it| (it.class.clone(), it.state))
            .collect()
    };
    let is_unchanged = |before: &VendorRow| {
        before.name == now.name
            && before.characteristics.location == now.characteristics.location
            && devices(before) == devices(now)
    };
    if before.is_some_and(is_unchanged) {
        return Ok(());
    }
    match now.characteristics.disk().is_some() || now.characteristics.host().is_some() {
        true => enable(step),
        false => refresh(step),
    }
}

/// Adopts the hosts that vendors have named before the cluster reached `HOSTS_LEVEL`.
pub(super) fn adopt_hosts(step: &mut Step<'_>) -> Result<(), StoreError> {
    let mut has_hosts = false;
    for before in query::vendor_rows(step, query::Kinds::Own)? {
        let mut now = before.clone();
        now.characteristics.adopt_host();
        if now.characteristics.host().is_some() && now.state != VendorState::Revoked {
            step.put(Column::Vendors, keys::vendor(now.vendor), &now);
            plan::on_vendor_change(step, Some(&before), &now)?;
            margin::on_registration(step, Some(&before), &now)?;
            has_hosts = true;
        }
    }
    if has_hosts { enable(step) } else { Ok(()) }
}

fn enable(step: &mut Step<'_>) -> Result<(), StoreError> {
    if !is_in_use(step)? {
        put(step, &SpreadRow::default());
    }
    refresh(step)
}

/// Returns whether a disk or a host has ever registered.
pub(super) fn is_in_use(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(rows.get(Column::System, keys::MACHINE_SPREAD)?.is_some())
}

/// Updates the row, if it exists, and has the chunks evaluated again if that affects any. The first step of a vendor
/// scan calls this, so a change that starts such a scan need not.
pub(crate) fn refresh(step: &mut Step<'_>) -> Result<(), StoreError> {
    let Some(before) = stored(step)? else {
        return Ok(());
    };
    let now = evaluate(step)?;
    if now == before {
        return Ok(());
    }
    let is_affected = |class: &ClassRow| {
        let of = |row: &SpreadRow| {
            row.0
                .get(&class.name)
                .map_or((0, 0), |it| (it.machines, it.shards(class)))
        };
        of(&before) != of(&now)
    };
    if query::classes(step)?.iter().any(is_affected) || query::unconverted_count(step)? > 0 {
        placement_scan::begin(step)?;
    }
    put(step, &now);
    Ok(())
}

pub fn evaluate(rows: &dyn Read) -> Result<SpreadRow, StoreError> {
    let mut vendors = Vec::new();
    for row in query::vendor_rows(rows, query::Kinds::Own)? {
        if query::vendor_plan(rows, row.vendor)?.copy_state(&row) == CopyState::Good {
            vendors.push(row);
        }
    }
    let mut classes = BTreeMap::new();
    for class in query::classes(rows)? {
        let suitable = vendors.iter().filter(|row| placement::is_suitable(&class, row));
        let allowed = ClassSpread::new(&class, &query::sites(rows, suitable)?);
        classes.insert(class.name, allowed);
    }
    Ok(SpreadRow(classes))
}

pub fn stored(rows: &dyn Read) -> Result<Option<SpreadRow>, StoreError> {
    rows.row(Column::System, keys::MACHINE_SPREAD)
}

fn put(step: &mut Step<'_>, row: &SpreadRow) {
    step.put(Column::System, Bytes::from_static(keys::MACHINE_SPREAD), row);
}
