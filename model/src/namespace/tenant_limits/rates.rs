//! Limits on an account's requests and bytes per second. They are only stored here: each gateway enforces
//! them on its own traffic.

use crate::codec::versioned;
use crate::ids::AccountId;
use crate::namespace::{identity, keys};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};
use std::num::NonZeroU64;

/// An account's rate limits. `None` means no limit, and an account without limits has no row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimitRow {
    pub account: AccountId,
    pub requests_per_second: Option<NonZeroU64>,
    /// Object data that is written or read.
    pub bytes_per_second: Option<NonZeroU64>,
}

versioned!(RateLimitRow);

pub(super) fn set(step: &mut Step<'_>, row: &RateLimitRow) -> Result<(), TransitionError> {
    identity::require_account(step, row.account)?;
    let key = keys::account_rate_limit(row.account);
    let is_limited = row.requests_per_second.is_some() || row.bytes_per_second.is_some();
    step.put_or_delete(Column::Buckets, key, is_limited.then_some(row));
    Ok(())
}

pub fn all(rows: &dyn Read) -> Result<Vec<RateLimitRow>, StoreError> {
    rows.all_rows(Column::Buckets, keys::ACCOUNT_RATE_LIMITS)
}
