//! Calculates how much data of a class fits into the space of several vendors.
//!
//! The sum of their free bytes overstates it. The copies of a chunk must be on different vendors, and may
//! have to be in different zones or with different owners, so space that one vendor has in excess of the
//! others is unusable. The result is found by binary search over the bytes per copy. Each candidate size must
//! leave enough space for all copies within the limits, and must cover the required zones, which is checked
//! as a flow problem.
//!
//! In an erasure-coded class, a "copy" here is one shard of a full chunk, and the bytes per copy are about
//! 1/K of the data. Every shard is counted with the length of the first. Smaller chunks have fewer data
//! shards and take more space per byte, so the result holds for large objects.

use crate::fat::rows::ClassRow;
use crate::fat::site::Site;
use crate::fat::trust::Limits;
use crate::fat::trust::flow::{self, Link, index_of};
use crate::fat::{machines, placement};
use crate::levels::ERASURE_LEVEL;
use crate::units::disk_space;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// A vendor's failure domains, and the bytes that it has for a class.
pub type VendorSpace<'a> = (Site<'a>, u64);

/// The space of several vendors, grouped by the limits on how many copies of a chunk they may hold together.
#[derive(Debug)]
pub(crate) struct Pool {
    bytes: Vec<u64>,
    /// The index of each vendor's zone, if it has one.
    zone: Vec<Option<usize>>,
    zones: usize,
    /// The index of each vendor's group.
    group: Vec<usize>,
    /// The number of copies of a chunk that each group may hold.
    group_copies: Vec<u128>,
    /// The number of shards of a chunk that one zone may hold, if that is limited.
    zone_copies: Option<u32>,
    /// The number of copies or shards of a full chunk.
    pub(crate) copies: u32,
    /// The number of zones that a full chunk must cover.
    pub(crate) required_zones: usize,
}

/// The bytes that the groups and zones of a [`Pool`] may still take.
#[derive(Debug)]
pub(crate) struct Allowance<'a> {
    pool: &'a Pool,
    groups: Vec<u128>,
    zones: Vec<u128>,
}

impl Allowance<'_> {
    /// Returns the bytes that the vendor with index `at` may still take.
    pub(crate) fn spare(&self, at: usize) -> u64 {
        let of_zone = self.pool.zone[at].map_or(u128::MAX, |zone| self.zones[zone]);
        u64::try_from(self.groups[self.pool.group[at]].min(of_zone)).unwrap_or(u64::MAX)
    }

    /// Assigns up to `bytes` to the vendor with index `at`, and returns the amount.
    pub(crate) fn take(&mut self, at: usize, bytes: u64) -> u64 {
        let bytes = bytes.min(self.spare(at));
        self.groups[self.pool.group[at]] -= u128::from(bytes);
        if let Some(zone) = self.pool.zone[at] {
            self.zones[zone] -= u128::from(bytes);
        }
        bytes
    }
}

impl Pool {
    pub(crate) fn new<'a>(class: &ClassRow, spaces: impl Iterator<Item = VendorSpace<'a>>) -> Self {
        let (sites, bytes): (Vec<Site<'a>>, Vec<u64>) = spaces.unzip();
        let rule = full_chunk_rule(class);
        let (group, group_copies) = Limits::of(&rule).groups(&sites);
        let mut zones = BTreeMap::new();
        let zone = sites
            .iter()
            .map(|site| site.zone.map(|zone| index_of(&mut zones, zone)))
            .collect();
        Self {
            bytes,
            zone,
            zones: zones.len(),
            group,
            group_copies,
            zone_copies: class.max_copies_per_zone(),
            copies: rule.copies,
            required_zones: placement::required_zones(&rule),
        }
    }

    /// Returns what the groups and zones may hold when `bytes` are stored per copy.
    pub(crate) fn allowance(&self, bytes: u64) -> Allowance<'_> {
        let of_zone = self
            .zone_copies
            .map_or(u128::MAX, |copies| u128::from(copies) * u128::from(bytes));
        Allowance {
            pool: self,
            groups: self.group_limits(bytes),
            zones: vec![of_zone; self.zones],
        }
    }

    /// Returns the bytes that each group may hold when `bytes` are stored per copy.
    fn group_limits(&self, bytes: u64) -> Vec<u128> {
        let copies = self.group_copies.iter();
        copies.map(|copies| copies * u128::from(bytes)).collect()
    }

    /// Returns the bytes that each vendor must hold so that `bytes` have a copy in each of `zones` zones, as
    /// far as that is possible.
    pub(crate) fn cover_zones(&self, bytes: u64, zones: usize) -> Vec<u64> {
        let mut links = Vec::new();
        let mut linked = Vec::new();
        for (at, zone) in self.zone.iter().enumerate() {
            if let Some(zone) = *zone {
                links.push(Link {
                    group: self.group[at],
                    zone,
                    capacity: self.bytes[at].into(),
                });
                linked.push(at);
            }
        }
        let (of_zones, wanted) = (vec![bytes.into(); self.zones], zones as u128 * u128::from(bytes));
        let amounts = flow::distribute(&links, self.group_limits(bytes), of_zones, wanted);
        let mut shares = vec![0; self.bytes.len()];
        for (at, amount) in linked.into_iter().zip(amounts) {
            shares[at] = u64::try_from(amount).unwrap_or(u64::MAX);
        }
        shares
    }

    /// Returns the bytes that each vendor must hold so that `bytes` have as many of their copies as possible
    /// within the limits of groups and zones. No vendor holds two copies of the same data.
    pub(crate) fn fill(&self, bytes: u64) -> Vec<u64> {
        let mut allowance = self.allowance(bytes);
        let shares = self.bytes.iter().map(|free| bytes.min(*free)).enumerate();
        if self.zone_copies.is_none() {
            return shares.map(|(at, share)| allowance.take(at, share)).collect();
        }
        // Groups and zones overlap, so a greedy assignment may fail. Vendors without a zone are linked to an
        // additional zone that has no limit.
        let link = |(at, share): (usize, u64)| Link {
            group: self.group[at],
            zone: self.zone[at].unwrap_or(self.zones),
            capacity: share.into(),
        };
        let links: Vec<Link> = shares.map(link).collect();
        allowance.zones.push(u128::MAX);
        let wanted = u128::from(self.copies) * u128::from(bytes);
        let amounts = flow::distribute(&links, allowance.groups, allowance.zones, wanted).into_iter();
        amounts
            .map(|amount| u64::try_from(amount).unwrap_or(u64::MAX))
            .collect()
    }

    /// Returns whether all copies of `bytes` fit. Any placement that covers the zones can be extended to as
    /// many copies as the limits allow, so the two conditions are checked independently.
    fn fits(&self, bytes: u64) -> bool {
        let sum = |shares: Vec<u64>| -> u128 { shares.into_iter().map(u128::from).sum() };
        let zones = self.required_zones;
        sum(self.fill(bytes)) >= u128::from(self.copies) * u128::from(bytes)
            && (zones == 0 || sum(self.cover_zones(bytes, zones)) >= zones as u128 * u128::from(bytes))
    }

    /// See [`space_per_copy`].
    pub(crate) fn space_per_copy(&self) -> u64 {
        let all = self
            .bytes
            .iter()
            .fold(0u64, |sum, free| sum.saturating_add(*free));
        let (mut fits, mut beyond) = (0, all.saturating_add(1));
        while beyond - fits > 1 {
            let middle = fits + (beyond - fits) / 2;
            if self.fits(middle) {
                fits = middle;
            } else {
                beyond = middle;
            }
        }
        fits
    }
}

/// Returns the bytes per copy that fit into `spaces` with all the copies and zones that `class` requires,
/// within its [`Limits`].
#[must_use]
pub fn space_per_copy<'a>(class: &ClassRow, spaces: impl Iterator<Item = VendorSpace<'a>>) -> u64 {
    Pool::new(class, spaces).space_per_copy()
}

/// Returns, for each of `spaces`, how important it is that it gets a copy of the next chunk if all usable
/// space is to be filled. Higher is more urgent. Space that a vendor has in excess of the others would be
/// stranded at the end, and so would the excess of a machine, zone or owner that may hold only some copies of each
/// chunk.
#[must_use]
pub fn urgency(class: &ClassRow, spaces: &[VendorSpace<'_>]) -> Vec<u64> {
    let pool = Pool::new(class, spaces.iter().copied());
    let copies_in_one = match pool.required_zones {
        0 => None,
        zones => Some((u64::from(pool.copies) + 1).saturating_sub(zones as u64).max(1)),
    };
    let copies_in_one = copies_in_one
        .into_iter()
        .chain(pool.zone_copies.map(u64::from))
        .min();
    let (mut zones, mut groups) = (vec![0u64; pool.zones], vec![0u64; pool.group_copies.len()]);
    for (at, bytes) in pool.bytes.iter().enumerate() {
        if let Some(zone) = pool.zone[at] {
            zones[zone] = zones[zone].saturating_add(*bytes);
        }
        groups[pool.group[at]] = groups[pool.group[at]].saturating_add(*bytes);
    }
    let of_zone = |at: usize| Some(zones[pool.zone[at]?] / copies_in_one?);
    let of_group = |at: usize| {
        let copies = u64::try_from(pool.group_copies[pool.group[at]]).ok()?;
        let is_limited = copies < u64::from(pool.copies);
        groups[pool.group[at]].checked_div(copies).filter(|_| is_limited)
    };
    let share = machines::share(&full_chunk_rule(class));
    let sites: Vec<Site<'_>> = spaces.iter().map(|(site, _)| *site).collect();
    let has_shares =
        machines::has_machines(&sites) && machines::spread(&sites, share) >= pool.copies as usize;
    let of_machine = |at: usize| {
        let site = spaces[at].0;
        let beside = spaces
            .iter()
            .filter(|(other, _)| other.machine_id() == site.machine_id());
        has_shares.then(|| beside.fold(0, |sum, (_, bytes)| bytes.saturating_add(sum)) / share as u64)
    };
    let urgency = |at: usize| {
        of_zone(at)
            .max(of_group(at))
            .max(of_machine(at))
            .unwrap_or(0)
            .max(pool.bytes[at])
    };
    (0..spaces.len()).map(urgency).collect()
}

/// Returns the rule for a full chunk of `class`. It has fewer than K data shards if the class's chunks are too
/// small to be divided K ways.
#[must_use]
pub fn full_chunk_rule(class: &ClassRow) -> Cow<'_, ClassRow> {
    class.rule_for(class.stripe_shape(class.chunk_bytes))
}

/// Returns the bytes that a whole copy of a full chunk of `class` occupies. This is the most that one write
/// can need on a vendor, because an erasure-coded class falls back to copies while vendors are offline.
#[must_use]
pub fn chunk_space(class: &ClassRow) -> u64 {
    disk_space(class.chunk_bytes, class.pieces).max(1)
}

/// Returns the bytes that a chunk of `plaintext_bytes` occupies on one vendor: a copy, or its longest shard.
/// Reservations depend on this, so it ignores short shards, and is an upper bound at every format level.
#[must_use]
pub fn share_space(class: &ClassRow, plaintext_bytes: u64) -> u64 {
    let shape = class.stripe_shape_at(ERASURE_LEVEL, plaintext_bytes);
    let length = shape.map_or(plaintext_bytes, |shape| {
        shape.shard_plaintext_bytes(plaintext_bytes, 0)
    });
    disk_space(length, class.pieces).max(1)
}

/// Returns the bytes that a chunk of `plaintext_bytes` occupies on all its vendors together.
#[must_use]
pub fn total_space(class: &ClassRow, plaintext_bytes: u64) -> u64 {
    let Some(shape) = class.stripe_shape(plaintext_bytes) else {
        let copies = u64::from(class.parity_shards()) + 1;
        return disk_space(plaintext_bytes, class.pieces).saturating_mul(copies);
    };
    let space = |shard| disk_space(shape.shard_plaintext_bytes(plaintext_bytes, shard), class.pieces);
    (0..shape.shards()).map(space).sum()
}

/// Returns the bytes that one copy of `plaintext_bytes` occupies when it is stored in full chunks.
#[must_use]
pub fn space_for(class: &ClassRow, plaintext_bytes: u64) -> u64 {
    let (chunks, rest) = (
        plaintext_bytes / class.chunk_bytes,
        plaintext_bytes % class.chunk_bytes,
    );
    let rest = match rest {
        0 => 0,
        rest => share_space(class, rest),
    };
    chunks
        .saturating_mul(share_space(class, class.chunk_bytes))
        .saturating_add(rest)
}

/// Returns the plaintext bytes that occupy `space` bytes on one vendor when they are stored in full chunks.
#[must_use]
pub fn plaintext_of(class: &ClassRow, space: u64) -> u64 {
    let per_chunk = share_space(class, class.chunk_bytes);
    let bytes = u128::from(space) * u128::from(class.chunk_bytes) / u128::from(per_chunk);
    u64::try_from(bytes).unwrap_or(u64::MAX)
}
