//! The end of a provisional FAT (lease): recall, shrinking, return, expiry and confirmation.
//!
//! Uncommitted space cannot simply be freed when a lease ends, because a gateway may still be sending chunks
//! under it. The lease first becomes closing, after which nothing can be committed under it. That happens
//! when its session returns it, when a tick passes its deadline, or during the cleanup after its session has
//! ended. Each vendor then persists the close, rejects further chunks under the lease, and confirms. Only
//! then is the uncommitted space on that vendor freed, or returned to the reservation that it came from. The
//! lease's rows are deleted after the last confirmation. Revoked vendors never confirm, so they are not
//! waited for.
//!
//! Shrinking is the exception: space that the session has not assigned to any copy is freed immediately. A
//! recall only sets a flag, which requests that the session return such space.

use crate::cluster_time::ClusterTime;
use crate::fat::allocate::open_lease;
use crate::fat::rows::{LeaseRow, LeaseState, LeaseVendorRow, VendorState};
use crate::fat::space::{Holder, SpaceBatch};
use crate::fat::{keys, query, reservation, session};
use crate::ids::{LeaseId, SessionId, VendorId};
use crate::levels::REPAIR_LEVEL;
use crate::limits::{ROWS_PER_TICK, VENDORS_PER_LEASE};
use crate::rejection::{LeaseReason, Rejection};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, StoreError};

/// Requests that the lease's session return the space that it has not assigned to any copy. Does nothing if
/// the lease is closing or closed.
pub fn recall(step: &mut Step<'_>, lease: LeaseId) -> Result<Reply, TransitionError> {
    if let Some(mut row) = query::lease(step, lease)?
        && row.state == LeaseState::Open
        && !row.recalled
    {
        row.recalled = true;
        put(step, &row);
    }
    Ok(Reply::Done)
}

/// Sets a lease to closing because its deadline has passed or its session has ended.
///
/// # Errors
/// Rejected if the deadline has not passed and the session is live.
pub fn expire(step: &mut Step<'_>, lease: LeaseId) -> Result<Reply, TransitionError> {
    let Some(row) = query::lease(step, lease)? else {
        return Ok(Reply::Done);
    };
    if row.deadline > step.at.cluster_time && session::is_live(step, row.session)? {
        return Err(LeaseReason::NotExpired { lease }.into());
    }
    set_closing(step, row);
    Ok(Reply::Done)
}

/// Records a vendor's confirmation that it has persisted the close of a lease and now rejects chunks under
/// it. This frees the lease's uncommitted space on that vendor. The last confirmation deletes the lease's
/// rows.
///
/// # Errors
/// Rejected if the lease is open or does not include the vendor.
pub fn confirm(step: &mut Step<'_>, lease: LeaseId, vendor: VendorId) -> Result<Reply, TransitionError> {
    let Some(row) = query::lease(step, lease)? else {
        return Ok(Reply::Done);
    };
    if row.state == LeaseState::Open {
        return Err(LeaseReason::StillOpen { lease }.into());
    }
    let key = keys::lease_vendor(lease, vendor);
    let Some(mut leased) = step.row::<LeaseVendorRow>(Column::Leases, &key)? else {
        return Err(LeaseReason::VendorNotInLease { lease, vendor }.into());
    };
    if leased.confirmed {
        return Ok(Reply::Done);
    }
    confirm_row(step, lease, vendor, &mut leased)?;
    let mut rows = query::lease_rows(step, lease)?;
    if step.level >= REPAIR_LEVEL {
        // A revoked vendor will never confirm.
        for (vendor, row) in rows.iter_mut().filter(|(_, row)| !row.confirmed) {
            let is_revoked =
                query::vendor(step, *vendor)?.is_none_or(|row| row.state == VendorState::Revoked);
            if is_revoked {
                confirm_row(step, lease, *vendor, row)?;
            }
        }
    }
    if rows.iter().all(|(_, row)| row.confirmed) {
        for (vendor, _) in rows {
            step.delete(Column::Leases, keys::lease_vendor(lease, vendor));
        }
        step.delete(Column::Leases, keys::lease(lease));
        reservation::draw::unlink_lease(step, lease)?;
    }
    Ok(Reply::Done)
}

/// Marks one vendor's part of a lease as confirmed, and frees its uncommitted space.
fn confirm_row(
    step: &mut Step<'_>,
    lease: LeaseId,
    vendor: VendorId,
    row: &mut LeaseVendorRow,
) -> Result<(), StoreError> {
    let contradiction = || StoreError::Inconsistent("a lease committed more space than it locked".to_owned());
    let uncommitted = row.locked.checked_sub(row.settled).ok_or_else(contradiction)?;
    row.confirmed = true;
    free(step, (lease, vendor), &row.device_class, uncommitted, row.settled)?;
    step.put(Column::Leases, keys::lease_vendor(lease, vendor), &*row);
    Ok(())
}

/// Immediately frees space that the session has not assigned to any copy.
///
/// # Errors
/// Rejected if the lease is not open, belongs to another session, or has too little uncommitted space.
pub fn shrink(
    step: &mut Step<'_>,
    session: SessionId,
    lease: LeaseId,
    rows: &[(VendorId, u64)],
) -> Result<Reply, TransitionError> {
    open_lease(step, session, lease)?;
    if rows.len() > VENDORS_PER_LEASE {
        return Err(LeaseReason::TooManyRows.into());
    }
    for &(vendor, bytes) in rows {
        let key = keys::lease_vendor(lease, vendor);
        let row = step.row::<LeaseVendorRow>(Column::Leases, &key)?;
        let Some(mut row) = row.filter(|row| row.locked.saturating_sub(row.settled) >= bytes) else {
            let requested = bytes;
            return Err(Rejection::LeaseExceeded {
                lease,
                vendor,
                requested,
            }
            .into());
        };
        row.locked -= bytes;
        free(step, (lease, vendor), &row.device_class, bytes, 0)?;
        step.put(Column::Leases, key, &row);
    }
    Ok(Reply::Done)
}

/// Returns a lease, which sets it to closing.
///
/// # Errors
/// Rejected if the lease is not open or belongs to another session.
pub fn return_lease(
    step: &mut Step<'_>,
    session: SessionId,
    lease: LeaseId,
) -> Result<Reply, TransitionError> {
    let row = open_lease(step, session, lease)?;
    set_closing(step, row);
    Ok(Reply::Done)
}

/// Sets a bounded number of open leases whose deadline has passed at `now` to closing.
pub(crate) fn close_overdue(step: &mut Step<'_>, now: ClusterTime) -> Result<(), TransitionError> {
    let due = |row: &LeaseRow| row.deadline <= now;
    for row in query::open_leases(step, due, ROWS_PER_TICK)? {
        set_closing(step, row);
    }
    Ok(())
}

/// Sets up to `limit` of a session's open leases to closing, and returns whether more remain.
pub(crate) fn close_of_session(
    step: &mut Step<'_>,
    session: SessionId,
    limit: usize,
) -> Result<bool, TransitionError> {
    let rows = query::open_leases(step, |row| row.session == session, limit + 1)?;
    let more = rows.len() > limit;
    for row in rows.into_iter().take(limit) {
        set_closing(step, row);
    }
    Ok(more)
}

fn set_closing(step: &mut Step<'_>, mut row: LeaseRow) {
    if row.state != LeaseState::Closing {
        row.state = LeaseState::Closing;
        put(step, &row);
    }
}

fn put(step: &mut Step<'_>, row: &LeaseRow) {
    step.put(Column::Leases, keys::lease(row.lease), row);
}

/// Returns `bytes` that a lease locked to their reservation or to free space. Another `committed` bytes of
/// the lease stay in use.
fn free(
    step: &mut Step<'_>,
    (lease, vendor): (LeaseId, VendorId),
    device_class: &str,
    bytes: u64,
    committed: u64,
) -> Result<(), StoreError> {
    let space_key = (vendor, device_class);
    let to = reservation::draw::return_unused(step, lease, space_key, bytes, committed)?;
    let mut spaces = SpaceBatch::default();
    spaces.shift(step, space_key, bytes, Holder::Leased, to)?;
    spaces.write(step);
    Ok(())
}
