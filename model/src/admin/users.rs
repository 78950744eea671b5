//! User deletion. It removes the same rows as IAM's `DeleteUser` together with the calls that must precede
//! it.
//!
//! A request that races with the deletion is rejected: commands carry the settings version of their actor,
//! and a reservation checks that its owner exists.

use crate::fat::query;
use crate::ids::{AccountId, UserId};
use crate::namespace::rows::BucketRow;
use crate::namespace::{bucket, identity, keys};
use crate::rejection::{AdminProblem, Rejection};
use crate::step::{Step, TransitionError};
use crate::store::{Column, KeyRange, Read};

pub(super) fn delete(step: &mut Step<'_>, user: UserId) -> Result<(), TransitionError> {
    if user == AccountId::of(user).root() {
        return Err(AdminProblem::RootUser.into());
    }
    step.get(Column::Users, &keys::user(user))?
        .ok_or(Rejection::NoSuchUser)?;
    let count = bucket::count_by_creator(step, user)?;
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
    Ok(identity::delete_user(step, user)?)
}
