//! Limits that keep one tenant from taking all space: a quota for the bytes that an account stores ([`storage`]), and a limit
//! for the space that a user reserves ([`reservations`]).
//!
//! Both are checked in the command that would exceed them, so concurrent gateways cannot pass them together. Only the
//! operator changes them: gateways submit these commands for the root keys alone.

pub mod reservations;
pub mod storage;

pub use reservations::{LimitScope, ReservationLimit};
pub use storage::AccountQuotaRow;

use crate::command::Reply;
use crate::fat::reservation::{self, NewReservation};
use crate::ids::VendorId;
use crate::namespace::identity::AccountId;
use crate::rejection::Rejection;
use crate::step::{Step, Stop};
use crate::store::{Read, StoreError};
use crate::units::{in_words, percent};
use serde::{Deserialize, Serialize};

/// Changes that only the operator may make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitsCommand {
    /// Sets the plaintext bytes that an account's buckets may hold together; `None` removes the quota.
    SetAccountQuota(AccountId, Option<u64>),
    /// Sets a reservation limit; `None` removes it, so that the next wider scope applies.
    SetReservationLimit(LimitScope, Option<ReservationLimit>),
    /// As `SessionCommand::Reserve`, without checking the owner's limit.
    ReserveAsOperator {
        /// The requested reservation.
        new: NewReservation,
        /// (vendor, device class, bytes), chosen by the leader.
        rows: Vec<(VendorId, String, u64)>,
    },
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
}

/// Responses to [`LimitsQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitsAnswer {
    /// `None` if the account has no quota.
    AccountQuota(Option<AccountQuotaRow>),
    /// (account, stored bytes, quota in bytes) of each account that has a bucket or a quota.
    AccountUsage(Vec<(AccountId, u64, Option<u64>)>),
    /// All limits that are set, the default first.
    ReservationLimits(Vec<(LimitScope, ReservationLimit)>),
}

/// The limit that a command would exceed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LimitProblem {
    /// Carries no figures, because the writer may belong to another account.
    #[error(
        "the storage quota of the account that owns this bucket is exceeded: delete objects, old versions or unfinished \
         uploads, or ask the operator to raise it (`ullage admin account quota`)"
    )]
    AccountQuota,
    /// The sizes of the active reservations would add up to more than the limit.
    #[error(
        "reservation limit exceeded: your reservations would total {}, and the limit is {}. Return a reservation, reserve \
         less, or ask the operator to raise the limit (`ullage admin reserve limit`)",
        in_words(*.total),
        in_words(*.limit)
    )]
    ReservedBytes {
        /// In plaintext bytes.
        total: u64,
        /// In plaintext bytes.
        limit: u64,
    },
    /// The active reservations would take more than this share of the free space, in parts per million.
    #[error(
        "reservation limit exceeded: your reservations may take at most {} of the free space. Return a reservation, reserve \
         less, or ask the operator to raise the limit (`ullage admin reserve limit`)",
        percent(*.0)
    )]
    ReservedShare(u32),
    /// The sizes of the active reservations would add up to more than the account's quota of so many bytes.
    #[error(
        "reservation limit exceeded: your reservations would total more than the account's storage quota of {}. Return a \
         reservation, reserve less, or ask the operator to raise the quota (`ullage admin account quota`)",
        in_words(*.0)
    )]
    ReservedBeyondQuota(u64),
}

impl From<LimitProblem> for Stop {
    fn from(problem: LimitProblem) -> Self {
        Rejection::Limit(problem).into()
    }
}

pub(crate) fn decide<R: Read>(step: &mut Step<'_, R>, command: &LimitsCommand) -> Result<Reply, Stop> {
    match command {
        LimitsCommand::SetAccountQuota(account, bytes) => storage::set(step, *account, *bytes)?,
        LimitsCommand::SetReservationLimit(scope, limit) => reservations::set(step, *scope, *limit)?,
        LimitsCommand::ReserveAsOperator { new, rows } => return reservation::make(step, new, rows),
    }
    Ok(Reply::Done)
}

pub(crate) fn answer(rows: &impl Read, query: &LimitsQuery) -> Result<LimitsAnswer, StoreError> {
    Ok(match query {
        LimitsQuery::AccountQuota(account) => LimitsAnswer::AccountQuota(storage::quota(rows, *account)?),
        LimitsQuery::AccountUsage => LimitsAnswer::AccountUsage(storage::usage(rows)?),
        LimitsQuery::ReservationLimits => LimitsAnswer::ReservationLimits(reservations::all(rows)?),
    })
}

/// Removes the limits of an account that is being deleted.
pub(crate) fn forget_account<R: Read>(step: &mut Step<'_, R>, account: AccountId) {
    if step.level >= super::LIMITS_LEVEL {
        storage::forget(step, account);
        reservations::forget(step, LimitScope::Account(account));
    }
}

pub(crate) fn check_invariants(rows: &impl Read) -> Result<(), StoreError> {
    storage::check_invariants(rows)?;
    reservations::check_invariants(rows)
}
