//! The quota on all buckets of an account combined. Bytes count against the account that owns the bucket,
//! regardless of who wrote them.
//!
//! Only an account with a quota has a running total. Setting the quota sums its buckets once, and from then
//! on every change to a bucket's usage updates the total in the same command. An upgrade therefore needs no
//! migration, and the cost of a write does not depend on how many buckets the account has.

use crate::codec::versioned;
use crate::ids::{AccountId, BucketId};
use crate::levels::LIMITS_LEVEL;
use crate::namespace::rows::{BucketRow, BucketUsageRow};
use crate::namespace::{identity, keys};
use crate::rejection::LimitProblem;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An account's quota and its running total.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountQuotaRow {
    pub account: AccountId,
    /// The limit, in plaintext bytes.
    pub quota: u64,
    /// The sum of `BucketUsageRow::total_bytes` over the account's buckets, each of which may hold 2^60
    /// bytes.
    pub stored: u128,
}

versioned!(AccountQuotaRow);

impl AccountQuotaRow {
    /// Returns the number of bytes that can still be added.
    #[must_use]
    pub fn available(&self) -> u64 {
        self.quota.saturating_sub(saturated(self.stored))
    }
}

fn saturated(bytes: u128) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

pub(super) fn quota(rows: &dyn Read, account: AccountId) -> Result<Option<AccountQuotaRow>, StoreError> {
    rows.row(Column::Buckets, &keys::account_quota(account))
}

pub fn quotas(rows: &dyn Read) -> Result<Vec<AccountQuotaRow>, StoreError> {
    rows.all_rows(Column::Buckets, keys::ACCOUNT_QUOTAS)
}

/// Counts the accounts that have used at least 90% of their quota. Writes usually start to fail before a
/// quota is completely full.
pub fn accounts_near_quota(rows: &dyn Read) -> Result<u64, StoreError> {
    let is_near = |row: &&AccountQuotaRow| row.available() <= row.quota / 10;
    Ok(quotas(rows)?.iter().filter(is_near).count() as u64)
}

/// Sums the bucket usage of each account.
pub fn totals(rows: &dyn Read) -> Result<BTreeMap<AccountId, u128>, StoreError> {
    let mut totals = BTreeMap::new();
    for bucket in rows.all_rows::<BucketRow>(Column::Buckets, keys::BUCKETS)? {
        let usage: Option<BucketUsageRow> = rows.row(Column::Buckets, &keys::bucket_usage(bucket.bucket))?;
        *totals.entry(bucket.account()).or_default() += u128::from(usage.unwrap_or_default().total_bytes());
    }
    Ok(totals)
}

pub(super) fn usage(rows: &dyn Read) -> Result<Vec<(AccountId, u64, Option<u64>)>, StoreError> {
    let mut all = BTreeMap::new();
    for (account, stored) in totals(rows)? {
        all.insert(account, (account, saturated(stored), None));
    }
    for row in quotas(rows)? {
        all.insert(row.account, (row.account, saturated(row.stored), Some(row.quota)));
    }
    Ok(all.into_values().collect())
}

/// Sets or removes a quota. An account that already holds more keeps its data.
pub(super) fn set(
    step: &mut Step<'_>,
    account: AccountId,
    bytes: Option<u64>,
) -> Result<(), TransitionError> {
    identity::require_account(step, account)?;
    let Some(bytes) = bytes else {
        step.delete(Column::Buckets, keys::account_quota(account));
        return Ok(());
    };
    let stored = match quota(step, account)? {
        Some(row) => row.stored,
        None => totals(step)?.remove(&account).unwrap_or(0),
    };
    let row = AccountQuotaRow {
        account,
        quota: bytes,
        stored,
    };
    step.put(Column::Buckets, keys::account_quota(account), &row);
    Ok(())
}

/// Updates the running total of the bucket's account, if it has one, after the bucket's usage changed from
/// `before` to `after` bytes.
pub(crate) fn count(
    step: &mut Step<'_>,
    bucket: BucketId,
    before: u64,
    after: u64,
) -> Result<(), StoreError> {
    if step.level < LIMITS_LEVEL || before == after {
        return Ok(());
    }
    let inconsistent =
        || StoreError::Inconsistent(format!("the usage of the account of {bucket} does not add up"));
    let row: Option<BucketRow> = step.row(Column::Buckets, &keys::bucket(bucket))?;
    let account = row.ok_or_else(inconsistent)?.account();
    if let Some(mut row) = quota(step, account)? {
        let without = row.stored.checked_sub(before.into()).ok_or_else(inconsistent)?;
        row.stored = without + u128::from(after);
        step.put(Column::Buckets, keys::account_quota(account), &row);
    }
    Ok(())
}

/// Rejects a write that added bytes, which are already counted, if the account is now over its quota.
pub(crate) fn check(step: &Step<'_>, account: AccountId) -> Result<(), TransitionError> {
    if step.level >= LIMITS_LEVEL
        && quota(step, account)?.is_some_and(|row| row.stored > u128::from(row.quota))
    {
        return Err(LimitProblem::AccountQuota.into());
    }
    Ok(())
}
