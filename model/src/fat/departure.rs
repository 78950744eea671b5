//! A vendor that leaves at its owner's request is drained, and is removed when it is empty.
//!
//! The request is stored in its own row alongside the vendor's plan, because an owner has fewer rights than
//! an operator. The drain is never forced, so it starts only when the storage classes can be satisfied
//! without the vendor. Cancelling the request ends a drain only if the request started it, and never resets
//! the vendor's audit record.
//!
//! A disk that the operator *forgets* departs in the same way, but is declared lost first. It is revoked only when no chunk
//! lists it any longer, so its copies count again if it returns before they have been rebuilt.

use crate::codec::versioned;
use crate::fat::rows::{DeviceState, LeaseState, VendorRow, VendorState};
use crate::fat::{plan, query, replacement, vendor};
use crate::ids::VendorId;
use crate::levels::{DEPARTURE_LEVEL, FORGET_DATE_LEVEL, HISTORY_LEVEL};
use crate::rejection::check_level;
use crate::reply::Reply;
use crate::step::{ReadRows as _, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError, number_at_end};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// `Column::Vendors`: this prefix, then the vendor's id.
const DEPARTURES: &[u8] = b"X";

/// An owner's request to leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DepartureRow {
    /// Bytes that the vendor stored when the request was made.
    pub initial_bytes: u64,
    /// The vendor is drained only because of this request.
    pub owns_drain: bool,
    /// The vendor was emptied and removed.
    pub completed: bool,
}

versioned!(DepartureRow);

/// A change to a vendor's departure. Each is idempotent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DepartureChange {
    /// The owner requests to leave, or the operator drains a disk.
    Request,
    /// The owner withdraws the request.
    Cancel,
    /// The leader starts the drain or removes the vendor, if [`can_advance`] still holds.
    Advance,
    /// The leader rebuilds or removes a replaced disk, if [`replacement::due`] still calls for it.
    Replace,
    /// The operator gives up a disk, whether or not the classes can do without it. Requires format level 9.
    Forget,
}

fn key(vendor: VendorId) -> Bytes {
    [DEPARTURES, &vendor.0.to_be_bytes()].concat().into()
}

/// Returns the departure of `vendor`, if its owner has requested one.
pub fn get(rows: &dyn Read, vendor: VendorId) -> Result<Option<DepartureRow>, StoreError> {
    rows.row(Column::Vendors, &key(vendor))
}

/// Returns the vendors that have requested to leave and are still members.
pub fn pending(rows: &dyn Read) -> Result<Vec<VendorRow>, StoreError> {
    let found = rows.rows::<DepartureRow>(Column::Vendors, &KeyRange::prefix(DEPARTURES), usize::MAX)?;
    let mut pending = Vec::new();
    for (key, _) in found.into_iter().filter(|(_, row)| !row.completed) {
        let id = number_at_end(&key, "a departure's key")?;
        let row = query::vendor(rows, VendorId(id))?;
        pending.extend(row.filter(|row| row.state != VendorState::Revoked));
    }
    Ok(pending)
}

/// Whether the vendor is a disk that the operator has forgotten, or that was lost during its drain.
pub fn is_forgotten(rows: &dyn Read, row: &VendorRow) -> Result<bool, StoreError> {
    Ok(row.characteristics.disk().is_some()
        && get(rows, row.vendor)?.is_some()
        && query::vendor_plan(rows, row.vendor)?.declared_lost)
}

/// Returns whether the drain of a departing vendor can start, or has finished.
pub fn can_advance(rows: &dyn Read, row: &VendorRow) -> Result<bool, StoreError> {
    if query::vendor_plan(rows, row.vendor)?.drain.is_some() {
        return is_empty(rows, row);
    }
    match plan::check_classes(rows, row) {
        Ok(()) => Ok(true),
        Err(TransitionError::Rejected(_)) => Ok(false),
        Err(TransitionError::Store(error)) => Err(error),
    }
}

/// Returns whether the vendor holds no copies and cannot receive any. A dead vendor, or a disk that cannot be
/// written to, confirms neither deletions nor closed leases, so those are not waited for.
pub(super) fn is_empty(rows: &dyn Read, row: &VendorRow) -> Result<bool, StoreError> {
    let spaces = query::spaces(rows, row.vendor)?;
    if spaces.iter().any(|(_, space)| space.stored() > 0) {
        return Ok(false);
    }
    let is_unwritable_disk = row.characteristics.disk().is_some()
        && row
            .devices
            .iter()
            .all(|device| device.state != DeviceState::Healthy);
    if row.state != VendorState::Dead && !is_unwritable_disk {
        return Ok(spaces
            .iter()
            .all(|(_, space)| space.leased == 0 && space.deleting == 0));
    }
    let leases = query::leases(rows)?;
    let open = leases.iter().filter(|(lease, _)| lease.state == LeaseState::Open);
    let mut shares = open.flat_map(|(_, shares)| shares);
    Ok(!shares.any(|(vendor, share)| *vendor == row.vendor && share.locked > share.settled))
}

/// Applies `change` to the departure of the vendor `id`.
///
/// # Errors
/// Rejected below [`DEPARTURE_LEVEL`], or if the vendor does not exist or is revoked.
pub fn change(step: &mut Step<'_>, id: VendorId, change: DepartureChange) -> Result<Reply, TransitionError> {
    check_level(step.level, DEPARTURE_LEVEL)?;
    let row = vendor::require_admitted(step, id)?;
    match (change, get(step, id)?) {
        (DepartureChange::Request, None) => {
            let departure = DepartureRow {
                initial_bytes: query::spaces(step, id)?
                    .iter()
                    .map(|(_, space)| space.stored())
                    .sum(),
                owns_drain: false,
                completed: false,
            };
            step.put(Column::Vendors, key(id), &departure);
            // Only the leader removes a vendor, because only it knows about quarantined copies.
            if query::vendor_plan(step, id)?.drain.is_none() {
                advance(step, &row, departure)?;
            }
        }
        (DepartureChange::Advance, Some(departure)) => advance(step, &row, departure)?,
        (DepartureChange::Replace, _) => replacement::advance(step, &row)?,
        (DepartureChange::Forget, _) => {
            check_level(step.level, HISTORY_LEVEL)?;
            plan::set_drain(step, &row, true, false)?;
            self::change(step, id, DepartureChange::Request)?;
            plan::declare_lost_now(step, id)?;
            if step.level >= FORGET_DATE_LEVEL {
                // A drain that began before the disk went offline gets the current date.
                plan::set_drain(step, &row, false, false)?;
                plan::set_drain(step, &row, true, false)?;
            }
        }
        (DepartureChange::Cancel, Some(departure)) => {
            step.delete(Column::Vendors, key(id));
            if departure.owns_drain && query::standing(step, id)?.distrusted.is_none() {
                plan::set_drain(step, &row, false, false)?;
            }
        }
        (DepartureChange::Request, Some(_)) | (DepartureChange::Advance | DepartureChange::Cancel, None) => {}
    }
    Ok(Reply::Done)
}

fn advance(step: &mut Step<'_>, row: &VendorRow, mut departure: DepartureRow) -> Result<(), TransitionError> {
    if !can_advance(step, row)? {
        return Ok(());
    }
    if query::vendor_plan(step, row.vendor)?.drain.is_some() {
        vendor::revoke(step, row.vendor)?;
        departure.completed = true;
    } else {
        plan::set_drain(step, row, true, false)?;
        departure.owns_drain = true;
    }
    step.put(Column::Vendors, key(row.vendor), &departure);
    Ok(())
}

/// Starts or ends a drain on behalf of an operator. Starting takes the drain over from the owner, and ending
/// cancels the departure.
///
/// # Errors
/// See [`plan::drain`].
pub fn drain_by_operator(
    step: &mut Step<'_>,
    id: VendorId,
    drain: bool,
    forced: bool,
) -> Result<Reply, TransitionError> {
    let reply = plan::drain(step, id, drain, forced)?;
    match get(step, id)? {
        Some(departure) if drain => {
            let departure = DepartureRow {
                owns_drain: false,
                ..departure
            };
            step.put(Column::Vendors, key(id), &departure);
        }
        Some(_) => step.delete(Column::Vendors, key(id)),
        None => {}
    }
    Ok(reply)
}
