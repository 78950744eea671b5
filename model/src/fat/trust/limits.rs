//! Which vendors may hold copies of the same chunk. The leader, gateways and `decide` all use these
//! functions.
//!
//! - A class may limit the copies at vendors of one owner. Vendors without an assigned owner count as one
//!   owner.
//! - All vendors on probation together hold at most one copy, and never the only one.
//! - A zone holds at most as many shards of an erasure-coded chunk as the chunk has parity shards.
//!
//! Unlike the minimum number of zones, these limits do not relax while vendors are offline: a chunk has fewer copies
//! instead. Only repair exceeds the limit per zone, because a shard in any zone is better than none.

use super::flow::{self, Link, index_of};
use crate::fat::rows::{ClassRow, Verdict};
use crate::fat::site::Site;
use std::collections::{BTreeMap, BTreeSet};

pub use crate::rejection::PlacementLimit as Limit;

impl Limit {
    /// The verdict on a vendor that this limit excluded.
    #[must_use]
    pub fn verdict(self) -> Verdict {
        match self {
            Self::Owner(_) => Verdict::Owner,
            Self::Probation => Verdict::Probation,
            Self::Zone(_) => Verdict::Zone,
        }
    }
}

/// The limits on the copies of one chunk of a class.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    copies: usize,
    per_owner: Option<u32>,
    per_zone: Option<u32>,
}

impl Limits {
    /// The limits of `class`.
    #[must_use]
    pub fn of(class: &ClassRow) -> Self {
        Self::new(class.copies, class.bounds.max_copies_per_owner)
            .with_zone_limit(class.max_copies_per_zone())
    }

    /// The same limits with at most `per_zone` copies in one zone.
    #[must_use]
    pub fn with_zone_limit(self, per_zone: Option<u32>) -> Self {
        Self { per_zone, ..self }
    }

    /// The limits of a class with `copies` copies, at most `per_owner` of them with one owner.
    #[must_use]
    pub fn new(copies: u32, per_owner: Option<u32>) -> Self {
        Self {
            copies: copies as usize,
            per_owner,
            per_zone: None,
        }
    }

    /// Whether a limit could exclude any combination of `sites`.
    #[must_use]
    pub fn apply_to(self, sites: &[Site<'_>]) -> bool {
        let is_limited =
            |site: &Site<'_>| site.on_probation || (self.per_zone.is_some() && site.zone.is_some());
        self.per_owner.is_some() || sites.iter().any(is_limited)
    }

    /// The limit that prevents a copy at `next` in addition to those at `held`.
    #[must_use]
    pub fn excludes(self, held: &[Site<'_>], next: Site<'_>) -> Option<Limit> {
        if next.on_probation && (self.copies == 1 || held.iter().any(|site| site.on_probation)) {
            return Some(Limit::Probation);
        }
        if let Some(most) = self.per_zone.filter(|_| next.zone.is_some())
            && held.iter().filter(|site| site.zone == next.zone).count() >= most as usize
        {
            return Some(Limit::Zone(most));
        }
        let most = self.per_owner?;
        let of_owner = held.iter().filter(|site| site.owner == next.owner).count();
        (of_owner >= most as usize).then_some(Limit::Owner(most))
    }

    /// The limit that a chunk exceeds if all its copies are at `sites`.
    #[must_use]
    pub fn exceeded_by(self, sites: &[Site<'_>]) -> Option<Limit> {
        match sites {
            [only] if only.on_probation => Some(Limit::Probation),
            _ => (0..sites.len()).find_map(|at| self.excludes(&sites[..at], sites[at])),
        }
    }

    /// Chooses `copies` of `candidates` that keep the limits together with `held`, and bring the chunk to at
    /// least `zones` zones. Returns their indexes in ascending order, or `None` if no such choice exists.
    /// Earlier candidates are preferred.
    #[must_use]
    pub fn select(
        self,
        held: &[Site<'_>],
        candidates: &[Site<'_>],
        copies: usize,
        zones: usize,
    ) -> Option<Vec<usize>> {
        let search = Search {
            limits: Self {
                copies: self.copies.min(held.len() + copies),
                ..self
            },
            held,
            candidates,
            copies,
            zones,
        };
        search.complete(Vec::new(), true).or_else(|| search.exhaustive())
    }

    /// How many further copies, up to those of the class, `candidates` can hold in addition to `held`.
    /// Ignores zones.
    #[must_use]
    pub fn capacity(self, held: &[Site<'_>], candidates: &[Site<'_>]) -> usize {
        let most = candidates.len().min(self.copies);
        if !self.apply_to(candidates) {
            return most;
        }
        let fits = |copies: &usize| self.select(held, candidates, *copies, 0).is_some();
        (1..=most).rev().find(fits).unwrap_or(0)
    }

    /// The most copies at `sites` that can be part of a complete placement in `zones` zones.
    #[must_use]
    pub fn useful_copies(self, sites: &[Site<'_>], zones: usize) -> usize {
        let fits = |copies: &usize| {
            let zones = zones.saturating_sub(self.copies - copies);
            self.select(&[], sites, *copies, zones).is_some()
        };
        (1..=sites.len().min(self.copies)).rev().find(fits).unwrap_or(0)
    }

    /// The limit because of which `candidates` cannot hold `copies` copies in `zones` zones. `None` if they
    /// can, or if they could not without the limits either.
    #[must_use]
    pub fn obstacle(self, candidates: &[Site<'_>], copies: usize, zones: usize) -> Option<Limit> {
        let fits = |limits: Self, sites: &[Site<'_>]| limits.select(&[], sites, copies, zones).is_some();
        if !self.apply_to(candidates) || fits(self, candidates) {
            return None;
        }
        let mut proven = candidates.to_vec();
        for site in &mut proven {
            site.on_probation = false;
        }
        if fits(self, &proven) {
            return Some(Limit::Probation);
        }
        let unlimited = Self {
            per_owner: None,
            ..self
        };
        if fits(unlimited, &proven) {
            return self.per_owner.map(Limit::Owner);
        }
        self.per_zone
            .filter(|_| fits(unlimited.with_zone_limit(None), &proven))
            .map(Limit::Zone)
    }

    /// For each of `sites`, the round in which it is taken if every round gives each owner, each limited zone, and the vendors
    /// on probation, one chunk's worth of copies.
    #[must_use]
    pub fn rounds(self, sites: &[Site<'_>]) -> Vec<usize> {
        let mut of_owner: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        let mut of_zone: BTreeMap<(&str, &str), usize> = BTreeMap::new();
        let mut on_probation = 0;
        let mut rounds = Vec::with_capacity(sites.len());
        for site in sites {
            let earlier = of_owner.entry(site.owner).or_default();
            let mut round = self.per_owner.map_or(0, |most| *earlier / most.max(1) as usize);
            if let Some((most, zone)) = self.per_zone.zip(site.zone) {
                let in_zone = of_zone.entry(zone).or_default();
                round = round.max(*in_zone / most.max(1) as usize);
                *in_zone += 1;
            }
            rounds.push(round.max(if site.on_probation { on_probation } else { 0 }));
            *earlier += 1;
            on_probation += usize::from(site.on_probation);
        }
        rounds
    }

    /// Divides `sites` into groups for calculating capacity. Returns the group of each site, and the copies
    /// of a chunk that each group may hold.
    ///
    /// A vendor on probation is subject to two limits, but can be in only one group. If its owner is limited
    /// and also has other vendors, its space is therefore not counted. The result may be too low, but never
    /// too high.
    pub(crate) fn groups(self, sites: &[Site<'_>]) -> (Vec<usize>, Vec<u128>) {
        const UNCOUNTED: usize = 0;
        const PROBATION: usize = 1;
        const FIRST_OWNER: usize = 2;
        let is_limited = self.per_owner.is_some();
        let mut owners = BTreeMap::new();
        for site in sites.iter().filter(|site| !site.on_probation) {
            index_of(&mut owners, site.owner.filter(|_| is_limited));
        }
        let group = |site: &Site<'_>| match owners.get(&site.owner.filter(|_| is_limited)) {
            Some(owner) if !site.on_probation => FIRST_OWNER + owner,
            Some(_) if is_limited => UNCOUNTED,
            _ => PROBATION,
        };
        let mut copies = vec![0, u128::from(self.copies > 1)];
        copies.resize(
            FIRST_OWNER + owners.len(),
            self.per_owner.unwrap_or(u32::MAX).into(),
        );
        (sites.iter().map(group).collect(), copies)
    }
}

/// The arguments of [`Limits::select`].
#[derive(Clone, Copy)]
struct Search<'a> {
    limits: Limits,
    held: &'a [Site<'a>],
    candidates: &'a [Site<'a>],
    copies: usize,
    zones: usize,
}

impl<'a> Search<'a> {
    fn sites(&self, chosen: &[usize]) -> Vec<Site<'a>> {
        let mut sites = Vec::with_capacity(self.held.len() + self.copies);
        sites.extend(self.held);
        sites.extend(chosen.iter().map(|at| self.candidates[*at]));
        sites
    }

    /// Adds the first candidates that fit to `chosen`. This finds a choice whenever one exists, unless limits
    /// apply.
    fn complete(&self, mut chosen: Vec<usize>, allows_probation: bool) -> Option<Vec<usize>> {
        let mut sites = self.sites(&chosen);
        let mut zones: BTreeSet<_> = sites.iter().filter_map(|site| site.zone).collect();
        for (at, site) in self.candidates.iter().enumerate() {
            if chosen.len() >= self.copies {
                break;
            }
            let needs_new_zone = self.zones.saturating_sub(zones.len()) >= self.copies - chosen.len();
            if chosen.contains(&at)
                || (site.on_probation && !allows_probation)
                || (needs_new_zone && site.zone.is_none_or(|zone| zones.contains(&zone)))
                || self.limits.excludes(&sites, *site).is_some()
            {
                continue;
            }
            zones.extend(site.zone);
            sites.push(*site);
            chosen.push(at);
        }
        chosen.sort_unstable();
        (chosen.len() == self.copies && zones.len() >= self.zones).then_some(chosen)
    }

    /// Tries without a vendor on probation, and then with each of them.
    fn exhaustive(&self) -> Option<Vec<usize>> {
        if !self.limits.apply_to(self.candidates) {
            return None;
        }
        if let Some(chosen) = self.complete_by_zones(Vec::new()) {
            return Some(chosen);
        }
        // A vendor on probation adds one copy and at most one zone, so the other vendors must provide the
        // rest.
        let rest = Self {
            copies: self.copies.checked_sub(1)?,
            zones: self.zones.saturating_sub(1),
            ..*self
        };
        rest.complete_by_zones(Vec::new())?;
        let is_allowed =
            |site: &Site<'_>| site.on_probation && self.limits.excludes(self.held, *site).is_none();
        let allowed = self.candidates.iter().enumerate();
        allowed
            .filter(|(_, site)| is_allowed(site))
            .find_map(|(at, _)| self.complete_by_zones(vec![at]))
    }

    /// Completes `chosen` with vendors that are not on probation, and covers the missing zones first.
    fn complete_by_zones(&self, mut chosen: Vec<usize>) -> Option<Vec<usize>> {
        let sites = self.sites(&chosen);
        let covered: BTreeSet<_> = sites.iter().filter_map(|site| site.zone).collect();
        let (mut owners, mut zones) = (BTreeMap::new(), BTreeMap::new());
        let (mut links, mut linked) = (Vec::new(), Vec::new());
        for (at, site) in self.candidates.iter().enumerate() {
            if let Some(zone) = site
                .zone
                .filter(|zone| !site.on_probation && !covered.contains(zone))
            {
                links.push(Link {
                    group: index_of(&mut owners, site.owner),
                    zone: index_of(&mut zones, zone),
                    capacity: 1,
                });
                linked.push(at);
            }
        }
        let mut spare = vec![u128::from(self.limits.per_owner.unwrap_or(u32::MAX)); owners.len()];
        for owner in sites.iter().filter_map(|site| owners.get(&site.owner)) {
            spare[*owner] = spare[*owner].saturating_sub(1);
        }
        let missing = self.zones.saturating_sub(covered.len());
        let amounts = flow::distribute(&links, spare, vec![1; zones.len()], missing as u128);
        let used = linked.into_iter().zip(amounts).filter(|(_, amount)| *amount > 0);
        chosen.extend(used.map(|(at, _)| at));
        self.complete(chosen.clone(), false)
            .or_else(|| self.complete_within_zone_limit(chosen))
    }

    /// Completes `chosen` when both owners and zones are limited, where taking the first vendors that fit may
    /// use up an owner who is the only one in a later zone.
    fn complete_within_zone_limit(&self, mut chosen: Vec<usize>) -> Option<Vec<usize>> {
        let (per_owner, per_zone) = self.limits.per_owner.zip(self.limits.per_zone)?;
        let (mut owners, mut zones) = (BTreeMap::new(), BTreeMap::new());
        let is_available = |at: &usize| !chosen.contains(at) && !self.candidates[*at].on_probation;
        let available: Vec<usize> = (0..self.candidates.len()).filter(is_available).collect();
        let link = |at: &usize| Link {
            group: index_of(&mut owners, self.candidates[*at].owner),
            zone: index_of(&mut zones, self.candidates[*at].zone),
            capacity: 1,
        };
        let links: Vec<Link> = available.iter().map(link).collect();
        let sites = self.sites(&chosen);
        let spare = |most: u32, used: usize| u128::from(most).saturating_sub(used as u128);
        let (mut of_owners, mut of_zones) = (vec![0; owners.len()], vec![0; zones.len()]);
        for (owner, at) in owners {
            of_owners[at] = spare(per_owner, sites.iter().filter(|site| site.owner == owner).count());
        }
        for (zone, at) in zones {
            let most = if zone.is_some() { per_zone } else { u32::MAX };
            of_zones[at] = spare(most, sites.iter().filter(|site| site.zone == zone).count());
        }
        let missing = self.copies.saturating_sub(chosen.len());
        let amounts = flow::distribute(&links, of_owners, of_zones, missing as u128);
        let used = available
            .into_iter()
            .zip(amounts)
            .filter(|(_, amount)| *amount > 0);
        chosen.extend(used.map(|(at, _)| at));
        self.complete(chosen, false)
    }
}
