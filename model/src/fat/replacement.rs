//! A disk whose path was taken by a new disk is rebuilt without the usual timeout, and is removed when it is empty.
//!
//! Only the first registration of a disk shows that it is new, so that registration marks the earlier disks of its path. Disks that
//! swap paths are never marked, and a disk that returns at any path loses its mark. A mark alone has no effect, because any vendor
//! can claim a path: the leader calls [`advance`] only after the machine's own node has confirmed the new disk, or for a
//! disk that a restore has marked and [written off](super::written_off).

use crate::fat::rows::{VendorRow, VendorState};
use crate::fat::{departure, keys, lost_after, plan, query, vendor};
use crate::ids::VendorId;
use crate::levels::DISKS_LEVEL;
use crate::rejection::check_level;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;

/// The next change to a replaced disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It is declared lost, whatever its timeout or maintenance window.
    Rebuild,
    /// No chunk lists it any longer, so it is revoked.
    Remove,
}

/// Whether `vendor` was written off, or a new disk has registered at its path, since it last came online.
pub fn is_marked(rows: &dyn Read, vendor: VendorId) -> Result<bool, StoreError> {
    Ok(rows.get(Column::Vendors, &keys::replaced_disk(vendor))?.is_some())
}

/// Returns the change that [`advance`] would make.
pub fn due(rows: &dyn Read, row: &VendorRow) -> Result<Option<Stage>, StoreError> {
    if !matches!(row.state, VendorState::Stale | VendorState::Dead) || !is_marked(rows, row.vendor)? {
        return Ok(None);
    }
    if !query::vendor_plan(rows, row.vendor)?.declared_lost || lost_after::is_set(rows, row.vendor)? {
        return Ok(Some(Stage::Rebuild));
    }
    Ok(departure::is_empty(rows, row)?.then_some(Stage::Remove))
}

/// Makes the change that is due, if there is one.
pub(super) fn advance(step: &mut Step<'_>, row: &VendorRow) -> Result<(), TransitionError> {
    check_level(step.level, DISKS_LEVEL)?;
    match due(step, row)? {
        Some(Stage::Rebuild) => plan::declare_lost_now(step, row.vendor)?,
        Some(Stage::Remove) => {
            vendor::revoke(step, row.vendor)?;
        }
        None => {}
    }
    Ok(())
}

/// Updates the marks after a vendor has registered or changed its state.
pub(super) fn on_vendor_change(
    step: &mut Step<'_>,
    before: Option<&VendorRow>,
    now: &VendorRow,
) -> Result<(), StoreError> {
    let location = now.characteristics.disk();
    if step.level < DISKS_LEVEL || location.is_none() {
        return Ok(());
    }
    if before.is_some() {
        if matches!(now.state, VendorState::Healthy | VendorState::Revoked) {
            step.delete(Column::Vendors, keys::replaced_disk(now.vendor));
        }
        return Ok(());
    }
    for old in query::vendor_rows(step, query::Kinds::Own)? {
        let may_be_gone = match old.state {
            // An online disk at another address belongs to a second node with the same name.
            VendorState::Healthy => old.characteristics.address == now.characteristics.address,
            VendorState::Stale | VendorState::Dead => true,
            VendorState::Revoked => false,
        };
        if may_be_gone && old.vendor != now.vendor && old.characteristics.disk() == location {
            step.put_bytes(Column::Vendors, keys::replaced_disk(old.vendor), Bytes::new());
        }
    }
    Ok(())
}
