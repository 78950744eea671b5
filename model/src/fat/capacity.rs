//! Calculates how much data of a class fits into the space of several vendors.
//!
//! The sum of their free bytes overstates it. The copies of a chunk must be on different vendors, and may
//! have to be in different zones or with different owners, so space that one vendor has in excess of the
//! others is unusable. The result is found by binary search over the bytes per copy. Each candidate size must
//! leave enough space for all copies within the limits, and must cover the required zones, which is checked
//! as a flow problem.

use crate::fat::placement;
use crate::fat::rows::ClassRow;
use crate::fat::site::Site;
use crate::fat::trust::Limits;
use crate::fat::trust::flow::{self, Link, index_of};
use crate::units::max_disk_space;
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
    pub(crate) group: Vec<usize>,
    /// The number of copies of a chunk that each group may hold.
    group_copies: Vec<u128>,
}

impl Pool {
    pub(crate) fn new<'a>(class: &ClassRow, spaces: impl Iterator<Item = VendorSpace<'a>>) -> Self {
        let (sites, bytes): (Vec<Site<'a>>, Vec<u64>) = spaces.unzip();
        let (group, group_copies) = Limits::of(class).groups(&sites);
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
        }
    }

    /// Returns the bytes that each group may hold when `bytes` are stored per copy.
    pub(crate) fn group_limits(&self, bytes: u64) -> Vec<u128> {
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

    /// Returns whether all copies of `bytes` fit without any vendor holding two copies of the same data. Any
    /// placement that covers the zones can be extended to as many copies as the groups can hold, so the two
    /// conditions are checked independently.
    fn fits(&self, class: &ClassRow, bytes: u64) -> bool {
        let mut spare = self.group_limits(bytes);
        let mut stored = 0;
        for (free, group) in self.bytes.iter().zip(&self.group) {
            let share = spare[*group].min(u128::from(*free.min(&bytes)));
            spare[*group] -= share;
            stored += share;
        }
        let zones = placement::required_zones(class);
        let spread = || -> u128 { self.cover_zones(bytes, zones).into_iter().map(u128::from).sum() };
        stored >= u128::from(class.copies) * u128::from(bytes)
            && (zones == 0 || spread() >= zones as u128 * u128::from(bytes))
    }

    /// See [`space_per_copy`].
    pub(crate) fn space_per_copy(&self, class: &ClassRow) -> u64 {
        let all = self
            .bytes
            .iter()
            .fold(0u64, |sum, free| sum.saturating_add(*free));
        let (mut fits, mut beyond) = (0, all.saturating_add(1));
        while beyond - fits > 1 {
            let middle = fits + (beyond - fits) / 2;
            if self.fits(class, middle) {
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
    Pool::new(class, spaces).space_per_copy(class)
}

/// Returns, for each of `spaces`, how important it is that it gets a copy of the next chunk if all usable
/// space is to be filled. Higher is more urgent. Space that a vendor has in excess of the others would be
/// stranded at the end, and so would the excess of a zone or an owner that may hold only some copies of each
/// chunk.
#[must_use]
pub fn urgency(class: &ClassRow, spaces: &[VendorSpace<'_>]) -> Vec<u64> {
    let pool = Pool::new(class, spaces.iter().copied());
    let copies_in_one = match placement::required_zones(class) {
        0 => None,
        zones => Some((u64::from(class.copies) + 1).saturating_sub(zones as u64).max(1)),
    };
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
        let is_limited = copies < u64::from(class.copies);
        groups[pool.group[at]].checked_div(copies).filter(|_| is_limited)
    };
    let urgency = |at: usize| of_zone(at).max(of_group(at)).unwrap_or(0).max(pool.bytes[at]);
    (0..spaces.len()).map(urgency).collect()
}

/// Returns the bytes that one copy of a full chunk of `class` occupies.
#[must_use]
pub fn chunk_space(class: &ClassRow) -> u64 {
    max_disk_space(class.chunk_bytes, class.pieces).max(1)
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
        rest => max_disk_space(rest, class.pieces),
    };
    chunks.saturating_mul(chunk_space(class)).saturating_add(rest)
}

/// Returns the plaintext bytes that occupy `space` bytes on one vendor when they are stored in full chunks.
#[must_use]
pub fn plaintext_of(class: &ClassRow, space: u64) -> u64 {
    let bytes = u128::from(space) * u128::from(class.chunk_bytes) / u128::from(chunk_space(class));
    u64::try_from(bytes).unwrap_or(u64::MAX)
}
