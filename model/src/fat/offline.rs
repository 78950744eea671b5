//! Chunks that cannot be read because their copies, or too many of their shards, are offline.
//!
//! The FAT counts a copy as good until its vendor is declared lost, or until its vendor reports the copy lost
//! with a device. In the minutes before that, reads already fail. This module finds those chunks from the
//! states of vendors and devices, and changes nothing.
//!
//! The FAT records a copy's device class but not its device. A copy therefore counts as offline with its
//! device only if all of the vendor's devices of that class are gone. If only some are, its chunk is [`AtRisk`].

use crate::fat::rows::{ChunkRow, CopyRow, DeviceState, Health, StoredChunk, VendorRow, VendorState};
use crate::fat::{chunks, query};
use crate::ids::{CopyId, VendorId};
use crate::store::{Read, StoreError};
use std::collections::{BTreeMap, BTreeSet};

/// The extent of an outage at one vendor.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outage {
    Vendor,
    Devices(DeviceOutage),
}

/// The device classes that an outage affects at an online vendor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct DeviceOutage {
    /// No device of these classes is left.
    gone: BTreeSet<String>,
    /// Any copy in these classes may be on an offline device.
    impaired: BTreeSet<String>,
}

/// The result of [`Offline::count_unreadable`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub unreadable: u64,
    pub at_risk: AtRisk,
    pub weakened: Weakened,
}

/// Chunks that have less redundancy than the FAT counts, because a vendor with one of their copies is offline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weakened {
    /// Chunks that are fully replicated in the FAT.
    pub full: u64,
    /// Chunks that have no spare copy or shard online, and are not counted as such in the FAT.
    pub last: u64,
}

/// Upper bounds for the chunks that may have a copy on an offline device, and are not known to be unreadable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AtRisk {
    pub unreadable: u64,
    /// Chunks that have a spare copy or shard in the FAT, but may have none online.
    pub last: u64,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.unreadable += other.unreadable;
        self.at_risk.unreadable += other.at_risk.unreadable;
        self.at_risk.last += other.at_risk.last;
        self.weakened.full += other.weakened.full;
        self.weakened.last += other.weakened.last;
    }
}

/// The vendors and devices that are offline while the FAT may still count copies there as good.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offline(BTreeMap<VendorId, Outage>);

/// The cursor at which [`Offline::count_unreadable`] resumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position(Option<(VendorId, Option<CopyId>)>);

impl Offline {
    /// Reads what is currently offline.
    pub fn read(rows: &dyn Read) -> Result<Self, StoreError> {
        let mut outages = BTreeMap::new();
        let mut friends = BTreeSet::new();
        for row in query::vendor_rows(rows, query::Kinds::All)? {
            friends.extend(row.characteristics.is_off_site().then_some(row.vendor));
            if row.state == VendorState::Healthy {
                let is_present = |class: &String| {
                    let mut devices = row.devices.iter();
                    devices.any(|device| device.class == *class && device.state != DeviceState::Gone)
                };
                let classes = row.devices.iter().map(|device| &device.class);
                let gone: BTreeSet<String> = classes.filter(|class| !is_present(class)).cloned().collect();
                if !gone.is_empty() {
                    let impaired = BTreeSet::new();
                    outages.insert(row.vendor, Outage::Devices(DeviceOutage { gone, impaired }));
                }
                continue;
            }
            let plan = query::vendor_plan(rows, row.vendor)?;
            let is_lost = plan.declared_lost || row.state == VendorState::Revoked;
            // When its vendor scan has ended, the FAT itself counts the copies of a lost vendor as
            // unavailable.
            if !is_lost || plan.scan.is_some() {
                outages.insert(row.vendor, Outage::Vendor);
            }
        }
        // A friend's outage matters only to chunks that lack local copies, and a scan of all its copies would be slow.
        if outages.keys().all(|vendor| friends.contains(vendor)) && query::unconverted_count(rows)? == 0 {
            outages.clear();
        }
        Ok(Self(outages))
    }

    /// Adds `vendors`, which are online but serve no reads.
    #[must_use]
    pub fn and(mut self, vendors: impl IntoIterator<Item = VendorId>) -> Self {
        self.0
            .extend(vendors.into_iter().map(|vendor| (vendor, Outage::Vendor)));
        self
    }

    /// Adds a vendor that reports copies on its offline devices which the FAT still counts as good.
    pub fn add_offline_devices(&mut self, row: &VendorRow) {
        let outage = self
            .0
            .entry(row.vendor)
            .or_insert_with(|| Outage::Devices(DeviceOutage::default()));
        if let Outage::Devices(outage) = outage {
            let gone = row
                .devices
                .iter()
                .filter(|device| device.state == DeviceState::Gone);
            outage.impaired = gone.map(|device| device.class.clone()).collect();
        }
    }

    /// Returns whether nothing is offline.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether any copy on `vendor` may be offline.
    #[must_use]
    pub fn affects(&self, vendor: VendorId) -> bool {
        self.0.contains_key(&vendor)
    }

    fn contains(&self, copy: &CopyRow) -> bool {
        match self.0.get(&copy.vendor) {
            None => false,
            Some(Outage::Vendor) => true,
            Some(Outage::Devices(outage)) => outage.gone.contains(&copy.device_class),
        }
    }

    fn is_impaired(&self, copy: &CopyRow) -> bool {
        matches!(self.0.get(&copy.vendor), Some(Outage::Devices(outage)) if outage.impaired.contains(&copy.device_class))
    }

    fn may_contain(&self, copy: &CopyRow) -> bool {
        self.contains(copy) || self.is_impaired(copy)
    }

    fn count_chunk(&self, stored: &StoredChunk) -> Counts {
        let chunk = &stored.row;
        let mut counts = Counts::default();
        let is_offline = |copy: &CopyRow| self.0.get(&copy.vendor) == Some(&Outage::Vendor);
        let online = chunk.count_distinct(|copy| copy.state.is_readable() && !is_offline(copy));
        if online < chunk.count_distinct(|copy| copy.state.is_readable()) {
            let has_no_spare =
                online == chunk.needed() || online < chunk.needed() && !self.is_unreadable(chunk);
            let is_full = matches!(stored.health, Health::Full | Health::Misplaced);
            counts.weakened.full = u64::from(is_full);
            counts.weakened.last = u64::from(has_no_spare && (is_full || stored.health == Health::Degraded));
        }
        if self.is_unreadable(chunk) {
            counts.unreadable = 1;
        } else if good_copies(chunk).any(|copy| self.is_impaired(copy)) {
            let good = chunk.count_distinct(|copy| copy.state.is_readable());
            let online = chunk.count_distinct(|copy| copy.state.is_readable() && !self.may_contain(copy));
            counts.at_risk.unreadable = u64::from(online < chunk.needed() && good >= chunk.needed());
            counts.at_risk.last = u64::from(online <= chunk.needed() && good > chunk.needed());
        }
        counts
    }

    /// Returns whether `chunk` has enough good copies or shards to be read, but too few of them are online. A
    /// chunk without enough good ones is lost or deleted.
    #[must_use]
    pub fn is_unreadable(&self, chunk: &ChunkRow) -> bool {
        !chunk.is_readable_from(|copy| copy.state.is_readable() && !self.contains(copy))
            && chunks::is_readable(chunk)
    }

    /// Counts the unreadable chunks among the next `limit` copies on the offline vendors, and returns where
    /// to continue. A full scan counts each chunk once, at the first of its good copies that may be offline.
    pub fn count_unreadable(
        &self,
        rows: &dyn Read,
        from: Position,
        limit: usize,
    ) -> Result<(Counts, Option<Position>), StoreError> {
        let first = self.0.keys().next().map(|vendor| (*vendor, None));
        let Some((vendor, after)) = from.0.or(first) else {
            return Ok((Counts::default(), None));
        };
        let (copies, more) = query::copies(rows, vendor, after, limit)?;
        let mut counts = Counts::default();
        for (name, place) in &copies {
            let Some(chunk) = chunks::get(rows, *place)?.filter(|chunk| chunk.retained.is_none()) else {
                continue;
            };
            let first = good_copies(&chunk.row).find(|copy| self.may_contain(copy));
            let is_first =
                first.is_some_and(|copy| copy.vendor == vendor && chunk.row.copy_id(copy) == *name);
            if is_first {
                counts += self.count_chunk(&chunk);
            }
        }
        let next = match copies.last().filter(|_| more) {
            Some((last, _)) => Some((vendor, Some(*last))),
            None => self
                .0
                .keys()
                .find(|next| **next > vendor)
                .map(|next| (*next, None)),
        };
        Ok((counts, next.map(|next| Position(Some(next)))))
    }
}

fn good_copies(chunk: &ChunkRow) -> impl Iterator<Item = &CopyRow> {
    chunk.copies.iter().filter(|copy| copy.state.is_readable())
}
