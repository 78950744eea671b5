//! An early check of the quotas of a bucket and its account, before a body is read. The command that stores
//! the object makes the exact check; this only spares clients from sending what cannot be stored.

use super::Call;
use crate::s3_errors::s3_error;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::ids::UploadRef;
use ullage_model::ids::VersionName;
use ullage_model::namespace::rows::{BucketUsageRow, Quota};
use ullage_model::rejection::LimitProblem;
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

/// The quotas that a write might exceed.
struct Quotas {
    bucket: Quota,
    /// The bytes that the account has left, if that is less than the write's size.
    account_left: Option<u64>,
}

impl Quotas {
    async fn of(call: &Call<'_>, bucket: &Bucket, bytes: Option<u64>) -> Result<Self> {
        let shortage = call
            .store
            .settings_cache()
            .account_shortage(bucket.account(), bytes.unwrap_or(0));
        Ok(Self {
            bucket: bucket.quota,
            account_left: shortage.await.map_err(s3_error)?,
        })
    }

    fn check(&self, before: &BucketUsageRow, after: &BucketUsageRow) -> Result<()> {
        if self.bucket.is_exceeded(before, after) {
            return Err(ErrorCode::QuotaExceeded.into());
        }
        let added = after.total_bytes().saturating_sub(before.total_bytes());
        if self.account_left.is_some_and(|left| added > left) {
            return Err(S3Error::from(&LimitProblem::AccountQuota));
        }
        Ok(())
    }
}

/// Rejects an object of `bytes` under `key` if it would clearly exceed a quota. A body of unknown length is
/// counted as empty. The bucket's usage is only queried if a quota might be exceeded.
///
/// # Errors
/// QuotaExceeded.
pub(crate) async fn check(call: &Call<'_>, bucket: &Bucket, key: &str, bytes: Option<u64>) -> Result<()> {
    let quotas = Quotas::of(call, bucket, bytes).await?;
    if bucket.quota == Quota::default() && quotas.account_left.is_none() {
        return Ok(());
    }
    let before = call.store.usage(bucket.bucket).await.map_err(s3_error)?;
    let mut after = before;
    after.bytes = after.bytes.saturating_add(bytes.unwrap_or(0));
    after.versions = after.versions.saturating_add(1);
    if quotas.check(&before, &after).is_ok() {
        return Ok(());
    }
    if bucket.versioning.writes_null() {
        // The write may replace the null version, which frees that version's usage.
        let name = call.object_name(bucket, key, Some(VersionName::Null));
        let replaced = call.store.head(bucket, &name).await.map_err(s3_error)?.found();
        if let Some(replaced) = replaced {
            after.bytes = after.bytes.saturating_sub(replaced.version.bytes);
            after.versions = after.versions.saturating_sub(1);
        }
    }
    quotas.check(&before, &after)
}

/// Like [`check`], for a part of `bytes`.
///
/// # Errors
/// QuotaExceeded.
pub(crate) async fn check_part(
    call: &Call<'_>,
    bucket: &Bucket,
    (upload, number): (UploadRef, u32),
    bytes: Option<u64>,
) -> Result<()> {
    let quotas = Quotas::of(call, bucket, bytes).await?;
    if bucket.quota.bytes.is_none() && quotas.account_left.is_none() {
        return Ok(());
    }
    let before = call.store.usage(bucket.bucket).await.map_err(s3_error)?;
    let mut after = before;
    after.part_bytes = after.part_bytes.saturating_add(bytes.unwrap_or(0));
    if quotas.check(&before, &after).is_ok() {
        return Ok(());
    }
    let parts = call.store.parts(upload, number.saturating_sub(1), 1).await;
    let (parts, _) = parts.map_err(s3_error)?;
    if let Some(replaced) = parts.iter().find(|part| part.number == number) {
        after.part_bytes = after.part_bytes.saturating_sub(replaced.bytes);
    }
    quotas.check(&before, &after)
}
