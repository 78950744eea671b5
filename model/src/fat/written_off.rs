//! The vendors that were absent when a restore was accepted, and the difference between a holder that is gone and one that is offline.
//!
//! Acceptance declares every absent vendor lost. An absent *disk* is also *written off*: the store no longer expects or reports it, and
//! removes it like a [replaced](super::replacement) one. That waits until no chunk lists the disk and the operator has ended the
//! quarantine, because it may hold copies that the restored FAT does not list. A disk that returns before then is an ordinary one again.
//!
//! `decide` never writes the row, and reads it only from format level 10, so it may exist at any level.

use crate::cluster_time::ClusterTime;
use crate::codec::versioned;
use crate::fat::cluster::STANDARD;
use crate::fat::rows::{ChunkRow, ClassRow, CopyRow, CopyState, DeviceState, VendorRow, VendorState};
use crate::fat::{departure, keys, member, off_site, plan, query};
use crate::ids::VendorId;
use crate::step::{LogPosition, ReadRows as _, Step, TransitionError};
use crate::store::{Change, Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// `Column::System`.
const KEY: &[u8] = b"written-off";

/// The store at the time at which its last restore was accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenOffRow {
    pub at: ClusterTime,
    /// The disks that were absent. [`disks`] returns those that still are.
    pub disks: BTreeSet<VendorId>,
    /// The number of machines that had disks, present or not.
    pub machines: usize,
    /// The settings version of the default class.
    pub class_version: u64,
}

versioned!(WrittenOffRow);

/// Returns the changes that declare every vendor lost that is not `present`, and write off the disks among them. `index` is the restored
/// log position.
pub fn declare_absent_lost(
    rows: &dyn Read,
    index: u64,
    present: &BTreeSet<VendorId>,
    is_off_site: bool,
) -> Result<Vec<Change>, StoreError> {
    let cluster_time = query::cluster_time(rows)?;
    let at = LogPosition { index, cluster_time };
    let mut step = Step::new(rows, at, member::supported_level(rows)?);
    off_site::update(&mut step, |row| row.restored_index = is_off_site.then_some(index))?;
    let mut vendors = query::vendor_rows(rows, query::Kinds::All)?;
    vendors.retain(|row| row.state != VendorState::Revoked);
    let mut disks = BTreeSet::new();
    for row in vendors.iter().filter(|row| !present.contains(&row.vendor)) {
        plan::declare_lost_now(&mut step, row.vendor).map_err(|error| match error {
            TransitionError::Store(error) => error,
            TransitionError::Rejected(rejection) => StoreError::Inconsistent(rejection.to_string()),
        })?;
        if row.characteristics.disk().is_some() {
            step.put_bytes(Column::Vendors, keys::replaced_disk(row.vendor), Bytes::new());
            disks.insert(row.vendor);
        }
    }
    let locations = vendors.iter().filter_map(|row| row.characteristics.disk());
    let row = WrittenOffRow {
        at: cluster_time,
        disks,
        machines: BTreeSet::from_iter(locations.map(|disk| disk.machine)).len(),
        class_version: query::class(rows, STANDARD)?.map_or(0, |class| class.settings_version),
    };
    step.put(Column::System, Bytes::from_static(KEY), &row);
    Ok(step.into_changes())
}

pub fn get(rows: &dyn Read) -> Result<WrittenOffRow, StoreError> {
    Ok(rows.row(Column::System, KEY)?.unwrap_or_default())
}

/// Returns the disks that were written off, and have neither returned nor been removed since.
pub fn disks(rows: &dyn Read) -> Result<BTreeSet<VendorId>, StoreError> {
    let accepted = get(rows)?;
    let mut disks = BTreeSet::new();
    for row in query::vendors_by_id(rows, accepted.disks.iter().copied())? {
        let dead_since = query::vendor_plan(rows, row.vendor)?.silent;
        if row.state == VendorState::Dead && dead_since.is_some_and(|since| since <= accepted.at) {
            disks.insert(row.vendor);
        }
    }
    Ok(disks)
}

/// Returns the default class if disks are written off, and the class has not been changed since.
pub fn restored_class(rows: &dyn Read) -> Result<Option<ClassRow>, StoreError> {
    if disks(rows)?.is_empty() {
        return Ok(None);
    }
    let version = get(rows)?.class_version;
    Ok(query::class(rows, STANDARD)?.filter(|class| class.settings_version == version))
}

/// The vendors that may come back with copies, because they or one of their devices are merely offline. Only the operator makes a vendor
/// *gone*: by removing it, by forgetting a disk, or by accepting a restore without a disk. No timeout does.
#[derive(Debug, Default)]
pub struct OfflineHolders {
    pub vendors: BTreeMap<VendorId, VendorRow>,
    gone: BTreeSet<VendorId>,
    /// The check after a restore has skipped one of them, so it may hold a copy of any chunk.
    has_unlisted_copies: bool,
}

impl OfflineHolders {
    pub fn read(rows: &dyn Read) -> Result<Self, StoreError> {
        let mut holders = Self {
            gone: disks(rows)?,
            ..Self::default()
        };
        let is_quarantining = query::is_quarantining(rows)?;
        for (row, spaces) in query::vendors(rows, query::Kinds::All)? {
            let lacks_device = row.devices.iter().any(|device| device.state == DeviceState::Gone);
            if (row.state == VendorState::Healthy && !lacks_device) || holders.gone.contains(&row.vendor) {
                continue;
            }
            let plan = query::vendor_plan(rows, row.vendor)?;
            // A disk that times out during a drain departs too, but its drain is older than its outage.
            let is_forgotten =
                plan.forced && plan.drain >= plan.silent && departure::is_forgotten(rows, &row)?;
            let is_unchecked = is_quarantining && plan.declared_lost;
            if row.state == VendorState::Revoked || is_forgotten {
                holders.gone.insert(row.vendor);
            } else if is_unchecked || spaces.iter().any(|(_, space)| space.used > 0) {
                holders.has_unlisted_copies |= is_unchecked;
                holders.vendors.insert(row.vendor, row);
            }
        }
        Ok(holders)
    }

    /// Whether a copy of `chunk` may come back.
    #[must_use]
    pub fn may_hold(&self, chunk: &ChunkRow) -> bool {
        let may_return = |copy: &CopyRow| match copy.state {
            CopyState::Deleting => false,
            // This includes a vendor that has returned, until its scan reaches the copy.
            CopyState::Offline => !self.gone.contains(&copy.vendor),
            _ => self.vendors.contains_key(&copy.vendor),
        };
        self.has_unlisted_copies || chunk.copies.iter().any(may_return)
    }
}
