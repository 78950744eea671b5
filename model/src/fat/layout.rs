//! Recommends a layout for a set of machines and disks.
//!
//! A layout is worth considering if it can fill more than half of the raw capacity, so that one small machine or a few
//! tiny disks do not dictate it. Among those, the recommendation survives the loss of a machine if any does, then the
//! loss of the most disks, and then stores the most. Unequal disks therefore get a narrower stripe, because a stripe
//! that needs nearly every disk ends with the smallest ones.

use crate::fat::capacity::full_chunk_rule;
use crate::fat::cluster::STANDARD;
use crate::fat::rows::{ClassRow, default_write_quorum};
use crate::fat::site::Site;
use crate::fat::trust::Limits;
use crate::fat::{class, machines, placement, query};
use crate::levels::DISKS_LEVEL;
use crate::limits::CHUNK_BYTES_DEFAULT;
use crate::rejection::check_level;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

/// The layouts that may be recommended, as (data shards, parity shards).
const CANDIDATES: [(u32, u32); 14] = [
    (1, 1),
    (2, 1),
    (3, 1),
    (2, 2),
    (3, 2),
    (4, 2),
    (6, 2),
    (3, 3),
    (4, 3),
    (6, 3),
    (8, 3),
    (4, 4),
    (6, 4),
    (8, 4),
];
/// A disk with less capacity gets no lease, or is full after a chunk or two.
const DISK_BYTES_MIN: u64 = 3 * CHUNK_BYTES_DEFAULT;
const DISKS_PER_PARITY_SHARD: usize = 3;
/// Each shard costs a request and a seek, so the chunks of stripes grow until their shards have this size.
const SHARD_BYTES_MIN: u64 = 2 << 20;

/// The shards of a full chunk. One data shard means whole copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    pub data: u32,
    pub parity: u32,
}

impl Layout {
    #[must_use]
    pub fn of(class: &ClassRow) -> Self {
        Self {
            data: class.data_shards.unwrap_or(1),
            parity: class.parity_shards(),
        }
    }

    /// Returns the layout that a full chunk of `class` gets on the vendors at `sites`, or `None` if they are fewer than a
    /// write quorum. Gateways give up data shards first, and parity only for whole copies. If a stripe would survive a
    /// machine on all `installed` vendors, they also narrow it to keep that protection.
    #[must_use]
    pub fn written(class: &ClassRow, sites: &[Site<'_>], installed: &[Site<'_>]) -> Option<Self> {
        let rule = full_chunk_rule(class);
        let survives_machine = rule.is_stripe()
            && machines::spread(sites, 1) > 1
            && machines::attainable(&rule, installed) >= rule.copies as usize;
        let vendors = match survives_machine {
            true => machines::attainable(&rule, sites),
            false => Limits::of(&rule).capacity(&[], sites),
        };
        let vendors = u32::try_from(vendors).ok()?;
        let parity = class.parity_shards().min(vendors.checked_sub(1)?);
        (vendors >= class.min_write_quorum()).then_some(Self {
            data: vendors - parity,
            parity,
        })
    }

    /// Returns the number of disks that store a chunk.
    #[must_use]
    pub fn width(self) -> u32 {
        self.data + self.parity
    }

    /// Returns `class` with this layout and its default write quorum.
    #[must_use]
    pub fn applied_to(self, class: &ClassRow) -> ClassRow {
        let data_shards = (self.data > 1).then_some(self.data);
        ClassRow {
            copies: self.width(),
            data_shards,
            write_quorum: default_write_quorum(self.width(), data_shards),
            zones: class.zones.min(self.width()),
            ..class.clone()
        }
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.data, self.parity) {
            (1, 0) => f.write_str("1 copy"),
            (1, _) => write!(f, "{} copies", self.width()),
            (data, parity) => write!(f, "{data}+{parity} shards"),
        }
    }
}

/// A disk, or a vendor that counts as one.
#[derive(Clone, Copy, Debug)]
pub struct Disk<'a> {
    pub machine: &'a str,
    pub zone: Option<(&'a str, &'a str)>,
    pub bytes: u64,
}

/// The sizes of disks, grouped by machine or by zone.
#[derive(Debug)]
pub struct Domains(Vec<Vec<u64>>);

impl Domains {
    #[must_use]
    pub fn machines(disks: &[Disk<'_>]) -> Self {
        Self::grouped(disks, |disk| ("", disk.machine))
    }

    /// Returns the zones if there are several and they are more than other names for the machines.
    #[must_use]
    pub fn sites(disks: &[Disk<'_>]) -> Option<Self> {
        let zones = Self::grouped(disks, |disk| disk.zone.unwrap_or_default());
        let are_sites = (2..Self::machines(disks).0.len()).contains(&zones.0.len());
        (are_sites && disks.iter().all(|disk| disk.zone.is_some())).then_some(zones)
    }

    fn grouped<'a>(disks: &[Disk<'a>], key: fn(&Disk<'a>) -> (&'a str, &'a str)) -> Self {
        let mut groups: BTreeMap<_, Vec<u64>> = BTreeMap::new();
        for disk in disks {
            groups.entry(key(disk)).or_default().push(disk.bytes);
        }
        Self(groups.into_values().collect())
    }

    /// Returns the most shards or copies of a chunk that placement may put into one domain.
    #[must_use]
    pub fn share(&self, layout: Layout) -> u32 {
        if layout.data == 1 {
            let others = u32::try_from(self.0.len().saturating_sub(1)).unwrap_or(u32::MAX);
            return layout.width().saturating_sub(others).max(1);
        }
        let within_parity = self.0.iter().map(|disks| disks.len().min(layout.parity as usize));
        match within_parity.sum::<usize>() >= layout.width() as usize {
            true => layout.parity,
            false => layout.width(),
        }
    }

    /// Returns the number of domains whose loss every chunk survives.
    #[must_use]
    pub fn losses_survived(&self, layout: Layout) -> u32 {
        layout.parity / self.share(layout)
    }

    /// Returns the bytes per shard that fit, with each shard of a chunk on another disk and within [`Self::share`].
    #[must_use]
    pub fn bytes_per_shard(&self, layout: Layout) -> u64 {
        let share = u128::from(self.share(layout));
        let fits = |bytes: u64| {
            let in_domain = |disks: &Vec<u64>| {
                let sum: u128 = disks.iter().map(|size| u128::from(bytes.min(*size))).sum();
                sum.min(share * u128::from(bytes))
            };
            self.0.iter().map(in_domain).sum::<u128>() >= u128::from(layout.width()) * u128::from(bytes)
        };
        let bits = (0..u64::BITS).rev().map(|bit| 1 << bit);
        bits.fold(
            0,
            |bytes, bit| if fits(bytes | bit) { bytes | bit } else { bytes },
        )
    }

    /// Returns the bytes of data that fit.
    #[must_use]
    pub fn usable_bytes(&self, layout: Layout) -> u64 {
        self.bytes_per_shard(layout).saturating_mul(layout.data.into())
    }

    fn best_layout(&self) -> Layout {
        let disks = self.0.iter().flatten().count();
        let raw: u128 = self.0.iter().flatten().copied().map(u128::from).sum();
        let parity_max = (disks / DISKS_PER_PARITY_SHARD).max(1);
        let rank = |layout: &Layout| {
            let per_shard = u128::from(self.bytes_per_shard(*layout));
            let is_worthwhile = 2 * per_shard * u128::from(layout.width()) > raw;
            let protection = is_worthwhile.then(|| (self.losses_survived(*layout) > 0, layout.parity));
            (
                protection,
                per_shard * u128::from(layout.data),
                Reverse(layout.data),
            )
        };
        CANDIDATES
            .into_iter()
            .map(|(data, parity)| Layout { data, parity })
            .filter(|layout| layout.parity as usize <= parity_max && layout.width() as usize <= disks)
            .max_by_key(rank)
            .unwrap_or(Layout { data: 1, parity: 0 })
    }
}

/// Returns `class` with the layout, write quorum, zones and chunk size that suit `disks`. Those that are too small to hold data do not
/// count, unless all are.
#[must_use]
pub fn recommend(class: &ClassRow, disks: &[Disk<'_>]) -> ClassRow {
    let usable = Vec::from_iter(disks.iter().copied().filter(|disk| disk.bytes >= DISK_BYTES_MIN));
    let disks = if usable.is_empty() { disks } else { &usable[..] };
    let across_sites = Domains::sites(disks).and_then(|sites| {
        let layout = sites.best_layout();
        (sites.losses_survived(layout) > 0).then_some(layout)
    });
    let layout = across_sites.unwrap_or_else(|| Domains::machines(disks).best_layout());
    let mut class = layout.applied_to(class);
    // Machines need no rule, and one zone lifts the limit on the shards per zone.
    class.zones = match across_sites {
        None => 1,
        Some(Layout { data: 1, .. }) => 2,
        Some(_) => 0,
    };
    // A power of two divides the part sizes that S3 clients use.
    class.chunk_bytes = (u64::from(layout.data) * SHARD_BYTES_MIN)
        .next_power_of_two()
        .max(CHUNK_BYTES_DEFAULT);
    if disks.len() == 2 {
        // Otherwise one dead disk would stop all writes.
        class.write_quorum = 1;
    }
    class
}

/// Whether a full chunk of `class` can be placed on disks in these `zones`, one for each disk, regardless of their owners.
#[must_use]
pub fn fits<'a>(class: &ClassRow, zones: impl Iterator<Item = Option<(&'a str, &'a str)>>) -> bool {
    let rule = full_chunk_rule(class);
    let sites = Vec::from_iter(zones.map(|zone| Site {
        zone,
        ..Site::default()
    }));
    let limits = Limits::new(rule.copies, None).with_zone_limit(rule.max_copies_per_zone());
    limits.useful_copies(&sites, placement::required_zones(&rule)) >= rule.copies as usize
}

/// Whether no gateway has ever opened a session, so that nothing was stored and no operator has set a class.
pub fn is_new_store(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(query::counters(rows)?.is_some_and(|next| next.session == 1))
}

/// Sets `STANDARD` in a new store. Changes nothing in any other.
pub(crate) fn set_first(step: &mut Step<'_>, standard: &ClassRow) -> Result<Reply, TransitionError> {
    check_level(step.level, DISKS_LEVEL)?;
    if is_new_store(step)? && standard.name == STANDARD {
        class::set(step, standard)?;
    }
    Ok(Reply::Done)
}
