//! The rules for reservations that depend on users and accounts: the owner must exist, and must stay within
//! its limits. The space itself is reserved by [`crate::fat::reservation`].
//!
//! A limit is checked after the reservation has been written. A rejection discards that write.

use crate::cluster_time::WallTime;
use crate::fat::reservation::{self, NewReservation};
use crate::fat::{cluster, query};
use crate::ids::{AccountId, ReservationId, UserId, VendorId};
use crate::levels::ADMIN_LEVEL;
use crate::namespace::bucket::limited_account;
use crate::namespace::rows::{ANONYMOUS_USER, ROOT_USER};
use crate::namespace::{identity, tenant_limits};
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};

/// Creates a reservation without checking the owner's limit. `rows` were chosen by the leader.
pub(super) fn create(
    step: &mut Step<'_>,
    new: &NewReservation,
    rows: &[(VendorId, String, u64)],
) -> Result<ReservationId, TransitionError> {
    let validated = reservation::validate(step, new)?;
    reject_deleted(step, new.owner)?;
    let level = step.level;
    let counted_for = |user: UserId| limited_account(level, user).map_or(user, |account| account.root());
    let counts_for_owner = |user: UserId| counted_for(user) == counted_for(new.owner);
    reservation::create(step, validated, rows, counts_for_owner)
}

/// Like [`create`], but checks the limit. Used when a user reserves space for itself.
pub(crate) fn create_within_limit(
    step: &mut Step<'_>,
    new: &NewReservation,
    rows: &[(VendorId, String, u64)],
) -> Result<Reply, TransitionError> {
    let id = create(step, new, rows)?;
    tenant_limits::reservations::check(step, id)?;
    Ok(Reply::Reservation(id))
}

/// Extends a reservation. Only the root user may extend one whose holder is over its limit.
pub(crate) fn extend(
    step: &mut Step<'_>,
    user: UserId,
    id: ReservationId,
    ttl_ms: u64,
    now: WallTime,
) -> Result<Reply, TransitionError> {
    let (until, is_extended) = reservation::extend(step, user, id, ttl_ms, now)?;
    if is_extended && user != ROOT_USER {
        tenant_limits::reservations::check(step, id)?;
    }
    Ok(Reply::Deadline(until))
}

/// Rejects the id of a user or role that has been deleted. An id that was never assigned cannot come from a
/// race, and passes.
fn reject_deleted(step: &Step<'_>, user: UserId) -> Result<(), TransitionError> {
    if step.level < ADMIN_LEVEL || matches!(user, ROOT_USER | ANONYMOUS_USER) || identity::exists(step, user)?
    {
        return Ok(());
    }
    let epoch = cluster::epoch(step)?;
    let is_unassigned = AccountId::of(user) == AccountId::FIRST
        && query::counters(step)?.is_some_and(|next| user.0 >= epoch.id(next.user));
    if is_unassigned {
        return Ok(());
    }
    Err(Rejection::NoSuchUser.into())
}
