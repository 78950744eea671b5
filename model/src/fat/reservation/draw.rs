//! Leases that take their space from a reservation, and the return of their unused space.

use super::{check_level, put, usable, with_max_price};
use crate::fat::rows::{LeaseOriginRow, VendorReservation};
use crate::fat::space::Holder;
use crate::fat::{allocate, keys, query};
use crate::ids::{LeaseId, ReservationId, SessionId, UserId, VendorId};
use crate::limits::{LEASES_PER_RESERVATION, VENDORS_PER_RESERVATION};
use crate::rejection::{LeaseReason, Rejection, ReservationProblem};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};

/// Locks space from a reservation for `session`, which writes on behalf of `user`.
///
/// # Errors
/// The same as for [`allocate::allocate`]. Also rejected if the reservation has ended, belongs to another
/// user, is for another class, or does not hold that space.
pub fn lease(
    step: &mut Step<'_>,
    session: SessionId,
    (reservation, user): (ReservationId, UserId),
    class: &str,
    rows: &[(VendorId, String, u64)],
    duration_ms: u64,
) -> Result<Reply, TransitionError> {
    check_level(step)?;
    let mut row = usable(step, user, reservation, class)?;
    if row.leases.len() >= LEASES_PER_RESERVATION {
        return Err(LeaseReason::TooManyReservedLeases { reservation }.into());
    }
    let class = query::class(step, class)?.ok_or_else(|| Rejection::NoSuchClass(class.to_owned()))?;
    for (vendor, device_class, bytes) in rows {
        let held = row.spaces.iter_mut();
        let mut held = held.filter(|space| space.vendor == *vendor && space.device_class == *device_class);
        let Some(held) = held.next().filter(|space| space.bytes >= *bytes) else {
            return Err(ReservationProblem::UsedUp.of(reservation).into());
        };
        held.bytes -= bytes;
    }
    let class = with_max_price(class, row.max_price);
    let reply = allocate::lease(step, session, class, rows, duration_ms, Holder::Reserved)?;
    if let Reply::Lease { lease, .. } = &reply {
        row.leases.push(*lease);
        let origin = LeaseOriginRow { reservation };
        step.put(Column::Leases, keys::lease_origin(*lease), &origin);
    }
    put(step, row);
    Ok(reply)
}

/// Returns the new holder of `bytes` that a lease locked on `vendor` and did not commit. They return to the
/// lease's reservation if it is still active, and otherwise become free. `committed` is added to the
/// reservation's usage.
pub(crate) fn return_unused(
    step: &mut Step<'_>,
    lease: LeaseId,
    (vendor, device_class): (VendorId, &str),
    bytes: u64,
    committed: u64,
) -> Result<Holder, StoreError> {
    let Some(reservation) = query::lease_origin(step, lease)? else {
        return Ok(Holder::Free);
    };
    let Some(mut row) = query::reservation(step, reservation)? else {
        return Ok(Holder::Free);
    };
    row.used = row.used.saturating_add(committed);
    let vendor_count = row.spaces.len();
    let is_reserved = row.ended.is_none() && bytes > 0 && {
        match row.spaces.iter_mut().find(|space| space.vendor == vendor) {
            Some(space) if space.device_class == device_class => {
                space.bytes = space.bytes.saturating_add(bytes);
                true
            }
            None if vendor_count < VENDORS_PER_RESERVATION => {
                row.spaces.push(VendorReservation {
                    vendor,
                    device_class: device_class.to_owned(),
                    bytes,
                });
                true
            }
            // The vendor now holds the reservation on another device class, or the reservation has too many
            // vendors.
            _ => false,
        }
    };
    put(step, row);
    Ok(if is_reserved {
        Holder::Reserved
    } else {
        Holder::Free
    })
}

/// Returns the open leases whose uncommitted space would become free if they were recalled, and whether each
/// has already been recalled. The space of other leases would return to a reservation.
pub fn unreserved_leases(rows: &dyn Read) -> Result<Vec<(LeaseId, bool)>, StoreError> {
    let mut found = query::recallable_leases(rows)?;
    for row in query::reservations(rows)?
        .iter()
        .filter(|row| row.ended.is_none())
    {
        found.retain(|(lease, _)| !row.leases.contains(lease));
    }
    Ok(found)
}

/// Unlinks a deleted lease from its reservation, if it has one.
pub(crate) fn unlink_lease(step: &mut Step<'_>, lease: LeaseId) -> Result<(), StoreError> {
    let Some(reservation) = query::lease_origin(step, lease)? else {
        return Ok(());
    };
    step.delete(Column::Leases, keys::lease_origin(lease));
    if let Some(mut row) = query::reservation(step, reservation)? {
        row.leases.retain(|held| *held != lease);
        put(step, row);
    }
    Ok(())
}
