//! Queries about reservations, and about the leases that take their space from them.

use crate::fat::keys;
use crate::fat::rows::{LeaseOriginRow, ReservationRow};
use crate::ids::{LeaseId, ReservationId};
use crate::step::ReadRows;
use crate::store::{Column, Read, StoreError};

pub fn reservation(
    rows: &dyn Read,
    reservation: ReservationId,
) -> Result<Option<ReservationRow>, StoreError> {
    rows.row(Column::Leases, &keys::reservation(reservation))
}

/// Returns all reservations, including those that ended recently.
pub fn reservations(rows: &dyn Read) -> Result<Vec<ReservationRow>, StoreError> {
    rows.all_rows(Column::Leases, keys::RESERVATIONS)
}

/// Returns the reservation that a lease takes its space from, if any.
pub fn lease_origin(rows: &dyn Read, lease: LeaseId) -> Result<Option<ReservationId>, StoreError> {
    let row: Option<LeaseOriginRow> = rows.row(Column::Leases, &keys::lease_origin(lease))?;
    Ok(row.map(|row| row.reservation))
}
