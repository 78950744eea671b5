//! Chunks that cannot be read because their copies, or too many of their shards, are offline.
//!
//! The FAT counts a copy as good until its vendor is declared lost, or until its vendor reports the copy lost
//! with a device. In the minutes before that, reads already fail. This module finds those chunks from the
//! states of vendors and devices, and changes nothing.
//!
//! The FAT records a copy's device class but not its device. A copy therefore counts as offline with its
//! device only if all of the vendor's devices of that class are gone.

use crate::fat::rows::{ChunkRow, CopyRow, DeviceState, VendorState};
use crate::fat::{chunks, query};
use crate::ids::{CopyId, VendorId};
use crate::store::{Read, StoreError};
use std::collections::{BTreeMap, BTreeSet};

/// The extent of an outage at one vendor.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outage {
    Vendor,
    /// The vendor is online, but has no devices of these classes left.
    DeviceClasses(BTreeSet<String>),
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
        for row in query::vendor_rows(rows)? {
            if row.state == VendorState::Healthy {
                let is_present = |class: &String| {
                    let mut devices = row.devices.iter();
                    devices.any(|device| device.class == *class && device.state != DeviceState::Gone)
                };
                let classes = row.devices.iter().map(|device| &device.class);
                let gone: BTreeSet<String> = classes.filter(|class| !is_present(class)).cloned().collect();
                if !gone.is_empty() {
                    outages.insert(row.vendor, Outage::DeviceClasses(gone));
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
        Ok(Self(outages))
    }

    /// Adds `vendors`, which are online but serve no reads.
    #[must_use]
    pub fn and(mut self, vendors: impl IntoIterator<Item = VendorId>) -> Self {
        self.0
            .extend(vendors.into_iter().map(|vendor| (vendor, Outage::Vendor)));
        self
    }

    /// Returns whether nothing is offline.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn contains(&self, copy: &CopyRow) -> bool {
        match self.0.get(&copy.vendor) {
            None => false,
            Some(Outage::Vendor) => true,
            Some(Outage::DeviceClasses(classes)) => classes.contains(&copy.device_class),
        }
    }

    /// Returns whether `chunk` has enough good copies or shards to be read, but too few of them are online. A
    /// chunk without enough good ones is lost or deleted.
    #[must_use]
    pub fn is_unreadable(&self, chunk: &ChunkRow) -> bool {
        let online = chunk.count_distinct(|copy| copy.state.is_readable() && !self.contains(copy));
        online < chunk.needed() && chunk.count_distinct(|copy| copy.state.is_readable()) >= chunk.needed()
    }

    /// Counts the unreadable chunks among the next `limit` copies on the offline vendors, and returns where
    /// to continue. A full scan counts each chunk once, at the first of its good copies that is offline.
    pub fn count_unreadable(
        &self,
        rows: &dyn Read,
        from: Position,
        limit: usize,
    ) -> Result<(u64, Option<Position>), StoreError> {
        let first = self.0.keys().next().map(|vendor| (*vendor, None));
        let Some((vendor, after)) = from.0.or(first) else {
            return Ok((0, None));
        };
        let (copies, more) = query::copies(rows, vendor, after, limit)?;
        let mut unreadable = 0;
        for (name, place) in &copies {
            let Some(chunk) = chunks::get(rows, *place)? else {
                continue;
            };
            let first = good_copies(&chunk.row).find(|copy| self.contains(copy));
            let is_first =
                first.is_some_and(|copy| copy.vendor == vendor && chunk.row.copy_id(copy) == *name);
            unreadable += u64::from(is_first && self.is_unreadable(&chunk.row));
        }
        let next = match copies.last().filter(|_| more) {
            Some((last, _)) => Some((vendor, Some(*last))),
            None => self
                .0
                .keys()
                .find(|next| **next > vendor)
                .map(|next| (*next, None)),
        };
        Ok((unreadable, next.map(|next| Position(Some(next)))))
    }
}

fn good_copies(chunk: &ChunkRow) -> impl Iterator<Item = &CopyRow> {
    chunk.copies.iter().filter(|copy| copy.state.is_readable())
}
