//! Tracks the exact usage of a bucket. The counters are updated in the same command as the data that they
//! count.

use crate::ids::{AccountId, BucketId};
use crate::namespace::keys;
use crate::namespace::rows::{BucketRow, BucketUsageRow, Quota};
use crate::namespace::tenant_limits::storage;
use crate::rejection::Rejection;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, StoreError};

/// Changes the usage of the bucket and of its account. Returns the bucket's usage before and after the
/// change.
///
/// # Errors
/// Fails if the store fails, or if `change` returns `None` because the counters are inconsistent.
pub fn change(
    step: &mut Step<'_>,
    bucket: BucketId,
    change: impl FnOnce(&mut BucketUsageRow) -> Option<()>,
) -> Result<(BucketUsageRow, BucketUsageRow), StoreError> {
    let key = keys::bucket_usage(bucket);
    let before: BucketUsageRow = step.row(Column::Buckets, &key)?.unwrap_or_default();
    let mut usage = before;
    change(&mut usage)
        .ok_or_else(|| StoreError::Inconsistent(format!("the usage of {bucket} does not add up")))?;
    step.put(Column::Buckets, key, &usage);
    storage::count(step, bucket, before.total_bytes(), usage.total_bytes())?;
    Ok((before, usage))
}

/// The quotas that a write to a bucket must respect: the bucket's own, and its account's.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quotas {
    bucket: Quota,
    account: Option<AccountId>,
}

impl Quotas {
    /// Returns the quotas of `bucket`. In contrast, `Quotas::default()` has only the limit that applies to
    /// every bucket.
    #[must_use]
    pub fn of(bucket: &BucketRow) -> Self {
        Self {
            bucket: bucket.quota,
            account: Some(bucket.account()),
        }
    }

    /// Checks a write that [`change`] has counted. A write that adds nothing is allowed even above a quota.
    ///
    /// # Errors
    /// `QuotaExceeded` for the bucket's quota, `Limit` for the account's.
    pub fn check(
        self,
        step: &Step<'_>,
        before: &BucketUsageRow,
        after: &BucketUsageRow,
    ) -> Result<(), TransitionError> {
        if self.bucket.is_exceeded(before, after) {
            return Err(Rejection::QuotaExceeded.into());
        }
        match self.account {
            Some(account) if after.total_bytes() > before.total_bytes() => storage::check(step, account),
            _ => Ok(()),
        }
    }
}
