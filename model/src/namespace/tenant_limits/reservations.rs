//! Limits the space that users reserve for themselves.
//!
//! A limit applies to a *holder*. A user is its own holder if the operator created it in the first account,
//! or gave it a limit. All other users and roles share the limit of their account, so a tenant gains nothing
//! by creating more of them. A holder without a limit of its own uses the store's default.
//!
//! The default of a new store is a share of the *free* space, because a share of the capacity would still let
//! one user take all remaining space in a store that is mostly full. Limits are checked only when a user
//! creates or extends a reservation, so lowering one does not end existing reservations.

use super::storage;
use crate::codec::versioned;
use crate::fat::query;
use crate::fat::reservation;
use crate::fat::rows::ReservationRow;
use crate::ids::{AccountId, ReservationId, UserId};
use crate::levels::{LIMITS_LEVEL, RESERVATION_LEVEL};
use crate::namespace::identity;
use crate::namespace::keys;
use crate::namespace::rows::{LimitScope, ROOT_USER};
use crate::rejection::{LimitProblem, Rejection, ReservationProblem};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use crate::units::{PARTS, format_bytes, parse_bytes, parse_share, percent};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The default of a new store. Replicas must agree on it, so changing it needs a new format level.
const NEW_STORE_DEFAULT: ReservationLimit = ReservationLimit::ShareOfFree(PARTS / 2);

/// The limit on the total size of one holder's active reservations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReservationLimit {
    /// All free space.
    Unlimited,
    /// The sum of their sizes, in plaintext bytes, used or not.
    Bytes(u64),
    /// Parts per million of the space that would be free without them.
    ShareOfFree(u32),
}

impl FromStr for ReservationLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim() {
            none if none.eq_ignore_ascii_case("none") => Ok(Self::Unlimited),
            share if share.ends_with('%') => parse_share(share).map(Self::ShareOfFree),
            size => parse_bytes(size).map(Self::Bytes),
        }
        .map_err(|error| {
            format!("{error}; a reservation limit is a size (2TiB), a share of the free space (25%), or none")
        })
    }
}

impl fmt::Display for ReservationLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Unlimited => f.write_str("none"),
            Self::Bytes(bytes) => f.write_str(&format_bytes(bytes)),
            Self::ShareOfFree(parts) => write!(f, "{} of the free space", percent(parts)),
        }
    }
}

/// A configured limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservationLimitRow {
    pub scope: LimitScope,
    pub limit: ReservationLimit,
}

versioned!(ReservationLimitRow);

fn get(rows: &dyn Read, scope: LimitScope) -> Result<Option<ReservationLimit>, StoreError> {
    let row: Option<ReservationLimitRow> = rows.row(Column::Users, &keys::reservation_limit(scope))?;
    Ok(row.map(|row| row.limit))
}

fn put(step: &mut Step<'_>, scope: LimitScope, limit: Option<ReservationLimit>) {
    let row = limit.map(|limit| ReservationLimitRow { scope, limit });
    step.put_or_delete(Column::Users, keys::reservation_limit(scope), row.as_ref());
}

pub fn all(rows: &dyn Read) -> Result<Vec<(LimitScope, ReservationLimit)>, StoreError> {
    let found = rows.all_rows::<ReservationLimitRow>(Column::Users, keys::RESERVATION_LIMITS)?;
    Ok(found.into_iter().map(|row| (row.scope, row.limit)).collect())
}

pub(super) fn set(
    step: &mut Step<'_>,
    scope: LimitScope,
    limit: Option<ReservationLimit>,
) -> Result<(), TransitionError> {
    match scope {
        LimitScope::Default => {}
        LimitScope::Account(account) => identity::require_account(step, account)?,
        LimitScope::User(user) => {
            step.get(Column::Users, &keys::user(user))?
                .ok_or(Rejection::NoSuchUser)?;
        }
    }
    put(step, scope, limit);
    Ok(())
}

/// Sets the default limit when the format level is raised from a level without reservations, which happens in
/// every new store. A store whose users could already reserve space stays unlimited.
pub(crate) fn set_first_default(step: &mut Step<'_>, from: u32, to: u32) {
    if from < RESERVATION_LEVEL && to >= LIMITS_LEVEL {
        put(step, LimitScope::Default, Some(NEW_STORE_DEFAULT));
    }
}

fn holder(rows: &dyn Read, user: UserId) -> Result<LimitScope, StoreError> {
    let own = LimitScope::User(user);
    if user == ROOT_USER || get(rows, own)?.is_some() || identity::is_operator_created(rows, user)? {
        return Ok(own);
    }
    Ok(LimitScope::Account(AccountId::of(user)))
}

/// Rejects the command that has just created or extended `reservation` if its holder is now over a limit.
pub(crate) fn check(step: &Step<'_>, reservation: ReservationId) -> Result<(), TransitionError> {
    if step.level < LIMITS_LEVEL {
        return Ok(());
    }
    let row = query::reservation(step, reservation)?;
    let row = row.ok_or_else(|| ReservationProblem::Unknown.of(reservation))?;
    let (scope, account) = (holder(step, row.owner)?, AccountId::of(row.owner));
    let mut active: Vec<ReservationRow> = Vec::new();
    for other in query::reservations(step)? {
        if other.ended.is_none()
            && AccountId::of(other.owner) == account
            && holder(step, other.owner)? == scope
        {
            active.push(other);
        }
    }
    let total = active.iter().fold(0u64, |sum, it| sum.saturating_add(it.bytes));
    if let Some(quota) = storage::quota(step, account)?.filter(|it| total > it.quota) {
        return Err(LimitProblem::ReservedBeyondQuota(quota.quota).into());
    }
    match get(step, scope)?.or(get(step, LimitScope::Default)?) {
        Some(ReservationLimit::Bytes(limit)) if total > limit => {
            Err(LimitProblem::ReservedBytes { total, limit }.into())
        }
        Some(ReservationLimit::ShareOfFree(parts)) => {
            let class = reservation::effective_class(step, &row)?;
            let class = class.ok_or_else(|| Rejection::NoSuchClass(row.class.clone()))?;
            let (free, free_without) = reservation::free_with_and_without(step, &class, &active)?;
            let taken = u128::from(free_without.saturating_sub(free));
            if taken * u128::from(PARTS) > u128::from(free_without) * u128::from(parts) {
                return Err(LimitProblem::ReservedShare(parts).into());
            }
            Ok(())
        }
        Some(ReservationLimit::Bytes(_) | ReservationLimit::Unlimited) | None => Ok(()),
    }
}
