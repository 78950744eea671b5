//! Deleting a user, which removes the same rows as IAM's `DeleteUser` together with the calls that must precede it.
//!
//! A request that races with the deletion is rejected: commands name the settings version of their actor, and a reservation
//! checks its owner with [`reject_deleted`].

use super::{ADMIN_LEVEL, AdminProblem};
use crate::fat::query;
use crate::ids::UserId;
use crate::namespace::identity::{self, AccountId};
use crate::namespace::rows::{ANONYMOUS_USER, BucketRow, ROOT_USER};
use crate::namespace::{bucket, keys};
use crate::rejection::Rejection;
use crate::step::{Step, Stop};
use crate::store::{Column, KeyRange, Read};

pub(super) fn delete<R: Read>(step: &mut Step<'_, R>, user: UserId) -> Result<(), Stop> {
    if user == AccountId::of(user).root() {
        return Err(AdminProblem::RootUser.into());
    }
    step.get(Column::Users, &keys::user(user))?
        .ok_or(Rejection::NoSuchUser)?;
    let count = bucket::made_by(step, user)?;
    if count > 0 {
        let buckets = KeyRange::prefix(keys::BUCKETS);
        let mut oldest = query::select(step, Column::Buckets, &buckets, 1, |row: &BucketRow| {
            row.creator == user
        })?;
        let example = oldest.pop().map(|row| row.name).unwrap_or_default();
        return Err(AdminProblem::UserOwnsBuckets { count, example }.into());
    }
    let mut active = query::reservations(step)?;
    active.retain(|row| row.owner == user && row.ended.is_none());
    if !active.is_empty() {
        return Err(AdminProblem::UserOwnsReservations(active.len() as u64).into());
    }
    Ok(identity::erase_user(step, user)?)
}

/// Rejects the id of a user or role that has been deleted. An id that was never assigned cannot come from a race, and passes.
pub(crate) fn reject_deleted<R: Read>(step: &Step<'_, R>, user: UserId) -> Result<(), Stop> {
    if step.level < ADMIN_LEVEL || matches!(user, ROOT_USER | ANONYMOUS_USER) || identity::exists(step, user)?
    {
        return Ok(());
    }
    let epoch = crate::fat::cluster::epoch(step)?;
    let is_unassigned = AccountId::of(user) == AccountId::FIRST
        && query::counters(step)?.is_some_and(|next| user.0 >= epoch.id(next.user));
    if is_unassigned {
        return Ok(());
    }
    Err(Rejection::NoSuchUser.into())
}
