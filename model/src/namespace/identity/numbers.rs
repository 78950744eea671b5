//! Allocation of account numbers and entity IDs.
//!
//! These IDs have no spare bits for an epoch, so after a restore allocation continues from the number of
//! seconds since 2020. No ID is reused unless the lost incarnation of the cluster allocated more than one per
//! second on average.

use super::{entities, keys};
use crate::fat::epoch::FIRST_SECOND;
use crate::fat::query;
use crate::ids::{AccountId, UserId};
use crate::namespace::user;
use crate::rejection::{Quota, Reason};
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};

/// Caps the skip, so that a restore under a clock that is far ahead still leaves an eighth of the numbers. A
/// correct clock reaches the cap in 2079.
const SKIPPED_MAX: u64 = AccountId::ANONYMOUS.0 / 8 * 7;

/// Returns the highest number that is reserved for earlier incarnations of the cluster.
fn skipped(rows: &dyn Read) -> Result<u64, StoreError> {
    let seconds = (query::incarnation(rows)?.founded / 1000).saturating_sub(FIRST_SECOND);
    Ok(seconds.min(SKIPPED_MAX))
}

/// Marks the account numbers that earlier incarnations may have allocated as used.
pub(super) fn skip_lost_accounts(step: &mut Step<'_>) -> Result<(), StoreError> {
    let last = entities::indexed(step, keys::LAST_ACCOUNT)?.unwrap_or_default();
    let last = AccountId::of(last).max(AccountId(skipped(step)?));
    step.put_number(Column::Users, keys::LAST_ACCOUNT.into(), last.root().0);
    Ok(())
}

/// Allocates a new ID in `account`.
pub(super) fn mint(step: &mut Step<'_>, account: AccountId) -> Result<UserId, TransitionError> {
    if account == AccountId::FIRST {
        return user::mint(step);
    }
    let last = entities::indexed(step, keys::LAST_SERIAL)?.unwrap_or_default();
    let last = last.0.max(skipped(step)?);
    if last >= u64::from(u32::MAX) {
        return Err(Reason::Quota(Quota::EntityIds, last).into());
    }
    let serial = last + 1;
    step.put_number(Column::Users, keys::LAST_SERIAL.into(), serial);
    Ok(UserId(account.root().0 | serial))
}
