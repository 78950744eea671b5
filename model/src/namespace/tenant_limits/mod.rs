//! Limits that keep one tenant from taking all space: a quota on the bytes that an account stores
//! ([`storage`]), and a limit on the space that a user reserves ([`reservations`]).
//!
//! Both are checked in the command that would exceed them, so concurrent requests at different gateways
//! cannot exceed them either. Only the operator can change them: gateways submit these commands only for the
//! root keys. The same holds for the limits on traffic in [`rates`].

pub mod rates;
pub mod reservations;
pub mod storage;

pub use rates::RateLimitRow;
pub use reservations::ReservationLimit;
pub use storage::AccountQuotaRow;

use crate::fat::reservation::NewReservation;
use crate::ids::{AccountId, VendorId};
use crate::levels::{LIMITS_LEVEL, RATE_LIMITS_LEVEL};
use crate::namespace::reservation;
use crate::namespace::rows::LimitScope;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// Changes that only the operator may make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitsCommand {
    /// Sets the plaintext bytes that an account's buckets may hold together; `None` removes the quota.
    SetAccountQuota(AccountId, Option<u64>),
    /// Sets a reservation limit; `None` removes it, so that the next wider scope applies.
    SetReservationLimit(LimitScope, Option<ReservationLimit>),
    /// Like `SessionCommand::Reserve`, but does not check the owner's limit.
    ReserveAsOperator {
        new: NewReservation,
        /// (vendor, device class, bytes), chosen by the leader.
        rows: Vec<(VendorId, String, u64)>,
    },
    /// Replaces both rate limits of an account.
    SetRateLimit(RateLimitRow),
}

impl LimitsCommand {
    /// Returns the format level that this command requires.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::SetRateLimit(_) => RATE_LIMITS_LEVEL,
            _ => LIMITS_LEVEL,
        }
    }
}

/// Queries about limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitsQuery {
    /// Returns `AccountQuota`. Reads one row.
    AccountQuota(AccountId),
    /// Returns `AccountUsage`. Reads all buckets.
    AccountUsage,
    /// Returns `ReservationLimits`.
    ReservationLimits,
    /// Returns `RateLimits`. From format level 8 on.
    RateLimits,
}

/// Responses to [`LimitsQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitsResponse {
    /// `None` if the account has no quota.
    AccountQuota(Option<AccountQuotaRow>),
    /// (account, stored bytes, quota in bytes) of each account that has a bucket or a quota.
    AccountUsage(Vec<(AccountId, u64, Option<u64>)>),
    /// All limits that are set, the default first.
    ReservationLimits(Vec<(LimitScope, ReservationLimit)>),
    /// The accounts that have a rate limit.
    RateLimits(Vec<RateLimitRow>),
}

pub(crate) fn decide(step: &mut Step<'_>, command: &LimitsCommand) -> Result<Reply, TransitionError> {
    match command {
        LimitsCommand::SetAccountQuota(account, bytes) => storage::set(step, *account, *bytes)?,
        LimitsCommand::SetReservationLimit(scope, limit) => reservations::set(step, *scope, *limit)?,
        LimitsCommand::SetRateLimit(row) => rates::set(step, row)?,
        LimitsCommand::ReserveAsOperator { new, rows } => {
            return reservation::create(step, new, rows).map(Reply::Reservation);
        }
    }
    Ok(Reply::Done)
}

pub(crate) fn respond(rows: &dyn Read, query: &LimitsQuery) -> Result<LimitsResponse, StoreError> {
    Ok(match query {
        LimitsQuery::AccountQuota(account) => LimitsResponse::AccountQuota(storage::quota(rows, *account)?),
        LimitsQuery::AccountUsage => LimitsResponse::AccountUsage(storage::usage(rows)?),
        LimitsQuery::ReservationLimits => LimitsResponse::ReservationLimits(reservations::all(rows)?),
        LimitsQuery::RateLimits => LimitsResponse::RateLimits(rates::all(rows)?),
    })
}
