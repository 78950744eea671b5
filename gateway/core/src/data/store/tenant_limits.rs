//! Account and bucket quotas, reservation limits, and the last use of access keys.

use super::Store;
use crate::error::Error;
use ullage_model::ids::AccountId;
use ullage_model::ids::UserId;
use ullage_model::namespace::rows::{BucketRow, LimitScope, Quota};
use ullage_model::namespace::tenant_limits::{LimitsCommand, ReservationLimit};
use ullage_model::typed::{limits_query, session_command};

impl Store {
    /// Changes a limit. The caller must have checked that the operator requested it.
    ///
    /// # Errors
    /// Rejected for an unknown account or user.
    pub async fn change_limits(&self, command: LimitsCommand) -> Result<(), Error> {
        let reply = self
            .submit(session_command::Limits(Box::new(command)), None)
            .await;
        self.engine.settings.invalidate_account_quotas();
        reply
    }

    /// Sets a bucket's quota.
    ///
    /// # Errors
    /// `Rejected(NoSuchBucket)` if the bucket does not exist.
    pub async fn set_quota(&self, bucket: &BucketRow, quota: Quota) -> Result<(), Error> {
        let command = session_command::SetBucketQuota {
            bucket: bucket.bucket,
            quota,
        };
        let set = self.submit(command, None).await;
        self.engine.settings.invalidate_bucket(&bucket.name);
        set
    }

    /// Returns (account, stored bytes, quota) for each account that has a bucket or a quota.
    pub async fn account_usage(&self) -> Result<Vec<(AccountId, u64, Option<u64>)>, Error> {
        self.query(limits_query::AccountUsage).await
    }

    /// Returns all reservation limits that are set.
    pub async fn reservation_limits(&self) -> Result<Vec<(LimitScope, ReservationLimit)>, Error> {
        self.query(limits_query::ReservationLimits).await
    }

    /// Records in memory that `user` signed a request for `service` with a long-term key.
    pub fn record_key_use(&self, access_key: &str, user: UserId, service: &str, region: &str) {
        if self.is_preview() {
            return;
        }
        let context = &self.engine.context;
        context
            .key_uses
            .record(access_key, user, context.clock.wall(), service, region);
    }

    /// Stores the uses of access keys that this gateway has not reported yet.
    pub async fn report_key_uses(&self) -> Result<(), Error> {
        let session = self.engine.keeper.live_session().await?;
        if session.is_preview {
            return Ok(());
        }
        Box::pin(self.engine.context.key_uses.report(&session)).await
    }
}
